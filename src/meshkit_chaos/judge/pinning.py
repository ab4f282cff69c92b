"""Builds the YAML for a suggested scenario that observes an indicator without faults."""

from __future__ import annotations

from typing import Final

_LONGEST: Final = 64
_ENDING: Final = "-by-itself"
PASTE: Final = "to observe the system without faults, add this to `scenarios`: "


def quiet_scenario(indicator: str) -> str:
    """Return a one-line YAML item for ``scenarios`` that observes an indicator for two minutes without faults."""
    name = indicator[: _LONGEST - len(_ENDING)].rstrip("-") + _ENDING
    title = f"{indicator} stays good without faults"
    return f"- {{id: {name}, title: {title}, steps: [{{wait: 2m}}], objectives: [{{stay: {indicator}, during: hold}}]}}"
