"""The fixtures of this folder."""

from tests.support.ci.pipelines.fixtures import outside_ci, own_state
from tests.support.lab.fixtures import etcd

__all__ = ["etcd", "outside_ci", "own_state"]
