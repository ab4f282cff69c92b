"""Concurrent writes to a real S3 server. On a busy machine, the client may retry the write that won."""

from concurrent.futures import ThreadPoolExecutor

from meshkit_chaos.history.stores.s3 import BucketStore
from tests.support.history.history_bucket_setup import address, remote

__all__ = ["address", "remote"]  # fixtures


def test_concurrent_writes_of_one_name_have_one_winner(remote: str) -> None:
    """Of twenty concurrent writes to one name, exactly one succeeds and its content is kept."""
    store = BucketStore(remote)
    with ThreadPoolExecutor(20) as pool:
        added = list(pool.map(lambda number: store.add({"runs/x": b"%d" % number}), range(20)))
    assert sorted(added) == [0] * 19 + [1]
    assert store.read("runs/x") == b"%d" % added.index(1)
    assert store.names() == {"runs/x"}
