"""Evaluation of indicators: whether each round was good, bad or unknown, given the samples and the journal.

Live runs and the later evaluation of their records both use this package.
"""

from meshkit_chaos.indicators.fault_windows_and_baseline import JournalFacts
from meshkit_chaos.indicators.good_bad_state_tracker import (
    RELAPSE_FACTOR,
    IndicatorPoint,
    IndicatorTracker,
    RoundStorage,
    is_unstable,
)
from meshkit_chaos.indicators.scrape_or_probe_lookup import SCRAPE, describe_unrecorded, primary_source, probes_by_name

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
