"""Tests for the history commands: their output, and their consistency with each other."""

import re
import shutil
from pathlib import Path

import pytest

from tests.support.history.log_builder import write_results_with_logs
from tests.support.run.in_process_cli import command
from tests.support.run.virtual_runs import invoke, scenario_file_text, scenario_text

TWO_SCENARIOS = scenario_file_text(
    scenario_text(),
    scenario_text(objectives="[{converge: one-leader, within: 500ms}]").replace("id: leader-killed", "id: too-strict"),
)
ULID = re.compile(r"\b[0-9A-HJKMNP-TV-Z]{26}\b")


@pytest.fixture(scope="module")
def prepared(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory with a history of two invocations."""
    folder = tmp_path_factory.mktemp("prepared")
    for seed, name in enumerate(("one", "two"), start=1):
        invoke(folder / name, TWO_SCENARIOS, seed=seed)
    assert command("history", "import", folder / "one", folder / "two", "--history", folder / "chaos-history").code == 0
    return folder


@pytest.fixture(autouse=True)
def own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, prepared: Path) -> Path:
    """Give each test its own working directory with a copy of the prepared history."""
    shutil.copytree(prepared, tmp_path, dirs_exist_ok=True)
    monkeypatch.chdir(tmp_path)
    return tmp_path


def run_history_command(*arguments: object) -> str:
    """Run a history command and return its output, with every ULID replaced by ``ULID``."""
    ended = command("history", *arguments)
    assert ended.code == 0, ended.err
    return ULID.sub("ULID", ended.out)


def list_latest_run_ids() -> list[str]:
    """Return the ids of the runs of the newest invocation."""
    return [
        run["run"] for one in command("history", "show", "latest", "--format", "json").data["scenarios"] for run in one["runs"]
    ]


def test_list_shows_time_verdict_and_build(golden) -> None:
    """The list has one line per invocation. Simulated runs are marked in the text and have a field in the JSON."""
    line = "2026-01-01 00:00  ✗ fail   ULID  version=1  1 of 2 scenarios failed (too-strict); simulated"
    assert [text.rstrip() for text in run_history_command("list").splitlines()[1:]] == [line, line]
    assert [one["simulated"] for one in command("history", "list", "--format", "json").data] == [True, True]
    assert command("history", "list", "--limit", "1").err == golden
    assert "no invocation" in command("history", "list", "--subject", "version=9").err


def test_show_prints_every_objective() -> None:
    """`show latest` prints the newest invocation with its scenarios, runs and findings."""
    printed = run_history_command("show", "latest")
    assert printed.startswith("✗ fail: 1 of 2 scenarios failed (too-strict)\ninvocation   ULID, 2026-01-01 00:00 UTC")
    assert "2026-01-01 00:16 virtual time, took " in printed  # simulated time must not look like a real date
    assert "✓ leader-killed: A killed leader is replaced\n  pass: the run passed" in printed
    assert "    ✗ fail         one-leader recovered 1.39–1.6 s after leader-dies, over the limit" in printed


def test_renamed_scenario_keeps_its_history(tmp_path: Path, golden) -> None:
    """Either name shows all runs, and a comparison with an earlier invocation treats both names as one scenario."""
    invoke(tmp_path / "three", TWO_SCENARIOS.replace("id: leader-killed", "id: leader-gone\n    was: leader-killed"), seed=3)
    run_history_command("import", "three")
    for name in ("leader-gone", "leader-killed"):
        assert run_history_command("trend", name) == golden
    names = [one["invocation"] for one in command("history", "list", "--format", "json").data]
    compared = run_history_command("compare", names[-1], names[0])
    assert "leader-gone" in compared
    assert "leader-killed" not in compared


def test_trend_draws_every_time(golden) -> None:
    """The trend shows intervals as numbers and bars with the limit, oldest first, and explains an invalidated run."""
    command("history", "invalidate", list_latest_run_ids()[0], "--reason", "the lab lost a disk", "--by", "jo")
    lines = run_history_command("trend", "leader-killed").splitlines()
    assert lines[0] == golden
    assert lines[2] == "converge-one-leader  ▃▃  limit 5 s"
    assert lines[3] == "2026-01-01 00:00  ✓ pass  1.39–1.6 s  ········███····················│  version=1  simulated"
    assert lines[4] == golden
    data = command("history", "trend", "leader-killed", "--format", "json").data
    assert [one["invalidated"] for one in data] == golden
    assert {(one["name"], one["simulated"]) for one in data} == {("converge-one-leader", True)}


def test_trend_summarises_injection_offsets(tmp_path: Path, golden) -> None:
    """With an injection window, the text has a summary line and the JSON has each offset. Other runs have neither."""
    assert "moment" not in command("history", "trend", "leader-killed", "--format", "json").data[0]
    for seed in (3, 4):
        invoke(tmp_path / f"spread-{seed}", scenario_file_text(scenario_text(more="spread: 10s")), seed=seed)
        run_history_command("import", f"spread-{seed}", "--history", "spread")
    lines = run_history_command("trend", "leader-killed", "--history", "spread").splitlines()
    assert lines[1] == golden
    data = command("history", "trend", "leader-killed", "--format", "json", "--history", "spread").data
    assert [one["spread"] for one in data] == [10**10, 10**10]
    assert len({one["moment"] for one in data}) == 2


def test_compare_puts_two_side_by_side(golden) -> None:
    """The comparison shows both verdicts and times, and whether the difference exceeds the measurement resolution."""
    lines = run_history_command("compare", "version=1", "latest").splitlines()
    assert lines[0].split() == ["scenario", "objective", "version=1", "latest", "difference"]
    assert "\n".join(lines[1:]) == golden


def test_invalidation_is_shown_and_can_be_undone(golden) -> None:
    """A run shows who invalidated it and why, and later that it counts again."""
    run = list_latest_run_ids()[0]
    assert run_history_command("invalidate", run, "--reason", "power cut", "--by", "jo") == golden
    assert "invalid: power cut (jo)" in run_history_command("show", run)
    assert run_history_command("invalidate", run, "--undo", "--reason", "no power cut", "--by", "jo") == golden
    assert "counts again: no power cut (jo)" in run_history_command("show", run)


def test_an_export_is_a_results_folder(golden) -> None:
    """An exported directory has its reports, evaluates like the original, and is recognised when imported again."""
    assert run_history_command("export", "old") == golden
    for folder in sorted(Path("old").iterdir()):
        assert command("judge", folder).code == 1
        assert (folder / "report.html").is_file()
        assert "already" in run_history_command("import", folder)


def test_rejected_directory_does_not_stop_other_imports(tmp_path: Path) -> None:
    """Valid directories are imported, and the command names the rejected one and exits with code 2."""
    (tmp_path / "empty").mkdir()
    ended = command("history", "import", "empty", "one", "--history", "other", "--format", "json")
    assert ended.code == 2
    assert [one["how"] for one in ended.data] == ["refused", "new"]
    assert "empty: rejected:" in ended.err


def test_prune_shows_before_it_acts() -> None:
    """Without --yes, prune only lists what it would delete. With --yes, it deletes that and keeps the results."""
    options = ("prune", "--keep", "0s", "--keep-failing", "0s", "--keep-last", "0")
    shown = run_history_command(*options)
    assert "2 bundles would be pruned; add --yes to prune" in shown
    assert len(command("history", "list", "--format", "json").data) == 2
    assert "2 bundles pruned; " in run_history_command(*options, "--yes")
    assert len(command("history", "list", "--format", "json").data) == 2
    assert "no problems" in run_history_command("verify")


def test_logs_are_pruned_by_their_own_age_and_exported() -> None:
    """Member logs are exported with the results, and can be pruned earlier than the evidence."""
    run_history_command("import", str(write_results_with_logs(Path("logged"), {"node-1/node-1.log": b"hello"})))
    run_history_command("export", "old")
    assert [file.read_bytes() for file in Path("old").rglob("node-1.log")] == [b"hello"]
    assert "0 bundles and the logs of 1 would be pruned; add --yes to prune" in run_history_command(
        "prune", "--keep-subject=version", "--keep-logs", "0s"
    )
    assert "0 bundles and the logs of 1 pruned; 1 file removed" in run_history_command(
        "prune", "--keep-subject=version", "--keep-logs", "0s", "--yes"
    )
    assert "no problems" in run_history_command("verify")


def test_every_command_prints_json() -> None:
    """Every history command supports JSON output for scripts."""
    commands: tuple[tuple[object, ...], ...] = (
        ("list",), ("show", "latest"), ("show", list_latest_run_ids()[0]), ("trend", "leader-killed"),
        ("compare", "latest", "latest"),
        ("push", "share"), ("pull", "share"), ("export", "old"), ("prune",), ("rebuild",), ("verify",),
        ("invalidate", list_latest_run_ids()[0], "--reason", "x"), ("lease", "take", "lab"), ("lease", "list"),
        ("lease", "renew", "lab", "--token", "1"), ("lease", "release", "lab", "--token", "1"),
    )  # fmt: skip
    for arguments in commands:
        ended = command("history", *arguments, "--format", "json")
        assert ended.code == 0, (arguments, ended.err)
        assert ended.data is not None
        assert isinstance(ended.data, dict | list)


def test_history_location_comes_from_environment_variables(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A CI job can set the locations of the history and its artifacts once, in environment variables."""
    monkeypatch.setenv("MESHKIT_CHAOS_HISTORY", str(tmp_path / "elsewhere"))
    monkeypatch.setenv("MESHKIT_CHAOS_ARTIFACTS", str(tmp_path / "bundles"))
    run_history_command("import", "one")
    assert sorted(path.name for path in (tmp_path / "elsewhere").iterdir()) == ["index.sqlite"]
    assert list((tmp_path / "bundles").rglob("*.tar.gz"))


def test_control_characters_are_escaped_in_output(tmp_path: Path) -> None:
    """Trap 29: control characters in a title, subject or reason are made visible instead of reaching the terminal."""
    log = tmp_path / "one" / "invocation.jsonl"
    escaped = rb"\u001b[2J\nfaked"
    log.write_bytes(log.read_bytes().replace(b'"version":"1"', b'"version":"' + escaped + b'"').replace(b"A killed", escaped))
    assert command("history", "import", "one", "--history", "other").code == 0
    run = command("history", "show", "latest", "--history", "other", "--format", "json").data["scenarios"][0]["runs"][0]["run"]
    command("history", "invalidate", run, "--reason", "\x1b[2J\nfaked", "--by", "\x1b[1m", "--history", "other")
    for arguments in (("list",), ("show", "latest"), ("show", run), ("trend", "leader-killed"), ("compare", "latest", run)):
        printed = command("history", *arguments, "--history", "other").out
        assert "\x1b" not in printed, arguments
        assert not [line for line in printed.splitlines() if line.startswith("faked")], arguments
