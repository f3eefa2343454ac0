"""OpenStack's libraries: etcd3gw, and tooz on top of it."""

import etcd3gw  # type: ignore[import-not-found]
from nodes import PORTS, Nodes
from tooz import coordination  # type: ignore[import-not-found]


def follower(nodes: Nodes) -> int:
    return min(set(PORTS) - {nodes.leader()})


def test_etcd3gw_has_keys_leases_and_watches(nodes: Nodes) -> None:
    client = etcd3gw.client(host="127.0.0.1", port=follower(nodes))
    events, cancel = client.watch_prefix("a/", start_revision=1)
    lease = client.lease(60)
    assert client.create("a/1", "one", lease=lease)
    assert not client.create("a/1", "other")
    assert client.replace("a/1", "one", "two")
    client.put("a/2", "leased", lease=lease)
    assert client.get("a/1") == [b"two"]
    assert (lease.refresh(), lease.keys()) == (60, [b"a/2"])
    assert lease.revoke()
    heard = [next(events)["kv"].get("value") for _ in range(4)]
    assert heard == [b"one", b"two", b"leased", None]
    cancel()


def test_a_lock_of_tooz_outlasts_the_leader(nodes: Nodes) -> None:
    url = f"etcd3+http://127.0.0.1:{follower(nodes)}"
    first, second = (coordination.get_coordinator(url, name) for name in (b"1", b"2"))
    for member in (first, second):
        member.start()
    first.create_group(b"group").get()
    second.join_group(b"group").get()
    held, wanted = first.get_lock(b"lock"), second.get_lock(b"lock")
    assert held.acquire(blocking=False)

    nodes.kill(nodes.leader())
    nodes.await_health()
    assert first.get_members(b"group").get() == {b"2"}
    assert not wanted.acquire(blocking=False)
    assert held.release()
    assert wanted.acquire(blocking=False)
