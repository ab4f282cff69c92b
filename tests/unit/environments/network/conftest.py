"""The fixtures of this folder."""

from tests.support.environments.network.fixtures import possible, shared_lab, with_lab, with_new_lab

__all__ = ["possible", "shared_lab", "with_lab", "with_new_lab"]
