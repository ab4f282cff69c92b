"""The loaders of scenario files and environment files.

Each takes a file's bytes and the path to show in messages. It returns the frozen value with any warnings, or all problems at
once. The caller reads the file.
"""

import hashlib
import posixpath
from dataclasses import replace
from typing import Any

from msgspec import Struct, structs
from pydantic_core import ValidationError

from meshkit_chaos.base.errors import Problem
from meshkit_chaos.scenario.builders.environment import build_environment_description
from meshkit_chaos.scenario.builders.indicators import LintContext, build_indicators
from meshkit_chaos.scenario.builders.scenarios import ScenarioDraft, build_scenario_draft
from meshkit_chaos.scenario.builders.workloads import build_workloads
from meshkit_chaos.scenario.environment.inheritance import BaseReader, MergedEnvironment, merge_with_bases
from meshkit_chaos.scenario.environment.model import EnvironmentDescription, MetricsSettings
from meshkit_chaos.scenario.environment_kinds.selection import select_grammar
from meshkit_chaos.scenario.lint.exported_series import ExportedSeries
from meshkit_chaos.scenario.lint.scenarios import lint_plans, lint_scenarios, lint_unused_indicators
from meshkit_chaos.scenario.lint.workloads import lint_workload_names
from meshkit_chaos.scenario.model import RejectionFinder, ScenarioFile, ScenarioFilter
from meshkit_chaos.scenario.schema.scenarios import DefaultsText, ScenariosText
from meshkit_chaos.scenario.yaml.bindings import field_default
from meshkit_chaos.scenario.yaml.parser import YamlNode, parse_yaml
from meshkit_chaos.scenario.yaml.problems import Location, ProblemCollector
from meshkit_chaos.scenario.yaml.validation import (
    LoadResult,
    make_load_result,
    merge_with_yaml_problems,
    validate_against_model,
)
from meshkit_chaos.scenario.yaml.validation_errors import KeyPath, to_problems, validation_errors
from meshkit_chaos.slo import Duration, Indicator

__all__ = ["LoadResult", "lint_environment", "load_environment", "load_scenarios"]


def load_scenarios(
    data: bytes,
    *,
    path: str,
    environment: EnvironmentDescription | None = None,
    round_every: Duration | None = None,
    exported: ExportedSeries | None = None,
    find_rejections: RejectionFinder | None = None,
    is_selected: ScenarioFilter | None = None,
    read_file: BaseReader = lambda _path: None,
) -> LoadResult[ScenarioFile]:
    """Parse, validate and lint a scenario file. Checks that need an environment run only if one is given.

    ``round_every`` is the scrape interval, by default the environment's or 200ms. Queries are checked against ``exported``, the
    series that a target exports. ``find_rejections`` finds reasons why a scenario cannot be planned, and is called only if
    there are no other errors. With ``is_selected``, only the selected scenarios have to fit the environment.
    ``read_file`` reads the rule files that indicators name.
    """
    parsed = parse_yaml(data, path=path)
    if parsed.root is None:
        return make_load_result(None, parsed.problems)
    validated = _validate_scenarios(parsed.root, path=path)
    findings = ProblemCollector(path, parsed.root)
    drafts: list[ScenarioDraft] = []
    indicators: tuple[Indicator, ...] = ()
    if validated.text is not None:
        metrics = environment.metrics if environment is not None else None
        every = round_every or (metrics.every if metrics is not None else field_default(MetricsSettings.every))
        context = LintContext(
            environment=environment,
            round_every=every,
            exported=exported,
            read_rules=lambda name: read_file(_beside(path, name)),
        )
        drafts, indicators = _build_and_lint(validated, findings, context)
        if (
            is_selected is not None
            and not validated.problems
            and any(problem.severity == "error" for problem in findings.problems)
        ):
            findings.problems[:] = _lint_selection(validated, findings, context, is_selected)
    is_valid = not any(found.severity == "error" for found in (*parsed.problems, *validated.problems, *findings.problems))
    if find_rejections is not None and environment is not None and is_valid:
        lint_plans(drafts, environment, find_rejections)
    problems = merge_with_yaml_problems(parsed, (*validated.problems, *findings.problems))
    scenarios = tuple(draft.scenario for draft in drafts)
    named = validated.text.environment if validated.text is not None else None
    written = (validated.text.indicators if validated.text is not None else None) or {}
    value = ScenarioFile(
        path=path,
        digest=hashlib.sha256(data).hexdigest(),
        environment=named,
        scenarios=scenarios,
        was={draft.scenario.id: draft.text.was for draft in drafts if draft.text.was},
        indicators=indicators,
        rule_files=tuple(dict.fromkeys(_beside(path, file) for text in written.values() for file in text.rules or ())),
        good_when_down=tuple(name for name, text in written.items() if text.good_when_down),
    )
    return make_load_result(value, problems)


def _beside(path: str, name: str) -> str:
    return posixpath.normpath(posixpath.join(posixpath.dirname(path), name))


def load_environment(
    data: bytes, *, path: str, read_base: BaseReader = lambda _path: None
) -> LoadResult[EnvironmentDescription]:
    """Parse, validate and lint an environment file. ``read_base`` reads the files that it extends."""
    return _load_merged_environment(merge_with_bases(data, path=path, read_base=read_base), path)


def lint_environment(data: bytes, *, path: str, read_base: BaseReader) -> tuple[Problem, ...]:
    """Return the problems of an environment file. An abstract file may lack keys, and its templates are not checked."""
    merged = merge_with_bases(data, path=path, read_base=read_base)
    root = merged.parsed.root
    if root is None or not _is_abstract(root):
        return _load_merged_environment(merged, path).problems
    findings = ProblemCollector(path, root)
    if chosen := select_grammar(root.data, Location(findings, ())):
        grammar, written = chosen
        try:
            grammar.model_validate(written)
        except ValidationError as error:
            # A file that extends this one can add top-level keys and their entries.
            depths = {"missing": 2, "missing_one": 1}
            errors = [one for one in validation_errors(error) if len(one["loc"]) > depths.get(one["type"], -1)]
            findings.problems.extend(to_problems(errors, model=grammar, root=root, path=path))
    return make_load_result(root, merged.locate(merge_with_yaml_problems(merged.parsed, findings.problems))).problems


def _is_abstract(root: YamlNode) -> bool:
    return isinstance(root.data, dict) and root.data.get("abstract") is True


def _load_merged_environment(merged: MergedEnvironment, path: str) -> LoadResult[EnvironmentDescription]:
    """Validate, build and lint an environment file that has been merged with its base files."""
    if (root := merged.parsed.root) is None:
        return make_load_result(None, merged.locate(merged.parsed.problems))
    at, value = Location(ProblemCollector(path, root), ()), None
    if _is_abstract(root):
        message = "this file is abstract, so it cannot be used as an environment"
        at.child("abstract").report("MC145", message, hint="use an environment file that extends it")
    elif chosen := select_grammar(root.data, at):
        text, problems = validate_against_model(*chosen, root=root, path=path)
        at.findings.problems.extend(problems)
        if text is not None:
            value = build_environment_description(text, at=at, path=path, digest=merged.digest)
    return make_load_result(value, merged.locate(merge_with_yaml_problems(merged.parsed, at.findings.problems)))


class _ValidatedScenarios(Struct, frozen=True, kw_only=True):
    """The parts of a scenario file that passed validation, and the problems of the rest.

    ``positions`` holds the original index of each valid scenario. ``broken`` names the invalid indicators, or is None if their
    names are unknown. ``defaults_broken`` means that the defaults were dropped because they are invalid.
    """

    text: ScenariosText | None
    problems: tuple[Problem, ...]
    positions: tuple[int, ...] = ()
    broken: frozenset[str] | None = frozenset()
    defaults_broken: bool = False
    workloads_broken: bool = False


def _validate_scenarios(root: YamlNode, *, path: str) -> _ValidatedScenarios:
    """Validate a scenario file. If that fails, validate it again without the invalid parts."""
    try:
        text = ScenariosText.model_validate(root.data)
    except ValidationError as error:
        errors = validation_errors(error)
        problems = tuple(to_problems(errors, model=ScenariosText, root=root, path=path))
        return _validate_remainder(root.data, [detail["loc"] for detail in errors], problems)
    return _ValidatedScenarios(text=text, problems=(), positions=tuple(range(len(text.scenarios))))


def _validate_remainder(data: Any, error_paths: list[KeyPath], problems: tuple[Problem, ...]) -> _ValidatedScenarios:
    """Validate a scenario file without the scenarios, indicators and defaults that have errors."""
    invalid_keys = {place[0] for place in error_paths if len(place) == 1} if all(error_paths) else {"scenarios"}
    if "scenarios" in invalid_keys or not isinstance(data, dict):
        return _ValidatedScenarios(text=None, problems=problems)
    failed = {place[1] for place in error_paths if place[0] == "scenarios" and len(place) > 1}
    broken = {str(place[1]) for place in error_paths if place[0] == "indicators" and len(place) > 1}
    positions = tuple(number for number in range(len(data["scenarios"])) if number not in failed)
    indicators = {} if "indicators" in invalid_keys else data.get("indicators", {})
    rest = {
        "version": 1,
        "indicators": {name: text for name, text in indicators.items() if name not in broken},
        "scenarios": [data["scenarios"][number] for number in positions],
    }
    defaults_broken = any(place[0] == "defaults" for place in error_paths)
    if not defaults_broken and "defaults" in data:
        rest["defaults"] = data["defaults"]
    workloads_broken = any(place[0] == "workloads" for place in error_paths)
    if not workloads_broken and "workloads" in data:
        rest["workloads"] = data["workloads"]
    try:
        text = ScenariosText.model_validate(rest)
    except ValidationError:
        return _ValidatedScenarios(text=None, problems=problems)
    unknown = None if "indicators" in invalid_keys else frozenset(broken)
    return _ValidatedScenarios(
        text=text,
        problems=problems,
        positions=positions,
        broken=unknown,
        defaults_broken=defaults_broken,
        workloads_broken=workloads_broken,
    )


def _lint_selection(
    validated: _ValidatedScenarios, findings: ProblemCollector, context: LintContext, is_selected: ScenarioFilter
) -> list[Problem]:
    """Return the problems of the selected scenarios, and of the indicators and workloads that they use.

    A file that is invalid in any environment keeps all its ``findings``, because the gate could not read it either.
    """
    text, whole, part = validated.text, replace(findings, problems=[]), replace(findings, problems=[])
    assert text is not None
    drafts, _ = _build_and_lint(validated, whole, structs.replace(context, environment=None))
    if any(problem.severity == "error" for problem in whole.problems):
        return findings.problems
    chosen = {number: draft.scenario for number, draft in enumerate(drafts) if is_selected(draft.scenario)}
    indicators = {indicator.name for scenario in chosen.values() for indicator in scenario.indicators}
    workloads = {workload.name for scenario in chosen.values() for workload in scenario.workloads}
    used = {
        "scenarios": [text.scenarios[number] for number in chosen],
        "indicators": {name: one for name, one in (text.indicators or {}).items() if name in indicators},
        "workloads": {name: one for name, one in (text.workloads or {}).items() if name in workloads},
    }
    _build_and_lint(structs.replace(validated, text=text.model_copy(update=used), positions=tuple(chosen)), part, context)
    return part.problems


def _build_and_lint(
    validated: _ValidatedScenarios, findings: ProblemCollector, context: LintContext
) -> tuple[list[ScenarioDraft], tuple[Indicator, ...]]:
    assert validated.text is not None
    at = Location(findings, ())
    workloads = build_workloads(validated.text.workloads or {}, at=at.child("workloads"), context=context)
    context = structs.replace(context, workloads=None if validated.workloads_broken else workloads)
    measured = build_indicators(
        validated.text.indicators or {}, at=at.child("indicators"), context=context, broken=validated.broken
    )
    shared, defaults_at = validated.text.defaults or DefaultsText(), at.child("defaults")
    drafts = [
        build_scenario_draft(
            text, at=at.child("scenarios", place), defaults=shared, defaults_at=defaults_at, measured=measured, context=context
        )
        for text, place in zip(validated.text.scenarios, validated.positions, strict=True)
    ]
    lint_scenarios(drafts, measured=measured, broken=validated.broken, context=context)
    if not validated.problems:
        lint_unused_indicators(drafts, measured, at=at.child("indicators"))
        lint_workload_names(drafts, workloads, measured, at=at.child("workloads"))
    if validated.defaults_broken:
        findings.problems[:] = [found for found in findings.problems if found.rule != "MC120"]
    return drafts, tuple(analysed.indicator for analysed in measured.values())
