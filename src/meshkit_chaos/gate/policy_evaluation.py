"""Evaluation of a policy against the evidence and overrides, which gives an open or closed decision with reasons.

Only a pass opens the gate. Property tests check that replacing a required result by a worse one, or removing a pass, never
opens a closed gate. From best to worst, the order is: a pass, missing evidence of any kind, a failure.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial

from msgspec import structs

from meshkit_chaos.clock import format_utc_minute
from meshkit_chaos.gate.candidate_build_matching import Subject
from meshkit_chaos.gate.decision_data_model import (
    BLOCKED,
    FAILURE_CODES,
    OPEN,
    PASSING_CODES,
    UNPROVEN,
    Decision,
    Item,
    ItemCode,
    OverrideUse,
)
from meshkit_chaos.gate.evidence_collection import Evidence, SelectedScenarios, tested_branches
from meshkit_chaos.gate.nightly_failure_limit_check import (
    check_remaining_allowance,
    effective_failure_limit,
    find_failed_nights,
    find_unconfirmed_failures,
)
from meshkit_chaos.gate.override_data_model import Override, Overrides, SignatureCheck
from meshkit_chaos.gate.override_renewals import count_renewals_across_renames, needs_second_approver
from meshkit_chaos.gate.override_validation import (
    OverrideRejection,
    accepts_failed_nights,
    check_override,
    check_raised_limit,
    check_results_accepted,
    covers_passing_times,
    describe_approver_proof,
)
from meshkit_chaos.gate.policy_data_model import Nightly, Policy, Requirement
from meshkit_chaos.gate.remedy_commands import clean_checkout_notes
from meshkit_chaos.gate.required_scenario_pass_rules import RequiredScenario, build_required_scenario
from meshkit_chaos.gate.scenario_evaluation import evaluate_scenario
from meshkit_chaos.gate.scenario_selection import counts_as_exercise, in_required_class, is_simulated_result, selects_by_filter
from meshkit_chaos.gate.usual_run_options import usual_environment_first, usual_options
from meshkit_chaos.history.data_model import RunContext
from meshkit_chaos.history.rerun_command_line import allowing_commands, format_run_command, subject_options
from meshkit_chaos.history.result_grouping_by_cluster import cluster_of
from meshkit_chaos.scenario.owner_and_tag_matching import have_common_name
from meshkit_chaos.slo import Duration
from meshkit_chaos.text_formatting import format_count, format_list, format_share


def decide(
    policy: Policy,
    evidence: Evidence,
    *,
    subject: Subject,
    now: int,
    overrides: Overrides | None = None,
    checked: Iterable[SignatureCheck] = (),
) -> Decision:
    """Decide whether a build may be released under a gate policy, given the evidence from the run history.

    ``checked`` holds the results of verifying the overrides' signatures.
    """
    file = count_renewals_across_renames(overrides or Overrides(), evidence.names, partial(_find_successors, evidence))
    branches = tuple(dict.fromkeys(filter(None, (subject.branch, *tested_branches(evidence, policy, subject)))))
    tracker = _OverrideTracker(file, structs.replace(subject, branches=branches), now, {one.override: one for one in checked})
    items = [
        item
        for selection in evidence.selections
        for item in _evaluate_requirement(selection, evidence, policy, tracker=tracker, now=now)
    ]
    items += _check_policy_conditions(policy, evidence, subject, now=now)
    if not any(item.mode == "blocking" and item.requirement for item in items):
        items.append(
            _policy_item(
                "nothing-blocking",
                "the policy has no requirement in blocking mode",
                remedy="set `mode: blocking` on a requirement",
            )
        )
    blocking = [item for item in items if item.blocks]
    exit_code = OPEN if not blocking else BLOCKED if any(item.code in FAILURE_CODES for item in blocking) else UNPROVEN
    uses = tracker.report_uses()
    branch = next(iter(branches), subject.pairs.get("branch", "" if evidence.tested else subject.feature_branch))
    return Decision(
        open=exit_code == OPEN,
        exit_code=exit_code,
        sentence=_summarise_decision(items, blocking),
        at=now,
        subject={key: value for key, value in subject.pairs.items() if not (subject.inferred and key == "commit")},
        digests={**subject.members, **{f"file-{number}": digest for number, digest in enumerate(subject.digests, 1)}},
        match=policy.match,
        policy=policy.path,
        policy_digest=policy.digest,
        items=tuple(items),
        overrides=uses,
        overrides_source=_describe_overrides_source(file),
        untested=_never_failed_scenarios(items, evidence),
        notes=(
            *_limit_source_notes(evidence),
            *clean_checkout_notes(blocking, subject),
            *evidence.other_settings,
            *_other_commit_notes(policy, evidence, subject),
            *_rebuild_notes(policy, evidence, subject),
            *_skipped_check_notes(policy, evidence),
            *_known_failure_notes(policy, evidence),
            *_ignored_failure_notes(evidence, subject, now=now),
            *_unselected_failure_notes(policy, evidence, subject),
            *_false_alarm_notes(policy, items),
        ),
        limits=evidence.files.where if evidence.files and evidence.held_to_git else "",
        branch="" if branch in policy.default_branches else branch,
        default_branch=branch if branch in policy.default_branches else "",
        unmerged=subject.unmerged,
        committed=subject.committed,
        accepted=tuple(entry for entry in file.entries if entry.id in tracker.used),
    )


def _describe_overrides_source(file: Overrides) -> str:
    """Describe where the overrides were read, so that readers can see whether it was the protected branch."""
    if not file.entries:
        return ""
    where = f" ({file.branch or file.instead})" if file.branch or file.instead else ""
    return f"{file.source}{f' at {file.commit}' if file.commit else ''}{where}"


def _find_successors(evidence: Evidence, scenario: str, objective: str) -> set[str]:
    """Return the ids that an objective may have been renamed to, if the scenario no longer has it.

    They are those that never ran together with it, and that have its indicator if any of them does.
    """
    variants = evidence.files.variants(evidence.stands_for.get(scenario, scenario)) if evidence.files else ()
    current = {one.id: one.indicator for variant in variants for one in variant.scenario.objectives}
    if objective in current:
        return set()
    earlier = [result for result in evidence.trail.get(scenario, ()) if objective in result.objectives]
    indicators = {one.indicator for result in earlier for run in result.runs for one in run.objectives if one.name == objective}
    new = set(current).difference(*(result.objectives for result in earlier))
    return {name for name in new if current[name] in indicators} or new


@dataclass(slots=True)
class _OverrideTracker:
    """A running record of which overrides were used for a decision, and why the others were rejected."""

    file: Overrides
    subject: Subject
    now: int
    checked: Mapping[str, SignatureCheck]
    used: set[str] = field(default_factory=set)
    refused: dict[str, OverrideRejection] = field(default_factory=dict)

    def apply(self, case: RequiredScenario, policy: Policy) -> RequiredScenario:
        """Attach to a required scenario the gate overrides that accept the build's results, and record their use."""
        waivers: dict[str, Override] = {}
        standby: dict[str, Override] = {}
        usable: list[Override] = []
        covering: dict[str, Override] = {}
        for entry in self.file.entries:
            if entry.scenario not in (case.scenario, *case.merged_ids) or not self._is_relevant(entry, case):
                continue
            general = check_override(entry, self.file, self.subject, now=self.now, checked=self.checked)
            why = general or check_results_accepted(entry, case.every, repeated=case.repeated_run_ids)
            why = why or check_raised_limit(entry, case.own, case.relaxed) or check_remaining_allowance(entry, case, policy)
            if not general and (why is None or why.code != "beyond" or entry.accept.failing_nights):
                usable.append(entry)
            if not general and covers_passing_times(entry, case.own):
                covering.setdefault(entry.objective, entry)
            if entry.objective in waivers:
                continue
            if why is None:
                waivers[entry.objective] = entry
                self.used.add(entry.id)
                continue
            if why.code == "unused":
                why = check_raised_limit(entry, case.own, case.relaxed) or why
            if why.code == "unused" and covers_passing_times(entry, case.own):
                standby.setdefault(entry.objective, entry)
            self.refused.setdefault(entry.id, why)
        # An accepted number of failures says nothing about the times of the other runs.
        standby |= {name: covering[name] for name, one in waivers.items() if one.accept.within is None and name in covering}
        case = replace(case, waivers=waivers)
        failed, _ = find_failed_nights(case, policy)
        limit = effective_failure_limit(case)
        nightly = {entry.objective: entry for entry in reversed(usable) if accepts_failed_nights(entry, failed, limit)}
        each_night = all(any(one.objectives.get(name) == "fail" for name in nightly) for one in failed)
        self.used |= {entry.id for entry in nightly.values() if each_night}
        named = (self.subject.branch, self.subject.pairs.get("branch", ""), *self.subject.branches)
        branch = next((name for name in named if name and policy.protects(name)), "")
        return replace(
            case,
            unconfirmed=find_unconfirmed_failures(case, policy),
            to_accept=case.every,
            standby=standby,
            nightly_overrides=tuple(nightly.values()) if each_night else (),
            branch=branch,
            renewed=self._objectives_needing_second_approver(case.scenario, branch if policy.reviews(branch) else ""),
            merge_into=self.file.branch,
        )

    def _objectives_needing_second_approver(self, scenario: str, branch: str) -> frozenset[str]:
        """Return the objectives of a scenario for which a new override would be a renewal that needs a second approver."""
        objectives = {one.objective for one in self.file.seen if one.scenario == scenario}
        return frozenset(
            one for one in objectives if needs_second_approver(self.file, scenario, one, branch=branch, now=self.now)
        )

    def _is_relevant(self, entry: Override, case: RequiredScenario) -> bool:
        """Return whether an override's objective is one that the gate requirement checks for this scenario."""
        required = case.requirement.objectives
        return (
            not required
            or entry.objective in required
            or any(entry.objective in case.counted_objectives(one) for one in (*case.every, *case.nights))
        )

    def report_uses(self) -> tuple[OverrideUse, ...]:
        """Return, for each override in the file, whether it was used or why it was rejected."""
        return tuple(self._report_use(entry) for entry in self.file.entries)

    def _report_use(self, entry: Override) -> OverrideUse:
        """Return the decision's entry for one override: what it accepted, or why it was rejected."""
        why = None
        if entry.id not in self.used:
            general = check_override(entry, self.file, self.subject, now=self.now, checked=self.checked)
            why = (
                general
                or self.refused.get(entry.id)
                or OverrideRejection("not-required", "the build does not need an override for that scenario id and objective")
            )
        approvers = f"{entry.approver} and {entry.second_approver}" if entry.second_approver else entry.approver
        return OverrideUse(
            id=entry.id,
            scenario=entry.scenario,
            objective=entry.objective,
            refusal=why.code if why else "",
            sentence=why.sentence if why else f"accepts {entry.accept} ({entry.ticket}: {entry.reason})",
            identity="" if why else f"approved by {approvers}; {describe_approver_proof(entry, self.checked)}",
            digest=entry.digest,
        )


def _evaluate_requirement(
    selection: SelectedScenarios, evidence: Evidence, policy: Policy, *, tracker: _OverrideTracker, now: int
) -> Iterable[Item]:
    """Evaluate one gate requirement, and yield a check result for each of its scenarios.

    If the requirement selects too few scenarios, a failed check for that comes first.
    """
    requirement = selection.requirement
    found = len(selection.scenarios)
    if found < requirement.at_least:
        sentence = f"{format_count(found, 'scenario')} found; at least {requirement.at_least} required"
        remedy = "import the missing results, or correct the policy"
        if evidence.files is not None and evidence.files.defined:
            unlisted = evidence.files.unlisted
            remedy = f"add the scenarios to {f'{unlisted} and release that commit' if unlisted else evidence.files.where}"
            remedy += ", or correct the policy"
            remedy += evidence.files.unlisted_branch_advice(policy.own_branch or "main")
        yield _requirement_item(requirement, "too-few-scenarios", sentence, remedy=remedy)
    listed, project_files = policy.environments.accepted_by(requirement), policy.environments.scenario_files
    for scenario in selection.scenarios:
        required = build_required_scenario(requirement, scenario, evidence, now=now, subject=tracker.subject)
        required = replace(
            required, by_digest=policy.match == "digest", has_known_failures=bool(policy.known_failures_of(scenario))
        )
        if listed and any(one.file in project_files for one in required.variants):
            required = replace(required, listed=listed, project_files=project_files)
        elif required.variants and requirement.has_project_clusters:
            required = replace(required, requirement=structs.replace(requirement, clusters=()))
        item = evaluate_scenario(tracker.apply(required, policy), evidence, policy)
        tracker.used |= set(item.overrides)
        if (
            evidence.files is not None
            and item.code not in (*PASSING_CODES, *FAILURE_CODES)
            and (item.eased or (required.defined and required.defined.stricter))
        ):
            item = structs.replace(
                item, remedy=item.remedy + evidence.files.unlisted_branch_advice(policy.own_branch or "main")
            )
        yield item


def _requirement_item(requirement: Requirement, code: ItemCode, sentence: str, *, remedy: str) -> Item:
    """Build a gate decision's check result that concerns a whole requirement rather than one scenario."""
    return Item(requirement=requirement.id, scenario="", mode=requirement.mode, code=code, sentence=sentence, remedy=remedy)


def _policy_item(code: ItemCode, sentence: str, *, remedy: str) -> Item:
    """Build a gate decision's blocking check result that concerns the policy as a whole rather than one requirement."""
    return Item(requirement="", scenario="", mode="blocking", code=code, sentence=sentence, remedy=remedy)


def _check_policy_conditions(policy: Policy, evidence: Evidence, subject: Subject, *, now: int) -> Iterable[Item]:
    """Yield a blocking check result for each unmet policy-wide rule of the gate, such as a missing nightly run."""
    if not subject.known(policy.match):
        option = "--subject commit=…" if policy.match == "commit" else "--digest FILE"
        yield _policy_item("subject-unknown", f"match: {policy.match} needs {option}", remedy=f"pass {option}")
    required = {
        name for selection in evidence.selections if selection.requirement.mode == "blocking" for name in selection.scenarios
    }
    if evidence.held_to_git and (unread := [name for name in evidence.unread if name in required]):
        sentence = f"the evidence bundle of {format_list(unread)} cannot be read, so its objectives are unknown"
        yield _policy_item(
            "no-objective", sentence, remedy="pass the location of the bundles with --artifacts, or run the scenario again"
        )
    if never := _undeployed_digests(evidence, policy, subject, now=now):
        sentence = f"no run that counts for this build deployed the binary {format_list(digest[:12] for digest in never)}"
        yield _policy_item("other-subject", sentence, remedy="test that binary, or remove its --digest")
    selecting = any(selects_by_filter(one) for one in policy.requirements if one.mode == "blocking")
    needs_files = selecting or any(_lacks_definition(name, evidence) for name in required)
    if needs_files and evidence.files is not None and (invalid := evidence.files.invalid):
        sentence = (
            f"{format_list(invalid)} of {evidence.files.invalid_in} cannot be loaded, so the required scenarios are not known"
        )
        lint = shlex.join(["meshkit-chaos", "lint", *invalid])
        remedy = f"fix what `{lint}` reports; or list only your scenario files in the policy, with `files: […]`"
        if evidence.files.unlisted:  # a later fix does not change the files at the fork point
            remedy += f"; if the error is at the fork point, start {evidence.files.unlisted} again from a commit with the fix"
        remedy += evidence.files.unlisted_branch_advice(policy.own_branch or "main")
        yield _policy_item("too-few-scenarios", sentence, remedy=remedy)
    if needs_files and evidence.files is not None and (unmatched := evidence.files.unmatched):
        sentence = f"no scenario file matches {format_list(unmatched)} in the policy's `files`"
        yield _policy_item(
            "too-few-scenarios", sentence, remedy="correct or remove that entry; paths start at the repository's root"
        )
    if selecting and evidence.lost_shards:
        sentence = f"there is no result from {format_list(evidence.lost_shards)}; that file is not in git, "
        sentence += "so the gate cannot tell which scenarios are missing"
        yield _policy_item("too-few-scenarios", sentence, remedy="run that shard for this build, and import the results")
    if evidence.held_to_git and evidence.files is not None and (unknown := evidence.files.unknown):
        remedy = "; ".join(filter(None, (f"fetch it and check the gate again: {unknown.command}", unknown.others)))
        item = _policy_item("too-few-scenarios", f"{unknown.cause}, so its scenarios and limits are not known", remedy=remedy)
        yield structs.replace(item, commands=(unknown.command,))
    if policy.environments.removed:
        sentence = f"the project requires a pass in {format_list(policy.environments.removed)}, which this build removed"
        remedy = f"merge that change into {policy.own_branch or 'the default branch'}, or undo it and test the new build"
        yield _policy_item("too-few-scenarios", sentence, remedy=remedy)
    if policy.nightly is not None and (evidence.nightly_silent or not evidence.nightly_arrived):
        yield _missing_nightly_item(policy, policy.nightly, evidence)
    yield from _check_exercised_modules(policy, evidence, now=now)


def _check_exercised_modules(policy: Policy, evidence: Evidence, *, now: int) -> Iterable[Item]:
    """Yield a blocking check result for each module that no fault has tested within its period."""
    for module, within in policy.exercised_within.items():
        at = evidence.exercised.get(module)
        if at is None:
            sentence = f"the module {module} has never been tested with a fault"
        elif now - at > within.ns:
            ago = Duration((now - at) // 10**9 * 10**9)
            sentence = f"the module {module} was last tested with a fault {ago} ago; at most {within} is allowed"
        else:
            continue
        yield _policy_item("not-exercised", sentence, remedy=_untested_module_remedy(module, policy, evidence))


def _lacks_definition(scenario: str, evidence: Evidence) -> bool:
    """Return whether git's limits for a scenario are unknown: no valid file has it, or the file that ran does not load."""
    if (files := evidence.files) is None or not evidence.held_to_git:
        return False
    ran_from = {one.context.file.removeprefix("./") for one in evidence.tested.get(scenario, ())}
    return files.find(evidence.stands_for.get(scenario, scenario)) is None or not ran_from.isdisjoint(files.invalid)


def _untested_module_remedy(module: str, policy: Policy, evidence: Evidence) -> str:
    """Return advice on how to test a module that has not recently been tested with a fault."""
    where = f" in an environment of the class {policy.environment_class}" if policy.environment_class else ""
    defined = (*evidence.files.on_trunk, *evidence.files.defined) if evidence.files else ()
    found = next((one for one in defined if have_common_name([module], one.scenario.modules)), None)
    if found is None:
        return f"run a scenario that lists {module} in its `modules`{where}, and import the results"
    results = (
        one for ones in evidence.trail.values() for one in ones if found.produced(one) and counts_as_exercise(policy, one)
    )
    usable = sorted(results, key=lambda one: one.at, reverse=True)
    template = next(iter(usual_environment_first(usable, usable)), None)
    context = usual_options(template, usable, same_build=False) if template else RunContext()
    context = context.with_paths({old: new or "…" for old, new in evidence.files.moved.items()} if evidence.files else {})
    labels = {"commit": "HEAD"} | ({"cluster": cluster_of(template)} if template and cluster_of(template) else {})
    context = _with_required_options(context.with_file(found.file), evidence)
    command = format_run_command(found.scenario.id, context, subject_options(labels))
    # A run of any build counts, and this build's own scenario file may lack the label.
    checkout = f"in a checkout of commit {found.commit[:12]}"
    checkout += (
        f" of {policy.own_branch or 'the default branch'}" if evidence.files and found in evidence.files.on_trunk else ""
    )
    return f"{checkout}, run a scenario that covers {module}{where}, and import the results: {command}"


def _undeployed_digests(evidence: Evidence, policy: Policy, subject: Subject, *, now: int) -> list[str]:
    """Return the build's binary digests that none of its runs deployed.

    A result matches the build if all its binaries belong to the build, so the build can still have untested binaries. A
    result from another environment class is no test of a binary, and neither is an undecided result that was replaced.
    """
    cases = (
        build_required_scenario(selection.requirement, name, evidence, now=now, subject=subject)
        for selection in (evidence.selections if policy.match == "digest" else ())
        for name in selection.scenarios
    )
    runs = [run for case in cases for result in case.current_results for run in result.runs]
    deployed = {digest for run in runs for digest in (*run.binaries.values(), *(one.digest for one in run.executables))}
    return [one for one in subject.all_digests if one not in deployed] if deployed else []


def _missing_nightly_item(policy: Policy, nightly: Nightly, evidence: Evidence) -> Item:
    """Build the gate's blocking check result for a missing nightly run, with a command to run it manually."""
    when = (
        "the schedule has no past date"
        if evidence.nightly_expected is None
        else f"it was due at {format_utc_minute(evidence.nightly_expected)}"
    )
    where = f" in {format_list(evidence.nightly_silent)}" if evidence.nightly_silent else ""
    sentence = f"the nightly run is missing{where}: {when}, and none has reported since"
    clusters = evidence.nightly_silent or nightly.clusters
    labels = {"commit": "HEAD"} | ({"branch": policy.own_branch} if policy.own_branch else {}) | nightly.subject
    branch = labels.get("branch", "the default branch")
    on_trunk = labels.get("branch", "") in ("", policy.own_branch, *policy.default_branches)
    files = {one.cluster: one.path for one in policy.environments.required}

    def command(of_run: dict[str, str]) -> str:
        context = _nightly_run_context(evidence, of_run, on_trunk=on_trunk)
        listed = {"…": files.get(of_run.get("cluster", "")) or "…"}
        moved = evidence.files.moved if evidence.files and on_trunk else {}
        context = context.with_paths(listed).with_paths({old: new or "…" for old, new in moved.items()})
        if any(one.builds and moved.get(one.path, one.path) == context.environment for one in policy.environments.required):
            context = structs.replace(context, built_from=context.environment)
        return format_run_command("", context, subject_options(of_run))

    commands = tuple(map(command, [labels | {"cluster": cluster} for cluster in clusters] or [labels]))
    by_hand = f"run it in a checkout of {branch} and import the results"
    remedy = f"find out why it did not start, and wait for the next one; or {by_hand}: {'; and '.join(commands)}"
    return structs.replace(_policy_item("nightly-missing", sentence, remedy=remedy), commands=commands)


def _nightly_run_context(evidence: Evidence, labels: Mapping[str, str], *, on_trunk: bool) -> RunContext:
    """Return the command-line options with which to start a missing nightly run manually, for the cluster in ``labels``.

    They are copied from an earlier result. If ``on_trunk`` is set, file paths are updated to those on the default branch.
    """
    results = [one for held in (evidence.tested, evidence.trail) for ones in held.values() for one in ones]
    file_only = RunContext().with_file(results[0].context.file) if results else RunContext()
    usable = [one for one in results if one.context.environment not in evidence.foreign_environments]
    ranked = usual_environment_first(usable, sorted(usable, key=lambda one: one.at, reverse=True))
    template = next((one for one in ranked if labels.get("cluster") in (None, cluster_of(one))), None)
    if "cluster" in labels:  # the default environment is probably another cluster's
        file_only = structs.replace(file_only, options=(*file_only.options, "--env", "…"))
    context = usual_options(template, usable, same_build=False) if template is not None else file_only
    if (files := evidence.files) is None or not on_trunk:
        return context
    defined = files.on_trunk or files.defined
    file, ran = context.file.removeprefix("./"), {one.scenario for one in results if one.context.file == context.file}
    elsewhere = all(one.file != file for one in defined) and any(one.scenario.id in ran for one in defined)
    if defined and (file in files.moved or elsewhere or not results):
        context = context.with_file(next((one for one in defined if one.scenario.id in ran), defined[0]).file)
    return _with_required_options(context.with_paths({old: new or "…" for old, new in files.moved.items()}), evidence)


def _with_required_options(context: RunContext, evidence: Evidence) -> RunContext:
    """Add the native build and ``--allow-commands`` to a run's options, if its scenario file needs them."""
    defined = [one for one in (evidence.files.defined if evidence.files else ()) if one.file == context.file.removeprefix("./")]
    built = (one.environment for one in defined if one.builds and context.environment in ("", one.environment))
    context = structs.replace(context, built_from=context.built_from or next(built, ""))
    return allowing_commands(context) if any(one.runs_commands for one in defined) else context


def _summarise_decision(items: list[Item], blocking: list[Item]) -> str:
    """Summarise a gate decision's check results in one sentence.

    A scenario that several requirements select is counted once, with its worst result.
    """
    best_first = sorted(items, key=lambda item: (item.code not in PASSING_CODES, item.code == "waived"))
    required = list({item.scenario: item for item in best_first if item.mode == "blocking" and item.scenario}.values())
    if not blocking:
        waived = sum(item.code == "waived" for item in required)
        by_override = f": {len(required) - waived} passed, {waived} accepted by override" if waived else ""
        return f"{format_count(len(required), 'required scenario')}{by_override or ' passed'}{_simulation_suffix(required)}"
    urgent = sorted(blocking, key=lambda item: (item.code not in FAILURE_CODES, not item.scenario))
    named = format_list(dict.fromkeys(_summarise_item(item) for item in urgent))
    good = sum(item.code in PASSING_CODES for item in required)
    return f"{named}; {good} of {format_count(len(required), 'required scenario')} passed{_simulation_suffix(required)}"


def _simulation_suffix(required: list[Item]) -> str:
    """Return the suffix that marks a summary as based on simulated results, or an empty string."""
    count = sum(item.simulated and item.code != "other-class" for item in required)
    if not count:
        return ""
    return ", simulated" if count == len(required) else f", {count} of them simulated"


_CODE_PHRASES: dict[ItemCode, str] = {
    "failed": "failed",
    "regression": "is worse than earlier releases",
    "inconclusive": "is inconclusive",
    "invalid": "is invalid",
    "not-run": "did not run",
    "missing": "has no result",
    "stale": "has no recent result",
    "other-subject": "has no valid result for this build",
    "other-class": "has no result from the required environment class",
    "no-objective": "lacks an objective",
    "too-few-runs": "has too few runs",
    "no-baseline": "has no baseline",
}


def _summarise_item(item: Item) -> str:
    """Return a short phrase that explains why a gate check blocks the release."""
    if not item.scenario:
        return item.sentence
    if item.simulated and item.code == "other-class":
        return f"{item.scenario} ran only in a simulated environment"
    if item.code == "failed" and item.verdict == "pass":
        return f"{item.scenario} failed in recent nightly runs"
    if item.code == "missing" and item.invocation:
        return f"{item.scenario} lacks one of its required results"
    if item.eased and item.code == "no-objective":
        return f"{item.scenario} is less strict than on the protected branch"
    return f"{item.scenario} {_CODE_PHRASES.get(item.code, item.code)}"


def _never_failed_scenarios(items: Iterable[Item], evidence: Evidence) -> tuple[str, ...]:
    """Return the blocking scenarios that have never failed, and so are not known to be able to fail."""
    names = dict.fromkeys(item.scenario for item in items if item.mode == "blocking" and item.scenario)
    return tuple(name for name in names if name not in evidence.seen_failing)


def _limit_source_notes(evidence: Evidence) -> Iterable[str]:
    """Yield a remark for the gate decision that names the commit whose scenario files set the limits, if it is known."""
    if evidence.held_to_git and (files := evidence.files) is not None and files.defined and not files.unknown:
        yield f"the limits come from {files.where}" + (f": {files.why}" if files.why else "")


def _other_commit_notes(policy: Policy, evidence: Evidence, subject: Subject) -> Iterable[str]:
    """Yield a remark that names an inferred commit, or the scenarios that tested the binaries only under other commits."""
    if subject.inferred:
        yield f"the binaries ran at commit {subject.commit[:12]}; to release them from another, pass --subject commit=HASH"
    if policy.match != "digest" or not subject.given_commit:
        return
    labelled = {name: [one for one in results if one.subject.get("commit")] for name, results in evidence.tested.items()}
    if names := [name for name, ones in labelled.items() if ones and not any(subject.tested_by(one, "commit") for one in ones)]:
        yield f"{format_list(names)} ran only with the same binaries at other commits, whose settings may differ"


def _rebuild_notes(policy: Policy, evidence: Evidence, subject: Subject) -> Iterable[str]:
    """Yield a remark on the failures of other binaries from the build's commit, because a rebuild may have hidden a bug."""
    if policy.match != "digest":
        return
    commits = {one.subject.get("commit") for results in evidence.tested.values() for one in results} - {None}
    counted = {one.result.invocation for failures in evidence.against.values() for one in failures}
    others = (one for one in evidence.failures if one.invocation not in counted and not subject.tested_by(one, "digest"))
    if names := sorted({one.scenario for one in others if one.subject.get("commit") in commits and not one.simulated}):
        yield f"{format_list(names)} failed at the same commit with other binaries, which does not count with `match: digest`"


def _skipped_check_notes(policy: Policy, evidence: Evidence) -> Iterable[str]:
    """Yield remarks for the gate decision about the scenarios that it did not require or could not check."""
    if evidence.absent_from_branch and not (evidence.files and evidence.files.invalid):
        yield f"not required, because {evidence.belongs} does not have it: {format_list(evidence.absent_from_branch)}"
    explicit = {f"cluster {name}" for requirement in policy.requirements for name in requirement.clusters}
    if newer := [label for label in policy.environments.newer if label not in explicit]:
        yield f"not required, because the build does not contain the commit that added its file: {format_list(newer)}"
    if evidence.unread:
        names = format_list(evidence.unread)
        yield (
            f"the objectives of {names} were not checked, because the evidence bundle cannot be read; pass its location "
            "with --artifacts"
        )


def _known_failure_notes(policy: Policy, evidence: Evidence) -> Iterable[str]:
    """Yield a remark on each of the policy's known failures that the build had, or that has no effect."""
    for known in policy.known_failures:
        name, results = f"{known.scenario}, {known.objective}", evidence.tested.get(known.scenario, ())
        runs = [run for result in results if result.objectives.get(known.objective, "pass") != "pass" for run in result.runs]
        if any(run.details is None for run in runs):
            yield f"the known failure {name} still counts, because an earlier version indexed it; run `history rebuild`"
        elif any(run.details and known.objective in run.details.missed for result in results for run in result.runs):
            yield f"ignored the known failure {name}: {known.reason}"
        elif results and all(one.objectives and known.objective not in one.objectives for one in results):
            yield f"the known failure {name} has no effect, because the scenario has no such objective"


def _ignored_failure_notes(evidence: Evidence, subject: Subject, *, now: int) -> Iterable[str]:
    """Yield a remark on each selected scenario with failed objectives that no blocking requirement checks."""
    blocks: dict[str, dict[str, bool]] = {}
    failing = {
        *evidence.against,
        *(name for name, ones in evidence.tested.items() if any(one.verdict == "fail" for one in ones)),
    }
    for selection in evidence.selections:
        for scenario in filter(failing.__contains__, selection.scenarios):
            case = build_required_scenario(selection.requirement, scenario, evidence, now=now, subject=subject)
            found = blocks.setdefault(scenario, {})
            for result in case.every:
                checked = case.counted_objectives(result) if case.requirement.mode == "blocking" else ()
                for name in (name for name, verdict in result.objectives.items() if verdict == "fail"):
                    found[name] = found.get(name, False) or name in checked
    for scenario, found in blocks.items():
        if ignored := [name for name in found if not found[name]]:
            yield f"ignored a failure of {scenario}, because no blocking requirement checks {', '.join(ignored)}"


def _unselected_failure_notes(policy: Policy, evidence: Evidence, subject: Subject) -> Iterable[str]:
    """Yield a remark that names the build's failures whose scenario or environment class no requirement selects."""
    unselected = set()
    for failure in evidence.failures:
        if not subject.tested_by(failure, policy.match) or (is_simulated_result(failure) and not policy.simulated):
            continue
        selecting = [
            selection.requirement
            for selection in evidence.selections
            if any(failure.scenario in (name, *evidence.names.get(name, ())) for name in selection.scenarios)
        ]
        if not any(in_required_class(requirement, failure) for requirement in selecting):
            where = f" in the environment class {failure.environment_class}" if selecting else ""
            files = f" (with {failure.context.describe_experiment()})" if failure.context.is_experiment else ""
            unselected.add(failure.scenario + where + files)
    if unselected:
        yield f"failures of this build that the policy does not select, and that do not count: {', '.join(sorted(unselected))}"


def _false_alarm_notes(policy: Policy, items: Iterable[Item]) -> tuple[str, ...]:
    """Return a remark for the gate decision on the false alarm rates of its regression tests, per objective and overall."""
    compared = {(item.scenario, one.objective) for item in items for one in item.comparisons}
    if policy.regression is None or not compared:
        return ()
    rate = policy.regression.false_alarms.value
    overall = min(1.0, rate * len(compared))
    each = (
        f"compared {format_count(len(compared), 'objective')} with earlier releases: the false alarm rate is at most "
        f"{format_share(rate)} for each"
    )
    return (f"{each}, and at most {format_share(overall)} overall; these rates do not hold if the test environment drifts",)
