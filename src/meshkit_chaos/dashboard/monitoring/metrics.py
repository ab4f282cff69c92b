"""Renders the dashboard's metrics in the Prometheus text format, version 0.0.4.

Unknown values are omitted. For example, a scenario that never passed has no ``last_pass`` series. Alerts on age or absence
therefore also fire when there is no evidence.
"""

from collections.abc import Iterable, Sequence
from typing import Final, get_args

from msgspec import Struct

from meshkit_chaos.dashboard.answers import WORST_FIRST, Answer
from meshkit_chaos.dashboard.dirty_environments import EnvironmentClassState
from meshkit_chaos.dashboard.latest import Latest
from meshkit_chaos.dashboard.nights import NightColumn
from meshkit_chaos.notify.model import DisplayState
from meshkit_chaos.verdict.model import EnvironmentName, VerdictName

CONTENT_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"
VERDICTS: Final = (*get_args(VerdictName), "missing")
_NS_PER_SECOND: Final = 10**9
_Sample = tuple[dict[str, str], float]


class MetricValues(Struct, frozen=True, kw_only=True):
    """The input values for all Prometheus metrics.

    ``nights`` is None if there is no schedule. ``answer`` is about the default branch, which builds ``release``.
    """

    version: str
    newest: int | None
    scenarios: tuple[Latest, ...]
    environments: tuple[EnvironmentClassState, ...]
    answer: Answer | None
    release: str
    nights: tuple[NightColumn, ...] | None = None
    deliveries: dict[DisplayState, int] = {}


def render_exposition(values: MetricValues) -> str:
    """Render all metrics in the Prometheus text format, with their HELP and TYPE lines."""
    out: list[str] = []
    for name, help_text, samples in _metric_families(values):
        family = f"meshkit_chaos_{name}"
        lines = [f"{family}{_format_labels(labels)} {_format_sample_value(value)}" for labels, value in samples]
        if lines:
            out += [f"# HELP {family} {help_text}", f"# TYPE {family} gauge", *lines]
    return "\n".join(out) + "\n"


_Family = tuple[str, str, Iterable[_Sample]]


def _metric_families(values: MetricValues) -> Iterable[_Family]:
    """Yield the name, help text and samples of every metric."""
    yield "build_info", "The version of meshkit-chaos.", [({"version": values.version}, 1)]
    yield (
        "newest_invocation_timestamp_seconds",
        "The start time of the newest invocation.",
        _timestamp_samples([({}, values.newest)]),
    )
    yield from _scenario_families(values.scenarios)
    yield (
        "environment_state",
        "1 for the state in which the newest run left each environment class.",
        [
            ({"environment_class": one.environment_class, "state": state}, one.state == state)
            for one in values.environments
            for state in get_args(EnvironmentName)
        ],
    )
    if values.answer is not None:
        yield from _release_families(values.answer, values.release)
    if values.nights is not None:
        yield (
            "nights_missed",
            "The number of recent scheduled nightly runs that did not take place.",
            [({}, _count_missed(values.nights))],
        )
        overdue = not values.nights or values.nights[0].missing
        yield (
            "night_overdue",
            "1 if the last scheduled nightly run did not take place within its grace period.",
            [({}, overdue)],
        )
    yield (
        "deliveries_recent",
        "The number of recent messages and tickets, by delivery state.",
        [({"state": state}, values.deliveries.get(state, 0)) for state in get_args(DisplayState)] if values.deliveries else [],
    )


def _scenario_families(scenarios: Sequence[Latest]) -> Iterable[_Family]:
    """Yield the name, help text and samples of the metrics about scenarios and their objectives."""
    yield (
        "scenario_verdict",
        (
            "1 for the verdict of each scenario's newest valid result. The verdict is missing if a scheduled scenario left no "
            "result."
        ),
        [
            ({"scenario": one.scenario, "severity": one.severity, "verdict": verdict}, one.verdict == verdict)
            for one in scenarios
            for verdict in VERDICTS
        ],
    )
    yield (
        "scenario_module",
        "1 for each module that a scenario covers. Use it in joins.",
        [({"scenario": one.scenario, "module": module}, 1) for one in scenarios for module in one.modules],
    )
    yield (
        "scenario_last_result_timestamp_seconds",
        "The start time of each scenario's newest valid result.",
        _timestamp_samples([({"scenario": one.scenario}, one.at) for one in scenarios]),
    )
    yield (
        "scenario_last_pass_timestamp_seconds",
        "The start time of each scenario's newest pass. Absent if it never passed.",
        _timestamp_samples([({"scenario": one.scenario}, one.passed) for one in scenarios]),
    )
    yield "scenario_flaky", "1 if the newest result passed although some of its runs failed.", _flaky_samples(scenarios)
    timed = [({"scenario": one.scenario, "objective": took.objective}, took) for one in scenarios for took in one.took]
    yield (
        "objective_seconds",
        (
            "The lower and upper bound of the recovery time in the slowest run of the newest result. The bound hi is +Inf "
            "if the indicator did not recover."
        ),
        [
            sample
            for labels, took in timed
            for sample in (
                ({**labels, "bound": "lo"}, took.lo / _NS_PER_SECOND),
                ({**labels, "bound": "hi"}, float("inf") if took.hi is None else took.hi / _NS_PER_SECOND),
            )
        ],
    )
    yield (
        "objective_limit_seconds",
        "The limit that the recovery time was checked against.",
        [(labels, took.limit / _NS_PER_SECOND) for labels, took in timed if took.limit is not None],
    )


def _flaky_samples(scenarios: Sequence[Latest]) -> list[_Sample]:
    """Return a metric sample for each scenario with a result, indicating whether that result was flaky."""
    return [({"scenario": one.scenario}, one.flaky) for one in scenarios if one.at is not None]


def _release_families(answer: Answer, release: str) -> Iterable[_Family]:
    yield (
        "module_standing",
        "1 for the status of each module in the newest release.",
        [
            ({"module": module, "release": release, "standing": status}, row.status == status)
            for module, row in answer.modules().items()
            for status in WORST_FIRST
        ],
    )
    blocking = [row for row in (answer.blocking if answer.decision else answer.not_passing) if row.scenario]
    yield (
        "release_blocking_scenarios",
        "The number of scenarios that block the newest release. Without a gate, the number that do not pass.",
        [({"release": release}, len(blocking))],
    )
    if answer.decision is not None:
        yield "gate_open", "1 if the gate is open for the newest build.", [({}, answer.decision.open)]


def _count_missed(nights: Sequence[NightColumn]) -> int:
    """Count the scheduled nightly runs that did not take place."""
    return sum(night.missing for night in nights)


def _timestamp_samples(timestamps: Iterable[tuple[dict[str, str], int | None]]) -> list[_Sample]:
    """Convert labelled nanosecond timestamps into samples in seconds, omitting any that are None."""
    return [(labels, at / _NS_PER_SECOND) for labels, at in timestamps if at is not None]


def _format_labels(labels: dict[str, str]) -> str:
    """Format labels as ``{name="value",...}``, or return an empty string if there are none."""
    pairs = ",".join(f'{name}="{_escape_label_value(value)}"' for name, value in labels.items())
    return f"{{{pairs}}}" if pairs else ""


def _escape_label_value(value: str) -> str:
    """Escape backslashes, line breaks and quotes in a Prometheus label value, and replace invalid Unicode."""
    valid = value.encode("utf-8", "replace").decode("utf-8")
    return valid.replace("\\", "\\\\").replace("\n", "\\n").replace('"', '\\"')


def _format_sample_value(value: float) -> str:
    """Format a number for Prometheus, with up to nine decimals, or as ``+Inf``."""
    return "+Inf" if value == float("inf") else f"{float(value):.9f}".rstrip("0").rstrip(".")
