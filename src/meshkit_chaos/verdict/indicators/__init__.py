"""Turns recorded samples into an indicator's good, bad and unknown states. Start with ``tracker``."""

from meshkit_chaos.verdict.indicators.journal_facts import JournalFacts
from meshkit_chaos.verdict.indicators.sources import SCRAPE, describe_unrecorded, primary_source, probes_by_name
from meshkit_chaos.verdict.indicators.tracker import (
    RELAPSE_FACTOR,
    IndicatorPoint,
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
