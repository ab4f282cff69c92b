"""Tests for every pack as a new user gets it: written into an empty directory and run unedited on the real program."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from lab_runs import Sandbox

from meshkit_chaos.authoring.scenario_pack_lookup import find_pack, list_packs
from meshkit_chaos.judge.exit_code import UNDECIDED

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]
SCENARIO_TAG = os.environ.get("MESHKIT_CHAOS_PACKS", "smoke")
"""The tag of the scenarios to run. ``all`` runs all of ``chaos-scenarios.yaml``, which takes minutes per pack."""
_FAILS = re.compile(r"^\| `([a-z0-9-]+)` \| fail \| ", re.MULTILINE)
_WITHIN_S = 1500.0
_ATTEMPTS = 3
"""The number of attempts. A scenario is retried only if it is undecided, which a busy machine can cause."""


@pytest.fixture
def empty(tmp_path: Path) -> Iterator[Sandbox]:
    """A sandbox without YAML files. Any leftover process is killed afterwards, even if the test failed."""
    place = Sandbox(tmp_path)
    try:
        yield place
    finally:
        place.sweep()


def run_pack(corner: Sandbox) -> dict[str, str]:
    """Run the pack in the sandbox and return each scenario's verdict. Each attempt must clean up completely."""
    found: dict[str, str] = {}
    for attempt in range(_ATTEMPTS):
        out = corner.folder / f"results-{attempt}"
        tags = () if SCENARIO_TAG == "all" else ("--tag", SCENARIO_TAG)
        ran = corner.start("run", *tags, "--out", str(out), cwd=corner.folder / "chaos")
        ran.ended(within=_WITHIN_S)
        if "there is no executable" in ran.said():
            pytest.skip(f"a program is missing, .ci/run installs it: {ran.said()}")
        summary = json.loads((out / "verdict.json").read_bytes())
        assert {run["environment"] for run in summary["runs"]} == {"clean"}, ran.said()
        assert not corner.left()
        found = {one["scenario"]: one["verdict"] for one in summary["scenarios"]}
        if set(found.values()) <= {"pass", "fail"}:
            break
    return found


@pytest.mark.parametrize("name", [pack.name for pack in list_packs()])
def test_unedited_pack_gets_its_documented_verdicts(empty: Sandbox, name: str) -> None:
    """The unedited scenarios get the verdicts in the pack's README, and no process or directory is left."""
    code, _, stderr = empty.command("init", str(empty.folder / "chaos"), "--mesh", name)
    assert code == 0, stderr
    found = run_pack(empty)
    fails = set(_FAILS.findall(find_pack(name).read_files()["README.md"]))
    assert found
    assert found == {scenario: "fail" if scenario in fails else "pass" for scenario in found}


def _scenario_files() -> Iterator[object]:
    """Yield every scenario file of every pack. Only one runs in CI, since the others take minutes together."""
    for pack in list_packs():
        for file in pack.read_files():
            if file.startswith("chaos-scenarios") and not file.endswith(".test.yaml"):
                in_ci = (pack.name, file) == ("etcd", "chaos-scenarios.yaml")
                yield pytest.param(pack.name, file, marks=() if in_ci else pytest.mark.nightly)


@pytest.mark.parametrize(("name", "file"), list(_scenario_files()))
def test_a_pack_has_no_blind_indicator(empty: Sandbox, name: str, file: str) -> None:
    """`calibrate` passes on the real program, and leaves no process or folder behind."""
    folder = empty.folder / "chaos"
    code, _, stderr = empty.command("init", str(folder), "--mesh", name)
    assert code == 0, stderr
    for _ in range(_ATTEMPTS):
        ran = empty.start("calibrate", "--file", file, "--allow-commands", cwd=folder)
        code = ran.ended(within=_WITHIN_S)
        if "there is no executable" in ran.printed():
            pytest.skip(f"a program is missing, .ci/run installs it: {ran.printed()}")
        assert not empty.left()
        if code != UNDECIDED:
            break
    assert code == 0, ran.printed()
