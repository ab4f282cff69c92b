"""Builds the record of a run that killed the leader from the samples of a synthetic outage."""

from meshkit_chaos.faults import Kill, Start
from meshkit_chaos.plan.nodes import Capabilities, InjectNode, Plan
from meshkit_chaos.scenario.environment.model import EnvironmentDescription, MemberDescription
from meshkit_chaos.scenario.model import BlastRadius, FaultStep, Rollback, Scenario, SteadyState, Target
from meshkit_chaos.slo import Band, Duration, Indicator, Objective
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Record
from tests.support.environments.sampling.metric_source_harness import SECOND, SourceOutput
from tests.support.environments.sampling.synthetic_outages import MEMBERS, QUERIES, SyntheticOutage


def objectives_of(past: SyntheticOutage) -> tuple[Objective, Objective]:
    """Return a ``converge`` objective for the recovery time and a ``stay`` objective for the hold phase."""
    within = Duration(past.limit)
    return (
        Objective(id="soon", form="converge", indicator="i", within=within, settle=Duration(0), disturbance="optional"),
        Objective(id="stays", form="stay", indicator="i", during="hold", tolerate=Duration(0)),
    )


def record_of(past: SyntheticOutage, witness: SourceOutput) -> Record:
    """Return the record that a run with this outage would write, with the samples that the source produced."""
    undo, members = (Start("m1"),), ("m1",)
    begun, acted = past.act
    intended = ev.FaultIntended(node="hit", fault="kill", members=members, calls=(Kill("m1"),), undo=undo, deadline=0)
    events: list[tuple[int, ev.AnyEvent]] = [
        (0, _started(past)),
        *((1, note) for note in witness.notes),
        (2, ev.PhaseEntered(phase="baseline")),
        (begun, ev.PhaseEntered(phase="inject")),
        (begun, intended),
        (acted, ev.FaultInjected(node="hit")),
        (acted, ev.PhaseEntered(phase="hold")),
        (past.reverting, ev.PhaseEntered(phase="revert")),
        (past.reverting, ev.RevertIntended(node="hit", members=members, calls=undo, deadline=0)),
        (past.restored, ev.RevertDone(node="hit")),
        (past.restored, ev.PhaseEntered(phase="settle")),
        (past.ended, ev.PhaseEntered(phase="verify")),
        (past.ended, ev.RunFinished(outcome="completed")),
    ]
    entries = tuple(ev.Entry(seq=seq, t=t, event=event) for seq, (t, event) in enumerate(events))
    return Record(entries=entries, samples=witness.recorder.samples())


def _started(past: SyntheticOutage) -> ev.RunStarted:
    query, good = QUERIES[past.shape]
    indicator = Indicator(name="i", query=query, band=Band.parse(good), kind="event" if past.shape == "errors" else "state")
    step = FaultStep(id="hit", fault="kill", target=Target())
    scenario = Scenario(
        id="past",
        title="An outage whose instants are known",
        steady_state=SteadyState(indicators=("i",), lasting=Duration(SECOND)),
        indicators=(indicator,),
        steps=(step,),
        objectives=objectives_of(past),
        rollback=Rollback(within=Duration(SECOND)),
        blast_radius=BlastRadius(members=1),
        timeout=Duration(SECOND),
    )
    described = tuple(MemberDescription(name=name, command=("m",)) for name in MEMBERS)
    plan = Plan(
        scenario=scenario,
        environment=EnvironmentDescription(path="p", digest="d", name="n", kind="attached", class_name="c", members=described),
        capabilities=Capabilities(members=MEMBERS, levers=("kill", "start")),
        seed=0,
        nodes=(InjectNode(id="hit", after=(), step=step, deadline=Duration(SECOND)),),
        round_every=Duration(past.every),
        limit=Duration(SECOND),
        blast_radius=1,
    )
    return ev.RunStarted(
        schema=1, run="r", plan=plan, tool="t", python="p", platform="p", environment_class="c", subject={}, repeat=1,
        wall_ns=0, boot="b", owner=0, pid=1, deployed=False, environment_id="e", environment_folder="f",
    )  # fmt: skip
