"""Step 1 of a decision: what each result is worth for one required scenario (rules 1, 3 and 5)."""

from dataclasses import dataclass, field, replace
from typing import Final, Literal

from meshkit_chaos.base.clock import format_utc_minute
from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.gate.decision.evidence import Build, Examined, place_of
from meshkit_chaos.gate.decision.known_failures import without_known_failures
from meshkit_chaos.gate.decision.limits import (
    find_lowered_limits,
    is_within,
    with_only_objectives,
    with_tolerance,
    without_misleading_times,
)
from meshkit_chaos.gate.decision.strictness import find_relaxations
from meshkit_chaos.gate.policy.fault_coverage import can_repeat_faults
from meshkit_chaos.gate.policy.model import Requirement
from meshkit_chaos.gate.policy.required import DefinedScenario, Place
from meshkit_chaos.gate.policy.selection import in_required_class
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.model import PastScenario, RecordedScenarios
from meshkit_chaos.history.timeline import commit_hash_of, is_same_commit
from meshkit_chaos.verdict.tested_files import Mismatch, describe_mismatch, describe_prebuilt, find_undeclared

Standing = Literal["counts", "weaker", "unproven", "set-aside", "carried", "dismissed", "other-class", "other-build"]
"""What a result is worth. Only ``counts`` can open the gate, and a failure blocks unless its standing is in ``_HARMLESS``.

``weaker``: its test was less strict than required. ``unproven``: it is not known to have tested the build as it is.
``set-aside``: it is an invalidated pass, or pruned. ``carried``: it is a failure of the same system under another name.
``dismissed``: it is a failure of something that is not required of the build.
"""
_HARMLESS: Final[tuple[Standing, ...]] = ("dismissed", "other-class", "other-build")


@dataclass(frozen=True, kw_only=True)
class Classified:
    """A result as it stands against the required limits, with its worth and the reason for that."""

    result: PastScenario
    standing: Standing
    place: Place
    defined: DefinedScenario | None = None
    why: str = ""
    hint: str = ""
    remedy: str = ""
    """The next step, if another run would not count either."""
    eased: tuple[str, ...] = ()
    lowered: dict[str, int] = field(default_factory=dict)
    """The required limits that the result misses although it met its own."""

    @property
    def is_failure(self) -> bool:
        """Whether the result blocks the build until an override accepts it."""
        return self.result.verdict == "fail" and self.standing not in _HARMLESS


def classify(build: Build, requirement: Requirement, examined: Examined) -> Classified:
    """Classify a result that has the build's commit label, its content or some of its digests."""
    subject, stored, found = build.subject, examined.stored, hold_to_requirement(build, requirement, examined)
    if found.standing in _HARMLESS:
        return found
    if not subject.tested_by(stored):
        is_own_failure = found.is_failure and subject.is_named_by_failure(stored)
        found = _with(found, "unproven" if is_own_failure else "other-build", *_explain_other_build(subject, stored))
    elif examined.is_pruned:
        found = _with(found, "set-aside", "since pruned")
    elif doubt := _find_doubt(subject, examined):
        found = _with(found, "unproven", doubt.cause, "" if found.is_failure else doubt.hint)
    elif not _is_identified(subject, stored) and (names := find_undeclared(stored.context.prebuilt, build.policy.third_party)):
        found = _with(found, "unproven", f"it ran with {describe_prebuilt(names).cause}")
        if names := find_undeclared(names, build.policy.built_from_commit):  # otherwise only a new run is needed
            found = replace(
                found, remedy=f"{describe_prebuilt(names).hint}; merge that change; `built_from_commit` then needs a new run"
            )
    elif not stored.counts and found.standing == "counts" and found.result.verdict == "pass":
        found = _with(found, "set-aside", f"marked invalid ({next(run.invalidated for run in stored.runs if run.invalidated)})")
    if not found.is_failure:
        return found
    if is_failed_experiment(build, found, examined):
        return _with(found, "dismissed", f"it ran outside CI with {stored.context.describe_experiment()}")
    return _carry_failure(build, found, examined) if stored.invocation in subject.same_content else found


def carry(build: Build, requirement: Requirement, examined: Examined) -> Classified:
    """Classify a failure of the same system that has none of the build's names (rule 5)."""
    found = hold_to_requirement(build, requirement, examined)
    if examined.stored.context.has_committed_system and is_failed_experiment(build, found, examined):
        return _with(found, "dismissed", "")
    return _carry_failure(build, _with(found, "carried", ""), examined) if found.is_failure else found


def _carry_failure(build: Build, found: Classified, examined: Examined) -> Classified:
    failure = examined.stored
    name = commit_hash_of(failure)[:12] or failure.subject.get("commit") or "an unnamed build"
    edits = f" with {failure.context.describe_edits()}" if failure.context.edited_files else ""
    why = f"the same system failed in {name}{edits} at {format_utc_minute(failure.at)}"
    if build.policy_ref and _is_no_longer_required(found, examined.record):
        return _with(found, "dismissed", f"{why}, but under a test that is no longer required")
    hint = "if a fix lies outside the environment's `binaries`, list its files under `inputs` in the project file"
    has_binaries = build.policy.match == "digest" and any(run.executables for run in failure.runs)
    return _with(found, found.standing, why, hint * has_binaries)


def is_failed_experiment(build: Build, failure: Classified, examined: Examined) -> bool:
    """Return whether a local run's uncommitted edits may have caused its failure, so that it blames no commit (rule 5).

    Edits that left the system and the test as they were cannot have. Otherwise a comment would allow retries until a pass.
    """
    stored, record = examined.stored, examined.record
    if not build.is_experiment(stored):
        return False
    if not (stored.context.has_committed_system and failure.defined and record and stored.scenario in record.scenarios):
        return True
    changes = (*examined.relaxations, *find_relaxations(record.without_options(stored.scenario), failure.defined.scenario))
    return any(not change.objective for change in changes) or _is_no_longer_required(failure, record)


def _find_doubt(subject: Subject, examined: Examined) -> Mismatch | None:
    """Return why a result that has the build's name or content is not known to have tested the build (rules 1 and 3)."""
    stored, context = examined.stored, examined.stored.context
    if not subject.given_commit:
        return None
    label, unconfirmed = commit_hash_of(stored), "" if _is_identified(subject, stored) else context.unconfirmed
    if mismatch := describe_mismatch(context.edited_files, context.checkout, unconfirmed, outdated=context.outdated):
        return Mismatch(f"it ran with {mismatch.cause}", mismatch.hint)
    if subject.is_label_of(stored):
        return None
    if examined.build_content != context.content:
        return Mismatch(f"commit {label[:12]} has the same system, but another test, project file or version stamp", "")
    return Mismatch(f"commit {label[:12]} has the same system, but it ran with --var", "") if context.variables else None


def _is_identified(subject: Subject, result: PastScenario) -> bool:
    """Return whether the user's digests, or a system that reports its commit, show what a result's runs tested."""
    reported = {digest for run in result.runs for digest in run.binaries.values()}
    is_reported = bool(reported) and all(is_same_commit(result.subject.get("commit", ""), digest) for digest in reported)
    return is_reported or not result.runs or (bool(subject.all_digests) and not subject.are_digests_inferred)


def hold_to_requirement(build: Build, requirement: Requirement, examined: Examined) -> Classified:
    """Judge a result of any build by the required environment class, objectives, limits and tolerance."""
    stored, defined, place = examined.stored, examined.defined, place_of(examined.stored, examined.defined)
    if why := _explain_other_class(requirement, examined):
        return Classified(result=stored, standing="other-class", place=place, defined=defined, why=why)
    result = _rejudge(requirement, examined)
    # A limit that was lowered after a reviewed build ran can be applied to its times, and so can one that it missed.
    are_limits_applied = build.is_reviewed or result.verdict != "pass"
    eased = tuple(one.sentence for one in examined.relaxations if not (one.objective and are_limits_applied))
    if lacking := [name for name in requirement.objectives if stored.runs and name not in stored.objectives]:
        why = f"it has no objective {format_list(lacking)} that counts towards its verdict"
    elif eased:
        why = f"it ran, but the scenario is less strict than {defined.where if defined else 'required'}: {'; '.join(eased)}"
    standing: Standing = "weaker" if why else "counts"
    lowered = find_lowered_limits(stored, result)
    return Classified(result=result, standing=standing, place=place, defined=defined, why=why, eased=eased, lowered=lowered)


def _is_no_longer_required(failure: Classified, record: RecordedScenarios | None) -> bool:
    """Return whether another commit's failure is within today's limits, or had a fault that is no longer injected."""
    if failure.defined is None:
        return False
    required, result = failure.defined.scenario, failure.result
    if is_within(result, {one.id: one.within.ns for one in required.objectives if one.within is not None}):
        return True
    ran = record.scenarios.get(result.scenario) if record else None
    return bool(record and ran and not can_repeat_faults(required, ran, record.environments.get(result.scenario)))


def _rejudge(requirement: Requirement, examined: Examined) -> PastScenario:
    """Apply what is required. Otherwise a branch could relax a test, and then clear what it measured by a lucky run."""
    defined, result = examined.defined, without_known_failures(without_misleading_times(examined.remeasured), examined.known)
    if names := requirement.objectives:
        # If a required objective is missing, it may have failed under an id that the scenario no longer has.
        current = {one.id for one in defined.scenario.objectives} if defined else set()
        former = [] if set(names) <= result.objectives.keys() else [name for name in result.objectives if name not in current]
        result = with_only_objectives(result, (*names, *former))
    if defined and (defined.commit or examined.relaxations):
        result = with_tolerance(result, defined.scenario.repeats.fail_at)
    return result


def _explain_other_class(requirement: Requirement, examined: Examined) -> str:
    if examined.replaces_real_environment or (examined.is_simulated and not requirement.simulated):
        return "it ran only in a simulated environment, which is no evidence about a real build"
    if not in_required_class(requirement, result := examined.stored):
        return f"it ran on {result.environment_class or 'an unknown class'}; {requirement.environment_class} is required"
    return ""


def _explain_other_build(subject: Subject, result: PastScenario) -> tuple[str, str]:
    label = result.subject.get("commit", "")
    if label in subject.movable:
        return f"it is stored as commit={label}, and that name may have pointed to another commit then", ""
    if subject.given_commit and not subject.has_content_of(result):
        hint = "to release the binaries whatever their commit is, pass only --digest"
        return f"the same binaries ran with commit={label or '(none)'}", hint
    others = {name: digest for run in result.runs for name, digest in subject.other_programs(run.binaries).items()}
    options = " ".join(f"--digest {digest}" for digest in dict.fromkeys(others.values()) if digest)
    hint = options and f"if those are tools, or binaries that you release too, check the gate again with {options}"
    return f"it deployed other binaries as {format_list(others)}" if others else "it recorded no binaries", hint


def _with(found: Classified, standing: Standing, why: str, hint: str = "") -> Classified:
    return replace(found, standing=standing, why=why, hint=hint, eased=())
