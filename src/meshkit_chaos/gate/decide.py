"""Evaluation of a policy against the evidence and overrides, which gives an open or closed decision with reasons.

Only a pass opens the gate. Property tests check that replacing a required result by a worse one, or removing a pass, never
opens a closed gate. From best to worst, the order is: a pass, missing evidence of any kind, a failure.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace

from msgspec import structs

from meshkit_chaos.clock import minute
from meshkit_chaos.gate.cases import RequiredScenario, case
from meshkit_chaos.gate.decision import (
    BLOCKED,
    EVIDENCE,
    GOOD,
    OPEN,
    UNPROVEN,
    Code,
    Decision,
    Item,
    OverrideUse,
)
from meshkit_chaos.gate.evidence import Evidence, SelectedScenarios, tested_branches
from meshkit_chaos.gate.judging import judged
from meshkit_chaos.gate.overrides import CheckedOverride, Override, Overrides
from meshkit_chaos.gate.policy import Nightly, Policy, Requirement
from meshkit_chaos.gate.renewals import across_renames, needs_second
from meshkit_chaos.gate.seldom import failed_nights, limit_of, spent_on_nights
from meshkit_chaos.gate.selecting import selects
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.gate.waiving import RefusedOverride, accepts, accepts_nights, beyond_raised_limit, covers, identity, refusal
from meshkit_chaos.history.clusters import cluster_of
from meshkit_chaos.history.commands import run_command, subject_options
from meshkit_chaos.history.model import RunContext
from meshkit_chaos.judge.phrases import counted, listed, say_share
from meshkit_chaos.scenario.names import any_same
from meshkit_chaos.slo import Duration


def decide(
    policy: Policy,
    evidence: Evidence,
    *,
    subject: Subject,
    now: int,
    overrides: Overrides | None = None,
    checked: Iterable[CheckedOverride] = (),
) -> Decision:
    """Decide whether a build may be released. ``checked`` holds the results of verifying override signatures."""
    file = across_renames(overrides or Overrides(), evidence.names)
    branches = tuple(dict.fromkeys(filter(None, (subject.branch, *tested_branches(evidence)))))
    waiving = _Waiving(file, structs.replace(subject, branches=branches), now, {one.override: one for one in checked})
    items = [item for asked in evidence.asked for item in _requirement(asked, evidence, policy, waiving=waiving, now=now)]
    items += _whole_policy(policy, evidence, subject, now=now)
    if not any(item.mode == "blocking" and item.requirement for item in items):
        items.append(
            _of_policy(
                "nothing-blocking",
                "the policy has no requirement in blocking mode",
                remedy="set `mode: blocking` on a requirement",
            )
        )
    blocking = [item for item in items if item.blocks]
    exit_code = OPEN if not blocking else BLOCKED if any(item.code in EVIDENCE for item in blocking) else UNPROVEN
    uses = waiving.uses()
    branch = next(iter(branches), subject.pairs.get("branch", ""))
    return Decision(
        open=exit_code == OPEN,
        exit_code=exit_code,
        sentence=_sentence(items, blocking),
        at=now,
        subject=subject.pairs,
        digests={**subject.members, **{f"file-{number}": digest for number, digest in enumerate(subject.digests, 1)}},
        match=policy.match,
        policy=policy.path,
        policy_digest=policy.digest,
        items=tuple(items),
        overrides=uses,
        overrides_source=_source(file),
        untested=_untested(items, evidence),
        notes=(*_limits(evidence), *evidence.other_settings, *_unread(evidence), *_notes(policy, items)),
        limits=evidence.files.where if evidence.files and evidence.held_to_git else "",
        branch="" if branch in policy.default_branches else branch,
        default_branch=branch if branch in policy.default_branches else "",
        unmerged=subject.unmerged,
        committed=subject.committed,
        accepted=tuple(entry for entry in file.entries if entry.id in waiving.used),
    )


def _source(file: Overrides) -> str:
    """Describe where the overrides were read, so that readers can see whether it was the protected branch."""
    if not file.entries:
        return ""
    where = f" ({file.branch or file.instead})" if file.branch or file.instead else ""
    return f"{file.source}{f' at {file.commit}' if file.commit else ''}{where}"


@dataclass(slots=True)
class _Waiving:
    """A running record of which overrides were used for a decision, and why the others were rejected."""

    file: Overrides
    subject: Subject
    now: int
    checked: Mapping[str, CheckedOverride]
    used: set[str] = field(default_factory=set)
    refused: dict[str, RefusedOverride] = field(default_factory=dict)

    def applied(self, about: RequiredScenario, policy: Policy) -> RequiredScenario:
        """Return the required scenario with the overrides that accept the build's results, and record their use."""
        waivers: dict[str, Override] = {}
        standby: dict[str, Override] = {}
        seldom: dict[str, Override] = {}
        failed, _ = failed_nights(about, policy)
        for entry in self.file.entries:
            if entry.scenario != about.scenario or not self._wanted(entry, about):
                continue
            general = refusal(entry, self.file, self.subject, now=self.now, checked=self.checked)
            why = general or accepts(entry, about.every, repeated=about.repeated)
            why = why or beyond_raised_limit(entry, about.own, about.eased) or spent_on_nights(entry, about, policy)
            if not general and (why is None or why.code != "beyond") and accepts_nights(entry, failed, limit_of(about)):
                seldom.setdefault(entry.objective, entry)
            if entry.objective in waivers:
                continue
            if why is None:
                waivers[entry.objective] = entry
                self.used.add(entry.id)
                continue
            if why.code == "unused" and covers(entry, about.own):
                standby.setdefault(entry.objective, entry)
            self.refused.setdefault(entry.id, why)
        each_night = all(any(one.objectives.get(name) == "fail" for name in seldom) for one in failed)
        named = (self.subject.branch, self.subject.pairs.get("branch", ""), *self.subject.branches)
        branch = next((name for name in named if name and policy.protects(name)), "")
        return replace(
            about,
            waivers=waivers,
            standby=standby,
            seldom=tuple(seldom.values()) if each_night else (),
            branch=branch,
            renewed=self._renewed(about.scenario, branch if policy.reviews(branch) else ""),
            merge_into=self.file.branch,
        )

    def _renewed(self, scenario: str, branch: str) -> frozenset[str]:
        objectives = {one.objective for one in self.file.seen if one.scenario == scenario}
        return frozenset(one for one in objectives if needs_second(self.file, scenario, one, branch=branch, now=self.now))

    def _wanted(self, entry: Override, about: RequiredScenario) -> bool:
        """Return whether an override's objective counts for the requirement."""
        required = about.requirement.objectives
        return not required or entry.objective in required or any(entry.objective in about.wanted(one) for one in about.every)

    def uses(self) -> tuple[OverrideUse, ...]:
        """Return, for each override in the file, whether it was used or why it was rejected."""
        return tuple(self._use(entry) for entry in self.file.entries)

    def _use(self, entry: Override) -> OverrideUse:
        """Return the decision's entry for one override: what it accepted, or why it was rejected."""
        why = None
        if entry.id not in self.used:
            general = refusal(entry, self.file, self.subject, now=self.now, checked=self.checked)
            why = (
                general
                or self.refused.get(entry.id)
                or RefusedOverride("not-required", "the build does not need an override for that scenario id and objective")
            )
        approvers = f"{entry.approver} and {entry.second_approver}" if entry.second_approver else entry.approver
        return OverrideUse(
            id=entry.id,
            scenario=entry.scenario,
            objective=entry.objective,
            refusal=why.code if why else "",
            sentence=why.sentence if why else f"accepts {entry.accept} ({entry.ticket}: {entry.reason})",
            identity="" if why else f"approved by {approvers}; {identity(entry, self.checked)}",
            digest=entry.digest,
        )


def _requirement(
    asked: SelectedScenarios, evidence: Evidence, policy: Policy, *, waiving: _Waiving, now: int
) -> Iterable[Item]:
    """Yield a decision item for each scenario of a requirement, and one if it selects too few scenarios."""
    requirement = asked.requirement
    found = len(asked.scenarios)
    if found < requirement.at_least:
        sentence = f"{counted(found, 'scenario')} found; at least {requirement.at_least} required"
        remedy = "import the missing results, or correct the policy"
        if evidence.files is not None and evidence.files.defined:
            remedy = f"add the scenarios to {evidence.files.unlisted or evidence.files.where}, or correct the policy"
            remedy += evidence.files.or_list_branch(policy.own_branch or "main")
        yield _about(requirement, "too-few-scenarios", sentence, remedy=remedy)
    for scenario in asked.scenarios:
        about = case(requirement, scenario, evidence, now=now, subject=waiving.subject)
        item = judged(waiving.applied(about, policy), evidence, policy)
        waiving.used |= set(item.overrides)
        if evidence.files is not None and item.code not in (*GOOD, *EVIDENCE) and about.defined and about.defined.stricter:
            item = structs.replace(item, remedy=item.remedy + evidence.files.or_list_branch(policy.own_branch or "main"))
        yield item


def _about(requirement: Requirement, code: Code, sentence: str, *, remedy: str) -> Item:
    """Build a decision item about a whole requirement."""
    return Item(requirement=requirement.id, scenario="", mode=requirement.mode, code=code, sentence=sentence, remedy=remedy)


def _of_policy(code: Code, sentence: str, *, remedy: str) -> Item:
    """Build a blocking decision item about the policy as a whole."""
    return Item(requirement="", scenario="", mode="blocking", code=code, sentence=sentence, remedy=remedy)


def _whole_policy(policy: Policy, evidence: Evidence, subject: Subject, *, now: int) -> Iterable[Item]:
    """Yield an item for each unmet condition that concerns no single scenario, such as a missing nightly run."""
    if not subject.known(policy.match):
        option = "--subject commit=…" if policy.match == "commit" else "--digest FILE"
        yield _of_policy("subject-unknown", f"match: {policy.match} needs {option}", remedy=f"pass {option}")
    required = {name for asked in evidence.asked if asked.requirement.mode == "blocking" for name in asked.scenarios}
    if evidence.held_to_git and (unread := [name for name in evidence.unread if name in required]):
        sentence = f"the evidence bundle of {listed(unread)} cannot be read, so its objectives are unknown"
        yield _of_policy(
            "no-objective", sentence, remedy="pass the location of the bundles with --artifacts, or run the scenario again"
        )
    if never := _never_deployed(evidence, policy, subject):
        sentence = f"no run of this build deployed the binary {listed(digest[:12] for digest in never)}"
        yield _of_policy("other-subject", sentence, remedy="test that binary, or remove its --digest")
    selecting = any(selects(one) for one in policy.requirements if one.mode == "blocking")
    if selecting and evidence.files is not None and (invalid := evidence.files.invalid):
        sentence = f"{listed(invalid)} of {evidence.files.invalid_in} cannot be loaded, so the required scenarios are not known"
        remedy = "fix what `meshkit-chaos lint` reports; or list only your scenario files in the policy, with `files: […]`"
        remedy += evidence.files.or_list_branch(policy.own_branch or "main")
        yield _of_policy("too-few-scenarios", sentence, remedy=remedy)
    if selecting and evidence.files is not None and (unmatched := evidence.files.unmatched):
        sentence = f"no scenario file matches {listed(unmatched)} in the policy's `files`"
        yield _of_policy(
            "too-few-scenarios", sentence, remedy="correct or remove that entry; paths start at the repository's root"
        )
    if selecting and evidence.lost_shards:
        sentence = f"no result came from {listed(evidence.lost_shards)}, and git does not know the scenarios of that file"
        yield _of_policy("too-few-scenarios", sentence, remedy="run that shard for this build, and import the results")
    if evidence.held_to_git and evidence.files is not None and (unknown := evidence.files.unknown):
        remedy = "; ".join(filter(None, (f"fetch it and check the gate again: {unknown.command}", unknown.others)))
        item = _of_policy("too-few-scenarios", f"{unknown.cause}, so its scenarios and limits are not known", remedy=remedy)
        yield structs.replace(item, commands=(unknown.command,))
    if policy.nightly is not None and (evidence.nightly_silent or not evidence.nightly_came):
        yield _missing_nightly(policy, policy.nightly, evidence)
    for module, within in policy.exercised_within.items():
        at = evidence.exercised.get(module)
        if at is None:
            sentence = f"the module {module} has never been tested with a fault"
        elif now - at > within.ns:
            ago = Duration((now - at) // 10**9 * 10**9)
            sentence = f"the module {module} was last tested with a fault {ago} ago; at most {within} is allowed"
        else:
            continue
        yield _of_policy("not-exercised", sentence, remedy=_exercise(module, policy, evidence))


def _exercise(module: str, policy: Policy, evidence: Evidence) -> str:
    """Return advice on how to test a module that has not recently been tested with a fault."""
    where = f" in an environment of the class {policy.environment_class}" if policy.environment_class else ""
    defined = evidence.files.defined if evidence.files else ()
    found = next((one for one in defined if any_same([module], one.scenario.modules)), None)
    if found is None:
        return f"run a scenario that lists {module} in its `modules`{where}, and import the results"
    command = run_command(found.scenario.id, RunContext().with_file(found.file), [])
    return f"run a scenario that covers {module}{where}, and import the results: {command}"


def _never_deployed(evidence: Evidence, policy: Policy, subject: Subject) -> list[str]:
    """Return the build's binary digests that none of its runs deployed.

    A result matches the build if all its binaries belong to the build, so the build can still have untested binaries.
    """
    runs = [run for results in evidence.tested.values() for result in results for run in result.runs]
    deployed = {digest for run in runs for digest in (*run.binaries.values(), *(one.digest for one in run.executables))}
    return [one for one in subject.digests if one not in deployed] if policy.match == "digest" and deployed else []


def _missing_nightly(policy: Policy, nightly: Nightly, evidence: Evidence) -> Item:
    """Build the blocking item for a missing nightly run, with a command to run it manually."""
    when = (
        "the schedule has no past date"
        if evidence.nightly_expected is None
        else f"it was due at {minute(evidence.nightly_expected)}"
    )
    where = f" in {listed(evidence.nightly_silent)}" if evidence.nightly_silent else ""
    sentence = f"the nightly run is missing{where}: {when}, and none has reported since"
    stated = nightly.subject | ({"cluster": evidence.nightly_silent[0]} if where else {})
    stated = {"commit": "HEAD"} | ({"branch": policy.own_branch} if policy.own_branch else {}) | stated
    branch = stated.get("branch", "the default branch")
    on_trunk = stated.get("branch", "") in ("", policy.own_branch, *policy.default_branches)
    command = run_command("", _nightly_context(evidence, stated, on_trunk=on_trunk), subject_options(stated))
    each = f", in each of {listed(nightly.clusters)} with its --env and --subject cluster=NAME," if nightly.clusters else ""
    by_hand = f"run it in a checkout of {branch}{'' if where else each} and import the results"
    remedy = f"find out why it did not start, and wait for the next one; or {by_hand}: {command}"
    return structs.replace(_of_policy("nightly-missing", sentence, remedy=remedy), commands=(command,))


def _nightly_context(evidence: Evidence, stated: Mapping[str, str], *, on_trunk: bool) -> RunContext:
    """Return the options for repeating a missing nightly run in its cluster, with the default branch's current paths."""
    results = [one for held in (evidence.tested, evidence.trail) for ones in held.values() for one in ones]
    file_only = RunContext().with_file(results[0].context.file) if results else RunContext()
    model = next((one for one in results if stated.get("cluster") in (None, cluster_of(one))), None)
    if "cluster" in stated:  # the default environment is probably another cluster's
        file_only = structs.replace(file_only, options=(*file_only.options, "--env", "…"))
    context = model.context.without_values() if model is not None else file_only
    if (files := evidence.files) is None or not on_trunk:
        return context
    defined = files.on_trunk or files.defined
    if defined and (files.moved.get(context.file.removeprefix("./")) is not None or not results):
        ran = {one.scenario for one in results if one.context.file == context.file}
        context = context.with_file(next((one for one in defined if one.scenario.id in ran), defined[0]).file)
    return context.with_paths({old: new or "…" for old, new in files.moved.items()})


def _sentence(items: list[Item], blocking: list[Item]) -> str:
    """Summarise a decision in one sentence.

    A scenario that several requirements select is counted once, with its worst item.
    """
    best_first = sorted(items, key=lambda item: (item.code not in GOOD, item.code == "waived"))
    required = list({item.scenario: item for item in best_first if item.mode == "blocking" and item.scenario}.values())
    if not blocking:
        waived = sum(item.code == "waived" for item in required)
        by_override = f": {len(required) - waived} passed, {waived} accepted by override" if waived else ""
        return f"{counted(len(required), 'required scenario')}{by_override or ' passed'}{_simulated(required)}"
    urgent = sorted(blocking, key=lambda item: (item.code not in EVIDENCE, not item.scenario))
    named = listed(dict.fromkeys(_named(item) for item in urgent))
    good = sum(item.code in GOOD for item in required)
    return f"{named}; {good} of {counted(len(required), 'required scenario')} passed{_simulated(required)}"


def _simulated(required: list[Item]) -> str:
    """Return the suffix that marks a summary as based on simulated results, or an empty string."""
    count = sum(item.simulated and item.code != "other-class" for item in required)
    if not count:
        return ""
    return ", simulated" if count == len(required) else f", {count} of them simulated"


_WORDS: dict[Code, str] = {
    "failed": "failed",
    "regression": "is worse than earlier releases",
    "inconclusive": "is inconclusive",
    "invalid": "is invalid",
    "not-run": "did not run",
    "missing": "has no result",
    "stale": "has no recent result",
    "other-subject": "has no result for this build",
    "other-class": "has no result from the required environment class",
    "no-objective": "lacks an objective",
    "too-few-runs": "has too few runs",
    "no-baseline": "has no baseline",
}


def _named(item: Item) -> str:
    """Return a short phrase that explains why an item blocks the release."""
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
    return f"{item.scenario} {_WORDS.get(item.code, item.code)}"


def _untested(items: Iterable[Item], evidence: Evidence) -> tuple[str, ...]:
    """Return the blocking scenarios that have never failed, and so are not known to be able to fail."""
    names = dict.fromkeys(item.scenario for item in items if item.mode == "blocking" and item.scenario)
    return tuple(name for name in names if name not in evidence.seen_failing)


def _limits(evidence: Evidence) -> Iterable[str]:
    """Yield a note that names the commit that the limits come from, if it is known."""
    if evidence.held_to_git and (files := evidence.files) is not None and files.defined and not files.unknown:
        yield f"the limits come from {files.where}" + (f": {files.why}" if files.why else "")


def _unread(evidence: Evidence) -> Iterable[str]:
    """Yield notes on the scenarios that the decision did not require or could not check."""
    if evidence.not_there and not (evidence.files and evidence.files.invalid):
        yield f"not required, because {evidence.belongs} does not have it: {listed(evidence.not_there)}"
    if evidence.unread:
        names = listed(evidence.unread)
        yield (
            f"the objectives of {names} were not checked, because the evidence bundle cannot be read; pass its location "
            "with --artifacts"
        )


def _notes(policy: Policy, items: Iterable[Item]) -> tuple[str, ...]:
    """Return a note on the false alarm rates of the decision's comparisons, per objective and overall."""
    compared = {(item.scenario, one.objective) for item in items for one in item.comparisons}
    if policy.regression is None or not compared:
        return ()
    rate = policy.regression.false_alarms.value
    every = min(1.0, rate * len(compared))
    each = (
        f"compared {counted(len(compared), 'objective')} with earlier releases: the false alarm rate is at most "
        f"{say_share(rate)} for each"
    )
    return (f"{each}, and at most {say_share(every)} overall; these rates do not hold if the test environment drifts",)
