"""Points out an outage that no objective evaluates, because it occurred outside the phases of the ``stay`` objectives.

Authors leave out a wait or a phase as a grace period, so such an outage normally does not change the verdict.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from msgspec.structs import replace

from meshkit_chaos.judge.indicator_series import sampling_interval
from meshkit_chaos.judge.stay_slo_phase_spans import find_idle_waits, find_phase_spans, find_rolling_spans
from meshkit_chaos.judge.stay_within_threshold_objectives import judge_stay_over
from meshkit_chaos.judge.verdict_and_finding_types import Finding
from meshkit_chaos.run_journal.completed_run_data import PhaseSpan, Record
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Objective, PhaseName
from meshkit_chaos.text_formatting import format_lower_bound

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
