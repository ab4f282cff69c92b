"""The root command group and its error handling. Each command's module is imported only when it is needed."""

import json
import os
import pkgutil
import sys
import traceback
from collections.abc import Callable, Sequence
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import Final

import click

from meshkit_chaos.base.errors import CannotRun, ChaosError, DocumentError
from meshkit_chaos.base.exit_status import TRACEBACK_VARIABLE, log_internal_error, note_stop_signal, tracking_exit_status
from meshkit_chaos.base.logs import logger, redact
from meshkit_chaos.cli.escaping import sanitized_output
from meshkit_chaos.cli.group import CommandGroup, add_verbosity_options, logging_to_stderr
lazy from meshkit_chaos.cli.os_errors import convert_os_error
lazy from meshkit_chaos.verdict.results import find_dirty_runs, is_torn_down

_GROUPS: Final[dict[str, dict[str, tuple[str, str]]]] = {
    "Get started": {
        "demo": ("meshkit_chaos.cli.start.demo", "Run four example scenarios on a local etcd cluster."),
        "init": ("meshkit_chaos.cli.start.init", "Create an example scenario file, its tests and an environment."),
        "doctor": ("meshkit_chaos.cli.start.doctor", "Check which environments and faults this machine supports."),
    },
    "Write scenarios": {
        "new": ("meshkit_chaos.cli.write.new", "Add a scenario and its tests to a scenario file."),
        "lint": ("meshkit_chaos.cli.write.lint", "Check scenario, test, environment, policy and override files."),
        "test": ("meshkit_chaos.cli.write.test", "Test scenarios against a simulated system, in virtual time."),
        "plan": ("meshkit_chaos.cli.write.plan", "Show what a run would do, or why it cannot run."),
        "calibrate": (
            "meshkit_chaos.cli.write.calibrate",
            "Freeze and kill all members to find indicators that miss an outage.",
        ),
        "list": ("meshkit_chaos.cli.write.reference", "List the available faults, or the scenarios of a file."),
        "rule": ("meshkit_chaos.cli.write.reference", "Explain a lint rule."),
        "schema": ("meshkit_chaos.cli.write.reference", "Print the JSON Schema of a file type, for editors."),
    },
    "Run": {
        "run": ("meshkit_chaos.cli.running.run", "Run scenarios and evaluate their objectives."),
        "env": ("meshkit_chaos.cli.running.env", "Start, stop and inspect persistent environments."),
        "recover": ("meshkit_chaos.cli.running.recover", "Roll back the faults that a crashed run left behind."),
    },
    "Inspect results": {
        "report": ("meshkit_chaos.cli.results.judge_and_report", "Regenerate the reports of stored runs."),
        "judge": ("meshkit_chaos.cli.results.judge_and_report", "Evaluate a stored run again."),
        "check-history": (
            "meshkit_chaos.cli.results.operations",
            "Check recorded client operations for lost writes and stale reads.",
        ),
        "export-history": ("meshkit_chaos.cli.results.operations", "Print the client operations that a run recorded."),
        "history": ("meshkit_chaos.cli.history.commands", "Store, list, compare and synchronise the results of past runs."),
        "dashboard": ("meshkit_chaos.cli.results.dashboard", "Serve or export a dashboard of results and trends."),
    },
    "Investigate": {
        "bisect": ("meshkit_chaos.cli.investigate.bisect", "Find the commit that made a scenario fail."),
        "compare": (
            "meshkit_chaos.cli.investigate.bisect",
            "Build two commits, run scenarios on both, and compare the results.",
        ),
        "shrink": ("meshkit_chaos.cli.investigate.shrink", "Reduce a failing scenario to the fewest and mildest faults."),
        "worst": ("meshkit_chaos.cli.investigate.worst", "Find the injection offset that causes the longest recovery."),
        "mutate": (
            "meshkit_chaos.cli.investigate.mutate",
            "Check that objectives fail when a stored run's samples are distorted.",
        ),
    },
    "CI and release": {
        "gate": ("meshkit_chaos.cli.release.gate", "Decide whether a build may be released, based on its results."),
        "ci": ("meshkit_chaos.cli.release.ci", "Do the work of one CI job, on any CI system."),
        "pipelines": (
            "meshkit_chaos.cli.release.pipelines",
            "Generate CI pipelines, and check them for steps that hide failures.",
        ),
        "notify": ("meshkit_chaos.cli.notify.commands", "Send notifications and open tickets for results."),
        "comment": (
            "meshkit_chaos.cli.investigate.bisect",
            "Post a bisect result on its ticket, or a compare result on its pull request.",
        ),
        "native": ("meshkit_chaos.cli.release.native", "Build, verify and compare native (ahead-of-time compiled) binaries."),
    },
}
"""The commands of each help section, with each command's module and summary."""
_COMMANDS: Final = {name: entry for group in _GROUPS.values() for name, entry in group.items()}
DIRTY, USAGE, INTERNAL = 3, 4, 5


class _LazyGroup(CommandGroup):
    """The root command group, which imports a command's module only when that command is requested."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        del ctx
        return list(_COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        del ctx
        if cmd_name not in _COMMANDS:
            return None
        if sys.platform == "win32":  # the commands' modules cannot even be imported there
            raise CannotRun("meshkit-chaos does not work on Windows", hint="install it in WSL 2, or in a Linux container")
        command: click.Command = pkgutil.resolve_name(f"{_COMMANDS[cmd_name][0]}:{cmd_name.replace('-', '_')}_command")
        return command

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the help's list of commands, grouped by task, without importing the commands."""
        del ctx
        width = max(map(len, _COMMANDS))
        for task, commands in _GROUPS.items():
            with formatter.section(task):
                formatter.write_dl([(name.ljust(width), summary) for name, (_, summary) in commands.items()])


@click.group(
    cls=_LazyGroup,
    commands=[click.Command(name) for name in _COMMANDS],  # placeholders, from which click corrects a misspelt name
    context_settings={"help_option_names": ["-h", "--help"]},
    epilog="Exit codes: 0 pass, 1 fail, 2 inconclusive, invalid or not run, 3 environment left dirty, 4 wrong command line "
    "or file, 5 internal error.",
)
@click.version_option(package_name="meshkit-chaos", message="%(prog)s %(version)s", prog_name="meshkit-chaos")
def cli() -> None:
    """Chaos testing for clustered systems: inject faults, measure the recovery time, and check it against your SLOs.

    Start with: meshkit-chaos demo
    """


add_verbosity_options(cli, hidden=False)


def run(arguments: Sequence[str]) -> int:
    """Run one command line and return its exit code. Only internal errors print a traceback."""
    as_json = "--format=json" in arguments or ("--format", "json") in pairwise(arguments)
    command = partial(cli.main, args=list(arguments), prog_name="meshkit-chaos", standalone_mode=False)
    with sanitized_output(), logging_to_stderr():
        return run_guarded(command, errors_as_json=as_json)[0]


def run_guarded(work: Callable[[], object], *, errors_as_json: bool = False) -> tuple[int, bool]:
    """Call a command or a step of a CI job, and log any error. Return the exit code, and whether a signal stopped it."""
    with tracking_exit_status() as status:
        code, raised = _call(work, errors_as_json=errors_as_json)
        if raised and code != DIRTY and status.results is not None and _report_dirty_runs(status.results):
            code = DIRTY
    return INTERNAL if status.internal_error and code != DIRTY else code, status.stopped


def _call(work: Callable[[], object], *, errors_as_json: bool) -> tuple[int, bool]:
    """Return the exit code, and whether the work ended with an exception."""
    try:
        result = work()
    except click.ClickException as error:
        error.show()
        return USAGE, True
    except click.Abort, KeyboardInterrupt:
        note_stop_signal()
        logger.error("interrupted")
        return 2, True
    except ChaosError as error:
        _log_error(error)
        if errors_as_json:
            logger.error(_format_error_json(error))
        return error.exit_code, True
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return INTERNAL, True
    except OSError as error:
        return _report_os_error(error), True
    except SystemExit as error:  # a plug-in that exits with code 0 must not make the command look successful
        if error.code or "_MESHKIT_CHAOS_COMPLETE" in os.environ:  # click exits after a broken pipe or a shell completion
            raise
        log_internal_error(RuntimeError(f"something called sys.exit({error.code!r})"))
        return INTERNAL, True
    except Exception as error:  # noqa: BLE001  # anything else is an internal error, which has its own exit code
        log_internal_error(error)
        return INTERNAL, True
    return result if isinstance(result, int) else 0, False


def _report_os_error(error: OSError) -> int:
    """Log an operating system error and return the exit code. An error that the user cannot fix counts as internal."""
    user_error = convert_os_error(error)
    if user_error is None:
        log_internal_error(error)
        return INTERNAL
    _log_error(user_error)
    if os.environ.get(TRACEBACK_VARIABLE):
        logger.error(traceback.format_exc())
    return user_error.exit_code


def _report_dirty_runs(out: Path) -> bool:
    """Log each run in ``out`` that did not restore its environment, and return whether there is such a run.

    Only the journals are read, because any other part of the results may have caused the error.
    """
    runs = find_dirty_runs(out)
    for folder in runs:
        advice = (
            "the environment has since been torn down, so there is nothing to recover"
            if is_torn_down(folder)
            else f"hint: meshkit-chaos recover {out}"
        )
        logger.error(f"the run in {folder} left its environment dirty; {advice}")
    return bool(runs)


def _log_error(error: ChaosError) -> None:
    if isinstance(error, DocumentError):
        logger.error(error.message)
        return
    logger.error(f"error: {error.message}")
    if error.hint:
        logger.error(f"hint: {error.hint}")


def _format_error_json(error: ChaosError) -> str:
    """Format the error as one line of JSON. It goes to stderr, because scripts take any output on stdout for a result."""
    fields = {"type": type(error).__name__, "category": error.who, "message": redact(error.message), "hint": redact(error.hint)}
    return json.dumps({"error": fields}, ensure_ascii=False)
