"""Points out an outage that no objective evaluates, because it occurred during a wait without an active fault.

Such a wait belongs to no phase of ``stay``. Authors use it as a grace period, so the outage does not change the verdict.
"""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from meshkit_chaos.journal.record import Record
from meshkit_chaos.judge.indicators import every_of
from meshkit_chaos.judge.phrases import at_least
from meshkit_chaos.judge.shares import judge_over
from meshkit_chaos.judge.spans import idle_waits
from meshkit_chaos.judge.verdict import Finding
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Objective

UNJUDGED: Final = "during a wait without a fault, which `stay` does not evaluate; add a `recover` objective to limit that time"


def with_idle_outage(record: Record, scenario: Scenario, objective: Objective, found: Finding) -> Finding:
    """Add a hint to a passed ``stay`` objective if its limits were missed during a wait without an active fault."""
    indicator = next((one for one in scenario.indicators if one.name == objective.indicator), None)
    only_stay = all(one.type.measures == "share" for one in scenario.objectives if one.indicator == objective.indicator)
    if found.verdict != "pass" or indicator is None or not only_stay or not (waits := idle_waits(record)):
        return found
    idle = judge_over(waits, record, objective, indicator)
    if idle.verdict != "fail" or idle.share is None or idle.share.least < every_of(record, indicator):
        return found
    hint = f"{indicator.name} was bad for at least {at_least(idle.share.least)} {UNJUDGED}"
    return replace(found, hint="; ".join(filter(None, (hint, found.hint))))
