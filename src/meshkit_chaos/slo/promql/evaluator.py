"""Evaluation of a query over recorded samples at one instant, with Prometheus's semantics.

Times are integer ns on the storage's clock. They become Unix time only where PromQL exposes them: in ``time()``,
``timestamp()`` and the steps of a subquery. Ambiguous matching, duplicate results and excessive work raise ``EvaluationError``.

Prometheus evaluates each expression over all its steps before the enclosing expression. To match it, range functions and unary
minus reject two series that end up with the same labels even at different steps of a subquery (see ``slo.promql.results``).
Since version 3, so do ``label_replace`` and ``label_join``.
"""

import math
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Final, Protocol

from meshkit_chaos.slo.promql.aggregation import aggregate, count_values
from meshkit_chaos.slo.promql.binary_operators import scalar_operation, set_operation, vector_operation, vector_scalar_operation
from meshkit_chaos.slo.promql.errors import EvaluationError
from meshkit_chaos.slo.promql.floats import MATHS, quantile
from meshkit_chaos.slo.promql.functions import (
    VECTOR_FUNCTIONS,
    absent,
    date_field,
    histogram_quantile,
    label_join,
    label_replace,
)
from meshkit_chaos.slo.promql.label_sets import drop_metric_name, require_distinct
from meshkit_chaos.slo.promql.range_functions import OUTLINE_FUNCTIONS, OVER_TIME, RATES, Window, predict_linear
from meshkit_chaos.slo.promql.required_metrics import Export, RequiredMetrics, presence_only_selectors
from meshkit_chaos.slo.promql.results import (
    NoData,
    ResultOrigins,
    Sample,
    Scalar,
    Vector,
    describe_origin,
    format_labels,
    to_single_number,
)
from meshkit_chaos.slo.promql.selection import Selection, exporter_timestamps, latest_sample, select_window
from meshkit_chaos.slo.promql.storage import EvaluationSettings, Labels, SeriesLike, Storage
from meshkit_chaos.slo.promql.supported_subset import DATE_FUNCTIONS, MATHS_FUNCTIONS, RANGE_FUNCTIONS
from meshkit_chaos.slo.promql.syntax_tree import (
    SET_OPERATORS,
    Aggregation,
    Binary,
    Call,
    Negation,
    Node,
    Number,
    Query,
    Selector,
    Subquery,
    Text,
    kind_of,
    series_argument,
    walk,
)
from meshkit_chaos.slo.promql.target_labels import AS_STORED, LabelView

_MAX_SAMPLES: Final = 5_000_000
_MAX_STEPS: Final = 11_000
_DEFAULT_SETTINGS: Final = EvaluationSettings()

_Results = dict[tuple[int, int], tuple[Node, list[Sample]]]
"""Results by the ``id`` of their expression and their time. Holding the expression keeps its ``id`` from being reused."""


class Corrections(Protocol):
    """Hooks that adjust a PromQL evaluation with facts from the recorded run that plain PromQL would ignore.

    One example is that a counter was zero before its series first appeared.
    """

    def correct_window(self, function: str, series: SeriesLike, window: Window) -> Window:
        """Return the samples that a PromQL range function, such as ``rate``, should use for a series.

        ``window`` holds the samples that were recorded in the range.
        """
        ...

    def was_zero(self, series: SeriesLike, then_ns: int, now_ns: int) -> bool:
        """Return whether a series is a counter that was created between the two times, and so was zero at the first."""
        ...

    def overflow_quantile(self, bound: float) -> float:
        """Return the value to use for a histogram quantile that lies above the highest finite bucket ``bound``."""
        ...


def evaluate(query: Query, storage: Storage, at_ns: int, settings: EvaluationSettings = _DEFAULT_SETTINGS) -> Scalar | Vector:
    """Evaluate a query at one time. To evaluate it repeatedly, keep an ``Evaluator``. Raises EvaluationError."""
    return Evaluator(query, settings).at(storage, at_ns)


class Evaluator:
    """A reusable evaluator of one PromQL query over recorded samples, which caches the series that its selectors match."""

    def __init__(self, query: Query, settings: EvaluationSettings = _DEFAULT_SETTINGS, view: LabelView = AS_STORED) -> None:
        """Prepare to evaluate a PromQL query. ``view`` translates stored labels to those that the query sees."""
        self.query = query
        self.settings = settings
        self.view = view
        self.inputs = RequiredMetrics(query, view)
        self.selections = {selector: Selection(selector, view) for selector in query.selectors}
        self._presence_only = presence_only_selectors(query)
        self._cacheable = not any(map(_depends_on_time, walk(query.root)))
        self._last: tuple[object, float | NoData] | None = None
        self._shared: _Results | None = None

    @contextmanager
    def sharing_results(self) -> Iterator[None]:
        """Evaluate each subexpression only once in the block. All calls in it must use the same samples and corrections."""
        self._shared = {}
        try:
            yield
        finally:
            self._shared = None

    def _begin(self, storage: Storage, corrections: Corrections | None) -> _Evaluation:
        return _Evaluation(storage, self.settings, self.selections, self._presence_only, corrections, shared=self._shared)

    def at(self, storage: Storage, at_ns: int) -> Scalar | Vector:
        """Evaluate the PromQL query over the stored samples at the time ``at_ns``. Raises EvaluationError."""
        return self._evaluate_with_nan_origin(storage, at_ns)[0]

    def part(self, node: Node, storage: Storage, at_ns: int, corrections: Corrections | None = None) -> list[Sample]:
        """Evaluate ``node``, a vector subexpression of the PromQL query, at the time ``at_ns``. Raises EvaluationError."""
        return self._begin(storage, corrections).eval_vector(node, at_ns)

    def number(
        self, storage: Storage, at_ns: int, *, skip_nan: bool = False, corrections: Corrections | None = None
    ) -> float | NoData:
        """Evaluate the query to the single finite number that an indicator needs, or to the reason why there is none.

        Any NaN in an intermediate result gives ``NoData``, although ``min``, ``max``, ``topk`` and comparisons skip it: one bad
        member must not be hidden by the others. ``skip_nan`` turns that rule off.
        """
        if not self._cacheable or corrections is not None:
            return self._compute_number(storage, at_ns, skip_nan=skip_nan, corrections=corrections)
        # Inputs such as the current leader rarely change between scrapes, and equal inputs give the same result.
        read = (skip_nan, [selection.newest(storage, at_ns, self.settings) for selection in self.selections.values()])
        if self._last is None or self._last[0] != read:
            self._last = (read, self._compute_number(storage, at_ns, skip_nan=skip_nan))
        return self._last[1]

    def _compute_number(
        self, storage: Storage, at_ns: int, *, skip_nan: bool, corrections: Corrections | None = None
    ) -> float | NoData:
        """Evaluate the query to a single finite number or ``NoData``, without the cache."""
        try:
            value, nan = self._evaluate_with_nan_origin(storage, at_ns, corrections)
        except EvaluationError as error:
            return NoData(f"the query cannot be evaluated: {error}")
        found = to_single_number(value, text=self.query.text)
        return NoData(nan) if nan and not skip_nan and not isinstance(found, NoData) else found

    def exported_metrics(self, storage: Storage, at_ns: int) -> frozenset[Export]:
        """Return a (metric, member) pair for each member that exports a metric which the query needs, at one time."""
        return self.inputs.exported_at(storage, at_ns, self.settings)

    def _evaluate_with_nan_origin(
        self, storage: Storage, at_ns: int, corrections: Corrections | None = None
    ) -> tuple[Scalar | Vector, str]:
        """Return the query's result, and a description of the first NaN in its evaluation (empty if there was none)."""
        evaluation = self._begin(storage, corrections)
        if self.query.kind == "scalar":
            return Scalar(evaluation.number(self.query.root, at_ns)), evaluation.nan
        return Vector(tuple(evaluation.eval_vector(self.query.root, at_ns))), evaluation.nan


def _depends_on_time(node: Node) -> bool:
    """Return whether a PromQL expression is a range or reads the time, and so depends on more than the newest values."""
    return kind_of(node) == "matrix" or (isinstance(node, Call) and node.function in {"time", "timestamp"})


class _Evaluation:
    """The state of one evaluation of a PromQL query.

    Its methods take an expression node and a time, which subqueries and offsets shift.
    """

    def __init__(
        self,
        storage: Storage,
        settings: EvaluationSettings,
        selections: dict[Selector, Selection],
        presence_only: frozenset[int],
        corrections: Corrections | None,
        *,
        shared: _Results | None,
    ) -> None:
        """Start one evaluation of a PromQL query over the stored samples.

        ``selections`` caches the series that each selector matches. ``presence_only`` holds the ``id`` of each selector whose
        values the query ignores, so that a NaN in it does not matter.
        """
        self._corrections, self._shared = corrections, shared
        self._storage = storage
        self._settings = settings
        self._selections = selections
        self._presence_only = presence_only
        self.nan = ""
        self._left = _MAX_SAMPLES
        self._origins = ResultOrigins()
        self._next_step: dict[int, int] = {}  # by subquery: the step after its last range

    def _charge_samples(self, count: int) -> None:
        """Count samples against the limit on how many a PromQL evaluation may read. Raises EvaluationError beyond it."""
        self._left -= count
        if self._left < 0:
            raise EvaluationError(
                f"the query reads more than {_MAX_SAMPLES:,} samples; shorten its ranges or lengthen its steps"
            )

    def _record_nan(self, node: Node, labels: Labels) -> None:
        """Remember which series and expression produced the evaluation's first NaN."""
        self.nan = self.nan or f"{format_labels(labels) if labels else 'a number'} is NaN{describe_origin(node)}"

    def number(self, node: Node, at_ns: int) -> float:
        """Evaluate a scalar PromQL expression at a time, and remember the expression if it gives the first NaN."""
        value = self._dispatch_scalar(node, at_ns)
        if math.isnan(value):
            self._record_nan(node, ())
        return value

    def _dispatch_scalar(self, node: Node, at_ns: int) -> float:
        match node:
            case Number():
                return node.value
            case Negation():
                return -self.number(node.body, at_ns)
            case Binary():
                return scalar_operation(node.op, self.number(node.left, at_ns), self.number(node.right, at_ns))
            case Call(function="time"):
                return self._settings.unix_seconds(min(at_ns, self._settings.frozen_at_ns or at_ns))
            case Call(function="scalar"):
                found = self.eval_vector(node.args[0], at_ns)
                return found[0].value if len(found) == 1 else math.nan
            case _:
                raise AssertionError(f"not a scalar: {node}")

    def eval_vector(self, node: Node, at_ns: int) -> list[Sample]:
        """Evaluate a vector PromQL expression at a time, and remember the series if it gives the first NaN."""
        if self._shared is not None and (known := self._shared.get((id(node), at_ns))):
            return known[1]
        samples = self._dispatch_vector(node, at_ns)
        if self._shared is not None:
            self._shared[id(node), at_ns] = node, samples
        if not self.nan and id(node) not in self._presence_only:
            for labels, value in samples:
                if math.isnan(value):
                    self._record_nan(node, labels)
                    break
        return samples

    def _dispatch_vector(self, node: Node, at_ns: int) -> list[Sample]:
        match node:
            case Selector():
                return self._eval_selector(node, at_ns)
            case Negation():
                negated = ((labels, -value) for labels, value in self.eval_vector(node.body, at_ns))
                return self._drop_metric_names(node, negated, "the unary minus")
            case Binary():
                return require_distinct(self._eval_binary(node, at_ns), f"the operator '{node.op}'")
            case Aggregation(parameter=Text(value=name)):
                return count_values(node, self.eval_vector(node.body, at_ns), name)
            case Aggregation():
                parameter = None if node.parameter is None else self.number(node.parameter, at_ns)
                return aggregate(node, self.eval_vector(node.body, at_ns), parameter)
            case Call() if node.function in RANGE_FUNCTIONS:
                return self._eval_range_function(node, at_ns)
            case Call():
                return require_distinct(self._eval_call(node, at_ns), f"{node.function}()")
            case _:
                raise AssertionError(f"not a vector: {node}")

    def _drop_metric_names(self, node: Node, results: Iterable[tuple[Labels, float]], operation: str) -> list[Sample]:
        """Remove the metric name from a PromQL operation's results.

        Raises EvaluationError if two series then have the same labels, even at different steps of a subquery.
        """
        out = []
        for source, value in results:
            labels = drop_metric_name(source)
            self._origins.reject_collision(node, labels, source, operation)
            out.append(Sample(labels, value))
        return out

    def _eval_selector(self, selector: Selector, at_ns: int) -> list[Sample]:
        """Evaluate a PromQL instant selector to the newest sample of each matching series.

        With correction hooks, a counter that did not exist yet at the selector's ``offset`` reads as zero.
        """
        samples = [Sample(labels, value) for labels, _, value in self._latest_samples(selector, at_ns)]
        if selector.offset_ns and self._corrections is not None and id(selector) not in self._presence_only:
            then, series = at_ns - selector.offset_ns, self._selections[selector].matching_series(self._storage)
            samples += [Sample(labels, 0.0) for labels, one in series if self._corrections.was_zero(one, then, at_ns)]
        return samples

    def _latest_samples(self, selector: Selector, at_ns: int) -> list[tuple[Labels, int, float]]:
        """Return the labels, timestamp and value of the newest sample of each series that a selector matches."""
        series = self._selections[selector].matching_series(self._storage)
        self._charge_samples(len(series))
        out = []
        for labels, stored in series:
            if found := latest_sample(stored, at_ns - selector.offset_ns, self._settings):
                out.append((labels, *found))
        return out

    def _eval_binary(self, node: Binary, at_ns: int) -> list[Sample]:
        if kind_of(node.right) == "scalar":
            number = self.number(node.right, at_ns)
            return vector_scalar_operation(node, self.eval_vector(node.left, at_ns), number, vector_left=True)
        if kind_of(node.left) == "scalar":
            number = self.number(node.left, at_ns)
            return vector_scalar_operation(node, self.eval_vector(node.right, at_ns), number, vector_left=False)
        operation = set_operation if node.op in SET_OPERATORS else vector_operation
        return operation(node, self.eval_vector(node.left, at_ns), self.eval_vector(node.right, at_ns))

    def _eval_call(self, node: Call, at_ns: int) -> list[Sample]:
        """Evaluate a call of a function that takes no range and returns a vector."""
        match node.function:
            case "vector":
                return [Sample((), self.number(node.args[0], at_ns))]
            case "timestamp":
                return self._eval_timestamp(node.args[0], at_ns)
            case "absent":
                return absent(node.args[0], present=bool(self.eval_vector(node.args[0], at_ns)))
            case "label_replace" | "label_join":
                texts = [arg.value for arg in node.args[1:] if isinstance(arg, Text)]
                return self._eval_relabel(node, self.eval_vector(node.args[0], at_ns), texts)
            case "histogram_quantile":
                above = float if self._corrections is None else self._corrections.overflow_quantile
                return histogram_quantile(self.number(node.args[0], at_ns), self.eval_vector(node.args[1], at_ns), above=above)
            case _:
                pass
        samples = self.eval_vector(node.args[0], at_ns)
        if node.function in MATHS_FUNCTIONS or node.function in DATE_FUNCTIONS:
            change = MATHS.get(node.function) or partial(date_field, node.function)
            return [Sample(drop_metric_name(labels), change(value)) for labels, value in samples]
        numbers = [self.number(arg, at_ns) for arg in node.args[1:]]
        return VECTOR_FUNCTIONS[node.function](samples, numbers)

    def _eval_relabel(self, node: Call, samples: list[Sample], args: list[str]) -> list[Sample]:
        """Apply ``label_replace`` or ``label_join``. Prometheus 3 detects collisions across steps, 2 only within a step."""
        relabel = label_join if node.function == "label_join" else label_replace
        changed = relabel(samples, *args)
        if not self._settings.closed:
            for before, after in zip(samples, changed, strict=True):
                self._origins.reject_collision(node, after.labels, before.labels, f"{node.function}()")
        return changed

    def _eval_timestamp(self, node: Node, at_ns: int) -> list[Sample]:
        """Evaluate ``timestamp()``: the sample times for a selector, and the evaluation time for other expressions."""
        seconds = self._settings.unix_seconds
        if isinstance(node, Selector):
            stamped = dict(exporter_timestamps(self._storage, at_ns - node.offset_ns, self._settings))
            own = {labels: stamped.get(one.labels) for labels, one in self._selections[node].matching_series(self._storage)}
            found = self._latest_samples(node, at_ns)
            return [Sample(drop_metric_name(labels), seconds(own[labels] or time)) for labels, time, _ in found]
        return [Sample(drop_metric_name(labels), seconds(at_ns)) for labels, _ in self.eval_vector(node, at_ns)]

    def _eval_range_function(self, node: Call, at_ns: int) -> list[Sample]:
        """Evaluate a function over a range vector, such as ``rate`` or ``max_over_time``."""
        name, argument = node.function, series_argument(node)
        idle: list[Sample] = []
        if isinstance(argument, Selector):
            selection, end = self._selections[argument], at_ns - argument.offset_ns
            if name in OUTLINE_FUNCTIONS and argument.metric:  # series of different metrics need the check for collisions
                idle, matches = selection.split_idle(self._storage, end - (argument.range_ns or 0), end)
                self._charge_samples(len(idle))
            else:
                matches = selection.matching_series(self._storage)
            windows = self._eval_range(name, argument, matches, end)
        else:
            assert isinstance(argument, Subquery), argument
            shared, self._shared = self._shared, None  # the results of all steps would fill the memory
            windows = self._eval_subquery(argument, at_ns)
            self._shared = shared
        if name == "absent_over_time":
            return absent(node.args[-1], present=bool(windows))
        if name == "last_over_time":  # the only one that keeps the metric name
            return [Sample(window.labels, window.values[-1]) for window in windows]
        results = self._reduce_windows(node, windows, at_ns)
        return self._drop_metric_names(node, results, f"{name}()") + idle

    def _reduce_windows(self, node: Call, windows: Iterable[Window], at_ns: int) -> list[tuple[Labels, float]]:
        """Apply a PromQL range function to each series' samples in the range, and omit series with too few samples."""
        name = node.function
        if name == "quantile_over_time":
            q = self.number(node.args[0], at_ns)
            return [(window.labels, quantile(q, window.values)) for window in windows]
        if name in OVER_TIME:
            return [(window.labels, OVER_TIME[name](window.values)) for window in windows]
        if name == "predict_linear":
            ahead = self.number(node.args[1], at_ns)
            rates = ((window.labels, predict_linear(window, at_ns, ahead)) for window in windows)
        else:
            rates = ((window.labels, RATES[name](window, self._settings)) for window in windows)
        return [(labels, value) for labels, value in rates if value is not None]

    def _eval_range(self, function: str, node: Selector, matches: list[tuple[Labels, SeriesLike]], end: int) -> list[Window]:
        """Return the samples in the range of a selector that ``function`` takes, for each of the series in ``matches``."""
        assert node.range_ns is not None, node
        start, selection, closed = end - node.range_ns, self._selections[node], self._settings.closed
        select = selection.outline if function in OUTLINE_FUNCTIONS else select_window
        out = []
        for labels, series in matches:
            if (found := select(series, labels, start, end, closed=closed)) is not None:
                self._charge_samples(len(found.times))
                if any(map(math.isnan, found.values)) and id(node) not in self._presence_only:
                    self._record_nan(node, labels)
                out.append(found if self._corrections is None else self._corrections.correct_window(function, series, found))
        return out

    def _eval_subquery(self, node: Subquery, at_ns: int) -> list[Window]:
        """Evaluate a subquery's body at each step in its range. Steps are aligned to Unix time."""
        step = node.step_ns or self._settings.subquery_step_ns
        end = at_ns - node.offset_ns
        start = end - node.range_ns
        if node.range_ns // step > _MAX_STEPS:
            raise EvaluationError(f"a subquery has {node.range_ns // step:,} steps, expected at most {_MAX_STEPS:,}")
        epoch = self._settings.epoch_ns
        first = start + -(start + epoch) % step
        if first == start and not self._settings.closed:
            first += step
        if (since := self._settings.since_ns) is not None:
            first = max(first, since + -(since + epoch) % step)
        for time in range(self._next_step.get(id(node), first), first, step):
            self.eval_vector(node.body, time)  # unused, but Prometheus reports errors at this step
            self._charge_samples(1)
        self._next_step[id(node)] = end - (end + epoch) % step + step
        found: dict[Labels, Window] = {}
        for time in range(first, end + 1, step):
            samples = self.eval_vector(node.body, time)
            self._charge_samples(len(samples) + 1)
            for labels, value in samples:
                series_window = found.setdefault(labels, Window(labels, [], [], start, end))
                series_window.times.append(time)
                series_window.values.append(value)
        return list(found.values())
