"""Tests of the retention rules on plain values: which invocations are pruned, which are kept, and why."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st
from meshkit_chaos.history.retention_rules import BaselineRetention, RetentionRules, decide_retention
from test_history_reading import past_invocations

from meshkit_chaos.history.data_model import PastInvocation, PastScenario
from meshkit_chaos.judge.verdict_and_finding_types import VerdictName
from meshkit_chaos.slo import Duration

DAY = 86_400 * 10**9
NOW = 1000 * DAY
RULES = RetentionRules(keep=Duration(90 * DAY), keep_failing=Duration(365 * DAY), keep_last=2)
Pair = tuple[PastInvocation, PastScenario]


def past_result(name: str, days: int, verdict: VerdictName = "pass", subject: dict[str, str] | None = None) -> Pair:
    """Build an invocation with one scenario that ran ``days`` days ago."""
    at, about = NOW - days * DAY, subject or {}
    invocation = PastInvocation(
        invocation=name, at=at, subject=about, verdict=verdict, environment="clean", sentence="", tool="", file_digest="",
        announced=("s",),
    )  # fmt: skip
    scenario = PastScenario(
        invocation=name, scenario="s", title="", verdict=verdict, sentence="", at=at, subject=about, environment="clean",
        environment_class="lab",
    )  # fmt: skip
    return invocation, scenario


def retention_reasons(pasts: list[Pair], rules: RetentionRules = RULES) -> dict[str, str]:
    """Return why each expired invocation is kept, by id. An empty reason means that it is pruned."""
    newest = sorted(pasts, key=lambda pair: -pair[0].at)
    decisions = decide_retention([one for one, _ in newest], [one for _, one in newest], rules, now=NOW)
    return {fate.invocation.invocation: fate.kept for fate in decisions}


def test_recent_passes_and_older_failures_are_kept() -> None:
    """Passes are pruned after 90 days, and all other verdicts after a year."""
    pasts = [past_result(f"new-{day}", day) for day in (1, 2, 3)]
    pasts += [
        past_result("pass", 91),
        past_result("fail", 91, "fail"),
        past_result("old fail", 366, "fail"),
        past_result("invalid", 300, "invalid"),
    ]
    assert retention_reasons(pasts) == {"pass": "", "old fail": ""}


def test_last_passing_result_is_kept() -> None:
    """The last passing result, which the gate reports as last good, is kept at any age, with that reason."""
    pasts = [past_result(f"bad-{day}", day, "fail") for day in (1, 2, 3)] + [
        past_result("good", 500),
        past_result("older good", 501),
    ]
    assert retention_reasons(pasts) == {"good": "the last passing result of s", "older good": ""}


def test_newest_results_of_a_scenario_are_kept() -> None:
    """A scenario that rarely runs keeps its newest results."""
    assert retention_reasons([past_result("a", 500), past_result("b", 600), past_result("c", 700)]) == {
        "a": "one of the last 2 results of s",
        "b": "one of the last 2 results of s",
        "c": "",
    }


def test_results_with_a_listed_subject_are_kept() -> None:
    """``keep_subjects`` keeps the releases that baselines are made of."""
    rules = RetentionRules(
        keep=RULES.keep, keep_failing=RULES.keep_failing, keep_last=0, keep_subjects={"version": "", "branch": "main"}
    )
    pasts = [
        past_result("newer", 1),
        past_result("release", 500, subject={"version": "1"}),
        past_result("other", 500, subject={"branch": "x"}),
    ]
    assert retention_reasons(pasts, rules) == {"release": "its subject has version=1", "other": ""}


def test_baseline_runs_are_kept(golden) -> None:
    """Exactly the runs of a current or future baseline are kept at any age. Inconclusive runs are not part of a baseline."""
    frozen = BaselineRetention(subject={"branch": "main"}, before=NOW - 450 * DAY, newest=2)
    rules = RetentionRules(keep=RULES.keep, keep_failing=RULES.keep, keep_last=0, compared=frozen)
    main = {"branch": "main"}
    pasts = [past_result("newest", 1), past_result("later", 400, subject=main), past_result("x", 500, subject={"branch": "x"})]
    pasts += [past_result(f"base-{day}", day, subject=main) for day in (500, 510, 520)]
    pasts += [past_result("nothing", 501, "inconclusive", subject=main), past_result("bad", 505, "fail", subject=main)]
    reasons = retention_reasons(pasts, rules)
    assert {name for name, why in reasons.items() if why} == {"base-500", "bad"}
    assert reasons["bad"] == golden


@given(past_invocations(), st.integers(0, 3), st.integers(0, 6))
def test_every_scenario_keeps_its_last_good_result(
    pasts: list[tuple[PastInvocation, tuple[PastScenario, ...]]], last: int, age: int
) -> None:
    """For any rules and history, the newest valid pass of each scenario and environment class is kept."""
    invocations = sorted((one for one, _ in pasts), key=lambda one: (one.at, one.invocation), reverse=True)
    order = [one.invocation for one in invocations]
    results = sorted((one for _, scenarios in pasts for one in scenarios), key=lambda one: order.index(one.invocation))
    rules = RetentionRules(keep=Duration(age), keep_failing=Duration(age), keep_last=last)
    gone = {fate.invocation.invocation for fate in decide_retention(invocations, results, rules, now=10) if not fate.kept}
    good: dict[tuple[str, str], str] = {}
    for one in results:
        if one.verdict == "pass" and one.counts:
            good.setdefault((one.scenario, one.environment_class), one.invocation)
    assert not gone & set(good.values())


def test_each_cluster_keeps_its_own_last_results() -> None:
    """Each cluster keeps its newest results and its last pass, but a cluster name that was used only once keeps nothing."""
    pasts = [past_result(f"us-{day}", day, subject={"cluster": "us"}) for day in (1, 2)]
    pasts += [past_result(f"bad-{day}", day, "fail", {"cluster": "eu"}) for day in (3, 400)]
    pasts += [past_result("good", 500, subject={"cluster": "eu"}), past_result("once", 501, subject={"cluster": "kind-7"})]
    assert retention_reasons(pasts) == {
        "bad-400": "one of the last 2 results of s in eu",
        "good": "the last passing result of s in eu",
        "once": "",
    }


def test_the_baseline_of_each_compared_cluster_stays(golden) -> None:
    """A cluster's baseline is kept, although other clusters have newer results."""
    compared = BaselineRetention(subject={}, before=NOW - 450 * DAY, newest=1, clusters={"eu": 1})
    rules = RetentionRules(keep=RULES.keep, keep_failing=RULES.keep, keep_last=0, compared=compared)
    days = ((1, "eu"), (500, "us"), (501, "eu"), (502, "eu"))
    kept = retention_reasons([past_result(str(day), day, subject={"cluster": name}) for day, name in days], rules)
    assert kept["502"] == ""
    assert kept["501"] == golden
