"""The type that defines a lint rule."""

from __future__ import annotations

from msgspec import Struct

from meshkit_chaos.errors import Severity


class Rule(Struct, frozen=True, kw_only=True):
    """A lint rule: its id, name and reason, with an incorrect and a correct example.

    ``severity`` is the default. If a rule can be either an error or a warning, ``reason`` explains when.
    """

    id: str
    name: str
    reason: str
    bad: str
    good: str
    severity: Severity = "error"
