"""The fixtures of this folder."""

from tests.support.bisect.fixtures import repository

__all__ = ["repository"]
