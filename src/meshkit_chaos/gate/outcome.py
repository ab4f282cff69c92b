"""The outcome of one case: what the decision table found, before any advice is worded."""

from __future__ import annotations

from dataclasses import dataclass

from meshkit_chaos.gate.cases import Slot
from meshkit_chaos.gate.classification import Classified
from meshkit_chaos.gate.decision_data_model import Comparison, ItemCode
from meshkit_chaos.gate.override_data_model import Override
from meshkit_chaos.judge.verdict_and_finding_types import VerdictName


@dataclass(frozen=True)
class Rerun:
    """Runs that the build needs in one slot. ``window`` and ``offset`` are the injection's, in ns."""

    slot: Slot
    runs: int = 1
    window: int = 0
    offset: int | None = None
    first_offset: int | None = None
    """The offset at which an earlier build failed, with which a series should begin."""


@dataclass(frozen=True, kw_only=True)
class Outcome:
    """A code with its explanation, the ``rule`` that closes the gate, and what is missing."""

    code: ItemCode
    sentence: str
    rule: int = 0
    verdict: VerdictName | None = None
    about: Classified | None = None
    """The result that the sentence describes."""
    reruns: tuple[Rerun, ...] = ()
    acceptable: tuple[str, ...] = ()
    """The objectives whose results an override could accept."""
    failing_nights: int = 0
    """If this is set, such an override must accept that many nights."""
    remedy: str = ""
    """The next step, if it is neither a run nor an override."""
    commands: tuple[str, ...] = ()
    overrides: tuple[Override, ...] = ()
    comparisons: tuple[Comparison, ...] = ()
    notes: tuple[str, ...] = ()
