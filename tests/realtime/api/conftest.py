"""The fixtures of this folder."""

from tests.support.api.fixtures import project

__all__ = ["project"]
