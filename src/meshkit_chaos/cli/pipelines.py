"""The ``pipelines`` commands, which generate and check CI pipelines, and publish verdicts."""

from __future__ import annotations

import dataclasses
from pathlib import Path

import click

from meshkit_chaos.cli.app import USAGE
from meshkit_chaos.cli.ci_log_command_escaping import print_ci_commands
from meshkit_chaos.cli.command_group import CommandGroup
from meshkit_chaos.cli.options import format_json
from meshkit_chaos.cli.pipelines_init import init_command, regenerate_pipelines
from meshkit_chaos.errors import DocumentError, Problem, UsageError
from meshkit_chaos.logs import logger
from meshkit_chaos.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.project.lookup import find_project
from meshkit_chaos.project.settings import ProjectSettings
from meshkit_chaos.text_formatting import format_count

FOUND, NOTHING_CHECKED = 1, 2


@click.group("pipelines", cls=CommandGroup, epilog="Example: meshkit-chaos pipelines init github --env etcd-lab.yaml")
def pipelines_command() -> None:
    """Generate CI pipelines for GitHub, Azure or GitLab, and check pipelines for steps that hide failures."""


pipelines_command.add_command(init_command)


@pipelines_command.command("check", epilog="Example: meshkit-chaos pipelines check .github/workflows --format github")
@click.argument("paths", nargs=-1, type=click.Path(path_type=Path))
@click.option(
    "--format",
    "form",
    type=click.Choice(["text", "json", "github"]),
    default="text",
    show_default=True,
    help="The output format.",
)
def check_command(paths: tuple[Path, ...], form: str) -> int:
    """Check pipeline definitions for steps that can hide a failure, releases that bypass the gate, and settings that do not fit
    the policy or the project file. By default, the command checks the current repository. List the jobs that publish a
    release under `release_jobs` in chaos-project.yaml.

    Exits with code 0 if there are at most warnings, 1 if there are errors, 2 if no file calls meshkit-chaos, and 4 if a file
    cannot be read or the project file is invalid.
    """
    from meshkit_chaos.pipelines.false_green_checks import uses_meshkit_chaos  # noqa: PLC0415  # start-up time
    from meshkit_chaos.pipelines.job_classification import link_definitions  # noqa: PLC0415  # start-up time
    from meshkit_chaos.pipelines.parsed_workflow_model import PipelineDefinition  # noqa: PLC0415  # start-up time
    from meshkit_chaos.pipelines.repository_checks import check_pipelines  # noqa: PLC0415  # start-up time
    from meshkit_chaos.pipelines.workflow_file_parser import read_definition  # noqa: PLC0415  # start-up time
    from meshkit_chaos.yaml_loading.problem_formatting import github_annotations, render_problems  # noqa: PLC0415  # start-up time

    project = find_project(Path())
    read: list[PipelineDefinition] = []
    problems: list[Problem] = []
    sources: dict[str, bytes] = {}
    unreadable = 0
    for path in _find_pipeline_files(paths, project):
        sources[str(path)] = _read_file(path)
        try:
            definition = read_definition(sources[str(path)], path=str(path))
        except DocumentError as error:
            problems += error.problems
            unreadable += 1
            continue
        read.append(definition)
    used = sum(map(uses_meshkit_chaos, link_definitions(read)))
    problems += check_pipelines(read, project, regenerate_pipelines)
    match form:
        case "json":
            click.echo(format_json([dataclasses.asdict(problem) for problem in problems]))
        case "github":
            print_ci_commands(github_annotations(problems))
        case _:
            others = {one.path: _read_file(Path(one.path)) for one in problems if one.path not in sources}
            click.echo(render_problems(problems, sources | others), nl=False)
    logger.info(
        f"{format_count(len(sources), 'file')} read, {used} calling meshkit-chaos; {format_count(len(problems), 'problem')} "
        "found"
    )
    if unreadable:
        return USAGE
    if any(problem.severity == "error" for problem in problems):
        return FOUND
    if not used:
        logger.warning("nothing was checked, because no file calls meshkit-chaos")
        return NOTHING_CHECKED
    return 0


def _find_pipeline_files(paths: tuple[Path, ...], project: ProjectSettings) -> list[Path]:
    """Expand files and directories into pipeline YAML files. Without paths, use the standard locations and the release jobs."""
    if not paths:
        standard = (path for platform in PLATFORMS.values() for glob in platform.file_patterns for path in Path().glob(glob))
        declared = (project.folder / release.file for release in project.release_jobs or ())
        return sorted({path.resolve(): path for path in (*filter(Path.is_file, declared), *standard)}.values())
    found: list[Path] = []
    for path in paths:
        found += sorted([*path.glob("*.yml"), *path.glob("*.yaml")]) if path.is_dir() else [path]
    return found


def _read_file(path: Path) -> bytes:
    """Return the content of a file. Raises UsageError if it cannot be read."""
    try:
        return path.read_bytes()
    except OSError as error:
        raise UsageError(
            f"{path} cannot be read: {error.strerror}", hint="pass pipeline files, or directories that contain them"
        ) from error


@pipelines_command.command("publish", epilog="Example: meshkit-chaos pipelines publish chaos-results --to github")
@click.argument("out", type=click.Path(path_type=Path))
@click.option("--to", type=click.Choice(list(PLATFORMS)), required=True, help="The CI platform on which this command runs.")
def publish_command(out: Path, to: str) -> int:
    """Publish the verdict of the results directory OUT as CI annotations and on the job's summary page.

    The reports are regenerated from the journals, so a run that was killed is shown too. A log that contains a secret is
    withheld. If a journal contains a secret, OUT is moved away and nothing is published.

    Like `report`, the command exits with code 0 only if every scenario passed.
    """
    from meshkit_chaos.judge.exit_code import exit_code  # noqa: PLC0415  # start-up time
    from meshkit_chaos.pipelines.artifact_secret_scrubbing import prepare_for_upload  # noqa: PLC0415  # start-up time
    from meshkit_chaos.pipelines.ci_annotations import format_annotations  # noqa: PLC0415  # start-up time

    results = prepare_for_upload(out)
    print_ci_commands(format_annotations(results.verdict, platform=to))
    print_ci_commands(PLATFORMS[to].publish_summary(out / "summary.md"))
    return exit_code(results.verdict)
