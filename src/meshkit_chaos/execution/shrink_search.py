"""Reduce the scenario of a failed run on a real environment, and record every attempt."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from meshkit_chaos.campaign.attempts import Attempts
from meshkit_chaos.campaign.campaign import Campaign, Execute
from meshkit_chaos.campaign.sequential import SequentialTest
from meshkit_chaos.campaign.shrinking import Questions, Shrunk, shrink
from meshkit_chaos.errors import CannotRun, UsageError
from meshkit_chaos.execution.invocation import lease_for
from meshkit_chaos.execution.targets import RunTarget
from meshkit_chaos.journal import events as ev
from meshkit_chaos.judge.verdict import Verdict
from meshkit_chaos.logs import add_redactor, logger
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Duration

FAILING = "failing.yaml"


@dataclass(frozen=True, slots=True, kw_only=True)
class FailedRun:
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


@dataclass(frozen=True, slots=True, kw_only=True)
class ShrinkOptions:
    """Where the search runs and what limits it, as the options of ``meshkit-chaos shrink`` describe them."""

    out: Path
    environment: str
    variables: dict[str, str]
    allow_commands: bool
    history: str
    error: float
    first: int
    confirm: int
    most: int | None
    budget: Duration | None
    resume: bool


def shrink_run(failed: FailedRun, options: ShrinkOptions, *, stopped: Callable[[], str]) -> tuple[Shrunk, Attempts]:
    """Search for the smallest scenario that still fails. The search ends early once ``stopped`` returns a reason."""
    variables = {**_given(failed.started), **options.variables}
    _prepare(options.out, failed, resume=options.resume)
    with (
        closing(_open(options.out / FAILING, options.environment, variables, allow=options.allow_commands)) as place,
        lease_for(place, options.history, None, wait=Duration(0)) as lease,
    ):
        add_redactor(place.redactor.text)
        scenario = _reduced_to(failed, place.description)
        place.permit([scenario], allow=options.allow_commands)
        attempts = _attempts(
            failed,
            place,
            options.out,
            execute=lease.guarded(place.execute) if lease else place.execute,
            error=options.error,
            most=options.most,
            budget=options.budget,
            resume=options.resume,
        )
        with closing(attempts):
            questions = Questions(
                sound=_unless(stopped, _soundness(scenario, place, failed.seed)),
                attempt=_unless(stopped, attempts.search),
                again=_unless(stopped, attempts.confirm),
                told=_Told(attempts),
                error=options.error,
                first=options.first,
                confirm=options.confirm,
            )
            return shrink(scenario, questions), attempts


def read_failed_run(place: Path, objective: str | None) -> FailedRun:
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
    return FailedRun(folder=place, started=record.started, objective=objective or missed[0])


def _missed(verdict: Verdict) -> list[str]:
    from meshkit_chaos.judge.repeats import objective_verdicts  # noqa: PLC0415  # start-up time

    return [name for name, said in objective_verdicts(verdict).items() if said == "fail"]


def _prepare(out: Path, failed: FailedRun, *, resume: bool) -> None:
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


def recorded_environment(started: ev.RunStarted) -> str:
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
    from meshkit_chaos.execution.invocation import open_place  # noqa: PLC0415  # start-up time
    from meshkit_chaos.execution.targets import Talk  # noqa: PLC0415  # start-up time
    from meshkit_chaos.slo import Duration  # noqa: PLC0415  # start-up time

    return open_place(file, where, variables, Talk(), wait=Duration(0), allow=allow)[0]


def _reduced_to(failed: FailedRun, description: EnvironmentDescription) -> Scenario:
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


def _attempts(failed: FailedRun, place: RunTarget, out: Path, *, execute: Execute, error: float, **limits: Any) -> Attempts:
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


def _campaign(failed: FailedRun, place: RunTarget, out: Path, execute: Execute) -> Campaign:
    """What every run is made like: the same seed and moment, so that only the mesh is left to chance."""
    from meshkit_chaos.campaign.campaign import Campaign  # noqa: PLC0415  # start-up time
    from meshkit_chaos.execution.targets import environment_class  # noqa: PLC0415  # start-up time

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
        logger.warning(f"  {scenario.id} cannot run: {reason}")


class _Told:
    """Says how the search goes, one line a decision."""

    def __init__(self, attempts: Attempts) -> None:
        self._attempts = attempts

    def measured(self, failures: int, runs: int, test: SequentialTest | None) -> None:
        from meshkit_chaos.campaign.sequential import rate_told  # noqa: PLC0415  # start-up time

        logger.info(f"the original scenario: {rate_told(failures, runs)}")
        if test is not None:
            logger.info(test.sentence())

    def decided(self, what: str, kept: bool, failures: int, runs: int) -> None:
        sign = "✓ still fails" if kept else "✗ no longer  "
        logger.info(f"{self._attempts.made:4} runs  {sign}  {failures} of {runs}  {what}")
