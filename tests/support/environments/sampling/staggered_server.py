"""A Prometheus that scrapes members at different times, and a fault to observe through it."""

from dataclasses import replace

from meshkit_chaos.verdict.journal import events as ev
from tests.support.environments.sampling.synthetic_outages import SECOND, generate_outage

HELD_FAULT = replace(
    generate_outage(0),
    shape="leader",
    every=SECOND,
    act=(10 * SECOND,) * 2,
    reverting=30 * SECOND,
    restored=31 * SECOND,
    ended=40 * SECOND,
)
SERVER = ev.SourceDescribed(
    source="scrape", server="http://prom:9090", flavour="prometheus", version="2.42.0", range_boundaries="closed",
    offset=0, error=0, every=SECOND, lag=0,
)  # fmt: skip
