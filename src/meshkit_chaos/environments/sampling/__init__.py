"""Collects metrics and probe results during a run. Start with ``coordinator``."""

from meshkit_chaos.environments.sampling.coordinator import Sampler, build_metric_filter, unique_probes
from meshkit_chaos.environments.sampling.guard_rails import GuardRailState, IndicatorReading
from meshkit_chaos.environments.sampling.prober import Prober, RunCheck
from meshkit_chaos.environments.sampling.scrape.fetcher import create_scrape_client
from meshkit_chaos.environments.sampling.scrape.parser import MetricFilter, ParsedPage, parse_page
from meshkit_chaos.environments.sampling.scrape.scraper import SCRAPE, Scraper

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
