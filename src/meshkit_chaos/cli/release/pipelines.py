"""The ``pipelines`` commands, which generate and check CI pipelines, and publish verdicts."""

import shlex
from functools import partial
from pathlib import Path
from typing import Any

import click

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.logs import logger
from meshkit_chaos.ci.jobs.steps import publish_verdict
from meshkit_chaos.ci.pipelines.check_files import check_pipeline_files
from meshkit_chaos.ci.pipelines.generator import render_pipeline_files
from meshkit_chaos.ci.pipelines.platforms.interface import CiPlatform
from meshkit_chaos.ci.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.ci.pipelines.settings import PipelineSettings
from meshkit_chaos.ci.pipelines.setup.existing_files import (
    describe_losses,
    format_difference,
    has_options_header,
    recorded_arguments,
)
from meshkit_chaos.ci.pipelines.setup.notes import list_setup_notes
from meshkit_chaos.ci.pipelines.setup.project_options import PROJECT_OPTIONS, updated_project_text
from meshkit_chaos.ci.pipelines.setup.repository import build_settings
from meshkit_chaos.ci.pipelines.setup.subdirectory import (
    find_nested_project,
    find_repository_root,
    paths_from_root,
    remove_nested_project,
)
from meshkit_chaos.cli.escaping import print_ci_commands
from meshkit_chaos.cli.group import CommandGroup
from meshkit_chaos.cli.options import FORMAT, format_json
from meshkit_chaos.cli.write.lint import print_problems
from meshkit_chaos.scenario.project.lookup import parse_project
from meshkit_chaos.scenario.project.settings import DEFAULT_REMOTE, PROJECT_FILE, ProjectSettings


@click.command("init", epilog="Example: meshkit-chaos pipelines init github --env etcd-lab.yaml --shards 2 --tag smoke")
@click.argument("platform", type=click.Choice(list(PLATFORMS)))
@click.option(
    "--dir",
    "folder",
    type=click.Path(path_type=Path),
    default=Path(),
    help="The project's directory, in the repository.  [default: the current directory]",
)
@click.option("--force", is_flag=True, help="Overwrite existing files.")
@click.option(
    "--file",
    "-f",
    "scenarios",
    metavar="FILE",
    multiple=True,
    help="A scenario file. Can be repeated.  [default: chaos-scenarios.yaml]",
)
@click.option(
    "--tests", metavar="FILE", multiple=True, help="A test file. Can be repeated.  [default: chaos-scenarios.test.yaml]"
)
@click.option(
    "--env",
    "environments",
    metavar="FILE|ID",
    multiple=True,
    help="Run the nightly scenarios in this environment: an environment file, or the id of a running environment. Can be "
    "repeated.  [default: the environment that each scenario file names]",
)
@click.option(
    "--matrix",
    "clusters",
    metavar="FILE",
    default="",
    help="Copy the clusters in FILE into the project file. Each gets a nightly job with its own runner and secrets. Use this "
    "instead of --env.",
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
    "--native/--no-native",
    help="Compile the `binaries` of the environment files for each pull request and before each run. The scenarios run "
    "against those binaries, which are kept as an artifact.",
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
    help="The protected branch, from which the gate reads the project file, the policy and the overrides.",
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
    "--install-secret",
    "install_secrets",
    metavar="NAME",
    multiple=True,
    help="A CI secret that the --install commands read as $NAME, such as the token of a private index. Can be repeated.",
)
@click.option(
    "--login-secret",
    "login_secrets",
    metavar="NAME",
    multiple=True,
    help="A CI secret for your steps in chaos-login, which log in to a registry or a cloud. Can be repeated.",
)
@click.option("--oidc/--no-oidc", help="Let your steps in chaos-login request an OIDC token.")
@click.option(
    "--runs-on",
    "runs_on",
    metavar="LABEL",
    multiple=True,
    help="Run scenarios on your own machines: a runner label on GitHub or GitLab (can be repeated), or a pool on Azure.  "
    "[default: hosted runners]",
)
@click.option(
    "--history",
    metavar="LOCATION",
    default=DEFAULT_REMOTE,
    show_default=True,
    help="Where the jobs store results: git:REMOTE#BRANCH, s3://bucket/prefix or postgresql://USER@HOST/DATABASE.",
)
@click.option(
    "--artifacts", metavar="LOCATION", help="With PostgreSQL, where to store the raw data of runs: s3://bucket/prefix."
)
@click.option(
    "--history-runs-on",
    metavar="LABEL",
    multiple=True,
    help="Like --runs-on, for the jobs that use the history, if hosted runners cannot reach it. Use other machines than for "
    "the scenarios.",
)
@click.option("--python", default="3.15", show_default=True, help="The Python version that the jobs use.")
@click.option(
    "--spread",
    metavar="DURATION",
    default="10s",
    show_default=True,
    help="Delay the first fault by up to DURATION, with a different delay in each run. A scenario's own `spread` setting "
    "takes precedence.",
)
@click.option(
    "--control/--no-control",
    help="In nightly runs, also run each scenario without its faults, as a control. This doubles the run time.",
)
@click.option(
    "--cron", "schedule", default="17 2 * * *", show_default=True, help="The cron schedule of the nightly pipeline, in UTC."
)
@click.option(
    "--recover-cron",
    help="The cron schedule, in UTC, of the pipeline that rolls back anything a nightly run left broken.  [default: 3.5 "
    "hours after the nightly run]",
)
@click.option(
    "--routes",
    metavar="FILE",
    default="",
    help="Send notifications as configured in this routes file, such as chaos-notify.yaml.",
)
@click.option(
    "--watch-cron",
    help="With --routes: the cron schedule, in UTC, of the check for a missing nightly run.  [default: 6.5 hours after "
    "the nightly run]",
)
@click.option(
    "--pages/--no-pages",
    help="Deploy the dashboard to GitHub Pages. Everyone who can see the repository's Pages site can read it.",
)
@click.option(
    "--allow-commands/--no-allow-commands",
    help="Allow the nightly, on-demand and recovery jobs to execute the commands in scenario and environment files. The "
    "steps that --native, --bisect and --compare add always execute them.",
)
@FORMAT
def init_command(platform: str, folder: Path, force: bool, form: str, **options: Any) -> int:
    """Generate the nightly, on-demand, release gate, pull request and recovery pipelines in a repository.

    The pipelines take their settings from chaos-project.yaml. Options that describe the project, such as --env and --history,
    are stored there. The others are stored in the header of the nightly pipeline. To upgrade, run the command again with only
    the options that change. An empty value, or --no-OPTION, removes an option.

    With --routes, the pipelines send notifications, and report a missing nightly run. The routes file must exist, because the
    names of the secrets are read from it.

    If a pipeline already exists and you do not pass --force, the command shows the difference, writes nothing and exits with
    code 4. The file for your own setup steps, chaos-prepare, is never overwritten.
    """
    ci = PLATFORMS[platform]
    _reject_unsupported_options(ci)
    folder, inside = find_repository_root(folder)
    given, earlier = _given_options(click.get_current_context(), options), _recorded_options(folder, ci, options)
    given, nested = paths_from_root(given, inside), find_nested_project(folder, inside, given)
    project_text = updated_project_text(folder, ci, given, nested, has_pipelines=has_options_header(folder, ci))
    own = {name: value for name, value in (earlier | given).items() if name not in PROJECT_OPTIONS}
    own = {name: tuple(filter(None, value)) if isinstance(value, tuple) else value for name, value in own.items()}
    own["command"] = f"meshkit-chaos pipelines init {platform} {_format_options(own)}".rstrip()
    settings = build_settings(ci, parse_project(folder / PROJECT_FILE, project_text.encode()), own)
    # Only valid options are printed, because an invalid one may hold a credential.
    if kept := _format_options({name: value for name, value in own.items() if name not in given}):
        logger.info(f"keeping the options of the existing pipelines: {kept}")
    texts = render_pipeline_files(platform, settings)
    texts = {name: text for name, text in texts.items() if name not in ci.user_files or not (folder / name).exists()}
    if format_difference(folder, {PROJECT_FILE: project_text}):
        texts[PROJECT_FILE] = project_text
    _review_changes(folder, ci, texts, force=force, on_stdout=form == "text" and not force)
    for name, text in texts.items():
        _write_file(folder / name, text)
    if nested:
        remove_nested_project(folder, nested)
    written = [str(folder / name) for name in texts]
    click.echo(format_json(written) if form == "json" else "\n".join(written))
    for note in list_setup_notes(platform, settings):
        logger.warning(f"note: {note}")
    logger.info("next: commit these files, and run `meshkit-chaos pipelines check` after every edit")
    return 0


def regenerate_pipelines(platform: str, project: ProjectSettings) -> dict[str, str]:
    """Return the generated files for the recorded options, or nothing without an ``# Options:`` line. Raises ChaosError."""
    ci = PLATFORMS[platform]
    if not has_options_header(project.folder, ci):
        return {}
    options = _recorded_options(project.folder, ci, dict.fromkeys(PipelineSettings.__struct_fields__))
    texts = render_pipeline_files(platform, build_settings(ci, project, options | {"command": "pipelines init"}))
    return {name: text for name, text in texts.items() if name not in ci.user_files}


def _review_changes(folder: Path, ci: CiPlatform, texts: dict[str, str], *, force: bool, on_stdout: bool) -> None:
    """Show what would change in existing pipelines. Raises UsageError unless they may be overwritten."""
    pipelines = (folder / name for name in texts if name.endswith(".yml"))
    taken = [str(path) for path in pipelines if path.exists() or path.is_symlink()]
    if not taken:
        return
    difference = format_difference(folder, texts)
    click.echo(difference, nl=False, err=not on_stdout)
    for loss in describe_losses(folder, ci, texts):
        logger.warning(f"warning: {loss}")
    if not force and not difference:
        raise UsageError("nothing was written: the pipelines already exist, and are up to date")
    if not force:
        raise UsageError(f"nothing was written: {', '.join(taken)} would be overwritten", hint="add --force to overwrite them")


def _given_options(context: click.Context, names: dict[str, Any]) -> dict[str, Any]:
    """Return those of the named parameters that a command line has."""
    given = (name for name in names if context.get_parameter_source(name) is click.core.ParameterSource.COMMANDLINE)
    return {name: context.params[name] for name in given}


def _recorded_options(folder: Path, ci: CiPlatform, names: dict[str, Any]) -> dict[str, Any]:
    arguments = recorded_arguments(folder, ci)
    try:
        return _given_options(init_command.make_context("init", arguments), names) if arguments else {}
    except click.ClickException as error:
        raise UsageError(
            f"the command in the header of the existing pipelines is invalid: {error.format_message()}",
            hint="correct that line, or delete it and pass all options",
        ) from error


def _format_options(values: dict[str, Any]) -> str:
    """Format parameter values as command-line options, in a fixed order and without defaults."""
    words = []
    for parameter in init_command.params:
        value = values.get(parameter.name or "")
        if value and value != parameter.default:
            for item in value if isinstance(value, tuple) else (value,):
                words.append(parameter.opts[0] if item is True else f"{parameter.opts[0]}={_quote(item)}")
    return " ".join(words)


def _quote(text: str) -> str:
    """Quote a word for the shell. Double quotes are easier to read around a command that contains single quotes."""
    return f'"{text}"' if "'" in text and not set(text) & set('"$`\\!') else shlex.quote(text)


def _write_file(path: Path, text: str) -> None:
    """Write a text file, creating its parent directories. Raises UsageError on failure."""
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, encoding="utf-8", newline="\n")
    except OSError as error:
        raise UsageError(f"{path} cannot be written: {error.strerror}", hint="choose another directory with --dir") from error


def _reject_unsupported_options(ci: CiPlatform) -> None:
    """Raise UsageError if the command line has an option that the platform's templates do not honour."""
    context = click.get_current_context()
    for parameter in context.command.params:
        if context.get_parameter_source(parameter.name or "") is click.core.ParameterSource.COMMANDLINE:
            for option in ci.unsupported_options.keys() & parameter.opts:
                raise UsageError(f"{option} is not supported on {ci.title}", hint=ci.unsupported_options[option])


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
    return check_pipeline_files(paths, regenerate_pipelines, show=partial(print_problems, output_format=form))


@pipelines_command.command("publish", epilog="Example: meshkit-chaos pipelines publish chaos-results --to github")
@click.argument("out", type=click.Path(path_type=Path))
@click.option("--to", type=click.Choice(list(PLATFORMS)), required=True, help="The CI platform on which this command runs.")
def publish_command(out: Path, to: str) -> int:
    """Publish the verdict of the results directory OUT as CI annotations and on the job's summary page.

    The reports are regenerated from the journals, so a run that was killed is shown too. A log that contains a secret is
    withheld. If a journal contains a secret, OUT is moved away and nothing is published.

    Like `report`, the command exits with code 0 only if every scenario passed.
    """
    return publish_verdict(out, to, print_ci_commands)
