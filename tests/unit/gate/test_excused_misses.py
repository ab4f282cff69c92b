"""Tests that a miss which a busy machine excused is not cleared by a lucky rerun."""

import shlex
from itertools import pairwise
from pathlib import Path
from typing import Any, Final

import pytest
from msgspec import structs

from meshkit_chaos.gate.model import Decision
from meshkit_chaos.gate.overrides.model import Overrides
from meshkit_chaos.history.importing.values import to_history_values
from meshkit_chaos.history.model import PastObjective, PastRun, PastScenario, RunDetails
from meshkit_chaos.verdict.results import read_results
from tests.support.fake_machine import IDLE, Load
from tests.support.gate.gate_builders import (
    COMMIT_POLICY,
    NOW,
    SECOND,
    make_decision,
    make_history,
    make_overrides,
    make_policy,
    make_result,
    make_run,
)
from tests.support.run.staged_machine_load import ALWAYS, BY_OTHERS, LATE, NEVER, stage_load
from tests.support.run.virtual_runs import invoke

POLICY: Final = COMMIT_POLICY.decode()
OBJECTIVE: Final = "converge-one-leader"
OVERRIDE: Final = """version: 1
overrides:
  - {id: slow, subject: {commit: c0ffee}, scenario: leader-killed, objective: converge-one-leader, accept: {within: %s},
     reason: r, ticket: t, author: ann, approver: bo, created: "2026-11-24", expires: "2026-12-01"}
"""


def attempt(letter: str, number: int, prefix: str) -> PastRun:
    """Build a run: an excused miss (E), no evidence (U), or a pass on a busy (B) or quiet (Q) machine.

    A capital letter injects 3 s after the baseline, and a small one 4 s.
    """
    keys: dict[str, Any] = {"moment": (3 if letter.isupper() else 4) * SECOND, "spread": 10 * SECOND, "prefix": prefix}
    kind = letter.upper()
    keys["details"] = RunDetails(busy=kind != "Q", excused=(OBJECTIVE,) if kind == "E" else ())
    keys |= {"time": (6 * SECOND, 7 * SECOND)} if kind == "E" else {}
    return make_run("inconclusive" if kind in "EU" else "pass", number, outcome="completed", **keys)


def results(story: str) -> list[PastScenario]:
    """Build one result for each word, oldest first, with a run for each letter. A word that ends in a pass is a pass."""
    return [
        make_result(
            "pass" if word[-1].upper() in "BQ" else "inconclusive",
            hours=20 - index,
            runs=tuple(attempt(letter, number, f"R{index}-") for number, letter in enumerate(word, 1)),
        )
        for index, word in enumerate(story.split())
    ]


def decide(some: list[PastScenario], policy: str = POLICY, overrides: str = "") -> Decision:
    file = make_overrides(overrides) if overrides else Overrides()
    return make_decision(make_history(*some), make_policy(policy), file)


@pytest.mark.parametrize("story", ["E Q", "EQ", "E B B B", "EBBB", "E B U BB", "Q E q Q", "E e Q q", "U B", "UB", "UUB"])
def test_enough_passes_at_the_same_offset_clear_a_miss(story: str) -> None:
    """One quiet pass or three busy ones do, in any number of invocations. Missing evidence needs only one pass."""
    assert decide(results(story)).open


@pytest.mark.parametrize(
    ("story", "repeat"),
    [("E", "3"), ("E B", "2"), ("E B B", ""), ("E q", "3"), ("Q E", "3"), ("E B B E B", "2"), ("E e q", "3")],
)
def test_a_lucky_pass_does_not_clear_a_miss(story: str, repeat: str) -> None:
    """The gate is undecided, and suggests the runs at that offset that a busy machine still needs."""
    decision = decide(results(story))
    (item,) = decision.items
    assert (decision.exit_code, item.code) == (2, "inconclusive")
    words = shlex.split(item.commands[0])
    options = dict(pairwise(words))
    assert (options["--offset"], options.get("--repeat", "")) == ("3s", repeat)


@pytest.mark.parametrize(("load", "needed"), [(IDLE, 1), (BY_OTHERS, 3)])
def test_recorded_runs_carry_their_excuse_and_load_to_the_gate(tmp_path: Path, load: Load, needed: int) -> None:
    """A busy machine excuses the first run's miss. Each later invocation passes, under the given load."""
    stages = [
        stage_load(BY_OTHERS, spell=ALWAYS, bad=LATE),
        *(stage_load(load, spell=ALWAYS, bad=NEVER) for _ in range(needed)),
    ]
    some, codes = [], []
    for number, staged in enumerate(stages):
        invoke(tmp_path / str(number), staged=staged, retries=0)
        _, (result,) = to_history_values(read_results(tmp_path / str(number)))
        some.append(structs.replace(result, invocation=f"I{number}", at=NOW - 10 + number, subject={"commit": "c0ffee"}))
        codes.append(decide(some, f"{POLICY}simulated: accepted\n").exit_code)
    assert codes == [2] * needed + [0]


def test_a_pass_in_another_cluster_does_not_clear_a_miss() -> None:
    """The suggested command names the cluster of the miss."""
    clusters = zip(results("E B Q"), ("eu", "eu", "us"), strict=True)
    (item,) = decide([structs.replace(one, subject=one.subject | {"cluster": name}) for one, name in clusters]).items
    assert item.blocks
    assert "cluster=eu" in item.commands[0]


@pytest.mark.parametrize(("story", "invalidated"), [("E B", 0), ("E Q B", 1)])
def test_marking_a_run_as_invalid_does_not_clear_a_miss(story: str, invalidated: int) -> None:
    """An invalidated miss still counts, and an invalidated pass does not."""
    some = results(story)
    some[invalidated] = structs.replace(some[invalidated], runs=(structs.replace(some[invalidated].runs[0], invalidated="x"),))
    assert decide(some).exit_code == 2


@pytest.mark.parametrize("story", ["E", "E B"])
def test_an_override_accepts_the_measured_time(story: str) -> None:
    """The advice offers it, and a shorter time is not enough."""
    assert "--within 8.8s" in decide(results(story)).items[0].commands[-1]
    assert decide(results(story), overrides=OVERRIDE % "7s").open
    assert decide(results(story), overrides=OVERRIDE % "6s").exit_code == 2


@pytest.mark.parametrize(
    "policy",
    [
        POLICY.replace("]}", "], objectives: [always-one-at-most]}"),
        f"{POLICY}known_failures: [{{scenario: leader-killed, objective: {OBJECTIVE}, reason: slow}}]\n",
    ],
)
def test_a_miss_of_an_objective_that_cannot_block_is_ignored(policy: str) -> None:
    """That is so whether the requirement leaves the objective out, or it is a known failure."""
    (result,) = results("E")
    held = PastObjective(name="always-one-at-most", verdict="pass", sentence="")
    run = structs.replace(result.runs[0], objectives=(*result.runs[0].objectives, held))
    assert decide([structs.replace(result, runs=(run,), objectives=result.objectives | {held.name: "pass"})], policy).open


@pytest.mark.parametrize("story", ["UB", "EQ", "E"])
def test_undecided_attempts_of_earlier_builds_are_no_failing_night(story: str) -> None:
    """Neither ``failures`` nor the default rule for timing-dependent failures counts them."""
    earlier, own = results(f"{story} UB")
    earlier = structs.replace(earlier, subject=earlier.subject | {"commit": "0ld"})
    for policy in (POLICY, f"{POLICY}failures: {{at_most: 0, nights: 5}}\n"):
        assert decide([earlier, own], policy).open
