"""Construction of the PromQL selectors and time windows with which raw samples are fetched from a server.

Matchers on ``member`` are omitted, because the server does not have that label. The server returns more series than needed, and
the evaluation filters them.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from meshkit_chaos.environments.sampling.servers.interface import SourceWindow
from meshkit_chaos.slo.promql import Matcher, PromQLError, Query, Selector, max_lookback_ns, parse, range_windows
from meshkit_chaos.slo.promql.target_labels import NUMERIC_LABELS, RECORDED_LABELS

_HEALTH_MATCHER: Final = '__name__=~"up|scrape_duration_seconds"'
_PLAIN_NAME: Final = re.compile(r"[a-zA-Z_:][a-zA-Z0-9_:]*")
"""A name that every version of Prometheus accepts without quotes."""


def parse_select_matchers(text: str) -> tuple[Matcher, ...]:
    """Parse the environment file's ``select`` option, with or without braces, into matchers. Raises PromQLError."""
    if not text:
        return ()
    query = parse(text if text.strip().startswith("{") else f"{{{text}}}")
    selector = query.plain_selector
    if selector is None or selector.metric or selector.offset_ns:
        raise PromQLError(f"{text!r} is not a valid label selector")
    return selector.matchers


def build_selectors(
    queries: Iterable[Query], *, label: str, members: Mapping[str, str], select: tuple[Matcher, ...] = ()
) -> tuple[str, ...]:
    """Return the distinct selectors to fetch for the queries, without ranges and offsets.

    A selector that would match the whole server is restricted to the members. The ``select`` matchers are added to every
    selector.
    """
    all_members = f"{{{_join_matchers([_any_member_matcher(label, members), *map(_format_matcher, select)])}}}"
    texts = (format_selector(selector, select) for query in queries for selector in query.selectors)
    return tuple(dict.fromkeys(text or all_members for text in texts))


def format_selector(selector: Selector, select: tuple[Matcher, ...] = ()) -> str:
    """Format a selector for the server, with the ``select`` matchers added; empty if it would match everything."""
    matchers = server_side_matchers(selector)
    if not matchers and not selector.metric:
        return ""
    named = _PLAIN_NAME.fullmatch(selector.metric) is not None or not selector.metric
    inside = [] if named else [f"__name__={quote_promql_string(selector.metric)}"]
    inside += dict.fromkeys(map(_format_matcher, (*matchers, *select)))
    before = selector.metric if named else ""
    return f"{before}{{{_join_matchers(inside)}}}" if inside else before


def server_side_matchers(selector: Selector) -> tuple[Matcher, ...]:
    """Return the matchers of a selector that the server applies, which excludes those on member labels."""
    return tuple(
        matcher
        for matcher in selector.matchers
        if matcher.name not in RECORDED_LABELS | NUMERIC_LABELS and not _repeats_metric_name(matcher, selector)
    )


def members_selector(metric: str, label: str, members: Mapping[str, str]) -> str:
    """Return a selector for all series of a metric whose ``label`` identifies a member."""
    return f"{{{_join_matchers([f'__name__={quote_promql_string(metric)}', _any_member_matcher(label, members)])}}}"


def _join_matchers(matchers: Iterable[str]) -> str:
    return ",".join(matchers)


def _repeats_metric_name(matcher: Matcher, selector: Selector) -> bool:
    return matcher.name == "__name__" and matcher.op == "=" and matcher.value == selector.metric


def _format_matcher(matcher: Matcher) -> str:
    name = matcher.name if _PLAIN_NAME.fullmatch(matcher.name) else quote_promql_string(matcher.name)
    return f"{name}{matcher.op}{quote_promql_string(matcher.value)}"


def quote_promql_string(text: str) -> str:
    """Return the text as a double-quoted PromQL string literal, with backslashes, quotes and newlines escaped."""
    escaped = text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
    return f'"{escaped}"'


def health_selector(label: str, members: Mapping[str, str], select: tuple[Matcher, ...] = ()) -> str:
    """Return a selector for every member's ``up`` and scrape duration. ``members`` maps label values to members."""
    return f"{{{_join_matchers([_HEALTH_MATCHER, _any_member_matcher(label, members), *map(_format_matcher, select)])}}}"


def shared_health_selector(targets: Iterable[tuple[str, str]], select: tuple[Matcher, ...]) -> str:
    """Return a selector for the ``up`` and scrape duration of (job, instance) targets; empty if there are none."""
    jobs, instances = ({re.escape(place[part]) for place in targets} for part in (0, 1))
    if not jobs:
        return ""
    where = [
        f"{name}=~{quote_promql_string('|'.join(sorted(found)))}" for name, found in (("job", jobs), ("instance", instances))
    ]
    return f"{{{_join_matchers([_HEALTH_MATCHER, *where, *map(_format_matcher, select)])}}}"


def _any_member_matcher(label: str, members: Mapping[str, str]) -> str:
    """Return a regular expression matcher that accepts the label value of any member."""
    return f"{label}=~{quote_promql_string('|'.join(re.escape(value) for value in sorted(members)))}"


def split_window(window: SourceWindow, max_ns: int) -> Iterator[SourceWindow]:
    """Split a time window into consecutive windows of at most ``max_ns``."""
    start = window.start
    while start < window.end:
        end = min(window.end, start + max_ns)
        yield SourceWindow(start=start, end=end)
        start = end


def required_history_ns(query: Query) -> int:
    """Return how far before the start of sampling a PromQL query needs samples, in ns.

    That covers its ranges, and the lookback if it reads a recording rule (a name with a colon), which may be evaluated less
    often than the members are scraped.
    """
    reads_rule = any(":" in name for name in query.metric_names)
    return max_lookback_ns(query) if reads_rule or any(range_windows(query)) else 0
