"""Tests for release readiness: the status of each module, waivers, and properties that must always hold."""

from __future__ import annotations

import itertools
import re
from collections.abc import Sequence
from typing import Any

import pytest
from gate_builders import (
    HOUR,
    NOW,
    make_decision,
    make_history,
    make_invocation,
    make_overrides,
    make_policy,
    make_result,
    make_run,
)
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import json, structs

from meshkit_chaos.dashboard.gate.page import build_gate_page
from meshkit_chaos.dashboard.monitoring.badges import render_release_badge
from meshkit_chaos.dashboard.release_readiness.median_recovery_comparison import compare_median_times
from meshkit_chaos.dashboard.release_readiness.overridden_failures import NO_WAIVERS, Waiver, Waivers, find_waivers
from meshkit_chaos.dashboard.release_readiness.per_scenario_status import (
    NON_BLOCKING,
    STATUS_MEANINGS,
    WORST_FIRST,
    ScenarioStatus,
)
from meshkit_chaos.dashboard.release_readiness.readiness_table import (
    NO_MODULE,
    Readiness,
    RetiredCheck,
    build_readiness,
    never_retired,
)
from meshkit_chaos.gate.audit_log import GENESIS_HASH, LogEntry, VerifiedLog, seal_entry
from meshkit_chaos.gate.override_data_model import Overrides
from meshkit_chaos.history.data_model import PastInvocation, PastObjective, PastScenario
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.history.overview_table_cells import summarise_as_cell
from meshkit_chaos.json_codec import encode
from meshkit_chaos.judge.verdict_and_finding_types import VerdictName
from meshkit_chaos.slo import Duration
from meshkit_chaos.trends.release_grouping import find_release_key, group_releases, make_branch_ranker, rank_all_equal
from thoroughness import examples

SECOND = 10**9
OVERRIDES_YAML = """version: 1
overrides:
  - {id: slower, subject: {commit: c0ffee}, scenario: leader-killed, objective: converge-one-leader, accept: {within: 9s},
     reason: on purpose, ticket: MESH-1, author: ann, approver: bo, created: 2026-11-20, expires: 2026-12-01}
"""


def compute_readiness(
    results: Sequence[PastScenario],
    *,
    key: str = "version",
    given_waivers: Waivers = NO_WAIVERS,
    required: Sequence[str] = (),
    invocations: Sequence[PastInvocation] = (),
    retired: RetiredCheck = never_retired,
) -> Readiness:
    """Return the current readiness of a small history."""
    held = MemoryHistory([*invocations], results) if invocations else make_history(*results)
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


def get_first_status(made: Readiness, column: int = 0) -> ScenarioStatus:
    return made.rows[0].cells[column].scenarios[0]


def make_subject(version: str, commit: str, branch: str = "main") -> dict[str, str]:
    return {"version": version, "commit": commit, "branch": branch}


def test_blocker_names_first_bad_and_last_good_commit() -> None:
    """The first bad and last good builds are identified by commit and day, not by the version that they share."""
    made = compute_readiness(
        [
            make_result("fail", hours=2, subject=make_subject("1.1", "cccccccccc")),
            make_result("fail", hours=26, subject=make_subject("1.1", "bbbbbbbbbb")),
            make_result("pass", hours=50, subject=make_subject("1.1", "aaaaaaaaaa")),
        ]
    )
    one = made.blocking[0]
    assert one.first_bad is not None
    assert one.last_good is not None
    assert (one.first_bad.build, one.first_bad.day, one.since) == ("bbbbbbb", "2026-11-24", "2026-11-24")
    assert (one.last_good.build, one.last_good.day, one.nights) == ("aaaaaaa", "2026-11-23", 2)


def test_lucky_pass_does_not_hide_earlier_failures(golden) -> None:
    """Failures before the last pass are reported next to the current streak, counting only the same branch."""
    verdicts: tuple[VerdictName, ...] = ("fail", "pass", "fail", "fail", "pass", "pass")
    held = [make_result(one, hours=2 + 24 * n, subject=make_subject("1.1", f"c{n}")) for n, one in enumerate(verdicts)]
    elsewhere = make_result("fail", hours=30, subject=make_subject("1.0", "ee", "release"))
    made = compute_readiness([held[0], elsewhere, *held[1:]])
    assert made.blocking[0].nights == 1
    assert made.blocking[0].lately == golden
    assert compute_readiness([held[0], held[1]]).blocking[0].lately == ""


def test_last_good_build_comes_from_same_branch() -> None:
    """The first bad and last good builds come from the failure's own branch, if the scenario ever passed there."""
    made = compute_readiness(
        [
            make_result("fail", hours=2, subject=make_subject("1.1", "cc")),
            make_result("pass", hours=3, subject=make_subject("1.0", "ee", "release")),
            make_result("fail", hours=26, subject=make_subject("1.1", "bb")),
            make_result("pass", hours=50, subject=make_subject("1.1", "aa")),
        ]
    )
    assert made.blocking[0].last_good is not None
    assert made.blocking[0].last_good.build == "aa"


def test_failure_after_pass_on_same_branch_is_regression() -> None:
    """By branch, only the branch's own history counts, and old passes are stale on every branch."""
    made = compute_readiness(
        [
            make_result("fail", hours=2, subject=make_subject("1.1", "cc"), scenario="turned"),
            make_result("pass", hours=20, subject=make_subject("1.1", "bb"), scenario="turned"),
            make_result("pass", hours=300, subject=make_subject("1.0", "aa", "release"), scenario="turned"),
        ],
        key="branch",
    )
    assert [cell.status for cell in made.rows[0].cells] == ["regressed", "stale"]


def test_required_module_without_tests_is_missing(golden) -> None:
    """A module that the policy requires but no scenario tests is reported and blocks the release."""
    made = compute_readiness([make_result("pass", modules=("leadership",))], required=("leadership", "gossip"))
    assert made.untested == ("gossip",)
    assert not made.ready
    assert made.sentence == golden


def test_retired_failing_scenario_does_not_block() -> None:
    """A failure stops blocking only if the branch is known to have removed the scenario, not if it merely did not run."""
    past = [
        make_result("fail", hours=30, scenario="old", subject=make_subject("1", "b")),
        make_result("pass", hours=2, subject=make_subject("1", "c")),
    ]
    assert [one.scenario for one in compute_readiness(past).blocking] == ["old"]
    made = compute_readiness(past, retired=lambda scenario, branch: (scenario, branch) == ("old", "main"))
    assert (made.ready, made.blocking) == (True, ())


def test_a_module_in_two_spellings_has_one_row() -> None:
    """The row uses the policy's spelling and contains the scenarios of all spellings."""
    made = compute_readiness(
        [make_result("pass", modules=("LEADERSHIP",)), make_result("pass", scenario="other", modules=("leadership",))],
        required=("Leadership",),
    )
    assert [(row.module, len(row.cells[0].scenarios)) for row in made.rows] == [("Leadership", 2)]


def test_a_scenario_without_a_module_has_a_row() -> None:
    """A scenario without a module still appears in the table."""
    assert [row.module for row in compute_readiness([make_result("pass")]).rows] == [NO_MODULE]


def test_a_release_without_results_is_missing_everywhere(golden) -> None:
    """An invocation without results adds a column for its release, in which no cell passes."""
    good = make_result("pass", hours=20, subject=make_subject("1.0", "aa"))
    empty = structs.replace(make_invocation([good]), invocation="lost", at=NOW - HOUR, subject=make_subject("1.1", "bb"))
    made = compute_readiness([good], invocations=[empty, make_invocation([good])])
    assert [cell.status for cell in made.rows[0].cells] == ["missing", "pass"]
    assert get_first_status(made).sentence == golden


def test_newer_missing_result_hides_older_pass() -> None:
    """A result that was announced but never arrived is missing, even if the same release passed the night before."""
    good = make_result("pass", hours=20)
    lost = structs.replace(make_invocation([good]), invocation="lost", at=NOW - HOUR)
    assert get_first_status(compute_readiness([good], invocations=[lost, make_invocation([good])])).status == "missing"


def test_release_is_compared_with_previous_and_best(golden) -> None:
    """Medians are intervals. A release is significantly slower only if they do not overlap and there are enough results."""
    times = {"1.2": (2.3, 2.7), "1.1": (1.1, 1.3), "1.0": (0.9, 1.0)}
    found = get_first_status(compute_readiness(_make_timed_results(times, each=6))).times
    assert found is not None
    assert found.slower
    assert found.sentence == golden
    other = get_first_status(compute_readiness(_make_timed_results({**times, "1.2": (1.2, 2.0)}, each=6))).times
    assert other is not None
    assert not other.slower


@pytest.mark.parametrize("each", [1, 2, 3])
def test_few_results_never_make_a_release_slower(each: int) -> None:
    """A few slow results against a few fast ones can occur by chance, so they are not significant."""
    made = compute_readiness(_make_timed_results({"1.2": (2.3, 2.7), "1.1": (1.1, 1.3)}, each=each))
    found = get_first_status(made).times
    assert found is not None
    assert not found.slower
    assert made.rows[0].cells[0].slower == 0


def _make_timed_results(times: dict[str, tuple[float, float]], *, each: int) -> list[PastScenario]:
    """Return ``each`` passing results per release, newest release first."""
    return [
        make_result(
            "pass",
            hours=2 + index * 30 + number,
            subject=make_subject(version, version),
            runs=(make_run("pass", time=_ns(*time)),),
        )
        for index, (version, time) in enumerate(times.items())
        for number in range(each)
    ]


def test_release_is_never_slower_than_censored_median() -> None:
    """A previous release whose median has no upper bound cannot be shown to be faster."""
    ones = [summarise_as_cell(make_result("pass", runs=(make_run("pass", time=time),))) for time in ((5, 6), (4, None))]
    held = group_releases(
        [make_invocation([make_result("pass", subject=make_subject(name, name))]) for name in ("b", "a")], key="version"
    )
    found = compare_median_times([[ones[0]], [ones[1]]], held, 0, level=1)
    assert found is not None
    assert found.before is not None
    assert found.before.words.startswith("more than")
    assert not found.slower


def _ns(lo: float, hi: float) -> tuple[int, int]:
    return round(lo * SECOND), round(hi * SECOND)


def test_cell_lists_worst_scenarios_and_counts_the_rest() -> None:
    """A cell lists the twelve worst scenarios, and its summary counts the others that are equally bad."""
    results = [make_result("fail", scenario=f"s{number:02}", modules=("m",), invocation="I") for number in range(40)]
    ready = compute_readiness(results)
    cell = ready.rows[0].cells[0]
    assert ready.listed == 12
    assert cell.sentence.endswith(", and 39 more")


def test_release_key_precedence() -> None:
    """Releases are grouped by the preferred key, otherwise by version, otherwise by branch."""
    branch = make_invocation([make_result("pass", subject={"branch": "main"})])
    assert find_release_key([branch]) == "branch"
    assert find_release_key([branch, make_invocation([make_result("pass")])]) == "version"
    assert find_release_key([branch], preferred="train") == "train"


# Waivers


def make_decision_log(file: Overrides, *results: PastScenario, hours: float = 1, kind: str = "decision") -> VerifiedLog:
    """Return a gate log with one decision about the default build, based on these results."""
    body = json.decode(encode(make_decision(make_history(*results), file=file)))
    entry = LogEntry(seq=0, at=NOW - int(hours * HOUR), kind=kind, body=body, before=GENESIS_HASH)
    return VerifiedLog(entries=(seal_entry(entry),), problems=())


FAILED = make_result("fail")
OVERRIDES_FILE = make_overrides(OVERRIDES_YAML)


def test_a_waiver_shows_who_why_and_until_when() -> None:
    """A failure that the gate accepted is shown as waived, not as passed, and does not block the release."""
    made = compute_readiness(
        [FAILED], given_waivers=find_waivers(make_decision_log(OVERRIDES_FILE, FAILED), None, OVERRIDES_FILE, now=NOW)
    )
    one = get_first_status(made)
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
def test_edited_or_removed_override_waives_nothing(change: dict[str, Any] | None, said: str) -> None:
    """The failure stays a failure, and the page explains what happened to the override."""
    kept = () if change is None else (structs.replace(OVERRIDES_FILE.entries[0], **change),)
    found = find_waivers(
        make_decision_log(OVERRIDES_FILE, FAILED), None, structs.replace(OVERRIDES_FILE, entries=kept), now=NOW
    )
    one = get_first_status(compute_readiness([FAILED], given_waivers=found))
    assert one.status == "fail"
    assert said in one.note


def test_a_revoked_override_waives_nothing() -> None:
    """A revoked override has no effect although a logged decision used it, and the gate page shows it as revoked."""
    revoked = structs.replace(OVERRIDES_FILE, revoked={OVERRIDES_FILE.entries[0].id: "cy: it loses writes"})
    one = get_first_status(
        compute_readiness(
            [FAILED], given_waivers=find_waivers(make_decision_log(OVERRIDES_FILE, FAILED), None, revoked, now=NOW)
        )
    )
    assert (one.status, "cy" in one.note) == ("fail", True)
    page = build_gate_page(None, revoked, None, now=NOW, page_path="gate.html", known=set())
    assert [line.state for line in page.overrides] == ["revoked"]


def test_expired_override_waives_nothing() -> None:
    """An override has no effect a day after it expired."""
    late = OVERRIDES_FILE.entries[0].expires + 24 * HOUR
    found = find_waivers(make_decision_log(OVERRIDES_FILE, FAILED), None, OVERRIDES_FILE, now=late)
    assert not found.in_force
    assert "expired on 2026-12-01" in next(iter(found.ended.values()))


def test_rejected_override_waives_nothing() -> None:
    """An override that the gate rejected has no effect, in the current decision or in the log."""
    loose = structs.replace(OVERRIDES_FILE, protected=False)
    decision = make_decision(make_history(FAILED), file=loose)
    assert find_waivers(make_decision_log(loose, FAILED), decision, loose, now=NOW) == Waivers()


def test_current_rejection_takes_precedence_over_log() -> None:
    """A waiver ends if a worse result for the same build arrives after the gate accepted the first."""
    worse = make_result("fail", hours=1, runs=(make_run("fail", time=_ns(20, 21)),))
    decision = make_decision(make_history(FAILED, worse), file=OVERRIDES_FILE)
    assert not find_waivers(make_decision_log(OVERRIDES_FILE, FAILED), decision, OVERRIDES_FILE, now=NOW).in_force


def test_local_copy_of_override_keeps_logged_waiver() -> None:
    """A waiver holds if the dashboard reads from a local file the same override that the gate read from its
    protected branch.
    """
    here = structs.replace(OVERRIDES_FILE, protected=False)
    decision = make_decision(make_history(FAILED), file=here)
    assert find_waivers(make_decision_log(OVERRIDES_FILE, FAILED), decision, here, now=NOW).in_force


def test_altered_log_waives_nothing() -> None:
    """Even the intact lines of an altered log are ignored."""
    chain = structs.replace(make_decision_log(OVERRIDES_FILE, FAILED), problems=("line 2 was changed",))
    assert find_waivers(chain, None, OVERRIDES_FILE, now=NOW) == Waivers()


def test_waiver_does_not_cover_later_failure() -> None:
    """A failure of the same build that arrived after the gate's decision is not waived."""
    later = make_result("fail", hours=0.5)
    one = get_first_status(
        compute_readiness(
            [FAILED, later],
            given_waivers=find_waivers(make_decision_log(OVERRIDES_FILE, FAILED), None, OVERRIDES_FILE, now=NOW),
        )
    )
    assert one.status == "fail"


def test_a_waiver_is_for_one_build() -> None:
    """The same failure on another commit is not waived."""
    other = make_result("fail", hours=0.5, commit="beef")
    assert (
        get_first_status(
            compute_readiness(
                [other], given_waivers=find_waivers(make_decision_log(OVERRIDES_FILE, FAILED), None, OVERRIDES_FILE, now=NOW)
            )
        ).status
        == "fail"
    )


def test_the_newest_decision_about_a_build_counts() -> None:
    """A failure that was first accepted and later rejected is not waived."""
    once = make_decision_log(OVERRIDES_FILE, FAILED, hours=2).entries
    again = make_decision_log(structs.replace(OVERRIDES_FILE, protected=False), FAILED).entries
    assert not find_waivers(VerifiedLog(entries=(*once, *again), problems=()), None, OVERRIDES_FILE, now=NOW).in_force


def test_other_log_entries_waive_nothing() -> None:
    """Log entries that are not decisions, and malformed decisions, are skipped."""
    odd: list[dict[str, Any]] = [
        {},
        {"subject": 1},
        {"subject": {"commit": "c0ffee"}, "items": 3},
        {"subject": {"commit": "c"}, "items": [7]},
        {"subject": {"commit": "c"}, "items": [{"scenario": "s", "code": "waived", "overrides": 5}]},
    ]
    entries = tuple(LogEntry(seq=0, at=0, kind="decision", body=body, before="") for body in odd)
    assert find_waivers(VerifiedLog(entries=entries, problems=()), None, OVERRIDES_FILE, now=NOW) == Waivers()
    assert find_waivers(make_decision_log(OVERRIDES_FILE, FAILED, kind="note"), None, OVERRIDES_FILE, now=NOW) == Waivers()


def test_badge_of_waived_release_is_not_green() -> None:
    """The badge says ready and counts the waivers, but is not green. An untested module is also shown on the badge."""
    ready = compute_readiness(
        [FAILED], given_waivers=find_waivers(make_decision_log(OVERRIDES_FILE, FAILED), None, OVERRIDES_FILE, now=NOW)
    )
    assert "ready, 1 waived" in render_release_badge(ready)
    good = compute_readiness([make_result("pass", modules=("m",))])
    colours = [re.findall('fill="(#[0-9a-f]{6})"', render_release_badge(one))[1] for one in (ready, good)]
    assert colours[0] != colours[1]
    assert "1 module untested" in render_release_badge(
        compute_readiness([make_result("pass", modules=("m",))], required=("gossip",))
    )


# Properties

VERDICTS: tuple[VerdictName, ...] = ("pass", "fail", "inconclusive", "invalid", "not-run")


@st.composite
def nightly_histories(draw: st.DrawFn) -> list[PastScenario]:
    """Generate up to six nightly results of one scenario, across two releases and a few builds."""
    rows = draw(st.lists(st.tuples(st.sampled_from(VERDICTS), st.sampled_from("ab"), st.sampled_from("12")), max_size=6))
    return [
        make_result(
            verdict,
            hours=2 + 9 * night,
            subject=make_subject(version, commit + version),
            invocation=f"I{night}",
            modules=("m",),
        )
        for night, (verdict, commit, version) in enumerate(rows)
    ]


def compute_statuses(results: Sequence[PastScenario], whole: Sequence[PastScenario], given_waivers: Waivers) -> dict[str, str]:
    """Return the status of each release. The invocations come from ``whole``, and all announce the scenario."""
    nights = [make_invocation([one], "leader-killed") for one in whole]
    made = compute_readiness(results, invocations=nights, given_waivers=given_waivers)
    return {name: row.cells[index].status for row in made.rows for index, (name, _) in enumerate(made.releases)}


def waive_all_builds(*, decided_hours: float) -> Waivers:
    one = Waiver(id="w", who="", why="", accepts="", ticket="", until="", decided=NOW - int(decided_hours * HOUR))
    return Waivers(in_force={(a + b, "leader-killed"): one for a, b in itertools.product("ab", "12")})


@settings(max_examples=examples(80), deadline=None)
@given(nightly_histories(), st.booleans(), st.integers(0, 5))
def test_losing_a_result_never_makes_a_release_good(whole: list[PastScenario], waive: bool, lost: int) -> None:
    """Losing an announced result turns no cell green, if that result is the newest or is not a failure."""
    if lost >= len(whole) or len(whole) < 2:
        return
    given_waivers = waive_all_builds(decided_hours=0) if waive else NO_WAIVERS
    gone = whole[lost]
    newest = next(one for one in whole if one.subject["version"] == gone.subject["version"])
    if gone.verdict == "fail" and gone is not newest:
        return
    before = compute_statuses(whole, whole, given_waivers)
    after = compute_statuses([one for one in whole if one is not gone], whole, given_waivers)
    for name, standing in after.items():
        assert standing != "pass" or before[name] == "pass", name
        assert standing not in NON_BLOCKING or before[name] in NON_BLOCKING, name


@settings(max_examples=examples(80), deadline=None)
@given(nightly_histories(), st.integers(0, 30))
def test_waiver_only_turns_non_passes_into_waived(whole: list[PastScenario], hours: int) -> None:
    """A waiver leaves a cell unchanged, or marks it as waived if it was failed or undecided."""
    bare = compute_statuses(whole, whole, NO_WAIVERS)
    for name, standing in compute_statuses(whole, whole, waive_all_builds(decided_hours=hours)).items():
        assert standing == bare[name] or (standing == "waived" and bare[name] in ("regressed", "fail", "undecided"))


@settings(max_examples=examples(80), deadline=None)
@given(nightly_histories(), st.integers(0, 5), st.sampled_from(VERDICTS[1:]))
def test_a_worse_result_never_makes_a_cell_good(whole: list[PastScenario], which: int, worse: VerdictName) -> None:
    """Changing a pass to any other verdict never makes a cell pass."""
    if which >= len(whole) or whole[which].verdict != "pass":
        return
    changed = [structs.replace(one, verdict=worse) if one is whole[which] else one for one in whole]
    before, after = compute_statuses(whole, whole, NO_WAIVERS), compute_statuses(changed, whole, NO_WAIVERS)
    for name, standing in after.items():
        assert standing != "pass" or before[name] == "pass"


@settings(max_examples=examples(80), deadline=None)
@given(nightly_histories())
def test_green_needs_a_pass_of_that_release(whole: list[PastScenario]) -> None:
    """A cell passes only if its release has a pass of its own, and a module has the status of its worst scenario."""
    made = compute_readiness(whole) if whole else None
    for index, (name, _) in enumerate(made.releases if made else ()):
        for row in made.rows if made else ():
            cell = row.cells[index]
            worst = min((one.status for one in cell.scenarios), key=WORST_FIRST.index)
            assert cell.status == worst
            assert cell.status != "pass" or any(one.verdict == "pass" and one.subject["version"] == name for one in whole)
            assert made is None or index or made.good == all(one.status in NON_BLOCKING for one in cell.scenarios)


def test_required_modules_exclude_globs() -> None:
    """Globs in a policy require no module, because they only match modules that exist."""
    from meshkit_chaos.dashboard.release_readiness.readiness_table import required_modules  # noqa: PLC0415  # only here

    rules = make_policy(
        'version: 1\nmatch: commit\nrequirements: [{id: a, modules: [leadership, "sh*"]}]\nexercised_within: {gossip: 7d}\n'
    )
    assert required_modules(rules) == ("gossip", "leadership")


def test_legend_for_pass_fits_old_releases(golden) -> None:
    """An old release that passed stays green, so the legend must not claim that the pass is recent."""
    old = make_result("pass", hours=24 * 60, subject=make_subject("1.0", "a"), modules=("m",))
    made = compute_readiness([make_result("pass", hours=2, subject=make_subject("1.1", "b"), modules=("m",)), old])
    assert [cell.status for cell in made.rows[0].cells] == ["pass", "pass"]
    assert STATUS_MEANINGS["pass"] == golden


def make_fault_free_pass(**more: Any) -> PastScenario:
    """Return a passing result of a scenario that injected no fault."""
    stays = PastObjective(name="stay-one-leader", verdict="pass", sentence="it stayed good")
    return make_result("pass", runs=(structs.replace(make_run("pass"), faults=(), objectives=(stays,)),), **more)


def test_module_without_fault_scenario_is_not_ready(golden) -> None:
    """A pass without faults does not show that a module tolerates faults. Next to a fault scenario, it does not block."""
    quiet = make_fault_free_pass(scenario="by-itself", modules=("leadership",), invocation="I")
    made = compute_readiness([quiet])
    assert (made.ready, made.watched) == (False, ("leadership",))
    assert made.sentence == golden
    assert made.rows[0].cells[0].status == "missing"
    assert "1 module untested" in render_release_badge(made)
    both = compute_readiness([quiet, make_result("pass", modules=("leadership",), invocation="I")])
    assert (both.ready, both.watched) == (True, ())


def test_fault_free_scenario_without_module_does_not_block() -> None:
    """A fault-free scenario without a module does not block a release, but cannot make it ready on its own."""
    quiet = make_fault_free_pass(scenario="by-itself", invocation="I")
    assert compute_readiness([quiet, make_result("pass", modules=("leadership",), invocation="I")]).ready
    assert not compute_readiness([quiet]).ready
