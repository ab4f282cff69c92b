"""The fixtures of this folder."""

from tests.support.ci.pipelines.fixtures import outside_ci, own_state

__all__ = ["outside_ci", "own_state"]
