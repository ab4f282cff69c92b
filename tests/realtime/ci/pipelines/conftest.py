"""The fixtures of this folder."""

from tests.support.ci.pipelines.fixtures import etcd, outside_ci, own_state

__all__ = ["etcd", "outside_ci", "own_state"]
