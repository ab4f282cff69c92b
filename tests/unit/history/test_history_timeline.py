"""Tests that the gate, the notifications, the dashboard and ``bisect`` name the same last good and first bad commits."""

import re
from random import Random

import pytest

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.bisect.recorded_failures import find_recorded_failures
from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.answers import answer_default_branch
from meshkit_chaos.dashboard.latest import load_latest_results
from meshkit_chaos.dashboard.router import Site
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources
from meshkit_chaos.gate.evaluation import evaluate_gate
from meshkit_chaos.gate.evidence.sources import Sources
from meshkit_chaos.gate.overrides.model import Overrides
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.model import RunContext
from meshkit_chaos.history.timeline import find_streak, unknown_ancestry
from meshkit_chaos.notify.decisions.results import decide_notifications
from tests.support.gate.gate_builders import NOW, make_history, make_policy, make_result, make_run
from tests.support.notify.notification_simulator import make_routing
from tests.support.thoroughness import examples

SCENARIO = "leader-killed"


def commit(number):
    """Return the hash of a commit in a linear history."""
    return f"{number:02x}" * 20


def list_ancestors(name):
    return [commit(number) for number in range(99 if name == "HEAD" else int(name[:2], 16), 0, -1)]


def is_ancestor(name, other):
    return name < other


def result_of(verdict, number, *, hours, files=0, branch="main", edited=(), **changes):
    """Return a result of a commit. ``files`` is the earlier commit whose files it has, as after an empty commit."""
    system = {"settings": "s", "inputs": "i", "files": str(files or number), "programs": ""}
    return make_result(
        verdict,
        hours=hours,
        runs=(make_run(verdict, prefix=f"H{hours}"),),
        subject={"commit": commit(number), "branch": branch},
        context=RunContext(system=system, edited=edited),
        **changes,
    )


def make_results(random):
    """Return results, newest first, with reruns, empty commits, late runs of older commits and experiments. The last fails."""
    results, files, tip = [], {1: 1}, 1
    for hours in range(random.randint(3, 10), 0, -1):
        event = random.choice(("commit", "commit", "empty", "rerun", "older", "experiment")) if hours > 1 else "commit"
        if event in ("commit", "empty"):
            tip += 1
            files[tip] = files[tip - 1] if event == "empty" else tip
        number = random.randint(1, tip) if event == "older" else tip
        verdict = random.choice(("pass", "pass", "fail", "fail", "inconclusive")) if hours > 1 else "fail"
        branch, edited = random.choice(("main", "origin/main")), ("app.py",) * (event == "experiment")
        results.append(result_of(verdict, number, hours=hours, files=files[number], branch=branch, edited=edited))
    return results[::-1]


def open_dashboard(reader, policy=None):
    settings = DashboardSettings(project="mesh", policy=policy)
    return DataSources(reader=reader, settings=settings, clock=ManualClock(wall_ns=NOW), is_ancestor=is_ancestor)


def page_text(sources, path):
    return " ".join(re.sub(r"<[^>]*>", " ", Site(sources).page(path)).split())


@pytest.mark.parametrize("seed", range(examples(150)))
def test_every_reader_names_the_same_commits(seed):
    """Each answer is the start of the last good and the first bad commit's hashes."""
    results = make_results(Random(seed))
    reader, newest = make_history(*results), results[0]

    sources = Sources(reader, make_policy(), Subject(pairs=newest.subject), now=NOW)
    sources.is_ancestor = is_ancestor
    (item,) = evaluate_gate(sources, Overrides()).items
    expected = tuple(one.subject["commit"][:7] if one else "" for one in (item.last_good, item.first_bad))

    message = decide_notifications(
        reader.invocations()[0],
        [newest],
        history=reader,
        deliveries=(),
        routing=make_routing(),
        now=NOW,
        is_ancestor=is_ancestor,
    )[0].message
    facts = {fact.label: fact.value.partition(", ")[2][:7] for fact in message.facts}
    (row,) = answer_default_branch(open_dashboard(reader)).rows
    page = page_text(open_dashboard(reader), urls.scenario_page(SCENARIO))
    (failure,) = find_recorded_failures(
        reader, scenarios=[SCENARIO], environment_class="lab-1", branch=None, list_ancestors=list_ancestors
    )
    answers = {
        "notification": (facts["last good"], facts["first bad"]),
        "readiness": tuple(one.subject["commit"][:7] if one else "" for one in (row.item.last_good, row.item.first_bad)),
        "scenario page": re.search(r"First bad commit (\w{7}) (?:or earlier|last good (\w{7}))", page).groups("")[::-1],
        "bisect": (failure.good[:7], failure.bad[:7]),
    }
    assert answers == dict.fromkeys(answers, expected)


def test_a_pass_of_the_failed_system_ends_no_streak():
    """Commit 3 is empty, so its pass was luck."""
    runs = (("fail", 4, 4), ("pass", 3, 2), ("fail", 2, 2), ("pass", 1, 1))
    results = [result_of(verdict, number, hours=9 - number, files=files) for verdict, number, files in runs]
    streak = find_streak(results[0], results, unknown_ancestry)
    assert (streak.last_good, streak.first_bad, streak.length) == (results[3], results[2], 2)


def test_each_objective_has_its_own_streak():
    """The scenario already failed on commit 2, but met the objective ``b`` there."""
    first = result_of("fail", 2, hours=2, objectives={"a": "fail", "b": "pass"})
    second = result_of("fail", 3, hours=1, objectives={"a": "fail", "b": "fail"})
    assert find_streak(second, [first], is_ancestor, objective="a").first_bad == first
    assert find_streak(second, [first], is_ancestor, objective="b").last_good == first


@pytest.mark.parametrize(("files", "is_blocked"), [(1, True), (2, False)])
def test_readiness_keeps_a_failure_after_an_empty_commit(files, is_blocked):
    """The page, the badge and the gate agree on whether a pass of the next commit clears a failure."""
    reader = make_history(result_of("pass", 2, hours=1, files=files), result_of("fail", 1, hours=2))
    sources = open_dashboard(reader, make_policy())
    assert answer_default_branch(sources).decision.open != is_blocked
    assert ("Do not release" in page_text(sources, urls.READINESS)) == is_blocked
    assert load_latest_results(sources)[0].failed_on_commit == is_blocked
