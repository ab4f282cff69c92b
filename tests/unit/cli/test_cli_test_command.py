"""Tests for the ``test`` command: its exit codes and its text, JSON and JUnit output."""

import signal
import xml.etree.ElementTree as ET
from pathlib import Path

import pytest

from meshkit_chaos.environments.kinds.simulated.scripted import ScriptedEnvironment
from tests.support.cli.scenario_test_files import first_files, write_test_file
from tests.support.run.in_process_cli import command

__all__ = ["first_files"]  # fixtures


TESTS = """version: 1
scenarios: chaos-scenarios.yaml
tests:
  - {scenario: leader-killed, world: {leader back after: 3s}, expect: pass}
  - {scenario: leader-killed, name: too <late>, world: {leader back after: 9s}, expect: EXPECTED}
"""


def test_passing_tests_exit_with_0(golden) -> None:
    """If every test has its expected result, the exit code is 0 and each test has a line."""
    write_test_file(TESTS)
    ended = command("test")
    assert ended.code == 0, ended
    assert ended.out == golden


def test_failing_test_exits_with_1_and_gives_reason() -> None:
    """A failing test shows its line, the expected result and the actual one."""
    write_test_file(TESTS, expected="{verdict: pass, environment: dirty}")
    ended = command("test")
    assert ended.code == 1
    assert "✗ leader-killed  too <late>" in ended.out
    assert "line 5: expected pass, got fail: one-leader " in ended.out
    assert "line 5: expected environment dirty, got clean" in ended.out


def test_objectives_that_no_test_makes_fail_are_reported(golden) -> None:
    """An objective that fails in no test is listed, and with --strict that is a failure."""
    write_test_file(
        TESTS.replace("  - {scenario: leader-killed, name", "  - {scenario: leader-killed, world: {}, expect: pass}\n#")
    )
    ended = command("test")
    assert ended.code == 0
    assert ended.out == golden
    assert "! leader-killed  converge-one-leader" in ended.out
    strict = command("test", "--strict")
    assert strict.code == 1
    assert "✗ leader-killed  converge-one-leader" in strict.out


def test_json_holds_everything() -> None:
    """The JSON has the expected and the actual result of each test."""
    write_test_file(TESTS, expected="pass")
    ended = command("test", "--format", "json")
    data = ended.data
    assert (ended.code, data["ok"], data["schema"], data["file"]) == (1, False, 1, "chaos-scenarios.test.yaml")
    assert [(test["name"], test["line"], test["ok"]) for test in data["tests"]] == [
        ("{leader back after: 3s}", 4, True),
        ("too <late>", 5, False),
    ]
    assert data["tests"][1]["expected"] == {"verdict": "pass"}
    assert data["tests"][1]["seen"]["objectives"]["converge-one-leader"] == "fail"
    assert {found["objective"] for found in data["never_failed"]} == {"converge-one-leader", "converge-writes"}


def test_junit_has_a_case_for_each_test(tmp_path: Path) -> None:
    """The JUnit file has a case per test, the reason for each failure, and the objectives that no test makes fail."""
    write_test_file(TESTS, expected="pass")
    assert command("test", "--strict", "--junit", "results.xml").code == 1
    root = ET.parse("results.xml").getroot()
    cases = {case.get("name"): case for case in root.iter("testcase")}
    assert cases["{leader back after: 3s}"].find("failure") is None
    failure = cases["too <late>"].find("failure")
    assert failure is not None
    assert "expected pass, got fail" in str(failure.get("message"))
    assert cases["converge-writes"].find("failure") is not None
    assert (root.get("tests"), root.get("failures")) == ("4", "3")
    assert command("test", "--junit", "no/such/folder.xml").code == 4


def test_several_files_are_tested_in_order() -> None:
    """Two files give two results, and the worse one determines the exit code."""
    write_test_file(TESTS)
    Path("b.test.yaml").write_text(TESTS.replace("EXPECTED", "pass"), encoding="utf-8")
    ended = command("test", "chaos-scenarios.test.yaml", "b.test.yaml", "--format", "json")
    assert ended.code == 1
    assert [one["ok"] for one in ended.data] == [True, False]


def test_invalid_file_exits_with_4_and_lists_all_problems(golden) -> None:
    """All errors are reported at once with their positions, and nothing is run."""
    write_test_file(TESTS.replace("leader back after: 3s", "leader bak after: 3s").replace("name: too", "nam: too"))
    ended = command("test")
    assert ended.code == 4
    assert ended.out == ""
    assert ended.err == golden
    assert "chaos-scenarios.test.yaml:5:31" in ended.err


def test_unknown_references_exit_with_4(golden) -> None:
    """An unknown scenario or objective is an error in the file, with a suggestion for the closest name."""
    write_test_file(
        TESTS.replace("scenario: leader-killed, name", "scenario: leader-kiled, name"), expected="{objectives: {x: fail}}"
    )
    ended = command("test")
    assert ended.code == 4
    assert ended.err == golden


def test_scenario_file_errors_are_reported_too() -> None:
    """Errors in the scenario file itself are reported with their lines."""
    file = Path("chaos-scenarios.yaml")
    file.write_text(file.read_text("utf-8").replace("rollback:", "roolback:"), encoding="utf-8")
    ended = command("test")
    assert ended.code == 4
    assert "chaos-scenarios.yaml:11:3: error: unknown key 'roolback'" in ended.err


@pytest.mark.parametrize("named", ["none.test.yaml", "chaos-scenarios.yaml", "."])
def test_missing_or_wrong_test_file_exits_with_4(named: str) -> None:
    """A path that does not exist or is not a test file is a usage error."""
    assert command("test", named).code == 4


def test_no_command_is_ever_run(tmp_path: Path) -> None:
    """A probe or role check that uses a command is simulated, not executed."""
    environment = Path("simulated-mesh.yaml")
    text = environment.read_text("utf-8")
    roles = text.index("roles:")
    environment.write_text(
        text[:roles] + "roles:\n  leader: {command: [touch, ran-role]}\n" + text[text.index("metrics:") :], encoding="utf-8"
    )
    file = Path("chaos-scenarios.yaml")
    scenarios = file.read_text("utf-8")
    start, end = scenarios.index("      http:\n"), scenarios.index("      every: 400ms")
    probed = scenarios[:start] + "      command: [touch, ran-probe]\n" + scenarios[end:].replace("every: 400ms", "every: 1s")
    file.write_text(probed.replace("{for: 2s", "{for: 5s"), encoding="utf-8")
    write_test_file(TESTS)
    assert command("test").code == 0
    assert not list(tmp_path.rglob("ran-*"))


def test_lint_checks_test_files() -> None:
    """Lint checks a test file against its scenarios, and by default includes the one next to them."""
    write_test_file(TESTS.replace("leader-killed, name", "leader-kiled, name"))
    assert command("lint", "chaos-scenarios.test.yaml").code == 4
    ended = command("lint")
    assert ended.code == 4
    assert "unknown scenario 'leader-kiled'" in ended.out


def test_schema_of_test_files_is_printed() -> None:
    """`schema tests` prints the schema of test files, for use in editors."""
    ended = command("schema", "tests")
    assert ended.code == 0
    assert ended.data["title"] == "meshkit-chaos tests"
    assert "World" in ended.data["definitions"]


def test_ctrl_c_ends_all_tests_and_blames_none(monkeypatch: pytest.MonkeyPatch) -> None:
    """Ctrl-C stops the whole command, and is not reported as a failure of the test that was running."""
    deploy = ScriptedEnvironment.deploy

    async def interrupted(environment: ScriptedEnvironment) -> object:
        signal.raise_signal(signal.SIGINT)
        return await deploy(environment)

    monkeypatch.setattr(ScriptedEnvironment, "deploy", interrupted)
    write_test_file(TESTS)
    before = signal.signal(signal.SIGINT, signal.default_int_handler)  # a test suite in the background ignores SIGINT
    try:
        ended = command("test")
    finally:
        signal.signal(signal.SIGINT, before)
    assert (ended.code, ended.out) == (2, "")
