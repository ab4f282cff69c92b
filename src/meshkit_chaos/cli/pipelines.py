"""The ``pipelines`` commands, which generate and check CI pipelines, publish verdicts and read approvals."""

from __future__ import annotations

import dataclasses
import shlex
from pathlib import Path

import click

from meshkit_chaos.cli.app import USAGE
from meshkit_chaos.cli.ci_log_command_escaping import print_ci_commands
from meshkit_chaos.cli.command_group import CommandGroup
from meshkit_chaos.cli.options import FORMAT, format_json
from meshkit_chaos.errors import DocumentError, Problem, UsageError
from meshkit_chaos.logs import logger
from meshkit_chaos.pipelines.platforms.platform_interface import CiPlatform
from meshkit_chaos.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.pipelines.settings import PipelineSettings, validate_settings
from meshkit_chaos.text_formatting import format_count

FOUND, NOTHING_CHECKED = 1, 2


@click.group("pipelines", cls=CommandGroup, epilog="Example: meshkit-chaos pipelines init github --env etcd-lab.yaml")
def pipelines_command() -> None:
    """Generate CI pipelines for GitHub Actions or Azure Pipelines, and check pipelines for steps that hide failures."""


@pipelines_command.command(
    "init", epilog="Example: meshkit-chaos pipelines init github --env etcd-lab.yaml --shards 2 --tag smoke"
)
@click.argument("platform", type=click.Choice(list(PLATFORMS)))
@click.option(
    "--dir",
    "folder",
    type=click.Path(path_type=Path),
    default=Path(),
    help="The root of the repository.  [default: the current directory]",
)
@click.option("--force", is_flag=True, help="Overwrite existing files.")
@click.option("--file", "-f", "file", default="chaos-scenarios.yaml", show_default=True, help="The scenario file.")
@click.option("--tests", default="chaos-scenarios.test.yaml", show_default=True, help="The test file for the scenarios.")
@click.option(
    "--env",
    "environments",
    metavar="FILE|ID",
    multiple=True,
    help="Run the nightly scenarios in this environment: an environment file, or the id of a running environment. Can be "
    "repeated.",
)
@click.option(
    "--matrix",
    metavar="FILE",
    default="",
    help="Run the nightly scenarios on every cluster listed in FILE, each with its own runner and secrets. Use this instead "
    "of --env.",
)
@click.option("--tag", "tags", multiple=True, help="Run only scenarios with this tag. Can be repeated.")
@click.option(
    "--shards",
    type=click.IntRange(1, 64),
    default=1,
    show_default=True,
    help="The number of parallel jobs that share the scenarios of each environment.",
)
@click.option(
    "--simulated",
    metavar="FILE",
    default="",
    help="Run the scenarios for each pull request in the environment in FILE, which must describe a simulated cluster. "
    "Without this option, the pull request job only runs `lint` and `test`.",
)
@click.option(
    "--native",
    is_flag=True,
    help="Add a step that compiles the system under test, as defined under `binaries` in the environment file. The scenarios "
    "then run against the compiled binaries.",
)
@click.option(
    "--bisect",
    metavar="DURATION",
    default="",
    help="After a new failure, run `bisect` for up to DURATION to find the commit that caused it.",
)
@click.option(
    "--compare",
    metavar="FILE",
    default="",
    help="Build each pull request and its base commit, run the scenarios on both in the environment in FILE, and compare the "
    "results.",
)
@click.option("--policy", default="chaos-gate.yaml", show_default=True, help="The gate policy file.")
@click.option(
    "--branch",
    default="main",
    show_default=True,
    help="The protected branch, from which the gate reads its policy and overrides.",
)
@click.option(
    "--install",
    "install",
    metavar="LINE",
    multiple=True,
    help="A shell command that installs meshkit-chaos from a source that you trust. Can be repeated. Without it, the jobs "
    "fail at the installation step.",
)
@click.option(
    "--runs-on",
    "runs_on",
    metavar="LABEL",
    multiple=True,
    help="Run scenarios on your own machines: a runner label on GitHub (can be repeated), or a pool on Azure.  [default: "
    "hosted runners]",
)
@click.option("--python", default="3.13", show_default=True, help="The Python version that the jobs use.")
@click.option(
    "--spread",
    metavar="DURATION",
    default="10s",
    show_default=True,
    help="Delay the first fault by up to DURATION, with a different delay in each run. A scenario's own `spread` setting "
    "takes precedence.",
)
@click.option(
    "--control",
    is_flag=True,
    help="In nightly runs, also run each scenario without its faults, as a control. This doubles the run time.",
)
@click.option("--cron", default="17 2 * * *", show_default=True, help="The cron schedule of the nightly pipeline, in UTC.")
@click.option(
    "--recover-cron",
    default="47 5 * * *",
    show_default=True,
    help="The cron schedule, in UTC, of the pipeline that rolls back anything a nightly run left broken.",
)
@click.option(
    "--routes",
    metavar="FILE",
    default="",
    help="Send notifications as configured in this routes file, such as chaos-notify.yaml.",
)
@click.option(
    "--watch-cron",
    default="47 8 * * *",
    show_default=True,
    help="With --routes: the cron schedule, in UTC, of the check for a missing nightly run.",
)
@click.option(
    "--pages",
    is_flag=True,
    help="Deploy the dashboard to GitHub Pages. Everyone who can see the repository's Pages site can read it.",
)
@click.option(
    "--allow-commands",
    is_flag=True,
    help="Allow the nightly, on-demand and recovery jobs to execute the commands in scenario and environment files. The "
    "steps that --native, --bisect and --compare add always execute them.",
)
@FORMAT
def init_command(platform: str, folder: Path, force: bool, form: str, **given: object) -> int:
    """Generate the nightly, on-demand, release gate, pull request and recovery pipelines in a repository.

    The nightly pipeline also exports the dashboard, as the artifact chaos-dashboard.

    With --routes, the pipelines send notifications, and two more are generated: one to call from your release workflow, and one
    that reports a missing nightly run. The routes file must exist, because the names of the secrets are read from it.

    With --matrix, each cluster has its own job, which receives only that cluster's secrets.

    If a file already exists and you do not pass --force, the command names the file, writes nothing and exits with code 4.
    """
    from meshkit_chaos.pipelines.generator import render_pipeline_files  # noqa: PLC0415  # start-up time
    from meshkit_chaos.pipelines.setup.setup_notes import list_setup_notes  # noqa: PLC0415  # start-up time

    ci = PLATFORMS[platform]
    _reject_unsupported_options(ci)
    if given["compare"] and not ci.comparison_templates:
        raise UsageError(f"--compare is not supported on {ci.title}", hint="call `meshkit-chaos compare` in a job of your own")
    if len(given["runs_on"]) > 1 and ci.single_runner_hint:  # type: ignore[arg-type]  # click passes a tuple
        raise UsageError("--runs-on was given more than once", hint=ci.single_runner_hint)
    settings = _build_settings(platform, folder, given)
    texts = render_pipeline_files(platform, settings)
    taken = [str(folder / name) for name in texts if (folder / name).exists() or (folder / name).is_symlink()]
    if taken and not force:
        raise UsageError(f"nothing was written: {', '.join(taken)} would be overwritten", hint="add --force to overwrite them")
    for name, text in texts.items():
        _write_file(folder / name, text)
    written = [str(folder / name) for name in texts]
    click.echo(format_json(written) if form == "json" else "\n".join(written))
    for note in list_setup_notes(platform, settings, folder):
        logger.warning(f"note: {note}")
    logger.info("next: commit these files, and run `meshkit-chaos pipelines check` after every edit")
    return 0


def _build_settings(platform: str, folder: Path, options: dict[str, object]) -> PipelineSettings:
    """Build the pipeline settings from the options of ``pipelines init``.

    The settings include the command line itself, so that the files can be regenerated.
    """
    from meshkit_chaos.pipelines.setup.cluster_matrix_settings import load_matrix_settings  # noqa: PLC0415  # start-up time
    from meshkit_chaos.pipelines.setup.required_secret_variables import load_environment_secrets, load_route_secrets  # noqa: PLC0415  # start-up time

    command_line = ["meshkit-chaos", "pipelines", "init", platform]
    for parameter in init_command.params:
        value = options.get(parameter.name or "")
        if parameter.name not in options or value in (
            parameter.default,
            (),
            parameter.get_default(click.Context(init_command)),
        ):
            continue
        if isinstance(value, bool):
            command_line += [parameter.opts[0]]
        else:
            command_line += [f"{parameter.opts[0]}={item}" for item in (value if isinstance(value, tuple) else (value,))]
    if options["routes"]:
        options |= load_route_secrets(folder / str(options["routes"]), platform)
    if matrix := str(options.pop("matrix")):
        if options["environments"]:
            raise UsageError(
                "--env and --matrix cannot be used together", hint=f"list each environment as a cluster in {matrix}"
            )
        options |= load_matrix_settings(folder, matrix, platform)
    else:
        environment_files = tuple(folder / name for name in options["environments"])  # type: ignore[attr-defined]  # click passes a tuple
        options["run_secrets"] = load_environment_secrets(environment_files, platform)
    return validate_settings(PipelineSettings(command=shlex.join(command_line), **options))  # type: ignore[arg-type]  # click checked the types


def _write_file(path: Path, text: str) -> None:
    """Write a text file, creating its parent directories. Raises UsageError on failure."""
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, encoding="utf-8", newline="\n")
    except OSError as error:
        raise UsageError(f"{path} cannot be written: {error.strerror}", hint="choose another directory with --dir") from error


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
    """Check pipeline definitions for steps that can hide a failure or make it look green. By default, the command checks the
    current repository.

    Exits with code 0 if nothing was found, 1 if there are findings, 2 if no file calls meshkit-chaos, and 4 if a file cannot be
    read.
    """
    from meshkit_chaos.pipelines.false_green_checks import find_pipeline_problems, uses_meshkit_chaos  # noqa: PLC0415  # start-up time
    from meshkit_chaos.pipelines.job_classification import link_definitions  # noqa: PLC0415  # start-up time
    from meshkit_chaos.pipelines.parsed_workflow_model import PipelineDefinition  # noqa: PLC0415  # start-up time
    from meshkit_chaos.pipelines.workflow_file_parser import read_definition  # noqa: PLC0415  # start-up time
    from meshkit_chaos.yaml_loading.problem_formatting import github_annotations, render_problems  # noqa: PLC0415  # start-up time

    read: list[PipelineDefinition] = []
    problems: list[Problem] = []
    sources: dict[str, bytes] = {}
    unreadable = used = 0
    for path in _find_pipeline_files(paths):
        sources[str(path)] = _read_file(path)
        try:
            definition = read_definition(sources[str(path)], path=str(path))
        except DocumentError as error:
            problems += error.problems
            unreadable += 1
            continue
        read.append(definition)
    for definition in link_definitions(read):
        used += uses_meshkit_chaos(definition)
        problems += find_pipeline_problems(definition)
    match form:
        case "json":
            click.echo(format_json([dataclasses.asdict(problem) for problem in problems]))
        case "github":
            print_ci_commands(github_annotations(problems))
        case _:
            click.echo(render_problems(problems, sources), nl=False)
    logger.info(
        f"{format_count(len(sources), 'file')} read, {used} calling meshkit-chaos; {format_count(len(problems), 'problem')} "
        "found"
    )
    if unreadable:
        return USAGE
    if problems:
        return FOUND
    if not used:
        logger.warning("nothing was checked, because no file calls meshkit-chaos")
        return NOTHING_CHECKED
    return 0


def _find_pipeline_files(paths: tuple[Path, ...]) -> list[Path]:
    """Expand files and directories into pipeline YAML files. Without paths, search the standard CI locations."""
    if not paths:
        return sorted(
            {path for platform in PLATFORMS.values() for pattern in platform.file_patterns for path in Path().glob(pattern)}
        )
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
    from meshkit_chaos.campaign.result_loader import read_results  # noqa: PLC0415  # start-up time
    from meshkit_chaos.execution.report_file_writer import write_reports  # noqa: PLC0415  # start-up time
    from meshkit_chaos.judge.exit_code import exit_code  # noqa: PLC0415  # start-up time
    from meshkit_chaos.pipelines.artifact_secret_scrubbing import withhold_leaked_files  # noqa: PLC0415  # start-up time
    from meshkit_chaos.pipelines.ci_annotations import format_annotations  # noqa: PLC0415  # start-up time

    results = read_results(out)
    for sentence in withhold_leaked_files(out, results):
        logger.warning(sentence)
    write_reports(out, results, recover_command=f"meshkit-chaos recover {out}")
    print_ci_commands(format_annotations(results.verdict, platform=to))
    print_ci_commands(PLATFORMS[to].publish_summary(out / "summary.md"))
    return exit_code(results.verdict)


@pipelines_command.command(
    "approver", epilog="Example: meshkit-chaos pipelines approver approvals.json --environment chaos-override --author kim"
)
@click.argument("file", type=click.Path(path_type=Path))
@click.option(
    "--from",
    "platform",
    type=click.Choice(list(PLATFORMS)),
    default="github",
    show_default=True,
    help="The CI platform whose API returned the list of approvals.",
)
@click.option(
    "--environment",
    "--protected-environment",
    "environment",
    default="",
    help="The name of the GitHub deployment environment that was approved. Required for GitHub, and not allowed for Azure.",
)
@click.option(
    "--author",
    "authors",
    multiple=True,
    required=True,
    help="The person who requested the approval, who cannot also be the approver. Repeat it for each requester, and on Azure "
    "for each of their names and ids.",
)
def approver_command(file: Path, platform: str, environment: str, authors: tuple[str, ...]) -> int:
    """Print who approved a protected environment, given GitHub's or Azure's list of approvals for a pipeline run.

    Exits with code 2 if there is no approval, if the request was rejected, or if only the author approved it.
    """
    click.echo(PLATFORMS[platform].approver(_read_file(file), environment=environment, authors=authors))
    return 0


@pipelines_command.command("approval-id", epilog="Example: meshkit-chaos pipelines approval-id timeline.json --stage __default")
@click.argument("file", type=click.Path(path_type=Path))
@click.option("--stage", required=True, help="The name of the stage, as in $SYSTEM_STAGENAME.")
def approval_id_command(file: Path, stage: str) -> int:
    """Read the timeline JSON of an Azure Pipelines run, and print the id of the manual approval that a stage waited for.

    Exits with code 2 unless the stage waited for exactly one approval.
    """
    from meshkit_chaos.pipelines.deployment_approver_lookup import find_approval_id  # noqa: PLC0415  # start-up time

    click.echo(find_approval_id(_read_file(file), stage=stage))
    return 0


def _reject_unsupported_options(ci: CiPlatform) -> None:
    """Raise UsageError if the command line has an option that the platform's templates do not honour."""
    context = click.get_current_context()
    for parameter in context.command.params:
        if context.get_parameter_source(parameter.name or "") is click.core.ParameterSource.COMMANDLINE:
            for option in ci.unsupported_options.keys() & parameter.opts:
                raise UsageError(f"{option} is not supported on {ci.title}", hint=ci.unsupported_options[option])
