"""The environment settings that local processes need for each condition, such as a disk or a clock of their own."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from meshkit_chaos.faults import ConditionName
from meshkit_chaos.scenario.environment import EnvironmentDescription


@dataclass(frozen=True, slots=True, kw_only=True)
class Offer:
    """What an environment file needs to support a condition: a test for it, and the YAML that enables it."""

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
    """Return the conditions, such as ``fill-disk``, that a process environment's settings allow."""
    return tuple(name for name, offer in _OFFERS.items() if offer.by(description))


def missing_key(name: ConditionName) -> str:
    """Return the YAML setting that enables a condition for local processes, or an empty string if none is needed."""
    return _OFFERS[name].write
