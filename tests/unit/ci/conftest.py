"""The fixtures of this folder."""

from tests.support.ci.fixtures import gate, outside_ci, team

__all__ = ["gate", "outside_ci", "team"]
