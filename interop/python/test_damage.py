"""Every read call of both packages, against the damaged files that interop/damage.sh makes."""

import os
import subprocess
from pathlib import Path

import pytest
import tikv
from tikv_client import RawClient, TransactionClient

pytestmark = pytest.mark.skipif(
    "PONTOON_NODES" in os.environ, reason="the damaged copy must be the only one"
)

CAUSE = "Corruption"
HEALTHY = b"v" * 200


def damaged(server):
    server.kill()
    script = Path(__file__).parent.parent / "damage.sh"
    data = f"{server.folder.name}/data"
    subprocess.run([script, data, server.addr, server.api_version], check=True)
    server.launch()
    return server.addr


def keys_of(prefix):
    return [b"%s%02d" % (prefix, number) for number in range(100)]


def fails(read, *arguments):
    with pytest.raises(Exception, match=CAUSE):
        read(*arguments)


def fails_or_returns(wanted, read, *arguments):
    """For a read that may do without the damaged value."""
    try:
        found = read(*arguments)
    except Exception as error:
        if CAUSE not in str(error):
            raise
    else:
        assert found == wanted


@pytest.mark.usefixtures("event_loop")
def test_tikv_client(start):
    address = damaged(start("1"))
    raw, client = RawClient.connect([address]), TransactionClient.connect([address])
    for file in (b"sst-", b"blob-"):
        snapshot = client.snapshot(client.current_timestamp(), pessimistic=False)
        for reader, prefix in ((raw, b"raw-" + file), (snapshot, b"txn-" + file)):
            keys, end = keys_of(prefix), prefix + b"z"
            fails(reader.get, keys[50])
            fails(reader.batch_get, keys)
            fails(reader.scan, prefix, end, 100)
            fails_or_returns(keys, reader.scan_keys, prefix, end, 100)
            assert reader.get(keys[10]) == HEALTHY
        keys = keys_of(b"txn-" + file)
        fails_or_returns(True, snapshot.key_exists, keys[50])
        txn = client.begin(pessimistic=True)
        fails(txn.get_for_update, keys[50])
        fails(txn.batch_get_for_update, keys)
        txn.rollback()


def test_tikv_python(start):
    with tikv.RawClient([damaged(start("1ttl"))], atomic=True) as db:

        def scan(method, prefix, reverse):
            return sorted(method(prefix=prefix, reverse=reverse))

        for prefix in (b"raw-sst-", b"raw-blob-"):
            keys = keys_of(prefix)
            fails(db.get, keys[50])
            fails(db.get_many, keys)
            fails(db.ttl, keys[50])
            fails(db.checksum, prefix, prefix + b"z")
            fails(db.compare_and_swap, keys[50], None, b"new")
            for reverse in (False, True):
                fails(scan, db.scan, prefix, reverse)
                fails_or_returns(keys, scan, db.scan_keys, prefix, reverse)
            assert db.get(keys[10]) == HEALTHY
