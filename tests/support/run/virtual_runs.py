"""Full runs in virtual time: scenario and environment YAML → plan → simulated system → record → verdict.

The helpers take YAML text, a seed, misbehaving actions and a journal hook that may interfere with the run. ``run_virtual``
executes one run, and ``invoke`` a whole invocation with its reports and exit code. Both take very little real time.
"""

import asyncio
import contextlib
import io
import textwrap
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace

import httpx2

from meshkit_chaos.base.clock import Clock, ManualClock
from meshkit_chaos.cli.running.run import print_verdict
from meshkit_chaos.environments.kinds.simulated.environment import Misbehaviour, SimulatedEnvironment
from meshkit_chaos.environments.kinds.simulated.virtual_time import VirtualClock, VirtualTimeLoop, run_in_virtual_time
from meshkit_chaos.environments.sampling.machine_load import MachineSource
from meshkit_chaos.faults import LeverName
from meshkit_chaos.plan import Plan, capabilities_of, make_plan
from meshkit_chaos.report.files import report_results
from meshkit_chaos.run.campaign import Campaign, Provenance, run_campaign
from meshkit_chaos.run.engine.sampling import FLUSH_IN_VIRTUAL_TIME_S
from meshkit_chaos.run.engine.single_run import RunSetup, run_once
from meshkit_chaos.run.request import BuildUnderTest, RunRequest, TargetOptions, Timing
from meshkit_chaos.run.targets.per_run import ScheduledRun, build_sampler
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.loading import load_environment, load_scenarios
from meshkit_chaos.scenario.model import Scenario, ScenarioFile
from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.reader import read_record
from meshkit_chaos.verdict.journal.record import Record
from meshkit_chaos.verdict.model import Verdict

SECOND = 10**9
RUN = "01JZZZZZZZZZZZZZZZZZZZZZZZ"

ENVIRONMENT = """
version: 1
name: simulated-lab
kind: simulated
members: {count: 3, name: "node-${index}"}
ports: [client]
roles:
  leader:
    http:
      method: POST
      url: http://${member.host}:${member.port.client}/v3/maintenance/status
      body: "{}"
      path: leader
      equals_path: header.member_id
metrics:
  url: http://${member.host}:${member.port.client}/metrics
  every: 200ms
simulated: {election: 1500ms, rejoin: 200ms}
"""

INDICATORS = """
version: 1
environment: lab.yaml
indicators:
  one-leader: {promql: sum(etcd_server_is_leader), good: "== 1"}
"""

SCENARIO = """
id: leader-killed
title: A killed leader is replaced
steady_state: {for: 1s, indicators: [one-leader]}
rollback: {within: 5s, verify: [one-leader]}
timeout: 60s
"""
STEPS = "[{fault: kill, id: leader-dies, target: {role: leader}, hold: 3s}]"
OBJECTIVES = "[{converge: one-leader, within: 5s}]"


def scenario_text(*, steps: str = STEPS, objectives: str = OBJECTIVES, head: str = SCENARIO, more: str = "") -> str:
    """Return one scenario as a YAML list item. ``head`` has the common keys, and ``more`` any additional ones."""
    body = f"{head.strip()}\nsteps: {steps}\nobjectives: {objectives}\n{textwrap.dedent(more).strip()}"
    return "  - " + textwrap.indent(body, "    ").lstrip() + "\n"


def scenario_file_text(*scenarios: str, indicators: str = INDICATORS) -> str:
    """Return the YAML of a complete scenario file."""
    return f"{indicators.strip()}\nscenarios:\n{''.join(scenarios or (scenario_text(),))}"


def parse_test_environment(text: str = ENVIRONMENT) -> EnvironmentDescription:
    """Load an environment from YAML text, and assert that it is valid."""
    loaded = load_environment(text.encode(), path="lab.yaml")
    assert loaded.value is not None, loaded.problems
    return loaded.value


def parse_test_scenarios(text: str, environment: EnvironmentDescription | None = None) -> ScenarioFile:
    """Load a scenario file from YAML text, and assert that it is valid."""
    loaded = load_scenarios(text.encode(), path="chaos-scenarios.yaml", environment=environment or parse_test_environment())
    assert loaded.value is not None, loaded.problems
    return loaded.value


def plan_of(text: str | None = None, *, environment: str = ENVIRONMENT, seed: int = 1) -> Plan:
    """Return the plan of the first scenario in ``text``. The default scenario kills the leader for three seconds."""
    lab = parse_test_environment(environment)
    return plan_for(parse_test_scenarios(text or scenario_file_text(), lab).scenarios[0], lab, seed=seed)


def plan_for(scenario: Scenario, lab: EnvironmentDescription, *, seed: int = 1) -> Plan:
    return make_plan(scenario, lab, capabilities_of(lab), seed=seed)


JournalHook = Callable[["Staged", ev.Entry], None]
"""A callback that receives the run and each journal entry as it is written, and may interfere with the run."""


@dataclass(kw_only=True)
class Staged:
    """The setup of a virtual run beyond its plan: misbehaving actions, hooks and a fake machine.

    ``pages`` rewrites HTTP responses, and is called with the member, path, response and elapsed seconds. ``machine`` creates
    the source of machine load metrics. ``delay`` returns by how many seconds to delay a response, given the elapsed seconds.
    """

    misbehaviour: Mapping[LeverName, Misbehaviour] = field(default_factory=dict)
    interfere: JournalHook = lambda run, entry: None
    pages: Callable[[str, str, httpx2.Response, float], httpx2.Response] | None = None
    machine: Callable[[Clock], MachineSource] | None = None
    delay: Callable[[float], float] = lambda seconds: 0
    deployed: bool = True
    before: Callable[[SimulatedEnvironment], None] = lambda environment: None
    environment: SimulatedEnvironment | None = None
    loop: VirtualTimeLoop | None = None
    began: float = 0

    @property
    def mesh(self) -> SimulatedEnvironment:
        assert self.environment is not None
        return self.environment

    @property
    def mesh_time(self) -> float:
        """Seconds on the run's own clock."""
        assert self.loop is not None
        return self.loop.time()

    @property
    def seconds(self) -> float:
        """The seconds since the run started, on the same scale as the argument of ``pages``."""
        return self.mesh_time - self.began

    def execute(self, plan: Plan, run: ScheduledRun) -> None:
        """Run a plan in virtual time on the simulated system, instead of on the plan's real environment."""
        self.loop = VirtualTimeLoop()
        self.began = self.loop.time()
        clock = VirtualClock(self.loop)
        self.environment = _RewritingEnvironment(
            plan.environment, clock, marker=run.run, misbehaviour=self.misbehaviour, pages=self.pages, now=self.loop.time
        )
        self.environment.delay = self.delay
        order = RunSetup(
            run=run.run,
            plan=plan,
            folder=run.folder,
            environment=self.environment,
            deployed=self.deployed,
            environment_id=plan.environment.name,
            environment_folder="environment",
            environment_class="simulated",
            subject=run.subject,
            repeat=run.repeat,
            make_sampler=lambda: build_sampler(plan, self.mesh, clock, machine=self.machine(clock) if self.machine else None),
            readers=(lambda entry: self.interfere(self, entry),),
            watched=False,
            flush_every_s=FLUSH_IN_VIRTUAL_TIME_S,
        )
        run_in_virtual_time(self.loop, self._work(order, clock))

    async def _work(self, order: RunSetup, clock: VirtualClock) -> ev.Outcome:
        self.before(self.mesh)
        if not self.deployed:
            await self.mesh.deploy()
        try:
            return await run_once(order, clock)
        finally:
            await self.mesh.close()


class _RewritingEnvironment(SimulatedEnvironment):
    """A simulated environment whose HTTP responses a test can rewrite and delay."""

    delay: Callable[[float], float]

    def __init__(self, *given: object, pages: object, now: Callable[[], float], **named: object) -> None:
        super().__init__(*given, **named)  # type: ignore[arg-type]  # passed through unchanged
        self._pages, self._began, self._seconds = pages, now(), now

    async def answer(self, name: str, path: str) -> httpx2.Response:
        if seconds := self.delay(self._seconds() - self._began):
            await asyncio.sleep(seconds)
        answered = await super().answer(name, path)
        if self._pages is None:
            return answered
        assert callable(self._pages)
        changed = self._pages(name, path, answered, self._seconds() - self._began)
        assert isinstance(changed, httpx2.Response)
        return changed


@dataclass(frozen=True, kw_only=True)
class FinishedRun:
    """The plan, record and verdict of a finished virtual run."""

    folder: Path
    plan: Plan
    record: Record
    verdict: Verdict
    staged: Staged

    @property
    def kinds(self) -> list[str]:
        """The kinds of the run's events in order, without sample flushes and phase changes."""
        quiet = (ev.SamplesFlushed, ev.PhaseEntered)
        return [kind_of(entry) for entry in self.record.entries if not isinstance(entry.event, quiet)]

    @property
    def phases(self) -> list[str]:
        return [event.phase for _, event in self.record.of(ev.PhaseEntered)]

    def said(self, name: str) -> str:
        """Return the sentence of the finding with this id."""
        return next(finding.sentence for finding in self.verdict.findings if finding.id == name)


def kind_of(entry: ev.Entry) -> str:
    event = entry.event
    return event.kind if isinstance(event, ev.Unknown) else str(type(event).__struct_config__.tag)


def run_virtual(
    folder: Path,
    text: str | None = None,
    *,
    environment: str = ENVIRONMENT,
    seed: int = 1,
    staged: Staged | None = None,
) -> FinishedRun:
    """Run the first scenario of a scenario file once, and evaluate it."""
    plan = plan_of(text, environment=environment, seed=seed)
    staged = staged or Staged()
    staged.execute(plan, ScheduledRun(run=RUN, folder=folder, repeat=1, subject={"version": "1"}))
    record = read_record(folder)
    return FinishedRun(folder=folder, plan=plan, record=record, verdict=judge(record), staged=staged)


class RecordingListener:
    """A campaign listener that stores a line for each notification."""

    def __init__(self) -> None:
        self.told: list[str] = []

    def on_run_started(self, scenario: Scenario, number: int, *, is_retry: bool) -> None:
        self.told.append(f"began {scenario.id} {number}")

    def on_verdict(self, verdict: Verdict) -> None:
        self.told.append(f"judged {verdict.scenario} {verdict.verdict}")

    def on_rejected(self, scenario: Scenario, reason: str) -> None:
        self.told.append(f"refused {scenario.id}: {reason}")


@dataclass(frozen=True, kw_only=True)
class FinishedInvocation:
    """The output directory, exit code, printed verdict and listener notifications of a finished invocation."""

    out: Path
    code: int
    printed: str
    told: list[str]


def invoke(
    out: Path,
    text: str | None = None,
    *,
    environment: str = ENVIRONMENT,
    seed: int = 1,
    staged: Staged | None = None,
    stopped: Callable[[], str] = lambda: "",
    control: bool = False,
    retries: int | None = None,
) -> FinishedInvocation:
    """Run a scenario file as the ``run`` command does, on a simulated system that the test controls."""
    lab = parse_test_environment(environment)
    file = parse_test_scenarios(text or scenario_file_text(), lab)
    listener, staged = RecordingListener(), staged or Staged()
    request = RunRequest(
        target=TargetOptions(file=Path("chaos-scenarios.yaml")),
        timing=Timing(seed=seed, control=control, retries=retries),
        build=BuildUnderTest(labels={"version": "1"}),
    )
    campaign = Campaign(
        request=request,
        scenarios=file.scenarios,
        target=SimpleNamespace(description=lab, capabilities=capabilities_of(lab), execute=staged.execute),
        out=out,
        provenance=Provenance(file="chaos-scenarios.yaml", file_digest=file.digest, previous_ids=file.was),
        listener=listener,
        stop_reason=stopped,
    )
    run_campaign(campaign, ManualClock())
    return finish_invocation(out, told=listener.told)


def finish_invocation(out: Path, *, told: list[str] | None = None) -> FinishedInvocation:
    """Write all reports of an invocation and print its verdict, as the commands do."""
    with capture_output() as (printed, _):
        code = print_verdict(report_results(out), output_format="json")
    return FinishedInvocation(out=out, code=code, printed=printed(), told=told or [])


@contextlib.contextmanager
def capture_output() -> Iterator[tuple[Callable[[], str], Callable[[], str]]]:
    """Capture stdout and stderr, whether written as text or bytes, and yield a getter for each."""
    streams = [io.TextIOWrapper(io.BytesIO(), encoding="utf-8", write_through=True) for _ in range(2)]

    def text(stream: io.TextIOWrapper) -> str:
        assert isinstance(stream.buffer, io.BytesIO)
        return stream.buffer.getvalue().decode()

    with contextlib.redirect_stdout(streams[0]), contextlib.redirect_stderr(streams[1]):
        yield lambda: text(streams[0]), lambda: text(streams[1])


def on_nth_event(kind: type, act: Callable[[Staged], None], *, number: int = 1) -> JournalHook:
    """Return a hook that calls ``act`` once, when the ``number``-th event of this type is written."""
    seen: list[int] = []

    def interfere(run: Staged, entry: ev.Entry) -> None:
        if isinstance(entry.event, kind):
            seen.append(entry.seq)
            if len(seen) == number:
                act(run)

    return interfere
