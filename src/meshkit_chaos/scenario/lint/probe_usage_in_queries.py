"""Analysis of which probes a PromQL query reads, as opposed to metrics that members export."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from meshkit_chaos import promql
from meshkit_chaos.slo import Indicator, TcpCheck
from meshkit_chaos.slo.probe import PROBE_SERIES

_MEMBER_LABEL: Final = "member"


def probes_read_by(query: promql.Query, probes: Iterable[str]) -> tuple[str, ...]:
    """Return the names of the health ``probes`` whose metrics a PromQL query reads, in their given order.

    The result is empty if the query selects no probe by name.
    """
    if not probe_name_matchers(query):
        return ()
    return tuple(probe for probe in probes if any(_selects_probe(selector, probe) for selector in query.selectors))


def connect_only_probes(indicator: Indicator, indicators: Iterable[Indicator]) -> tuple[str, ...]:
    """Return the names of the TCP probes that ``indicator`` reads and that only connect, without expecting a reply.

    The probes are looked up in ``indicators``. The kernel completes the handshake for a listening process, so such a probe
    succeeds even if the process is frozen.
    """
    probes = [candidate.probe for candidate in indicators if candidate.probe is not None]
    names = [probe.name for probe in probes if isinstance(probe.check, TcpCheck) and probe.check.expect is None]
    try:
        selectors = promql.parse(indicator.query).selectors if names else ()
    except promql.PromQLError:
        return ()
    return tuple(name for name in names if any(_selects_probe(selector, name) for selector in selectors))


def reads_only_probes(query: promql.Query, probes: Iterable[str]) -> bool:
    """Return whether a PromQL query reads nothing but the metrics that the named health probes record."""
    known = tuple(probes)
    selectors = tuple(query.selectors)
    return bool(selectors) and all(
        selector.metric in PROBE_SERIES and any(_selects_probe(selector, probe) for probe in known) for selector in selectors
    )


def probe_name_matchers(query: promql.Query) -> tuple[tuple[promql.Selector, promql.Matcher], ...]:
    """Return each PromQL matcher such as ``probe="NAME"`` that selects a health probe by name, with its selector."""
    return tuple(
        (selector, matcher)
        for selector in query.selectors
        if selector.metric in PROBE_SERIES
        for matcher in selector.matchers
        if matcher.name == "probe" and matcher.op in {"=", "=~"} and not matcher.matches("")
    )


def _selects_probe(selector: promql.Selector, probe: str) -> bool:
    """Return whether a PromQL selector matches any metric series that the named health probe records."""
    return any(
        selector.metric in {"", metric}
        and all(
            matcher.matches({"__name__": metric, "probe": probe}.get(matcher.name, ""))
            for matcher in selector.matchers
            if matcher.name != _MEMBER_LABEL
        )
        for metric in PROBE_SERIES
    )
