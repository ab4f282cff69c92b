"""The ``pipelines`` commands, which generate and check CI pipelines, and publish verdicts."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import click

from meshkit_chaos.ci.job_page import publish_verdict
from meshkit_chaos.ci.pipeline_files_check import check_pipeline_files
from meshkit_chaos.cli.ci_log_command_escaping import print_ci_commands
from meshkit_chaos.cli.command_group import CommandGroup
from meshkit_chaos.cli.lint import print_problems
from meshkit_chaos.cli.pipelines_init import init_command, regenerate_pipelines
from meshkit_chaos.pipelines.platforms.registry import PLATFORMS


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
