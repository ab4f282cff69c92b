"""The ``bisect`` and ``compare`` commands, and ``comment``, which posts their results from a job that builds nothing."""

import os
from pathlib import Path
from typing import Final

import click

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.logs import logger
from meshkit_chaos.bisect.comments import describe_posts, post_on_pull_request, post_on_tickets
from meshkit_chaos.bisect.commit_runner import CommitOptions
from meshkit_chaos.bisect.compare import CompareOptions, run_comparison
from meshkit_chaos.bisect.compare_report import format_comparison_text
from meshkit_chaos.bisect.compare_statistics import MAX_PAIRS
from meshkit_chaos.bisect.results import BisectResult, parse_result_file
from meshkit_chaos.bisect.search import (
    DEFAULT_CERTAINTY,
    DEFAULT_RUNS,
    BisectOptions,
    describe_nothing_to_search,
    describe_search,
    find_failed_night,
    run_bisect,
)
from meshkit_chaos.cli.history.options import HISTORY
from meshkit_chaos.cli.notify.options import ROUTES_OPTION
from meshkit_chaos.cli.options import (
    ALLOW,
    CONTEXT,
    ENVIRONMENT_FILE,
    FILE,
    FORMAT,
    JOBS,
    OUT,
    SEED,
    SOURCE,
    TAGS,
    VARS,
    format_json,
    parse_key_values,
    parse_nonnegative_duration,
)
from meshkit_chaos.history.opening import DEFAULT_HISTORY, HISTORY_VARIABLE
from meshkit_chaos.history.worktrees import with_history_folder
from meshkit_chaos.run.request import choose_seed
from meshkit_chaos.scenario.input_files import MODULES, read_document
from meshkit_chaos.scenario.project.lookup import current_project
from meshkit_chaos.scenario.project.settings import Jobs
from meshkit_chaos.slo import Ratio
from meshkit_chaos.slo.json_codec import to_plain_data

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
@JOBS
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
    jobs: Jobs,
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
    variables = parse_key_values(given, option="--var")
    options = CommitOptions(
        file=file, environment=environment, source=source, variables=variables, out=out, allow_commands=allow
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
        jobs=jobs,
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


# The ``comment`` command, which posts the result of ``bisect`` or ``compare`` on a ticket or a pull request.
#
# It is a separate command so that the builds under test never see its access tokens.


@click.command("comment", epilog="Example: meshkit-chaos comment chaos-bisect/bisect.json --routes chaos-notify.yaml")
@click.argument("file", metavar="RESULT", type=click.Path(path_type=Path))
@ROUTES_OPTION
@HISTORY
@click.option("--link", metavar="URL", default="", help="The URL of the bisect report, to link from a comment on a ticket.")
@click.option("--head", metavar="COMMIT", help="Comment on the pull request whose head commit has this full hash.")
@click.option(
    "--author",
    metavar="LOGIN",
    default="github-actions[bot]",
    show_default=True,
    help="The GitHub login that GITHUB_TOKEN belongs to.",
)
@FORMAT
def comment_command(file: Path, routes: Path, history: str, link: str, head: str | None, author: str, form: str) -> int:
    """Post the RESULT of `bisect` or `compare` as a comment. Running the command twice does not post a duplicate.

    A bisect.json is posted on the open ticket for its failure, in each issue tracker of the routes file. A compare.json is
    posted on a GitHub pull request, as one comment that later runs update. As in a GitHub workflow, GITHUB_TOKEN,
    GITHUB_REPOSITORY and GITHUB_API_URL identify the repository.

    Exits with code 2 if the comment could not be posted.
    """
    result = parse_result_file(read_document(file), path=str(file))
    if isinstance(result, BisectResult):
        posted = list(post_on_tickets(result, routes=routes, history=history, link=link))
        reason = f"{result.scenario} has no open ticket"
    elif head is None:
        raise UsageError(
            "cannot determine which pull request to comment on", hint="pass the pull request's head commit with --head"
        )
    else:
        posted = list(post_on_pull_request(result, head=head, author=author))
        reason = f"no open pull request has the head commit {head}"
    if form == "json":
        click.echo(format_json([{"did": did, "url": url} for did, url in posted]))
    else:
        logger.info(describe_posts(posted) or f"no comment was posted: {reason}")
    return 0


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
