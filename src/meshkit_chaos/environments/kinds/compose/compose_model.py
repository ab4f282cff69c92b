"""Reads values from a project as ``compose config`` prints it."""

from __future__ import annotations

import re
from typing import Any, Final

from meshkit_chaos.slo import Duration

ComposeModel = dict[str, Any]
_UNIT_NS: Final = {"h": 3600 * 10**9, "m": 60 * 10**9, "s": 10**9, "ms": 10**6}


def parse_duration(text: str) -> Duration:
    """Parse a duration such as ``1m30.5s``. An empty text is zero."""
    parts = re.findall(r"([\d.]+)(ms|h|m|s)", text)
    return Duration(round(sum(float(number) * _UNIT_NS[unit] for number, unit in parts)))


def external_names(model: ComposeModel, section: str) -> dict[str, str]:
    """Return Docker's name for each external network or volume, by its key in the Compose files.

    ``section`` is ``networks`` or ``volumes``.
    """
    return {key: one["name"] for key, one in (model.get(section) or {}).items() if one.get("external")}


def replica_count(service: ComposeModel) -> int:
    return int(service.get("scale", (service.get("deploy") or {}).get("replicas", 1)))
