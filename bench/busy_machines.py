"""A healthy mesh on a machine that is kept busy, stolen from or swapping: how often it would be blamed, and how often it is.

Whole runs in virtual time. The mesh elects a new leader within 1.5 s, where 5 s are granted; while its machine holds it up, and
for up to 2 s afterwards, nobody is seen to lead. Each run is judged twice: with what the machine tells of itself, and without.
Beside it stands a mesh that needs 9 s: what is excused must not hide it for ever. ``python bench/busy_machines.py`` prints the
table; with ``--write`` it goes to the docs.
"""

from __future__ import annotations

import random
import sys
import tempfile
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

import httpx2

from meshkit_chaos.environments.kinds.simulated.environment import SimulatedEnvironment
from meshkit_chaos.environments.virtual_time import VirtualClock, VirtualTimeLoop, run_in_virtual_time
from meshkit_chaos.execution.environment_per_run import build_sampler
from meshkit_chaos.judge.host_overload_exemption import MACHINE_RESOURCES_ID
from meshkit_chaos.judge.run_evaluation import judge
from meshkit_chaos.plan import Plan, capabilities_of, make_plan
from meshkit_chaos.run.single_run_orchestration import RunRequest, run_once
from meshkit_chaos.run_journal import events as ev
from meshkit_chaos.run_journal.completed_run_data import Record
from meshkit_chaos.run_journal.host_metric_names import MACHINE
from meshkit_chaos.run_journal.sample_data_types import Samples
from meshkit_chaos.run_journal.stored_run_reader import read_record
from meshkit_chaos.scenario.yaml_file_loaders import load_environment, load_scenarios

DOCS = Path(__file__).resolve().parents[1] / "docs"
sys.path += [str(DOCS), str(DOCS.parent / "tests")]

from parts import part, with_part  # noqa: E402  # a script beside the pages, wherever this one is loaded from

from fake_machine import IDLE, FakeMachine, Load  # noqa: E402  # after the path is set

PAGE, MAKER = DOCS / "accuracy.md", "bench/busy_machines.py"
RUNS = 200
SICK = 50
KINDS = ("kept busy", "stolen from", "swapping")
_LABELS = {"kept busy": "CPU used by other processes", "stolen from": "CPU steal", "swapping": "machine swapping"}

LAB = """
version: 1
name: simulated-lab
kind: simulated
members: {{count: 5, name: "node-${{index}}"}}
ports: [client]
roles:
  leader:
    http:
      method: POST
      url: http://${{member.host}}:${{member.port.client}}/v3/maintenance/status
      body: "{{}}"
      path: leader
      equals_path: header.member_id
metrics: {{url: "http://${{member.host}}:${{member.port.client}}/metrics", every: 200ms}}
simulated: {{election: {election}, rejoin: 200ms}}
"""

SCENARIO = """
version: 1
indicators:
  one-leader: {promql: sum(etcd_server_is_leader), good: "== 1"}
scenarios:
  - id: leader-killed
    title: A killed leader is replaced
    steady_state: {for: 1s, indicators: [one-leader]}
    steps: [{fault: kill, target: {role: leader}, hold: 6s}]
    objectives: [{converge: one-leader, within: 5s}]
    timeout: 2m
"""


@dataclass(frozen=True, kw_only=True)
class Spell:
    """Seconds from the beginning of the baseline. ``after``: for how much longer the mesh is without a leader."""

    start: float
    end: float
    after: float
    load: Load


@dataclass(frozen=True, kw_only=True)
class Told:
    """What one run said; ``named``: whether a run without a decision names the machine."""

    kind: str
    verdict: str
    without: str
    named: bool


def spells(kind: str, number: int) -> tuple[Spell, ...]:
    """One or two of them, drawn by the run's number."""
    chance = random.Random(f"{kind} {number}")  # drawn again each time
    found = []
    for _ in range(chance.randint(1, 2)):
        start, lasts = chance.uniform(0.5, 10), chance.uniform(1.5, 6)
        load = {
            "kept busy": Load(others=chance.uniform(0.86, 0.9), members=0.1, held_up=chance.uniform(0.4, 1.0)),
            "stolen from": Load(others=0.1, stolen=chance.uniform(0.2, 0.6)),
            "swapping": Load(others=0.3, swapping=chance.uniform(0.3, 0.9), free=0.1),
        }[kind]
        found.append(Spell(start=start, end=start + lasts, after=chance.uniform(0, 2), load=load))
    return tuple(found)


class HeldUpMesh(SimulatedEnvironment):
    """Nobody is seen to lead while the machine holds the members up, and for a while afterwards."""

    troubles: tuple[Spell, ...] = ()
    begun: float | None = None
    now: VirtualTimeLoop

    def since(self, at: float) -> float:
        return -99.0 if self.begun is None else at - self.begun

    async def answer(self, name: str, path: str) -> httpx2.Response:
        answered = await super().answer(name, path)
        since = self.since(self.now.time())
        if path != "/metrics" or not any(one.start <= since < one.end + one.after for one in self.troubles):
            return answered
        return httpx2.Response(200, text=answered.text.replace("etcd_server_is_leader 1", "etcd_server_is_leader 0"))

    def load(self, at: float) -> Load:
        since = self.since(at)
        return next((one.load for one in self.troubles if one.start <= since < one.end), IDLE)

    def told(self, entry: ev.Entry) -> None:
        if isinstance(entry.event, ev.PhaseEntered) and entry.event.phase == "baseline":
            self.begun = self.now.time()


def plan_of(election: str) -> Plan:
    lab = load_environment(LAB.format(election=election).encode(), path="lab.yaml").value
    assert lab is not None
    scenarios = load_scenarios(SCENARIO.encode(), path="chaos-scenarios.yaml", environment=lab).value
    assert scenarios is not None
    return make_plan(scenarios.scenarios[0], lab, capabilities_of(lab), seed=1)


def recorded(plan: Plan, troubles: tuple[Spell, ...], folder: Path) -> Record:
    """Run it once, on a machine with these troubles."""
    loop = VirtualTimeLoop()
    clock = VirtualClock(loop)
    mesh = HeldUpMesh(plan.environment, clock, marker="study")
    mesh.now, mesh.troubles = loop, troubles
    order = RunRequest(
        run="study",
        plan=plan,
        folder=folder,
        environment=mesh,
        deployed=True,
        environment_id="lab",
        environment_folder="environment",
        environment_class="simulated",
        subject={},
        repeat=1,
        make_sampler=lambda: build_sampler(plan, mesh, clock, machine=FakeMachine(clock, mesh.load)),
        readers=(mesh.told,),
        watched=False,
    )
    run_in_virtual_time(loop, run_once(order, clock))
    return read_record(folder)


def told(kind: str, number: int, *, election: str = "1500ms") -> Told:
    """One run, judged with and without its machine."""
    with tempfile.TemporaryDirectory() as folder:
        record = recorded(plan_of(election), spells(kind, number), Path(folder) / "run")
    rounds = {source: several for source, several in record.samples.rounds.items() if source != MACHINE}
    silent = replace(record, samples=Samples(rounds=rounds, series=record.samples.series))
    verdict = judge(record)
    named = any(one.id == MACHINE_RESOURCES_ID and one.verdict != "pass" for one in verdict.findings)
    return Told(kind=kind, verdict=verdict.verdict, without=judge(silent).verdict, named=named)


def healthy(numbers: Iterable[int]) -> list[Told]:
    return [told(KINDS[number % len(KINDS)], number) for number in numbers]


def sick(numbers: Iterable[int]) -> list[Told]:
    return [told(KINDS[number % len(KINDS)], number, election="9s") for number in numbers]


def _row(name: str, runs: Sequence[Told]) -> str:
    said, without = Counter(one.verdict for one in runs), Counter(one.without for one in runs)
    undecided = [one for one in runs if one.verdict not in ("pass", "fail")]
    named = sum(one.named for one in undecided)
    return f"| {name} | {len(runs)} | {without['fail']} | {said['fail']} | {said['pass']} | {len(undecided)} | {named} |"


def written() -> str:
    """What the page says."""
    return part(PAGE.read_text(encoding="utf-8"), MAKER)


def made(runs: Sequence[Told], ill: Sequence[Told]) -> str:
    """The table, as it is today."""
    rows = [_row(f"Healthy, {_LABELS[kind]}", [one for one in runs if one.kind == kind]) for kind in KINDS]
    return "\n".join([_OPENING, *rows, _row("Too slow (9 s), any shortage", ill)]) + "\n"


_OPENING = """In this simulation, the leader is killed and a new leader must be elected within 5 s. Once or twice per run, a
resource shortage stalls the members for 1.5 to 6 s. Each run is evaluated with and without the check for a busy machine. The
last four columns show the results with the check:

| System and shortage | Runs | Failed without the check | Failed | Passed | No pass or fail | Of those, shortage reported |
|---|---|---|---|---|---|---|"""


def main() -> None:
    """Print the table, or write it."""
    table = made(healthy(range(RUNS)), sick(range(SICK)))
    if sys.argv[1:] == ["--write"]:
        PAGE.write_text(with_part(PAGE.read_text(encoding="utf-8"), MAKER, table), encoding="utf-8")
    else:
        sys.stdout.write(table)


if __name__ == "__main__":
    main()
