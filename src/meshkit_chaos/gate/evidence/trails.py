"""What a scenario's earlier results add to an outcome: when its problem began, and how the scenario is usually run."""

from dataclasses import replace

from meshkit_chaos.environments.binaries.version_overrides import settings_of
from meshkit_chaos.environments.commands.allowlist import environment_commands, scenario_commands
from meshkit_chaos.environments.tested_files.checkout import is_outside
from meshkit_chaos.gate.decision.cases import Case, Outcome, Slot
from meshkit_chaos.gate.decision.evidence import UsualRun, place_of
from meshkit_chaos.gate.decision.limits import hold_to_limits
from meshkit_chaos.gate.evidence.scenarios import GitScenarios
from meshkit_chaos.gate.evidence.sources import Sources, newest_first
from meshkit_chaos.gate.model import Sighting, sighting_of
from meshkit_chaos.gate.policy.required import DefinedScenario, Place
from meshkit_chaos.gate.policy.selection import in_required_class
from meshkit_chaos.history.model import PastScenario, ResultQuery
from meshkit_chaos.history.remote.selection import STREAK_LENGTH
from meshkit_chaos.history.timeline import commit_hash_of, find_last_good, find_streak, oldest_streak, short_branch
from meshkit_chaos.history.views.clusters import restrict_to_cluster
from meshkit_chaos.plan.upgrades import has_upgrade


def with_trail(sources: Sources, case: Case, outcome: Outcome) -> Outcome:
    """Add the first bad and the last good result to an outcome, and how to make each run that it asks for."""
    if outcome.code == "passed":
        return outcome
    first_bad, last_good = _find_bounds(sources, case, outcome)
    reruns = tuple(replace(rerun, usual=_find_usual_run(sources, case, rerun.slot)) for rerun in outcome.reruns)
    return replace(outcome, first_bad=first_bad, last_good=last_good, reruns=reruns)


def load_trail(
    sources: Sources, case: Case, place: Place, *, before: int | None = None, of_all: bool = False
) -> list[PastScenario]:
    """Load the newest results of any build in a place: this scenario's, or the last one of every scenario."""
    query = ResultQuery(newest=1) if of_all else ResultQuery(scenarios=case.ids, before=before, newest=STREAK_LENGTH)
    found = newest_first(sources.load(restrict_to_cluster(place.cluster, query) if place.cluster else query))
    return [one for one in found if place.contains(place_of(one, next(iter(case.variants), None)))]


def _find_bounds(sources: Sources, case: Case, outcome: Outcome) -> tuple[Sighting | None, Sighting | None]:
    """Return the first bad and the last good result among this build and the earlier ones."""
    about = outcome.about
    if about is None:
        place = next((rerun.slot.place for rerun in outcome.reruns), Place())
        return None, sighting_of(
            find_last_good([one for one in _load_line(sources, case, place, None) if sources.is_earlier(one)])
        )
    if about.result.verdict == "pass" or about.result.context.is_experiment:
        return None, None
    is_own_failure = outcome.verdict == "fail" and about.result.verdict == "fail"
    failures = (one for one in case.results if is_own_failure and one.is_failure and not one.result.context.is_experiment)
    in_clusters = {one.place.cluster: one for one in reversed(list(failures))} | {about.place.cluster: about}
    streaks = []
    for bad in in_clusters.values():
        # An earlier pass is good only if it meets the limits that this result misses.
        line = [hold_to_limits(one, bad.lowered) for one in _load_line(sources, case, bad.place, bad.result)]
        streaks.append(find_streak(bad.result, line, sources.is_ancestor))
    streak = oldest_streak(streaks)
    return sighting_of(streak.first_bad), sighting_of(streak.last_good)


def _load_line(sources: Sources, case: Case, place: Place, result: PastScenario | None) -> list[PastScenario]:
    """Load the other results of this build and the earlier ones in a place."""
    trail = load_trail(sources, case, place, before=result.at + 1 if result else None)
    trail += [one for one in load_trail(sources, case, place) if result and one.at > result.at and sources.is_earlier(one)]
    in_line = (one for one in trail if sources.is_earlier(one) or sources.subject.tested_by(one))
    others = (one for one in in_line if result is None or one.invocation != result.invocation)
    return [one for one in others if in_required_class(case.requirement, one)]


def _find_usual_run(sources: Sources, case: Case, slot: Slot) -> UsualRun:
    git, defined, template = sources.git, slot.defined, _find_template(sources, case, slot)
    path = _choose_environment(git, slot, template)
    if git is None or defined is None:
        return UsualRun(template=template, path=path)
    file = "" if path is None else path or defined.environment
    environment = (
        git.load_environment(git.build, git.path_in_build(file)) or git.load_environment(defined.commit, file) if file else None
    )
    commands = (*scenario_commands([defined.scenario]), *(environment_commands(environment) if environment else ()))
    return UsualRun(template=template, path=path, environment=environment, uses_commands=bool(commands))


def _choose_environment(git: GitScenarios | None, slot: Slot, template: PastScenario | None) -> str | None:
    """Return the suggested command's ``--env``: "" for the environment that the scenario file names, or None if unknown."""
    place, defined = slot.place, slot.defined
    path = place.path or (_reuse_environment(git, template) if template else "")
    if path and not place.path and _lacks_last_release(git, defined, path):
        path = ""
    is_unknown = (place.cluster and not template) or (defined and defined.commit and not defined.environment)
    return None if is_unknown and not path else "" if defined and path == defined.environment else path


def _lacks_last_release(git: GitScenarios | None, defined: DefinedScenario | None, path: str) -> bool:
    """Return whether a scenario must upgrade from the last release, which the environment ``path`` does not do."""
    if git is None or defined is None or not defined.commit or not has_upgrade(defined.scenario):
        return False
    own, other = (git.load_environment(defined.commit, name) for name in (defined.environment, path))
    return bool(own and other and settings_of(own, "old").release and not settings_of(other, "old").release)


def _reuse_environment(git: GitScenarios | None, template: PastScenario) -> str | None:
    """Return an earlier run's ``--env``, unless its scenario file named that file anyway, or the build cannot use it."""
    usual = template.context.redeployed or template.context
    if usual.names_running_environment:
        return None
    if git is None or not git.build or not (path := usual.environment):
        return usual.environment
    if any(one.environment == path for one in git.scenarios_at(commit_hash_of(template)) if one.file == usual.file):
        return ""
    is_local = not is_outside(path) and (git.checkout.root / path).is_file() and not git.was_ever_tracked(path)
    return path if is_local or git.path_in_build(path) in git.list_files(git.build) else ""


def _find_template(sources: Sources, case: Case, slot: Slot) -> PastScenario | None:
    """Return the result that shows how the scenario, or else its file, is usually run in a place. A nightly one is best."""
    place, file = slot.place, slot.defined.file if slot.defined else ""
    uncounted = {one.result.invocation for one in case.results if one.standing == "other-class"}
    trail = load_trail(sources, case, place) or [
        one for one in load_trail(sources, case, place, of_all=True) if one.context.file == file
    ]
    branches = ("", sources.limits.branch, *sources.policy.default_branches)
    trail = [one for one in trail if short_branch(one.subject.get("branch", "")) in branches]
    usable = (one for one in trail if one.invocation not in uncounted and in_required_class(case.requirement, one))
    decided = [one for one in usable if one.verdict in ("pass", "fail") and not one.context.is_experiment]
    return next((one for one in decided if one.subject.get("trigger") == "nightly"), next(iter(decided), None))
