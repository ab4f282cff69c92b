"""Generate the history of ``demo --history`` by running and evaluating 90 nightly runs in virtual time.

The output directory receives the history, a small git repository of the files used, and the log of the gate's decisions for the
most recent nights. The newest night is the last one before now, or the night of a given day.
"""

from __future__ import annotations

import importlib.resources
import os
import shutil
import tempfile
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack
from multiprocessing import get_context
from pathlib import Path
from typing import TYPE_CHECKING, Final

from meshkit_chaos.campaign.campaign import Campaign, RunOf, run_campaign
from meshkit_chaos.clock import ManualClock, SystemClock
from meshkit_chaos.demo_history.git_repository import Repository
from meshkit_chaos.demo_history.notifications import DemoTeller, Receivers
from meshkit_chaos.demo_history.simulated_nights import ACCEPTED, AWAY, NIGHTS, REFUSED, Night, nights, world
from meshkit_chaos.environments.kinds.simulated.scripted_environment import ScriptedEnvironment, simulated_description
from meshkit_chaos.environments.virtual_time import VirtualClock, VirtualTimeLoop, run_in_virtual_time
from meshkit_chaos.execution.run_targets import environment_class, sampler_for
from meshkit_chaos.execution.scenario_tests import short_lived_folder
from meshkit_chaos.input_files import SCENARIOS, load_both
from meshkit_chaos.json_codec import to_plain_data
from meshkit_chaos.judge.verdict import Verdict
from meshkit_chaos.logs import logger
from meshkit_chaos.measure.sampler import unique_probes
from meshkit_chaos.plan import Capabilities, Plan
from meshkit_chaos.run.runner import RunRequest, run_once
from meshkit_chaos.run.sample_collection import FLUSH_IN_VIRTUAL_TIME_S
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.text_formatting import format_count

if TYPE_CHECKING:
    from meshkit_chaos.gate.decision import Decision
    from meshkit_chaos.history.repository import History

_MINUTE: Final = 60 * 10**9
_HOUR: Final = 60 * _MINUTE
_DAY: Final = 24 * _HOUR
_DUE: Final = 2 * _HOUR + 17 * _MINUTE
_RELEASE_LATER: Final = 25 * _MINUTE
_TAKEN_AFTER: Final = 10 * _MINUTE
"""The time from the start of a nightly run until its results are imported and the gate decides."""
_ALL_AFTER: Final = _HOUR
_WATCH_AFTER: Final = 6 * _HOUR + 30 * _MINUTE
_ACCEPTED_AFTER: Final = 8 * _HOUR
_MOST_WORKERS: Final = 8
_DECIDED: Final = 30
"""The number of most recent nights that are followed by a gate decision."""


class _Quiet:
    """A campaign listener that ignores all events, because individual simulated runs are not worth reporting."""

    def began(self, scenario: Scenario, number: int) -> None: ...
    def judged(self, verdict: Verdict) -> None: ...
    def refused(self, scenario: Scenario, reason: str) -> None: ...


def make_history(folder: Path, *, count: int, day: int | None) -> None:
    """Generate the demo history of the newest ``count`` nights in ``folder``, and log the progress.

    ``day`` is any time on the day of the newest night, in wall-clock nanoseconds. If it is None, the newest night is the last
    one that has ended.
    """
    with importlib.resources.as_file(importlib.resources.files("meshkit_chaos") / "demo" / "history") as shipped:
        for document in shipped.iterdir():
            (folder / document.name).write_bytes(document.read_bytes())
    calendar = _Calendar(count, day)
    logger.info(
        f"simulating {format_count(len(nights(count)), 'nightly run')} over {format_count(count, 'day')}; 90 days take "
        "about a minute"
    )
    with tempfile.TemporaryDirectory(prefix="meshkit-chaos-nights-", dir=short_lived_folder()) as temporary:
        _run_all(folder / SCENARIOS, Path(temporary), calendar)
        _take_in(folder, Path(temporary), calendar)
    logger.info(f"{format_count(len(nights(count)), 'nightly run')} stored in {folder / 'chaos-history'}")


class _Calendar:
    """The start times of the simulated nightly runs, in wall-clock nanoseconds."""

    def __init__(self, count: int, day: int | None) -> None:
        """Schedule ``count`` nights that end on ``day`` (wall-clock nanoseconds), or by default with the last
        completed night.
        """
        self.now = SystemClock().wall_ns() if day is None else (day // _DAY + 1) * _DAY - 1
        self.first = NIGHTS - count
        self._newest = self.now // _DAY * _DAY + _DUE
        if self._newest + _ALL_AFTER > self.now:
            self._newest -= _DAY

    def day(self, number: int) -> int:
        """Return the scheduled start of the night with this number, in wall-clock nanoseconds."""
        return self._newest - (NIGHTS - 1 - number) * _DAY

    def began(self, night: Night) -> int:
        """Return the start of a nightly run in wall-clock nanoseconds. The release branch starts later than main."""
        return self.day(night.number) + (0 if night.branch == "main" else _RELEASE_LATER)

    def days(self) -> Iterator[tuple[int, tuple[Night, ...]]]:
        """Yield the number of each day, oldest first, with the nightly runs of that day."""
        every = nights(NIGHTS - self.first)
        for number in range(self.first, NIGHTS):
            yield number, tuple(night for night in every if night.number == number)


def _run_all(file: Path, out: Path, calendar: _Calendar) -> None:
    """Simulate every nightly run of the calendar in parallel processes, each into its own directory in ``out``."""
    given = [(file, out / night.name, night, calendar.began(night)) for _, ran in calendar.days() for night in ran]
    side_by_side = min(_MOST_WORKERS, os.cpu_count() or 1)
    with ProcessPoolExecutor(side_by_side, mp_context=get_context("spawn")) as workers:
        for done, _ in enumerate(workers.map(_run, *zip(*given, strict=True)), start=1):
            if done % 10 == 0:
                logger.info(f"{done} of {len(given)} runs done")


def _run(file: Path, out: Path, night: Night, at: int) -> None:
    """Run all scenarios of one simulated night and write the results to ``out``. This runs in a worker process."""
    scenarios, described, _ = load_both(file, None)
    mesh = simulated_description(described)
    clock = ManualClock(wall_ns=at)
    campaign = Campaign(
        out=out,
        scenarios=scenarios.scenarios,
        environment=mesh,
        environment_class=environment_class(mesh),
        capabilities=Capabilities(
            members=tuple(member.name for member in mesh.members),
            levers=("kill", "start", "pause", "resume"),
            roles=tuple(mesh.roles),
        ),
        seed=night.number,
        subject=night.subject,
        selection=(),
        file=file.name,
        file_digest=scenarios.digest,
        execute=lambda plan, run: _execute(plan, run, night, clock),
        listener=_Quiet(),
    )
    run_campaign(campaign, clock)


def _execute(plan: Plan, run: RunOf, night: Night, wall: ManualClock) -> None:
    """Execute one run in virtual time, starting at the time of ``wall_clock``, and advance that clock by its duration."""
    loop = VirtualTimeLoop()
    clock = VirtualClock(loop, wall_ns=wall.wall_ns())
    behaviour = world(night, plan.scenario.id, run.repeat)
    mesh = ScriptedEnvironment(
        plan.environment, behaviour, clock, marker=run.run, probes=unique_probes(plan.scenario.indicators)
    )
    order = RunRequest(
        run=run.run,
        plan=plan,
        folder=run.folder,
        environment=mesh,
        deployed=True,
        environment_id=plan.environment.name,
        environment_folder="environment",
        environment_class=environment_class(plan.environment),
        subject=run.subject,
        repeat=run.repeat,
        make_sampler=lambda: sampler_for(plan, mesh, clock),
        readers=(mesh.on_event,),
        watched=False,
        flush_every_s=FLUSH_IN_VIRTUAL_TIME_S,
    )
    began = clock.monotonic_ns()
    run_in_virtual_time(loop, _run_and_close(order, mesh, clock))
    wall.advance_to(wall.monotonic_ns() + clock.monotonic_ns() - began)


async def _run_and_close(order: RunRequest, mesh: ScriptedEnvironment, clock: VirtualClock) -> None:
    """Execute one run, and close the simulated environment even if the run fails."""
    try:
        await run_once(order, clock)
    finally:
        await mesh.close()


def _take_in(folder: Path, results: Path, calendar: _Calendar) -> None:
    """Import the nights into the history in order, with the notifications and gate decisions that each would have caused."""
    from meshkit_chaos.history.project_history import open_history  # noqa: PLC0415  # start-up time

    clock = ManualClock(wall_ns=calendar.day(calendar.first) - _HOUR)
    logger.info("importing the results, sending notifications and checking the gate")
    with open_history(str(folder / "chaos-history"), make=True) as history, ExitStack() as opened:
        teller = DemoTeller(history, folder / "chaos-notify.yaml", clock, Receivers(clock), opened)
        mornings = _Mornings(history, Repository(folder, at=clock.wall_ns()), teller, folder / "chaos-gate-log.jsonl", clock)
        for number, ran in calendar.days():
            for night in ran:
                _until(clock, calendar.began(night) + _TAKEN_AFTER)
                mornings.after(night, results / night.name)
                shutil.rmtree(results / night.name)
            if calendar.day(number) + _WATCH_AFTER <= calendar.now:
                _until(clock, calendar.day(number) + _WATCH_AFTER)
                mornings.watch(number)
            if number == ACCEPTED:
                _until(clock, calendar.day(number) + _ACCEPTED_AFTER)
                mornings.accept(ran[0])
        history.write_deliveries()


def _until(clock: ManualClock, at: int) -> None:
    """Advance the clock to the wall-clock time ``at``, unless a slow delivery has already moved it further."""
    clock.advance_to(clock.monotonic_ns() + max(0, at - clock.wall_ns()))


class _Mornings:
    """The steps that follow each simulated nightly run: import its results, check the gate, and send notifications."""

    def __init__(self, history: History, repository: Repository, teller: DemoTeller, log: Path, clock: ManualClock) -> None:
        from meshkit_chaos.gate.audit_log import GateLog  # noqa: PLC0415  # start-up time

        self._history, self._repository, self._teller, self._clock = history, repository, teller, clock
        self._policy = repository.policy()
        self._log = GateLog(log)

    def after(self, night: Night, results: Path) -> None:
        """Import a night's results, check the gate if the night is recent, and deliver the notifications."""
        self._teller.take_in(results)
        if night.number >= NIGHTS - _DECIDED:
            self._decide(night)
        self._teller.deliver(away=night.number == AWAY)

    def watch(self, number: int) -> None:
        """Send a notification if the nightly run with this number did not take place."""
        from meshkit_chaos.notify.missing_nightly_decisions import decide_nightly  # noqa: PLC0415  # start-up time

        nightly, routing = self._policy.nightly, self._teller.routing
        assert nightly is not None, "our own file"
        self._teller.tell(
            lambda history, deliveries, now: decide_nightly(
                nightly, history=history, deliveries=deliveries, routing=routing, now=now
            )
        )
        self._teller.deliver(refused=number == REFUSED)

    def accept(self, night: Night) -> None:
        """Commit an override for the night's failure, check the gate again an hour later, and deliver the notifications."""
        self._repository.accept(at=self._clock.wall_ns())
        _until(self._clock, self._clock.wall_ns() + _HOUR)
        self._decide(night)
        self._teller.deliver()

    def _decide(self, night: Night) -> None:
        """Check the gate for the night's build, log the decision, and queue notifications about it and about overrides."""
        from meshkit_chaos.notify.gate_decisions import decide_gate, decide_overrides  # noqa: PLC0415  # start-up time

        overrides, routing = self._repository.overrides(), self._teller.routing
        decision = self._decision(night)
        self._log.append("decision", to_plain_data(decision), at=decision.at)
        self._teller.tell(
            lambda history, deliveries, now: (
                *decide_gate(decision, history=history, deliveries=deliveries, routing=routing, now=now),
                *decide_overrides(overrides, history=history, deliveries=deliveries, routing=routing, now=now),
            )
        )

    def _decision(self, night: Night) -> Decision:
        """Return the gate's decision for the night's build at the current simulated time."""
        from meshkit_chaos.gate.decision_pipeline import evaluate_gate  # noqa: PLC0415  # start-up time
        from meshkit_chaos.gate.release_candidate import Subject  # noqa: PLC0415  # start-up time

        subject, now = Subject(pairs=night.subject), self._clock.wall_ns()
        return evaluate_gate(self._history, self._policy, subject, now, self._repository.overrides())
