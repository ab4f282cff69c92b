"""Lint of PromQL queries against the series that a target exports: metric names, label names and label values.

An unknown name is an error. An unknown value is only a warning, because it may appear later.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from msgspec import Struct

from meshkit_chaos.promql import Labels, Matcher, Query, Selector
from meshkit_chaos.promql.grafana import variables_in
from meshkit_chaos.promql.syntax import Aggregation, walk
from meshkit_chaos.scenario.findings import At

_ADDED: Final = frozenset({"instance", "member", "job"})
"""The labels that the scraper adds to every series."""
_MOST_SHOWN: Final = 8
_Series = tuple[dict[str, str], ...]


class Exported(Struct, frozen=True, kw_only=True):
    """The series on a target's metrics page.

    ``series`` maps each metric name to its label sets, without ``__name__``. ``where`` names the page in messages.
    """

    where: str
    series: Mapping[str, _Series]

    @classmethod
    def of(cls, labels: Iterable[Labels], *, where: str) -> Exported:
        """Group the label sets of a metrics page by metric name."""
        found: dict[str, list[dict[str, str]]] = {}
        for pairs in labels:
            own = dict(pairs)
            found.setdefault(own.pop("__name__"), []).append(own)
        return cls(where=where, series={name: tuple(several) for name, several in found.items()})

    def label_names(self, metrics: Iterable[str]) -> frozenset[str]:
        """Return the label names that a query can use on these metrics, including those that the scraper adds."""
        own = frozenset(name for metric in metrics for labels in self.series.get(metric, ()) for name in labels)
        return own | _ADDED | {f"exported_{name}" for name in own & _ADDED}


def lint_exported(query: Query, exported: Exported, *, known: frozenset[str], by_server: bool = False, at: At) -> None:
    """Report metrics, labels and label values in a query that the target does not export.

    ``known`` lists metrics that exist without being exported, such as ``up``. ``by_server`` means that a Prometheus server may
    add any target label.
    """
    for selector in query.selectors:
        if not selector.metric or selector.metric in known:
            continue
        if selector.metric not in exported.series:
            at.say(
                "MC104", f"{exported.where} does not export {selector.metric}", hint=_near(at, selector.metric, exported.series)
            )
            continue
        left = exported.series[selector.metric]
        for matcher in selector.matchers:
            left = _lint_matcher(matcher, selector, exported, left, by_server=by_server, at=at)
    _lint_groups(query, exported, known=known, at=at)


def _lint_matcher(
    matcher: Matcher, selector: Selector, exported: Exported, left: _Series, *, by_server: bool, at: At
) -> _Series:
    """Report a label matcher that selects none of the ``remaining`` series, and return the series that still match."""
    everything, names = exported.series[selector.metric], exported.label_names([selector.metric])
    if matcher.name != "__name__" and matcher.name not in names:
        message = f"{selector.metric} has no label {matcher.name!r} in {exported.where}"
        message += ", unless the server adds it" if by_server else ""
        at.say("MC131", message, hint=_near(at, matcher.name, names), severity="warning" if by_server else None)
        return left
    on_page = {name for labels in everything for name in labels}
    name = matcher.name if matcher.name in on_page else matcher.name.removeprefix("exported_")
    if name not in on_page or matcher.name in {"instance", "job"} or variables_in(matcher.value):
        return left
    if fitting := tuple(labels for labels in left if matcher.matches(labels.get(name, ""))):
        return fitting
    together = " together with its other matchers" if any(matcher.matches(one.get(name, "")) for one in everything) else ""
    message = f"no series of {selector.metric} in {exported.where} matches {matcher}{together}"
    values = {labels[name] for labels in left if labels.get(name)}
    at.say("MC131", message, hint=_near(at, matcher.value, values), severity="warning")
    return left


def _lint_groups(query: Query, exported: Exported, *, known: frozenset[str], at: At) -> None:
    """Warn about ``by (…)`` labels that none of the query's series has."""
    metrics = [name for name in query.metric_names if name in exported.series]
    if not metrics or set(query.metric_names) & known:
        return
    names = exported.label_names(metrics)
    for node in walk(query.root):
        for label in node.labels if isinstance(node, Aggregation) and node.by else ():
            if label not in names:
                message = f"the query groups by {label!r}, which no series of {', '.join(metrics)} has in {exported.where}"
                at.say("MC131", message, hint=_near(at, label, names), severity="warning")


def _near(at: At, name: str, known: Iterable[str]) -> str:
    """Return a hint with the closest known name, or else a list of the available names."""
    names = sorted(known)
    return at.meant(name, names) or f"available: {', '.join(names[:_MOST_SHOWN]) or 'none'}"
