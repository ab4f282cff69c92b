"""Tests for release readiness: the status of each module, waivers, and properties that must always hold."""

from __future__ import annotations

import itertools
import re
from collections.abc import Sequence
from typing import Any

import pytest
from gate_worlds import HOUR, NOW, decided, history, invocation, one_run, overrides, policy, result
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import json, structs

from meshkit_chaos.dashboard.gate.page import build_gate_page
from meshkit_chaos.dashboard.monitoring.badges import render_release_badge
from meshkit_chaos.dashboard.readiness.median_times import compare_median_times
from meshkit_chaos.dashboard.readiness.overridden_failures import NO_WAIVERS, Waiver, Waivers, find_waivers
from meshkit_chaos.dashboard.readiness.readiness_table import NO_MODULE, Readiness, RetiredCheck, build_readiness, never_retired
from meshkit_chaos.dashboard.readiness.release_status import NON_BLOCKING, STATUS_MEANINGS, WORST_FIRST, ScenarioStatus
from meshkit_chaos.dashboard.shared.releases import find_release_key, group_releases, make_branch_ranker, rank_all_equal
from meshkit_chaos.gate.audit_log import GENESIS_HASH, LogEntry, VerifiedLog, seal_entry
from meshkit_chaos.gate.overrides import Overrides
from meshkit_chaos.history.data_model import PastInvocation, PastObjective, PastScenario
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.history.result_summaries import summarise_as_cell
from meshkit_chaos.json_codec import encode
from meshkit_chaos.judge.verdict import VerdictName
from meshkit_chaos.slo import Duration
from thoroughness import examples

SECOND = 10**9
GRANTED = """version: 1
overrides:
  - {id: slower, subject: {commit: c0ffee}, scenario: leader-killed, objective: converge-one-leader, accept: {within: 9s},
     reason: on purpose, ticket: MESH-1, author: ann, approver: bo, created: 2026-11-20, expires: 2026-12-01}
"""


def told(
    results: Sequence[PastScenario],
    *,
    key: str = "version",
    given_waivers: Waivers = NO_WAIVERS,
    required: Sequence[str] = (),
    invocations: Sequence[PastInvocation] = (),
    retired: RetiredCheck = never_retired,
) -> Readiness:
    """Return the current readiness of a small history."""
    held = MemoryHistory([*invocations], results) if invocations else history(*results)
    newest = held.newest(60)
    return build_readiness(
        key,
        group_releases(newest, key=key),
        held.cells([one.invocation for one in newest]),
        held.known(),
        now=NOW,
        max_age=Duration.parse("36h"),
        page_path="index.html",
        waivers=given_waivers,
        required=required,
        rank=rank_all_equal if retired is never_retired else make_branch_ranker(None),
        retired=retired,
    )


def only(made: Readiness, column: int = 0) -> ScenarioStatus:
    return made.rows[0].cells[column].scenarios[0]


def of(version: str, commit: str, branch: str = "main") -> dict[str, str]:
    return {"version": version, "commit": commit, "branch": branch}


def test_what_blocks_names_both_commits_and_their_days() -> None:
    """The first bad and last good builds are identified by commit and day, not by the version that they share."""
    made = told(
        [
            result("fail", hours=2, subject=of("1.1", "cccccccccc")),
            result("fail", hours=26, subject=of("1.1", "bbbbbbbbbb")),
            result("pass", hours=50, subject=of("1.1", "aaaaaaaaaa")),
        ]
    )
    one = made.blocking[0]
    assert one.first_bad is not None
    assert one.last_good is not None
    assert (one.first_bad.build, one.first_bad.day, one.since) == ("bbbbbbb", "2026-11-24", "2026-11-24")
    assert (one.last_good.build, one.last_good.day, one.nights) == ("aaaaaaa", "2026-11-23", 2)


def test_a_lucky_pass_does_not_hide_how_often_it_fails(golden) -> None:
    """Failures before the last pass are reported next to the current streak, counting only the same branch."""
    verdicts: tuple[VerdictName, ...] = ("fail", "pass", "fail", "fail", "pass", "pass")
    held = [result(one, hours=2 + 24 * n, subject=of("1.1", f"c{n}")) for n, one in enumerate(verdicts)]
    elsewhere = result("fail", hours=30, subject=of("1.0", "ee", "release"))
    made = told([held[0], elsewhere, *held[1:]])
    assert made.blocking[0].nights == 1
    assert made.blocking[0].lately == golden
    assert told([held[0], held[1]]).blocking[0].lately == ""


def test_another_branch_is_not_where_it_was_good_last() -> None:
    """The first bad and last good builds come from the failure's own branch, if the scenario ever passed there."""
    made = told(
        [
            result("fail", hours=2, subject=of("1.1", "cc")),
            result("pass", hours=3, subject=of("1.0", "ee", "release")),
            result("fail", hours=26, subject=of("1.1", "bb")),
            result("pass", hours=50, subject=of("1.1", "aa")),
        ]
    )
    assert made.blocking[0].last_good is not None
    assert made.blocking[0].last_good.build == "aa"


def test_by_branch_a_failure_that_passed_there_is_a_regression() -> None:
    """By branch, only the branch's own history counts, and old passes are stale on every branch."""
    made = told(
        [
            result("fail", hours=2, subject=of("1.1", "cc"), scenario="turned"),
            result("pass", hours=20, subject=of("1.1", "bb"), scenario="turned"),
            result("pass", hours=300, subject=of("1.0", "aa", "release"), scenario="turned"),
        ],
        key="branch",
    )
    assert [cell.status for cell in made.rows[0].cells] == ["regressed", "stale"]


def test_a_module_that_the_policy_names_and_nobody_tests_is_missing(golden) -> None:
    """A module that the policy requires but no scenario tests is reported and blocks the release."""
    made = told([result("pass", modules=("leadership",))], required=("leadership", "gossip"))
    assert made.untested == ("gossip",)
    assert not made.ready
    assert made.sentence == golden


def test_a_scenario_that_was_retired_while_it_failed_keeps_nothing_back() -> None:
    """A failure stops blocking only if the branch is known to have removed the scenario, not if it merely did not run."""
    past = [result("fail", hours=30, scenario="old", subject=of("1", "b")), result("pass", hours=2, subject=of("1", "c"))]
    assert [one.scenario for one in told(past).blocking] == ["old"]
    made = told(past, retired=lambda scenario, branch: (scenario, branch) == ("old", "main"))
    assert (made.ready, made.blocking) == (True, ())


def test_a_module_in_two_spellings_has_one_row() -> None:
    """The row uses the policy's spelling and contains the scenarios of all spellings."""
    made = told(
        [result("pass", modules=("LEADERSHIP",)), result("pass", scenario="other", modules=("leadership",))],
        required=("Leadership",),
    )
    assert [(row.module, len(row.cells[0].scenarios)) for row in made.rows] == [("Leadership", 2)]


def test_a_scenario_without_a_module_has_a_row() -> None:
    """A scenario without a module still appears in the table."""
    assert [row.module for row in told([result("pass")]).rows] == [NO_MODULE]


def test_a_release_without_results_is_missing_everywhere(golden) -> None:
    """An invocation without results adds a column for its release, in which no cell passes."""
    good = result("pass", hours=20, subject=of("1.0", "aa"))
    empty = structs.replace(invocation([good]), invocation="lost", at=NOW - HOUR, subject=of("1.1", "bb"))
    made = told([good], invocations=[empty, invocation([good])])
    assert [cell.status for cell in made.rows[0].cells] == ["missing", "pass"]
    assert only(made).sentence == golden


def test_a_newer_night_that_left_nothing_hides_an_older_pass() -> None:
    """A result that was announced but never arrived is missing, even if the same release passed the night before."""
    good = result("pass", hours=20)
    lost = structs.replace(invocation([good]), invocation="lost", at=NOW - HOUR)
    assert only(told([good], invocations=[lost, invocation([good])])).status == "missing"


def test_a_release_is_compared_with_the_last_and_the_best(golden) -> None:
    """Medians are intervals. A release is significantly slower only if they do not overlap and there are enough results."""
    times = {"1.2": (2.3, 2.7), "1.1": (1.1, 1.3), "1.0": (0.9, 1.0)}
    found = only(told(_timed(times, each=6))).times
    assert found is not None
    assert found.slower
    assert found.sentence == golden
    other = only(told(_timed({**times, "1.2": (1.2, 2.0)}, each=6))).times
    assert other is not None
    assert not other.slower


@pytest.mark.parametrize("each", [1, 2, 3])
def test_few_results_never_make_a_release_slower(each: int) -> None:
    """A few slow results against a few fast ones can occur by chance, so they are not significant."""
    made = told(_timed({"1.2": (2.3, 2.7), "1.1": (1.1, 1.3)}, each=each))
    found = only(made).times
    assert found is not None
    assert not found.slower
    assert "surely" not in found.sentence
    assert made.rows[0].cells[0].slower == 0


def _timed(times: dict[str, tuple[float, float]], *, each: int) -> list[PastScenario]:
    """Return ``each`` passing results per release, newest release first."""
    return [
        result("pass", hours=2 + index * 30 + number, subject=of(version, version), runs=(one_run("pass", time=_ns(*time)),))
        for index, (version, time) in enumerate(times.items())
        for number in range(each)
    ]


def test_a_time_without_an_end_is_never_what_another_is_slower_than() -> None:
    """A previous release whose median has no upper bound cannot be shown to be faster."""
    ones = [summarise_as_cell(result("pass", runs=(one_run("pass", time=time),))) for time in ((5, 6), (4, None))]
    held = group_releases([invocation([result("pass", subject=of(name, name))]) for name in ("b", "a")], key="version")
    found = compare_median_times([[ones[0]], [ones[1]]], held, 0, level=1)
    assert found is not None
    assert found.before is not None
    assert found.before.words.startswith("more than")
    assert not found.slower


def _ns(lo: float, hi: float) -> tuple[int, int]:
    return round(lo * SECOND), round(hi * SECOND)


def test_many_scenarios_of_a_module_are_counted_and_some_are_listed() -> None:
    """A cell lists the twelve worst scenarios, and its summary counts the others that are equally bad."""
    results = [result("fail", scenario=f"s{number:02}", modules=("m",), invocation="I") for number in range(40)]
    ready = told(results)
    cell = ready.rows[0].cells[0]
    assert ready.listed == 12
    assert cell.sentence.endswith(", and 39 more")


def test_release_keys() -> None:
    """Releases are grouped by the preferred key, otherwise by version, otherwise by branch."""
    branch = invocation([result("pass", subject={"branch": "main"})])
    assert find_release_key([branch]) == "branch"
    assert find_release_key([branch, invocation([result("pass")])]) == "version"
    assert find_release_key([branch], preferred="train") == "train"


# Waivers


def chain_of(file: Overrides, *results: PastScenario, hours: float = 1, kind: str = "decision") -> VerifiedLog:
    """Return a gate log with one decision about the default build, based on these results."""
    body = json.decode(encode(decided(history(*results), file=file)))
    entry = LogEntry(seq=0, at=NOW - int(hours * HOUR), kind=kind, body=body, before=GENESIS_HASH)
    return VerifiedLog(entries=(seal_entry(entry),), problems=())


FAILED = result("fail")
FILE = overrides(GRANTED)


def test_a_waiver_shows_who_why_and_until_when() -> None:
    """A failure that the gate accepted is shown as waived, not as passed, and does not block the release."""
    made = told([FAILED], given_waivers=find_waivers(chain_of(FILE, FAILED), None, FILE, now=NOW))
    one = only(made)
    assert one.status == "waived"
    assert one.waiver is not None
    for words in ("ann", "bo", "on purpose", "MESH-1", "2026-12-01"):
        assert words in one.waiver.sentence
    assert not made.blocking
    assert "1 waived" in made.sentence


@pytest.mark.parametrize(
    ("change", "said"),
    [
        ({"expires": NOW - HOUR}, "has been edited since"),
        ({"reason": "something else"}, "has been edited since"),
        (None, "not in the overrides"),
    ],
)
def test_an_override_that_does_not_hold_any_more_waives_nothing(change: dict[str, Any] | None, said: str) -> None:
    """The failure stays a failure, and the page explains what happened to the override."""
    kept = () if change is None else (structs.replace(FILE.entries[0], **change),)
    found = find_waivers(chain_of(FILE, FAILED), None, structs.replace(FILE, entries=kept), now=NOW)
    one = only(told([FAILED], given_waivers=found))
    assert one.status == "fail"
    assert said in one.note


def test_a_revoked_override_waives_nothing() -> None:
    """A revoked override has no effect although a logged decision used it, and the gate page shows it as revoked."""
    revoked = structs.replace(FILE, revoked={FILE.entries[0].id: "cy: it loses writes"})
    one = only(told([FAILED], given_waivers=find_waivers(chain_of(FILE, FAILED), None, revoked, now=NOW)))
    assert (one.status, "cy" in one.note) == ("fail", True)
    page = build_gate_page(None, revoked, None, now=NOW, page_path="gate.html", known=set())
    assert [line.state for line in page.overrides] == ["revoked"]


def test_an_override_that_ended_waives_nothing() -> None:
    """An override has no effect a day after it expired."""
    late = FILE.entries[0].expires + 24 * HOUR
    found = find_waivers(chain_of(FILE, FAILED), None, FILE, now=late)
    assert not found.in_force
    assert "expired on 2026-12-01" in next(iter(found.ended.values()))


def test_a_refused_override_waives_nothing() -> None:
    """An override that the gate rejected has no effect, in the current decision or in the log."""
    loose = structs.replace(FILE, protected=False)
    decision = decided(history(FAILED), file=loose)
    assert find_waivers(chain_of(loose, FAILED), decision, loose, now=NOW) == Waivers()


def test_a_decision_of_now_that_refuses_outweighs_the_log() -> None:
    """A waiver ends if a worse result for the same build arrives after the gate accepted the first."""
    worse = result("fail", hours=1, runs=(one_run("fail", time=_ns(20, 21)),))
    decision = decided(history(FAILED, worse), file=FILE)
    assert not find_waivers(chain_of(FILE, FAILED), decision, FILE, now=NOW).in_force


def test_that_we_read_an_override_from_a_file_takes_nothing_from_the_gate() -> None:
    """A waiver holds if the dashboard reads from a local file the same override that the gate read from its
    protected branch.
    """
    here = structs.replace(FILE, protected=False)
    decision = decided(history(FAILED), file=here)
    assert find_waivers(chain_of(FILE, FAILED), decision, here, now=NOW).in_force


def test_a_log_that_was_changed_waives_nothing() -> None:
    """Even the intact lines of an altered log are ignored."""
    chain = structs.replace(chain_of(FILE, FAILED), problems=("line 2 was changed",))
    assert find_waivers(chain, None, FILE, now=NOW) == Waivers()


def test_a_waiver_does_not_speak_for_what_came_after_it() -> None:
    """A failure of the same build that arrived after the gate's decision is not waived."""
    later = result("fail", hours=0.5)
    one = only(told([FAILED, later], given_waivers=find_waivers(chain_of(FILE, FAILED), None, FILE, now=NOW)))
    assert one.status == "fail"


def test_a_waiver_is_for_one_build() -> None:
    """The same failure on another commit is not waived."""
    other = result("fail", hours=0.5, commit="beef")
    assert only(told([other], given_waivers=find_waivers(chain_of(FILE, FAILED), None, FILE, now=NOW))).status == "fail"


def test_the_newest_decision_about_a_build_counts() -> None:
    """A failure that was first accepted and later rejected is not waived."""
    once = chain_of(FILE, FAILED, hours=2).entries
    again = chain_of(structs.replace(FILE, protected=False), FAILED).entries
    assert not find_waivers(VerifiedLog(entries=(*once, *again), problems=()), None, FILE, now=NOW).in_force


def test_what_is_no_decision_waives_nothing() -> None:
    """Log entries that are not decisions, and malformed decisions, are skipped."""
    odd: list[dict[str, Any]] = [
        {},
        {"subject": 1},
        {"subject": {"commit": "c0ffee"}, "items": 3},
        {"subject": {"commit": "c"}, "items": [7]},
        {"subject": {"commit": "c"}, "items": [{"scenario": "s", "code": "waived", "overrides": 5}]},
    ]
    entries = tuple(LogEntry(seq=0, at=0, kind="decision", body=body, before="") for body in odd)
    assert find_waivers(VerifiedLog(entries=entries, problems=()), None, FILE, now=NOW) == Waivers()
    assert find_waivers(chain_of(FILE, FAILED, kind="note"), None, FILE, now=NOW) == Waivers()


def test_a_release_with_a_waiver_is_not_green_on_its_badge() -> None:
    """The badge says ready and counts the waivers, but is not green. An untested module is also shown on the badge."""
    ready = told([FAILED], given_waivers=find_waivers(chain_of(FILE, FAILED), None, FILE, now=NOW))
    assert "ready, 1 waived" in render_release_badge(ready)
    good = told([result("pass", modules=("m",))])
    colours = [re.findall('fill="(#[0-9a-f]{6})"', render_release_badge(one))[1] for one in (ready, good)]
    assert colours[0] != colours[1]
    assert "1 module untested" in render_release_badge(told([result("pass", modules=("m",))], required=("gossip",)))


# Properties

VERDICTS: tuple[VerdictName, ...] = ("pass", "fail", "inconclusive", "invalid", "not-run")


@st.composite
def pasts(draw: st.DrawFn) -> list[PastScenario]:
    """Generate up to six nightly results of one scenario, across two releases and a few builds."""
    rows = draw(st.lists(st.tuples(st.sampled_from(VERDICTS), st.sampled_from("ab"), st.sampled_from("12")), max_size=6))
    return [
        result(verdict, hours=2 + 9 * night, subject=of(version, commit + version), invocation=f"I{night}", modules=("m",))
        for night, (verdict, commit, version) in enumerate(rows)
    ]


def standings(results: Sequence[PastScenario], whole: Sequence[PastScenario], given_waivers: Waivers) -> dict[str, str]:
    """Return the status of each release. The invocations come from ``whole``, and all announce the scenario."""
    nights = [invocation([one], "leader-killed") for one in whole]
    made = told(results, invocations=nights, given_waivers=given_waivers)
    return {name: row.cells[index].status for row in made.rows for index, (name, _) in enumerate(made.releases)}


def waived_all(*, decided_hours: float) -> Waivers:
    one = Waiver(id="w", who="", why="", accepts="", ticket="", until="", decided=NOW - int(decided_hours * HOUR))
    return Waivers(in_force={(a + b, "leader-killed"): one for a, b in itertools.product("ab", "12")})


@settings(max_examples=examples(80), deadline=None)
@given(pasts(), st.booleans(), st.integers(0, 5))
def test_losing_a_result_never_makes_a_release_good(whole: list[PastScenario], waive: bool, lost: int) -> None:
    """Losing an announced result turns no cell green, if that result is the newest or is not a failure."""
    if lost >= len(whole) or len(whole) < 2:
        return
    given_waivers = waived_all(decided_hours=0) if waive else NO_WAIVERS
    gone = whole[lost]
    newest = next(one for one in whole if one.subject["version"] == gone.subject["version"])
    if gone.verdict == "fail" and gone is not newest:
        return
    before = standings(whole, whole, given_waivers)
    after = standings([one for one in whole if one is not gone], whole, given_waivers)
    for name, standing in after.items():
        assert standing != "pass" or before[name] == "pass", name
        assert standing not in NON_BLOCKING or before[name] in NON_BLOCKING, name


@settings(max_examples=examples(80), deadline=None)
@given(pasts(), st.integers(0, 30))
def test_a_waiver_never_makes_a_pass_and_only_touches_what_did_not_pass(whole: list[PastScenario], hours: int) -> None:
    """A waiver leaves a cell unchanged, or marks it as waived if it was failed or undecided."""
    bare = standings(whole, whole, NO_WAIVERS)
    for name, standing in standings(whole, whole, waived_all(decided_hours=hours)).items():
        assert standing == bare[name] or (standing == "waived" and bare[name] in ("regressed", "fail", "undecided"))


@settings(max_examples=examples(80), deadline=None)
@given(pasts(), st.integers(0, 5), st.sampled_from(VERDICTS[1:]))
def test_a_worse_result_never_makes_a_cell_good(whole: list[PastScenario], which: int, worse: VerdictName) -> None:
    """Changing a pass to any other verdict never makes a cell pass."""
    if which >= len(whole) or whole[which].verdict != "pass":
        return
    changed = [structs.replace(one, verdict=worse) if one is whole[which] else one for one in whole]
    before, after = standings(whole, whole, NO_WAIVERS), standings(changed, whole, NO_WAIVERS)
    for name, standing in after.items():
        assert standing != "pass" or before[name] == "pass"


@settings(max_examples=examples(80), deadline=None)
@given(pasts())
def test_green_needs_a_pass_of_that_release(whole: list[PastScenario]) -> None:
    """A cell passes only if its release has a pass of its own, and a module has the status of its worst scenario."""
    made = told(whole) if whole else None
    for index, (name, _) in enumerate(made.releases if made else ()):
        for row in made.rows if made else ():
            cell = row.cells[index]
            worst = min((one.status for one in cell.scenarios), key=WORST_FIRST.index)
            assert cell.status == worst
            assert cell.status != "pass" or any(one.verdict == "pass" and one.subject["version"] == name for one in whole)
            assert made is None or index or made.good == all(one.status in NON_BLOCKING for one in cell.scenarios)


def test_a_policy_names_its_modules() -> None:
    """Globs in a policy require no module, because they only match modules that exist."""
    from meshkit_chaos.dashboard.readiness.readiness_table import required_modules  # noqa: PLC0415  # only here

    rules = policy(
        'version: 1\nmatch: commit\nrequirements: [{id: a, modules: [leadership, "sh*"]}]\nexercised_within: {gossip: 7d}\n'
    )
    assert required_modules(rules) == ("gossip", "leadership")


def test_what_a_pass_means_is_true_of_every_column(golden) -> None:
    """An old release that passed stays green, so the legend must not claim that the pass is recent."""
    old = result("pass", hours=24 * 60, subject=of("1.0", "a"), modules=("m",))
    made = told([result("pass", hours=2, subject=of("1.1", "b"), modules=("m",)), old])
    assert [cell.status for cell in made.rows[0].cells] == ["pass", "pass"]
    assert STATUS_MEANINGS["pass"] == golden


def only_watching(**more: Any) -> PastScenario:
    """Return a passing result of a scenario that injected no fault."""
    stays = PastObjective(name="stay-one-leader", verdict="pass", sentence="it stayed good")
    return result("pass", runs=(structs.replace(one_run("pass"), faults=(), objectives=(stays,)),), **more)


def test_a_module_that_was_only_watched_is_not_ready(golden) -> None:
    """A pass without faults does not show that a module tolerates faults. Next to a fault scenario, it does not block."""
    quiet = only_watching(scenario="by-itself", modules=("leadership",), invocation="I")
    made = told([quiet])
    assert (made.ready, made.watched) == (False, ("leadership",))
    assert made.sentence == golden
    assert made.rows[0].cells[0].status == "missing"
    assert "1 module untested" in render_release_badge(made)
    both = told([quiet, result("pass", modules=("leadership",), invocation="I")])
    assert (both.ready, both.watched) == (True, ())


def test_a_quiet_scenario_without_a_module_keeps_nothing_back() -> None:
    """A fault-free scenario without a module does not block a release, but cannot make it ready on its own."""
    quiet = only_watching(scenario="by-itself", invocation="I")
    assert told([quiet, result("pass", modules=("leadership",), invocation="I")]).ready
    assert not told([quiet]).ready
