"""The options and the exit code handling that the ``ci`` commands share."""

import contextlib
import functools
import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import click

from meshkit_chaos.ci.jobs.steps import Console, Steps
from meshkit_chaos.cli.app import run_guarded
from meshkit_chaos.cli.escaping import print_ci_commands
from meshkit_chaos.cli.options import FORMAT, format_json, print_or_discard, should_use_colour, terminal_width
from meshkit_chaos.run.signals import interrupting

TRUSTED_BRANCH = click.option(
    "--trusted-branch",
    metavar="BRANCH",
    default="",
    help="The protected branch whose project file, policy and overrides apply.  [default: the default branch on GitHub and "
    "GitLab]",
)
FOLDERS = click.argument("folders", metavar="[DIR]...", nargs=-1, type=click.Path(path_type=Path))


def job_input(*names: str, **settings: Any) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
    """Return an option that a ``CHAOS_`` variable can also set, so that a pipeline never pastes an input into a script."""
    variable = "CHAOS_" + names[-1].removeprefix("--").replace("-", "_").upper()
    return click.option(*names, envvar=variable, show_envvar=True, **settings)


# `ci start` shares the options that choose what `ci run` runs.
ENVIRONMENT = job_input(
    "--env", "environment", metavar="FILE|ID", help="Use only this environment.  [default: all of the project's]"
)
CLUSTER = job_input("--cluster", metavar="ID", help="Use only this cluster of the project.")
BUILD = job_input(
    "--build",
    metavar="COMMIT",
    help="Test this commit instead of the checkout, with the scenarios and in the environments that the gate requires of it.",
)
SCENARIOS = job_input(
    "--scenarios", metavar="IDS", default="", help="Run only these scenarios: ids or globs, separated by spaces."
)
TRIGGER = job_input(
    "--trigger",
    type=click.Choice(["nightly", "manual", "on-demand", "push", "pull-request"]),
    help="What started the job. Only `nightly` counts as the scheduled run.  [default: detected]",
)
DEPLOYED = job_input(
    "--deployed",
    is_flag=True,
    help="State that an earlier step deployed the commit to the running system, or built its binaries. The gate does not "
    "count such a pass otherwise.",
)


def job_command(job: Callable[..., Mapping[str, str] | None]) -> Callable[..., int]:
    """Turn a function that takes ``Steps`` and may return outputs into a command with ``--format`` and an exit code."""

    @FORMAT
    @functools.wraps(job)
    def command(form: str, **parameters: Any) -> int:
        """Run the job. With JSON output, the steps print on stderr."""
        steps = Steps(
            Console(
                guard=run_guarded,
                write=print_or_discard,
                send_to_agent=print_ci_commands,
                colour=should_use_colour() and form != "json",
                width=terminal_width(),
            )
        )
        with interrupting(), contextlib.redirect_stdout(sys.stderr if form == "json" else sys.stdout):
            outputs = job(steps, **parameters)
        if form == "json" and not steps.is_delegated:
            done = [{"command": words, "exit_code": code} for words, code in steps.done]
            click.echo(format_json({"exit_code": steps.exit_code, "steps": done, "outputs": outputs or {}}))
        return steps.exit_code

    return command
