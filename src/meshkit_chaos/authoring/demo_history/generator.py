"""Generate the history of ``demo --history`` by running and evaluating 90 nightly runs in virtual time.

The output directory receives the history, a small git repository of the files used, and the log of the gate's decisions for the
most recent nights. The newest night is the last one before now, or the night of a given day.
"""

import importlib.resources
import os
import shutil
import tempfile
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass, replace
from functools import partial
from multiprocessing import get_context
from pathlib import Path
from typing import Final

from msgspec import structs

from meshkit_chaos.authoring.demo_history.git_repository import DemoRepository
from meshkit_chaos.authoring.demo_history.nightly_mesh import NightlyMesh
from meshkit_chaos.authoring.demo_history.notifications import DemoNotifier, WebhookReceivers
from meshkit_chaos.authoring.demo_history.simulated_nights import (
    NIGHT_COUNT,
    OVERRIDE_NIGHT,
    RECEIVER_OUTAGE_NIGHT,
    REJECTION_NIGHT,
    Night,
    build_world,
    choose_run_seed,
    list_nights,
)
from meshkit_chaos.base.clock import ManualClock, SystemClock
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.base.logs import logger
from meshkit_chaos.environments.kinds.simulated.scripted import simulated_description
from meshkit_chaos.environments.kinds.simulated.virtual_time import VirtualClock, VirtualTimeLoop, run_in_virtual_time
from meshkit_chaos.gate.evaluation import evaluate_gate
from meshkit_chaos.gate.evidence.sources import Sources
from meshkit_chaos.gate.log.audit import GateLog
from meshkit_chaos.gate.model import Decision
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.opening import open_history
from meshkit_chaos.history.store import History
from meshkit_chaos.notify.decisions.gate import decide_gate, decide_overrides
from meshkit_chaos.notify.decisions.missing_nightly import decide_nightly
from meshkit_chaos.plan import Capabilities, Plan, capabilities_of
from meshkit_chaos.run.campaign import Campaign, Provenance, run_campaign
from meshkit_chaos.run.engine.sampling import FLUSH_IN_VIRTUAL_TIME_S
from meshkit_chaos.run.request import BuildUnderTest, RunRequest, TargetOptions, Timing
from meshkit_chaos.run.scenario_tests.files import find_ram_disk
from meshkit_chaos.run.targets.per_run import ScheduledRun, build_run_setup, compute_environment_class, run_and_close
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.input_files import SCENARIOS, load_scenarios_and_environment
from meshkit_chaos.slo.json_codec import to_plain_data

_MINUTE: Final = 60 * 10**9
_HOUR: Final = 60 * _MINUTE
_DAY: Final = 24 * _HOUR
_NIGHTLY_START: Final = 2 * _HOUR + 17 * _MINUTE
_RELEASE_BRANCH_DELAY: Final = 25 * _MINUTE
_IMPORT_DELAY: Final = 10 * _MINUTE
"""The time from the start of a nightly run until its results are imported and the gate decides."""
_NIGHT_DURATION: Final = _HOUR
_WATCH_DELAY: Final = 6 * _HOUR + 30 * _MINUTE
_OVERRIDE_DELAY: Final = 8 * _HOUR
_MAX_WORKERS: Final = 8
_GATED_NIGHTS: Final = 30
"""The number of most recent nights that are followed by a gate decision."""


@dataclass(frozen=True)
class _SimulatedNight:
    """The mesh as it behaves in one nightly run."""

    description: EnvironmentDescription
    capabilities: Capabilities
    night: Night
    clock: ManualClock

    def execute(self, plan: Plan, run: ScheduledRun) -> None:
        """Execute one run in virtual time, starting at the time of ``clock``, and advance ``clock`` by its duration."""
        loop = VirtualTimeLoop()
        clock = VirtualClock(loop, wall_ns=self.clock.wall_ns())
        plan = structs.replace(plan, seed=choose_run_seed(self.night, plan, run.repeat))
        mesh = NightlyMesh(plan, build_world(self.night, plan.scenario.id, run.repeat), self.night, clock, marker=run.run)
        setup = build_run_setup(
            plan,
            mesh,
            clock,
            run,
            deployed=True,
            environment_id=plan.environment.name,
            environment_folder="environment",
            collect_logs=partial(mesh.write_logs, run.folder),
        )
        setup = replace(setup, readers=(mesh.on_event,), flush_every_s=FLUSH_IN_VIRTUAL_TIME_S)
        started = clock.monotonic_ns()
        run_in_virtual_time(loop, run_and_close(setup, clock))
        self.clock.advance_to(self.clock.monotonic_ns() + clock.monotonic_ns() - started)


def generate_history(folder: Path, *, count: int, day: int | None) -> None:
    """Generate a demo history of simulated nightly runs for the last ``count`` days in ``folder``, and log the progress.

    ``day`` is any time on the day of the newest nightly run, in wall-clock nanoseconds. If it is None, the newest nightly run
    is the last one that has ended.
    """
    with importlib.resources.as_file(importlib.resources.files("meshkit_chaos") / "demo" / "history") as bundled:
        for file in bundled.iterdir():
            (folder / file.name).write_bytes(file.read_bytes())
    calendar = _Calendar(count, day)
    logger.info(
        f"simulating {format_count(len(list_nights(count)), 'nightly run')} over {format_count(count, 'day')}; 90 days take "
        "about a minute"
    )
    with tempfile.TemporaryDirectory(prefix="meshkit-chaos-nights-", dir=find_ram_disk()) as temporary:
        _simulate_all_nights(folder, Path(temporary), calendar)
        _replay_nights(folder, Path(temporary), calendar)
    logger.info(f"{format_count(len(list_nights(count)), 'nightly run')} stored in {folder / 'chaos-history'}")


class _Calendar:
    """The start times of the simulated nightly runs, in wall-clock nanoseconds."""

    def __init__(self, count: int, day: int | None) -> None:
        """Schedule ``count`` days of simulated nightly runs, ending on ``day`` (wall-clock nanoseconds).

        By default, the schedule ends with the last nightly run that would have finished by now.
        """
        self.now = SystemClock().wall_ns() if day is None else (day // _DAY + 1) * _DAY - 1
        self.first = NIGHT_COUNT - count
        self._newest = self.now // _DAY * _DAY + _NIGHTLY_START
        if self._newest + _NIGHT_DURATION > self.now:
            self._newest -= _DAY

    def scheduled_time(self, number: int) -> int:
        """Return the scheduled start of the simulated nightly run with this number, in wall-clock nanoseconds."""
        return self._newest - (NIGHT_COUNT - 1 - number) * _DAY

    def start_time(self, night: Night) -> int:
        """Return the start of a nightly run in wall-clock nanoseconds. The release branch starts later than main."""
        return self.scheduled_time(night.number) + (0 if night.branch == "main" else _RELEASE_BRANCH_DELAY)

    def iter_days(self) -> Iterator[tuple[int, tuple[Night, ...]]]:
        """Yield the number of each day, oldest first, with the nightly runs of that day."""
        all_nights = list_nights(NIGHT_COUNT - self.first)
        for number in range(self.first, NIGHT_COUNT):
            yield number, tuple(night for night in all_nights if night.number == number)


def _simulate_all_nights(folder: Path, out: Path, calendar: _Calendar) -> None:
    """Simulate every nightly run of the calendar in parallel processes, each into its own directory in ``out``."""
    jobs = [(out / night.name, night, calendar.start_time(night)) for _, nights in calendar.iter_days() for night in nights]
    worker_count = min(_MAX_WORKERS, os.cpu_count() or 1)
    # The workers run in the demo's directory, so that the recorded commands have paths relative to it.
    with ProcessPoolExecutor(worker_count, get_context("spawn"), partial(os.chdir, folder.absolute())) as workers:
        for done, _ in enumerate(workers.map(_simulate_night, *zip(*jobs, strict=True)), start=1):
            if done % 10 == 0:
                logger.info(f"{done} of {len(jobs)} runs done")


def _simulate_night(out: Path, night: Night, start_ns: int) -> None:
    """Run all scenarios of one simulated nightly run in a worker process, and write the results to ``out``."""
    scenario_file = Path(SCENARIOS)
    scenarios, description, _ = load_scenarios_and_environment(scenario_file, None)
    mesh = simulated_description(description)
    clock = ManualClock(wall_ns=start_ns)
    request = RunRequest(
        target=TargetOptions(file=scenario_file), timing=Timing(seed=night.number), build=BuildUnderTest(labels=night.subject)
    )
    campaign = Campaign(
        request=request,
        scenarios=scenarios.scenarios,
        target=_SimulatedNight(mesh, capabilities_of(mesh), night, clock),
        out=out,
        provenance=Provenance(
            file=SCENARIOS, file_digest=scenarios.digest, options=(), environment_class=compute_environment_class(mesh)
        ),
    )
    run_campaign(campaign, clock)


def _replay_nights(folder: Path, results: Path, calendar: _Calendar) -> None:
    """Import the results of the simulated nightly runs into the demo history, oldest first.

    Each import is followed by the notifications and release gate decisions that the nightly run would have caused.
    """
    clock = ManualClock(wall_ns=calendar.scheduled_time(calendar.first) - _HOUR)
    logger.info("importing the results, sending notifications and checking the gate")
    with open_history(str(folder / "chaos-history"), make=True) as history, ExitStack() as stack:
        notifier = DemoNotifier(history, folder / "chaos-notify.yaml", clock, WebhookReceivers(clock), stack)
        pipeline = _PostRunPipeline(
            history, DemoRepository(folder, at=clock.wall_ns()), notifier, folder / "chaos-gate-log.jsonl", clock
        )
        for number, nights in calendar.iter_days():
            for night in nights:
                _advance_clock(clock, calendar.start_time(night) + _IMPORT_DELAY)
                pipeline.process_results(night, results / night.name)
                shutil.rmtree(results / night.name)
            if calendar.scheduled_time(number) + _WATCH_DELAY <= calendar.now:
                _advance_clock(clock, calendar.scheduled_time(number) + _WATCH_DELAY)
                pipeline.check_missing_nightly(number)
            if number == OVERRIDE_NIGHT:
                _advance_clock(clock, calendar.scheduled_time(number) + _OVERRIDE_DELAY)
                pipeline.override_and_recheck(nights[0])
        history.write_deliveries()


def _advance_clock(clock: ManualClock, wall_ns: int) -> None:
    """Advance a simulated clock to the wall-clock time ``wall_ns``, unless it is already past that time.

    A slow notification delivery may have moved the clock further.
    """
    clock.advance_to(clock.monotonic_ns() + max(0, wall_ns - clock.wall_ns()))


class _PostRunPipeline:
    """The steps that follow each simulated nightly run: import its results, check the gate, and send notifications."""

    def __init__(
        self, history: History, repository: DemoRepository, notifier: DemoNotifier, log: Path, clock: ManualClock
    ) -> None:
        self._history, self._repository, self._notifier, self._clock = history, repository, notifier, clock
        self._policy = repository.load_policy()
        self._log = GateLog(log)

    def process_results(self, night: Night, results: Path) -> None:
        """Import a simulated nightly run's results, check the release gate if the run is recent, and send notifications."""
        self._notifier.import_results(results)
        if night.number >= NIGHT_COUNT - _GATED_NIGHTS:
            self._run_gate(night)
        self._notifier.deliver(outage=night.number == RECEIVER_OUTAGE_NIGHT)

    def check_missing_nightly(self, number: int) -> None:
        """Send a notification if the nightly run with this number did not take place."""
        nightly, routing = self._policy.nightly, self._notifier.routing
        assert nightly is not None, "our own file"
        self._notifier.enqueue(
            lambda history, deliveries, now: decide_nightly(
                nightly, history=history, deliveries=deliveries, routing=routing, now=now
            )
        )
        self._notifier.deliver(rejected=number == REJECTION_NIGHT)

    def override_and_recheck(self, night: Night) -> None:
        """Commit a gate override for a simulated nightly run's failure, and check the release gate again an hour later.

        The resulting notifications are then delivered.
        """
        self._repository.commit_override(at=self._clock.wall_ns())
        _advance_clock(self._clock, self._clock.wall_ns() + _HOUR)
        self._run_gate(night)
        self._notifier.deliver()

    def _run_gate(self, night: Night) -> None:
        """Check the release gate for the build of a simulated nightly run, and log the decision.

        Notifications about the decision and about overrides are queued.
        """
        overrides, routing = self._repository.load_overrides(), self._notifier.routing
        decision = self._evaluate_gate(night)
        self._log.append("decision", to_plain_data(decision), at=decision.at)
        self._notifier.enqueue(
            lambda history, deliveries, now: (
                *decide_gate(decision, history=history, deliveries=deliveries, routing=routing, now=now),
                *decide_overrides(overrides, history=history, deliveries=deliveries, routing=routing, now=now),
            )
        )

    def _evaluate_gate(self, night: Night) -> Decision:
        """Return the release gate's decision on the build of a simulated nightly run, at the current simulated time."""
        subject, now = Subject(pairs=night.subject), self._clock.wall_ns()
        return evaluate_gate(Sources(self._history, self._policy, subject, now=now), self._repository.load_overrides())
