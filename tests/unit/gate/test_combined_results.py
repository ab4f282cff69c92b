"""Tests of decisions and advice that combine results from several branches, scenario ids, clusters and jobs."""

import re
import shlex
from itertools import pairwise

import pytest
from msgspec import structs

from meshkit_chaos.base.clock import format_iso
from meshkit_chaos.gate.backtest import run_backtest
from meshkit_chaos.gate.evidence.records import Records
from meshkit_chaos.gate.policy.required import DefinedScenario
from meshkit_chaos.history.model import RecordedScenarios, RunContext, RunDetails
from meshkit_chaos.scenario.loading import load_scenarios
from tests.support.gate.gate_builders import (
    HOUR,
    NOW,
    SECOND,
    SUBJECT,
    make_decision,
    make_history,
    make_overrides,
    make_policy,
    make_result,
    make_run,
)
from tests.support.gate.life_oracle import Scenario
from tests.support.gate.sample_project import SCENARIO, SCENARIOS

FILE = "chaos-scenarios.yaml"
CLUSTERS = "scenarios: ['*'], clusters: [eu, us]"
OVERRIDE = f"""version: 1
overrides:
  - {{id: o, scenario: old, objective: converge-one-leader, subject: {{commit: c0ffee}}, accept: {{within: 9s}}, reason: r,
     ticket: T-1, author: ann, approver: bo, created: "{format_iso(NOW - HOUR)}", expires: "{format_iso(NOW + HOUR)}"}}
"""


def scenario(name, limit):
    return load_scenarios((SCENARIOS + SCENARIO.format(one=Scenario(0, name, limit))).encode(), path=FILE).value.scenarios[0]


def result(verdict, hours, cluster="", name="a", *, commit="c0ffee", branch="main", **changes):
    labels = {"commit": commit, "branch": branch} | ({"cluster": cluster} if cluster else {})
    return make_result(verdict, hours=hours, scenario=name, subject=labels, **changes)


def policy(select="scenarios: [a]", match="commit", more=""):
    return make_policy(f"version: 1\nmatch: {match}\nrequirements: [{{id: all, {select}}}]\n{more}")


def check(rules, *results, limit=5, lax=(), subject=SUBJECT, overrides=None, environment=None, cause=""):
    """Decide as if main defined the scenario ``a``, which was ``old``. The results in ``lax`` ran with a higher limit."""
    required = scenario("a", limit)
    records = {
        one.invocation: RecordedScenarios(
            file=FILE,
            scenarios={one.scenario: scenario(one.scenario, 20 if one in lax else limit)},
            environments={one.scenario: environment} if environment else {},
        )
        for one in results
    }
    defined = DefinedScenario(scenario=required, file=FILE, commit="", was="old", where="on main")
    details = RunDetails(checks="fail", cause=cause)
    stored = (
        structs.replace(
            one,
            runs=tuple(structs.replace(run, details=details) if cause and run.verdict == "fail" else run for run in one.runs),
        )
        for one in results
    )
    return make_decision(make_history(*stored), rules, overrides, subject, records=Records(records.get), defined=(defined,))


@pytest.mark.parametrize(
    ("failure", "limit", "labels", "exit_code"),
    [
        ({}, 9, SUBJECT.pairs, 0),
        ({}, 9, {}, 1),
        ({"name": "old"}, 9, SUBJECT.pairs, 0),
        ({"runs": (make_run("fail", invalidated="noise"),)}, 9, SUBJECT.pairs, 0),
        ({}, 7, SUBJECT.pairs, 1),
        ({}, 9, {"commit": "other"}, 1),
        ({"branch": "main"}, 9, {}, 1),
        ({"runs": (make_run("fail", time=(SECOND, SECOND)),)}, 9, SUBJECT.pairs, 1),
    ],
)
def test_stricter_limit_of_another_commit_does_not_block_by_digest(failure, limit, labels, exit_code):
    """A time of 8 s, over a branch's limit of 5 s, blocks other commits only if it is over main's limit too."""
    failed = result("fail", 1, **{"commit": "other", "branch": "feature"} | failure)
    rules = policy(match="digest", more="failures: {at_most: 0, nights: 10}")
    subject = structs.replace(SUBJECT, pairs=labels)
    assert check(rules, result("pass", 2), failed, limit=limit, subject=subject).exit_code == exit_code


@pytest.mark.parametrize("select", [CLUSTERS, "scenarios: [old], clusters: [eu, us]", "scenarios: [a], runs: 2"])
def test_results_under_both_ids_of_a_scenario_are_combined(select):
    """A pass under the old id still counts after a run under the new id, unless it was less strict."""
    old, new = result("pass", 3, "eu", "old"), result("pass", 2, "us")
    assert check(policy(select), old, new).open
    slow = result("pass", 3, "eu", "old", runs=(make_run("pass", time=(8 * SECOND, 8 * SECOND)),))
    assert check(policy(select), slow, new, lax=[slow]).exit_code == 1


def test_override_under_the_old_id_survives_a_run_under_the_new_id():
    """The failure under the old id blocks the build, and its override still applies."""
    results = result("fail", 3, "eu", "old"), result("pass", 2, "us")
    assert check(policy(CLUSTERS), *results).exit_code == 1
    assert check(policy(CLUSTERS), *results, overrides=make_overrides(OVERRIDE)).open


def test_strict_run_in_another_class_does_not_hide_a_relaxed_cluster():
    """Only a result in the required environment class shows which limits a cluster passed."""
    lax = result("pass", 3, "eu", runs=(make_run("pass", time=(8 * SECOND, 8 * SECOND)),))
    other = result("pass", 2, "eu", environment_class="dev-1", runs=(make_run("pass", environment_class="dev-1"),))
    assert not check(policy(f"{CLUSTERS}, environment_class: lab-*"), lax, other, result("pass", 1, "us"), lax=[lax]).open


def spread_failure(hours, cluster):
    return result("fail", hours, cluster, commit="other", runs=(make_run("fail", moment=1, spread=SECOND, binaries={}),))


@pytest.mark.parametrize(
    ("results", "more"),
    [
        ([result("inconclusive", 2, "eu")], ""),
        ([result("pass", 2)], ""),
        ([result("pass", 50, "eu"), result("pass", 51, "us")], ""),
        ([result("pass", 2, "eu"), result("pass", 3, "us")], "runs: 3"),
        ([result("pass", 2, "eu"), result("pass", 3, "us"), spread_failure(30, "eu"), spread_failure(31, "us")], ""),
    ],
)
def test_one_round_of_advice_covers_every_cluster(results, more):
    """The gate suggests one run for each cluster, and opens once those have passed."""
    rules = policy(f"{CLUSTERS}, {more}")
    results = [*results, result("pass", 90, "eu", commit="other"), result("pass", 91, "us", commit="other")]
    (item,) = check(rules, *results).items
    lines = [line for line in item.commands if " run " in line and line in item.remedy and "--offset" not in line]
    assert len(lines) == 2
    for number, line in enumerate(lines):
        repeats = int(found[1]) if (found := re.search(r"--repeat (\d+)", line)) else 1
        runs = tuple(make_run("pass", one, moment=one + 1, spread=SECOND) for one in range(repeats))
        results.append(result("pass", 1 - number / 2, re.search(r"cluster=(\w+)", line)[1], runs=runs))
    assert check(rules, *results).open


def test_advice_for_a_failure_and_a_missing_night_names_every_cluster():
    """The cluster that never ran comes before the override, which must know every time that it has to accept."""
    rules = policy(CLUSTERS, more='nightly: {cron: "0 2 * * *", grace: 4h, clusters: [eu, us]}')
    failed, nightly = check(rules, result("fail", 20, "eu")).items
    assert [line.rpartition(" ")[2] for line in failed.commands] == ["cluster=us"]
    assert nightly.code == "nightly-missing"


@pytest.mark.parametrize(
    ("verdict", "time", "about", "reason"),
    [
        ("inconclusive", SECOND, "assumption", "the cause"),
        ("inconclusive", None, "assumption", "the cause"),
        ("invalid", SECOND, "assumption", "the cause"),
        ("fail", SECOND, "assumption", "the cause"),
        ("inconclusive", None, "objective", "not measured"),
    ],
)
def test_reason_is_the_check_that_did_not_pass(verdict, time, about, reason):
    """The gate quotes an objective only if that objective caused the verdict."""
    details = RunDetails(checks=verdict, cause="the cause") if about == "assumption" else RunDetails()
    ran = result(verdict, 2, runs=(make_run(verdict, time=(time, time), details=details),))
    assert check(policy(), ran).items[0].sentence.endswith(reason)


def with_binary(verdict, hours, name, digest):
    return result(verdict, hours, name=name, runs=(make_run(verdict, binaries={"node-1": digest}),))


@pytest.mark.parametrize(
    ("select", "match", "results", "opens"),
    [
        ("[a, b]", "commit", [result("pass", 3), result("pass", 2, name="b")], [True]),
        ("[a]", "commit", [result("inconclusive", 3), result("pass", 2)], [True]),
        ("[a]", "commit", [result("fail", 3), result("pass", 2)], [False]),
        ("[a, b]", "digest", [with_binary("pass", 3, "a", "aaa"), with_binary("pass", 2, "b", "bbb")], [True]),
        ("[a]", "digest", [with_binary("fail", 3, "a", "aaa"), with_binary("pass", 2, "a", "bbb")], [False, False]),
    ],
)
def test_backtest_decides_after_the_last_job_of_a_build(select, match, results, opens):
    """Shards and retries are one pipeline. Rebuilt binaries get their own decision, but keep their commit's failure."""
    found = run_backtest(make_history(*results), policy(f"scenarios: {select}", match), since=None)
    assert [one.decision.open for one in found.replayed] == opens


@pytest.mark.parametrize("match", ["commit", "digest"])
@pytest.mark.parametrize(
    ("failure", "named"),
    [
        (result("fail", 3, name="gone"), ["gone"]),
        (
            result("fail", 3, environment_class="dev-1", runs=(make_run("fail", environment_class="dev-1"),)),
            ["a"],
        ),
        (result("fail", 3, name="old"), []),
        (result("fail", 3, name="gone", commit="other", runs=(make_run("fail", binaries={"node-1": "bbb"}),)), []),
    ],
)
def test_note_names_failures_that_the_policy_does_not_select(match, failure, named):
    """The note lists only this build's failures, and only those that do not count."""
    subject = SUBJECT if match == "commit" else structs.replace(SUBJECT, pairs={})
    decision = check(policy("scenarios: [a], environment_class: lab-*", match), failure, result("pass", 2), subject=subject)
    assert re.findall(r"ignored a failure of (\w+)", str(decision.notes)) == named


CAUSE = "node-2 crashed"


@pytest.mark.parametrize("seconds", [1, 8])
@pytest.mark.parametrize("changes", [{}, {"invalidated": "noise"}])
def test_an_accepted_time_does_not_cover_another_failure_of_the_run(seconds, changes):
    """The gate names that failure, and suggests the kind of override that accepts it."""
    results = result("fail", 2, runs=(make_run("fail", time=(seconds * SECOND,) * 2, **changes),)), result("pass", 1)
    by_time = OVERRIDE.replace("scenario: old", "scenario: a")
    decision = check(policy(), *results, cause=CAUSE, overrides=make_overrides(by_time))
    (item,) = decision.items
    assert (decision.exit_code, CAUSE in item.sentence, "--failing-runs" in item.commands[0]) == (1, True, True)
    by_count = make_overrides(by_time.replace("within: 9s", "failing_runs: 1"))
    assert check(policy(), *results, cause=CAUSE, overrides=by_count).open
    assert check(policy(), *results, overrides=make_overrides(by_time)).open == (seconds == 8)


@pytest.mark.parametrize(("cause", "exit_code"), [("", 0), (CAUSE, 1)])
@pytest.mark.parametrize("match", ["digest", "commit"])
def test_a_higher_limit_does_not_cover_another_failure_of_the_run(cause, exit_code, match):
    """Another commit missed its limit of 5 s, with the same binaries or at a random offset. The limit is now 9 s."""
    runs = (make_run("fail", moment=1, spread=SECOND) if match == "commit" else make_run("fail"),)
    passed = make_run("pass")
    passed = structs.replace(passed, objectives=tuple(structs.replace(one, limit=9 * SECOND) for one in passed.objectives))
    results = result("pass", 1, runs=(passed,)), result("fail", 2, commit="other", runs=runs)
    assert check(policy(match=match), *results, limit=9, cause=cause).exit_code == exit_code


def run_with(verdict, hours, *variables, commit="other", nightly=False, built_from=""):
    options = tuple(word for one in variables for word in ("--var", one))
    found = result(verdict, hours, commit=commit, context=RunContext(options=options, built_from=built_from))
    found = structs.replace(found, runs=()) if verdict == "not-run" else found
    return structs.replace(found, subject=found.subject | ({"trigger": "nightly"} if nightly else {}))


@pytest.mark.parametrize(
    ("results", "variables"),
    [
        ([run_with("pass", 5, nightly=True), run_with("pass", 4, "delay=5"), run_with("pass", 3, "delay=6")], []),
        ([run_with("pass", 5), run_with("pass", 4, "delay=5")], []),
        ([run_with("pass", 5, "image=a", nightly=True), run_with("pass", 4, "image=b", "delay=5")], ["image=…"]),
        ([run_with("pass", 60, nightly=True), run_with("pass", 50, "delay=5", commit="c0ffee")], []),
        ([run_with("pass", 50, "image=b", commit="c0ffee", nightly=True)], ["image=b"]),
        ([run_with("pass", 5), run_with("not-run", 1, "etcd=typo", commit="c0ffee", nightly=True)], []),
    ],
)
def test_advice_repeats_neither_an_experiment_nor_a_mistake(results, variables):
    """It has only the variables of nightly runs, and neither another build's values nor ones that did not work."""
    (line,) = check(policy(), *results, subject=structs.replace(SUBJECT, digests=())).items[0].commands
    assert [value for option, value in pairwise(shlex.split(line)) if option == "--var"] == variables


@pytest.mark.parametrize("verdict", ["not-run", "invalid"])
@pytest.mark.parametrize("commit", ["c0ffee", "another"])
def test_advice_keeps_the_native_build_after_a_run_without_it(verdict, commit):
    """That run could not start, because its binary was missing."""
    results = run_with("pass", 5, built_from="mesh.yaml"), run_with(verdict, 1, commit=commit)
    (line,) = check(policy(), *results, subject=structs.replace(SUBJECT, digests=())).items[0].commands
    assert line.startswith("meshkit-chaos native build --env mesh.yaml")


@pytest.mark.parametrize(("earlier", "noted"), [("inconclusive", True), ("pass", False)])
def test_a_replaced_inconclusive_result_is_noted(earlier, noted):
    """The retry may have been lucky."""
    decision = check(policy(), result(earlier, 2), result("pass", 1))
    assert (decision.open, any("replaced" in note for note in decision.items[0].notes)) == (True, noted)
