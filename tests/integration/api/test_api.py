"""The Python API gives the same results as the command line."""

import asyncio
import json
import logging
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from meshkit_chaos import api
from meshkit_chaos.cli.app import run as command


def test_scenarios_are_loaded_without_running_them():
    """Each loaded scenario has its id, faults and objectives."""
    killed, frozen = api.load_scenarios("real.yaml")
    assert (killed.id, killed.faults, killed.objectives, frozen.faults) == (
        "killed",
        ("kill",),
        ("recover-answers",),
        ("pause",),
    )


@pytest.mark.sample(2)
@pytest.mark.parametrize(("file", "verdict", "code"), [("chaos-scenarios.yaml", "pass", 0), ("strict.yaml", "fail", 1)])
def test_a_run_agrees_with_the_command(file, verdict, code):
    """The result is true only for a pass, and evaluating its directory gives the same."""
    result = api.run("leader-*", file=file, seed=7, subject={"version": 3}, out="api")
    assert command(["run", "--file", file, "--seed", "7", "--out", "cli"]) == result.exit_code == code
    assert (result.verdict, bool(result), bool(result.scenarios["leader-killed"])) == (verdict, not code, not code)
    assert result.data == json.loads(Path("api/verdict.json").read_text())
    assert result.data["subject"] == {"version": "3"}
    assert result.report == Path("api/report.html").absolute()
    times = [[one.seconds for one in found.scenarios["leader-killed"].findings] for found in (result, api.evaluate("cli"))]
    assert times[0] == times[1]
    assert any(times[0])
    assert api.evaluate("api").data == result.data


def test_a_what_if_is_marked_and_not_stored():
    """Stricter thresholds fail the recorded run as a what-if, without changing its stored verdict."""
    assert command(["run", "--out", "out"]) == 0
    stored = Path("out/verdict.json").read_text()
    result = api.evaluate("out", file="strict.yaml")
    assert (result.verdict, result.data["what_if"], result.report) == ("fail", True, None)
    assert Path("out/verdict.json").read_text() == stored


def test_a_what_if_with_an_unrelated_file_is_rejected():
    """A pass under the recorded thresholds would read as a pass under those of the file."""
    assert command(["run", "--out", "out"]) == 0
    Path("renamed.yaml").write_text(Path("strict.yaml").read_text().replace("leader-killed", "leader-crashed"))
    with pytest.raises(api.ChaosError, match="has none of the scenarios that were run"):
        api.evaluate("out", file="renamed.yaml")


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("arguments", "options", "error"),
    [
        ((), {"file": "absent.yaml"}, api.UsageError),
        ((), {"file": "servers.yaml"}, api.DocumentError),
        ((), {"tags": "no-such-tag"}, api.ChaosError),
        ((), {"environment": "absent"}, api.UsageError),
        ((), {"repeat": 0}, api.UsageError),
        ((), {"seed": "7"}, api.UsageError),
        ((), {"wait": 5}, api.UsageError),
        ((), {"subject": {"commit": None}}, api.UsageError),
        ((["leader-killed"],), {}, api.UsageError),
    ],
)
def test_a_mistake_raises_its_own_error(arguments, options, error):
    """The error arrives from the worker process with its message, and no results directory is left."""
    with pytest.raises(error) as raised:
        api.run(*arguments, **options)
    assert str(raised.value) == raised.value.message != ""
    assert not Path("chaos-results").exists()


@pytest.mark.sample(2)
@pytest.mark.parametrize("subject", ["commit=abc", ["commit=abc"], ("commit", "abc"), 7, {"commit": b"abc\n"}])
def test_a_subject_that_is_no_dictionary_is_a_usage_error(subject):
    """The form of the command line is a natural mistake."""
    with pytest.raises(api.UsageError):
        api.check_gate(subject)
    with pytest.raises(api.UsageError):
        api.run(subject=subject)


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    "options", [{"allow_commands": "false"}, {"cancel": True}, {"file": None}, {"environment": 7}], ids=str
)
def test_an_argument_of_the_wrong_type_is_a_usage_error(options):
    """In particular, the text "false" must not allow commands."""
    with pytest.raises(api.UsageError):
        api.run(**options)


def test_the_directory_of_one_run_is_not_reported_as_damaged():
    """The record is intact, so the error is about the argument."""
    assert command(["run", "--out", "out"]) == 0
    with pytest.raises(api.UsageError):
        api.evaluate(next(Path("out").rglob("journal.jsonl")).parent)


def test_a_run_that_is_cancelled_before_it_starts_does_not_pass():
    """The worker is stopped before it has installed its signal handlers."""
    cancel = threading.Event()
    cancel.set()
    with pytest.raises(api.CannotRun) as raised:
        api.run(cancel=cancel)
    assert not raised.value.hint


def test_it_can_be_called_from_a_thread_and_from_an_event_loop():
    """The caller needs neither the main thread nor its own signal handlers."""

    async def in_loop():
        return api.run(out="loop")

    with ThreadPoolExecutor() as pool:
        assert pool.submit(api.run, out="thread").result()
    assert asyncio.run(in_loop())


def test_progress_is_logged_and_never_printed(caplog, capfd):
    """The worker's messages arrive at the caller's logger."""
    capfd.readouterr()
    with caplog.at_level(logging.INFO, "meshkit_chaos"):
        api.run()
    assert any("pass" in message for message in caplog.messages)
    assert tuple(capfd.readouterr()) == ("", "")


@pytest.mark.sample(2)
@pytest.mark.parametrize(("file", "code"), [("chaos-scenarios.yaml", 0), ("strict.yaml", 1), (None, 2)])
def test_the_gate_agrees_with_the_command(file, code):
    """The API and the command agree that a pass opens the gate, and that a failure or a missing result does not."""
    Path("chaos-gate.yaml").write_text(
        "version: 1\nmatch: commit\nsimulated: accepted\nrequirements: [{id: all, scenarios: ['*']}]"
    )
    commit = "9fceb02d" if file else "0badc0de"
    command(["run", "--file", file or "chaos-scenarios.yaml", "--subject", f"commit={commit}", "--out", "out"])
    assert command(["history", "import", "out"]) == 0
    decision = api.check_gate({"commit": "9fceb02d"})
    assert decision.exit_code == code == command(["gate", "check", "--subject", "commit=9fceb02d"])
    assert bool(decision) == decision.data["open"] == (not any(check.blocks for check in decision.checks)) == (code == 0)
