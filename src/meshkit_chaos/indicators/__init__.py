"""Evaluation of indicators: whether each round was good, bad or unknown, given the samples and the journal.

Live runs and the later evaluation of their records both use this package.
"""

from meshkit_chaos.indicators.facts import Facts
from meshkit_chaos.indicators.following import Follower, IndicatorPoint, Sampled
from meshkit_chaos.indicators.inputs import SCRAPE, not_recorded, probes_of, source_of

__all__ = ["SCRAPE", "Facts", "Follower", "IndicatorPoint", "Sampled", "not_recorded", "probes_of", "source_of"]
