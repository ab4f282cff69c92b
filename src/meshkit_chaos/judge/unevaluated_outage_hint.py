"""Points out an outage that no objective evaluates, because it occurred during a wait without an active fault.

Such a wait belongs to no phase of ``stay``. Authors use it as a grace period, so the outage does not change the verdict.
"""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from meshkit_chaos.judge.indicator_series import sampling_interval
from meshkit_chaos.judge.stay_slo_phase_spans import find_idle_waits
from meshkit_chaos.judge.stay_within_threshold_objectives import judge_stay_over
from meshkit_chaos.judge.verdict_and_finding_types import Finding
from meshkit_chaos.run_journal.completed_run_data import Record
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Objective
from meshkit_chaos.text_formatting import format_lower_bound

IDLE_WAIT_HINT: Final = (
    "during a wait without a fault, which `stay` does not evaluate; add a `recover` objective to limit that time"
)


def add_idle_outage_hint(record: Record, scenario: Scenario, objective: Objective, result: Finding) -> Finding:
    """Add a hint to a passed ``stay`` (availability) objective if there was an outage that it does not evaluate.

    That is an outage beyond its limits during a wait without an active fault.
    """
    indicator = next((one for one in scenario.indicators if one.name == objective.indicator), None)
    only_stay = all(one.type.measures == "share" for one in scenario.objectives if one.indicator == objective.indicator)
    if result.verdict != "pass" or indicator is None or not only_stay or not (waits := find_idle_waits(record)):
        return result
    idle = judge_stay_over(waits, record, objective, indicator)
    if idle.verdict != "fail" or idle.share is None or idle.share.least < sampling_interval(record, indicator):
        return result
    hint = f"{indicator.name} was bad for at least {format_lower_bound(idle.share.least)} {IDLE_WAIT_HINT}"
    return replace(result, hint="; ".join(filter(None, (hint, result.hint))))
