"""Names the members whose series took a query's value beyond its threshold."""

from collections.abc import Callable, Sequence

from meshkit_chaos.slo import Band
from meshkit_chaos.slo.promql import EvaluationError, Evaluator, NoData, SeriesLike, Storage, label
from meshkit_chaos.verdict.indicators.completeness import format_by_cause


class _OneMember:
    """The series of one member."""

    def __init__(self, storage: Storage, member: str) -> None:
        self._storage, self._member = storage, member

    def named(self, name: str) -> Sequence[SeriesLike]:
        return [series for series in self._storage.named(name) if label(series.labels, "member") == self._member]


def is_too_high(value: float, band: Band) -> bool:
    """Return whether a bad value is above its threshold, and not below it."""
    return value > band.value or (value == band.value and band.comparison == "<")


def describe_culprits(make_evaluator: Callable[[], Evaluator], storage: Storage, tick: int, *, value: float, band: Band) -> str:
    """Describe the members that stand out in the direction of a bad ``value``, or return "" if none does.

    The query is evaluated for each member alone. If that makes only some of them bad, as with ``max``, they are named.
    Otherwise, as with ``sum``, all but the most harmless are.
    """
    selectors, too_high = make_evaluator().query.selectors, is_too_high(value, band)
    members = {label(series.labels, "member") for selector in selectors for series in storage.named(selector.metric)} - {""}
    try:
        results = {member: make_evaluator().number(_OneMember(storage, member), tick) for member in sorted(members)}
    except EvaluationError:
        return ""
    own = {member: result for member, result in results.items() if not isinstance(result, NoData)}
    culprits = [
        member for member, result in own.items() if band.assess(result) == "bad" and is_too_high(result, band) == too_high
    ]
    if len(culprits) in {0, len(own)}:
        # A member for which the query returns nothing adds nothing to a sum or count.
        harmless = min([0, *own.values()]) if too_high else max(own.values(), default=0)
        culprits = [member for member, result in own.items() if result != harmless]
    return format_by_cause({member: f"{own[member]:g}" for member in culprits}, "{cause} on {members}")
