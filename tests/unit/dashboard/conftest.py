"""The fixtures of this folder."""

from tests.support.dashboard.fixtures import axe, browser, exported, homes, location, world

__all__ = ["axe", "browser", "exported", "homes", "location", "world"]
