"""Tests that following the gate's advice opens the gate, also after failed nightly runs and with clusters."""

import shlex
from itertools import pairwise
from pathlib import Path

import pytest

from tests.support.gate.gate_commands import (
    blocking_codes,
    follow_advice,
    gate_decision,
    imported_ci_run,
    imported_run,
)
from tests.support.gate.git_repository import commit_and_push, commit_fix, git, start_repository
from tests.support.gate.sample_project import FAST, MESH, POLICY, SLOW, write_scenarios
from tests.support.run.in_process_cli import command

NO_FAILED_NIGHT = "failures: {at_most: 0, nights: 10}\n"


@pytest.mark.sample(2)
@pytest.mark.parametrize("at_once", [False, True])
@pytest.mark.parametrize("renamed", [False, True])
def test_a_release_keeps_a_scenario_whose_file_moved_and_grew(tmp_path, monkeypatch, at_once, renamed):
    """Git no longer sees a move, and the policy lists only the new path. The scenario that never ran is still required."""
    start_repository(tmp_path, monkeypatch, "files: [chaos-scenarios.yaml, extra.yaml]\n")
    write_scenarios("slow", file="extra.yaml")
    commit_and_push()
    git("checkout", "-qb", "release/1.0")
    build = commit_and_push()
    imported_run(branch="release/1.0")
    git("checkout", "-q", "main")
    Path("extra.yaml").unlink()
    write_scenarios("slow", file="chaos/extra.yaml")
    Path("chaos-gate.yaml").write_text(POLICY + "files: [chaos-scenarios.yaml, 'chaos/*.yaml']\n")
    if not at_once:
        commit_and_push()
    ids = [*(f"more-{number}" for number in range(6)), "slower" if renamed else "slow"]
    write_scenarios(*ids, file="chaos/extra.yaml", more="    was: slow\n" * renamed)
    commit_and_push()
    assert blocking_codes(build) == {"slow": "missing"}


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("moved_to", "scenarios", "more", "old_file_stays"),
    [
        ("lab.yaml", ("a",), "", False),
        ("labs/mesh.yaml", ("a", "new"), "", False),
        ("lab.yaml", ("a", "new"), "class: renamed\n", False),
        ("lab.yaml", ("a",), "", True),
    ],
)
@pytest.mark.parametrize(("own", "later", "exit_code"), [(SLOW, FAST, 1), (FAST, SLOW, 0)])
def test_the_advice_tests_a_build_with_its_own_settings(
    tmp_path, monkeypatch, moved_to, scenarios, more, old_file_stays, own, later, exit_code
):
    """The suggested commands use the build's own environment, although main has since moved or copied the
    file and changed it.
    """
    start_repository(tmp_path, monkeypatch)
    imported_run()
    Path("mesh.yaml").write_text(MESH % own)
    build = commit_and_push()
    if not old_file_stays:
        Path("mesh.yaml").unlink()
    Path(moved_to).parent.mkdir(exist_ok=True)
    Path(moved_to).write_text(MESH % later + more)
    write_scenarios(*scenarios)
    file = Path("chaos-scenarios.yaml")
    file.write_text(file.read_text().replace("mesh.yaml", moved_to))
    commit_and_push()
    git("checkout", "-q", build)
    follow_advice(build)
    assert gate_decision(build)["exit_code"] == exit_code


@pytest.mark.sample(2)
@pytest.mark.parametrize("label", ["feature", "release/1.0", "refs/tags/v1"])
@pytest.mark.parametrize("fetched", [True, False])
def test_a_scenario_file_of_another_branch_does_not_block_main(tmp_path, monkeypatch, label, fetched):
    """A scenario file that exists only on another branch is not required of main, even if the history has a result for it."""
    start_repository(tmp_path, monkeypatch)
    imported_run()
    git("checkout", "-qb", "other")
    write_scenarios("c", file="more.yaml")
    imported_run("--file", "more.yaml", commit=commit_and_push() if fetched else "0123456789abcdef", branch=label)
    assert gate_decision(git("rev-parse", "main"))["open"]


@pytest.mark.sample(1)
@pytest.mark.parametrize("change", ["move", "split", "rename"])
def test_a_repeated_run_uses_a_file_that_the_build_has(tmp_path, monkeypatch, change):
    """The suggested rerun uses the build's own scenario file, although main has since reorganised its scenarios."""
    start_repository(tmp_path, monkeypatch)
    Path("chaos-gate.yaml").write_text(POLICY.replace('["*"]', '["*"], runs: 2'))
    write_scenarios("a", "b")
    build = commit_and_push()
    imported_run()
    Path("chaos-scenarios.yaml").unlink()
    write_scenarios(
        *{"move": "ba", "split": "a", "rename": "bc"}[change], file="new.yaml", more="    was: a\n" * (change == "rename")
    )
    if change == "split":
        write_scenarios("b")
    commit_and_push()
    git("checkout", "-q", build)
    for number, item in enumerate(gate_decision()["items"]):
        assert command(*shlex.split(item["commands"][0])[1:], "--out", f"results/again-{number}").code == 0
        command("history", "import", f"results/again-{number}")
    assert gate_decision()["open"]


@pytest.mark.sample(2)
@pytest.mark.parametrize("then", ["nothing", "prune", "a second requirement"])
@pytest.mark.parametrize("subject", [(), ("--subject", "branch=main")], ids=["no branch", "main"])
def test_a_failed_night_of_main_counts(tmp_path, monkeypatch, subject, then):
    """A failed nightly run of main blocks the gate, even if it named no branch or has been pruned."""
    start_repository(tmp_path, monkeypatch)
    second = ", {id: other, scenarios: [a]}" * (then == "a second requirement")
    Path("chaos-gate.yaml").write_text(POLICY.replace("]}]", f"], {NO_FAILED_NIGHT.strip()}}}{second}]"))
    Path("slow.yaml").write_text(MESH % SLOW)
    monkeypatch.setenv("CI", "true")
    command("run", "--env", "slow.yaml", "--out", "results/bad", "--subject", "commit=HEAD", *subject)
    command("history", "import", "results/bad")
    commit_fix()
    assert gate_decision()["items"][0]["commands"][0].endswith("--subject branch=main")
    imported_run()
    if then == "prune":
        command("history", "prune", "--keep", "0s", "--keep-failing", "0s", "--keep-last", "0", "--yes")
        assert not list(Path("chaos-history/artifacts/runs").rglob("*.gz"))
    assert blocking_codes() == {"a": "failed"}


@pytest.mark.sample(2)
@pytest.mark.parametrize("renames", [("b", "c"), ("b", "c", "d"), ("b", "b")], ids=["twice", "three times", "was is removed"])
def test_a_failed_night_follows_renames_without_a_run(tmp_path, monkeypatch, renames):
    """A failed nightly run still blocks after several renames, although only git knows the intermediate ids."""
    start_repository(tmp_path, monkeypatch, NO_FAILED_NIGHT)
    Path("slow.yaml").write_text(MESH % SLOW)
    imported_ci_run("--env", "slow.yaml")
    for old, new in pairwise(("a", *renames)):
        write_scenarios(new, more=f"    was: {old}\n" * (old != new))
        commit_and_push()
    imported_run()
    assert blocking_codes() == {renames[-1]: "failed"}


@pytest.mark.sample(2)
@pytest.mark.parametrize("digits", [4, 6, 7, 12])
def test_failure_under_a_short_hash_still_blocks(tmp_path, monkeypatch, digits):
    """A failure that was recorded under an abbreviated hash is not hidden by a passing retry under the full hash."""
    build = start_repository(tmp_path, monkeypatch)
    Path("slow.yaml").write_text(MESH % SLOW)
    imported_ci_run("--env", "slow.yaml", commit=build[:digits])
    imported_run()
    assert blocking_codes() == {"a": "failed"}


@pytest.mark.sample(2)
@pytest.mark.parametrize("file", ["more.YAML", "chaos/More.Yml"])
def test_the_suffix_of_a_scenario_file_may_have_capitals(tmp_path, monkeypatch, file):
    """Scenarios in a file with an upper-case or mixed-case suffix are required like any others."""
    start_repository(tmp_path, monkeypatch)
    write_scenarios("b", file=file)
    commit_and_push()
    imported_run()
    assert blocking_codes() == {"b": "missing"}


@pytest.mark.sample(2)
@pytest.mark.parametrize("moved_to", ["chaos/all.yaml", "other.yml"])
def test_failed_night_follows_a_renamed_scenario_to_another_file(tmp_path, monkeypatch, moved_to):
    """A failed nightly run still blocks if ``was`` is removed and the scenario then moves to another file."""
    start_repository(tmp_path, monkeypatch, NO_FAILED_NIGHT)
    Path("slow.yaml").write_text(MESH % SLOW)
    commit_and_push()
    imported_run("--env", "slow.yaml")
    for more in ("    was: a\n", ""):
        write_scenarios("z", more=more)
        commit_and_push()
    Path("chaos-scenarios.yaml").unlink()
    write_scenarios("z", file=moved_to)
    commit_and_push()
    imported_run("--file", moved_to)
    assert blocking_codes() == {"z": "failed"}


@pytest.mark.sample(2)
@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "utf-16-be", "utf-32"])
def test_scenarios_in_utf16_or_utf32_files_are_required(tmp_path, monkeypatch, encoding):
    """Scenario files in other encodings are also read from git, because Windows PowerShell 5 writes UTF-16."""
    start_repository(tmp_path, monkeypatch)
    write_scenarios("b", file="more.yaml")
    Path("more.yaml").write_text(Path("more.yaml").read_text(), encoding=encoding)
    commit_and_push()
    imported_run()
    assert blocking_codes() == {"b": "missing"}


@pytest.mark.sample(1)
@pytest.mark.parametrize("target", ["real.txt", "shared/real.txt"])
def test_a_scenario_file_may_be_a_symbolic_link(tmp_path, monkeypatch, target):
    """The gate requires the scenarios of the link's target, and the suggested run uses them."""
    start_repository(tmp_path, monkeypatch)
    Path("shared").mkdir()
    Path("chaos-scenarios.yaml").rename(target)
    Path("chaos-scenarios.yaml").symlink_to(target)
    build = commit_and_push()
    imported_run()
    assert blocking_codes(build) == {}
    write_scenarios("a", "b")
    commit_and_push()
    follow_advice(build)
    assert blocking_codes(build) == {}
