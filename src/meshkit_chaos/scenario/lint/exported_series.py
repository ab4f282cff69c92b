"""Lint of PromQL queries against the series that a target exports: metric names, label names and label values.

An unknown name is an error. An unknown value is only a warning, because it may appear later.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from msgspec import Struct

from meshkit_chaos.scenario.yaml.problems import Location
from meshkit_chaos.slo.promql import Labels, Matcher, Query, Selector
from meshkit_chaos.slo.promql.query_text import find_variables
from meshkit_chaos.slo.promql.syntax_tree import Aggregation, walk

_TARGET_LABELS: Final = frozenset({"instance", "member", "job"})
"""The labels that the scraper adds to every series."""
_MAX_NAMES_IN_HINT: Final = 8
_LabelSets = tuple[dict[str, str], ...]


class ExportedSeries(Struct, frozen=True, kw_only=True):
    """The series on a target's metrics page.

    ``series`` maps each metric name to its label sets, without ``__name__``. ``where`` names the page in messages.
    """

    where: str
    series: Mapping[str, _LabelSets]

    @classmethod
    def from_labels(cls, labels: Iterable[Labels], *, where: str) -> ExportedSeries:
        """Build the index of a metrics page from the label sets of its series. ``where`` names the page in messages."""
        found: dict[str, list[dict[str, str]]] = {}
        for pairs in labels:
            own = dict(pairs)
            found.setdefault(own.pop("__name__"), []).append(own)
        return cls(where=where, series={name: tuple(label_sets) for name, label_sets in found.items()})

    def label_names(self, metrics: Iterable[str]) -> frozenset[str]:
        """Return the label names that a query can use on these metrics, including those that the scraper adds."""
        own = frozenset(name for metric in metrics for labels in self.series.get(metric, ()) for name in labels)
        return own | _TARGET_LABELS | {f"exported_{name}" for name in own & _TARGET_LABELS}


def lint_query_against_exported(
    query: Query, exported: ExportedSeries, *, known: frozenset[str], by_server: bool = False, at: Location
) -> None:
    """Report metrics, labels and label values in a PromQL query that a scrape target does not export.

    ``known`` lists metrics that exist without being exported, such as ``up``. ``by_server`` means that a Prometheus server may
    add any target label.
    """
    for selector in query.selectors:
        if not selector.metric or selector.metric in known:
            continue
        if selector.metric not in exported.series:
            at.report(
                "MC104",
                f"{exported.where} does not export {selector.metric}",
                hint=_hint_for_unknown_name(at, selector.metric, exported.series),
            )
            continue
        remaining = exported.series[selector.metric]
        for matcher in selector.matchers:
            remaining = _lint_matcher(matcher, selector, exported, remaining, by_server=by_server, at=at)
    _lint_grouping_labels(query, exported, known=known, at=at)


def _lint_matcher(
    matcher: Matcher, selector: Selector, exported: ExportedSeries, remaining: _LabelSets, *, by_server: bool, at: Location
) -> _LabelSets:
    """Report a PromQL label matcher that selects none of a metric's exported series, and return those that still match.

    ``remaining`` holds the series that the selector's earlier matchers selected. ``by_server`` means that a Prometheus server
    may add any target label.
    """
    all_series, names = exported.series[selector.metric], exported.label_names([selector.metric])
    if matcher.name != "__name__" and matcher.name not in names:
        message = f"{selector.metric} has no label {matcher.name!r} in {exported.where}"
        message += ", unless the server adds it" if by_server else ""
        at.report(
            "MC131", message, hint=_hint_for_unknown_name(at, matcher.name, names), severity="warning" if by_server else None
        )
        return remaining
    on_page = {name for labels in all_series for name in labels}
    name = matcher.name if matcher.name in on_page else matcher.name.removeprefix("exported_")
    if name not in on_page or matcher.name in {"instance", "job"} or find_variables(matcher.value):
        return remaining
    if matching := tuple(labels for labels in remaining if matcher.matches(labels.get(name, ""))):
        return matching
    together = " together with its other matchers" if any(matcher.matches(one.get(name, "")) for one in all_series) else ""
    message = f"no series of {selector.metric} in {exported.where} matches {matcher}{together}"
    values = {labels[name] for labels in remaining if labels.get(name)}
    at.report("MC131", message, hint=_hint_for_unknown_name(at, matcher.value, values), severity="warning")
    return remaining


def _lint_grouping_labels(query: Query, exported: ExportedSeries, *, known: frozenset[str], at: Location) -> None:
    metrics = [name for name in query.metric_names if name in exported.series]
    if not metrics or set(query.metric_names) & known:
        return
    names = exported.label_names(metrics)
    for node in walk(query.root):
        for label in node.labels if isinstance(node, Aggregation) and node.by else ():
            if label not in names:
                message = f"the query groups by {label!r}, which no series of {', '.join(metrics)} has in {exported.where}"
                at.report("MC131", message, hint=_hint_for_unknown_name(at, label, names), severity="warning")


def _hint_for_unknown_name(at: Location, name: str, known: Iterable[str]) -> str:
    names = sorted(known)
    return at.suggest(name, names) or f"available: {', '.join(names[:_MAX_NAMES_IN_HINT]) or 'none'}"
