"""The fixtures of this folder."""

from tests.support.lab.fixtures import sandbox

__all__ = ["sandbox"]
