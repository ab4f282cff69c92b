"""Tests with clusters that differ: no cluster compensates for another, and the decision names the cluster that it means."""

from __future__ import annotations

import pytest
from gate_worlds import NOW, SUBJECT, decided, history, one_run, overrides, policy, result
from msgspec import structs
from test_gate_comparing import FAST, POLICY, about, new, release

from meshkit_chaos.gate.backtest import run_backtest
from meshkit_chaos.gate.evidence_collection import MAX_FAILURES, gather_evidence
from meshkit_chaos.gate.policy_evaluation import decide
from meshkit_chaos.gate.policy_selftest import run_self_test
from meshkit_chaos.gate.scenario_strictness import Relaxation, RelaxedScenario
from meshkit_chaos.history.data_model import PastScenario

BOTH = "version: 1\nmatch: commit\nrequirements: [{id: all, scenarios: [leader-killed], clusters: [eu, us]}]\n"
COMPARING = policy((POLICY % "closed").replace("regression: on", "regression: on, clusters: [ap, eu, us]"))
SLOW = tuple(3 * ms for ms in FAST)
FOR_EU = """version: 1
overrides:
  - {id: slow, subject: {commit: c0ffee, cluster: eu}, scenario: leader-killed, objective: converge-one-leader,
     accept: {within: 9s}, reason: far, ticket: M-1, author: ann, approver: bo, created: "2026-11-20", expires: "2026-11-27"}
"""


def at(cluster: str, one: PastScenario, environment_class: str = "lab-1") -> PastScenario:
    subject, name = one.subject | {"cluster": cluster}, f"{one.invocation}-{cluster}"
    return structs.replace(one, subject=subject, invocation=name, environment_class=environment_class)


@pytest.mark.parametrize(("before", "code"), [(FAST, "regression"), (SLOW, "passed")])
def test_a_cluster_is_compared_with_its_own_past(before: tuple[int, ...], code: str) -> None:
    """A slow cluster is a regression only if it was faster before, however many results other clusters have added since."""
    others = [at(name, release("1.4", 12 + number / 1000)) for name in ("ap", "us") for number in range(101)]
    now = [at("eu", new(*SLOW)), at("ap", new(*FAST)), at("us", new(*FAST))]
    _, item = about(*now, *others, at("eu", release("1.4", 13, before)), rules=COMPARING)
    assert (item.code, "cluster eu: median" in item.sentence) == (code, code == "regression")
    assert sorted({one.level for one in item.comparisons}) == pytest.approx([0.05 / 12, 0.05 / 4])


def test_a_new_cluster_is_compared_together_with_the_others(golden) -> None:
    """A new cluster without a baseline does not close the gate, and the decision notes how it was compared."""
    now = [at(name, new(*FAST)) for name in ("ap", "eu", "us")]
    decision, item = about(*now, at("ap", release("1.4", 12)), at("us", release("1.4", 12)), rules=COMPARING)
    assert decision.open is True
    assert item.notes == golden


@pytest.mark.parametrize(
    ("before", "now", "code"), [(FAST, SLOW[:4], "regression"), (SLOW, SLOW * 3, "passed")], ids=["slower", "as ever"]
)
def test_each_class_is_compared_with_itself(before: tuple[int, ...], now: tuple[int, ...], code: str) -> None:
    """Each environment class is compared with its own baseline, whichever class ran last."""
    small = [at("eu", one, "small") for one in (new(*now), release("1.4", 12, before))]
    assert about(*small, at("us", new(*FAST)), at("us", release("1.4", 12)))[1].code == code


def test_all_clusters_that_failed_are_named(golden) -> None:
    """The reason names every failed cluster, so that the approver of an override knows its scope."""
    item = decided(history(at("eu", result("fail")), at("us", result("fail"))), policy(BOTH)).items[0]
    assert item.code == "failed"
    assert item.sentence == golden


def test_bad_nights_name_their_cluster() -> None:
    """If the build passed everywhere but earlier nights failed, the reason names the cluster of those nights."""
    past = history(at("eu", result("fail", hours=50, commit="old")), at("eu", result("pass")), at("us", result("pass")))
    assert "06:00Z in eu;" in decided(past, policy(BOTH + "failures: {at_most: 0, nights: 5}")).items[0].sentence


def test_a_pass_says_how_many_clusters_it_is_of(golden) -> None:
    """A passing item states how many clusters passed, not only the result of the last one."""
    item = decided(history(at("eu", result("pass")), at("us", result("pass"))), policy(BOTH)).items[0]
    assert item.code == "passed"
    assert item.sentence == golden


def test_an_override_for_one_cluster_accepts_no_failure_of_another(golden) -> None:
    """An override for one cluster does not cover another, and for a release to all clusters the rejection says what to do."""
    past, file = history(at("eu", result("fail")), at("us", result("fail"))), overrides(FOR_EU)
    decision = decided(past, policy(BOTH), file, structs.replace(SUBJECT, pairs=SUBJECT.pairs | {"cluster": "eu"}))
    assert (decision.exit_code, decision.overrides[0].refusal) == (1, "beyond")
    assert decided(past, policy(BOTH), file).overrides[0].sentence == golden


def test_a_backtest_decides_once_for_all_clusters_of_a_night() -> None:
    """A backtest makes one decision per night, so the first cluster is not blocked because the second had not run yet."""
    nights = [at(name, result("pass", hours=day + late)) for day in (0, 24) for name, late in (("eu", 2.1), ("us", 2))]
    found = run_backtest(history(*nights), policy(BOTH), since=None, before=None)
    assert [(one.subject["cluster"], one.decision.open) for one in found.replayed] == [("us", True), ("us", True)]


def test_a_nightly_is_expected_from_each_cluster_that_it_names(golden) -> None:
    """A cluster that missed tonight's run closes the gate, although yesterday's pass of the build is still fresh."""
    rules = policy(BOTH + 'nightly: {cron: "0 2 * * *", grace: 4h, clusters: [eu, us]}')
    decision = decided(history(at("eu", result("pass", hours=30)), at("us", result("pass"))), rules)
    assert decision.sentence == golden
    assert decided(history(at("eu", result("pass")), at("us", result("pass"))), rules).open
    tried = run_self_test(rules, now=NOW)
    assert (tried.control.open, tried.opened) == (True, ())


@pytest.mark.parametrize(("ms", "refusal"), [(8500, ""), (40_000, "beyond")])
def test_an_override_bounds_what_passed_by_a_raised_limit(ms: int, refusal: str) -> None:
    """An override of 9 s for the failed cluster also caps the time of a cluster that passed by raising its limit."""
    rules, file = policy(BOTH), overrides(FOR_EU.replace(", cluster: eu", ""))
    evidence = gather_evidence(history(at("eu", result("fail")), at("us", new(ms))), rules, SUBJECT, now=NOW)
    raised = RelaxedScenario(than="on main", easings=(Relaxation(sentence="5 s → 50 s", objective="converge-one-leader"),))
    decision = decide(
        rules, structs.replace(evidence, eased={"leader-killed": raised}), subject=SUBJECT, now=NOW, overrides=file
    )
    assert (decision.open, decision.overrides[0].refusal) == (not refusal, refusal)


def test_bad_nights_of_many_clusters_bury_no_failure_of_these_bytes() -> None:
    """A three-week-old failure of these binaries blocks, despite many failures of other builds and a passing retry."""
    other = (one_run("fail", binaries={"node-1": "bbb"}),)
    since = [at("us", result("fail", hours=50 + hour, commit="other", runs=other)) for hour in range(MAX_FAILURES)]
    past = history(
        at("eu", result("fail", hours=500, commit="old")), *since, at("eu", result("pass")), at("us", result("pass"))
    )
    assert decided(past, policy(BOTH.replace("commit", "digest"))).exit_code == 1


def test_another_cluster_is_not_the_last_good_of_one_that_proved_nothing() -> None:
    """For a cluster with an invalid result, the last good result is its own earlier pass, not another cluster's."""
    own = at("eu", result("pass", hours=30, commit="old")), at("eu", result("invalid", hours=3))
    item = decided(history(*own, at("us", result("pass"))), policy(BOTH)).items[0]
    assert item.last_good is not None
    assert item.last_good.invocation == own[0].invocation
