"""Run all pipeline checks on a set of files, and drop the warnings that a comment silences."""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import ChaosError, Problem
from meshkit_chaos.base.logs import logger
from meshkit_chaos.ci.pipelines.checks.edits import find_unsupported_edits
from meshkit_chaos.ci.pipelines.checks.hidden_failures import find_pipeline_problems
from meshkit_chaos.ci.pipelines.checks.jobs import link_definitions
from meshkit_chaos.ci.pipelines.checks.policy import (
    find_policy_mismatches,
    find_unrun_scenarios,
    read_project_policy,
    warning_at_key,
)
from meshkit_chaos.ci.pipelines.checks.project import find_project_mismatches
from meshkit_chaos.ci.pipelines.checks.release_jobs import find_missing_declaration, find_ungated_releases
from meshkit_chaos.ci.pipelines.platforms.model import PipelineDefinition
from meshkit_chaos.ci.pipelines.platforms.parser import read_definition
from meshkit_chaos.ci.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.ci.pipelines.privileges import describe_changed_needs
from meshkit_chaos.scenario.project.settings import PROJECT_FILE, ProjectSettings

_SILENCEABLE_ERRORS: Final = ("MP122", "MP134")
_IGNORE: Final = re.compile(r"#\s*meshkit-chaos:\s*ignore\[([^\]]*)\]")

Regenerate = Callable[[str, ProjectSettings], Mapping[str, str]]
"""Returns the text of each file that ``pipelines init`` would overwrite, given a platform's name and the project."""


def check_pipelines(
    definitions: Sequence[PipelineDefinition], project: ProjectSettings, regenerate: Regenerate
) -> list[Problem]:
    """Return the problems within each file, between the files, and with the project."""
    linked = link_definitions(definitions)
    problems = [problem for definition in linked for problem in find_pipeline_problems(definition)]
    own = [one for one in linked if Path(one.path).resolve().is_relative_to(project.folder.resolve())]
    generated: dict[str, PipelineDefinition] = {}
    try:
        problems += find_project_mismatches(own, project)
        if policy := read_project_policy(project):
            problems += find_policy_mismatches(own, project, policy)
        # Pipelines that lag behind the project file differ in many places, and already have the hint to generate them again.
        if project.found and all(_is_silenced(one) for one in problems if Path(one.path).name == PROJECT_FILE):
            generated = dict(_generate_again(own, project, regenerate))
    except ChaosError, OSError:
        logger.warning("the pipelines were not compared with the project, whose files have errors; run `meshkit-chaos lint`")
    pairs = [(one, generated[one.path]) for one in own if one.path in generated]
    problems += (outdated := [problem for pair in pairs for problem in _find_changed_needs(*pair, project)])
    if all(map(_is_silenced, outdated)):
        problems += (edit for pair in pairs for edit in find_unsupported_edits(*pair))
    problems += find_ungated_releases(linked, project)
    problems += find_missing_declaration(own, project, generated)
    kept = [problem for problem in dict.fromkeys(problems) if problem.severity == "error" or not _is_silenced(problem)]
    # These are reported as warnings, so that a comment can silence them.
    return [replace(problem, severity="error") if problem.rule.startswith(_SILENCEABLE_ERRORS) else problem for problem in kept]


def _find_changed_needs(
    actual: PipelineDefinition, expected: PipelineDefinition, project: ProjectSettings
) -> Iterator[Problem]:
    """Find the privileges that the scenarios have come to need, or ceased to need, since the file was generated."""
    hint = f"run `meshkit-chaos pipelines init {actual.platform} --force`"
    if runner := PLATFORMS[actual.platform].privileged_runner:
        hint += f"; for any privilege, {runner}"
    for message in describe_changed_needs(actual.lines, expected.lines):
        yield warning_at_key(project.folder / PROJECT_FILE, ("scenarios",), "outdated-pipeline", message, hint)


def _generate_again(
    definitions: Sequence[PipelineDefinition], project: ProjectSettings, regenerate: Regenerate
) -> Iterator[tuple[str, PipelineDefinition]]:
    """Yield the path of each generated file, with what ``pipelines init`` would write there."""
    for platform in dict.fromkeys(one.platform for one in definitions):
        try:
            texts = {(project.folder / name).resolve(): text for name, text in regenerate(platform, project).items()}
        except ChaosError as error:
            logger.warning(f"edits were not checked, because `pipelines init {platform}` would fail: {error.message}")
            continue
        for definition in definitions:
            if text := texts.get(Path(definition.path).resolve()):
                yield definition.path, read_definition(text.encode(), path=definition.path)


def check_required_scenarios(project: ProjectSettings) -> tuple[Problem, ...]:
    """Return an error for each requirement that the scenario files cannot meet. This needs no pipeline file."""
    policy = read_project_policy(project)
    found = find_unrun_scenarios(project, policy) if policy else ()
    return tuple(replace(one, severity="error") for one in found if one.rule.startswith("MP134") and not _is_silenced(one))


def _is_silenced(problem: Problem) -> bool:
    """Return whether the problem's line, or a comment line directly above it, silences the rule by id or name."""
    lines = ["", *Path(problem.path).read_text(encoding="utf-8", errors="replace").split("\n")]
    above = [line for line in lines[problem.line - 1 : problem.line] if line.lstrip().startswith("#")]
    lists = _IGNORE.findall(" ".join(above + lines[problem.line : problem.line + 1]))
    return any(name.strip() in problem.rule.split() for names in lists for name in names.split(","))
