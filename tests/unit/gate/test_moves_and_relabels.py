"""Tests that moving a file, renaming a label or using an incomplete clone does not remove a requirement."""

from pathlib import Path

import pytest

from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.history.model import ResultQuery
from tests.support.gate.sample_project import FAST, LAX, MESH, POLICY, SLOW, write_scenarios


@pytest.mark.parametrize("both_ran", [False, True])
def test_two_files_with_one_id_must_both_run_after_a_rename(repo, both_ran):
    """Both files are still required after they rename their scenario with ``was``."""
    repo.start()

    def copy():
        Path("more.yaml").write_text(Path("chaos-scenarios.yaml").read_text().replace("fault: kill", "fault: pause"))

    copy()
    build = repo.commit()
    repo.run()
    if both_ran:
        repo.run("--file", "more.yaml")
    write_scenarios("b", more="    was: a\n")
    copy()
    repo.commit()
    assert repo.decide(build)["open"] == both_ran


def select_by(key, label):
    Path("chaos-gate.yaml").write_text(POLICY.replace('scenarios: ["*"]', f"{key}: [{label}]"))


def write_labelled(key, *, good, bad):
    """Write two scenarios with the labels ``good`` and ``bad``. If ``bad`` is None, the failing scenario is left out."""
    write_scenarios("good", limit=LAX, more=f"    {key}: [{good}]\n")
    kept = Path("chaos-scenarios.yaml").read_text()
    if bad is not None:
        write_scenarios("bad", more=f"    {key}: [{bad}]\n")
        kept += Path("chaos-scenarios.yaml").read_text().partition("scenarios:\n")[2]
    Path("chaos-scenarios.yaml").write_text(kept)


@pytest.mark.parametrize("key", ["tags", "modules"])
@pytest.mark.parametrize(
    ("first", "changes", "blocks"),
    [
        ("old", [("old", None)], True),
        ("old", [("old", "other")], True),
        ("old", [("new", "new")], True),
        ("other", [("new", "new")], True),
        ("other", [("new", "other"), ("new", None)], False),
    ],
)
def test_a_failure_stays_required_after_its_label_is_renamed(repo, key, first, changes, blocks):
    """A failure blocks if the policy selects the scenario by the labels that it had in the run, or by those it has now."""
    repo.start()
    select_by(key, "old")
    write_labelled(key, good="old", bad=first)
    Path("mesh.yaml").write_text(MESH % SLOW)
    build = repo.commit()
    repo.run()
    for good, bad in changes:
        select_by(key, good)
        write_labelled(key, good=good, bad=bad)
        repo.commit()
    assert repo.blocking_codes(build) == ({"bad": "failed"} if blocks else {})


@pytest.mark.parametrize(("election", "retest"), [(SLOW, False), (FAST, True)])
def test_a_retest_is_suggested_only_if_it_can_open_the_gate(repo, election, retest):
    """No retest is suggested if a run needed the raised limit, because that run stays on record."""
    repo.start()
    repo.branch_off("feature")
    write_scenarios("a", limit=LAX)
    Path("mesh.yaml").write_text(MESH % election)
    repo.commit()
    repo.run(branch="feature")
    (item,) = repo.decide()["items"]
    assert any("meshkit-chaos run" in command for command in item["commands"]) == retest


def start_release_branch(repo, key, label):
    """Create a release branch on which only the scenario ``good`` has run. Return its build, with main checked out."""
    repo.start()
    select_by(key, "old")
    write_labelled(key, good="old", bad=label)
    repo.commit()
    repo.branch_off("release/1")
    build = repo.commit()
    repo.run("good", branch="release/1")
    repo.check_out("main")
    return build


@pytest.mark.parametrize("mistake", ["    bogus: 1\n", "\t[", "<<<<<<< HEAD\n"])
def test_a_broken_file_on_main_closes_the_gate_of_a_release_branch_until_it_is_fixed(repo, mistake):
    """Main's labels decide what the branch must pass, so they must be known."""
    build = start_release_branch(repo, "tags", "other")
    valid = Path("chaos-scenarios.yaml").read_text()
    for text, opens in ((valid + mistake, False), (valid, True)):
        Path("chaos-scenarios.yaml").write_text(text)
        repo.commit()
        assert repo.decide(build)["open"] == opens


def test_the_advice_for_a_pruned_failure_starts_with_a_run(repo):
    """An override alone would leave the build without a result."""
    repo.start()
    Path("mesh.yaml").write_text(MESH % SLOW)
    build = repo.commit()
    repo.run()
    repo.commit()
    repo.run()
    kept, pruned = repo.history.results(ResultQuery())
    repo.history = MemoryHistory(scenarios=[kept], pruned=[pruned])
    (item,) = repo.decide(build)["items"]
    assert (item["code"], ["meshkit-chaos run" in one for one in item["commands"]]) == ("failed", [True])
