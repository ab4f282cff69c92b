"""Tests with clusters that differ: no cluster compensates for another, and the decision names the cluster that it means."""

import pytest
from msgspec import structs

from meshkit_chaos.gate.backtest import run_backtest
from meshkit_chaos.gate.evidence.sources import MAX_OLD_FAILURES
from meshkit_chaos.gate.selftest.checks import run_self_test
from meshkit_chaos.history.model import PastScenario
from tests.support.gate.gate_builders import (
    NOW,
    SUBJECT,
    make_decision,
    make_history,
    make_overrides,
    make_policy,
    make_result,
    make_run,
)
from tests.support.gate.regression_builders import FAST_MS, POLICY, candidate_result, compare_results, past_release

TWO_CLUSTER_POLICY = "version: 1\nmatch: commit\nrequirements: [{id: all, scenarios: [leader-killed], clusters: [eu, us]}]\n"
REGRESSION_POLICY = make_policy((POLICY % "closed").replace("regression: on", "regression: on, clusters: [ap, eu, us]"))
SLOW_MS = tuple(3 * ms for ms in FAST_MS)
EU_OVERRIDE = """version: 1
overrides:
  - {id: slow, subject: {commit: c0ffee, cluster: eu}, scenario: leader-killed, objective: converge-one-leader,
     accept: {within: 9s}, reason: far, ticket: M-1, author: ann, approver: bo, created: "2026-11-20", expires: "2026-11-27"}
"""


def in_cluster(cluster: str, one: PastScenario, environment_class: str = "lab-1") -> PastScenario:
    subject, name = one.subject | {"cluster": cluster}, f"{one.invocation}-{cluster}"
    return structs.replace(one, subject=subject, invocation=name, environment_class=environment_class)


@pytest.mark.parametrize(("before", "code"), [(FAST_MS, "regression"), (SLOW_MS, "passed")])
def test_a_cluster_is_compared_with_its_own_past(before: tuple[int, ...], code: str) -> None:
    """A slow cluster is a regression only if it was faster before, however many results other clusters have added since."""
    others = [in_cluster(name, past_release("1.4", 12 + number / 1000)) for name in ("ap", "us") for number in range(101)]
    now = [
        in_cluster("eu", candidate_result(*SLOW_MS)),
        in_cluster("ap", candidate_result(*FAST_MS)),
        in_cluster("us", candidate_result(*FAST_MS)),
    ]
    _, item = compare_results(*now, *others, in_cluster("eu", past_release("1.4", 13, before)), rules=REGRESSION_POLICY)
    assert (item.code, "cluster eu: median" in item.sentence) == (code, code == "regression")
    assert sorted({one.level for one in item.comparisons}) == pytest.approx([0.05 / 12, 0.05 / 4])


def test_a_new_cluster_is_compared_together_with_the_others(golden) -> None:
    """A new cluster without a baseline does not close the gate, and the decision notes how it was compared."""
    now = [in_cluster(name, candidate_result(*FAST_MS)) for name in ("ap", "eu", "us")]
    decision, item = compare_results(
        *now, in_cluster("ap", past_release("1.4", 12)), in_cluster("us", past_release("1.4", 12)), rules=REGRESSION_POLICY
    )
    assert decision.open is True
    assert item.notes == golden


@pytest.mark.parametrize(
    ("before", "now", "code"),
    [(FAST_MS, SLOW_MS[:4], "regression"), (SLOW_MS, SLOW_MS * 3, "passed")],
    ids=["slower", "as ever"],
)
def test_each_class_is_compared_with_itself(before: tuple[int, ...], now: tuple[int, ...], code: str) -> None:
    """Each environment class is compared with its own baseline, whichever class ran last."""
    small = [in_cluster("eu", one, "small") for one in (candidate_result(*now), past_release("1.4", 12, before))]
    assert (
        compare_results(*small, in_cluster("us", candidate_result(*FAST_MS)), in_cluster("us", past_release("1.4", 12)))[1].code
        == code
    )


def test_all_clusters_that_failed_are_named(golden) -> None:
    """The reason names every failed cluster, so that the approver of an override knows its scope."""
    item = make_decision(
        make_history(in_cluster("eu", make_result("fail")), in_cluster("us", make_result("fail"))),
        make_policy(TWO_CLUSTER_POLICY),
    ).items[0]
    assert item.code == "failed"
    assert item.sentence == golden


def test_failed_nights_name_their_cluster() -> None:
    """If the build passed everywhere but earlier nights failed, the reason names the cluster of those nights."""
    past = make_history(
        in_cluster("eu", make_result("fail", hours=50, commit="old")),
        in_cluster("eu", make_result("pass")),
        in_cluster("us", make_result("pass")),
    )
    assert (
        "06:00Z in eu;"
        in make_decision(past, make_policy(TWO_CLUSTER_POLICY + "failures: {at_most: 0, nights: 5}")).items[0].sentence
    )


def test_pass_reports_its_number_of_clusters(golden) -> None:
    """A passing item states how many clusters passed, not only the result of the last one."""
    item = make_decision(
        make_history(in_cluster("eu", make_result("pass")), in_cluster("us", make_result("pass"))),
        make_policy(TWO_CLUSTER_POLICY),
    ).items[0]
    assert item.code == "passed"
    assert item.sentence == golden


def test_an_override_for_one_cluster_accepts_no_failure_of_another(golden) -> None:
    """An override for one cluster does not cover another, and for a release to all clusters the rejection says what to do."""
    past, file = (
        make_history(in_cluster("eu", make_result("fail")), in_cluster("us", make_result("fail"))),
        make_overrides(EU_OVERRIDE),
    )
    decision = make_decision(
        past, make_policy(TWO_CLUSTER_POLICY), file, structs.replace(SUBJECT, pairs=SUBJECT.pairs | {"cluster": "eu"})
    )
    assert (decision.exit_code, decision.overrides[0].refusal) == (1, "beyond")
    assert make_decision(past, make_policy(TWO_CLUSTER_POLICY), file).overrides[0].sentence == golden


def test_a_backtest_decides_once_for_all_clusters_of_a_night() -> None:
    """A backtest makes one decision per night, so the first cluster is not blocked because the second had not run yet."""
    nights = [
        in_cluster(name, make_result("pass", hours=day + late)) for day in (0, 24) for name, late in (("eu", 2.1), ("us", 2))
    ]
    found = run_backtest(make_history(*nights), make_policy(TWO_CLUSTER_POLICY), since=None)
    assert [(one.subject["cluster"], one.decision.open) for one in found.replayed] == [("us", True), ("us", True)]


def test_nightly_run_is_required_from_each_listed_cluster(golden) -> None:
    """A cluster that missed tonight's run closes the gate, although yesterday's pass of the build is still fresh."""
    rules = make_policy(TWO_CLUSTER_POLICY + 'nightly: {cron: "0 2 * * *", grace: 4h, clusters: [eu, us]}')
    decision = make_decision(
        make_history(in_cluster("eu", make_result("pass", hours=30)), in_cluster("us", make_result("pass"))), rules
    )
    assert decision.sentence == golden
    assert make_decision(make_history(in_cluster("eu", make_result("pass")), in_cluster("us", make_result("pass"))), rules).open
    tried = run_self_test(rules, now=NOW)
    assert (tried.control.open, tried.opened) == (True, ())


def test_many_later_failures_do_not_hide_one_of_these_binaries() -> None:
    """A three-week-old failure of these binaries blocks, despite many failures of other builds and a passing retry."""
    other = (make_run("fail", binaries={"node-1": "bbb"}),)
    since = [
        in_cluster("us", make_result("fail", hours=50 + hour, commit="other", runs=other))
        for hour in range(5 * MAX_OLD_FAILURES)
    ]
    past = make_history(
        in_cluster("eu", make_result("fail", hours=500, commit="old")),
        *since,
        in_cluster("eu", make_result("pass")),
        in_cluster("us", make_result("pass")),
    )
    assert make_decision(past, make_policy(TWO_CLUSTER_POLICY.replace("commit", "digest"))).exit_code == 1


def test_last_good_result_comes_from_the_same_cluster() -> None:
    """For a cluster with an invalid result, the last good result is its own earlier pass, not another cluster's."""
    own = in_cluster("eu", make_result("pass", hours=30, commit="old")), in_cluster("eu", make_result("invalid", hours=3))
    item = make_decision(make_history(*own, in_cluster("us", make_result("pass"))), make_policy(TWO_CLUSTER_POLICY)).items[0]
    assert item.last_good is not None
    assert item.last_good.invocation == own[0].invocation
