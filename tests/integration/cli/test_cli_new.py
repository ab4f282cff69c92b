"""Tests for ``new``, which appends a scenario and verified tests while preserving the existing text."""

import subprocess
from pathlib import Path

import pytest

from tests.support.run.in_process_cli import CommandOutcome, command

KILL_LEADER_OPTIONS = ("--fault", "kill", "--target", "role=leader")
ONE_LEADER_SLO = "sum(etcd_server_is_leader) == 1 within 5s"


@pytest.fixture(autouse=True)
def first_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Every test begins with what ``init`` writes."""
    monkeypatch.chdir(tmp_path)
    assert command("init", "--simulated").code == 0
    return tmp_path


def read_utf8(name: str) -> str:
    return Path(name).read_text("utf-8")


def run_new_command(name: str, *more: str) -> CommandOutcome:
    return command("new", name, *more)


def test_a_new_scenario_is_green(tmp_path: Path, golden) -> None:
    """Afterwards the files pass lint, all scenario tests pass, and one of them makes the new objective fail."""
    before, tests_before = read_utf8("chaos-scenarios.yaml"), read_utf8("chaos-scenarios.test.yaml")
    ended = run_new_command("leader-kill", *KILL_LEADER_OPTIONS, "--slo", ONE_LEADER_SLO, "--hold", "6s")
    assert ended.code == 0, ended.err
    assert read_utf8("chaos-scenarios.yaml").startswith(before)
    assert read_utf8("chaos-scenarios.test.yaml").startswith(tests_before)
    assert "promql" not in read_utf8("chaos-scenarios.yaml").removeprefix(before), "the indicator that is there is used again"
    assert command("lint").out == ""
    tested = command("test", "--strict")
    assert tested.code == 0, tested.out
    assert tested.out == golden


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    "more",
    [
        ("--fault", "pause", "--target", "role=leader", "--slo", "one-leader within 4s of the revert"),
        ("--fault", "kill", "--target", "count=1", "--target", "not_role=leader", "--slo", "writes during hold"),
        (
            "--fault",
            "kill",
            "--target",
            "count=2",
            "--slo",
            "one-leader within 8s of the revert",
            "--slo",
            "writes within 9s of the revert",
            "--hold",
            "4s",
        ),
        (
            *("--fault", "latency", "--with", "delay=100ms", "--with", "way=both", "--target", "role=leader"),
            *("--slo", "one-leader within 4s of the revert"),
        ),
        ("--fault", "restart", "--target", "names=node-1", "--slo", "one-leader within 5s"),
        ("--fault", "kill", "--target", "share=20%", "--slo", "one-leader within 5s", "--title", 'Say: "hello"'),
    ],
)
def test_tests_are_generated_for_every_kind_of_scenario(more: tuple[str, ...]) -> None:
    """For any fault and objective, a passing and a failing simulated behaviour are generated, and all tests pass."""
    ended = run_new_command("another", *more)
    assert ended.code == 0, ended.err
    assert "could not generate a test" not in ended.err
    assert command("lint").out == ""
    assert command("test", "--strict").code == 0


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    "slo",
    [
        "max(my_lag_seconds) <= 0.5 within 4s",
        'sum(my_shards{state="ok"}) == 12 during hold',
        "sum(rate(my_errors_total[1s])) <= 1 within 4s",
        "sum(my_ok) / sum(my_all) > 0.9 within 3s",
        "sum(is_coordinator) == 1 within 5s",
        "sum(my_node) >= 3 within 6s",
        'sum(etcd_server_is_leader{job="mesh"}) == 1 within 5s',
        "sum(my_free) between 3 and 5 within 4s",
        "sum(my_lost) < 1 within 4s",
        "sum(my_state) != 3 within 4s",
    ],
)
def test_generated_tests_define_custom_metrics(slo: str) -> None:
    """For metrics that the simulation does not export, the generated tests define the series and cover both verdicts."""
    environment = Path("simulated-mesh.yaml")
    environment.write_text(
        "\n".join(line for line in environment.read_text("utf-8").splitlines() if "names:" not in line) + "\n", encoding="utf-8"
    )
    ended = run_new_command("mine", *KILL_LEADER_OPTIONS, "--slo", slo)
    assert ended.code == 0, ended.err
    assert "could not generate a test" not in ended.err, ended.err
    assert "series:" in read_utf8("chaos-scenarios.test.yaml")
    tested = command("test", "--strict")
    assert tested.code == 0, tested.out


def test_comments_and_order_stay(tmp_path: Path) -> None:
    """Comments, blank lines and keys after the scenarios stay in place."""
    file = Path("chaos-scenarios.yaml")
    written = read_utf8("chaos-scenarios.yaml")
    head, _, rest = written.partition("defaults:")
    defaults, _, tail = rest.partition("\nindicators:")
    moved = head + "# what is measured\nindicators:" + tail + "\n# for all of them\ndefaults:" + defaults
    file.write_text(moved, encoding="utf-8")
    assert command("lint").out == ""
    ended = run_new_command("leader-kill", *KILL_LEADER_OPTIONS, "--slo", "max(up) == 1 within 5s")
    assert ended.code == 0, ended.err
    diff = subprocess.run(["diff", "-", file], input=moved, capture_output=True, text=True, check=False).stdout
    assert diff
    assert not [line for line in diff.splitlines() if line.startswith("<")]
    assert read_utf8("chaos-scenarios.yaml").endswith("# for all of them\ndefaults:" + defaults)
    assert command("lint").code == 0


def test_missing_defaults_and_test_file_are_created(tmp_path: Path) -> None:
    """Without a default, the scenario gets its own steady state. Without a test file, one is created."""
    Path("only.yaml").write_text(
        "version: 1\nenvironment: simulated-mesh.yaml\n"
        "indicators:\n  writes: {promql: max(etcd_server_has_leader), good: '== 1'}\n"
        "# the list\nscenarios:\n- id: one\n  title: x\n  steady_state: {for: 1s, indicators: [writes]}\n"
        "  steps: [{fault: kill, target: {role: leader}, hold: 1s}]\n  objectives: [{converge: writes, within: 5s}]\n",
        encoding="utf-8",
    )
    ended = run_new_command("two", *KILL_LEADER_OPTIONS, "--slo", ONE_LEADER_SLO, "--file", "only.yaml")
    assert ended.code == 0, ended.err
    assert "- id: two\n" in read_utf8("only.yaml")
    assert "\n  steady_state: {for: 2s, indicators: [etcd-server-is-leader]}\n  spread: 10s  # " in read_utf8("only.yaml")
    assert read_utf8("only.test.yaml").startswith("version: 1\nscenarios: only.yaml\n")
    assert command("test", "only.test.yaml").code == 0


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (("leader-killed", *KILL_LEADER_OPTIONS, "--slo", ONE_LEADER_SLO), "a scenario 'leader-killed' already"),
        (("Leader", *KILL_LEADER_OPTIONS, "--slo", ONE_LEADER_SLO), "not a valid id"),
        (("x", "--fault", "kil", "--target", "role=leader", "--slo", ONE_LEADER_SLO), "did you mean 'kill'"),
        (("x", "--fault", "kill", "--target", "rol=leader", "--slo", ONE_LEADER_SLO), "did you mean 'role'"),
        (("x", "--fault", "kill", "--target", "role=leeder", "--slo", ONE_LEADER_SLO), "did you mean leader?"),
        (("x", *KILL_LEADER_OPTIONS, "--slo", "one-leder within 5s"), "did you mean the indicator 'one-leader'"),
        (("x", *KILL_LEADER_OPTIONS, "--slo", "sum(a == 1 within 5s"), "cannot be read"),
        (("x", *KILL_LEADER_OPTIONS, "--slo", "one-leader"), "expected 'QUERY THRESHOLD within DURATION'"),
        (("x", *KILL_LEADER_OPTIONS, "--slo", "one-leader within 5s", "--hold", "4"), "--hold"),
        (("x", *KILL_LEADER_OPTIONS, "--slo", "one-leader within 100ms"), "MC107"),
        (
            ("x", *KILL_LEADER_OPTIONS, "--slo", "sum(etcd_server_is_leadr) == 1 within 5s"),
            "did you mean etcd_server_is_leader?",
        ),
        (("x", *KILL_LEADER_OPTIONS, "--slo", ONE_LEADER_SLO, "--file", "none.yaml"), "meshkit-chaos init"),
    ],
)
def test_invalid_arguments_change_no_file(arguments: tuple[str, ...], said: str) -> None:
    """An invalid argument exits with code 4 and a hint, and both files stay unchanged."""
    before = read_utf8("chaos-scenarios.yaml"), read_utf8("chaos-scenarios.test.yaml")
    ended = run_new_command(*arguments)
    assert ended.code == 4, ended
    assert said in ended.err
    assert (read_utf8("chaos-scenarios.yaml"), read_utf8("chaos-scenarios.test.yaml")) == before


def test_flow_style_list_stays_flow_style() -> None:
    """In a flow-style list, the new scenario is appended on the same line."""
    file = Path("flow.yaml")
    file.write_text(
        "version: 1\nenvironment: simulated-mesh.yaml\nindicators: {a: {promql: max(up), good: '== 1'}}\nscenarios: [{id: one, "
        "title: x, steady_state: {for: 1s, indicators: [a]}, steps: [{fault: kill, target: {role: leader}, hold: 1s}], "
        "objectives: [{converge: a, within: 5s}]}]\n",
        encoding="utf-8",
    )
    before = read_utf8("flow.yaml")
    assert run_new_command("two", *KILL_LEADER_OPTIONS, "--slo", "a within 5s", "--file", "flow.yaml").code == 0
    assert read_utf8("flow.yaml").startswith(before.removesuffix("]\n") + ', {"id": "two"')


def test_objective_without_failing_test_is_reported() -> None:
    """The scenario is added, with a note that one objective still lacks a test that makes it fail."""
    ended = run_new_command(
        "guarded", *KILL_LEADER_OPTIONS, "--slo", "one-leader during baseline", "--slo", "one-leader within 5s"
    )
    assert ended.code == 0, ended
    assert "could not generate a test" in ended.err
    assert command("test").code == 0
    assert command("test", "--strict").code == 1


def test_scenario_that_cannot_pass_is_reported_with_the_reason() -> None:
    """Without a quorum, writes recover only after the revert, which shows no convergence."""
    ended = run_new_command("no-quorum", "--fault", "kill", "--target", "count=2", "--slo", "writes within 9s", "--hold", "4s")
    assert ended.code == 0, ended
    assert "not before the fault was reverted" in ended.err


def test_baseline_only_objective_is_rejected(golden) -> None:
    """Such a scenario would pass whatever the fault did, so nothing is written."""
    before = Path("chaos-scenarios.yaml").read_bytes()
    ended = run_new_command("guarded", *KILL_LEADER_OPTIONS, "--slo", "one-leader during baseline")
    assert ended.code == 4, ended
    assert ended.err == golden
    assert Path("chaos-scenarios.yaml").read_bytes() == before


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("slos", "hold"),
    [
        (["one-leader within 6s"], "7s"),
        (["one-leader within 2s"], "4s"),
        (["one-leader within 5s", "writes within 8s"], "9s"),
        (["one-leader within 9s of the revert"], "4s"),
    ],
)
def test_the_default_hold_outlasts_every_converge_limit(slos: list[str], hold: str) -> None:
    """Otherwise a system without failover would pass, because the revert restarts the leader within the limit."""
    before = read_utf8("chaos-scenarios.yaml")
    ended = run_new_command("leader-kill", *KILL_LEADER_OPTIONS, *(word for slo in slos for word in ("--slo", slo)))
    assert ended.code == 0, ended.err
    assert f"hold: {hold}}}" in read_utf8("chaos-scenarios.yaml").removeprefix(before)
