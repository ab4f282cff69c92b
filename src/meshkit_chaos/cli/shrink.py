"""``shrink``: a run that failed becomes the smallest scenario that still fails, with how often it does."""

from __future__ import annotations

import os
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from meshkit_chaos.cli.app import conceal, say
from meshkit_chaos.cli.histories import HISTORY
from meshkit_chaos.cli.options import ALLOW, FORMAT, VARS, duration, json_text, pairs
from meshkit_chaos.errors import CannotRun, UsageError

if TYPE_CHECKING:
    from collections.abc import Callable

    from meshkit_chaos.campaign.attempts import Attempts
    from meshkit_chaos.campaign.campaign import Campaign, Execute
    from meshkit_chaos.campaign.sequential import SequentialTest
    from meshkit_chaos.campaign.shrinking import Shrunk
    from meshkit_chaos.cli.run_targets import RunTarget
    from meshkit_chaos.journal import events as ev
    from meshkit_chaos.judge.verdict import Verdict
    from meshkit_chaos.plan import Plan
    from meshkit_chaos.scenario.environment import EnvironmentDescription
    from meshkit_chaos.scenario.model import Scenario

SMALLEST, FAILING = "smallest.yaml", "failing.yaml"
FOUND, NOT_SURE, DIRTY = 0, 2, 3


@click.command(
    "shrink",
    epilog="Example: meshkit-chaos shrink chaos-results/night/runs/leader-killed/001 --out smaller --budget 30m",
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
@click.option("--runs", "most", type=click.IntRange(min=1), help="The maximum number of runs in the search.")
@click.option("--budget", "--for", "budget", metavar="DURATION", help="Start no new run after this much time.")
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
    failed = _failed_run(place, objective)
    variables = {**_given(failed.started), **pairs(given, option="--var")}
    _prepare(out, failed, resume=resume)
    where = environment or _where(failed.started)
    from meshkit_chaos.cli.run import lease_for  # noqa: PLC0415  # start-up time
    from meshkit_chaos.run.signals import minded  # noqa: PLC0415  # start-up time
    from meshkit_chaos.slo import Duration  # noqa: PLC0415  # start-up time

    with minded() as signals:
        with (
            closing(_open(out / FAILING, where, variables, allow=allow)) as opened,
            lease_for(opened, history, None, wait=Duration(0)) as lease,
        ):
            conceal(opened.redactor.text)
            scenario = _reduced_to(failed, opened.description)
            opened.permit([scenario], allow=allow)
            attempts = _attempts(
                failed,
                opened,
                out,
                execute=lease.guarded(opened.execute) if lease else opened.execute,
                error=error,
                most=most,
                budget=None if budget is None else duration(budget, option="--budget"),
                resume=resume,
            )
            with closing(attempts):
                from meshkit_chaos.campaign.shrinking import Questions, shrink  # noqa: PLC0415  # start-up time

                asked = Questions(
                    sound=_unless(signals.stopped, _soundness(scenario, opened, failed.seed)),
                    attempt=_unless(signals.stopped, attempts.search),
                    again=_unless(signals.stopped, attempts.confirm),
                    told=_Told(attempts),
                    error=error,
                    first=first,
                    confirm=confirm,
                )
                found = shrink(scenario, asked)
        return _conclude(found, failed, attempts, out, where=where, form=form)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Failed:
    """The run that failed, and the objective that it is about."""

    folder: Path
    started: ev.RunStarted
    objective: str

    @property
    def scenario(self) -> Scenario:
        return self.started.plan.scenario

    @property
    def seed(self) -> int:
        return self.started.plan.seed


def _failed_run(place: Path, objective: str | None) -> _Failed:
    from meshkit_chaos.journal.reading import read_record  # noqa: PLC0415  # start-up time
    from meshkit_chaos.judge.judge import judge  # noqa: PLC0415  # start-up time

    record = read_record(place)
    verdict = judge(record)
    if record.started is None:
        raise UsageError(f"the journal in {place} does not record which scenario was run")
    missed = _missed(verdict)
    if not missed:
        raise UsageError(
            f"the run in {place} missed no objective: its verdict is {verdict.verdict}",
            hint="only a failed run can be reduced; an invalid or inconclusive run has no failure to reproduce",
        )
    if objective is not None and objective not in missed:
        raise UsageError(f"the run did not miss the objective {objective!r}", hint=f"it missed: {', '.join(missed)}")
    return _Failed(folder=place, started=record.started, objective=objective or missed[0])


def _missed(verdict: Verdict) -> list[str]:
    from meshkit_chaos.judge.repeats import objective_verdicts  # noqa: PLC0415  # start-up time

    return [name for name, said in objective_verdicts(verdict).items() if said == "fail"]


def _prepare(out: Path, failed: _Failed, *, resume: bool) -> None:
    """Make the folder, with the scenario of the failed run as a document. Raises UsageError for one that is in use."""
    from meshkit_chaos.scenario.to_yaml import written_scenario  # noqa: PLC0415  # start-up time

    if not resume and out.exists() and (not out.is_dir() or any(out.iterdir())):
        raise UsageError(
            f"{out} is not an empty directory",
            hint="choose another directory with --out, or continue the search in it with --resume",
        )
    try:
        out.mkdir(parents=True, exist_ok=True)
        (out / FAILING).write_text(written_scenario(failed.scenario, environment=None), encoding="utf-8")
    except OSError as error:
        raise UsageError(f"{out} cannot be written: {error.strerror}", hint="choose another directory with --out") from error


def _given(started: ev.RunStarted) -> dict[str, str]:
    """The variables that the failed run was given, for an environment that is deployed again."""
    environment = started.plan.environment
    return {name: environment.vars[name] for name in environment.given} if started.deployed else {}


def _where(started: ev.RunStarted) -> str:
    """The environment of the run: the document that it named, or the id of the one that was up."""
    if not started.deployed:
        return started.environment_id
    path = Path(started.plan.environment.path)
    if not path.is_file():
        raise UsageError(
            f"the run's environment file {path} does not exist",
            hint="change to the directory in which the run was started, or pass the file with --env",
        )
    return str(path)


def _open(file: Path, where: str, variables: dict[str, str], *, allow: bool) -> RunTarget:
    from meshkit_chaos.cli.run import open_place  # noqa: PLC0415  # start-up time
    from meshkit_chaos.cli.run_targets import Talk  # noqa: PLC0415  # start-up time
    from meshkit_chaos.slo import Duration  # noqa: PLC0415  # start-up time

    return open_place(file, where, variables, Talk(), wait=Duration(0), allow=allow)[0]


def _reduced_to(failed: _Failed, description: EnvironmentDescription) -> Scenario:
    """The scenario about the one objective. Raises CannotRun where it cannot be written as a document."""
    from meshkit_chaos.campaign.reducing import about_only  # noqa: PLC0415  # start-up time

    scenario = about_only(failed.scenario, failed.objective)
    if (problem := _unsound(scenario, description, admitted=None)) is not None:
        raise CannotRun(
            f"the recorded scenario is not valid in this version: {problem}",
            hint="run the scenario again, and shrink the new run",
        )
    return scenario


def _unsound(scenario: Scenario, description: EnvironmentDescription, *, admitted: frozenset[str] | None) -> str | None:
    """What keeps a form from being a document: a problem (but for warnings that are ``admitted``), or that it says less."""
    from meshkit_chaos.scenario.load import load_scenarios  # noqa: PLC0415  # start-up time
    from meshkit_chaos.scenario.to_yaml import written_scenario  # noqa: PLC0415  # start-up time

    loaded = load_scenarios(written_scenario(scenario, environment=None).encode(), path="smaller.yaml", environment=description)
    for problem in loaded.problems:
        if problem.severity == "error" or (admitted is not None and problem.rule not in admitted):
            return f"{problem.message} [{problem.rule}]"
    return (
        None
        if loaded.value is not None and loaded.value.scenarios == (scenario,)
        else "it changes when it is written and read again"
    )


def _unless(stopped: Callable[[], str], ask: Callable[[Scenario], bool]) -> Callable[[Scenario], bool]:
    """After a signal that no run heard the search ends, and what was found is kept."""
    from meshkit_chaos.campaign.shrinking import Stopped  # noqa: PLC0415  # start-up time

    def asked(form: Scenario) -> bool:
        if reason := stopped():
            raise Stopped(reason, over=True)
        return ask(form)

    return asked


def _soundness(scenario: Scenario, place: RunTarget, seed: int) -> Callable[[Scenario], bool]:
    """Whether a form lints as clean as the scenario itself, still breaks something, and can be planned."""
    from meshkit_chaos.plan import make_plan  # noqa: PLC0415  # start-up time
    from meshkit_chaos.scenario.load import load_scenarios  # noqa: PLC0415  # start-up time
    from meshkit_chaos.scenario.to_yaml import written_scenario  # noqa: PLC0415  # start-up time

    text = written_scenario(scenario, environment=None).encode()
    admitted = frozenset(found.rule for found in load_scenarios(text, path="", environment=place.description).problems)

    def sound(form: Scenario) -> bool:
        if _unsound(form, place.description, admitted=admitted) is not None:
            return False
        try:
            make_plan(form, place.description, place.capabilities, seed=seed)
        except CannotRun:
            return False
        return True

    return sound


def _attempts(failed: _Failed, place: RunTarget, out: Path, *, execute: Execute, error: float, **limits: Any) -> Attempts:
    from meshkit_chaos.campaign.attempts import Attempts, SearchStarted  # noqa: PLC0415  # start-up time
    from meshkit_chaos.clock import SystemClock  # noqa: PLC0415  # start-up time

    started = SearchStarted(
        run=failed.started.run,
        scenario=failed.scenario.id,
        objective=failed.objective,
        seed=failed.seed,
        environment=place.description.digest,
        error=error,
    )
    return Attempts(_campaign(failed, place, out, execute), started, clock=SystemClock(), **limits)


def _campaign(failed: _Failed, place: RunTarget, out: Path, execute: Execute) -> Campaign:
    """What every run is made like: the same seed and moment, so that only the mesh is left to chance."""
    from meshkit_chaos.campaign.campaign import Campaign  # noqa: PLC0415  # start-up time
    from meshkit_chaos.cli.run_targets import environment_class  # noqa: PLC0415  # start-up time

    return Campaign(
        out=out,
        scenarios=(),
        environment=place.description,
        environment_class=environment_class(place.description),
        capabilities=place.capabilities,
        seed=failed.seed,
        moment=failed.started.plan.moment if failed.started.plan.aimed else None,  # what was drawn is drawn again
        subject=failed.started.subject,
        selection=(failed.scenario.id,),
        file=str(out / FAILING),
        file_digest="",
        execute=execute,
        listener=_Quiet(),
    )


class _Quiet:
    """The search tells what came of the runs."""

    def began(self, scenario: Scenario, number: int) -> None: ...
    def judged(self, verdict: Verdict) -> None: ...
    def refused(self, scenario: Scenario, reason: str) -> None:
        say(f"  {scenario.id} cannot run: {reason}")


class _Told:
    """Says how the search goes, one line a decision."""

    def __init__(self, attempts: Attempts) -> None:
        self._attempts = attempts

    def measured(self, failures: int, runs: int, test: SequentialTest | None) -> None:
        from meshkit_chaos.campaign.sequential import rate_told  # noqa: PLC0415  # start-up time

        say(f"the original scenario: {rate_told(failures, runs)}")
        if test is not None:
            say(test.sentence())

    def decided(self, what: str, kept: bool, failures: int, runs: int) -> None:
        sign = "✓ still fails" if kept else "✗ no longer  "
        say(f"{self._attempts.made:4} runs  {sign}  {failures} of {runs}  {what}")


def _conclude(found: Shrunk, failed: _Failed, attempts: Attempts, out: Path, *, where: str, form: str) -> int:
    """Write and print what was found, unless nothing was."""
    from meshkit_chaos.campaign.sequential import interval  # noqa: PLC0415  # start-up time
    from meshkit_chaos.scenario.to_yaml import written_scenario  # noqa: PLC0415  # start-up time

    if found.stopped:
        say(f"the search stopped early: {found.stopped}")
    low, high = interval(found.failures, found.runs)
    if found.test is None:
        seldom = f"; its failure rate is below {high:.0%}, and may be zero" if found.runs else ""
        say(f"{failed.scenario.id} did not miss {failed.objective} again in {found.runs} runs{seldom}, so it was not reduced")
        return DIRTY if attempts.dirty else NOT_SURE
    named = where if Path(where).is_file() else None
    beside = os.path.relpath(named, out) if named is not None else None
    head = "".join(f"# {line}\n" for line in _remarks(found, failed))
    (out / SMALLEST).write_text(head + written_scenario(found.scenario, environment=beside), encoding="utf-8")
    text = head + written_scenario(found.scenario, environment=named)
    document = {
        "scenario": failed.scenario.id,
        "objective": failed.objective,
        "run": failed.started.run,
        "seed": failed.seed,
        "failures": found.failures,
        "runs": found.runs,
        "interval": [low, high],
        "reductions": list(found.kept),
        "runs_made": attempts.made,
        "test": {"still": found.test.still, "seldom": found.test.seldom, "kept_wrongly": found.test.kept(found.test.seldom)},
        "stopped": found.stopped,
        "document": text,
        "file": str(out / SMALLEST),
    }
    click.echo(json_text(document) if form == "json" else text, nl=form == "json")
    say(f"{attempts.made} runs are stored in {out}; the reduced scenario is {out / SMALLEST}")
    if attempts.dirty:
        return DIRTY
    return FOUND if not found.stopped and found.confirmed else NOT_SURE


def _aimed(plan: Plan) -> str:
    """When it strikes, where the seed alone does not say so."""
    return f" --moment {plan.moment}" if plan.aimed else ""


def _remarks(found: Shrunk, failed: _Failed) -> list[str]:
    from meshkit_chaos.campaign.sequential import rate_told  # noqa: PLC0415  # start-up time

    return [
        f"The smallest version of {failed.scenario.id} found that still misses {failed.objective}.",
        f"{rate_told(found.failures, found.runs)}; this counts only the confirmation runs.",
        *([f"The search stopped early: {found.stopped}."] if found.stopped else []),
        f"Run it with --seed {failed.seed}{_aimed(failed.started.plan)} to get the same random choices.",
        *(["Simplifications:"] if found.kept else ["Nothing was removed, because no smaller version failed."]),
        *(f"  {line}" for line in found.kept),
    ]
