"""An owner of scenarios, and how each channel mentions or assigns that owner."""

from __future__ import annotations

from msgspec import Struct


class Owner(Struct, frozen=True, kw_only=True):
    """A person or team as scenarios name it (``owner:``), and as each channel knows it; empty: not there."""

    name: str
    slack: str = ""
    github: str = ""
    jira: str = ""
    email: str = ""
    teams: str = ""
