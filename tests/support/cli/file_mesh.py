"""A fake attached system of three files, with the record of a run that crashed during a fault. No processes run.

A member is up while its file exists.
"""

from pathlib import Path

from meshkit_chaos.base.clock import SystemClock, boot_id, ulid
from meshkit_chaos.environments.registry import environment_folder
from meshkit_chaos.environments.state import OpenRun, save_open_run
from meshkit_chaos.faults import CATALOGUE, Aim, Kill, LeverCall, MemberState, Start
from meshkit_chaos.plan import capabilities_of, make_plan
from meshkit_chaos.run.targets.persistent import attach_environment
from meshkit_chaos.scenario.input_files import load_scenarios_and_environment
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.files import Journal

MEMBERS = ("a", "b", "c")
ENVIRONMENT = """version: 1
name: files
kind: attached
members: [a, b, c]
host: 127.0.0.1
levers:
  kill: {{do: [sh, -c, 'rm up-$0', "${{member.name}}"], undo_with: start}}
  start: {{do: [sh, -c, '{start}echo start $0 >> pulled; touch up-$0', "${{member.name}}"]}}
observe: {{up: {{command: [test, -e, "up-${{member.name}}"]}}{observe}}}
ready: {{command: [test, -e, "{ready}-${{member.name}}"], within: 1s}}
lever_timeout: 2s
lever_lag: 0s
{more}
"""
SCENARIOS = """version: 1
environment: env.yaml
indicators:
  there: {probe: {command: [test, -e, "up-${member.name}"], every: 1s, need: all}}
scenarios:
  - id: one-away
    title: Two of three are enough
    steady_state: {for: 3s, indicators: [there]}
    rollback: {within: 2s}
    steps: [{fault: kill, id: hit, target: {names: [a]}, hold: 2s}]
    objectives: [{recover: there, within: 5s}]
"""


class FileMesh:
    """A system of three marker files in its own directory, next to the results of the crashed run."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.out = folder / "results"
        folder.mkdir()
        for member in MEMBERS:
            (folder / f"up-{member}").touch()
        self.write()
        (folder / "scenarios.yaml").write_text(SCENARIOS)

    @property
    def document(self) -> Path:
        return self.folder / "env.yaml"

    def write(self, *, start: str = "", ready: str = "up", observe: str = "", more: str = "") -> None:
        self.document.write_text(ENVIRONMENT.format(start=start, ready=ready, observe=observe, more=more))

    @property
    def up(self) -> list[str]:
        return [member for member in MEMBERS if (self.folder / f"up-{member}").exists()]

    @property
    def pulled(self) -> list[str]:
        file = self.folder / "pulled"
        return file.read_text().splitlines() if file.exists() else []

    def crash(self, lever: str = "") -> Path:
        """Register the environment, and leave the state of a run that died with its watchdog while ``a`` was down.

        If ``lever`` is given, ``a`` is instead under that named action, which created a file with its name.
        """
        calls: tuple[LeverCall, ...] = (Kill("a"),)
        undo: tuple[LeverCall, ...] = (Start("a"),)
        if lever:
            aim = Aim(node="hit", targets=("a",), members=MEMBERS, parameters={"name": lever})
            calls, undo = CATALOGUE["lever"].inject(aim), CATALOGUE["lever"].revert(aim)
        scenarios, described, _ = load_scenarios_and_environment(self.folder / "scenarios.yaml", None)
        state = attach_environment(described, {}, environment_id="files", allow_commands=True, wait=Duration(0))
        plan = make_plan(scenarios.scenarios[0], state.description, capabilities_of(described), seed=1)
        clock, run = SystemClock(), self.out / "runs" / "one-away" / "001"
        name = ulid(clock)
        before = {member: MemberState(up=True, paused=False) for member in MEMBERS}
        with Journal.create(run, clock) as journal:
            journal.append(make_run_started_event(plan, name, clock))
            journal.append(ev.FingerprintTaken(when="before", members=before))
            journal.append(
                ev.FaultIntended(
                    node="hit",
                    fault="lever" if lever else "kill",
                    members=("a",),
                    calls=calls,
                    undo=undo,
                    deadline=clock.monotonic_ns(),
                )
            )
            journal.append(ev.FaultInjected(node="hit"))
            journal.append(ev.EffectObserved(node="hit", member="a", bit=True, detail="gone"))
        if lever:
            (self.folder / f"{lever}-a").touch()
        else:
            (self.folder / "up-a").unlink()
        save_open_run(environment_folder("files"), OpenRun(run=str(run), id=name))
        return run


def make_run_started_event(plan: object, name: str, clock: SystemClock) -> ev.RunStarted:
    import os  # noqa: PLC0415  # only for the uid and pid

    return ev.RunStarted(
        schema=1,
        run=name,
        plan=plan,  # type: ignore[arg-type]  # the caller passes a real plan
        tool="0",
        python="3",
        platform="linux",
        environment_class="files",
        subject={},
        repeat=1,
        wall_ns=clock.wall_ns(),
        boot=boot_id(),
        owner=os.getuid(),
        pid=os.getpid(),
        deployed=False,
        environment_id="files",
        environment_folder=str(environment_folder("files")),
    )
