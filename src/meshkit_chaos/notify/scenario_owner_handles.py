"""An owner of scenarios, and how each channel mentions or assigns that owner."""

from __future__ import annotations

from msgspec import Struct


class Owner(Struct, frozen=True, kw_only=True):
    """A person or team that scenarios name in ``owner:``, with its account in each channel (empty if it has none)."""

    name: str
    slack: str = ""
    github: str = ""
    jira: str = ""
    email: str = ""
    teams: str = ""
