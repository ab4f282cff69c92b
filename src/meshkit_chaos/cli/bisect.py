"""``bisect``: from a scenario that fails to the commit that did it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from meshkit_chaos.campaign.campaign import write_derived
from meshkit_chaos.campaign.selection import select
from meshkit_chaos.cli.app import say
from meshkit_chaos.cli.bisect_search import Bisection
from meshkit_chaos.cli.commit_runs import (
    ENVIRONMENT_FILE,
    OUT,
    SOURCE,
    CommitOptions,
    CommitRunner,
    commit_runner,
    this_machine,
)
from meshkit_chaos.cli.histories import HISTORY, PLACE, open_history
from meshkit_chaos.cli.options import ALLOW, FILE, FORMAT, VARS, json_text, pairs, window
from meshkit_chaos.cli.reading import load_both
from meshkit_chaos.cli.run_targets import environment_class
from meshkit_chaos.culprit.commits import Commit
from meshkit_chaos.culprit.explaining import bisect_text
from meshkit_chaos.culprit.results import BisectResult
from meshkit_chaos.culprit.search import SearchSettings
from meshkit_chaos.culprit.trial_log import TrialLog
from meshkit_chaos.culprit.trials import StrikeAim
from meshkit_chaos.errors import UsageError
from meshkit_chaos.judge.phrases import counted, listed
from meshkit_chaos.plan.spreading import drawn_moment
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Duration, Ratio
from meshkit_chaos.slo.codec import builtins, encode_pretty

if TYPE_CHECKING:
    from meshkit_chaos.culprit.red_night import RedNight

RESULT, PAGE = "bisect.json", "bisect.html"
_NO_ANSWER: Final = 2


@dataclass(frozen=True, slots=True, kw_only=True)
class _Asked:
    """The command line, where it says how to search."""

    name: str | None
    good: str | None
    bad: str | None
    objective: str | None
    limit: Duration | None
    seed: int | None
    moment: Duration | None
    spread: Duration
    certainty: float
    runs: int
    lasting: Duration | None
    share: str | None


@click.command(
    "bisect", epilog="Example: meshkit-chaos bisect leader-killed --good v1.4.0 --bad HEAD --for 2h --allow-commands"
)
@click.argument("name", metavar="[SCENARIO]", required=False)
@click.option("--good", metavar="COMMIT", help="A commit on which the scenario passes.  [default: from the history]")
@click.option(
    "--bad", metavar="COMMIT", help="A later commit on which the scenario fails.  [default: from the history, or HEAD]"
)
@FILE
@ENVIRONMENT_FILE
@SOURCE
@click.option(
    "--runs",
    type=click.IntRange(min=0),
    default=1000,
    show_default=True,
    help="The maximum number of runs. When you resume a search, its earlier runs do not count.",
)
@click.option("--for", "lasting", metavar="DURATION", help="Start no new build or run after this much time.")
@click.option(
    "--certainty",
    metavar="SHARE",
    default="95%",
    show_default=True,
    help="Stop when one commit is the cause with at least this probability.",
)
@click.option(
    "--objective", metavar="NAME", help="Count only failures of this objective.  [default: the objective that failed]"
)
@click.option(
    "--limit",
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
    "--moment",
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

    Each commit is built with the build commands in the environment's `binaries`. All builds run with the scenario and
    environment files of the bad commit. Without SCENARIO, the command picks the most severe failing scenario in the history. To
    resume a search, run the same command again.

    Exits with code 0 if the commit was found or there is nothing to search, and with code 2 if the search is not finished.
    """
    options = CommitOptions(
        file=file, environment=environment, source=source, given=pairs(given, option="--var"), out=out, allow=allow
    )
    asked = _Asked(
        name=name,
        good=good,
        bad=bad,
        objective=objective,
        limit=None if limit is None else window(limit, option="--limit"),
        seed=seed,
        moment=None if moment is None else window(moment, option="--moment"),
        spread=window(spread, option="--spread"),
        certainty=_certainty(certainty),
        runs=runs,
        lasting=None if lasting is None else window(lasting, option="--for"),
        share=share,
    )
    has_history = history != PLACE or Path(PLACE).exists()
    if good is None and not has_history:
        raise UsageError(
            "bisect needs a commit on which the scenario passes",
            hint="pass one with --good, or pass a history of runs with --history",
        )
    night = _red_night(options, name, history=history, branch=branch, new=new) if has_history else None
    if night is None and (good is None or new):
        say(f"nothing to search: the history has no {'new ' if new else ''}failure with a commit in this environment")
        if form == "json":
            click.echo("null")
        return 0
    result = _bisect(options, asked, night)
    click.echo(json_text(builtins(result)) if form == "json" else f"\n{bisect_text(result)}\nAll runs: {out / PAGE}")
    return 0 if result.answered else _NO_ANSWER


def _certainty(text: str) -> float:
    try:
        share = float(Ratio.parse(text).value)
    except ValueError as error:
        raise UsageError(f"--certainty: {error}") from error
    if not 0.5 <= share <= 0.999:
        raise UsageError(f"--certainty {text} is out of range", hint="use a value from 50% to 99.9%")
    return share


def _red_night(options: CommitOptions, name: str | None, *, history: str, branch: str | None, new: bool) -> RedNight | None:
    """A scenario that is asked for by name may have passed since: a rare failure does."""
    from meshkit_chaos.culprit.red_night import red_nights  # noqa: PLC0415  # only with a history

    scenarios, environment, _ = load_both(options.file, options.environment)
    ids = [one.id for one in select(scenarios.scenarios, patterns=[name] if name else [], tags=[])]
    with open_history(history) as opened:
        found = red_nights(opened, scenarios=ids, environment_class=environment_class(environment), branch=branch)
    nights = [night for night in found if (night.first if new else night.current or name)]
    if len(nights) > 1:
        say(f"also failing, but not part of this search: {listed(night.failed.scenario for night in nights[1:])}")
    return next(iter(nights), None)


def _bisect(options: CommitOptions, asked: _Asked, night: RedNight | None) -> BisectResult:
    from meshkit_chaos.culprit.page import bisect_page  # noqa: PLC0415  # start-up time

    passed = asked.good or (night.good if night else "")
    if not passed:
        raise UsageError(
            "the history has no earlier commit on which the scenario always passed", hint="specify one with --good"
        )
    repository = options.repository()
    good, bad = repository.commit(passed), repository.commit(asked.bad or (night.bad if night else "HEAD"))
    history = repository.between(good, bad)
    with commit_runner(options, repository, documents_of=bad) as runner:
        scenario = _scenario(runner, night.failed.scenario if night else asked.name)
        settings = _settings(scenario, asked, night)
        runner.permit([scenario])
        question = (bad.id, scenario.id, runner.scenarios.digest, runner.environment.digest, sorted(options.given.items()))
        log = TrialLog(options.out / "trials", question=question, commits=history.position)
        known = f"; resuming after {counted(len(log.trials), 'run')}" if log.trials else ""
        say(f"{scenario.id}: {counted(history.bad, 'commit')} from {good.short} (good) to {bad.short} (bad){known}")
        for name in (RESULT, PAGE):  # those of an earlier search must not be taken for this one's
            (options.out / name).unlink(missing_ok=True)
        bisection = Bisection(
            runner=runner, scenario=scenario, history=history, settings=settings, log=log, share=asked.share, limit=asked.limit
        )
        try:
            stopped = bisection.go_on(runs=asked.runs, lasting=asked.lasting)
        except KeyboardInterrupt:
            stopped = "The search was interrupted."
        edits = repository.touching(good, bad, runner.documents)
        branch = night.failed.subject.get("branch", "") if night else ""
        result = bisection.result(branch=branch, notes=list(_notes(edits, night, stopped)), documents_changed=bool(edits))
        write_derived(options.out / RESULT, encode_pretty(result))
        write_derived(options.out / PAGE, bisect_page(result).encode())
    return result


def _scenario(runner: CommitRunner, name: str | None) -> Scenario:
    chosen = select(runner.scenarios.scenarios, patterns=[name] if name else [], tags=[])
    if len(chosen) != 1:
        known = listed(one.id for one in chosen or runner.scenarios.scenarios)
        raise UsageError(f"bisect needs exactly one scenario, but {len(chosen)} are selected", hint=f"choose one of {known}")
    return chosen[0]


def _settings(scenario: Scenario, asked: _Asked, night: RedNight | None) -> SearchSettings:
    """What the command line says comes first, then the scenario, then history."""
    judged = [one.id for one in scenario.objectives if not one.informational]
    if asked.objective is not None and asked.objective not in judged:
        raise UsageError(
            f"{scenario.id} has no objective {asked.objective!r} that counts towards its verdict",
            hint=f"available: {', '.join(judged)}",
        )
    if asked.limit is not None and asked.objective is None and len(judged) > 1:
        raise UsageError(
            "--limit (--slower-than) applies to one objective, but the scenario has several",
            hint=f"choose one with --objective: {', '.join(judged)}",
        )
    spread = Duration(asked.spread.ns or scenario.spread.ns or (night.window if night else 0))
    aims = night.aims if night else ()
    if asked.seed is not None or asked.moment is not None:
        seed = asked.seed or 0
        aims = (StrikeAim(seed=seed, moment=(drawn_moment(spread, seed=seed) if asked.moment is None else asked.moment).ns),)
    return SearchSettings(
        certainty=asked.certainty,
        objective=asked.objective or (night.objective if night and night.objective in judged else ""),
        aims=aims,
        window=spread,
        machine=this_machine(),
    )


def _notes(edits: Sequence[Commit], night: RedNight | None, stopped: str) -> Iterator[str]:
    if edits:
        yield (
            f"The scenario file or its environment changed in {listed(map(str, edits))}. Every build ran with the newest "
            "version."
        )
    elif night is not None and night.besides:
        yield f"Between the last passing nightly run and the failing one, {listed(night.besides)} also changed."
    if stopped:
        yield f"{stopped} Run the same command again to resume."
