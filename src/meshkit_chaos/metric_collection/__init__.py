"""Metric collection from the system under test: scrapes and probes, taken in rounds on a fixed schedule.

Anything that was not observed counts as unknown, never as good.
"""

from meshkit_chaos.metric_collection.exposition_parser import MetricFilter, ParsedPage, parse_page
from meshkit_chaos.metric_collection.guard_rail_state import GuardRailState, IndicatorReading
from meshkit_chaos.metric_collection.metrics_page_fetcher import create_scrape_client
from meshkit_chaos.metric_collection.prober import Prober, RunCheck
from meshkit_chaos.metric_collection.scrape_and_probe_coordinator import Sampler, build_metric_filter, unique_probes
from meshkit_chaos.metric_collection.scraper import SCRAPE, Scraper

__all__ = [
    "SCRAPE",
    "GuardRailState",
    "IndicatorReading",
    "MetricFilter",
    "ParsedPage",
    "Prober",
    "RunCheck",
    "Sampler",
    "Scraper",
    "build_metric_filter",
    "create_scrape_client",
    "parse_page",
    "unique_probes",
]
