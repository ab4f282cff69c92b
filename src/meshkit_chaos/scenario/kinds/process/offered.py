"""Which conditions members can be put under, told from the document alone, and what to write where they cannot."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from meshkit_chaos.faults import ConditionName
from meshkit_chaos.scenario.environment import EnvironmentDescription


@dataclass(frozen=True, slots=True, kw_only=True)
class Offer:
    """``by``: whether a document of local processes has what the condition needs. ``write``: what brings it there."""

    by: Callable[[EnvironmentDescription], bool] = lambda _: True
    write: str = ""


_OF_OWN_DISK: Final = Offer(by=lambda description: description.disk > 0, write="`disk: 256mb`")
_OFFERS: Final[dict[ConditionName, Offer]] = {
    "limit-descriptors": Offer(),
    "replace-certificate": Offer(by=lambda found: found.certificates is not None, write="`certificates: {port: …}`"),
    "limit-cpu": Offer(),
    "limit-memory": Offer(),
    "fill-disk": _OF_OWN_DISK,
    "limit-io": _OF_OWN_DISK,
    "hit-process": Offer(),
    "named-lever": Offer(by=lambda description: bool(description.named_levers), write="`named_levers`"),
    "move-clock": Offer(by=lambda description: bool(description.clock), write="`clock: wall`"),
}


def offered(description: EnvironmentDescription) -> tuple[ConditionName, ...]:
    return tuple(name for name, offer in _OFFERS.items() if offer.by(description))


def missing_key(name: ConditionName) -> str:
    """What to write in the document of local processes; empty where it needs nothing."""
    return _OFFERS[name].write
