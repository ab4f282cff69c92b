"""Parsing and linting of ``chaos-gate.yaml`` and ``chaos-overrides.yaml`` into frozen values.

Each loader takes a file's bytes and the path to show in messages. It returns the value with its warnings, or all problems at
once. The caller reads the file and, to detect expired overrides, the clock.
"""

import hashlib
import re
from collections import Counter
from collections.abc import Callable, Sequence
from typing import Final

from msgspec import UNSET, structs

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.gate.overrides.model import (
    MAX_OVERRIDE_DURATION,
    Accepted,
    Override,
    Overrides,
    Proof,
    Void,
    has_second_approver,
    is_glob,
    is_same_person,
    lacks_build_identity,
)
from meshkit_chaos.gate.overrides.renewals import SECOND_APPROVER_FROM, with_renewals
from meshkit_chaos.gate.policy.environments import list_environments
from meshkit_chaos.gate.policy.model import (
    MAX_BASELINE_RUNS,
    Alternative,
    Baseline,
    FailureLimit,
    KnownFailure,
    Nightly,
    Policy,
    Regression,
    Requirement,
)
from meshkit_chaos.gate.policy.nightly import load_time_zone
from meshkit_chaos.gate.policy.schema import (
    AlternativeText,
    GateText,
    NightlyText,
    OverridesText,
    OverrideText,
    RegressionText,
    RequirementText,
)
from meshkit_chaos.history.trends.statistics import fisher_min_p_value, rank_critical_pairs
from meshkit_chaos.scenario.lint.similar_names import ScenarioLabels, lint_similar_name
from meshkit_chaos.scenario.project.loader import lint_cron
from meshkit_chaos.scenario.project.settings import PROJECT_FILE, ProjectSettings
from meshkit_chaos.scenario.yaml.bindings import build_value
from meshkit_chaos.scenario.yaml.parser import parse_yaml
from meshkit_chaos.scenario.yaml.problems import Location, ProblemCollector
from meshkit_chaos.scenario.yaml.validation import (
    LoadResult,
    make_load_result,
    merge_with_yaml_problems,
    validate_against_model,
)

_RECORDED_CLASS: Final = re.compile(r"-[0-9a-f]{8}$")


def load_policy(
    data: bytes,
    *,
    path: str,
    labels: ScenarioLabels | None = None,
    project: ProjectSettings | None = None,
    lint: Callable[[Policy, Location], None] | None = None,
) -> LoadResult[Policy]:
    """Parse and lint a gate policy.

    ``labels``: the tags and modules of the scenarios, if they are known. ``project``: the source of defaults. ``lint``:
    further checks, which may read other files.
    """
    composed = parse_yaml(data, path=path)
    if composed.root is None:
        return make_load_result(None, composed.problems)
    text, problems = validate_against_model(GateText, composed.root.data, root=composed.root, path=path)
    findings = ProblemCollector(path, composed.root)
    value = None
    if text is not None:
        value = _build_policy(text, path=path, digest=hashlib.sha256(data).hexdigest())
        if project is not None and project.found:
            value = _with_project_defaults(value, project)
        _lint_policy(text, value, at=Location(findings, ()))
        _lint_labels(value, labels or ScenarioLabels(), at=Location(findings, ()))
        if lint is not None:
            lint(value, Location(findings, ()))
    return make_load_result(value, merge_with_yaml_problems(composed, (*problems, *findings.problems)))


def _with_project_defaults(policy: Policy, project: ProjectSettings) -> Policy:
    """Fill in the protected branches, the environments or clusters, and the nightly schedule, which is in UTC."""
    nightly = policy.nightly
    if nightly is not None and not nightly.cron:
        nightly = structs.replace(nightly, cron=project.schedule, timezone="UTC")
    policy = structs.replace(
        policy, nightly=nightly, branches=policy.branches or project.branches, third_party=project.third_party
    )
    return policy.with_environments(list_environments(project))


def _build_policy(text: GateText, *, path: str, digest: str) -> Policy:
    """Convert a validated gate policy file into a ``Policy``, with defaults filled in."""
    return build_value(
        Policy,
        text,
        path=path,
        digest=digest,
        requirements=tuple(_build_requirement(one, text) for one in text.requirements),
        known_failures=tuple(
            KnownFailure(scenario=one.scenario, objective=one.objective, reason=one.reason, **dict(one.intermittent or ()))
            for one in text.known_failures or ()
        ),
        regression=_build_regression(text.regression) if text.regression else None,
        nightly=_build_nightly(text.nightly) if text.nightly else None,
        simulated=text.simulated == "accepted",
    )


def _build_requirement(text: RequirementText, gate: GateText) -> Requirement:
    """Build a requirement, taking unset keys from the policy's top-level defaults."""
    defaults = build_value(Requirement, gate, id=text.id)  # the policy's top-level defaults
    failures = text.failures or gate.failures
    return build_value(
        Requirement,
        text,
        id=text.id,
        severity=text.severity or "",
        environment_class=text.environment_class or gate.environment_class or "",
        clusters=tuple(dict.fromkeys(text.clusters or ())),
        fresh=text.fresh or defaults.fresh,
        runs=text.runs or defaults.runs,
        mode=text.mode or defaults.mode,
        regression=text.regression == "on",
        simulated=(text.simulated or gate.simulated) == "accepted",
        failures=FailureLimit(at_most=failures.at_most, nights=failures.nights) if failures else None,
    )


def _build_nightly(text: NightlyText) -> Nightly:
    """Convert the ``nightly`` section of a gate policy file into the nightly run's schedule."""
    return build_value(Nightly, text, cron=text.cron or "", clusters=tuple(text.clusters or ()))


def _build_regression(text: RegressionText) -> Regression:
    """Convert the ``regression`` section of a gate policy file into the settings for comparing releases."""
    baseline = build_value(Baseline, text.baseline, subject=text.baseline.subject)
    return build_value(
        Regression, text, baseline=baseline, alternative=build_value(Alternative, text.alternative or AlternativeText())
    )


def _lint_policy(text: GateText, policy: Policy, *, at: Location) -> None:
    """Report mistakes in a gate policy at the YAML location ``at``, such as a requirement that selects nothing."""
    _lint_duplicate_ids([one.id for one in text.requirements], at=at.child("requirements"))
    for number, requirement in enumerate(policy.requirements):
        place = at.child("requirements", number)
        if not (requirement.scenarios or requirement.tags or requirement.modules or requirement.severity):
            place.report("MC303", "this requirement selects no scenarios", hint='to select all of them, write scenarios: ["*"]')
        _lint_environment_class(text.requirements[number].environment_class, at=place)
        _lint_clusters(text.requirements[number].clusters or (), at=place)
        if requirement.regression:
            _lint_comparison(requirement, policy, at=place)
    _lint_environment_class(text.environment_class, at=at)
    if all(requirement.mode == "shadow" for requirement in policy.requirements):
        at.report("MC301", "every requirement is in shadow mode, so this gate can never open")
    if policy.regression is not None and all(one.regression is None for one in text.requirements):
        hint = "set `regression: on` in the requirements that should be compared"
        at.child("regression").report("MC308", "no requirement is compared with earlier releases", hint=hint)
    if policy.nightly is not None:
        _lint_clusters(policy.nightly.clusters, at=at.child("nightly"))
        _lint_nightly(policy.nightly, at=at.child("nightly"))


def _lint_environment_class(name: str | None, *, at: Location) -> None:
    """Report an environment class that can match no run, because runs append a suffix for kind, size and platform."""
    if name and not is_glob(name) and not _RECORDED_CLASS.search(name):
        at.child("environment_class").report(
            "MC306",
            f"no run has the environment class {name!r}, because a run adds a suffix for its kind, size and platform",
            hint=f"write {name}-*",
        )


def _lint_clusters(names: Sequence[str], *, at: Location) -> None:
    """Report cluster names that look like a glob or a list."""
    for number, name in enumerate(names):
        if is_glob(name) or re.search(r"[,;\s]", name):
            message = f"{name!r} is used literally as one cluster name"
            at.child("clusters", number).report("MC307", message, hint="list each cluster separately: [eu-1, us-1]")


def _lint_labels(policy: Policy, labels: ScenarioLabels, *, at: Location) -> None:
    """Warn about tags and modules in a gate policy that look like misspellings of those that the scenarios use."""
    for number, requirement in enumerate(policy.requirements):
        for key in ("modules", "tags"):
            for index, name in enumerate(getattr(requirement, key)):
                lint_similar_name(name, getattr(labels, key), at=at.child("requirements", number, key, index))
    for name in policy.exercised_within:
        lint_similar_name(name, labels.modules, at=at.child("exercised_within", name))


def _lint_duplicate_ids(names: Sequence[str], *, at: Location) -> None:
    """Report each id that occurs more than once in the YAML list at the location ``at``."""
    seen: Counter[str] = Counter()
    for number, name in enumerate(names):
        seen[name] += 1
        if seen[name] > 1:
            at.child(number, "id").report("MC110", f"the id {name!r} is already used", hint="choose another id")


def _lint_comparison(requirement: Requirement, policy: Policy, *, at: Location) -> None:
    """Report a regression check that has no baseline, or too few runs to ever detect a regression.

    This assumes the best case: one release with the maximum number of baseline runs.
    """
    rules = policy.regression
    if rules is None:
        at.child("regression").report(
            "MC305",
            "`regression: on` needs a baseline to compare with",
            hint="add `regression: {baseline: {subject: {branch: main}}}`",
        )
        return
    level = rules.false_alarms.value / 2
    by_time = rank_critical_pairs(level, old_runs=MAX_BASELINE_RUNS, new_runs=requirement.runs)
    by_rate = fisher_min_p_value(old_failures=0, old_runs=MAX_BASELINE_RUNS, new_runs=requirement.runs)
    if by_time is None and (by_rate > level or requirement.runs < rules.minimum_failures):
        message = (
            f"too few runs to detect a regression: {requirement.runs} runs against {MAX_BASELINE_RUNS} baseline runs can "
            f"reach only p = {by_rate:.2g}, but {level:.2g} is needed"
        )
        at.child("regression").report("MC304", message, hint="raise `runs`, or `false_alarms`")


def _lint_nightly(nightly: Nightly, *, at: Location) -> None:
    """Report an invalid cron expression or time zone in the nightly schedule."""
    if nightly.cron:
        lint_cron(nightly.cron, at=at.child("cron"))
    else:
        at.report("MC012", "the key `cron` is missing", hint=f'add `cron: "17 2 * * *"`, or set `schedule` in {PROJECT_FILE}')
    try:
        load_time_zone(nightly.timezone)
    except ValueError as unknown:
        at.child("timezone").report("MC302", str(unknown), hint="for example, UTC or Europe/Berlin")
    except CannotRun as lacking:
        at.child("timezone").report("MC302", lacking.message, hint=lacking.hint)


def load_overrides(data: bytes, *, path: str, now: int | None = None) -> LoadResult[Overrides]:
    """Parse and lint an overrides file. With ``now`` (ns since the epoch), expired overrides get a warning."""
    composed = parse_yaml(data, path=path)
    read = parse_overrides(data, path=path)
    if composed.root is None or read.value is None:
        return read
    findings = ProblemCollector(path, composed.root)
    at = Location(findings, ()).child("overrides")
    for number, entry in enumerate(read.value.entries):
        _lint_override(entry, now, at=at.child(number))
    for number, void in enumerate(read.value.voids):
        _lint_approver(void, at=Location(findings, ()).child("voided", number))
    return make_load_result(read.value, (*read.problems, *findings.problems))


def parse_overrides(data: bytes, *, path: str) -> LoadResult[Overrides]:
    """Parse an overrides file without checking whether its entries may be used.

    The gate decides that for each override separately, and reports it by id.
    """
    composed = parse_yaml(data, path=path)
    if composed.root is None:
        return make_load_result(None, composed.problems)
    text, problems = validate_against_model(OverridesText, composed.root.data, root=composed.root, path=path)
    if text is None:
        return make_load_result(None, merge_with_yaml_problems(composed, problems))
    findings = ProblemCollector(path, composed.root)
    _lint_duplicate_ids([one.id for one in text.overrides], at=Location(findings, ()).child("overrides"))
    revoked = {one.id: f"{one.by}: {one.reason}" for one in text.revoked or ()}
    _lint_revoked([*revoked], [one.id for one in text.overrides], at=Location(findings, ()).child("revoked"))
    voids = tuple(Void(**void.model_dump()) for void in text.voided or ())
    value = Overrides(entries=tuple(map(_build_override, text.overrides)), voids=voids, source=path, revoked=revoked)
    return make_load_result(with_renewals(value), merge_with_yaml_problems(composed, (*problems, *findings.problems)))


def _lint_revoked(revoked: Sequence[str], names: Sequence[str], *, at: Location) -> None:
    """Report revocations of unknown ids, because a typo would leave the override in force."""
    for number, name in enumerate(revoked):
        if name not in names:
            at.child(number, "id").report("MC315", f"there is no override {name!r} to revoke", hint=at.suggest(name, names))


def _build_override(text: OverrideText) -> Override:
    """Convert one validated entry of the overrides file into an ``Override``."""
    return build_value(
        Override,
        text,
        id=text.id,
        subject=text.subject,
        scenario=text.scenario,
        objective=text.objective,
        accept=Accepted(
            within=text.accept.within, failing_runs=text.accept.failing_runs, failing_nights=text.accept.failing_nights or UNSET
        ),
        reason=text.reason,
        ticket=text.ticket,
        author=text.author,
        approver=text.approver,
        created=text.created,
        expires=text.expires,
        proof=_build_proof(text),
    )


def _build_proof(text: OverrideText) -> Proof:
    """Convert an override's ``proof`` key into the evidence of its approver's identity."""
    proof = text.proof
    if proof is None:
        return Proof()
    if proof.signature is not None:
        return Proof(kind="signature", reference=proof.signature)
    if proof.review is not None:
        return Proof(kind="review", reference=proof.review)
    return Proof(kind="environment", reference=proof.environment or "")


def _lint_override(entry: Override, now: int | None, *, at: Location) -> None:
    """Report an override that is too broad, self-approved, expired, or lacks a required second approver."""
    for key in ("scenario", "objective"):
        if is_glob(getattr(entry, key)):
            at.child(key).report("MC311", f"{getattr(entry, key)!r} is a glob; expected a single {key}")
    if lacks_build_identity(entry):
        at.child("subject").report(
            "MC311", "the subject has neither `commit` nor `digest`, so the override would apply to more than one build"
        )
    if entry.expires - entry.created > MAX_OVERRIDE_DURATION.ns:
        at.child("expires").report("MC311", f"`expires` is more than {MAX_OVERRIDE_DURATION} after `created`")
    _lint_approver(entry, at=at)
    if entry.renewal >= SECOND_APPROVER_FROM and not has_second_approver(entry):
        at.report(
            "MC314",
            f"this is renewal {entry.renewal} of the override for {entry.scenario}, {entry.objective}, so it needs a second "
            "approver",
            hint="add `second_approver`",
        )
    if now is not None and entry.expires <= now:
        at.child("expires").report("MC313", f"the override {entry.id} has expired")


def _lint_approver(entry: Override | Void, *, at: Location) -> None:
    if is_same_person(entry.author, entry.approver):
        at.child("approver").report("MC312", f"{entry.approver!r} is also the author", hint="another person must approve it")
