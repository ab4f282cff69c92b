"""Parsing and linting of ``chaos-gate.yaml`` and ``chaos-overrides.yaml`` into frozen values.

Each loader takes a file's bytes and the path to show in messages. It returns the value with its warnings, or all problems at
once. The caller reads the file and, to detect expired overrides, the clock.
"""

from __future__ import annotations

import hashlib
import re
from collections import Counter
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Final

from cronsim import CronSim, CronSimError

from meshkit_chaos.errors import CannotRun
from meshkit_chaos.gate.exact_tests import fisher_least, rank_needs
from meshkit_chaos.gate.grammar import (
    AlternativeText,
    GateText,
    NightlyText,
    OverridesText,
    OverrideText,
    RegressionText,
    RequirementText,
)
from meshkit_chaos.gate.overrides import (
    LONGEST_OVERRIDE,
    Accepted,
    Override,
    Overrides,
    Proof,
    is_glob,
    same,
    second_approved,
    too_loose,
)
from meshkit_chaos.gate.policy import (
    MOST_BASELINE_RUNS,
    Alternative,
    Baseline,
    Failures,
    Nightly,
    Policy,
    Regression,
    Requirement,
)
from meshkit_chaos.gate.renewals import MOST_ALONE, with_renewals
from meshkit_chaos.gate.schedule import zone
from meshkit_chaos.scenario.admission import Loaded, admitted, loaded, without_echoes
from meshkit_chaos.scenario.filling import filled
from meshkit_chaos.scenario.findings import At, Findings
from meshkit_chaos.scenario.lint_names import Labels, lint_name
from meshkit_chaos.scenario.yaml_positions import compose

_RECORDED_CLASS: Final = re.compile(r"-[0-9a-f]{8}$")


def load_policy(data: bytes, *, path: str, labels: Labels | None = None) -> Loaded[Policy]:
    """Parse and lint a gate policy. ``labels``: the tags and modules of the scenarios, if they are known."""
    composed = compose(data, path=path)
    if composed.root is None:
        return loaded(None, composed.problems)
    text, problems = admitted(GateText, composed.root.data, root=composed.root, path=path)
    findings = Findings(path, composed.root)
    value = None
    if text is not None:
        value = _policy(text, path=path, digest=hashlib.sha256(data).hexdigest())
        _lint_policy(text, value, at=At(findings, ()))
        _lint_labels(value, labels or Labels(), at=At(findings, ()))
    return loaded(value, without_echoes(composed, (*problems, *findings.problems)))


def _policy(text: GateText, *, path: str, digest: str) -> Policy:
    return filled(
        Policy,
        text,
        path=path,
        digest=digest,
        requirements=tuple(_requirement(one, text) for one in text.requirements),
        regression=_regression(text.regression) if text.regression else None,
        nightly=_nightly(text.nightly) if text.nightly else None,
        simulated=text.simulated == "accepted",
    )


def _requirement(text: RequirementText, around: GateText) -> Requirement:
    """Build a requirement, taking unset keys from the policy's top-level defaults."""
    common = filled(Requirement, around, id=text.id)  # the policy's top-level defaults
    seldom = text.failures or around.failures
    return filled(
        Requirement,
        text,
        id=text.id,
        severity=text.severity or "",
        environment_class=text.environment_class or around.environment_class or "",
        clusters=tuple(dict.fromkeys(text.clusters or ())),
        fresh=text.fresh or common.fresh,
        runs=text.runs or common.runs,
        mode=text.mode or common.mode,
        regression=text.regression == "on",
        simulated=(text.simulated or around.simulated) == "accepted",
        failures=Failures(at_most=seldom.at_most, nights=seldom.nights) if seldom else None,
    )


def _nightly(text: NightlyText) -> Nightly:
    return filled(Nightly, text, cron=text.cron, clusters=tuple(text.clusters or ()))


def _regression(text: RegressionText) -> Regression:
    baseline = filled(Baseline, text.baseline, subject=text.baseline.subject)
    return filled(Regression, text, baseline=baseline, alternative=filled(Alternative, text.alternative or AlternativeText()))


def _lint_policy(text: GateText, policy: Policy, *, at: At) -> None:
    """Report mistakes in a policy, such as duplicate ids or a requirement that selects nothing."""
    _lint_names([one.id for one in text.requirements], at=at.below("requirements"))
    for number, requirement in enumerate(policy.requirements):
        place = at.below("requirements", number)
        if not (requirement.scenarios or requirement.tags or requirement.modules or requirement.severity):
            place.say("MC303", "this requirement selects no scenarios", hint='to select all of them, write scenarios: ["*"]')
        _lint_class(text.requirements[number].environment_class, at=place)
        _lint_clusters(text.requirements[number].clusters or (), at=place)
        if requirement.regression:
            _lint_comparison(requirement, policy, at=place)
    _lint_class(text.environment_class, at=at)
    if all(requirement.mode == "shadow" for requirement in policy.requirements):
        at.say("MC301", "every requirement is in shadow mode, so this gate can never open")
    if policy.regression is not None and all(one.regression is None for one in text.requirements):
        hint = "set `regression: on` in the requirements that should be compared"
        at.below("regression").say("MC308", "no requirement is compared with earlier releases", hint=hint)
    if policy.nightly is not None:
        _lint_clusters(policy.nightly.clusters, at=at.below("nightly"))
        _lint_nightly(policy.nightly, at=at.below("nightly"))


def _lint_class(name: str | None, *, at: At) -> None:
    """Report an environment class that can match no run, because runs append a suffix for kind, size and platform."""
    if name and not is_glob(name) and not _RECORDED_CLASS.search(name):
        at.below("environment_class").say(
            "MC306",
            f"no run has the environment class {name!r}, because a run adds a suffix for its kind, size and platform",
            hint=f"write {name}-*",
        )


def _lint_clusters(names: Sequence[str], *, at: At) -> None:
    """Report cluster names that look like a glob or a list."""
    for number, name in enumerate(names):
        if is_glob(name) or re.search(r"[,;\s]", name):
            message = f"{name!r} is used literally as one cluster name"
            at.below("clusters", number).say("MC307", message, hint="list each cluster separately: [eu-1, us-1]")


def _lint_labels(policy: Policy, labels: Labels, *, at: At) -> None:
    """Report tags and modules that the scenarios spell differently."""
    for number, requirement in enumerate(policy.requirements):
        for key in ("modules", "tags"):
            for index, name in enumerate(getattr(requirement, key)):
                lint_name(name, getattr(labels, key), at=at.below("requirements", number, key, index))
    for name in policy.exercised_within:
        lint_name(name, labels.modules, at=at.below("exercised_within", name))


def _lint_names(names: Sequence[str], *, at: At) -> None:
    seen: Counter[str] = Counter()
    for number, name in enumerate(names):
        seen[name] += 1
        if seen[name] > 1:
            at.below(number, "id").say("MC110", f"the id {name!r} is already used", hint="choose another id")


def _lint_comparison(requirement: Requirement, policy: Policy, *, at: At) -> None:
    """Report a regression check that has no baseline, or too few runs to ever detect a regression.

    This assumes the best case: one release with the maximum number of baseline runs.
    """
    rules = policy.regression
    if rules is None:
        at.below("regression").say(
            "MC305",
            "`regression: on` needs a baseline to compare with",
            hint="add `regression: {baseline: {subject: {branch: main}}}`",
        )
        return
    level = rules.false_alarms.value / 2
    by_time = rank_needs(level, old_runs=MOST_BASELINE_RUNS, new_runs=requirement.runs)
    by_rate = fisher_least(old_failures=0, old_runs=MOST_BASELINE_RUNS, new_runs=requirement.runs)
    if by_time is None and (by_rate > level or requirement.runs < rules.minimum_failures):
        message = (
            f"too few runs to detect a regression: {requirement.runs} runs against {MOST_BASELINE_RUNS} baseline runs can "
            f"reach only p = {by_rate:.2g}, but {level:.2g} is needed"
        )
        at.below("regression").say("MC304", message, hint="raise `runs`, or `false_alarms`")


def _lint_nightly(nightly: Nightly, *, at: At) -> None:
    """Report an invalid cron expression or time zone in the nightly schedule."""
    try:
        CronSim(nightly.cron, datetime(2026, 1, 1, tzinfo=UTC))
        known = len(nightly.cron.split()) == 5
    except CronSimError:
        known = False
    if not known:
        at.below("cron").say(
            "MC302", f"{nightly.cron!r} is not a valid cron expression; expected five fields", hint='for example, "0 2 * * *"'
        )
    try:
        zone(nightly.timezone)
    except ValueError as unknown:
        at.below("timezone").say("MC302", str(unknown), hint="for example, UTC or Europe/Berlin")
    except CannotRun as lacking:
        at.below("timezone").say("MC302", lacking.message, hint=lacking.hint)


def load_overrides(data: bytes, *, path: str, now: int | None = None) -> Loaded[Overrides]:
    """Parse and lint an overrides file. With ``now`` (ns since the epoch), expired overrides get a warning."""
    composed = compose(data, path=path)
    read = read_overrides(data, path=path)
    if composed.root is None or read.value is None:
        return read
    findings = Findings(path, composed.root)
    at = At(findings, ()).below("overrides")
    for number, entry in enumerate(read.value.entries):
        _lint_override(entry, now, at=at.below(number))
    return loaded(read.value, (*read.problems, *findings.problems))


def read_overrides(data: bytes, *, path: str) -> Loaded[Overrides]:
    """Parse an overrides file without checking whether its entries may be used.

    The gate decides that for each override separately, and reports it by id.
    """
    composed = compose(data, path=path)
    if composed.root is None:
        return loaded(None, composed.problems)
    text, problems = admitted(OverridesText, composed.root.data, root=composed.root, path=path)
    if text is None:
        return loaded(None, without_echoes(composed, problems))
    findings = Findings(path, composed.root)
    _lint_names([one.id for one in text.overrides], at=At(findings, ()).below("overrides"))
    revoked = {one.id: f"{one.by}: {one.reason}" for one in text.revoked or ()}
    _lint_revoked([*revoked], [one.id for one in text.overrides], at=At(findings, ()).below("revoked"))
    value = Overrides(entries=tuple(map(_override, text.overrides)), source=path, revoked=revoked)
    return loaded(with_renewals(value), without_echoes(composed, (*problems, *findings.problems)))


def _lint_revoked(revoked: Sequence[str], names: Sequence[str], *, at: At) -> None:
    """Report revocations of unknown ids, because a typo would leave the override in force."""
    for number, name in enumerate(revoked):
        if name not in names:
            at.below(number, "id").say("MC315", f"there is no override {name!r} to revoke", hint=at.meant(name, names))


def _override(text: OverrideText) -> Override:
    return filled(
        Override,
        text,
        id=text.id,
        subject=text.subject,
        scenario=text.scenario,
        objective=text.objective,
        accept=Accepted(within=text.accept.within, failing_runs=text.accept.failing_runs),
        reason=text.reason,
        ticket=text.ticket,
        author=text.author,
        approver=text.approver,
        created=text.created,
        expires=text.expires,
        proof=_proof(text),
    )


def _proof(text: OverrideText) -> Proof:
    """Convert an override's ``proof`` key into the evidence of its approver's identity."""
    proof = text.proof
    if proof is None:
        return Proof()
    if proof.signature is not None:
        return Proof(kind="signature", reference=proof.signature)
    if proof.review is not None:
        return Proof(kind="review", reference=proof.review)
    return Proof(kind="environment", reference=proof.environment or "")


def _lint_override(entry: Override, now: int | None, *, at: At) -> None:
    """Report an override that is too broad, self-approved, expired, or lacks a required second approver."""
    for key in ("scenario", "objective"):
        if is_glob(getattr(entry, key)):
            at.below(key).say("MC311", f"{getattr(entry, key)!r} is a glob; expected a single {key}")
    if too_loose(entry):
        at.below("subject").say(
            "MC311", "the subject has neither `commit` nor `digest`, so the override would apply to more than one build"
        )
    if entry.expires - entry.created > LONGEST_OVERRIDE.ns:
        at.below("expires").say("MC311", f"`expires` is more than {LONGEST_OVERRIDE} after `created`")
    if same(entry.author, entry.approver):
        at.below("approver").say(
            "MC312", f"{entry.approver!r} is also the author", hint="another person must approve the override"
        )
    if entry.renewal >= MOST_ALONE and not second_approved(entry):
        at.say(
            "MC314",
            f"this is renewal {entry.renewal} of the override for {entry.scenario}, {entry.objective}, so it needs a second "
            "approver",
            hint="add `second_approver`",
        )
    if now is not None and entry.expires <= now:
        at.below("expires").say("MC313", f"the override {entry.id} has expired")
