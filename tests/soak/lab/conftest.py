"""The fixtures of this folder."""

from tests.support.lab.fixtures import etcd, etcd_lab, sandbox

__all__ = ["etcd", "etcd_lab", "sandbox"]
