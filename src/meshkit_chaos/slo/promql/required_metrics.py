"""The metrics that a query needs from each member, so that one missing series is not hidden by the others.

As in Prometheus, an aggregation skips a missing series: ``min(x)`` over two members looks the same as over three. Expressions
that measure presence themselves (``absent``, ``count(x)``, the right side of ``unless``) need no such check.
"""

import math
from collections.abc import Collection, Iterator
from functools import partial
from typing import Final

from meshkit_chaos.slo.promql.selection import ChangeCache, Selection, latest_sample
from meshkit_chaos.slo.promql.storage import EvaluationSettings, Storage, label
from meshkit_chaos.slo.promql.syntax_tree import Aggregation, Binary, Call, Node, Query, Selector, children
from meshkit_chaos.slo.promql.target_labels import AS_STORED, LabelView

Export = tuple[str, str]
"""A metric name and the member that exports it."""

_COUNTER_FUNCTIONS: Final = frozenset({"rate", "increase", "irate", "resets"})
COUNTER_SUFFIXES: Final = ("_total", "_count", "_sum", "_bucket")
_ABSENCE_FUNCTIONS: Final = frozenset({"absent", "absent_over_time"})
_PRESENCE_ONLY_FUNCTIONS: Final = frozenset({"absent", "absent_over_time", "count_over_time", "present_over_time", "timestamp"})
_PRESENCE_ONLY_AGGREGATIONS: Final = frozenset({"count", "group"})


class RequiredMetrics:
    """The metrics that a query needs from every member that exports them, and which of them are counters.

    Counters are often created with their first event, so a restarted process may legitimately lack them.
    """

    def __init__(self, query: Query, view: LabelView = AS_STORED) -> None:
        """Find the metrics that a PromQL query needs from each member, and which of them are counters."""
        needed = dict.fromkeys(_find_required_selectors(query.root))
        self._metrics = tuple(sorted({selector.metric for selector in needed if selector.metric}))
        self._exports = [ChangeCache(metric, partial(_find_exports, metric)) for metric in self._metrics]
        self._nameless = tuple((str(selector), Selection(selector, view)) for selector in needed if not selector.metric)
        rated = {selector.metric for selector in _find_counter_selectors(query.root)}
        self.counters = frozenset(name for name in self._metrics if name in rated or name.endswith(COUNTER_SUFFIXES))

    def exported_at(self, storage: Storage, at_ns: int, settings: EvaluationSettings) -> frozenset[Export]:
        """Return a (metric, member) pair for each member that exports one of the query's required metrics at a time.

        Any series of the metric counts, because labels come and go.
        """
        found: set[Export] = set()
        for exports in self._exports:
            found |= exports.at(storage, at_ns, settings)
        for shown, selection in self._nameless:
            live = (
                series.labels
                for _, series in selection.matching_series(storage)
                if latest_sample(series, at_ns, settings) is not None
            )
            found |= {(shown, member) for labels in live if (member := label(labels, "member"))}
        return frozenset(found)

    def are_continuous(self, storage: Storage, until_ns: int, settings: EvaluationSettings) -> bool:
        """Return whether every series of the query's required metrics is present until ``until_ns``, without any NaN.

        If so, the caller can skip the check for missing metrics after each scrape.
        """
        all_series = (series for metric in self._metrics for series in storage.named(metric))
        return not self._nameless and all(
            series.times[-1] > until_ns - settings.lookback_ns and not any(map(math.isnan, series.values))
            for series in all_series
        )

    def gone(
        self,
        expected: Collection[Export],
        current: Collection[Export],
        *,
        unavailable: Collection[str],
        restarted: Collection[str],
    ) -> str:
        """Return a message about the ``expected`` (metric, member) pairs that are no longer exported, or an empty string.

        ``current`` holds the pairs that are exported now. Members that a fault has made ``unavailable`` are exempt, and so are
        the counters of ``restarted`` members.
        """
        missing = sorted(
            (metric, member)
            for metric, member in set(expected) - set(current)
            if member not in unavailable and not (metric in self.counters and member in restarted)
        )
        if not missing:
            return ""
        (metric, member), more = missing[0], f" (and {len(missing) - 1} more like it)" if len(missing) > 1 else ""
        return f"{member} responds but no longer exports {metric}{more}; set `missing: skip` if that is expected"


def _find_exports(metric: str, storage: Storage, at_ns: int, settings: EvaluationSettings) -> set[Export]:
    """Return a (metric, member) pair for each member that exports the metric at a time."""
    found: set[Export] = set()
    for series in storage.named(metric):
        export = (metric, label(series.labels, "member"))
        if export not in found and export[1] and latest_sample(series, at_ns, settings) is not None:
            found.add(export)
    return found


def presence_only_selectors(query: Query) -> frozenset[int]:
    """Return the ``id`` of each selector whose values the query ignores, so that a NaN in it does not matter."""
    return frozenset(id(node) for node in _find_presence_only(query.root))


def _find_presence_only(node: Node) -> Iterator[Node]:
    """Yield the selectors that are used only for the presence of their series, as in ``count(x)``."""
    match node:
        case Call() if node.function in _PRESENCE_ONLY_FUNCTIONS:
            yield from (arg for arg in node.args if isinstance(arg, Selector))
        case Aggregation() if node.op in _PRESENCE_ONLY_AGGREGATIONS and isinstance(node.body, Selector):
            yield node.body
        case Binary() if node.op in {"and", "unless"} and isinstance(node.right, Selector):
            yield node.right
    for child in children(node):
        yield from _find_presence_only(child)


def _find_required_selectors(node: Node) -> Iterator[Selector]:
    """Yield the PromQL selectors for which a missing series would go unnoticed in the query's result.

    Selectors that test presence themselves, as in ``absent(x)``, ``count(x)`` or after ``unless``, are left out.
    """
    match node:
        case Selector():
            yield node
        case Call() if node.function in _ABSENCE_FUNCTIONS:
            return
        case Aggregation() if node.op in _PRESENCE_ONLY_AGGREGATIONS and isinstance(node.body, Selector):
            return
        case Binary(op="unless"):
            yield from _find_required_selectors(node.left)
        case _:
            for child in children(node):
                yield from _find_required_selectors(child)


def _find_counter_selectors(node: Node) -> Iterator[Selector]:
    if isinstance(node, Call) and node.function in _COUNTER_FUNCTIONS:
        yield from (arg for arg in node.args if isinstance(arg, Selector))
    for child in children(node):
        yield from _find_counter_selectors(child)
