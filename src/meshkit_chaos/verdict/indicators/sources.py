"""The sources (scrapes or probes) that supply a query's series, and whether a run recorded those series.

Each probe has its own rounds. All other series come from scrapes.
"""

from collections.abc import Container, Iterable, Iterator, Mapping
from typing import Final

from meshkit_chaos.slo import Indicator, Probe
from meshkit_chaos.slo.probe import PROBE_SERIES
from meshkit_chaos.slo.promql import Labels, PromQLError, Query, Selector, label, parse
from meshkit_chaos.slo.promql.target_labels import RECORDED_LABELS

SCRAPE: Final = "scrape"
_ALWAYS_RECORDED: Final = frozenset({"up"})
_MEMBER_LABEL: Final = "member"


def probes_by_name(indicators: Iterable[Indicator]) -> dict[str, Probe]:
    """Return the indicators' probes by name. A probe's name is also the name of its source."""
    return {indicator.probe.name: indicator.probe for indicator in indicators if indicator.probe is not None}


def find_query_sources(query: Query, probes: Iterable[str]) -> frozenset[str]:
    """Return the names of all sources (probes or ``scrape``) whose samples the query reads."""
    known = tuple(probes)
    return frozenset(source for selector in query.selectors for source in _selector_sources(selector, known))


def _selector_sources(selector: Selector, probes: tuple[str, ...]) -> Iterator[str]:
    """Yield the names of the sources (probes or ``scrape``) that a selector reads."""
    matched = [probe for probe in probes if any(_matches_probe_series(selector, metric, probe) for metric in PROBE_SERIES)]
    yield from matched
    if not matched or (not selector.metric and _matches_scraped_series(selector)):
        yield SCRAPE


def _matches_probe_series(selector: Selector, metric: str, probe: str) -> bool:
    """Return whether a selector can match the series ``metric`` of a probe, for some member."""
    labels = {"__name__": metric, "probe": probe}
    return selector.metric in {"", metric} and all(
        matcher.matches(labels.get(matcher.name, "")) for matcher in selector.matchers if matcher.name != _MEMBER_LABEL
    )


def _matches_scraped_series(selector: Selector) -> bool:
    """Return whether a selector can match series without a ``probe`` label."""
    return all(matcher.matches("") for matcher in selector.matchers if matcher.name == "probe")


def primary_source(query: Query, *, default: str, probes: Mapping[str, Probe]) -> str:
    """Return the name of the source (the scrape or a probe) on whose schedule a PromQL query is evaluated.

    That is ``scrape`` if the query reads scraped series. Otherwise it is ``default``, the source that the indicator names,
    unless the query reads only other probes. In that case it is the most frequent of them.
    """
    read = find_query_sources(query, probes)
    if not read or SCRAPE in read:
        return SCRAPE if read else default
    return default if default in read else min(read, key=lambda name: (probes[name].every.ns, name))


def source_of_series(labels: Labels, probes: Mapping[str, Probe]) -> str:
    """Return the name of the probe that produced a series, or ``scrape``."""
    probe = label(labels, "probe") if probes else ""
    return probe if probe in probes and label(labels, "__name__") in PROBE_SERIES else SCRAPE


def describe_unrecorded(query: Query, recorded: Iterable[Indicator], *, kept: Container[str], by_matchers: bool) -> str:
    """Describe the series that a query reads but a run with the ``recorded`` indicators did not keep; "" if none.

    Unrecorded series were not necessarily absent, but a query that tests for absence would treat them so. ``kept`` holds the
    recorded metric names. ``by_matchers`` is true if series were fetched from a server by selector, whereas a direct scrape
    keeps all series of a name.
    """
    indicators = tuple(recorded)
    probes = tuple(probes_by_name(indicators))
    selectors = [selector for indicator in indicators for selector in _parse_selectors(indicator.query)]
    missing = [
        selector.metric or "{" + ", ".join(map(str, selector.matchers)) + "}"
        for selector in query.selectors
        if SCRAPE in _selector_sources(selector, probes)
        and not (selector.metric in kept and not by_matchers)
        and not any(_covers(one, selector, by_matchers=by_matchers) for one in selectors)
    ]
    if not missing:
        return ""
    names = list(dict.fromkeys(missing))
    return (
        f"{' and '.join(names)} {'was' if len(names) == 1 else 'were'} not recorded, because no indicator of the run used "
        f"{'it' if len(names) == 1 else 'them'}"
    )


def _parse_selectors(query: str) -> tuple[Selector, ...]:
    """Return the selectors of a query; empty if it cannot be parsed."""
    try:
        return tuple(parse(query).selectors)
    except PromQLError:
        return ()


def _covers(kept: Selector, wanted: Selector, *, by_matchers: bool) -> bool:
    """Return whether recording the selector ``kept`` also records every series that ``wanted`` selects."""
    required = {matcher for matcher in kept.matchers if matcher.name not in RECORDED_LABELS} if by_matchers else set()
    return wanted.metric in _ALWAYS_RECORDED or (kept.metric in {"", wanted.metric} and required <= set(wanted.matchers))
