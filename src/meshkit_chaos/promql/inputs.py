"""The metrics that a query needs from each member, so that one missing series is not hidden by the others.

As in Prometheus, an aggregation skips a missing series: ``min(x)`` over two members looks the same as over three. Expressions
that measure presence themselves (``absent``, ``count(x)``, the right side of ``unless``) need no such check.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator
from functools import partial
from typing import Final

from meshkit_chaos.promql.changes import UntilChanged
from meshkit_chaos.promql.label_view import AS_STORED, LabelView
from meshkit_chaos.promql.selection import Selection, latest
from meshkit_chaos.promql.series import Storage, label
from meshkit_chaos.promql.settings import EvaluationSettings
from meshkit_chaos.promql.syntax import Aggregation, Binary, Call, Node, Query, Selector, children

Export = tuple[str, str]
"""A metric name and the member that exports it."""

_OF_COUNTERS: Final = frozenset({"rate", "increase", "irate", "resets"})
COUNTER_ENDINGS: Final = ("_total", "_count", "_sum", "_bucket")
_COUNT_THEIRS: Final = frozenset({"absent", "absent_over_time"})
_VALUELESS_CALLS: Final = frozenset({"absent", "absent_over_time", "count_over_time", "present_over_time", "timestamp"})
_VALUELESS_AGGREGATIONS: Final = frozenset({"count", "group"})


class Inputs:
    """The metrics that a query needs from every member that exports them, and which of them are counters.

    Counters are often created with their first event, so a restarted process may legitimately lack them.
    """

    def __init__(self, query: Query, view: LabelView = AS_STORED) -> None:
        needed = dict.fromkeys(_needed(query.root))
        self._metrics = tuple(sorted({selector.metric for selector in needed if selector.metric}))
        self._exports = [UntilChanged(metric, partial(_exports, metric)) for metric in self._metrics]
        self._nameless = tuple((str(selector), Selection(selector, view)) for selector in needed if not selector.metric)
        rated = {selector.metric for selector in _counters(query.root)}
        self.counters = frozenset(name for name in self._metrics if name in rated or name.endswith(COUNTER_ENDINGS))

    def exported(self, storage: Storage, at_ns: int, settings: EvaluationSettings) -> frozenset[Export]:
        """Return the (metric, member) pairs that are exported at a time. Any series counts, because labels come and go."""
        found: set[Export] = set()
        for exports in self._exports:
            found |= exports.at(storage, at_ns, settings)
        for shown, selection in self._nameless:
            live = (series.labels for _, series in selection.of(storage) if latest(series, at_ns, settings) is not None)
            found |= {(shown, member) for labels in live if (member := label(labels, "member"))}
        return frozenset(found)

    def unbroken(self, storage: Storage, until_ns: int, settings: EvaluationSettings) -> bool:
        """Return whether no series disappears before ``until_ns``. This quick check can save one in every round."""
        several = (series for metric in self._metrics for series in storage.named(metric))
        return not self._nameless and all(
            series.times[-1] > until_ns - settings.lookback_ns and not any(map(math.isnan, series.values)) for series in several
        )

    def gone(
        self,
        expected: Collection[Export],
        now: Collection[Export],
        *,
        held: Collection[str],
        restarted: Collection[str],
    ) -> str:
        """Describe the expected (metric, member) pairs that are no longer exported; empty if none is missing.

        Members that a fault has made ``unavailable`` are exempt, and so are the counters of ``restarted`` members.
        """
        missing = sorted(
            (metric, member)
            for metric, member in set(expected) - set(now)
            if member not in held and not (metric in self.counters and member in restarted)
        )
        if not missing:
            return ""
        (metric, member), more = missing[0], f" (and {len(missing) - 1} more like it)" if len(missing) > 1 else ""
        return f"{member} responds but no longer exports {metric}{more}; set `missing: skip` if that is expected"


def _exports(metric: str, storage: Storage, at_ns: int, settings: EvaluationSettings) -> set[Export]:
    """Return a (metric, member) pair for each member that exports the metric at a time."""
    found: set[Export] = set()
    for series in storage.named(metric):
        export = (metric, label(series.labels, "member"))
        if export not in found and export[1] and latest(series, at_ns, settings) is not None:
            found.add(export)
    return found


def valueless(query: Query) -> frozenset[int]:
    """Return the ``id`` of each selector whose values the query ignores, so that a NaN in it does not matter."""
    return frozenset(id(node) for node in _valueless(query.root))


def _valueless(node: Node) -> Iterator[Node]:
    """Yield the selectors that are used only for the presence of their series, as in ``count(x)``."""
    match node:
        case Call() if node.function in _VALUELESS_CALLS:
            yield from (arg for arg in node.args if isinstance(arg, Selector))
        case Aggregation() if node.op in _VALUELESS_AGGREGATIONS and isinstance(node.body, Selector):
            yield node.body
        case Binary() if node.op in {"and", "unless"} and isinstance(node.right, Selector):
            yield node.right
    for child in children(node):
        yield from _valueless(child)


def _needed(node: Node) -> Iterator[Selector]:
    """Yield the selectors whose missing series the query itself would not notice."""
    match node:
        case Selector():
            yield node
        case Call() if node.function in _COUNT_THEIRS:
            return
        case Aggregation() if node.op in _VALUELESS_AGGREGATIONS and isinstance(node.body, Selector):
            return
        case Binary(op="unless"):
            yield from _needed(node.left)
        case _:
            for child in children(node):
                yield from _needed(child)


def _counters(node: Node) -> Iterator[Selector]:
    """Yield the selectors that are arguments of counter functions such as ``rate``."""
    if isinstance(node, Call) and node.function in _OF_COUNTERS:
        yield from (arg for arg in node.args if isinstance(arg, Selector))
    for child in children(node):
        yield from _counters(child)
