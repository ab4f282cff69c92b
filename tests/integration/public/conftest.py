"""The fixtures of this folder."""

from tests.support.public.fixtures import released

__all__ = ["released"]
