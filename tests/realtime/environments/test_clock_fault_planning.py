"""Tests that planning rejects, by name, members whose clock cannot be changed, before any run starts."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from meshkit_chaos.environments.kinds.process.clocks.compatibility import faketime_incompatibility
from meshkit_chaos.environments.kinds.process.impairments import condition_unavailable_reason
from meshkit_chaos.environments.kinds.process.specs import find_binary, lab_folder

ENVIRONMENT = """\
version: 1
name: clocks
kind: process
{key}
members:
  - {{name: one, command: ["{program}"]}}
  - {{name: two, command: [sleep, "9"]}}
"""
SCENARIOS = """\
version: 1
environment: mesh.yaml
indicators: {{up: {{probe: {{command: ["true"]}}, good: "== 1"}}}}
scenarios:
  - id: it-jumps
    title: A clock jumps
    steady_state: {{for: 2s, indicators: [up]}}
    steps: [{{fault: clock-jump, with: {{by: 1h}}, target: {target}, hold: 1s}}]
    objectives: [{{recover: up, within: 5s}}]
"""


def plan_rejection(
    folder: Path, capsys: pytest.CaptureFixture[str], *, program: str, target: str, key: str = "clock: wall"
) -> str:
    """Return why ``plan`` rejects the scenario, or an empty string if it can run."""
    (folder / "mesh.yaml").write_text(ENVIRONMENT.format(key=key, program=program), encoding="utf-8")
    (folder / "chaos-scenarios.yaml").write_text(SCENARIOS.format(target=target), encoding="utf-8")
    code = run(["plan", "--file", str(folder / "chaos-scenarios.yaml")])
    output = "".join(capsys.readouterr())
    assert code == (2 if "cannot run:" in output else 0), output
    return output.partition("cannot run:")[2]


@pytest.mark.skipif(
    lab_folder() is None or bool(condition_unavailable_reason("move-clock")), reason="needs etcd and libfaketime"
)
def test_go_program_is_rejected_only_as_a_possible_target(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """etcd gets the time directly from the kernel. A step that targets another member of the mesh is still accepted."""
    etcd = find_binary("etcd")
    assert "the clock of one cannot be changed" in (
        reason := plan_rejection(tmp_path, capsys, program=etcd, target="{count: 1}")
    )
    assert "is written in Go" in reason
    assert plan_rejection(tmp_path, capsys, program=etcd, target="{names: [two]}") == ""


def test_missing_clock_setting_is_reported_with_a_hint(tmp_path: Path, capsys: pytest.CaptureFixture[str], golden) -> None:
    """A member that starts without its own clock cannot get one later, so the plan says which key to add."""
    reason = plan_rejection(tmp_path, capsys, program="sleep", target="{count: 1}", key="")
    assert reason == golden


@pytest.mark.skipif(
    shutil.which("redis-server") is None or bool(condition_unavailable_reason("move-clock")),
    reason="needs Redis and libfaketime",
)
def test_jemalloc_program_is_rejected_with_a_workaround(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Redis with jemalloc would hang at startup, so the plan suggests another allocator, which is then accepted."""
    if b"libjemalloc." not in Path(find_binary("redis-server")).read_bytes():
        pytest.skip("this Redis allocates with the C library")
    assert "LD_PRELOAD: libc_malloc_debug" in plan_rejection(tmp_path, capsys, program="redis-server", target="{count: 1}")
    key = "clock: wall\nenv: {LD_PRELOAD: libc_malloc_debug.so.0}"
    assert plan_rejection(tmp_path, capsys, program="redis-server", target="{count: 1}", key=key) == ""


@pytest.mark.skipif(shutil.which("gcc") is None, reason="needs a C compiler")
def test_static_binaries_are_incompatible_with_faketime(tmp_path: Path) -> None:
    """A static binary cannot load libfaketime. For a script, compatibility depends on its interpreter."""
    static, script = tmp_path / "static", tmp_path / "script"
    subprocess.run(["gcc", "-static", "-x", "c", "-", "-o", str(static)], input=b"int main(void){return 0;}", check=True)
    assert "linked, so" in faketime_incompatibility(static)
    for line, expected in ((f"#!{static} -x", True), (f"#!{sys.executable}", False), ("#!/usr/bin/env sh", False), ("", False)):
        script.write_text(f"{line}\n", encoding="utf-8")
        assert bool(faketime_incompatibility(script)) == expected, line
    assert (
        faketime_incompatibility(Path(sys.executable))
        == faketime_incompatibility(tmp_path / "not-there")
        == faketime_incompatibility(tmp_path)
        == ""
    )
