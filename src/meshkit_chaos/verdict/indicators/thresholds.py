"""Assessment of a state indicator at one time: a query against its threshold, or an alert expression."""

import math
from collections.abc import Sequence
from heapq import nsmallest
from typing import Final

from msgspec import Struct

from meshkit_chaos.slo import Goodness, Indicator
from meshkit_chaos.slo.promql import EvaluationError, Evaluator, Labels, NoData, Sample, Selector, Storage, format_labels
from meshkit_chaos.slo.promql.empty_results import (
    ABSENCE_TESTS,
    explain_empty,
    explain_failed_matcher,
    find_measured_parts,
)
from meshkit_chaos.slo.promql.evaluator import Corrections
from meshkit_chaos.slo.promql.required_metrics import presence_only_selectors
from meshkit_chaos.slo.promql.results import EMPTY_RESULT
from meshkit_chaos.slo.promql.selection import latest_sample
from meshkit_chaos.slo.promql.supported_subset import RANGE_FUNCTIONS
from meshkit_chaos.slo.promql.syntax_tree import Aggregation, Binary, Call, Node, Query, series_argument, walk

_MAX_SHOWN_SERIES: Final = 3
_FUNCTIONS_NEEDING_SAMPLES: Final = RANGE_FUNCTIONS - ABSENCE_TESTS


class Assessment(Struct, frozen=True):
    """An indicator's state (good, bad or unknown) at one time, with its value and the reason."""

    state: Goodness
    value: float | None = None
    reason: str = ""
    series: frozenset[Labels] = frozenset()


class Assessor:
    """Evaluates one indicator (SLI) as good, bad or unknown at a time, from its PromQL query or alert expression.

    The value of an alert is the number of series that it returns.
    """

    def __init__(self, indicator: Indicator, evaluator: Evaluator) -> None:
        self._indicator, self._evaluator = indicator, evaluator
        self._skip = indicator.missing == "skip"
        root = evaluator.query.root
        self._measurements = tuple(find_measured_parts(root))
        presence_only = presence_only_selectors(evaluator.query)
        self._numeric = [node for node in walk(root) if isinstance(node, Selector) and id(node) not in presence_only]

    def at(self, storage: Storage, at_ns: int, corrections: Corrections | None = None) -> Assessment:
        """Return whether the indicator is good, bad or unknown at a time. An evaluation error gives unknown."""
        try:
            with self._evaluator.sharing_results():  # the search for missing data evaluates parts of the query again
                return (self._assess_alert if self._indicator.alert else self._assess_threshold)(storage, at_ns, corrections)
        except EvaluationError as error:
            return Assessment("unknown", reason=f"the query cannot be evaluated: {error}")

    def _assess_threshold(self, storage: Storage, at_ns: int, corrections: Corrections | None) -> Assessment:
        """Compare the query's value with the threshold. The state is unknown, with the cause, if there is no value."""
        value = self._evaluator.number(storage, at_ns, skip_nan=self._skip, corrections=corrections)
        if not isinstance(value, NoData):
            return Assessment(self._indicator.band.assess(value), value)
        # scalar() turns an empty result into NaN.
        causes = (
            self._explain_missing_data(storage, at_ns, corrections) if value == EMPTY_RESULT or "NaN" in value.reason else []
        )
        return Assessment("unknown", reason=f"{value.reason}: {causes[0]}" if causes else value.reason)

    def _assess_alert(self, storage: Storage, at_ns: int, corrections: Corrections | None) -> Assessment:
        """Assess an alert: bad if it fires, unknown if missing data or NaN could keep it from firing, and otherwise good."""
        evaluator = self._evaluator
        if firing := evaluator.part(evaluator.query.root, storage, at_ns, corrections):
            reason = _describe_firing_alert(firing) + self._describe_unmatched_selector(storage, at_ns)
            return Assessment("bad", float(len(firing)), reason, frozenset(sample.labels for sample in firing))
        gaps = self._explain_missing_data(storage, at_ns, corrections)
        if gaps and not self._has_enough_data(storage, at_ns, corrections):
            return Assessment("unknown", reason=f"the alert cannot fire: {gaps[0]}")
        if not self._skip and (nan := self._describe_nan_input(storage, at_ns)):
            return Assessment("unknown", reason=nan)
        return Assessment("good", 0.0)

    def _explain_missing_data(self, storage: Storage, at_ns: int, corrections: Corrections | None) -> list[str]:
        """Return a reason for each part of the query that is empty because data is missing."""
        causes = (explain_empty(self._evaluator, part, storage, at_ns, corrections) for part in self._measurements)
        return list(filter(None, causes))

    def _has_enough_data(self, storage: Storage, at_ns: int, corrections: Corrections | None) -> bool:
        """Return whether only selectors that may match nothing do so, while all the others have enough samples.

        A selector may if its labels have only moved on, like ``role="leader"``. With ``missing: skip``, all but one may.
        """
        evaluator = self._evaluator
        absent = {
            selector
            for selector, selection in evaluator.selections.items()
            if not any(latest_sample(one, at_ns, evaluator.settings) for _, one in selection.matching_series(storage))
        }
        calls = (
            node
            for node in walk(evaluator.query.root)
            if isinstance(node, Call) and node.function in _FUNCTIONS_NEEDING_SAMPLES
        )
        present = (
            call for call in calls if isinstance(series_argument(call), Selector) and series_argument(call) not in absent
        )
        enough = all(evaluator.part(call, storage, at_ns, corrections) for call in present)
        may_skip = self._skip and len(absent) < len(evaluator.selections)
        return enough and bool(absent) and (may_skip or all(self._has_moved_on(one, storage, at_ns) for one in absent))

    def _has_moved_on(self, selector: Selector, storage: Storage, at_ns: int) -> bool:
        """Return whether a selector has matched before, and members still export its metric with other labels."""
        matched = self._evaluator.selections[selector].matching_series(storage)
        names_member = any(matcher.name in {"instance", "member"} for matcher in selector.matchers)
        return (
            not names_member
            and any(series.times[0] <= at_ns for _, series in matched if series.times)
            and any(latest_sample(series, at_ns, self._evaluator.settings) for series in storage.named(selector.metric))
        )

    def _describe_nan_input(self, storage: Storage, at_ns: int) -> str:
        """Name a series whose current value is NaN; empty if there is none.

        A comparison drops a NaN sample, so the alert would not notice if that member were unhealthy.
        """
        for selector in self._numeric:
            for labels, series in self._evaluator.selections[selector].matching_series(storage):
                newest = latest_sample(series, at_ns - selector.offset_ns, self._evaluator.settings)
                if newest is not None and math.isnan(newest[1]):
                    return f"{format_labels(labels)} is NaN"
        return ""

    def _describe_unmatched_selector(self, storage: Storage, at_ns: int) -> str:
        """Name a matcher that selects nothing: ``absent()`` fires for a wrong label just as it does for an outage."""
        evaluator = self._evaluator
        for selector, selection in evaluator.selections.items():
            if not selection.matching_series(storage):
                present = [
                    one.labels for one in storage.named(selector.metric) if latest_sample(one, at_ns, evaluator.settings)
                ]
                if blamed := explain_failed_matcher(selector, present, evaluator.view):
                    return f"; {blamed}"
        return ""


def _describe_firing_alert(samples: Sequence[Sample]) -> str:
    """Return a sentence that lists the first few series for which an alert fires."""
    first = nsmallest(_MAX_SHOWN_SERIES, samples)
    shown = [f"{format_labels(labels)} = {value:g}" if labels else f"the value {value:g}" for labels, value in first]
    more = f" and {len(samples) - len(first)} more" if len(samples) > len(first) else ""
    return f"the alert fires for {', '.join(shown)}{more}"


def fires_despite_failed_scrapes(query: Query) -> bool:
    """Return whether a firing alert can be trusted even though a member could not be scraped.

    That holds if the alert is about scrapes (``up``), or if it evaluates each instance separately.
    """
    return all(selector.metric == "up" for selector in query.selectors) or not combines_members(query)


def combines_members(query: Query) -> bool:
    """Return whether a value in the query's result can depend on more than one member."""
    return any(map(_spans_members, walk(query.root)))


def _spans_members(node: Node) -> bool:
    """Return whether this operation, apart from its operands, combines the series of several members."""
    match node:
        case Aggregation():
            keeps_instances = not {"instance", "member"}.isdisjoint(node.labels) if node.by else "instance" not in node.labels
            return not keeps_instances or node.op in {"topk", "bottomk"}
        case Binary():
            return node.op == "unless"
        case Call():
            return node.function in ABSENCE_TESTS or node.function == "scalar"
        case _:
            return False
