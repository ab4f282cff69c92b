"""The ``compare`` command, which builds two commits, runs scenarios on each in turn, and reports the differences."""

from __future__ import annotations

from pathlib import Path

import click

from meshkit_chaos.bisect.build_comparison_text import format_comparison_text
from meshkit_chaos.bisect.paired_build_statistics import MAX_PAIRS
from meshkit_chaos.bisect.single_commit_runner import CommitOptions
from meshkit_chaos.bisect.two_commit_comparison_runner import CompareOptions, run_comparison
from meshkit_chaos.cli.options import (
    ALLOW,
    CONTEXT,
    ENVIRONMENT_FILE,
    FILE,
    FORMAT,
    OUT,
    SEED,
    SOURCE,
    TAGS,
    VARS,
    format_json,
    parse_key_values,
    parse_nonnegative_duration,
)
from meshkit_chaos.execution.run_request import choose_seed
from meshkit_chaos.input_files import MODULES
from meshkit_chaos.json_codec import to_plain_data


@click.command("compare", epilog="Example: meshkit-chaos compare origin/main HEAD --changed --allow-commands")
@click.argument("base")
@click.argument("head")
@click.argument("selection", nargs=-1)
@FILE
@ENVIRONMENT_FILE
@SOURCE
@TAGS
@click.option(
    "--changed",
    is_flag=True,
    help=f"Run only the scenarios that cover the changed source files. {MODULES} maps source files to scenarios.",
)
@click.option(
    "--runs",
    type=click.IntRange(1, MAX_PAIRS),
    help="The number of runs for each build.  [default: 12, or a few more if there are many objectives]",
)
@click.option("--for", "lasting", metavar="DURATION", help="Start no new pair of runs after this much time.")
@SEED
@click.option(
    "--spread",
    metavar="DURATION",
    help="Delay the first fault by a varying time of up to DURATION. A scenario's own `spread` setting takes precedence.",
)
@click.option(
    "--offset",
    "moment",
    metavar="DURATION",
    help="In every run, wait exactly DURATION between the baseline phase and the first fault, and use the same random seed.",
)
@click.option(
    "--files-from",
    "documents_of",
    metavar="COMMIT",
    help="Take the scenario and environment files for both builds from this commit.  [default: HEAD]",
)
@click.option(
    "--release-of",
    metavar="COMMIT",
    help="Upgrade both builds from this commit's last release, as bisect does.  [default: each build's own last release]",
)
@OUT(default=Path("chaos-compare"))
@VARS
@CONTEXT
@ALLOW
@FORMAT
def compare_command(
    base: str,
    head: str,
    selection: tuple[str, ...],
    file: Path,
    environment: Path | None,
    source: Path | None,
    tags: tuple[str, ...],
    changed: bool,
    runs: int | None,
    lasting: str | None,
    seed: int | None,
    spread: str | None,
    moment: str | None,
    documents_of: str | None,
    release_of: str | None,
    out: Path,
    given: tuple[str, ...],
    allow: bool,
    form: str,
) -> int:
    """Build the commits BASE and HEAD, run the SELECTION of scenarios on each in turn, and compare the results.

    Exits with code 0 if there is no evidence that HEAD is worse, 1 if HEAD is slower or fails more often, and 2 if the
    comparison is inconclusive. Two equal builds are reported as different in at most 5 % of comparisons.
    """
    options = CommitOptions(
        file=file,
        environment=environment,
        source=source,
        variables=parse_key_values(given, option="--var"),
        out=out,
        allow_commands=allow,
    )
    repository = options.repository()
    turns = CompareOptions(
        base=repository.commit(base),
        head=repository.commit(head),
        runs=runs,
        time_budget=None if lasting is None else parse_nonnegative_duration(lasting, option="--for"),
        seed=choose_seed(seed, None),
        moment=None if moment is None else parse_nonnegative_duration(moment, option="--offset"),
        spread=parse_nonnegative_duration(spread, option="--spread"),
        release_of=repository.commit(release_of) if release_of else None,
    )
    result = run_comparison(options, turns, files_from=documents_of or head, selection=selection, tags=tags, changed=changed)
    click.echo(format_json(to_plain_data(result)) if form == "json" else f"\n{format_comparison_text(result)}")
    return result.exit_code
