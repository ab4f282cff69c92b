"""Metric collection from the system under test: scrapes and probes, taken in rounds on a fixed schedule.

Anything that was not observed counts as unknown, never as good.
"""

from meshkit_chaos.measure.exposition import Parsed, Wanted, parse
from meshkit_chaos.measure.fetch import scrape_client
from meshkit_chaos.measure.probes import Prober, RunCheck
from meshkit_chaos.measure.sampler import Sampler, probes_of, wanted_by
from meshkit_chaos.measure.scrape import SCRAPE, Scraper
from meshkit_chaos.measure.watch import IndicatorReading, Watch

__all__ = [
    "SCRAPE",
    "IndicatorReading",
    "Parsed",
    "Prober",
    "RunCheck",
    "Sampler",
    "Scraper",
    "Wanted",
    "Watch",
    "parse",
    "probes_of",
    "scrape_client",
    "wanted_by",
]
