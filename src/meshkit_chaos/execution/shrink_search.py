"""Reduce the scenario of a failed run on a real environment, and record every attempt."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from meshkit_chaos.campaign.campaign import Campaign, Execute
from meshkit_chaos.campaign.failure_statistics import SequentialTest
from meshkit_chaos.campaign.scenario_shrinker import Questions, Shrunk, shrink
from meshkit_chaos.campaign.shrink_attempts import Attempts
from meshkit_chaos.errors import CannotRun, UsageError
from meshkit_chaos.execution.invocation import lease_for
from meshkit_chaos.execution.run_targets import RunTarget
from meshkit_chaos.journal import events as ev
from meshkit_chaos.judge.verdict import Verdict
from meshkit_chaos.logs import add_redactor, logger
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Duration

FAILING = "failing.yaml"


@dataclass(frozen=True, slots=True, kw_only=True)
class FailedRun:
    """A failed run, and the missed objective that the reduced scenario must still miss."""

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
    """The environment and the limits of a search, as the options of ``meshkit-chaos shrink`` describe them."""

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
    """Load a failed run and choose the objective to reproduce: ``objective``, or by default the first missed one.

    Raises UsageError if the run did not miss that objective, or missed none.
    """
    from meshkit_chaos.journal.record_reader import read_record  # noqa: PLC0415  # start-up time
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
    """Return the ids of the objectives that failed in a run."""
    from meshkit_chaos.judge.repeat_decision import objective_verdicts  # noqa: PLC0415  # start-up time

    return [name for name, said in objective_verdicts(verdict).items() if said == "fail"]


def _prepare(out: Path, failed: FailedRun, *, resume: bool) -> None:
    """Create ``out`` and write the failed run's scenario into it.

    Raises UsageError if ``out`` cannot be written, or is not empty and the search is not being resumed.
    """
    from meshkit_chaos.scenario.to_yaml import scenario_to_yaml  # noqa: PLC0415  # start-up time

    if not resume and out.exists() and (not out.is_dir() or any(out.iterdir())):
        raise UsageError(
            f"{out} is not an empty directory",
            hint="choose another directory with --out, or continue the search in it with --resume",
        )
    try:
        out.mkdir(parents=True, exist_ok=True)
        (out / FAILING).write_text(scenario_to_yaml(failed.scenario, environment=None), encoding="utf-8")
    except OSError as error:
        raise UsageError(f"{out} cannot be written: {error.strerror}", hint="choose another directory with --out") from error


def _given(started: ev.RunStarted) -> dict[str, str]:
    """Return the ``--var`` values of the recorded run if it deployed its own environment, and otherwise nothing."""
    environment = started.plan.environment
    return {name: environment.vars[name] for name in environment.given} if started.deployed else {}


def recorded_environment(started: ev.RunStarted) -> str:
    """Return the environment of a recorded run: the path of its file, or the id of the running environment.

    Raises UsageError if the file no longer exists.
    """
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
    """Open the environment for a scenario file as a run target, without progress output and without waiting."""
    from meshkit_chaos.execution.invocation import open_place  # noqa: PLC0415  # start-up time
    from meshkit_chaos.execution.run_targets import Talk  # noqa: PLC0415  # start-up time
    from meshkit_chaos.slo import Duration  # noqa: PLC0415  # start-up time

    return open_place(file, where, variables, Talk(), wait=Duration(0), allow=allow)[0]


def _reduced_to(failed: FailedRun, description: EnvironmentDescription) -> Scenario:
    """Return the failed run's scenario with only the missed objective. Raises CannotRun if that scenario is not valid."""
    from meshkit_chaos.campaign.scenario_reductions import about_only  # noqa: PLC0415  # start-up time

    scenario = about_only(failed.scenario, failed.objective)
    if (problem := _unsound(scenario, description, admitted=None)) is not None:
        raise CannotRun(
            f"the recorded scenario is not valid in this version: {problem}",
            hint="run the scenario again, and shrink the new run",
        )
    return scenario


def _unsound(scenario: Scenario, description: EnvironmentDescription, *, admitted: frozenset[str] | None) -> str | None:
    """Return why the scenario is invalid or does not survive a YAML round trip, or None if it is valid.

    Warnings count as problems unless their rule is in ``allowed_rules``. If that is None, all warnings are allowed.
    """
    from meshkit_chaos.scenario.load import load_scenarios  # noqa: PLC0415  # start-up time
    from meshkit_chaos.scenario.to_yaml import scenario_to_yaml  # noqa: PLC0415  # start-up time

    loaded = load_scenarios(scenario_to_yaml(scenario, environment=None).encode(), path="smaller.yaml", environment=description)
    for problem in loaded.problems:
        if problem.severity == "error" or (admitted is not None and problem.rule not in admitted):
            return f"{problem.message} [{problem.rule}]"
    return (
        None
        if loaded.value is not None and loaded.value.scenarios == (scenario,)
        else "it changes when it is written and read again"
    )


def _unless(stopped: Callable[[], str], ask: Callable[[Scenario], bool]) -> Callable[[Scenario], bool]:
    """Wrap ``predicate`` so that it ends the search once ``stopped`` returns a reason.

    This handles a signal that arrives between runs. The best result so far is kept.
    """
    from meshkit_chaos.campaign.scenario_shrinker import Stopped  # noqa: PLC0415  # start-up time

    def asked(form: Scenario) -> bool:
        """Apply the wrapped predicate to a candidate scenario, or end the search if a stop was requested."""
        if reason := stopped():
            raise Stopped(reason, over=True)
        return ask(form)

    return asked


def _soundness(scenario: Scenario, place: RunTarget, seed: int) -> Callable[[Scenario], bool]:
    """Return a predicate for whether a candidate scenario can be planned and has no more lint problems than ``scenario``."""
    from meshkit_chaos.plan import make_plan  # noqa: PLC0415  # start-up time
    from meshkit_chaos.scenario.load import load_scenarios  # noqa: PLC0415  # start-up time
    from meshkit_chaos.scenario.to_yaml import scenario_to_yaml  # noqa: PLC0415  # start-up time

    text = scenario_to_yaml(scenario, environment=None).encode()
    admitted = frozenset(found.rule for found in load_scenarios(text, path="", environment=place.description).problems)

    def sound(form: Scenario) -> bool:
        """Return whether a candidate scenario has no new lint problems and can be planned."""
        if _unsound(form, place.description, admitted=admitted) is not None:
            return False
        try:
            make_plan(form, place.description, place.capabilities, seed=seed)
        except CannotRun:
            return False
        return True

    return sound


def _attempts(failed: FailedRun, place: RunTarget, out: Path, *, execute: Execute, error: float, **limits: Any) -> Attempts:
    """Create the object that executes and records the runs of a shrink search in ``out``."""
    from meshkit_chaos.campaign.shrink_attempts import Attempts, SearchStarted  # noqa: PLC0415  # start-up time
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
    """Return the campaign template for the search's runs.

    It reuses the failed run's seed and injection offset, so that only the system under test varies.
    """
    from meshkit_chaos.campaign.campaign import Campaign  # noqa: PLC0415  # start-up time
    from meshkit_chaos.execution.run_targets import environment_class  # noqa: PLC0415  # start-up time

    return Campaign(
        out=out,
        scenarios=(),
        environment=place.description,
        environment_class=environment_class(place.description),
        capabilities=place.capabilities,
        seed=failed.seed,
        moment=failed.started.plan.moment if failed.started.plan.aimed else None,  # the seed reproduces a random offset
        subject=failed.started.subject,
        selection=(failed.scenario.id,),
        file=str(out / FAILING),
        file_digest="",
        execute=execute,
        listener=_Quiet(),
    )


class _Quiet:
    """A campaign listener that only warns about scenarios that cannot run. The search logs its own progress."""

    def began(self, scenario: Scenario, number: int) -> None: ...
    def judged(self, verdict: Verdict) -> None: ...
    def refused(self, scenario: Scenario, reason: str) -> None:
        """Warn that a scenario cannot run, and why."""
        logger.warning(f"  {scenario.id} cannot run: {reason}")


class _Told:
    """A listener that logs the progress of a shrink search, with one line for each decision."""

    def __init__(self, attempts: Attempts) -> None:
        self._attempts = attempts

    def measured(self, failures: int, runs: int, test: SequentialTest | None) -> None:
        """Log the failure rate of the original scenario, and the statistical test that the search will use."""
        from meshkit_chaos.campaign.failure_statistics import rate_told  # noqa: PLC0415  # start-up time

        logger.info(f"the original scenario: {rate_told(failures, runs)}")
        if test is not None:
            logger.info(test.sentence())

    def decided(self, what: str, kept: bool, failures: int, runs: int) -> None:
        """Log whether a simplified scenario still fails, and in how many of its runs."""
        sign = "✓ still fails" if kept else "✗ no longer  "
        logger.info(f"{self._attempts.made:4} runs  {sign}  {failures} of {runs}  {what}")
