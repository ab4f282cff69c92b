"""Stress test over every kind of fault: however its run is disrupted, nothing of the fault stays on the machine.

``MESHKIT_CHAOS_STORM_FAULTS=300 python -m pytest tests/realtime/lab/test_lab_storm_faults.py -n 2`` disrupts 300 runs instead
of 12.
"""

import os
import re
from collections.abc import Callable
from contextlib import ExitStack

import pytest

from meshkit_chaos.environments.kinds.process.impairments import condition_unavailable_reason
from meshkit_chaos.faults import CATALOGUE, CONDITION_NAMES
from tests.support.lab.disruptions import DISK_SIZE, DisruptedRun, Disruption, DisruptionResult, DisruptionScope
from tests.support.lab.lab_disk import small_disk
from tests.support.lab.lab_runs import Sandbox
from tests.support.lab.lab_yaml_files import enable_mutual_tls, shorten_deadlines
from tests.support.lab.lease_mesh import replace_etcd_with_lease_mesh
from tests.support.lab.leftovers import LEFTOVERS_PROPERTY, MachineSnapshot

_SEEDS = "MESHKIT_CHAOS_STORM_FAULTS"
CHILD_PROCESS_STEPS = {
    f"under-{kind}-of-one-process": f"- fault: {kind}\n  target: {{role: leader}}\n  with: {{process: etcd}}\n  hold: 1500ms"
    for kind in ("kill", "pause")
}
DEPENDENCY_STEPS = {
    f"under-{kind}-of-a-dependency": f"- fault: {kind}\n  target: {{dependency: bus}}\n  hold: 1500ms"
    for kind in ("kill", "pause", "partition")
}
_MISSING_ACTIONS = {"drain-node", "roll-out", "select-version", "proxy-fault"}  # other tests interrupt upgrades and proxies
FAULTS = {kind: fault for kind, fault in CATALOGUE.items() if not _MISSING_ACTIONS & {*fault.pulls}}
SCOPE = DisruptionScope(
    scenarios=(*(f"under-{kind}" for kind in FAULTS), *CHILD_PROCESS_STEPS, *DEPENDENCY_STEPS),
    whole_s=7.0,
    lines=50,
)
BUS = 'dependencies: [{name: bus, command: [sleep, "300"]}]\n'
CUSTOM_ACTIONS = """
named_levers:
  drained:
    do: [touch, "${member.dir}/drained"]
    undo: [rm, -f, "${member.dir}/drained"]
    check: {command: [test, -e, "${member.dir}/drained"]}
  switchover: {do: [touch, "${member.dir}/led"], check: {command: [test, -e, "${member.dir}/led"]}}
"""
SUPERVISOR_COMMAND = """command:
  - sh
  - -c
  - while :; do "$@"; sleep 0.05; done
  - keeper
"""


def build_fault_scenarios() -> str:
    """Return one scenario per kind of fault, built from its own example so that new kinds are covered too."""
    examples = {f"under-{kind}": re.sub(r"hold: [0-9]+s", "hold: 1500ms", fault.example) for kind, fault in FAULTS.items()}
    return "".join(
        f"  - id: {name}\n    title: Struck while it is {name.replace('-', ' ')}\n    timeout: 60s\n"
        f"    blast_radius: {{members: 3}}\n    steps:\n{_indented(step)}"
        "    objectives: [{recover: one-leader, within: 6s, settle: 1s, disturbance: optional}]\n"
        for name, step in (examples | CHILD_PROCESS_STEPS | DEPENDENCY_STEPS).items()
    )


def _indented(text: str) -> str:
    return "".join(f"      {line}\n" for line in text.splitlines())


@pytest.fixture
def networked(etcd_lab: Sandbox, network_support: None) -> Sandbox:
    """The lab with a network for its members, and a scenario for each kind of fault."""
    environment, file = etcd_lab.folder / "lab.yaml", etcd_lab.folder / "chaos-scenarios.yaml"
    text = environment.read_text(encoding="utf-8")
    text = text.replace("kind: process\n", "kind: process\nnetwork: isolated\n") + CUSTOM_ACTIONS + BUS
    environment.write_text(text, encoding="utf-8")
    etcd_lab.extra["MESHKIT_CHAOS_ALLOW_COMMANDS"] = "1"
    file.write_text(file.read_text(encoding="utf-8") + build_fault_scenarios(), encoding="utf-8")
    return etcd_lab


def enable_member_disks(etcd_lab: Sandbox) -> None:
    """Give each member its own file system, large enough for the space that etcd preallocates."""
    environment = etcd_lab.folder / "lab.yaml"
    text = environment.read_text(encoding="utf-8")
    environment.write_text(text.replace("kind: process\n", "kind: process\ndisk: 256mb\n"), encoding="utf-8")


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(int(os.environ.get(_SEEDS, "12"))))
def test_no_fault_leaves_anything_after_a_disruption(
    networked: Sandbox, note_blow: Callable[[DisruptionResult], None], request: pytest.FixtureRequest, seed: int
) -> None:
    """No process, namespace, link, rule, queue, mount or cgroup is left, and a disrupted run does not falsely pass."""
    blow = Disruption.drawn(seed, SCOPE)
    pulls = CATALOGUE[blow.scenario.removeprefix("under-").partition("-of-")[0]].pulls
    if reasons := [reason for name in CONDITION_NAMES if name in pulls and (reason := condition_unavailable_reason(name))]:
        pytest.skip("; ".join(reasons))
    before = MachineSnapshot.now()
    if blow.scenario in CHILD_PROCESS_STEPS:
        environment = networked.folder / "lab.yaml"
        environment.write_text(
            environment.read_text(encoding="utf-8").replace("command:\n", SUPERVISOR_COMMAND, 1), encoding="utf-8"
        )
    elif "move-clock" in pulls:
        replace_etcd_with_lease_mesh(networked.folder)
        with (networked.folder / "lab.yaml").open("a", encoding="utf-8") as file:
            file.write(BUS)
    if {"fill-disk", "limit-io", "discard-unsynced"} & {*pulls}:
        enable_member_disks(networked)
    if "replace-certificate" in pulls:
        enable_mutual_tls(networked.folder)
    if blow.kind == "SIGSTOP runner":
        shorten_deadlines(networked.folder)
    with ExitStack() as after:
        disk = None
        if blow.kind == "full disk":
            disk = small_disk(networked.folder / "disk", size=DISK_SIZE)
            after.callback(disk.close)
            after.callback(networked.sweep)
        try:
            storm = DisruptedRun(blow, networked, disk)
            note_blow(storm.weather())
            marks = tuple(mark for mark in (storm.marker, str(networked.temporary)) if mark)
            afterwards = MachineSnapshot.now()
            left = afterwards.new_since(before, marks=marks)
            assert not left, left
            request.node.user_properties.append((LEFTOVERS_PROPERTY, (before.counts(), afterwards.counts())))
        except BaseException as error:
            error.add_note(f"{blow}\nin {networked.folder}\nreplay: {replay_command(seed)}")
            raise


def replay_command(seed: int) -> str:
    """Return the command that repeats the disruption for ``seed``."""
    name = test_no_fault_leaves_anything_after_a_disruption.__name__
    return f"{_SEEDS}={seed + 1} python -m pytest 'tests/realtime/lab/test_lab_storm_faults.py::{name}[{seed}]'"
