"""Tests that the gate and the dashboard follow the order of the commits, in whatever order a developer has run them."""

import re
from pathlib import Path

import pytest

from tests.support.gate.gate_commands import gate_decision, imported_run
from tests.support.gate.git_repository import commit_and_push, git, start_repository
from tests.support.gate.sample_project import FAST, MESH, SLOW
from tests.support.history.history_builder import crash_results
from tests.support.run.in_process_cli import command

SPEEDS = {".": FAST, "x": SLOW}


def record(folder, monkeypatch, history, order):
    """Commit a passing (.) or failing (x) system for each sign, run the commits in this order, and return their hashes."""
    start_repository(folder, monkeypatch)
    commits = []
    for number, sign in enumerate(history):
        Path("mesh.yaml").write_text(MESH % SPEEDS[sign] + f"# {number}\n")
        commits.append(commit_and_push())
    for number in order:
        git("switch", "--detach", commits[number])
        imported_run()
    git("switch", "main")
    return commits


def export_pages():
    """Return the text of the readiness page and of the scenario's page."""
    assert command("dashboard", "export", "results/site", "--policy=chaos-gate.yaml").code == 0
    pages = (Path("results/site", name).read_text() for name in ("index.html", "scenario/a.html"))
    return [" ".join(re.sub(r"<[^>]*>", " ", page).split()) for page in pages]


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("history", "order", "good", "bad"),
    [
        ("x.x", (1, 0, 2), 1, 2),
        ("x..x", (0, 3, 1, 2), 2, 3),
        ("..x", (0, 2, 1), 1, 2),
        (".xx", (2, 1, 0), 0, 1),
        ("x.x", (0, 2, 1), 1, 2),
    ],
)
def test_the_gate_names_the_first_bad_and_last_good_commit(tmp_path, monkeypatch, history, order, good, bad):
    """The dashboard agrees."""
    commits = record(tmp_path, monkeypatch, history, order)
    (item,) = gate_decision()["items"]
    assert [item[key]["subject"]["commit"] for key in ("last_good", "first_bad")] == [commits[good], commits[bad]]
    readiness, scenario = export_pages()
    assert "Do not release" in readiness
    assert all(f"First bad commit {commits[bad][:7]} last good {commits[good][:7]}" in page for page in (readiness, scenario))


@pytest.mark.sample(2)
@pytest.mark.parametrize("late_run", ["an older commit", "uncommitted changes"])
def test_a_side_run_that_fails_is_no_regression(tmp_path, monkeypatch, late_run):
    """The scenario's page mentions the run."""
    record(tmp_path, monkeypatch, "x.", (1, 0) if late_run == "an older commit" else (1,))
    if late_run == "uncommitted changes":
        Path("mesh.yaml").write_text(MESH % SLOW)
        imported_run()
    readiness, scenario = export_pages()
    assert "last good" not in readiness + scenario
    assert ("fails 1 in 2" in scenario) == (late_run == "an older commit")
    assert re.search(f"a newer run (of|with) {late_run}", scenario)


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("history", "order", "uncommitted", "status", "has_passed"),
    [
        (".x", (1, 0), "", "fail", True),
        ("x.", (1, 0), "", "pass", True),
        ("x", (0,), ".", "fail", False),
        (".", (0,), "x", "pass", True),
        ("x", (), ".", "no result", True),
    ],
)
def test_a_badge_and_the_metrics_show_the_newest_commit(tmp_path, monkeypatch, history, order, uncommitted, status, has_passed):
    """The badge follows the gate, which counts no local run with uncommitted work."""
    record(tmp_path, monkeypatch, history, order)
    if uncommitted:
        Path("mesh.yaml").write_text(MESH % SPEEDS[uncommitted])
        imported_run()
    export_pages()
    assert ("edited files" in Path("results/site/grid.html").read_text()) == bool(uncommitted)
    assert re.findall("pass|fail|no result", Path("results/site/badge/scenario/a.svg").read_text())[0] == status
    assert ('last_pass_timestamp_seconds{scenario="a"}' in command("dashboard", "metrics", "-").out) == has_passed


@pytest.mark.sample(1)
@pytest.mark.parametrize(("history", "order", "uncommitted"), [(".x", (0, 1), "."), ("x.", (0, 1), "x"), (".x", (1, 0), "")])
def test_the_compare_page_shows_the_two_newest_commits(tmp_path, monkeypatch, history, order, uncommitted):
    """An uncommitted change would hide the difference, and a late run would reverse it."""
    record(tmp_path, monkeypatch, history, order)
    if uncommitted:
        Path("mesh.yaml").write_text(MESH % SPEEDS[uncommitted])
        imported_run()
    export_pages()
    changes = re.findall(r"(?:pass|fail) → (?:pass|fail)", Path("results/site/compare.html").read_text())
    assert set(changes) == {"pass → fail" if history == ".x" else "fail → pass"}


@pytest.mark.sample(1)
@pytest.mark.parametrize(("history", "shown"), [(".x", "fail"), ("x.", "inconclusive")])
def test_an_interrupted_rerun_does_not_hide_a_failure(tmp_path, monkeypatch, history, shown):
    """It does not confirm a pass either."""
    old, new = record(tmp_path, monkeypatch, history, (0, 1))
    command("run", "--out=results/rerun", f"--subject=commit={new}", "--subject=branch=main")
    crash_results(Path("results/rerun"), before="effect.observed")
    assert command("history", "import", "results/rerun").code == 0
    assert f"→ {shown}" in command("history", "compare", f"commit={old}", f"commit={new}").out
    assert ("a newer run of this commit has no verdict" in export_pages()[1]) == (shown == "fail")
    assert re.findall("fail|inconclusive", Path("results/site/badge/scenario/a.svg").read_text())[0] == shown


@pytest.mark.sample(1)
@pytest.mark.parametrize("order", [(0, 1), (0, 1, 3), (3, 1, 0)])
def test_a_failed_experiment_is_not_dated_from_an_earlier_failure(tmp_path, monkeypatch, order):
    """That failure was fixed in a commit that has not run yet."""
    commits = record(tmp_path, monkeypatch, ".x..", order)
    git("switch", "--detach", commits[2])
    Path("mesh.yaml").write_text(MESH % SLOW)
    imported_run()
    (item,) = gate_decision()["items"]
    assert (item["code"] == "failed", item.get("first_bad"), item.get("last_good")) == (False, None, None)
