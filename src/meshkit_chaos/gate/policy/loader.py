"""Parsing and linting of ``chaos-gate.yaml`` and ``chaos-overrides.yaml`` into frozen values.

Each loader takes a file's bytes and the path to show in messages. It returns the value with its warnings, or all problems at
once. The caller reads the file and, to detect expired overrides, the clock.
"""

import hashlib
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cache
from typing import Any, Final, cast

from msgspec import UNSET, structs

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.gate.overrides.model import (
    MAX_OVERRIDE_DURATION,
    Accepted,
    Override,
    Overrides,
    Proof,
    ProofKind,
    Void,
    is_glob,
    is_same_person,
    lacks_build_identity,
)
from meshkit_chaos.gate.overrides.renewals import count_renewals, lacks_second_approver, with_history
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
        policy,
        nightly=nightly,
        branches=policy.branches or project.branches,
        third_party=project.third_party,
        built_from_commit=project.built_from_commit,
    )
    return policy.with_environments(list_environments(project))


def _build_policy(text: GateText, *, path: str, digest: str) -> Policy:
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
    return build_value(Nightly, text, cron=text.cron or "", clusters=tuple(text.clusters or ()))


def _build_regression(text: RegressionText) -> Regression:
    baseline = build_value(Baseline, text.baseline, subject=text.baseline.subject)
    return build_value(
        Regression, text, baseline=baseline, alternative=build_value(Alternative, text.alternative or AlternativeText())
    )


def _lint_policy(text: GateText, policy: Policy, *, at: Location) -> None:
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
    if name and not is_glob(name) and not _RECORDED_CLASS.search(name):
        at.child("environment_class").report(
            "MC306",
            f"no run has the environment class {name!r}, because a run adds a suffix for its kind, size and platform",
            hint=f"write {name}-*",
        )


def _lint_clusters(names: Sequence[str], *, at: Location) -> None:
    for number, name in enumerate(names):
        if is_glob(name) or re.search(r"[,;\s]", name):
            message = f"{name!r} is used literally as one cluster name"
            at.child("clusters", number).report("MC307", message, hint="list each cluster separately: [eu-1, us-1]")


def _lint_labels(policy: Policy, labels: ScenarioLabels, *, at: Location) -> None:
    for number, requirement in enumerate(policy.requirements):
        for key in ("modules", "tags"):
            for index, name in enumerate(getattr(requirement, key)):
                lint_similar_name(name, getattr(labels, key), at=at.child("requirements", number, key, index))
    for name in policy.exercised_within:
        lint_similar_name(name, labels.modules, at=at.child("exercised_within", name))


def _lint_duplicate_ids(names: Sequence[str], *, at: Location) -> None:
    seen = set[str]()
    for number, name in enumerate(names):
        if name in seen:
            at.child(number, "id").report("MC110", f"the id {name!r} is already used", hint="choose another id")
        seen.add(name)


def _lint_comparison(requirement: Requirement, policy: Policy, *, at: Location) -> None:
    """Report a missing baseline, or too few runs to detect a regression even against the largest possible one."""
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


def load_overrides(data: bytes, *, path: str, lints: bool = True, now: int | None = None) -> LoadResult[Overrides]:
    """Parse an overrides file. With ``now`` (ns since the epoch), expired overrides get a warning.

    The gate turns ``lints`` off, because it decides for each entry whether it may be used, and reports that by id.
    """
    composed = parse_yaml(data, path=path)
    if composed.root is None:
        return make_load_result(None, composed.problems)
    text, problems = validate_against_model(OverridesText, composed.root.data, root=composed.root, path=path)
    findings, file = ProblemCollector(path, composed.root), with_history(_build_overrides(text, path)) if text else None
    if file is not None:
        at, names = Location(findings, ()), [entry.id for entry in file.entries]
        _lint_duplicate_ids(names, at=at.child("overrides"))
        unknown = file.revoked.keys() - names  # a typo would leave the override in force
        for number, name in (pair for pair in enumerate(file.revoked) if pair[1] in unknown):
            message = f"there is no override {name!r} to revoke"
            at.child("revoked", number, "id").report("MC315", message, hint=at.suggest(name, names))
        if lints:
            _lint_entries(file, now, at=at)
    return make_load_result(file, merge_with_yaml_problems(composed, (*problems, *findings.problems)))


def parse_versions(versions: Iterable[bytes]) -> Iterator[Overrides]:
    """Yield the entries and revocations in past versions of an overrides file. An item that they share is parsed once."""

    @cache
    def parse(data: bytes) -> Overrides | None:
        if (root := parse_yaml(data, path="").root) is None or not isinstance(root.data, dict):
            return None
        text, _ = validate_against_model(OverridesText, {"version": 1, "overrides": []} | root.data, root=root, path="")
        return _build_overrides(text, "") if text else None

    for data in versions:
        parts = list(map(parse, _split_into_items(data)))
        files = list(filter(None, parts if all(parts) else [parse(data)]))  # an item may refer to another one's anchor
        revoked = {name: why for file in files for name, why in file.revoked.items()}
        yield Overrides(entries=tuple(entry for file in files for entry in file.entries), revoked=revoked)


def _split_into_items(data: bytes) -> Iterator[bytes]:
    """Yield a document for each item of a top-level block list, and one for each other top-level key."""
    sections = re.split(rb"(?m)^(?=\w)", re.sub(rb"(?m)^(#.*|---)\n", b"", data))
    for section in filter(bytes.strip, sections):
        if first := re.match(rb"(\w+:\s*\n(?: *#.*\n)*)( *- )", section):
            yield from (first[1] + item for item in re.split(rb"(?m)^(?=%b)" % first[2], section[first.end(1) :])[1:])
        else:
            yield section


def _build_overrides(text: OverridesText, path: str) -> Overrides:
    voids = tuple(Void(**dict(void)) for void in text.voided or ())
    revoked = {entry.id: f"{entry.by}: {entry.reason}" for entry in text.revoked or ()}
    return Overrides(entries=tuple(map(_build_override, text.overrides)), voids=voids, source=path, revoked=revoked)


def _build_override(text: OverrideText) -> Override:
    limits = text.accept
    accept = Accepted(within=limits.within, failing_runs=limits.failing_runs, failing_nights=limits.failing_nights or UNSET)
    kind, reference = next((pair for pair in text.proof or () if pair[1] is not None), ("none", ""))
    proof = Proof(kind=cast("ProofKind", kind), reference=reference)
    values: dict[str, Any] = {**dict(text), "accept": accept, "proof": proof, "second_approver": text.second_approver or ""}
    return Override(**values)


def _lint_entries(file: Overrides, now: int | None, *, at: Location) -> None:
    for number, void in enumerate(file.voids):
        _lint_approver(void, at=at.child("voided", number))
    for number, entry in enumerate(file.entries):
        place = at.child("overrides", number)
        for key in ("scenario", "objective"):
            if is_glob(getattr(entry, key)):
                place.child(key).report("MC311", f"{getattr(entry, key)!r} is a glob; expected a single {key}")
        if lacks_build_identity(entry):
            message = "the subject has neither `commit` nor `digest`, so the override would apply to more than one build"
            place.child("subject").report("MC311", message)
        if entry.expires - entry.created > MAX_OVERRIDE_DURATION.ns:
            place.child("expires").report("MC311", f"`expires` is more than {MAX_OVERRIDE_DURATION} after `created`")
        _lint_approver(entry, at=place)
        if lacks_second_approver(file, entry):
            message = f"this is renewal {count_renewals(file, entry)} of the override for {entry.scenario}, {entry.objective}"
            place.report("MC314", f"{message}, so it needs a second approver", hint="add `second_approver`")
        if now is not None and entry.expires <= now:
            place.child("expires").report("MC313", f"the override {entry.id} has expired")


def _lint_approver(entry: Override | Void, *, at: Location) -> None:
    if is_same_person(entry.author, entry.approver):
        at.child("approver").report("MC312", f"{entry.approver!r} is also the author", hint="another person must approve it")
