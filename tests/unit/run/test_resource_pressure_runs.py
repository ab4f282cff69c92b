"""Tests that scenarios detect resource pressure on simulated members, and that the revert removes it."""

from dataclasses import replace
from pathlib import Path

import pytest
from msgspec import structs

from meshkit_chaos.environments.kinds.simulated.environment import Misbehaviour
from meshkit_chaos.faults import LeverName
from meshkit_chaos.faults.conditions import NOT_MEASURED
from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.validity.machine_load import find_shortages
from tests.support.fake_machine import FakeMachine, Load
from tests.support.run.virtual_runs import Staged, run_virtual, scenario_file_text, scenario_text

WRITES = """
version: 1
environment: lab.yaml
indicators:
  one-leader: {promql: sum(etcd_server_is_leader), good: "== 1"}
  writes:
    probe:
      http: {method: POST, url: "http://${member.host}:${member.port.client}/v3/kv/put", body: "{}"}
      every: 400ms
      timeout: 300ms
      need: any
"""


@pytest.mark.parametrize("fault", ["disk-full", "memory-pressure, with: {left: 64kb}"])
def test_leader_without_disk_or_memory_is_replaced(tmp_path: Path, fault: str) -> None:
    """A leader that stops participating or dies is replaced after an election, and its death is not reported as unexpected."""
    steps = f"[{{fault: {fault}, id: short, target: {{role: leader}}, hold: 5s}}]"
    ran = run_virtual(
        tmp_path / "run", scenario_file_text(scenario_text(steps=steps, objectives="[{converge: one-leader, within: 3s}]"))
    )
    assert ran.verdict.verdict == "pass", ran.verdict.findings
    assert not [event for _, event in ran.record.of(ev.MemberDied)]


@pytest.mark.parametrize(
    ("fault", "verdict"),
    [
        ("cpu-pressure, with: {share: 50%}", "pass"),
        ("cpu-pressure, with: {share: 1%}", "fail"),
        ("io-pressure, with: {operations: 20}", "pass"),
        ("io-pressure, with: {operations: 1}", "fail"),
        ("io-pressure, with: {rate: 2kb}", "fail"),
    ],
)
def test_writes_wait_for_a_slow_leader(tmp_path: Path, fault: str, verdict: str) -> None:
    """Severe CPU or I/O limits delay writes enough to fail the objective, and mild ones do not."""
    steps = f"[{{fault: {fault}, id: short, target: {{share: 100%}}, hold: 5s}}]"
    scenario = scenario_text(
        steps=steps, objectives="[{stay: writes, during: hold, tolerate: 1s}]", more="blast_radius: {members: 3}"
    )
    ran = run_virtual(tmp_path / "run", scenario_file_text(scenario, indicators=WRITES))
    assert ran.verdict.verdict == verdict, ran.verdict.findings


def test_reverting_pressure_does_not_start_a_killed_member(tmp_path: Path) -> None:
    """A member that is killed under pressure stays down until the kill is reverted too."""
    target = "target: {names: [node-2]}"
    steps = f"""[{{fault: cpu-pressure, id: squeezed, {target}, with: {{share: 20%}}}}, {{fault: kill, id: dies, {target}}},
        {{revert: squeezed}}, {{wait: 3s}}, {{revert: dies}}]"""
    text = scenario_file_text(
        scenario_text(steps=steps, objectives="[{recover: one-leader, within: 3s, disturbance: optional}]")
    )
    ran = run_virtual(tmp_path / "run", text)
    assert ran.verdict.verdict == "pass", ran.verdict.findings


def test_a_member_shows_one_wrong_certificate_at_a_time(tmp_path: Path) -> None:
    """A second certificate fault targets another member, because it would otherwise replace and end the first."""
    steps = """[{fault: certificate-expired, id: old, target: {count: 1}}, {fault: wrong-name, id: foreign, target: {count: 1}},
        {fault: cpu-pressure, id: slow, with: {share: 50%}, target: {share: 100%}, hold: 2s},
        {revert: foreign}, {revert: old}]"""
    objectives = "[{recover: one-leader, within: 3s, disturbance: optional}]"
    scenario = scenario_text(steps=steps, objectives=objectives, more="blast_radius: {members: 3}")
    for seed in range(4):
        ran = run_virtual(tmp_path / str(seed), scenario_file_text(scenario), seed=seed)
        assert ran.verdict.verdict == "pass", ran.verdict.findings
        old, foreign, slow = (event.members for _, event in ran.record.of(ev.FaultIntended))
        assert (old != foreign, len(slow)) == (True, 3)


@pytest.mark.parametrize(
    ("fault", "load", "blamed"),
    [
        ("cpu-pressure, with: {share: 50%}", Load(others=0.95), set()),
        ("io-pressure, with: {operations: 20}", Load(swapping=0.9), set()),
        ("memory-pressure, with: {left: 8mb}", Load(swapping=0.9, free=0.1), set()),
        ("io-pressure, with: {operations: 20}", Load(others=0.95), {"processor"}),
        ("cpu-pressure, with: {share: 50%}", Load(stolen=0.5), {"processor"}),
    ],
)
def test_waiting_that_a_limit_causes_is_not_blamed_on_the_machine(
    tmp_path: Path, fault: str, load: Load, blamed: set[str]
) -> None:
    """A shortage of another resource, or steal time, is still attributed to the machine."""
    held: list[ev.AnyEvent] = []
    staged = Staged(
        machine=lambda clock: FakeMachine(clock, lambda _: load if len(held) == 1 else Load()),
        interfere=lambda _, entry: (
            held.append(entry.event) if isinstance(entry.event, ev.FaultInjected | ev.RevertDone) else None
        ),
    )
    steps = f"[{{fault: {fault}, target: {{count: 1}}, hold: 5s}}]"
    text = scenario_file_text(scenario_text(steps=steps, objectives="[{stay: one-leader, during: hold}]"))
    assert {
        one.resource for one in find_shortages(run_virtual(tmp_path / "run", text, staged=staged).record) if one.wait
    } == blamed


def test_start_blocked_by_pressure_is_retried_after_its_revert(tmp_path: Path) -> None:
    """The revert of the kill does not fail, and the member runs in the end."""
    broken: dict[LeverName, Misbehaviour] = {"start": "raises"}

    def mend(_: Staged, entry: ev.Entry) -> None:
        if isinstance(entry.event, ev.RevertIntended) and entry.event.node == "short":
            broken.clear()

    target = "target: {names: [node-2]}"
    steps = (
        f"[{{fault: descriptors, id: short, {target}}}, {{fault: kill, {target}, hold: 1s}}, {{wait: 2s}}, {{revert: short}}]"
    )
    text = scenario_file_text(scenario_text(steps=steps, objectives="[{stay: one-leader, during: hold}]"))
    ran = run_virtual(tmp_path / "run", text, staged=Staged(misbehaviour=broken, interfere=mend))
    assert ran.verdict.verdict == "pass", ran.verdict.findings


@pytest.mark.parametrize(
    ("fault", "target", "verdict"),
    [
        ("disk-full", "role: leader", "fail"),
        ("disk-full", "not_role: leader, count: 1", "invalid"),
        ("memory-pressure, with: {left: 64kb}", "role: leader", "invalid"),
    ],
)
def test_unverified_effect_keeps_a_failure_only_if_uncountable(tmp_path: Path, fault: str, target: str, verdict: str) -> None:
    """A rejected write may go unnoticed, so the failure stands.

    The kernel does count memory limit hits, so that run is invalid.
    """
    steps = f"[{{fault: {fault}, target: {{{target}}}, hold: 5s}}]"
    record = run_virtual(
        tmp_path, scenario_file_text(scenario_text(steps=steps, objectives="[{stay: one-leader, during: hold}]"))
    ).record
    toll, seen = list(record.of(ev.EffectObserved))[-1]
    unproved = structs.replace(toll, event=structs.replace(seen, bit=False))
    entries = tuple(unproved if entry is toll else entry for entry in record.entries)
    assert judge(replace(record, entries=entries)).verdict == verdict


@pytest.mark.parametrize(("target", "verdict"), [("role: leader", "fail"), ("not_role: leader, count: 1", "inconclusive")])
def test_unmeasured_limit_neither_passes_nor_hides_a_failure(tmp_path: Path, target: str, verdict: str) -> None:
    """This is the case on Kubernetes without the helper pod: a failure stands, and a pass becomes inconclusive."""
    steps = f"[{{fault: memory-pressure, with: {{left: 64kb}}, target: {{{target}}}, hold: 5s}}]"
    record = run_virtual(
        tmp_path, scenario_file_text(scenario_text(steps=steps, objectives="[{stay: one-leader, during: hold}]"))
    ).record
    toll, seen = list(record.of(ev.EffectObserved))[-1]
    unmeasured = structs.replace(toll, event=structs.replace(seen, bit=False, detail=f"{NOT_MEASURED}no helper"))
    entries = tuple(unmeasured if entry is toll else entry for entry in record.entries)
    assert judge(replace(record, entries=entries)).verdict == verdict
