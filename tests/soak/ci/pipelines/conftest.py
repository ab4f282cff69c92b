"""The fixtures of this folder."""

from tests.support.lab.fixtures import etcd

__all__ = ["etcd"]
