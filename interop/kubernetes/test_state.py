"""Kubernetes' API server, controllers and scheduler, with their state in Pontoon."""

import json
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from urllib.error import HTTPError

import pytest
from control_plane import ControlPlane
from engine import run, until
from stores import Etcd, Pontoon, Store

CONTROLLERS = "deployment,replicaset,garbagecollector,serviceaccount"
DEFAULT = "/api/v1/namespaces/default"
MAPS = f"{DEFAULT}/configmaps"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
OBJECTS = 1_000
KUBEADM = """
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: 10.0.0.1}
nodeRegistration: {name: localhost, criSocket: "unix:///run/none", imagePullPolicy: Never}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: %s
etcd: {external: {endpoints: %s}}
"""


@pytest.fixture
def stack(tmp_path: Path) -> Iterator[ExitStack]:
    """Stops all programs. pytest shows their logs only for a test that has failed."""
    with ExitStack() as stack:
        yield stack
    for log in [*tmp_path.glob("*.log"), *tmp_path.glob("*/*.log")]:
        print(log, *log.read_text().splitlines()[-12:], sep="\n  ")


def send(plane: ControlPlane, method: str, path: str, body: object) -> None:
    """Tries again after an error of the server, which may have carried the request out."""

    def is_done() -> bool:
        try:
            plane.call(method, path, body)
        except HTTPError as error:
            if method == "POST" and error.code == 409:
                return True
            if error.code < 500:
                raise
            return False
        return True

    until(f"{method} {path}", is_done)


def add_map(plane: ControlPlane, name: str) -> None:
    body = {"metadata": {"name": name}, "data": {"text": name * 100}}
    send(plane, "POST", MAPS, body)


def deploy(plane: ControlPlane) -> None:
    labels = {"app": "web"}
    pod = {"containers": [{"name": "web", "image": "web"}]}
    template = {"metadata": {"labels": labels}, "spec": pod}
    spec = {"selector": {"matchLabels": labels}, "template": template}
    send(plane, "POST", DEPLOYMENTS, {"metadata": {"name": "web"}, "spec": spec})


def scale(plane: ControlPlane, count: int) -> None:
    """Two controllers and the scheduler have to hear of it."""
    send(plane, "PATCH", f"{DEPLOYMENTS}/web", {"spec": {"replicas": count}})

    def is_scheduled() -> bool:
        pods = plane.call("GET", f"{DEFAULT}/pods")["items"]
        return sum("nodeName" in pod["spec"] for pod in pods) == count

    until(f"{count} pods", is_scheduled)


def watch(plane: ControlPlane, version: str, last: str) -> list[tuple[str, str]]:
    """The events of config maps up to one name. An ended watch goes on as a client's does."""
    heard: list[tuple[str, str]] = []

    def hears_the_last() -> bool:
        nonlocal version
        path = f"{MAPS}?watch=1&timeoutSeconds=20&resourceVersion={version}"
        with plane.open("GET", path) as lines:
            for event in map(json.loads, lines):
                assert event["type"] != "ERROR", event
                about = event["object"]["metadata"]
                assert int(about["resourceVersion"]) > int(version)
                version = about["resourceVersion"]
                heard.append((event["type"], about["name"]))
                if about["name"] == last:
                    return True
        return False

    until("the last event", hears_the_last)
    return heard


def test_nothing_is_lost_or_heard_twice_when_the_leader_is_killed(
    tmp_path: Path, stack: ExitStack
) -> None:
    threads = stack.enter_context(ThreadPoolExecutor(5))
    pontoon, plane = Pontoon(tmp_path / "pontoon"), ControlPlane(tmp_path)
    stack.callback(pontoon.stop)
    stack.callback(plane.stop)
    stack.callback(threads.shutdown, wait=False, cancel_futures=True)
    pontoon.start()
    plane.start(pontoon.urls(), CONTROLLERS)
    plane.add_machines()
    deploy(plane)
    scale(plane, 3)

    version = plane.call("GET", MAPS)["metadata"]["resourceVersion"]
    watcher = threads.submit(watch, plane, version, "last")
    names = [f"map-{number:04}" for number in range(OBJECTS)]
    leader = until("a leader", pontoon.leader)
    writes = [threads.submit(add_map, plane, name) for name in names]
    writes[OBJECTS // 3].result()
    pontoon.kill(leader)
    assert not writes[-1].done(), "the leader dies under load"
    for write in writes:
        write.result()
    scale(plane, 6)

    # The node that comes back is needed for the next majority.
    pontoon.start_node(leader)
    until("three members", pontoon.is_healthy)
    pontoon.kill(next(other for other in pontoon.processes if other != leader))
    add_map(plane, "last")
    scale(plane, 9)

    names.insert(0, "last")
    assert sorted(watcher.result()) == [("ADDED", name) for name in names]
    listed = plane.call("GET", MAPS)["items"]
    assert [each["metadata"]["name"] for each in listed] == names
    stored = pontoon.ask("get", "--prefix", "/registry/configmaps/default/")
    assert [each["version"] for each in stored["kvs"]] == [1] * len(names)


def objects(store: Store, *flags: str) -> Any:
    """All keys with their revisions and leases, but those whose lease ends within minutes."""
    keys = store.ask("get", "--prefix", "", *flags)["kvs"]
    lasting = {
        lease
        for lease in {key.get("lease") for key in keys} - {None}
        if store.ask("lease", "timetolive", f"{lease:x}")["granted-ttl"] > 600
    }
    assert lasting, "Kubernetes' events have leases"
    return [key for key in keys if key.get("lease") in {None, *lasting}]


def goes_on(plane: ControlPlane, store: Store, maps: Any, pods: int) -> None:
    """Kubernetes has the same objects, and honours the versions that clients know."""
    plane.start(store.urls(), CONTROLLERS)
    assert plane.call("GET", MAPS)["items"] == maps
    path = f"{MAPS}/{maps[0]['metadata']['name']}"
    plane.call("PUT", path, {**maps[0], "data": {"pods": str(pods)}})
    with pytest.raises(HTTPError, match="409"):
        plane.call("PUT", path, maps[0])
    scale(plane, pods)


def test_a_cluster_moves_from_etcd_and_back(tmp_path: Path, stack: ExitStack) -> None:
    old, new = Etcd(tmp_path / "old"), Etcd(tmp_path / "new")
    pontoon, plane = Pontoon(tmp_path / "pontoon"), ControlPlane(tmp_path)
    for each in (old, new, pontoon, plane):
        stack.callback(each.stop)
    old.start()
    plane.start(old.urls(), CONTROLLERS)
    plane.add_machines()
    deploy(plane)
    scale(plane, 3)
    for number in range(100):
        add_map(plane, f"map-{number}")
    maps = plane.call("GET", MAPS)["items"]
    plane.stop()

    before, snapshot = objects(old), old.save()
    old.stop()
    pontoon.start()
    run(*pontoon.ctl("etcd-restore", snapshot))
    assert objects(pontoon) == before
    earlier = f"--rev={pontoon.ask('get', 'none')['header']['revision']}"
    goes_on(plane, pontoon, maps, 6)
    maps = plane.call("GET", MAPS)["items"]
    plane.stop()

    after, snapshot = objects(pontoon), pontoon.save()
    pontoon.stop()
    new.start(snapshot)
    assert objects(new) == after
    assert objects(new, earlier) == before, "the history moves along"
    goes_on(plane, new, maps, 9)


def test_kubeadm_accepts_the_version(tmp_path: Path, stack: ExitStack) -> None:
    """The other checks of the preflight need a kubelet, and may fail."""
    pontoon, config = Pontoon(tmp_path / "pontoon"), tmp_path / "kubeadm.yaml"
    stack.callback(pontoon.stop)
    pontoon.start()
    release = run("kubeadm", "version", "-o", "short").strip()
    config.write_text(KUBEADM % (release, json.dumps(pontoon.urls().split(","))))
    words = ["kubeadm", "init", "phase", "preflight", "-v1", "--config", str(config)]
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    assert "validating the external etcd version" in done.stderr
    assert "ExternalEtcdVersion" not in done.stdout + done.stderr
