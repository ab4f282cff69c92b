"""Simulates one run of a ``World`` in virtual time: YAML → plan → engine and journal → record → verdict, with the ground truth.

It also simulates what surrounds the engine in a real run: signals, the watchdog's death, and the watchdog itself, which kills a
runner that misses a deadline.
"""

import asyncio
import contextlib
from dataclasses import dataclass, field
from pathlib import Path

from meshkit_chaos.base.errors import JournalUnwritable
from meshkit_chaos.environments.kinds.simulated.virtual_time import VirtualClock, VirtualTimeLoop
from meshkit_chaos.plan import Plan, capabilities_of, make_plan
from meshkit_chaos.run.engine.event_loop import Engine
from meshkit_chaos.run.engine.single_run import RunSetup, _build_started_event
from meshkit_chaos.run.rollback.watchdog import earliest_deadline
from meshkit_chaos.run.targets.per_run import build_sampler
from meshkit_chaos.scenario.loading import load_environment, load_scenarios
from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.reader import read_record
from meshkit_chaos.verdict.journal.record import Record
from meshkit_chaos.verdict.model import Verdict
from tests.support.run.simulation.random_run_setups import World
from tests.support.run.simulation.unreliable_fakes import Killed, TroubledMesh, Truth, WatchedJournal

RUN = "01JZZZZZZZZZZZZZZZZZZZZZZZ"
_IN_FORCE = (ev.DeployIntended, ev.FaultIntended, ev.RevertIntended, ev.RevertDone, ev.RevertFailed, ev.TeardownDone)


@dataclass(frozen=True, kw_only=True)
class SimulatedRun:
    """A finished or killed run, with its record, verdict and ground truth. Times are virtual ns."""

    world: World
    plan: Plan
    folder: Path
    record: Record
    verdict: Verdict
    truth: Truth
    outcome: ev.Outcome | None
    began: int
    ended: int


def plan_of(world: World) -> Plan:
    """Return the plan of a world's scenario, whose files must pass lint."""
    lab = load_environment(world.environment.encode(), path="lab.yaml")
    assert lab.value is not None, lab.problems
    file = load_scenarios(world.scenarios.encode(), path="chaos-scenarios.yaml", environment=lab.value)
    assert file.value is not None, file.problems
    return make_plan(file.value.scenarios[0], lab.value, capabilities_of(lab.value), seed=world.seed)


def simulate(world: World, folder: Path) -> SimulatedRun:
    """Run a world once. Any exception comes from the product, and is a bug."""
    plan = plan_of(world)
    loop = VirtualTimeLoop()
    stage = _Stage(world=world, plan=plan, folder=folder, loop=loop)
    began = stage.clock.monotonic_ns()
    outcome = None
    with contextlib.closing(loop), contextlib.suppress(Killed):
        playing = loop.create_task(stage.play())  # keep a reference: the loop holds only a weak one
        try:
            outcome = loop.run_until_complete(playing)
        finally:
            _cancel_all_tasks(loop)
    stage.journal.close()
    record = read_record(folder)
    return SimulatedRun(
        world=world,
        plan=plan,
        folder=folder,
        record=record,
        verdict=judge(record),
        truth=stage.truth,
        outcome=outcome,
        began=began,
        ended=stage.ended,
    )


def _cancel_all_tasks(loop: VirtualTimeLoop) -> None:
    """Cancel every task. A task group propagates the death of its child, so ``Killed`` may be raised repeatedly."""
    while pending := asyncio.all_tasks(loop):
        for task in pending:
            task.cancel()
        with contextlib.suppress(Killed):
            loop.run_until_complete(asyncio.gather(*pending, return_exceptions=True))


@dataclass(kw_only=True)
class _Stage:
    world: World
    plan: Plan
    folder: Path
    loop: VirtualTimeLoop
    truth: Truth = field(default_factory=Truth)
    entries: list[ev.Entry] = field(default_factory=list)
    deadline: asyncio.TimerHandle | None = None
    ended: int = 0
    signalled: bool = False

    def __post_init__(self) -> None:
        self.clock = VirtualClock(self.loop)
        self.mesh = TroubledMesh(self.world, self.truth, self.clock, description=self.plan.environment, marker=RUN)
        self.journal = WatchedJournal.of(self.folder, self.clock, self.world, self.truth)
        self.mesh.journal = self.journal
        self.journal.follow(self.on_entry)
        self.loop.set_exception_handler(self.on_unheard)
        self.engine: Engine | None = None

    async def play(self) -> ev.Outcome | None:
        watching = asyncio.create_task(self.mesh.watch_leaders())
        try:
            return await self._play()
        finally:
            watching.cancel()
            self.truth.ended = self.mesh.state()
            self.ended = self.clock.monotonic_ns()
            await self.mesh.close()

    async def _play(self) -> ev.Outcome | None:
        if not self.world.deployed:
            with contextlib.suppress(Exception):
                await self.mesh.deploy()
            for name in self.mesh.mesh.members:
                if not self.mesh.mesh.members[name].up:
                    return None  # it was never up, so no run begins on it
        order = self._order()
        with contextlib.suppress(JournalUnwritable):
            self.journal.append(_build_started_event(order, self.clock), sync=True)
            self.engine = Engine(
                self.plan,
                self.mesh,
                self.journal,
                self.clock,
                deploys=order.deployed,
                make_sampler=order.make_sampler,
                collect_logs=order.collect_logs,
            )
            return await self.engine.run()
        return None

    def _order(self) -> RunSetup:
        return RunSetup(
            run=RUN,
            plan=self.plan,
            folder=self.folder,
            environment=self.mesh,
            deployed=self.world.deployed,
            environment_id="lab",
            environment_folder="environment",
            environment_class="simulated",
            subject={"version": "1"},
            repeat=1,
            make_sampler=lambda: build_sampler(self.plan, self.mesh, self.clock),
            watched=False,
        )

    def on_entry(self, entry: ev.Entry) -> None:
        self.entries.append(entry)
        if isinstance(entry.event, ev.FingerprintTaken) and entry.event.when == "before":
            self.truth.before = self.mesh.state()
        if isinstance(entry.event, ev.PhaseEntered):
            self.mesh.entered(entry.event.phase)
        if isinstance(entry.event, ev.EnvironmentVerified):
            self.truth.verified = self.mesh.state()
        if isinstance(entry.event, _IN_FORCE) and not self.truth.dead:
            self._set_deadline()
        if self.world.signal_at is not None and entry.seq == self.world.signal_at[0]:
            self.loop.call_later(self.world.signal_at[1], self._feed, ev.SignalReceived(signal="SIGTERM"))
        if self.world.watchdog_dies_at is not None and entry.seq == self.world.watchdog_dies_at:
            self.loop.call_soon(self._feed, ev.WatchdogDied(pid=7))

    def on_unheard(self, loop: asyncio.AbstractEventLoop, context: dict[str, object]) -> None:
        if not isinstance(context.get("exception"), Killed):
            self.truth.unheard.append(f"{context.get('message')}: {context.get('exception')!r}")

    def _feed(self, event: ev.AnyEvent) -> None:
        """Deliver an event as the runner's handlers do, which are removed once the engine has finished."""
        over = self.entries and isinstance(self.entries[-1].event, ev.RunFinished)
        if self.engine is not None and not over:
            self.engine.emit(event)

    def _set_deadline(self) -> None:
        """Simulate the watchdog, which requires every active fault to be reverted by its deadline."""
        if self.deadline is not None:
            self.deadline.cancel()
        deadline = earliest_deadline(Record(entries=tuple(self.entries)))
        self.deadline = None if deadline is None else self.loop.call_at(deadline / 1e9 + 0.1, self._overdue, deadline)

    def _overdue(self, deadline: int) -> None:
        if self.truth.dead:
            return
        self.truth.overdue = f"a deadline passed at {(deadline - self.entries[0].t) / 1e9:g} s"
        self.truth.dead = True
        raise Killed
