"""Turns recorded samples into an indicator's good, bad and unknown states. Start with ``tracker``.

Guard rails, conditions, prerequisites and the steady state use this package during a run, so they agree with the evaluation on
every round. A round is also unknown if one member's series is NaN, or has disappeared although the member responds.
"""

from meshkit_chaos.verdict.indicators.journal_facts import JournalFacts
from meshkit_chaos.verdict.indicators.points import IndicatorPoint
from meshkit_chaos.verdict.indicators.sources import SCRAPE, describe_unrecorded, primary_source, probes_by_name
from meshkit_chaos.verdict.indicators.tracker import (
    RELAPSE_FACTOR,
    IndicatorTracker,
    RoundStorage,
    is_unstable,
)

__all__ = [
    "RELAPSE_FACTOR",
    "SCRAPE",
    "IndicatorPoint",
    "IndicatorTracker",
    "JournalFacts",
    "RoundStorage",
    "describe_unrecorded",
    "is_unstable",
    "primary_source",
    "probes_by_name",
]
