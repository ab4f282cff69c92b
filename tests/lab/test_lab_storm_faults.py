"""Stress test over every kind of fault: however its run is disrupted, nothing of the fault stays on the machine.

``MESHKIT_CHAOS_STORM_FAULTS=300 python -m pytest tests/lab/test_lab_storm_faults.py -n 2`` disrupts 300 runs instead of 12.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from contextlib import ExitStack

import pytest
from lab_disk import small_disk
from lab_documents import hurry_documents, speak_tls
from lab_runs import Corner
from lease_mesh import take_the_place_of_etcd
from leftovers import LEFT, Machine
from storm import DISK_SIZE, Aftermath, Blow, Ground, Storm
from test_lab_network import possible  # noqa: F401  # a fixture

from meshkit_chaos.environments.kinds.process.conditions import condition_unavailable_reason
from meshkit_chaos.faults import CATALOGUE, CONDITION_NAMES

_SEEDS = "MESHKIT_CHAOS_STORM_FAULTS"
OF_ONE_PROCESS = {
    f"under-{kind}-of-one-process": f"- fault: {kind}\n  target: {{role: leader}}\n  with: {{process: etcd}}\n  hold: 1500ms"
    for kind in ("kill", "pause")
}
OF_A_DEPENDENCY = {
    f"under-{kind}-of-a-dependency": f"- fault: {kind}\n  target: {{dependency: bus}}\n  hold: 1500ms"
    for kind in ("kill", "pause", "partition")
}
GROUND = Ground(scenarios=(*(f"under-{kind}" for kind in CATALOGUE), *OF_ONE_PROCESS, *OF_A_DEPENDENCY), whole_s=7.0, lines=50)
BUS = 'dependencies: [{name: bus, command: [sleep, "300"]}]\n'
LEVERS = """
named_levers:
  drained:
    do: [touch, "${member.dir}/drained"]
    undo: [rm, -f, "${member.dir}/drained"]
    check: {command: [test, -e, "${member.dir}/drained"]}
  switchover: {do: [touch, "${member.dir}/led"], check: {command: [test, -e, "${member.dir}/led"]}}
"""
KEEPER = """command:
  - sh
  - -c
  - while :; do "$@"; sleep 0.05; done
  - keeper
"""


def scenarios() -> str:
    """Return one scenario per kind of fault, built from its own example so that new kinds are covered too."""
    examples = {f"under-{kind}": re.sub(r"hold: [0-9]+s", "hold: 1500ms", fault.example) for kind, fault in CATALOGUE.items()}
    return "".join(
        f"  - id: {name}\n    title: Struck while it is {name.replace('-', ' ')}\n    timeout: 60s\n"
        f"    blast_radius: {{members: 3}}\n    steps:\n{_indented(step)}"
        "    objectives: [{recover: one-leader, within: 6s, settle: 1s, disturbance: optional}]\n"
        for name, step in (examples | OF_ONE_PROCESS | OF_A_DEPENDENCY).items()
    )


def _indented(text: str) -> str:
    return "".join(f"      {line}\n" for line in text.splitlines())


@pytest.fixture
def networked(corner: Corner, possible: None) -> Corner:  # noqa: F811  # the fixture
    """The lab with a network for its members, and a scenario for each kind of fault."""
    environment, file = corner.folder / "etcd-lab.yaml", corner.folder / "chaos-scenarios.yaml"
    text = environment.read_text(encoding="utf-8")
    text = text.replace("kind: process\n", "kind: process\nnetwork: isolated\n") + LEVERS + BUS
    environment.write_text(text, encoding="utf-8")
    corner.extra["MESHKIT_CHAOS_ALLOW_COMMANDS"] = "1"
    file.write_text(file.read_text(encoding="utf-8") + scenarios(), encoding="utf-8")
    return corner


def give_disks(corner: Corner) -> None:
    """Give each member its own file system, large enough for the space that etcd preallocates."""
    environment = corner.folder / "etcd-lab.yaml"
    text = environment.read_text(encoding="utf-8")
    environment.write_text(text.replace("kind: process\n", "kind: process\ndisk: 256mb\n"), encoding="utf-8")


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(int(os.environ.get(_SEEDS, "12"))))
def test_nothing_of_any_fault_is_left_wherever_its_run_is_struck(
    networked: Corner, note_blow: Callable[[Aftermath], None], request: pytest.FixtureRequest, seed: int
) -> None:
    """No process, namespace, link, rule, queue, mount or cgroup is left, and a disrupted run does not falsely pass."""
    blow = Blow.drawn(seed, GROUND)
    pulls = CATALOGUE[blow.scenario.removeprefix("under-").partition("-of-")[0]].pulls
    if reasons := [reason for name in CONDITION_NAMES if name in pulls and (reason := condition_unavailable_reason(name))]:
        pytest.skip("; ".join(reasons))
    before = Machine.now()
    if blow.scenario in OF_ONE_PROCESS:
        environment = networked.folder / "etcd-lab.yaml"
        environment.write_text(environment.read_text(encoding="utf-8").replace("command:\n", KEEPER, 1), encoding="utf-8")
    elif "move-clock" in pulls:
        take_the_place_of_etcd(networked.folder)
        with (networked.folder / "etcd-lab.yaml").open("a", encoding="utf-8") as file:
            file.write(BUS)
    if {"fill-disk", "limit-io"} & {*pulls}:
        give_disks(networked)
    if "replace-certificate" in pulls:
        speak_tls(networked.folder)
    if blow.kind == "SIGSTOP runner":
        hurry_documents(networked.folder)
    with ExitStack() as after:
        disk = None
        if blow.kind == "full disk":
            disk = small_disk(networked.folder / "disk", size=DISK_SIZE)
            after.callback(disk.close)
            after.callback(networked.sweep)
        try:
            storm = Storm(blow, networked, disk)
            note_blow(storm.weather())
            marks = tuple(mark for mark in (storm.marker, str(networked.temporary)) if mark)
            afterwards = Machine.now()
            left = afterwards.new_since(before, marks=marks)
            assert not left, left
            request.node.user_properties.append((LEFT, (before.counts(), afterwards.counts())))
        except BaseException as error:
            error.add_note(f"{blow}\nin {networked.folder}\nreplay: {replay(seed)}")
            raise


def replay(seed: int) -> str:
    """Return the command that repeats the disruption for ``seed``."""
    name = test_nothing_of_any_fault_is_left_wherever_its_run_is_struck.__name__
    return f"{_SEEDS}={seed + 1} python -m pytest 'tests/lab/test_lab_storm_faults.py::{name}[{seed}]'"
