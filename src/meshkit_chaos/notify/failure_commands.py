"""The commands in a failure message, which check out the failing commit, reproduce the failure and bisect it."""

from __future__ import annotations

from dataclasses import dataclass
from itertools import pairwise
from typing import Final

from msgspec import structs

from meshkit_chaos.history.data_model import PastScenario
from meshkit_chaos.history.rerun_command_line import format_run_command, subject_options
from meshkit_chaos.history.timeline import branch_of, commit_hash_of
from meshkit_chaos.notify.failure_signature import Cause
from meshkit_chaos.notify.message_part_builders import clearest_run
from meshkit_chaos.notify.recurring_failure_history import FailureOnset
from meshkit_chaos.redaction.credentials import format_command
from meshkit_chaos.report.text_escaping import one_line
from meshkit_chaos.slo import Duration


@dataclass(frozen=True, slots=True, kw_only=True)
class FreshClone:
    """What a fresh clone of the tested commit lacks: the shared history, or the scenario file that the run used."""

    lacks_history: bool = False
    lacks_scenarios: bool = False


COMPLETE_CLONE: Final = FreshClone()


def build_repro_command(result: PastScenario, cause: Cause, clone: FreshClone = COMPLETE_CLONE) -> str:
    """Return the command that reproduces a failure, with the same scenario, environment, seed and injection offset."""
    context, options = result.context.redeployed or result.context, []
    if (run := clearest_run(result, cause)) is not None:
        options += ["--seed", str(run.seed)]
        options += ["--repeat", "1"] if len(result.runs) > 1 else []  # the scenario's `repeats` may tolerate one failed run
        options += ["--offset", str(Duration(run.moment))] if run.moment is not None else []
    if clone.lacks_scenarios and (commit := commit_hash_of(result)):
        options += ["--allow-commands"] if context.built_from and "--allow-commands" not in context.options else []
        options += ["--build", commit, *subject_options({"branch": one_line(branch_of(result))} if branch_of(result) else {})]
        context = structs.replace(context, built_from="")
    return format_run_command(one_line(result.scenario), context, options)


def list_ticket_commands(result: PastScenario, cause: Cause, onset: FailureOnset, clone: FreshClone) -> list[str]:
    """Return the commands that check out a failing commit, reproduce its failure, and find the commit that caused it.

    A bisection needs a failure, a last good commit and an environment that deploys builds. ``run --build`` makes its own
    checkout.
    """
    commit = commit_hash_of(result)
    commands = [f"git checkout --detach {commit}"] if commit and not clone.lacks_scenarios else []
    commands.append(build_repro_command(result, cause, clone))
    good, bad = commit_hash_of(onset.last_good) if onset.last_good else "", commit_hash_of(onset.first_bad)
    can_deploy = not result.simulated and result.context.unconfirmed != "running-system"
    if result.verdict == "fail" and good and bad and can_deploy:
        commands += ["meshkit-chaos history pull"] if clone.lacks_history else []
        commands.append(_format_bisect(result, cause, good=good, bad=bad))
    return commands


def _format_bisect(result: PastScenario, cause: Cause, *, good: str, bad: str) -> str:
    """Return the ``bisect`` command. It takes the seeds and injection offsets of the failed runs from the history."""
    context = result.context.redeployed or result.context
    options = [word for pair in pairwise(context.options) if pair[0] in ("--file", "--env", "--var") for word in pair]
    options += ["--allow-commands"] if context.built_from or "--allow-commands" in context.options else []
    options += ["--objective", one_line(cause.objective)] if cause.objective else []
    return format_command(["meshkit-chaos", "bisect", one_line(result.scenario), *options, "--good", good, "--bad", bad])
