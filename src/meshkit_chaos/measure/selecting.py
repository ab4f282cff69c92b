"""Construction of the PromQL selectors and time windows with which raw samples are fetched from a server.

Matchers on ``member`` are omitted, because the server does not have that label. The server returns more series than needed, and
the evaluation filters them.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from meshkit_chaos.measure.source import SourceWindow
from meshkit_chaos.promql import Matcher, PromQLError, Query, Selector, parse, range_windows, reach_ns
from meshkit_chaos.promql.label_view import RECORDED_LABELS

_HEALTH: Final = '__name__=~"up|scrape_duration_seconds"'
_PLAIN: Final = re.compile(r"[a-zA-Z_:][a-zA-Z0-9_:]*")
"""A name that every version of Prometheus accepts without quotes."""


def selecting(text: str) -> tuple[Matcher, ...]:
    """Parse the environment file's ``select`` option, with or without braces, into matchers. Raises PromQLError."""
    if not text:
        return ()
    query = parse(text if text.strip().startswith("{") else f"{{{text}}}")
    selector = query.plain_selector
    if selector is None or selector.metric or selector.offset_ns:
        raise PromQLError(f"{text!r} is not a valid label selector")
    return selector.matchers


def selectors_of(
    queries: Iterable[Query], *, label: str, members: Mapping[str, str], select: tuple[Matcher, ...] = ()
) -> tuple[str, ...]:
    """Return the distinct selectors to fetch for the queries, without ranges and offsets.

    A selector that would match the whole server is restricted to the members. The ``select`` matchers are added to every
    selector.
    """
    ours = f"{{{_joined([_any_member(label, members), *map(_matcher_text, select)])}}}"
    texts = (selector_text(selector, select) for query in queries for selector in query.selectors)
    return tuple(dict.fromkeys(text or ours for text in texts))


def selector_text(selector: Selector, select: tuple[Matcher, ...] = ()) -> str:
    """Format a selector for the server, with the ``select`` matchers added; empty if it would match everything."""
    matchers = sent_matchers(selector)
    if not matchers and not selector.metric:
        return ""
    named = _PLAIN.fullmatch(selector.metric) is not None or not selector.metric
    inside = [] if named else [f"__name__={quoted(selector.metric)}"]
    inside += dict.fromkeys(map(_matcher_text, (*matchers, *select)))
    before = selector.metric if named else ""
    return f"{before}{{{_joined(inside)}}}" if inside else before


def sent_matchers(selector: Selector) -> tuple[Matcher, ...]:
    """Return the matchers of a selector that the server applies, which excludes those on member labels."""
    return tuple(one for one in selector.matchers if one.name not in RECORDED_LABELS and not _names_metric(one, selector))


def members_selector(metric: str, label: str, members: Mapping[str, str]) -> str:
    """Return a selector for all series of a metric whose ``label`` identifies a member."""
    return f"{{{_joined([f'__name__={quoted(metric)}', _any_member(label, members)])}}}"


def _joined(matchers: Iterable[str]) -> str:
    return ",".join(matchers)


def _names_metric(matcher: Matcher, selector: Selector) -> bool:
    """Return whether a matcher only restates the selector's metric name."""
    return matcher.name == "__name__" and matcher.op == "=" and matcher.value == selector.metric


def _matcher_text(matcher: Matcher) -> str:
    name = matcher.name if _PLAIN.fullmatch(matcher.name) else quoted(matcher.name)
    return f"{name}{matcher.op}{quoted(matcher.value)}"


def quoted(text: str) -> str:
    """A PromQL string."""
    escaped = text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
    return f'"{escaped}"'


def health_selector(label: str, members: Mapping[str, str], select: tuple[Matcher, ...] = ()) -> str:
    """Return a selector for every member's ``up`` and scrape duration. ``members`` maps label values to members."""
    return f"{{{_joined([_HEALTH, _any_member(label, members), *map(_matcher_text, select)])}}}"


def common_health_selector(places: Iterable[tuple[str, str]], select: tuple[Matcher, ...]) -> str:
    """Return a selector for the ``up`` and scrape duration of (job, instance) targets; empty if there are none."""
    jobs, instances = ({re.escape(place[part]) for place in places} for part in (0, 1))
    if not jobs:
        return ""
    where = [f"{name}=~{quoted('|'.join(sorted(found)))}" for name, found in (("job", jobs), ("instance", instances))]
    return f"{{{_joined([_HEALTH, *where, *map(_matcher_text, select)])}}}"


def _any_member(label: str, members: Mapping[str, str]) -> str:
    """Return a regular expression matcher that accepts the label value of any member."""
    return f"{label}=~{quoted('|'.join(re.escape(value) for value in sorted(members)))}"


def pieces(window: SourceWindow, longest: int) -> Iterator[SourceWindow]:
    """Split a time window into consecutive windows of at most ``max_ns``."""
    start = window.start
    while start < window.end:
        end = min(window.end, start + longest)
        yield SourceWindow(start=start, end=end)
        start = end


def past_of(query: Query) -> int:
    """Return how far before the first round a query needs samples, in ns.

    That covers its ranges, and the lookback if it reads a recording rule (a name with a colon), which may be evaluated less
    often than the members are scraped.
    """
    ruled = any(":" in name for name in query.metric_names)
    return reach_ns(query) if ruled or any(range_windows(query)) else 0
