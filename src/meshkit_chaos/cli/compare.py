"""``compare``: build two commits, run them in turns on this machine, and say how they differ."""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import click

from meshkit_chaos.campaign.campaign import write_derived
from meshkit_chaos.campaign.selection import select
from meshkit_chaos.cli.app import say
from meshkit_chaos.cli.commit_runs import (
    ENVIRONMENT_FILE,
    OUT,
    SOURCE,
    CommitOptions,
    CommitRunner,
    commit_runner,
    trial_in_words,
)
from meshkit_chaos.cli.options import ALLOW, FILE, FORMAT, SEED, TAGS, VARS, json_text, pairs, window
from meshkit_chaos.cli.reading import MODULES, read_document
from meshkit_chaos.cli.run import chosen_seed
from meshkit_chaos.clock import SystemClock
from meshkit_chaos.culprit.changed_modules import concerned, read_table
from meshkit_chaos.culprit.commits import Commit
from meshkit_chaos.culprit.comparing import MOST_PAIRS, TrialPair, differences, usual_pairs
from meshkit_chaos.culprit.comparison_text import compare_markdown, compare_text, overall
from meshkit_chaos.culprit.repository import SourceRepository
from meshkit_chaos.culprit.results import CompareResult
from meshkit_chaos.culprit.trials import StrikeAim
from meshkit_chaos.errors import ChaosError, EnvironmentBusy, UsageError
from meshkit_chaos.judge.phrases import counted, listed
from meshkit_chaos.plan.spreading import drawn_moment
from meshkit_chaos.report.escape import one_line
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.codec import builtins, encode_pretty

_EXIT_CODES: Final = {"pass": 0, "fail": 1, "inconclusive": 2}


@dataclass(frozen=True, slots=True, kw_only=True)
class _Turns:
    """Who is run, how often, and when faults strike."""

    base: Commit
    head: Commit
    runs: int | None
    lasting: Duration | None
    seed: int
    moment: Duration | None
    spread: Duration

    def aim(self, scenario: Scenario, number: int) -> StrikeAim:
        if self.moment is not None:
            return StrikeAim(seed=self.seed, moment=self.moment.ns)
        spread = scenario.spread if scenario.spread.ns else self.spread
        return StrikeAim(seed=self.seed + number, moment=drawn_moment(spread, seed=self.seed + number).ns)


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
    type=click.IntRange(1, MOST_PAIRS),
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
    "--moment",
    "--offset",
    "moment",
    metavar="DURATION",
    help="In every run, wait exactly DURATION between the baseline phase and the first fault, and use the same random seed.",
)
@click.option(
    "--documents-of",
    "--files-from",
    "documents_of",
    metavar="COMMIT",
    help="Take the scenario and environment files for both builds from this commit.  [default: HEAD]",
)
@OUT(default=Path("chaos-compare"))
@VARS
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
        file=file, environment=environment, source=source, given=pairs(given, option="--var"), out=out, allow=allow
    )
    repository = options.repository()
    turns = _Turns(
        base=repository.commit(base),
        head=repository.commit(head),
        runs=runs,
        lasting=None if lasting is None else window(lasting, option="--for"),
        seed=chosen_seed(seed, None),
        moment=None if moment is None else window(moment, option="--moment"),
        spread=window(spread, option="--spread"),
    )
    try:
        with commit_runner(options, repository, documents_of=repository.commit(documents_of or head)) as runner:
            _write(out, _unfinished(turns, "the comparison did not finish"))
            chosen = select(runner.scenarios.scenarios, patterns=selection, tags=tags)
            if not chosen:
                raise UsageError(f"the selection matches none of {listed(one.id for one in runner.scenarios.scenarios)}")
            if changed:
                chosen = _concerned(runner, chosen, repository.changed_paths(turns.base, turns.head))
            result = _compared(runner, chosen, turns, notes=tuple(_notes(repository, turns, runner.documents)))
            _write(out, result)
    except ChaosError as error:
        if out.is_dir() and not isinstance(error, EnvironmentBusy):  # a pull request must not keep the last push's comment
            _write(out, _unfinished(turns, error.message))
        raise
    click.echo(json_text(builtins(result)) if form == "json" else f"\n{compare_text(result)}")
    return _EXIT_CODES[result.verdict]


def _notes(repository: SourceRepository, turns: _Turns, documents: Sequence[Path]) -> Iterator[str]:
    """Where the difference between the two builds is not the change that somebody has in mind."""
    if repository.touching(turns.base, turns.head, documents):
        yield (
            "The scenario file or its environment also changed. Apart from the build commands, those changes are not compared."
        )
    with suppress(UsageError):  # a shallow clone does not know where they parted; a new branch has no commit yet
        if (fork := repository.fork(turns.base, turns.head)) not in (turns.base.id, turns.head.id):
            yield (
                "The comparison includes commits that the base gained since the branches diverged. To test only your "
                f"change, compare with {fork[:10]}."
            )
        if turns.head == repository.commit("HEAD") and (files := repository.uncommitted()):
            yield f"These uncommitted changes are not compared: {listed(map(one_line, files))}."


def _concerned(runner: CommitRunner, chosen: Sequence[Scenario], paths: Sequence[str]) -> tuple[Scenario, ...]:
    file = runner.options.file.with_name(MODULES)
    if not file.exists():
        say(f"running every scenario, because there is no {file} to map paths to modules")
        return tuple(chosen)
    modules = {module for scenario in runner.scenarios.scenarios for module in scenario.modules}
    return concerned(chosen, read_table(read_document(file), path=str(file), modules=modules), paths)


def _compared(runner: CommitRunner, chosen: Sequence[Scenario], turns: _Turns, *, notes: tuple[str, ...]) -> CompareResult:
    def needless(why: str) -> CompareResult:
        return CompareResult(base=turns.base, head=turns.head, verdict="pass", sentence=f"Nothing to run: {why}", notes=notes)

    if not chosen:
        return needless("the change does not touch the modules of any scenario")
    runner.permit(chosen)
    if runner.builds.needed(turns.head).identity == runner.builds.needed(turns.base).identity:
        return needless("both commits produce identical binaries")
    trials, stopped = _in_turns(runner, chosen, turns)
    found = differences(trials)
    verdict, sentence = overall(found)
    notes += (stopped,) if stopped else ()
    return CompareResult(base=turns.base, head=turns.head, verdict=verdict, sentence=sentence, differences=found, notes=notes)


def _in_turns(runner: CommitRunner, chosen: Sequence[Scenario], turns: _Turns) -> tuple[dict[str, list[TrialPair]], str]:
    """The pairs of each scenario, and why they are fewer than wanted. A coin says who goes first, so drift favours nobody."""
    wanted = turns.runs or usual_pairs(sum(not one.informational for scenario in chosen for one in scenario.objectives))
    say(f"{listed(one.id for one in chosen)}: {counted(wanted, 'run')} of each build, seed {turns.seed}")
    trials: dict[str, list[TrialPair]] = {scenario.id: [] for scenario in chosen}
    clock, coin = SystemClock(), random.Random(turns.seed)  # noqa: S311  # it guards no secret
    began = clock.monotonic_ns()
    for number in range(wanted):
        for scenario in chosen:
            if turns.lasting is not None and clock.monotonic_ns() - began >= turns.lasting.ns:
                return trials, f"The budget of {turns.lasting} was used up after {number} of {wanted} pairs of runs."
            aim, order = turns.aim(scenario, number), coin.sample([turns.base, turns.head], 2)
            made = {commit: runner.run(scenario, commit, aim=aim, purpose="compare") for commit in order}
            base, head = made[turns.base], made[turns.head]
            trials[scenario.id].append((base, head))
            say(f"{scenario.id} {number + 1} of {wanted}: base {trial_in_words(base)}; head {trial_in_words(head)}")
    return trials, ""


def _unfinished(turns: _Turns, why: str) -> CompareResult:
    return CompareResult(base=turns.base, head=turns.head, verdict="inconclusive", sentence="Not compared", notes=(why,))


def _write(out: Path, result: CompareResult) -> None:
    write_derived(out / "compare.json", encode_pretty(result))
    write_derived(out / "compare.md", compare_markdown(result).encode())
