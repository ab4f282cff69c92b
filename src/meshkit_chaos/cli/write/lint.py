"""The ``lint`` command, which checks files without running anything."""

import dataclasses
from pathlib import Path

import click

from meshkit_chaos.authoring.lint import lint_files, summarize_lint
from meshkit_chaos.base.errors import Problem
from meshkit_chaos.cli.escaping import print_ci_commands
from meshkit_chaos.cli.options import format_json
from meshkit_chaos.scenario.yaml.problem_formatting import github_annotations, render_problems


@click.command("lint", epilog="Example: meshkit-chaos lint chaos-scenarios.yaml --env etcd-lab.yaml --exposition metrics.txt")
@click.argument("files", nargs=-1, type=click.Path(path_type=Path))
@click.option(
    "--env",
    "environment",
    metavar="ENV",
    help="Check against this environment instead of the one named in the file. Pass an environment file, or the id of a "
    "running environment.",
)
@click.option(
    "--format",
    "form",
    type=click.Choice(["text", "json", "github"]),
    default="text",
    show_default=True,
    help="The output format.",
)
@click.option(
    "--exposition",
    type=click.Path(path_type=Path),
    help="Check the metric names and labels of all queries against this file, a saved copy of a member's /metrics output.  "
    "[default: `metrics.exposition` in the environment file]",
)
@click.option("--live", metavar="URL", help="Check the queries against the Prometheus metrics that this URL serves now.")
@click.option("--target", is_flag=True, help="Check the queries against the metrics that the members of --env export now.")
def lint_command(
    files: tuple[Path, ...], environment: str | None, form: str, exposition: Path | None, live: str | None, target: bool
) -> int:
    """Check FILES for errors without running anything. FILES can be project, scenario, test, environment, policy, override or
    routes files.

    By default, the command checks all files of the project, or without a project file, chaos-scenarios.yaml and its tests. It
    makes no network requests, except with --live and --target.

    Exits with code 0 if there are no errors, even if there are warnings, and with code 4 otherwise.
    """
    problems, sources = lint_files(files, environment=environment, exposition=exposition, live=live, target=target)
    print_problems(problems, sources, form)
    return summarize_lint(problems, sources)


def print_problems(problems: list[Problem], sources: dict[str, bytes], output_format: str) -> None:
    """Print problems as JSON, as GitHub annotations, or as text that quotes the ``sources``."""
    match output_format:
        case "json":
            click.echo(format_json([dataclasses.asdict(problem) for problem in problems]))
        case "github":
            print_ci_commands(github_annotations(problems))
        case _:
            click.echo(render_problems(problems, sources), nl=False)
