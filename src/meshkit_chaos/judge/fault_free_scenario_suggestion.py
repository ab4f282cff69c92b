"""Builds the YAML for a suggested scenario that observes an indicator without faults."""

from __future__ import annotations

from typing import Final

_MAX_ID_LENGTH: Final = 64
_ID_SUFFIX: Final = "-by-itself"
FAULT_FREE_HINT: Final = "to observe the system without faults, add this to `scenarios`: "


def format_fault_free_scenario(indicator: str) -> str:
    """Return a one-line YAML item for ``scenarios`` that observes an indicator for two minutes without faults."""
    name = indicator[: _MAX_ID_LENGTH - len(_ID_SUFFIX)].rstrip("-") + _ID_SUFFIX
    title = f"{indicator} stays good without faults"
    return f"- {{id: {name}, title: {title}, steps: [{{wait: 2m}}], objectives: [{{stay: {indicator}, during: hold}}]}}"
