"""Find outages that the objectives cannot see: behind a TCP probe of a paused member, or outside every objective's window.

The kernel accepts connections for a paused process, so a probe that only connects has no evidence about that member. The
objective is evaluated again as if those probes had failed. If that changes the result, it is inconclusive.
"""

import dataclasses
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Final

from msgspec.structs import replace

from meshkit_chaos.base.formatting import format_list, format_lower_bound
from meshkit_chaos.scenario.lint.queries import connect_only_probes
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Objective, PhaseName
from meshkit_chaos.slo.probe import CONNECT_ONLY_HINT, PROBE_SERIES
from meshkit_chaos.slo.promql.storage import Series, label
from meshkit_chaos.verdict.journal.record import FaultWindow, PhaseSpan, Record, fault_windows
from meshkit_chaos.verdict.model import Finding
from meshkit_chaos.verdict.objectives.stay import judge_stay_over
from meshkit_chaos.verdict.objectives.stay_phases import find_idle_waits, find_phase_spans, find_rolling_spans
from meshkit_chaos.verdict.series import sampling_interval, series_of

_SUCCESS = PROBE_SERIES[0]


def discount_connect_only_probes(
    record: Record, scenario: Scenario, objective: Objective, *, result: Finding, judge: Callable[[Record], Finding]
) -> Finding:
    """Make an objective's result inconclusive if it relies on TCP connect probes of a paused member.

    The kernel accepts connections for a paused process, so such probes prove nothing. ``result`` is the objective's finding on
    the record, and ``judge`` evaluates the objective on another record.
    """
    pauses = [window for window in fault_windows(record) if window.fault == "pause" and window.injected is not None]
    indicator = next((one for one in scenario.indicators if one.name == objective.indicator), None)
    if result.verdict not in ("pass", "inconclusive") or not pauses or indicator is None:
        return result
    if not (probes := connect_only_probes(indicator, scenario.indicators)):
        return result
    failing = tuple(_fail_while_paused(one, probes, pauses) for one in record.samples.named(_SUCCESS))
    samples = dataclasses.replace(record.samples, series={**record.samples.series, _SUCCESS: failing})
    pessimistic = dataclasses.replace(record, samples=samples)
    same_states = [one.state for one in series_of(pessimistic, indicator)] == [
        one.state for one in series_of(record, indicator)
    ]
    # A time would be measured from the resumption of a member that the probe never saw fail, so it is no evidence either.
    if same_states or (objective.type.measures == "share" and judge(pessimistic).verdict == result.verdict):
        return result
    members = format_list(dict.fromkeys(member for window in pauses for member in window.members))
    sentence = (
        f"{indicator.name} could not detect that {members} was frozen: the probe {probes[0]} only opens a connection, which "
        "the kernel still accepts for a frozen process"
    )
    return replace(result, verdict="inconclusive", sentence=sentence, hint=CONNECT_ONLY_HINT, measured=None, share=None)


def _fail_while_paused(series: Series, probes: Collection[str], pauses: Sequence[FaultWindow]) -> Series:
    """Return a probe's success series with its successes set to 0 while its member was paused."""
    if label(series.labels, "probe") not in probes:
        return series
    windows = [window for window in pauses if label(series.labels, "member") in window.members]
    values = (
        0.0 if value == 1 and any(_is_active_at(window, time) for window in windows) else value
        for time, value in zip(series.times, series.values, strict=True)
    )
    return replace(series, values=tuple(values))


def _is_active_at(window: FaultWindow, time: int) -> bool:
    """Return whether a fault was injected, and its revert had not begun, at the given time."""
    return window.injected is not None and window.injected <= time < (window.revert_intended or time + 1)


# Points out an outage that no objective evaluates, because it occurred outside the phases of the ``stay`` objectives.
#
# Authors leave out a wait or a phase as a grace period, so such an outage normally does not change the verdict.

UNEVALUATED_HINT: Final = "which `stay` does not evaluate"
_OTHER_PHASES: Final[tuple[PhaseName, ...]] = ("inject", "hold", "revert", "settle")


def account_for_unevaluated_outages(record: Record, scenario: Scenario, objective: Objective, result: Finding) -> Finding:
    """Add a hint to a passed ``stay`` objective if an outage beyond its limits occurred at a time that nothing evaluates.

    The hold of a rolling fault is only its pauses. If the outages lie between those, the objective is inconclusive.
    """
    indicator = next((one for one in scenario.indicators if one.name == objective.indicator), None)
    related = [one for one in scenario.objectives if one.indicator == objective.indicator]
    if result.verdict != "pass" or indicator is None or any(one.type.measures != "share" for one in related):
        return result
    covered = {one.during for one in related}
    if not covered & {"inject", None} and objective.during == "hold" and (rolling := find_rolling_spans(record)):
        whole = judge_stay_over(rolling, record, replace(objective, during="inject"), indicator)
        if whole.verdict != "pass" and whole.share is not None and whole.share.longest:
            sentence = f"the hold of a rolling fault is only the pauses between its members, and {whole.sentence}"
            hint = "add a `stay` objective with `during: inject`, which covers the whole fault"
            return replace(result, verdict="inconclusive", sentence=sentence, hint=hint)
    periods = {"a wait without a fault": (find_idle_waits(record), "a `recover` objective")}
    for phase in (phase for phase in _OTHER_PHASES if not covered & {phase, None}):
        periods[phase] = (_without(find_phase_spans(record, phase), record, covered), f"an objective with `during: {phase}`")
    for period, (spans, remedy) in periods.items():
        other = judge_stay_over(spans, record, objective, indicator)
        if other.verdict == "fail" and other.share is not None and other.share.least >= sampling_interval(record, indicator):
            hint = (
                f"{indicator.name} was bad for at least {format_lower_bound(other.share.least)} during {period}, "
                f"{UNEVALUATED_HINT}; add {remedy} to limit that time"
            )
            return replace(result, hint="; ".join(filter(None, (hint, result.hint))))
    return result


def _without(spans: Iterable[PhaseSpan], record: Record, phases: Iterable[PhaseName | None]) -> tuple[PhaseSpan, ...]:
    """Return the spans that lie in none of these phases. Phases overlap during rolling and concurrent faults."""
    outer = [span for phase in phases for span in find_phase_spans(record, phase)]
    return tuple(span for span in spans if not any(one.start <= span.start and span.end <= one.end for one in outer))
