"""Tests that every fault takes effect and is reverted, alone and together with every other fault on the same member."""

import asyncio
import sys
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.environments.commands.allowlist import build_allowlist, environment_commands
from meshkit_chaos.environments.kinds.driver import find_obstacles
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.environments.kinds.simulated.environment import SimulatedEnvironment
from meshkit_chaos.environments.kinds.simulated.virtual_time import VirtualClock, VirtualTimeLoop, run_in_virtual_time
from meshkit_chaos.faults import CATALOGUE
from tests.support.conformance.fault_matrix import (
    Outcome,
    Sequence,
    Variant,
    execute_plan,
    fault_pair_sequences,
    plan_sequence,
    single_fault_sequences,
    variants,
    with_proxy,
)
from tests.support.paths import SUPPORT

COMMON_SETTINGS = """
ports: [client]
members: {count: 2, name: "node-${index}"}
named_levers:
  drained:
    do: [touch, "${member.dir}/../drained"]
    undo: [rm, -f, "${member.dir}/../drained"]
    check: {command: [test, -e, "${member.dir}/../drained"]}
  switchover:
    do: [touch, "${member.dir}/switched"]
    check: {command: [test, -e, "${member.dir}/switched"]}
"""
SIMULATED = "version: 1\nname: matrix\nkind: simulated" + COMMON_SETTINGS
PROCESSES = f"""
version: 1
name: matrix
kind: process
network: isolated
disk: 32mb
files: {{spare: for corrupt-file}}
clock: wall
accept_risks: [unseen-drift]
certificates: {{port: client}}
env: {{CERT: "${{certificate.cert}}", KEY: "${{certificate.key}}"}}
joined: {{peers: {{item: "${{member.host}}"}}}}
command: [{sys.executable}, -IS, {(SUPPORT / "conformance/busy_member.py")},
  "${{member.host}}", "${{member.port.client}}", "${{joined.peers}}"]
ready: {{tcp: {{address: "${{member.host}}:${{member.port.client}}"}}, within: 20s}}{COMMON_SETTINGS}"""

ALL = list(variants())
ON_PROCESSES = [one for one in ALL if not {"leave", "roll-out"} & {*one.fault.pulls}]
"""The faults that can run on real processes. The test member has no membership list, and is no Kubernetes Deployment."""
ONE_PER_MECHANISM = list(
    {
        (one.fault.pulls, one.fault.momentary, one.fault.instead, one.parameters.get("restart")): one for one in ON_PROCESSES
    }.values()
)
"""One fault per mechanism, since faults that use the same actions overlap with others in the same way."""
REAL = {str(one): one for one in (*single_fault_sequences(ON_PROCESSES), *fault_pair_sequences(ONE_PER_MECHANISM))}
SAMPLE = ("kill inside io-pressure", "restart inside descriptors", "cpu-pressure ramp", "memory-pressure outlasts kill")


def assert_expected_outcome(sequence: Sequence, outcome: Outcome) -> None:
    assert (outcome.failed, outcome.left) == ({}, ()), sequence
    assert outcome.unproved.keys() == sequence.unproved, (str(sequence), outcome.unproved)


@pytest.mark.sample(8)
@pytest.mark.parametrize("first", ALL, ids=str)
def test_fault_combinations_on_the_simulated_mesh(first: Variant) -> None:
    """Each fault works alone, with a ramp, and with every other fault that starts while it is active."""
    together = (one for one in fault_pair_sequences(ALL) if one.steps[0] == first.step("a"))
    for sequence in (*single_fault_sequences([first]), *together):
        plan, loop = plan_sequence(sequence, SIMULATED), VirtualTimeLoop()
        clock = VirtualClock(loop)
        environment = SimulatedEnvironment(plan.environment, clock, marker="matrix")
        assert_expected_outcome(
            sequence, run_in_virtual_time(loop, execute_plan(plan, environment, clock, hopeless=sequence.unproved))
        )


@pytest.mark.parametrize("name", [name if name in SAMPLE else pytest.param(name, marks=pytest.mark.nightly) for name in REAL])
def test_fault_combinations_on_real_processes(name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Faults work alone, with a ramp and in pairs with real limits, clocks, certificates and links."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    sequence, clock = REAL[name], SystemClock()
    is_proxied = any("proxy-fault" in CATALOGUE[step["fault"]].pulls for step in sequence.steps if "fault" in step)
    plan = plan_sequence(sequence, with_proxy(PROCESSES) if is_proxied else PROCESSES)
    for reason in find_obstacles(plan, deploys=True):
        pytest.skip(reason)
    environment = ProcessEnvironment.prepare(
        tmp_path / "environment",
        plan.environment,
        environment_id="matrix",
        marker=ulid(clock),
        overrides={},
        may_run=build_allowlist(environment_commands(plan.environment)),
        may_lose_power="power-loss" in name,
    )
    assert_expected_outcome(sequence, asyncio.run(execute_plan(plan, environment, clock, hopeless=sequence.unproved)))
