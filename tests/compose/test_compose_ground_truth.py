"""The verdicts of runs on containers match the ground truth, also when the Docker Engine is slow."""

from pathlib import Path

import pytest

from tests.support.environments.compose.private_docker_engine import PrivateEngine, run_checked
from tests.support.environments.compose.slow_engine_proxy import slow_proxy
from tests.support.environments.compose.truth_compose import ComposeDirector, SlowEngine, compose_case_of
from tests.support.ground_truth.truth_cases import Case
from tests.support.ground_truth.truth_examples_setup import case, fault, outage, within
from tests.support.ground_truth.truth_laws import Result, Tally
from tests.support.ground_truth.truth_real import run_case

IN_ALL, AT_A_TIME = 48, 24
STAY = {"stay": "ok", "id": "stay", "during": "hold", "allowed": 0, "tolerate": 0.6}
DEFAULTS = {"settle": 0.5, "flaps": "counted", "disturbance": "required"}


def slow(anchor: str, direction: str, size: float, *, delay: float = 0, length: float = 2) -> tuple[SlowEngine]:
    return (SlowEngine(anchor=anchor, directions=(direction,), size=size, delay=delay, length=length),)


SLOW_LOOKUPS = case(  # each lookup takes longer than the probe's timeout, but leaves no gap between samples
    [fault("kill", hold=5)],
    STAY | {"allowed": 0.4, "tolerate": 0},
    troubles=slow("fault.injected", "response", 0.6, length=5),
    interval=0.8,
    timeout=0.5,
    keep_alive=False,
)
MISSED_LIMIT = case(
    [fault("pause", hold=4)],
    within("converge", 1, **DEFAULTS),
    outage(0, 0, 4),
    troubles=slow("fault.intended", "request", 0.3, length=1),
)
LATE_ACKNOWLEDGEMENT = case(
    [fault("pause", hold=3)], STAY, outage(0, 0, 1.3), troubles=slow("fault.intended", "response", 1.5, length=1.8)
)


def check(one: Case, folder: Path, engine: PrivateEngine, tally: Tally) -> Result | None:
    """Run a case and add it to the tally. It is confirmed if the Engine was slow and the oracle agrees with a verdict."""
    folder.mkdir(exist_ok=True)
    director = ComposeDirector(one, folder, engine)
    if (result := run_case(director)) is not None:
        tally.add(result)
        pairs = {(result.finding(name)["verdict"], expected.passes) for name, expected in result.expectations.items()}
        tally.counts["confirmed"] += bool(director.delayed and pairs & {("pass", True), ("fail", False)})
    return result


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("example", "verdicts"),
    [
        pytest.param(SLOW_LOOKUPS, {"pass"}, id="slow lookups"),
        pytest.param(MISSED_LIMIT, {"fail"}, id="missed limit"),
        pytest.param(LATE_ACKNOWLEDGEMENT, {"fail", "inconclusive"}, id="late acknowledgement", marks=pytest.mark.nightly),
    ],
)
def test_examples_get_the_right_verdict(tmp_path: Path, engine: PrivateEngine, example: Case, verdicts: set[str]) -> None:
    """A slow Engine causes no wrong verdict, and does not prevent a clear pass or fail."""
    result = check(example, tmp_path, engine, tally := Tally())
    output = (tmp_path / "output").read_text()
    assert not tally.wrong, output
    assert result.verdict["verdict"] in verdicts, output
    assert tally.counts["confirmed"] or "inconclusive" in verdicts, output


@pytest.mark.sample(1)
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("first", range(0, IN_ALL, AT_A_TIME))
def test_seeded_runs_have_no_wrong_verdict(tmp_path: Path, engine: PrivateEngine, first: int) -> None:
    """Enough runs must be decided too. About a third are on an overloaded machine, so the minimum is well below that."""
    tally = Tally()
    for seed in range(first, first + AT_A_TIME):
        check(compose_case_of(seed), tmp_path / str(seed), engine, tally)
    assert not tally.wrong, str(tally)
    assert tally.counts["confirmed"] >= AT_A_TIME / 8, str(tally)


def test_the_proxy_passes_hijacked_and_streaming_connections(engine: PrivateEngine) -> None:
    """``docker run`` attaches to the container and streams its exit status. ``tac`` prints only after its input has ended."""
    path = engine.folder / "slow.sock"
    with slow_proxy(path, engine.folder / "docker.sock", lambda _: 0.02):
        command = ("docker", f"--host=unix://{path}", "run", "--rm", "--interactive", "--network=none", "local/busybox")
        assert run_checked(*command, "busybox", "tac", input="a\nb\n") == "b\na\n"
