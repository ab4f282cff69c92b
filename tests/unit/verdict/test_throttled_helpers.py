"""A fault that a throttled helper prolonged does not count against the system."""

from dataclasses import replace

import pytest
from msgspec import structs

from meshkit_chaos.faults import CpuLimit, Impose
from meshkit_chaos.slo import Duration, Objective
from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.journal import events as ev
from tests.support.verdict.synthetic_run import MS, S, SyntheticRun, to_entries


@pytest.mark.parametrize(
    ("kind", "limited", "revert_ms", "tolerate", "verdict"),
    [
        ("kubernetes", "m1", 3000, "5s", "inconclusive"),
        ("kubernetes", "m1", 3000, "2s", "fail"),
        ("kubernetes", "m1", 3000, "9s", "pass"),
        ("kubernetes", "m1", 300, "5s", "fail"),
        ("kubernetes", "m2", 3000, "5s", "fail"),
        ("compose", "m1", 3000, "5s", "fail"),
    ],
)
def test_only_a_failure_that_the_delay_explains_is_withdrawn(kind, limited, revert_ms, tolerate, verdict) -> None:
    """m1 is paused with a hold of four seconds, and there is no leader for seven."""
    run = SyntheticRun(
        fault="pause",
        objectives=(Objective(id="led", form="always", indicator="one-leader", tolerate=Duration.parse(tolerate)),),
        series={"is_leader": lambda member, at: float(member == "m2" and not 3 * S < at < 10 * S)},
    )
    events = [(7 * S + revert_ms * MS if at == 7300 * MS else at, event) for at, event in run.events()]
    plan = structs.replace(run.plan, environment=structs.replace(run.plan.environment, kind=kind))
    events[0] = (0, structs.replace(events[0][1], plan=plan))
    calls = (Impose(member=limited, condition=CpuLimit(share=0.05), layer="limit", lasting=Duration(40 * S)),)
    limit = ev.FaultIntended(node="limit", fault="cpu-pressure", members=(limited,), calls=calls, undo=(), deadline=40 * S)
    record = replace(run.record(), entries=to_entries(sorted([*events, (3 * S - MS, limit)], key=lambda pair: pair[0])))
    assert next(one.verdict for one in judge(record).findings if one.id == "led") == verdict
