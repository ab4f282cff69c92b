"""The policy's ``regression`` check: a scenario that met its limits must be no worse than in earlier releases (rule 9)."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

from msgspec import structs

from meshkit_chaos.base.clock import format_utc_minute
from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.base.git import git_output
from meshkit_chaos.gate.decision.cases import Case, Outcome, Rerun, Slot
from meshkit_chaos.gate.decision.limits import is_borderline, is_measured
from meshkit_chaos.gate.decision.waivers import Waivers
from meshkit_chaos.gate.evidence.sources import Sources, newest_first
from meshkit_chaos.gate.model import Comparison
from meshkit_chaos.gate.overrides.model import Override
from meshkit_chaos.gate.overrides.validation import longest_compared_time
from meshkit_chaos.gate.policy.known_failures import without_known_failures
from meshkit_chaos.gate.policy.model import Regression
from meshkit_chaos.gate.policy.selection import in_required_class
from meshkit_chaos.gate.regression.comparison import group_releases
from meshkit_chaos.gate.regression.grouped import ComparedBuild, ComparedObjective, compare_objective
from meshkit_chaos.history.model import PastScenario, ResultQuery
from meshkit_chaos.history.timeline import commit_hash_of
from meshkit_chaos.history.views.clusters import restrict_to_cluster
from meshkit_chaos.history.views.injection_windows import filter_by_window
from meshkit_chaos.slo import Duration

MAX_BASELINE_RESULTS: Final = 200
MAX_CLUSTER_BASELINE_RESULTS: Final = 30
_WITH_RUNS: Final = ("pass", "fail", "inconclusive", "invalid")


def check_regression(case: Case, waivers: Waivers, passed: Outcome) -> Outcome:
    """Return the outcome of a case that passed, after the comparison with earlier releases if the requirement has one."""
    rules, own = case.sources.policy.regression, [one.result for one in case.own if one.result.runs]
    if not case.requirement.regression or rules is None or not own:
        return passed
    unmeasured = (one for one in own if not is_borderline(one))
    if undecided := [one for one in unmeasured if waivers.unaccepted(one, "inconclusive", "invalid", "not-run")]:
        sentence = f"its result of {format_utc_minute(undecided[0].at)} neither passed nor failed, and a comparison uses all"
        return _ask_to_invalidate(Outcome(code="inconclusive", rule=9, sentence=sentence, about=passed.about), undecided)
    earlier = _load_baseline(case, rules)
    key = rules.baseline.releases_by
    own_release = case.sources.subject.pairs.get(key) or next((one.subject[key] for one in own if key in one.subject), None)
    if any(one.name == own_release for one in group_releases(earlier, rules.baseline)):  # it must not displace an earlier one
        rules = structs.replace(rules, baseline=structs.replace(rules.baseline, releases=rules.baseline.releases + 1))
    compared = (*own, *_find_invalidated_misses(case))
    places = {one.invocation: case.sources.place_of(one, case.own[0].defined) for one in (*compared, *earlier)}
    listed = (slot.place for slot in case.slots if slot.place.cluster or slot.place in case.sources.required.places)
    ran_in = {place: frozenset(name for name, one in places.items() if place.contains(one)) for place in listed}
    build = ComparedBuild(own=compared, places=ran_in, accepted=frozenset(waivers.accepting))
    found = {name: compare_objective(build, name, earlier, rules) for name in own[0].objectives}
    outcome = _apply_comparisons(passed, waivers, own, tuple(one for detail in found.values() for one in detail.comparisons))
    if outcome.code == "regression":
        return outcome
    if any(one.shortfalls for one in found.values()):
        return _check_window(case, earlier, rules) or _apply_shortfalls(outcome, case, rules, found)
    if pooled := dict.fromkeys(place for detail in found.values() for place in detail.pooled):
        note = f"compared only together with the others, because each has too few runs: {format_list(pooled)}"
        outcome = replace(outcome, notes=(*outcome.notes, note))
    return outcome


def _find_invalidated_misses(case: Case) -> Iterator[PastScenario]:
    """Yield the failed and borderline runs of results that were set aside. That needs no approval, so it must not hide them."""
    for result in (one.result for one in case.results if one.standing == "set-aside"):
        if runs := tuple(run for run in result.runs if run.verdict != "pass" and is_measured(run)):
            yield structs.replace(result, runs=runs)


def _load_baseline(case: Case, rules: Regression) -> list[PastScenario]:
    """Load the results that may serve as the baseline, newest release first."""
    sources, baseline = case.sources, rules.baseline
    before = min(filter(None, (baseline.until, sources.now - baseline.lag.ns)))
    query = ResultQuery(scenarios=case.ids, subject=baseline.subject, verdicts=_WITH_RUNS, before=before)
    queries = [structs.replace(query, newest=MAX_BASELINE_RESULTS)]
    clusters = dict.fromkeys(slot.place.cluster for slot in case.slots if slot.place.cluster)
    queries += (restrict_to_cluster(name, structs.replace(query, newest=MAX_CLUSTER_BASELINE_RESULTS)) for name in clusters)
    known = sources.policy.known_failures_of(case.scenario)
    results = [
        without_known_failures(one, known)
        for one in newest_first(one for each in queries for one in sources.load(each))
        if in_required_class(case.requirement, one) and not sources.subject.tested_by(one) and not one.context.is_experiment
    ]
    return _in_release_order(results, sources, baseline.releases_by)


def _in_release_order(results: Sequence[PastScenario], sources: Sources, label: str) -> list[PastScenario]:
    """Sort results by their commits, or else by their release's first test, and drop those of later builds (rule 7)."""
    later, dates = _read_commits(sources.checkout.root, sources) if sources.checkout and results else ([], {})
    lengths = {len(commit_hash_of(one)) for one in results} - {0}  # hashes may be abbreviated
    excluded = {commit[:length] for commit in later for length in lengths}
    dates = {commit[:length]: date for commit, date in dates.items() for length in lengths}
    first_test = {one.subject.get(label, one.invocation): one.at for one in results}
    return sorted(
        (one for one in results if commit_hash_of(one) not in excluded),
        key=lambda one: dates.get(commit_hash_of(one)) or first_test[one.subject.get(label, one.invocation)],
        reverse=True,
    )


def _read_commits(root: Path, sources: Sources) -> tuple[list[str], dict[str, int]]:
    """Return the commits that follow the build or its fork point, and the date of every commit in ns."""
    lines = git_output(root, "rev-list", "--timestamp", "--date-order", "--all").splitlines()
    # Within one second, a commit is later than its parents.
    dates = {commit: int(seconds) * 10**9 - index for index, (seconds, commit) in enumerate(map(str.split, lines))}
    if not (build := sources.subject.full_hash):
        return [], dates
    trunk = set(git_output(root, "rev-list", "--first-parent", sources.limits.trunk).split())
    fork = next((one for one in git_output(root, "rev-list", "--first-parent", build).split() if one in trunk), build)
    return git_output(root, "rev-list", "--ancestry-path", "--all", f"^{fork}", f"^{build}").split(), dates


def _check_window(case: Case, earlier: Sequence[PastScenario], rules: Regression) -> Outcome | None:
    """Return an outcome if too few of the build's runs have the injection window of the earlier nightly runs."""
    nightly = (one for one in earlier if one.subject.get("trigger") == "nightly" and one.runs)
    window = next((one.runs[0].spread or 0 for one in nightly), 0)
    done = sum(len(one.runs) for one in filter_by_window((one.result for one in case.own), window))
    if not window or done >= case.requirement.runs or not group_releases(filter_by_window(earlier, window), rules.baseline):
        return None
    sentence = f"earlier releases ran with --spread {Duration(window)}, and only runs with that window can be compared"
    reruns = tuple(Rerun(slot, case.requirement.runs, window) for slot in case.slots)
    return Outcome(code="too-few-runs", rule=9, sentence=sentence, verdict="pass", about=case.own[0], reruns=reruns)


def _apply_comparisons(
    passed: Outcome, waivers: Waivers, own: Sequence[PastScenario], comparisons: tuple[Comparison, ...]
) -> Outcome:
    accepting = [(one, _find_accepting_override(waivers, one)) for one in comparisons if one.worse]
    if worse := [one for one, entry in accepting if entry is None]:
        first = min(worse, key=lambda one: one.p)
        sentence = f"{first.objective} is worse than in {first.release}: {first.sentence} (p = {first.p:.2g})"
        names = tuple(dict.fromkeys(one.objective for one in worse))
        outcome = replace(passed, code="regression", rule=9, sentence=sentence, comparisons=comparisons, acceptable=names)
        incomplete = [one for one in own if not all(map(is_measured, one.runs))]
        return _ask_to_invalidate(replace(outcome, acceptable=()), incomplete) if incomplete else outcome
    used = tuple({entry.id: entry for _, entry in accepting if entry and entry not in passed.overrides}.values())
    if not used:
        return replace(passed, comparisons=comparisons)
    detail = "; ".join(f"{entry.objective} {entry.accept}, by {entry.approver}" for entry in used)
    sentence = f"slower than before, accepted by override: {detail}" + f"; also {passed.sentence}" * bool(passed.overrides)
    return replace(passed, code="waived", sentence=sentence, comparisons=comparisons, overrides=(*passed.overrides, *used))


def _find_accepting_override(waivers: Waivers, comparison: Comparison) -> Override | None:
    """An override that accepts every failed run also accepts their rate. Only an accepted time covers a slowdown."""
    entries = [one for one in waivers.valid if one.objective == comparison.objective]
    if comparison.kind == "time":
        longest = longest_compared_time(waivers.measured, comparison.objective)
        return next((one for one in entries if one.accept.within and longest and longest <= one.accept.within.ns), None)
    return next((one for one in entries if waivers.refused[one.id].code == "unused"), None)


def _ask_to_invalidate(outcome: Outcome, results: Sequence[PastScenario]) -> Outcome:
    """Marking its least conclusive run sets a whole result aside."""
    runs = (min(one.runs, key=is_measured) for one in results)
    commands = tuple(f"meshkit-chaos history invalidate {run.run} --reason …" for run in runs)
    return replace(outcome, remedy="mark the runs that neither passed nor failed as invalid", commands=commands)


def _apply_shortfalls(passed: Outcome, case: Case, rules: Regression, found: Mapping[str, ComparedObjective]) -> Outcome:
    """Block a scenario that has too few runs for a comparison, or only add a note, as ``until_baseline`` says."""
    names = [name for name, detail in found.items() if detail.shortfalls]
    shortfalls = found[names[0]].shortfalls
    why = f"there are too few runs to compare {format_list(names)} with earlier releases: {shortfalls[0].sentence}"
    if rules.until_baseline != "closed":
        return replace(passed, notes=(*passed.notes, f"{why}; only its own limits were checked"))
    outcome = replace(passed, code="no-baseline", rule=9, sentence=why)
    if not all(one.runs for one in shortfalls):
        remedy = (
            "merge `until_baseline: absolute-only` into the policy's `regression`, until an earlier release has enough runs"
        )
        return replace(outcome, remedy=f"{remedy} that are older than the baseline's `lag` ({rules.baseline.lag})")
    own = {one.result.invocation: one for one in case.own}
    newest = ((own[one.results[0].invocation], one.runs) for one in shortfalls)
    return replace(
        outcome, reruns=tuple(Rerun(Slot(one.place, one.defined), runs, one.result.runs[0].spread or 0) for one, runs in newest)
    )
