"""Evaluation of one required scenario: whether the build's results satisfy it, and what would open the gate.

Every failure of the build counts, however old, and a later pass does not erase it. A newer pass replaces undecided results,
except when the build is compared with earlier releases, where every result counts. The newest result must be a fresh pass,
enough runs must have passed, and no announced result may be missing from the history.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable
from dataclasses import replace
from fnmatch import fnmatchcase
from typing import Final

from msgspec import structs

from meshkit_chaos.clock import minute
from meshkit_chaos.errors import BUILD_FAILED
from meshkit_chaos.gate.baselines import ComparedObjective, compared_objective
from meshkit_chaos.gate.cases import (
    RequiredScenario,
    failure_accepted,
    good,
    how_it_passed,
    item_of,
    simply_good,
    whole,
)
from meshkit_chaos.gate.comparing import objective_of
from meshkit_chaos.gate.decision import Code, Comparison, Item, Sighting
from meshkit_chaos.gate.demands import Eased, easings
from meshkit_chaos.gate.evidence import SLACK, Evidence
from meshkit_chaos.gate.overrides import Override
from meshkit_chaos.gate.policy import Policy
from meshkit_chaos.gate.remedies import (
    defined_command,
    measured_command,
    override_commands,
    rerun_command,
    was_run_in,
    with_environment_step,
)
from meshkit_chaos.gate.scenario_files import Defined
from meshkit_chaos.gate.seldom import seldom_accepted, too_often
from meshkit_chaos.gate.selecting import by_file, in_class, named, only_simulated
from meshkit_chaos.gate.sightings import sightings
from meshkit_chaos.gate.waiving import missed, timed
from meshkit_chaos.history.clusters import by_cluster, cluster_of, with_cluster
from meshkit_chaos.history.commands import subject_options
from meshkit_chaos.history.model import PastRun, PastScenario
from meshkit_chaos.judge.phrases import counted, listed
from meshkit_chaos.judge.verdict import VerdictName, worst
from meshkit_chaos.slo import Duration

_FIX: Final = "fix it and test the new build"
_ACCEPT: Final = (
    "accept the result with an override, merge the override{}, and release this commit rather than the merge commit"
)
_AGAIN: Final = "run it for this build, and import the results"


def judged(about: RequiredScenario, evidence: Evidence, policy: Policy) -> Item:
    """Run all checks on one required scenario and return its decision item."""
    item = (_failed(about) if about.against else None) or _absent(about) or _failed(about) or _undecided(about)
    item = item or _unproven(about) or _less_demanded(about) or _other_file(about) or _each_file(about)
    item = item or too_often(about, policy)
    if item is None and (lacking := _lacking_clusters(about)):
        item = _not_in_each_cluster(about, lacking)
        about = replace(about, trail=tuple(by_cluster(about.trail).get(next(iter(lacking)), ())))
    item = item or _each_file_in_each_cluster(about)
    if item is None:
        item = seldom_accepted(_compared(about, evidence, policy), about)
    item = with_environment_step(item, about)
    first_bad, last_good = sightings(about, item.code)
    newest = about.newest
    return _replaced(item, about, newest, first_bad=first_bad, last_good=last_good)


def _replaced(
    item: Item, about: RequiredScenario, newest: PastScenario | None, *, first_bad: Sighting | None, last_good: Sighting | None
) -> Item:
    """Complete an item with the newest result's details, the failure streak, and notes on invalid or simulated runs."""
    simulated = any(one.simulated for one in about.own)
    return structs.replace(
        item,
        title=newest.title if newest else next((one.title for one in about.trail), ""),
        invocation=newest.invocation if newest else "",
        at=newest.at if newest else None,
        environment_class=newest.environment_class if newest else "",
        first_bad=first_bad,
        last_good=last_good,
        notes=(*item.notes, *_set_aside(about)),
        simulated=simulated or item.simulated,
        sentence=f"{item.sentence}; simulated" if simulated else item.sentence,
    )


def _set_aside(about: RequiredScenario) -> tuple[str, ...]:
    """Return a note on the build's results that are ignored because runs were marked as invalid, with the reasons."""
    harmless = [result for result in about.set_aside if result not in about.every]
    reasons = {run.invalidated: None for result in harmless for run in result.runs if run.invalidated}
    if not reasons:
        return ()
    does = "does" if len(harmless) == 1 else "do"
    told = "; ".join(reasons)
    return (f"{counted(len(harmless), 'result')} of this build {does} not count, because runs were marked invalid: {told}",)


def _absent(about: RequiredScenario) -> Item | None:
    """Return an item if the build has no result in the required class, or an announced result is missing."""
    if about.vanished:
        gone = max(one.at for one in about.vanished)
        sentence = f"it was scheduled at {minute(gone)}, but the history has no result for it"
        return item_of(about, "missing", sentence, remedy="import the results of that invocation")
    if about.own:
        return None
    if doubtful := _doubtful_pass(about):
        return doubtful
    rehearsed = tuple(one for one in about.elsewhere if only_simulated(one))
    if rehearsed and not about.requirement.simulated:
        return _simulated(about, rehearsed)
    if about.elsewhere:
        seen = about.elsewhere[0].environment_class or "an unknown environment class"
        wanted = about.requirement.environment_class
        named = seen.startswith(f"{wanted}-")
        return _other_class(about, f"it ran on {seen}; {wanted} is required", lacks_suffix=named)
    if about.trail:
        last = about.trail[0]
        words = ", ".join(f"{key}={value}" for key, value in last.subject.items()) or "another build"
        words += " in a simulated environment" if last.simulated and not about.requirement.simulated else ""
        if about.subject.digests or about.subject.members:
            remedy = f"deploy the binaries that are to be released, {_AGAIN}"
            remedy = f"pass a --digest for every member; or {remedy}" if about.subject.members else remedy
            remedy += "; for a launcher script, pass the --digest of the program that it starts"
            sentence = f"the newest result is for other binaries or another build ({words}), from {minute(last.at)}"
            if deployed := dict.fromkeys(digest[:12] for run in last.runs for digest in run.binaries.values()):
                sentence += f"; it deployed {listed(deployed)}"
            return item_of(about, "other-subject", sentence, remedy=about.way or remedy)
        return _run_first(about, "other-subject", f"the newest result is for {words}, from {minute(last.at)}", _AGAIN)
    where = f"it is defined in {about.defined.file}, but " if about.defined is not None else ""
    remedy = "run it for this build, and import the results"
    return _run_first(about, "missing", f"{where}the history has no result for it", remedy)


def _doubtful_pass(about: RequiredScenario) -> Item | None:
    """Return an item if a pass was recorded for the build, but may have tested another build."""
    if about.misplaced:
        return _run_first(about, "other-subject", about.misplaced, "run it in a checkout of this build, and import the results")
    if about.unpinned is None:
        return None
    name = about.unpinned.subject["commit"]
    sentence = f"its pass is stored as commit={name}, and that name may have pointed to another commit then"
    return _run_again(about, "other-subject", sentence)


def _other_class(about: RequiredScenario, sentence: str, *, lacks_suffix: bool) -> Item:
    """Build the item for a scenario that ran in the wrong environment class.

    ``lacks_suffix``: the policy's class name only lacks the ``-*`` suffix.
    """
    wanted = about.requirement.environment_class
    if lacks_suffix:
        return item_of(about, "other-class", sentence, remedy=f"write `environment_class: {wanted}-*` in the policy")
    default = about.defined.environment_class if about.defined is not None else ""
    if default and fnmatchcase(f"{default}-0", wanted):
        return _run_first(about, "other-class", sentence, _AGAIN)
    build = shlex.join(subject_options(about.subject.pairs))
    remedy = (
        f"run it with the --env of an environment whose `class` matches {wanted}, and with {build}; then import the results. "
        "If the class was only renamed, use a copy of the build's own environment file with the new `class`"
    )
    return item_of(about, "other-class", sentence, remedy=remedy)


def _run_first(about: RequiredScenario, code: Code, sentence: str, remedy: str) -> Item:
    """Build an item whose remedy is to run the scenario for this build for the first time.

    The build may be older than the scenario, so the command fetches the scenario file first.
    """
    if about.way:
        return item_of(about, code, sentence, remedy=about.way)
    commands = [defined_command(about, name) for name in about.requirement.clusters if was_run_in(about, name)]
    if new := [name for name in about.requirement.clusters if not was_run_in(about, name)]:
        remedy = (
            f"run it for this build in {listed(new)}, with that cluster's --env and --subject cluster=NAME, and import the "
            "results"
        )
        remedy += "; and in the other clusters" if commands else ""
    item = item_of(about, code, sentence, remedy=remedy, commands=commands if commands or new else [defined_command(about)])
    if about.defined is None or about.trail or about.defined.was:
        return item
    return _with(
        item, notes=(f"if {about.defined.file} is not meant for releases, list only the other files in the policy's `files`",)
    )


def _run_again(
    about: RequiredScenario, code: Code, sentence: str, *, remedy: str = _AGAIN, verdict: VerdictName | None = None
) -> Item:
    """Build an item whose remedy includes the command that runs the scenario again."""
    return item_of(about, code, sentence, remedy=remedy, commands=[rerun_command(about)], verdict=verdict)


def _simulated(about: RequiredScenario, rehearsed: tuple[PastScenario, ...]) -> Item:
    """Build the item for a scenario that ran only in a simulated environment.

    A note gives the simulated outcome, so that users who try out a policy can see what it would do.
    """
    accepting = replace(about, requirement=structs.replace(about.requirement, simulated=True), own=rehearsed)
    would = _failed(accepting) or _undecided(accepting) or _unproven(accepting) or _less_demanded(accepting)
    said = f"the simulated result: {would.code}, {would.sentence}" if would is not None else "the simulated run passed"
    item = item_of(
        about,
        "other-class",
        "it ran only in a simulated environment, which is no evidence about a real build",
        remedy="run it in a real environment; or, to try the gate out, set `simulated: accepted` in the policy",
    )
    return _with(item, notes=(said,), simulated=True)


def _failed(about: RequiredScenario) -> Item | None:
    """Return an item if the build has a failure, however old, that no override accepts."""
    held = ((one.result, f"{one.why}: ") for one in about.against)
    for result, why in (*((one, "") for one in about.own), *held):
        bad = [name for name in about.wanted(result) if result.objectives.get(name) == "fail" and name not in about.waivers]
        itself = result.verdict == "fail" and not about.requirement.objectives and not failure_accepted(about, result)
        if bad or itself:
            sentence = with_cluster(result, f"{why}{_told(result, bad)}")
            others = {cluster_of(one) for one in about.every if one.verdict == "fail"} - {"", cluster_of(result)}
            sentence += f"; it also failed in {listed(sorted(others))}" if others else ""
            if bad and (undecided := _without_evidence(about, bad) or _interrupted(about) or _too_old(about)):
                needs = "a recent result" if undecided is _too_old(about) else "a complete run"
                remedy = f"{_FIX}; or, because an override needs {needs}, first {_AGAIN}"
                command = rerun_command(replace(about, own=(undecided,)))
                return item_of(about, "failed", sentence, remedy=remedy, commands=[command], verdict="fail")
            commands = _accepting_commands(about) if bad else []
            remedy = f"{_FIX}, or {_ACCEPT.format(about.merge_into and f' into {about.merge_into}')}" if commands else _FIX
            return item_of(about, "failed", sentence, remedy=remedy, commands=commands, verdict="fail")
    return None


def _without_evidence(about: RequiredScenario, objectives: list[str]) -> PastScenario | None:
    """Return an undecided result that measured nothing that an override could accept, if there is one."""
    undecided = (one for one in about.every if one.verdict not in ("pass", "fail"))
    runs = (
        (one, run) for one in undecided for name in objectives for run, seen in missed((one,), name) if not timed(run, seen)
    )
    return next((one for one, _ in runs), None)


def _interrupted(about: RequiredScenario) -> PastScenario | None:
    """Return a result whose options to reuse, if a failed run was interrupted and the scenario has not run since."""
    waiting = (one for one in about.every if any(run.verdict == "fail" and not about.can_accept(run) for run in one.runs))
    found = next(waiting, None)
    return found if found is None or found in about.own else about.newest


def _too_old(about: RequiredScenario) -> PastScenario | None:
    """Return the newest result if it is stale.

    The run that replaces it may take longer than an override written now would accept.
    """
    newest = about.newest
    return newest if newest is not None and about.now - newest.at > about.requirement.fresh.ns else None


def _accepting_commands(about: RequiredScenario) -> list[str]:
    """Return override commands for every objective that the build failed, so that one round of approvals is enough."""
    failed = (name for one in about.every for name in about.wanted(one) if one.objectives.get(name) == "fail")
    return override_commands(about, [name for name in dict.fromkeys(failed) if name not in about.waivers])


def _told(result: PastScenario, bad: Iterable[str]) -> str:
    """Describe the failed objectives of a result, quoting the slowest failed run."""
    names = list(bad)
    for name in names:
        found = (objective_of(run, name) for run in result.runs)
        if failed := [one for one in found if one is not None and one.verdict == "fail" and one.sentence]:
            slowest = max(failed, key=lambda one: (one.hi is None, one.hi or one.lo or 0))
            others = [other for other in names if other != name]
            return f"{name}: {slowest.sentence}" + (f"; {', '.join(others)} also failed" if others else "")
    return result.sentence or "it failed"


def _undecided(about: RequiredScenario) -> Item | None:
    """Return an item if the newest result is no pass: it lacks an objective, is undecided, or has no runs."""
    result = about.newest
    if result is None or good(about, result):
        return None
    if result.runs and result.at > about.now + SLACK.ns:
        return _from_the_future(about, result)
    if not result.runs:
        code: Code = "not-run" if result.verdict == "not-run" else "missing"
        sentence = result.sentence or "it left no result"
        if BUILD_FAILED in sentence:
            return item_of(about, code, sentence, remedy="fix the build, and test the commit that fixes it", verdict="not-run")
        remedy = f"fix the cause, {_AGAIN}" if code == "not-run" else _AGAIN
        return _run_again(about, code, sentence, remedy=remedy, verdict=result.verdict)
    lacking = [name for name in about.requirement.objectives if name not in result.objectives]
    if lacking:
        sentence = f"it has no objective {listed(lacking)} that counts towards its verdict"
        if about.defined is not None and {one.id for one in about.defined.scenario.objectives}.issuperset(lacking):
            command = defined_command(replace(about, scenario=about.defined.scenario.id))
            remedy = "test this build again with the current version of the scenario"
            return item_of(about, "no-objective", sentence, remedy=remedy, commands=[command])
        remedy = "add that objective to the scenario on the build's branch, keeping the others, and test the new build"
        return item_of(about, "no-objective", sentence, remedy=f"{remedy}; or correct the policy")
    if result.environment != "clean" and result.verdict == "pass":
        sentence = f"the environment was left {result.environment}"
        return _run_again(about, "inconclusive", sentence, verdict="inconclusive")
    verdict = worst([result.objectives[name] for name in about.wanted(result)] or [result.verdict])
    verdict = verdict if verdict != "pass" else result.verdict
    verdict = "inconclusive" if verdict in ("pass", "fail") else verdict
    codes: dict[VerdictName, Code] = {"invalid": "invalid", "not-run": "not-run"}
    return _run_again(about, codes.get(verdict, "inconclusive"), result.sentence or verdict, verdict=verdict)


def _unproven(about: RequiredScenario) -> Item | None:
    """Return an item if the newest pass is too old, or too few recent runs passed."""
    result = about.newest
    assert result is not None
    limit = about.requirement.fresh
    if not _fresh(about, result):
        if result.at > about.now:
            return _from_the_future(about, result)
        age = Duration((about.now - result.at) // 10**9 * 10**9)
        whole_pass = simply_good(about, result)
        what = f"it passed {age} ago" if whole_pass else f"an override accepts its result, but that result is {age} old"
        sentence = f"{what}; at most {limit} is allowed"
        return _run_again(about, "stale", sentence, verdict="pass" if whole_pass else result.verdict)
    fresh = [one for one in about.standing if _fresh(about, one) and good(about, one)]
    weaker = frozenset() if _less_demanded(about) else about.weaker  # that check comes next, and explains more
    counting = [one for one in fresh if one.invocation not in weaker]
    passed = sum(_counts(about, run) for one in counting for run in one.runs)
    if passed < about.requirement.runs:
        accepted = f" or {'was' if passed == 1 else 'were'} accepted" if about.waivers else ""
        sentence = f"{counted(passed, 'run')} passed{accepted}; {about.requirement.runs} are required"
        sentence += "; earlier runs were less strict, and do not count" if len(counting) < len(fresh) else ""
        command = rerun_command(about, runs=about.requirement.runs - passed)
        remedy = "run it more times for this build"
        return item_of(about, "too-few-runs", sentence, remedy=remedy, commands=[command], verdict="pass")
    return None


def _other_file(about: RequiredScenario) -> Item | None:
    """Return an item if another file has a different scenario with the same id, which did not run.

    A glob, a tag or a module selects both scenarios.
    """
    if len(about.variants) < 2 or about.scenario in named(about.requirement):
        return None
    if not all(one.context.settings for one in about.own if one.runs):  # an earlier version did not index the file
        return None
    passed = [result for result in about.own if good(about, result)]
    ran = [(one, result.context) for one in about.variants for result in passed if one.produced(result)]

    def covered(wanted: Defined) -> bool:
        """Return whether a passing run was at least as strict as this version of the scenario."""
        others = {one.environment for one in about.variants} - {wanted.environment}
        alike = (one for one, context in ran if (context.environment or one.environment) not in others)
        return any(not easings(wanted.scenario, one.scenario) for one in alike)

    real = [one for one in about.elsewhere if not only_simulated(one) or about.requirement.simulated]
    of_other_class = by_file([one for one in real if "--env" not in one.context.options], about.variants)
    lacking = next((one for one in about.variants if passed and not covered(one) and one.file not in of_other_class), None)
    if lacking is None:
        return None
    sentence = f"{lacking.file} has a different scenario or environment with this id, which did not run"
    remedy = "list only the other files in the policy's `files`; or run it for this build, and import the results"
    return item_of(
        about,
        "missing",
        sentence,
        remedy=remedy,
        commands=[defined_command(replace(about, scenario=lacking.scenario.id, defined=lacking))],
    )


def _each_file(about: RequiredScenario) -> Item | None:
    """Return an item if any of the files that share the scenario's id has a stale or undecided result.

    A pass from one file does not make up for another file.
    """
    if about.scenario in named(about.requirement):
        return None
    variants = {one.file: one for one in about.variants}
    for file, results in by_file(about.own, about.variants).items():
        there = replace(about, own=results, defined=variants[file])
        if item := _undecided(there) or _unproven(there):
            return _with(item, sentence=f"{file}: {item.sentence}")
    return None


def _each_file_in_each_cluster(about: RequiredScenario) -> Item | None:
    """Return an item if a required cluster did not pass the scenario of each file that has its id.

    Clusters that each have a file of their own are exempt from the other files.
    """
    if about.scenario in named(about.requirement):
        return None
    variants = {one.file: one for one in about.variants}
    for file, results in by_file(about.own, about.variants).items():
        for cluster in about.requirement.clusters:
            there = [one for one in about.own if cluster_of(one) == cluster]
            ran = [variants[name] for name in by_file(there, about.variants)]
            own = tuple(one for one in results if cluster_of(one) == cluster)
            of_file = replace(about, own=own, defined=variants[file])
            if own and (item := _undecided(of_file) or _unproven(of_file)):
                return _with(item, sentence=f"cluster {cluster}: {file}: {item.sentence}")
            alike = [one for one in ran if one.environment == variants[file].environment]
            if alike and all(easings(variants[file].scenario, one.scenario) for one in alike):
                sentence = f"cluster {cluster}: {file} has a different scenario with this id, which did not run there"
                command = defined_command(replace(about, defined=variants[file]), cluster)
                return item_of(about, "missing", sentence, remedy="run it there, and import the results", commands=[command])
    return None


def _lacking_clusters(about: RequiredScenario) -> dict[str, Item]:
    """Return an item for each required cluster that has no sufficient pass.

    A pass in one cluster does not make up for another cluster whose job never finished or was inconclusive.
    """
    lacking: dict[str, Item] = {}
    own = by_cluster(about.own)
    for cluster in about.requirement.clusters:
        there = replace(about, own=tuple(own.get(cluster, ())))
        if not there.own:
            commands = [defined_command(about, cluster)] if was_run_in(about, cluster) else []
            sentence = "; ".join(filter(None, ("no result for this build", about.misplaced)))
            lacking[cluster] = _with(item_of(about, "missing", sentence), commands=tuple(commands))
        elif item := _undecided(there) or _unproven(there):
            lacking[cluster] = item
    return lacking


def _not_in_each_cluster(about: RequiredScenario, lacking: dict[str, Item]) -> Item:
    """Combine the items of the clusters without a pass into one item."""
    first, *others = lacking
    more = f"; no pass from {listed(others)} either" if others else ""
    unnamed = sorted(set(map(cluster_of, about.own)) - {"", *about.requirement.clusters})
    misspelt = f"; not in the requirement: {listed(unnamed)}" if unnamed else ""
    wanted = about.requirement.environment_class
    there = f"there, in an environment whose `class` matches {wanted}" if wanted else "there"
    options = "" if lacking[first].commands else f", with that cluster's --env and --subject cluster={first}"
    remedy = f"run it for this build {there}{options}, and import the results{misspelt}"
    remedy = lacking[first].remedy or ": ".join((remedy, *lacking[first].commands))
    return structs.replace(lacking[first], sentence=f"cluster {first}: {lacking[first].sentence}{more}", remedy=remedy)


def _from_the_future(about: RequiredScenario, result: PastScenario) -> Item:
    """Build the item for a result that is dated in the future.

    Such a result stays the newest until its time arrives, however often the scenario runs, so it must be marked as invalid.
    """
    runs = [run.run for run in result.runs if not run.invalidated]
    marks = [f"meshkit-chaos history invalidate {run} --reason 'the clock was ahead'" for run in runs]
    remedy = "correct the clock of the machine that ran it, run it again there, and mark this result as invalid"
    sentence = (
        f"its result is dated {minute(result.at)}, which is in the future: the runner's clock was ahead, or this machine's "
        "is behind"
    )
    return item_of(about, "stale", sentence, remedy=remedy, commands=marks)


def _less_demanded(about: RequiredScenario) -> Item | None:
    """Return an item if the build passed a less strict scenario than the protected branch defines.

    An override can accept a time beyond the protected branch's limit, like any other time.
    """
    accepted = {*about.waivers, *about.standby}
    eased = about.eased.easings if about.eased is not None else ()
    if about.eased is None or all(one.objective in accepted for one in eased):
        return None
    how = "; ".join(one.sentence for one in eased)
    sentence = f"{how_it_passed(about)}, but the scenario is less strict than {about.eased.than}: {how}"
    late = [one.objective for one in eased if one.objective and one.objective not in accepted]
    commands = [measured_command(about, name) for name in dict.fromkeys(late)]
    commands = commands if len(late) == len(eased) else []
    accept = f"; or accept the measured time with an override: {'; and '.join(commands)}" if commands else ""
    missed = any(one.missed for one in eased)
    rerun = [] if missed or about.defined is None else [defined_command(replace(about, scenario=about.defined.scenario.id))]
    again = _FIX if missed else ": ".join(["test this build again with the scenario as it is defined there", *rerun])
    remedy = f"{again}; or, if the less strict version is intended, merge it there first{accept}"
    item = item_of(about, "no-objective", sentence, remedy=remedy, verdict="pass")
    return _with(item, eased=tuple(one.sentence for one in eased), commands=(*rerun, *commands))


def _fresh(about: RequiredScenario, result: PastScenario) -> bool:
    """Return whether a result is recent enough for the requirement, and not dated in the future."""
    return -SLACK.ns <= about.now - result.at <= about.requirement.fresh.ns


def _counts(about: RequiredScenario, run: PastRun) -> bool:
    """Return whether a run completed, and each required objective passed or is accepted by an override."""
    if not whole(run):
        return False
    names = about.requirement.objectives or tuple(one.name for one in run.objectives if not one.informational)
    seen = [objective_of(run, name) for name in names]
    accepted = {*about.waivers} if run.verdict != "invalid" else set()
    return bool(seen) and all(one is not None and (one.verdict == "pass" or one.name in accepted) for one in seen)


def _compared(about: RequiredScenario, evidence: Evidence, policy: Policy) -> Item:
    """Return the item for a scenario that met its limits, after any required comparison with earlier releases."""
    result = about.newest
    assert result is not None
    used = [name for name in about.wanted(result) if name in about.waivers]
    base = _passed(about, result, used)
    if about.eased is not None:
        base = _longer_accepted(base, about, about.eased)
    rules = policy.regression
    if not about.requirement.regression or rules is None:
        return base
    silent = [one for one in about.own if one not in about.standing or not good(about, one)]
    if silent:
        sentence = f"its result of {minute(silent[0].at)} neither passed nor failed, and a comparison must use every result"
        return item_of(about, "inconclusive", sentence, remedy="mark that result as invalid with `history invalidate`")
    earlier = [one for one in evidence.baseline.get(about.scenario, ()) if in_class(about.requirement, one)]
    in_full = replace(about, own=about.in_full(about.own))
    found = {name: compared_objective(in_full, name, earlier, rules) for name in about.wanted(result)}
    return _verdict_of(base, about, policy, found=found)


def _longer_accepted(base: Item, about: RequiredScenario, eased: Eased) -> Item:
    """Mark an item as waived, because overrides accept times that exceed the protected branch's limits."""
    fresh = [entry for name, entry in about.standby.items() if any(one.objective == name for one in eased.easings)]
    accepted_by = "; ".join(f"{entry.objective} {entry.accept}, by {entry.approver}" for entry in fresh)
    sentence = f"over its limit {eased.than}, but accepted by override: {accepted_by}" if fresh else base.sentence
    return _with(base, code="waived", sentence=sentence, overrides=(*base.overrides, *(entry.id for entry in fresh)))


def _passed(about: RequiredScenario, result: PastScenario, used: list[str]) -> Item:
    """Build the item for a scenario that passed, or whose ``waived`` objectives are accepted by overrides."""
    flaky = ("flaky: some of its runs failed, but few enough for its `repeats` setting",) if result.flaky else ()
    if used:
        accepted = "; ".join(f"{name} {about.waivers[name].accept}, by {about.waivers[name].approver}" for name in used)
        item = item_of(about, "waived", f"accepted by override: {accepted}", verdict=result.verdict)
    elif (clusters := len(about.requirement.clusters)) > 1:
        item = item_of(about, "passed", f"it passed in each of {clusters} clusters", verdict="pass")
    else:
        item = item_of(about, "passed", result.sentence or "it passed", verdict="pass")
    return _with(item, overrides=tuple(about.waivers[name].id for name in used), notes=flaky)


def _verdict_of(base: Item, about: RequiredScenario, policy: Policy, *, found: dict[str, ComparedObjective]) -> Item:
    """Update a passing item with the release comparisons: a regression, a waiver, a missing baseline or a note."""
    assert policy.regression is not None
    every = tuple(one for told in found.values() for one in told.comparisons)
    accepted = {one.objective: entry for one in every if one.worse and (entry := _accepting(about, one)) is not None}
    worse = [one for one in every if one.worse and _accepting(about, one) is None]
    if worse:
        first = min(worse, key=lambda one: one.p)
        sentence = f"{first.objective} is worse than in {first.release}: {first.sentence} (p = {first.p:.2g})"
        remedy = "fix it and test the new build, or accept the time with an override"
        slower = dict.fromkeys(one.objective for one in worse if one.kind == "time")
        commands = tuple(measured_command(about, name) for name in slower)
        remedy += f": {'; and '.join(commands)}" if commands else ""
        return _with(base, code="regression", sentence=sentence, remedy=remedy, commands=commands, comparisons=every)
    if fresh := [entry for name, entry in accepted.items() if name in about.standby]:
        ids = (*base.overrides, *(entry.id for entry in fresh))
        told = "; ".join(f"{entry.objective} {entry.accept}, by {entry.approver}" for entry in fresh)
        base = _with(base, code="waived", sentence=f"slower than before, accepted by override: {told}", overrides=ids)
    unseen = [name for name, told in found.items() if told.lacks]
    if unseen:
        why = f"there are too few earlier runs to compare {listed(unseen)} with: {found[unseen[0]].lacks}"
        if policy.regression.until_baseline == "closed":
            remedy = (
                "wait for more runs of earlier builds; or merge `until_baseline: absolute-only` into the policy's `regression`"
            )
            return _with(base, code="no-baseline", sentence=why, remedy=remedy, comparisons=every)
        return _with(base, notes=(*base.notes, f"{why}; only its own limits were checked"), comparisons=every)
    if pooled := dict.fromkeys(cluster for told in found.values() for cluster in told.pooled):
        note = f"compared only together with other clusters, because each has too few runs: {listed(pooled)}"
        base = _with(base, notes=(*base.notes, note))
    return _with(base, comparisons=every)


def _accepting(about: RequiredScenario, one: Comparison) -> Override | None:
    """Return the override that accepts a regression, if any.

    An accepted time covers a slowdown, and an accepted number of failed runs covers a higher failure rate.
    """
    entry = about.waivers.get(one.objective) or about.standby.get(one.objective)
    fits = entry is not None and (entry.accept.within is not None) == (one.kind == "time")
    return entry if fits else None


def _with(item: Item, **changes: object) -> Item:
    return structs.replace(item, **changes)
