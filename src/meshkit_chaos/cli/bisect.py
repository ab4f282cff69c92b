"""The ``bisect`` command, which finds the commit that made a scenario fail."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

import click

from meshkit_chaos.bisect.search_orchestration import (
    DEFAULT_CERTAINTY,
    DEFAULT_RUNS,
    BisectOptions,
    describe_nothing_to_search,
    describe_search,
    find_failed_night,
    run_bisect,
)
from meshkit_chaos.bisect.single_commit_runner import CommitOptions
from meshkit_chaos.cli.history_options import HISTORY
from meshkit_chaos.cli.options import (
    ALLOW,
    CONTEXT,
    ENVIRONMENT_FILE,
    FILE,
    FORMAT,
    OUT,
    SOURCE,
    VARS,
    format_json,
    parse_key_values,
    parse_nonnegative_duration,
)
from meshkit_chaos.errors import UsageError
from meshkit_chaos.history.linked_worktrees import with_history_folder
from meshkit_chaos.history.project_store_opener import DEFAULT_HISTORY, HISTORY_VARIABLE
from meshkit_chaos.json_codec import to_plain_data
from meshkit_chaos.logs import logger
from meshkit_chaos.project.lookup import current_project
from meshkit_chaos.slo import Ratio

_NO_GOOD_HINT: Final = "pass one with --good, or run `meshkit-chaos history pull` to fetch the shared history of runs"


@click.command(
    "bisect", epilog="Example: meshkit-chaos bisect leader-killed --good v1.4.0 --bad HEAD --for 2h --allow-commands"
)
@click.argument("name", metavar="[SCENARIO]", required=False)
@click.option("--good", metavar="COMMIT", help="A commit on which the scenario passes.  [default: from the history]")
@click.option("--bad", metavar="COMMIT", help="A commit on which the scenario fails.  [default: from the history, or HEAD]")
@FILE
@ENVIRONMENT_FILE
@SOURCE
@click.option(
    "--runs",
    type=click.IntRange(min=0),
    default=DEFAULT_RUNS,
    show_default=True,
    help="The maximum number of runs. When you resume a search, its earlier runs do not count.",
)
@click.option("--for", "lasting", metavar="DURATION", help="Start no new build or run after this much time.")
@click.option(
    "--certainty",
    metavar="SHARE",
    default=f"{DEFAULT_CERTAINTY:.0%}",
    show_default=True,
    help="Stop when one commit is the cause with at least this probability.",
)
@click.option(
    "--objective", metavar="NAME", help="Count only failures of this objective.  [default: the objective that failed]"
)
@click.option(
    "--slower-than",
    "limit",
    metavar="DURATION",
    help="Count a recovery time above DURATION as a failure. Use this to find a slowdown that is still within the objective.",
)
@click.option(
    "--seed",
    type=click.IntRange(0, 2**63 - 1),
    help="The random seed of a failed run, to reproduce it.  [default: from the history]",
)
@click.option(
    "--offset",
    "moment",
    metavar="DURATION",
    help="The delay before the fault was injected in the failed run.  [default: from the history]",
)
@click.option(
    "--spread",
    metavar="DURATION",
    help="Delay the first fault by up to DURATION, to find an injection time at which the scenario fails.  [default: the "
    "scenario's `spread`]",
)
@HISTORY
@click.option(
    "--branch",
    metavar="NAME",
    help="Read only this branch's results from the history.  [default: the branch of the newest failure]",
)
@click.option(
    "--new",
    is_flag=True,
    help="Search only if the newest result is a failure that directly follows a pass. Use this in pipelines.",
)
@click.option(
    "--share",
    metavar="REMOTE",
    help="Split the search between several machines, which exchange their results through REMOTE: a directory, s3://… or "
    "git:URL#BRANCH.",
)
@OUT(default=Path("chaos-bisect"))
@VARS
@CONTEXT
@ALLOW
@FORMAT
def bisect_command(
    name: str | None,
    good: str | None,
    bad: str | None,
    file: Path,
    environment: Path | None,
    source: Path | None,
    runs: int,
    lasting: str | None,
    certainty: str,
    objective: str | None,
    limit: str | None,
    seed: int | None,
    moment: str | None,
    spread: str | None,
    history: str,
    branch: str | None,
    new: bool,
    share: str | None,
    out: Path,
    given: tuple[str, ...],
    allow: bool,
    form: str,
) -> int:
    """Find the commit that made SCENARIO fail, even if it fails only intermittently.

    Each commit is built as the environment's `binaries` or its Compose files describe. All builds run with the scenario and
    environment files of the newest commit. Without SCENARIO, the command picks the most severe failing scenario in the history.
    To resume a search, run the same command again. If --bad is older than --good, the search is for the fix.

    Exits with code 0 if the commit was found or there is nothing to search, and with code 2 if the search has no answer.
    """
    options = CommitOptions(
        file=file,
        environment=environment,
        source=source,
        variables=parse_key_values(given, option="--var"),
        out=out,
        allow_commands=allow,
    )
    bisect_options = BisectOptions(
        name=name,
        good=good,
        bad=bad,
        objective=objective,
        limit=None if limit is None else parse_nonnegative_duration(limit, option="--slower-than"),
        seed=seed,
        moment=None if moment is None else parse_nonnegative_duration(moment, option="--offset"),
        spread=parse_nonnegative_duration(spread, option="--spread"),
        certainty=_parse_certainty(certainty),
        runs=runs,
        time_budget=None if lasting is None else parse_nonnegative_duration(lasting, option="--for"),
        share=share,
    )
    default_history = with_history_folder(current_project(), DEFAULT_HISTORY).folder / DEFAULT_HISTORY
    is_optional = history == str(default_history) or (good is not None and history == os.environ.get(HISTORY_VARIABLE))
    has_history = not is_optional or "://" in history or Path(history).exists()
    if good is None and not has_history:
        raise UsageError("bisect needs a commit on which the scenario passes", hint=_NO_GOOD_HINT)
    line = None if bad or branch or new else good
    night = find_failed_night(options, name, history=history, branch=branch, new=new, good=line) if has_history else None
    if night is None and (good is None or new):
        logger.warning(describe_nothing_to_search(name, options.file, new=new))
        if form == "json":
            click.echo("null")
        return 0
    result = run_bisect(options, bisect_options, night)
    click.echo(format_json(to_plain_data(result)) if form == "json" else describe_search(result, out))
    return result.exit_code


def _parse_certainty(text: str) -> float:
    """Parse ``--certainty``, the required probability that bisect blames the right commit.

    Raises UsageError unless it is between 50% and 99.9%.
    """
    try:
        share = float(Ratio.parse(text).value)
    except ValueError as error:
        raise UsageError(f"--certainty: {error}") from error
    if not 0.5 <= share <= 0.999:
        raise UsageError(f"--certainty {text} is out of range", hint="use a value from 50% to 99.9%")
    return share
