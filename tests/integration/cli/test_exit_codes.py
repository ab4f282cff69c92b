"""Tests every command's exit codes: 0 pass, 1 fail, 2 undecided, 3 dirty, 4 usage or file error, 5 internal error."""

import json
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from meshkit_chaos.base.logs import add_redactor
from meshkit_chaos.cli import app
from meshkit_chaos.environments.kinds.simulated.environment import SimulatedEnvironment
from meshkit_chaos.environments.registry import environment_folder
from meshkit_chaos.environments.state import Quarantine, save_quarantine, take_lease
from tests.support.run.in_process_cli import CommandOutcome, command, write_scenario_files
from tests.support.run.virtual_runs import ENVIRONMENT, INDICATORS, Staged, invoke, scenario_file_text, scenario_text

TOO_STRICT_OBJECTIVE = "[{converge: one-leader, within: 500ms}]"
UNMEASURED_OBJECTIVE = "[{converge: typo, within: 5s}]"
INDICATORS_WITH_TYPO = INDICATORS + '  typo: {promql: sum(etcd_server_is_leadr), good: "== 1"}\n'
UNMET_PREREQUISITE = 'prerequisites: [{role: leader, members: ">= 2"}]'


@pytest.fixture(autouse=True)
def own_state(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Give each test its own working directory and state directory."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    monkeypatch.chdir(tmp_path)
    return tmp_path


def write_passing_scenario(tmp_path: Path) -> Path:
    return write_scenario_files(tmp_path / "docs")


def write_failing_scenario(tmp_path: Path) -> Path:
    return write_scenario_files(tmp_path / "docs", scenario_file_text(scenario_text(objectives=TOO_STRICT_OBJECTIVE)))


def write_inconclusive_scenario(tmp_path: Path) -> Path:
    return write_scenario_files(
        tmp_path / "docs", scenario_file_text(scenario_text(objectives=UNMEASURED_OBJECTIVE), indicators=INDICATORS_WITH_TYPO)
    )


def write_not_run_scenario(tmp_path: Path) -> Path:
    return write_scenario_files(tmp_path / "docs", scenario_file_text(scenario_text(more=UNMET_PREREQUISITE)))


def write_invalid_scenario(tmp_path: Path) -> Path:
    return write_scenario_files(tmp_path / "docs", scenario_file_text().replace("rollback:", "roolback:"))


def make_results(tmp_path: Path, staged: Staged | None = None, text: str | None = None) -> Path:
    return invoke(tmp_path / "out", text, staged=staged).out


def make_dirty_results(tmp_path: Path) -> Path:
    return make_results(tmp_path, Staged(misbehaviour={"start": "raises"}))


def quarantine_lab(tmp_path: Path) -> str:
    save_quarantine(environment_folder("lab"), Quarantine(run=str(tmp_path / "gone"), differences=("node-1 is down",)))
    return "lab"


def make_history_options(tmp_path: Path) -> tuple[object, ...]:
    """Create a history with one invocation, and return the options that select it."""
    made = tmp_path.parent / "kept-for-exit-codes"
    if not made.exists():
        assert command("history", "import", make_results(made), "--history", made / "kept").code == 0
    shutil.copytree(made, tmp_path, dirs_exist_ok=True)
    return ("--history", tmp_path / "kept")


def make_corrupt_history_options(tmp_path: Path) -> tuple[object, ...]:
    """Create a history with one altered bundle, and return the options that select it."""
    options = make_history_options(tmp_path)
    bundle = next((tmp_path / "kept").rglob("*.tar.gz"))
    bundle.write_bytes(bundle.read_bytes()[:-1])
    return options


def write_unreachable_routes(tmp_path: Path) -> Path:
    """Write routes to an unreachable tracker, on the port of the obsolete discard service."""
    tracker = "github: {repository: a/b, token: {file: token}, api: 'http://127.0.0.1:9'}"
    route = "{id: all, to: [tickets], occasions: [first-failure]}"
    (tmp_path / "token").write_text("no-secret-at-all", encoding="utf-8")
    text = f"version: 1\nproject: mesh\nchannels:\n  - id: tickets\n    {tracker}\nroutes:\n  - {route}\n"
    (tmp_path / "routes.yaml").write_text(text, encoding="utf-8")
    return tmp_path / "routes.yaml"


def make_undeliverable_send_args(tmp_path: Path) -> tuple[object, ...]:
    """Return the arguments that send a failure notification to the unreachable tracker."""
    out = tmp_path / "out"
    if not out.exists():
        make_results(tmp_path, text=scenario_file_text(scenario_text(objectives=TOO_STRICT_OBJECTIVE)))
    return ("notify", "send", out, "--routes", write_unreachable_routes(tmp_path), "--wait", "0s")


def run_first_then(first: tuple[object, ...], then: tuple[object, ...]) -> tuple[object, ...]:
    """Run the command ``first``, and return the arguments ``then``."""
    command(*first)
    return then


ArgumentsBuilder = Callable[[Path], tuple[object, ...]]


def make_run_args(documents: Callable[[Path], Path], *more: object) -> ArgumentsBuilder:
    return lambda tmp_path: ("run", "--file", documents(tmp_path), "--out", tmp_path / "results", *more)


EXIT_CODE_CASES: dict[str, tuple[int, ArgumentsBuilder]] = {
    "help": (0, lambda tmp: ("--help",)),
    "version": (0, lambda tmp: ("--version",)),
    "nothing": (4, lambda tmp: ()),
    "no such command": (4, lambda tmp: ("rnu",)),
    "no such option": (4, lambda tmp: ("run", "--flie", "x")),
    "lint, good": (0, lambda tmp: ("lint", write_passing_scenario(tmp))),
    "lint, an environment": (0, lambda tmp: ("lint", write_passing_scenario(tmp).parent / "lab.yaml")),
    "lint, wrong": (4, lambda tmp: ("lint", write_invalid_scenario(tmp))),
    "lint, wrong as json": (4, lambda tmp: ("lint", write_invalid_scenario(tmp), "--format", "json")),
    "lint, wrong for github": (4, lambda tmp: ("lint", write_invalid_scenario(tmp), "--format", "github")),
    "lint, no such file": (4, lambda tmp: ("lint", tmp / "none.yaml")),
    "lint, a folder": (4, lambda tmp: ("lint", tmp)),
    "lint, no file given": (4, lambda tmp: ("lint",)),
    "schema": (0, lambda tmp: ("schema", "scenarios")),
    "schema, environment": (0, lambda tmp: ("schema", "environment")),
    "schema, verdict": (0, lambda tmp: ("schema", "verdict")),
    "schema, unknown": (4, lambda tmp: ("schema", "nonsense")),
    "plan": (0, lambda tmp: ("plan", "--file", write_passing_scenario(tmp))),
    "plan, json": (0, lambda tmp: ("plan", "--file", write_passing_scenario(tmp), "--format", "json", "--seed", "3")),
    "plan, nothing selected": (2, lambda tmp: ("plan", "x*", "--file", write_passing_scenario(tmp))),
    "plan, no such scenario": (4, lambda tmp: ("plan", "nonsense", "--file", write_passing_scenario(tmp))),
    "plan, wrong document": (4, lambda tmp: ("plan", "--file", write_invalid_scenario(tmp))),
    "plan, no such environment": (4, lambda tmp: ("plan", "--file", write_passing_scenario(tmp), "--env", tmp / "none.yaml")),
    "plan, bad seed": (4, lambda tmp: ("plan", "--file", write_passing_scenario(tmp), "--seed", "-1")),
    "run, pass": (0, make_run_args(write_passing_scenario)),
    "run, pass as json": (0, make_run_args(write_passing_scenario, "--format", "json")),
    "run, fail": (1, make_run_args(write_failing_scenario)),
    "run, fail in repeats": (1, make_run_args(write_failing_scenario, "--repeat", "3")),
    "run, inconclusive": (2, make_run_args(write_inconclusive_scenario)),
    "run, not run": (2, make_run_args(write_not_run_scenario)),
    "run, nothing selected": (2, lambda tmp: ("run", "x*", "--file", write_passing_scenario(tmp), "--out", tmp / "results")),
    "run, wrong document": (4, make_run_args(write_invalid_scenario)),
    "run, no file": (4, lambda tmp: ("run",)),
    "run, no such scenario": (
        4,
        lambda tmp: ("run", "nonsense", "--file", write_passing_scenario(tmp), "--out", tmp / "results"),
    ),
    "run, no such environment file": (4, make_run_args(write_passing_scenario, "--env", "nonsense.yaml")),
    "run, no such environment": (4, make_run_args(write_passing_scenario, "--env", "nonsense")),
    "run, no such variable": (4, make_run_args(write_passing_scenario, "--var", "x=1")),
    "run, bad variable": (4, make_run_args(write_passing_scenario, "--var", "x")),
    "run, bad subject": (4, make_run_args(write_passing_scenario, "--subject", "=1")),
    "run, subject twice": (4, make_run_args(write_passing_scenario, "--subject", "a=1", "--subject", "a=2")),
    "run, bad wait": (4, make_run_args(write_passing_scenario, "--wait", "soon")),
    "run, bad repeat": (4, make_run_args(write_passing_scenario, "--repeat", "0")),
    "run, out is a file": (4, lambda tmp: ("run", "--file", write_passing_scenario(tmp), "--out", write_passing_scenario(tmp))),
    "run, out is not empty": (
        4,
        lambda tmp: ("run", "--file", write_passing_scenario(tmp), "--out", write_passing_scenario(tmp).parent),
    ),
    "judge, pass": (0, lambda tmp: ("judge", make_results(tmp))),
    "judge, one run": (0, lambda tmp: ("judge", make_results(tmp) / "runs" / "leader-killed" / "001")),
    "judge, fail": (
        1,
        lambda tmp: ("judge", make_results(tmp, text=scenario_file_text(scenario_text(objectives=TOO_STRICT_OBJECTIVE)))),
    ),
    "judge, what if": (1, lambda tmp: ("judge", make_results(tmp), "--file", write_failing_scenario(tmp))),
    "judge, dirty": (3, lambda tmp: ("judge", make_dirty_results(tmp))),
    "judge, dirty run": (3, lambda tmp: ("judge", make_dirty_results(tmp) / "runs" / "leader-killed" / "001")),
    "judge, no record": (2, lambda tmp: ("judge", tmp)),
    "judge, no such folder": (2, lambda tmp: ("judge", tmp / "none")),
    "judge, wrong file": (4, lambda tmp: ("judge", make_results(tmp), "--file", write_invalid_scenario(tmp))),
    "report, pass": (0, lambda tmp: ("report", make_results(tmp))),
    "report, dirty": (3, lambda tmp: ("report", make_dirty_results(tmp))),
    "report, no record": (2, lambda tmp: ("report", tmp)),
    "report, nothing given": (4, lambda tmp: ("report",)),
    "recover, nothing to do": (0, lambda tmp: ("recover",)),
    "recover, json": (0, lambda tmp: ("recover", "--format", "json")),
    "recover, clean invocation": (0, lambda tmp: ("recover", make_results(tmp))),
    "recover, what is nothing": (4, lambda tmp: ("recover", "nonsense")),
    "recover, what is no id": (4, lambda tmp: ("recover", "Non/Sense")),
    "env status": (0, lambda tmp: ("env", "status")),
    "env status, dirty": (3, lambda tmp: ("env", "status", quarantine_lab(tmp))),
    "env down, unknown": (4, lambda tmp: ("env", "down", "nonsense")),
    "env down, no id": (4, lambda tmp: ("env", "down", "Non Sense")),
    "env up, no file": (4, lambda tmp: ("env", "up", tmp / "none.yaml")),
    "env up, simulated": (4, lambda tmp: ("env", "up", write_passing_scenario(tmp).parent / "lab.yaml")),
    "env up, wrong": (4, lambda tmp: ("env", "up", write_invalid_scenario(tmp))),
    "env, nothing": (4, lambda tmp: ("env",)),
    "doctor": (0, lambda tmp: ("doctor",)),
    "doctor, json": (0, lambda tmp: ("doctor", "--format", "json")),
    "doctor, dirty environment": (2, lambda tmp: ("doctor", "--format", "json", *quarantine_lab(tmp)[:0])),
    "init": (0, lambda tmp: ("init", tmp / "new")),
    "init, in the way": (4, lambda tmp: ("init", write_passing_scenario(tmp).parent)),
    "new, no file": (4, lambda tmp: ("new", "x", "--fault", "kill", "--target", "count=1", "--slo", "up == 1 within 5s")),
    "test, no file": (4, lambda tmp: ("test",)),
    "rule": (0, lambda tmp: ("rule", "MC105")),
    "rule, unknown": (4, lambda tmp: ("rule", "MC999")),
    "mutate": (0, lambda tmp: ("mutate", make_results(tmp))),
    "mutate, nothing passed": (
        2,
        lambda tmp: ("mutate", make_results(tmp, text=scenario_file_text(scenario_text(objectives=TOO_STRICT_OBJECTIVE)))),
    ),
    "mutate, no run": (4, lambda tmp: ("mutate", tmp)),
    "shrink, what passed": (4, lambda tmp: ("shrink", make_results(tmp) / "runs/leader-killed/001", "--out", tmp / "small")),
    "shrink, no run": (2, lambda tmp: ("shrink", tmp, "--out", tmp / "small")),
    "shrink, nowhere to put it": (4, lambda tmp: ("shrink", tmp)),
    "history import": (0, lambda tmp: ("history", "import", make_results(tmp))),
    "history import, no results": (2, lambda tmp: ("history", "import", tmp)),
    "history import, nothing given": (4, lambda tmp: ("history", "import")),
    "history list": (0, lambda tmp: ("history", "list", *make_history_options(tmp))),
    "history list, none there": (2, lambda tmp: ("history", "list", "--history", tmp / "none")),
    "history list, no location": (4, lambda tmp: ("history", "list", "--history", "ftp://x")),
    "history show": (0, lambda tmp: ("history", "show", "latest", *make_history_options(tmp))),
    "history show, unknown": (4, lambda tmp: ("history", "show", "nonsense", *make_history_options(tmp))),
    "history trend": (0, lambda tmp: ("history", "trend", "leader-killed", *make_history_options(tmp))),
    "history trend, unknown": (4, lambda tmp: ("history", "trend", "nonsense", *make_history_options(tmp))),
    "history trend, no such objective": (
        4,
        lambda tmp: ("history", "trend", "leader-killed", "--objective", "x", *make_history_options(tmp)),
    ),
    "history compare": (0, lambda tmp: ("history", "compare", "latest", "version=1", *make_history_options(tmp))),
    "history compare, unknown": (4, lambda tmp: ("history", "compare", "latest", "version=2", *make_history_options(tmp))),
    "history push": (0, lambda tmp: ("history", "push", tmp / "share", *make_history_options(tmp))),
    "history push, no remote": (4, lambda tmp: ("history", "push", "ftp://x", *make_history_options(tmp))),
    "history push, no repository": (2, lambda tmp: ("history", "push", f"git:{tmp / 'none.git'}", *make_history_options(tmp))),
    "history pull": (0, lambda tmp: ("history", "pull", tmp / "share")),
    "history export": (0, lambda tmp: ("history", "export", tmp / "old", *make_history_options(tmp))),
    "history export, in the way": (4, lambda tmp: ("history", "export", tmp / "old", "x", *make_history_options(tmp))),
    "history prune": (0, lambda tmp: ("history", "prune", "--keep", "0s", *make_history_options(tmp))),
    "history prune, no duration": (4, lambda tmp: ("history", "prune", "--keep", "soon", *make_history_options(tmp))),
    "history rebuild": (0, lambda tmp: ("history", "rebuild", *make_history_options(tmp))),
    "history verify": (0, lambda tmp: ("history", "verify", *make_history_options(tmp))),
    "history verify, altered": (2, lambda tmp: ("history", "verify", *make_corrupt_history_options(tmp))),
    "history invalidate, unknown": (4, lambda tmp: ("history", "invalidate", "x", "--reason", "y", *make_history_options(tmp))),
    "history invalidate, no reason": (4, lambda tmp: ("history", "invalidate", "x", *make_history_options(tmp))),
    "history lease take": (0, lambda tmp: ("history", "lease", "take", "lab")),
    "history lease renew, lost": (
        2,
        lambda tmp: ("history", "lease", "renew", "lab", "--token", "9", *make_history_options(tmp)),
    ),
    "gate": (4, lambda tmp: ("gate",)),
    "gate check, no policy": (4, lambda tmp: ("gate", "check", "--subject", "commit=c")),
    "gate self-test, no policy": (4, lambda tmp: ("gate", "self-test")),
    "gate backtest, no policy": (4, lambda tmp: ("gate", "backtest")),
    "gate override, nothing given": (4, lambda tmp: ("gate", "override", "x", "y")),
    "gate log, no log": (4, lambda tmp: ("gate", "log")),
    "gate log, not there": (2, lambda tmp: ("gate", "log", "--log", tmp / "none")),
    "notify": (4, lambda tmp: ("notify",)),
    "notify send, nothing given": (4, lambda tmp: ("notify", "send", "--routes", write_unreachable_routes(tmp))),
    "notify send, no routes": (4, lambda tmp: ("notify", "send", make_results(tmp))),
    "notify send, nobody is to be told": (
        0,
        lambda tmp: ("notify", "send", make_results(tmp), "--routes", write_unreachable_routes(tmp)),
    ),
    "notify send, no results": (2, lambda tmp: ("notify", "send", tmp, "--routes", write_unreachable_routes(tmp))),
    "notify send, not delivered": (2, make_undeliverable_send_args),
    "notify send, no such invocation": (
        4,
        lambda tmp: ("notify", "send", "x", "--routes", write_unreachable_routes(tmp), *make_history_options(tmp)),
    ),
    "notify send, no such decision": (
        4,
        lambda tmp: ("notify", "send", "--decision", tmp / "x", "--routes", write_unreachable_routes(tmp)),
    ),
    "notify send, no wait": (
        4,
        lambda tmp: ("notify", "send", tmp, "--wait", "soon", "--routes", write_unreachable_routes(tmp)),
    ),
    "notify flush": (0, lambda tmp: ("notify", "flush", "--routes", write_unreachable_routes(tmp), *make_history_options(tmp))),
    "notify flush, not delivered": (
        2,
        lambda tmp: run_first_then(
            make_undeliverable_send_args(tmp), ("notify", "flush", *make_undeliverable_send_args(tmp)[3:])
        ),
    ),
    "notify flush, no history": (2, lambda tmp: ("notify", "flush", "--routes", write_unreachable_routes(tmp))),
    "notify status": (0, lambda tmp: ("notify", "status", *make_history_options(tmp))),
    "notify status, not delivered": (2, lambda tmp: run_first_then(make_undeliverable_send_args(tmp), ("notify", "status"))),
    "notify resolve, unknown": (4, lambda tmp: ("notify", "resolve", "x", "--sent", *make_history_options(tmp))),
    "notify resolve, nothing said": (4, lambda tmp: ("notify", "resolve", "x", *make_history_options(tmp))),
    "notify preview": (0, lambda tmp: ("notify", "preview", make_results(tmp), "--routes", write_unreachable_routes(tmp))),
    "notify preview, nothing given": (4, lambda tmp: ("notify", "preview", "--routes", write_unreachable_routes(tmp))),
    "notify init": (0, lambda tmp: ("notify", "init", tmp / "new")),
    "notify init, something in the way": (4, lambda tmp: run_first_then(("notify", "init", tmp), ("notify", "init", tmp))),
    "notify listen, no webhook": (4, lambda tmp: ("notify", "listen", "tickets", "--routes", write_unreachable_routes(tmp))),
    "notify test, unknown channel": (4, lambda tmp: ("notify", "test", "x", "--routes", write_unreachable_routes(tmp))),
    "notify test, not reached": (2, lambda tmp: ("notify", "test", "tickets", "--routes", write_unreachable_routes(tmp))),
    "notify watch, no policy": (4, lambda tmp: ("notify", "watch", "--routes", write_unreachable_routes(tmp))),
    "notify lint": (0, lambda tmp: ("notify", "lint", "--routes", write_unreachable_routes(tmp))),
    "notify lint, wrong": (4, lambda tmp: ("notify", "lint", "--routes", write_invalid_scenario(tmp))),
    "demo, out is not empty": (4, lambda tmp: ("demo", "--simulated", "--out", write_passing_scenario(tmp).parent)),
}


@pytest.mark.parametrize("case", EXIT_CODE_CASES)
def test_every_command_gives_its_exit_code(tmp_path: Path, case: str) -> None:
    """Each command line exits with the code in the table, and never with a traceback."""
    code, arguments = EXIT_CODE_CASES[case]
    ended = command(*arguments(tmp_path))
    assert ended.code == code, ended
    assert "Traceback" not in ended.out + ended.err
    assert code == 0 or (ended.out + ended.err).strip(), "whoever does not get a 0 is told why"


def test_simulated_demo_exits_with_0(tmp_path: Path) -> None:
    """The simulated demo exits with code 0 although one of its scenarios fails, because that failure is intended."""
    ended = command("demo", "--simulated", "--out", tmp_path / "results")
    assert ended.code == 0, ended.err
    assert "SIMULATED" in ended.err
    assert "exit 1" not in ended.out
    assert ended.out.splitlines()[-1].startswith("Next:")
    verdicts = {
        one["scenario"]: one["verdict"] for one in json.loads((tmp_path / "results" / "verdict.json").read_bytes())["scenarios"]
    }
    assert "fail" in verdicts.values()


def test_internal_error_exits_with_5(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, golden) -> None:
    """An uncaught exception gives exit code 5 and a short message with a hint. A traceback is printed only on request."""

    def broken(*_: object, **__: object) -> None:
        raise ZeroDivisionError("by design")

    monkeypatch.setattr("meshkit_chaos.run.execute.run_campaign", broken)
    ended = command("run", "--file", write_passing_scenario(tmp_path), "--out", tmp_path / "results")
    assert ended.code == 5
    assert ended.err == golden
    assert "Traceback" not in ended.err
    monkeypatch.setenv("MESHKIT_CHAOS_TRACEBACK", "1")
    assert "Traceback" in command("run", "--file", write_passing_scenario(tmp_path), "--out", tmp_path / "results").err


def test_traceback_contains_no_secret(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Trap 19: an internal error may quote a secret, so the traceback is redacted like the message."""

    def broken(*_: object, **__: object) -> None:
        add_redactor(lambda text: text.replace("hunter2-hunter2", "[secret TOKEN]"))
        raise ZeroDivisionError("Bearer hunter2-hunter2")

    monkeypatch.setenv("MESHKIT_CHAOS_TRACEBACK", "1")
    monkeypatch.setattr("meshkit_chaos.run.execute.run_campaign", broken)
    ended = command("run", "--file", write_passing_scenario(tmp_path), "--out", tmp_path / "results")
    assert "Traceback" in ended.err
    assert "[secret TOKEN]" in ended.err
    assert "hunter2" not in ended.err


def test_ctrl_c_outside_a_run_exits_with_2(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """An interrupt while no run is in progress ends the command and does not count as a pass."""

    def interrupted(*_: object, **__: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr("meshkit_chaos.run.execute.run_campaign", interrupted)
    assert command("run", "--file", write_passing_scenario(tmp_path), "--out", tmp_path / "results").code == 2


def test_process_exits_with_command_exit_code(tmp_path: Path) -> None:
    """The process exits with the code that the command returns."""
    words = ("run", "--file", write_failing_scenario(tmp_path), "--out", tmp_path / "results", "--format", "json")
    process = subprocess.run([sys.executable, "-m", "meshkit_chaos", *words], capture_output=True, check=False, timeout=300)
    assert process.returncode == 1, process.stderr
    assert json.loads(process.stdout)["verdict"] == "fail"


def test_every_command_is_in_the_table() -> None:
    """Each of the core commands exists and has a row in the exit code table."""
    known = set(app._COMMANDS)
    tested = {case.partition(",")[0].partition(" ")[0] for case in EXIT_CODE_CASES}
    mine = {"demo", "doctor", "lint", "schema", "plan", "run", "judge", "report", "recover", "env", "history"}
    assert mine <= known
    assert mine <= tested


def test_closed_pipe_causes_no_traceback(tmp_path: Path) -> None:
    """``meshkit-chaos schema | head -1`` prints no traceback."""
    process = subprocess.run(
        ["sh", "-c", f"{sys.executable} -m meshkit_chaos schema scenarios | head -c 1"],
        capture_output=True,
        check=False,
        timeout=300,
    )
    assert b"Traceback" not in process.stderr
    assert b"Exception ignored" not in process.stderr


def test_held_lease_exits_with_2(tmp_path: Path, own_state: Path, golden) -> None:
    """`env up` rejects an environment whose lease is held, with exit code 2."""
    folder = environment_folder("lab")
    take_lease(folder, holder="run 7")
    lab = write_scenario_files(tmp_path / "docs", environment=PROCESS_ENVIRONMENT).parent / "lab.yaml"
    ended: CommandOutcome = command("env", "up", lab, "--name", "lab")
    assert ended.code == 2
    assert ended.err == golden


PROCESS_ENVIRONMENT = ENVIRONMENT.replace("kind: simulated", "kind: process\ncommand: [sleep, '300']").replace(
    "simulated: {election: 1500ms, rejoin: 200ms}\n", ""
)


def raise_internal_error(*_: object, **__: object) -> None:
    """Simulate a bug in the function that this replaces."""
    raise ZeroDivisionError("by design")


def raise_keyboard_interrupt(*_: object, **__: object) -> None:
    raise KeyboardInterrupt


class StuckMesh(SimulatedEnvironment):
    """A simulated environment whose killed members cannot be restarted, so every run leaves it dirty."""

    def __init__(self, *given: Any, **named: Any) -> None:
        super().__init__(*given, **named, misbehaviour={"start": "raises"})


FAILURES_AFTER_RUNS = [
    ("report.files.render_html_report", raise_internal_error),
    ("report.files.junit_xml", raise_internal_error),
    ("report.files.encode_verdict", raise_internal_error),
    ("report.files.render_summary", raise_internal_error),
    ("report.files.build_run_report", raise_internal_error),
    ("report.files.format_verdict_table", raise_internal_error),
    ("report.files.read_results", raise_internal_error),
    ("report.files.read_results", raise_keyboard_interrupt),
    ("cli.running.run.print_verdict", raise_internal_error),
    ("run.campaign.judge", raise_internal_error),
    ("run.campaign.judge", raise_keyboard_interrupt),
    ("run.campaign.build_invocation_verdict", raise_internal_error),
    ("run.progress.ProgressReporter.on_verdict", raise_internal_error),
]


@pytest.mark.parametrize(("where", "bug"), FAILURES_AFTER_RUNS, ids=lambda it: it if isinstance(it, str) else it.__name__)
def test_dirty_environment_takes_precedence_over_internal_error(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, where: str, bug: Callable[..., None]
) -> None:
    """Whatever breaks after the runs, the command reports the dirty environment and exits with code 3."""
    monkeypatch.setattr("meshkit_chaos.environments.kinds.simulated.driver.SimulatedEnvironment", StuckMesh)
    monkeypatch.setattr(f"meshkit_chaos.{where}", bug)
    ended = command("run", "--file", write_passing_scenario(tmp_path), "--out", tmp_path / "results")
    assert ended.code == 3, ended
    assert "dirty" in ended.out + ended.err
    assert "there is nothing to recover" in " ".join((ended.out + ended.err).split()), "its members were torn down"
    assert "meshkit-chaos recover" not in ended.out + ended.err
    assert ("by design" in ended.err) is (bug is raise_internal_error)


@pytest.mark.parametrize(("where", "bug"), FAILURES_AFTER_RUNS, ids=lambda it: it if isinstance(it, str) else it.__name__)
@pytest.mark.parametrize("documents", [write_passing_scenario, write_failing_scenario])
def test_internal_error_takes_precedence_over_verdict(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, where: str, bug: Callable[..., None], documents: Callable[[Path], Path]
) -> None:
    """With a clean environment, a bug exits with 5 and an interrupt with 2, whether the scenario passed or failed."""
    monkeypatch.setattr(f"meshkit_chaos.{where}", bug)
    ended = command("run", "--file", documents(tmp_path), "--out", tmp_path / "results")
    assert ended.code == (5 if bug is raise_internal_error else 2), ended


@pytest.mark.parametrize("again", ["judge", "report"])
def test_dirty_records_exit_with_3_despite_internal_error(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, again: str) -> None:
    """If `judge` or `report` hits a bug, it still exits with 3 for dirty results, and with 5 for clean ones."""
    broken, clean = make_dirty_results(tmp_path / "broken"), make_results(tmp_path / "clean")
    run_of_it = broken / "runs" / "leader-killed" / "001"
    monkeypatch.setattr("meshkit_chaos.cli.results.judge_and_report.read_results", raise_internal_error)
    monkeypatch.setattr("meshkit_chaos.report.files.read_results", raise_internal_error)
    monkeypatch.setattr("meshkit_chaos.cli.results.judge_and_report.judge", raise_internal_error)
    assert command(again, broken).code == 3
    assert command(again, clean).code == 5
    if again == "judge":
        assert command(again, run_of_it).code == 3


def test_one_broken_report_does_not_prevent_others(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The verdict is printed and the other reports are written, but the command exits with code 5."""
    monkeypatch.setattr("meshkit_chaos.report.files.render_html_report", raise_internal_error)
    ended = command("run", "--file", write_passing_scenario(tmp_path), "--out", tmp_path / "results", "--format", "json")
    assert ended.code == 5
    assert ended.data["verdict"] == "pass"
    assert "by design" in ended.err
    names = {path.name for path in (tmp_path / "results").iterdir()}
    assert {"verdict.json", "junit.xml", "summary.md"} <= names
    assert "report.html" not in names


def test_demo_with_broken_report_exits_with_5(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Expected scenario results do not make up for an internal error."""
    monkeypatch.setattr("meshkit_chaos.report.files.render_html_report", raise_internal_error)
    assert command("demo", "--simulated", "--out", tmp_path / "results").code == 5
