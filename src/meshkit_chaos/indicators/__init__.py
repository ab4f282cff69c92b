"""Evaluation of indicators: whether each round was good, bad or unknown, given the samples and the journal.

Live runs and the later evaluation of their records both use this package.
"""

from meshkit_chaos.indicators.indicator_tracker import IndicatorPoint, IndicatorTracker, RoundStorage
from meshkit_chaos.indicators.journal_facts import JournalFacts
from meshkit_chaos.indicators.query_sources import SCRAPE, describe_unrecorded, primary_source, probes_by_name

__all__ = [
    "SCRAPE",
    "IndicatorPoint",
    "IndicatorTracker",
    "JournalFacts",
    "RoundStorage",
    "describe_unrecorded",
    "primary_source",
    "probes_by_name",
]
