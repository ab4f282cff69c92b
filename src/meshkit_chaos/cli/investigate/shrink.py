"""The ``shrink`` command, which reduces a failed run to the smallest scenario that still fails."""

import os
from pathlib import Path

import click

from meshkit_chaos.base.logs import logger
from meshkit_chaos.base.redaction.redactor import Redactor
from meshkit_chaos.cli.history.options import HISTORY
from meshkit_chaos.cli.options import (
    ALLOW,
    ALLOW_CORDON,
    ALLOW_LOAD,
    ALLOW_UPGRADE,
    ALLOW_WRITES,
    CONTEXT,
    FORMAT,
    VARS,
    format_json,
    parse_duration_option,
    parse_key_values,
)
from meshkit_chaos.plan import Plan
from meshkit_chaos.run.request import Permissions
from meshkit_chaos.run.searches.shrink import (
    FailedRun,
    ShrinkOptions,
    find_recorded_environment,
    read_failed_run,
    shrink_run,
)
from meshkit_chaos.run.searches.shrink_algorithm import ShrinkOutcome
from meshkit_chaos.run.searches.shrink_attempts import ShrinkAttempts
from meshkit_chaos.run.signals import latch_signals
from meshkit_chaos.scenario.to_yaml import scenario_to_yaml
from meshkit_chaos.verdict.failure_rate import confidence_interval, describe_failure_rate

REDUCED_SCENARIO_FILE = "smallest.yaml"
FOUND, NOT_SURE, DIRTY = 0, 2, 3


@click.command(
    "shrink",
    epilog="Example: meshkit-chaos shrink chaos-results/night/runs/leader-killed/001 --out smaller --for 30m",
)
@click.argument("place", metavar="RUN", type=click.Path(path_type=Path))
@click.option(
    "--out", required=True, type=click.Path(path_type=Path), help="A new or empty directory for the runs of the search."
)
@click.option(
    "--objective", metavar="ID", help="The objective that the reduced scenario must still miss.  [default: the first one]"
)
@click.option("--env", "environment", metavar="FILE|ID", help="The environment to run in.  [default: the environment of RUN]")
@VARS
@CONTEXT
@click.option("--runs", "most", type=click.IntRange(min=1), help="The maximum number of runs in the search.")
@click.option("--for", "budget", metavar="DURATION", help="Start no new run after this much time.")
@click.option(
    "--first",
    type=click.IntRange(1, 1000),
    default=20,
    show_default=True,
    help="Try up to this many runs to reproduce the original failure before the search starts.",
)
@click.option(
    "--confirm",
    type=click.IntRange(2, 1000),
    default=10,
    show_default=True,
    help="The number of runs that confirm the reduced scenario at the end.",
)
@click.option(
    "--error",
    type=click.FloatRange(0.001, 0.3),
    default=0.05,
    show_default=True,
    help="The accepted probability of a wrong decision about whether a simplified scenario still fails. A lower value needs "
    "more runs.",
)
@click.option("--resume", is_flag=True, help="Resume an interrupted search in --out.")
@HISTORY
@ALLOW
@ALLOW_WRITES
@ALLOW_LOAD
@ALLOW_UPGRADE
@ALLOW_CORDON
@FORMAT
def shrink_command(
    place: Path,
    out: Path,
    objective: str | None,
    environment: str | None,
    given: tuple[str, ...],
    most: int | None,
    budget: str | None,
    first: int,
    confirm: int,
    error: float,
    resume: bool,
    history: str,
    allow: bool,
    allow_writes: bool,
    allow_load: bool,
    allow_upgrade: bool,
    allow_cordon: bool,
    form: str,
) -> int:
    """Reduce a failed RUN to the fewest and mildest faults that still miss the same objective. RUN is the directory of the run.

    The search first removes steps, and then lowers fault parameters. Because failures can be intermittent, it first measures
    how often the original scenario fails, tests each simplification with several runs, and confirms the final result with more
    runs. It prints the reduced scenario and its failure rate, with an exact confidence interval.

    All runs are stored in --out. Ctrl-C stops the search and prints the best result so far. Use --resume to continue.

    Exits with code 0 if the search finished, 2 if it stopped early or could not reproduce the failure, and 3 if an environment
    was left dirty.
    """
    failed = read_failed_run(place, objective)
    options = ShrinkOptions(
        out=out,
        environment=environment or find_recorded_environment(failed.started),
        variables=parse_key_values(given, option="--var"),
        allow=Permissions(commands=allow, writes=allow_writes, load=allow_load, upgrade=allow_upgrade, cordon=allow_cordon),
        history=history,
        error_rate=error,
        first=first,
        confirmation_runs=confirm,
        max_runs=most,
        budget=None if budget is None else parse_duration_option(budget, option="--for"),
        resume=resume,
    )
    with latch_signals() as signals:
        found, attempts = shrink_run(failed, options, stopped=signals.stop_reason)
        return _report_result(found, failed, attempts, out, environment=options.environment, output_format=form)


def _report_result(
    result: ShrinkOutcome, failed: FailedRun, attempts: ShrinkAttempts, out: Path, *, environment: str, output_format: str
) -> int:
    """Write the smallest failing scenario that ``shrink`` found to ``out``, print it, and return the exit code.

    If the failure could not be reproduced, only a warning is logged.
    """
    if result.stopped:
        logger.warning(f"the search stopped early: {result.stopped}")
    low, high = confidence_interval(result.failures, result.runs)
    if result.test is None:
        rate_note = f"; its failure rate is below {high:.0%}, and may be zero" if result.runs else ""
        logger.warning(
            f"{failed.scenario.id} did not miss {failed.objective} again in {result.runs} runs{rate_note}, so it was not "
            "reduced"
        )
        return DIRTY if attempts.dirty else NOT_SURE
    environment_file = environment if Path(environment).is_file() else None
    relative_path = os.path.relpath(environment_file, out) if environment_file is not None else None
    header = "".join(f"# {line}\n" for line in _build_header_comments(result, failed))
    (out / REDUCED_SCENARIO_FILE).write_text(
        header + scenario_to_yaml(result.scenario, environment=relative_path), encoding="utf-8"
    )
    text = header + scenario_to_yaml(Redactor().settings(result.scenario), environment=environment_file)
    document = {
        "scenario": failed.scenario.id,
        "objective": failed.objective,
        "run": failed.started.run,
        "seed": failed.seed,
        "failures": result.failures,
        "runs": result.runs,
        "interval": [low, high],
        "reductions": list(result.kept),
        "runs_made": attempts.made,
        "test": {
            "still": result.test.high_rate,
            "seldom": result.test.low_rate,
            "kept_wrongly": result.test.kept(result.test.low_rate),
        },
        "stopped": result.stopped,
        "document": text,
        "file": str(out / REDUCED_SCENARIO_FILE),
    }
    click.echo(format_json(document) if output_format == "json" else text, nl=output_format == "json")
    logger.info(f"{attempts.made} runs are stored in {out}; the reduced scenario is {out / REDUCED_SCENARIO_FILE}")
    if attempts.dirty:
        return DIRTY
    return FOUND if not result.stopped and result.confirmed else NOT_SURE


def _format_moment_option(plan: Plan) -> str:
    """Return the ``--offset`` argument that repeats a run's delay before its first fault, or "" if the seed determines it."""
    return f" --offset {plan.moment}" if plan.aimed else ""


def _build_header_comments(result: ShrinkOutcome, failed: FailedRun) -> list[str]:
    """Return the comment lines that head the reduced scenario file: its failure rate, seed and simplifications."""
    return [
        f"The smallest version of {failed.scenario.id} found that still misses {failed.objective}.",
        f"{describe_failure_rate(result.failures, result.runs)}; this counts only the confirmation runs.",
        *([f"The search stopped early: {result.stopped}."] if result.stopped else []),
        f"Run it with --seed {failed.seed}{_format_moment_option(failed.started.plan)} to get the same random choices.",
        *(["Simplifications:"] if result.kept else ["Nothing was removed, because no smaller version failed."]),
        *(f"  {line}" for line in result.kept),
    ]
