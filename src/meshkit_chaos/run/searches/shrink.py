"""Reduce the scenario of a failed run on a real environment, and record every attempt."""

from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import CannotRun, UsageError
from meshkit_chaos.base.logs import logger
from meshkit_chaos.plan import make_plan
from meshkit_chaos.run.campaign import Campaign, Provenance, SilentListener
from meshkit_chaos.run.request import (
    BuildUnderTest,
    Locking,
    Permissions,
    RunRequest,
    Selection,
    TargetOptions,
    Timing,
)
from meshkit_chaos.run.rollback.credentials import restore_scenario, restore_variables
from meshkit_chaos.run.searches.reductions import with_single_objective
from meshkit_chaos.run.searches.shrink_algorithm import ShrinkConfig, ShrinkOutcome, Stopped, shrink
from meshkit_chaos.run.searches.shrink_attempts import ShrinkAttempts, ShrinkStarted, kinds_of_failure
from meshkit_chaos.run.targets.opening import hold_environment_lease, open_run_target, permit_scenarios
from meshkit_chaos.run.targets.per_run import RunObservers, RunTarget, compute_environment_class, hide_secrets
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.loading import load_scenarios
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.scenario.to_yaml import scenario_to_yaml
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.failure_rate import SequentialTest, describe_failure_rate
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.reader import read_record
from meshkit_chaos.verdict.model import Verdict
from meshkit_chaos.verdict.repeats.scenario import objective_verdicts

FAILING_SCENARIO_FILE = "failing.yaml"


@dataclass(frozen=True, slots=True, kw_only=True)
class FailedRun:
    """A failed run whose scenario is to be minimised, and the missed objective that smaller versions must still miss."""

    folder: Path
    started: ev.RunStarted
    scenario: Scenario
    objective: str
    kinds: frozenset[str]

    @property
    def seed(self) -> int:
        return self.started.plan.seed


@dataclass(frozen=True, slots=True, kw_only=True)
class ShrinkOptions:
    """The options of ``meshkit-chaos shrink``, which searches for the smallest version of a scenario that still fails."""

    out: Path
    environment: str
    variables: dict[str, str]
    allow: Permissions
    history: str
    error_rate: float
    first: int
    confirmation_runs: int
    max_runs: int | None
    budget: Duration | None
    resume: bool


def shrink_run(
    failed: FailedRun, options: ShrinkOptions, *, stopped: Callable[[], str]
) -> tuple[ShrinkOutcome, ShrinkAttempts]:
    """Search for the smallest scenario that still fails. The search ends early once ``stopped`` returns a reason."""
    recorded = failed.started.plan.environment
    variables = restore_variables(recorded, options.variables) if failed.started.deployed else options.variables
    _prepare_output_directory(options.out, failed, resume=options.resume)
    target = TargetOptions(
        file=options.out / FAILING_SCENARIO_FILE,
        environment=options.environment,
        variables=variables,
        allow=options.allow,
        locking=Locking(history=options.history),
    )
    run_target, _ = open_run_target(target, RunObservers())
    with closing(run_target), hold_environment_lease(run_target, target.locking) as lease:
        hide_secrets(run_target, [failed.scenario])
        scenario = _restrict_to_objective(failed, run_target.description)
        permit_scenarios(run_target, [scenario], options.allow)
        started = ShrinkStarted(
            run=failed.started.run,
            scenario=failed.scenario.id,
            objective=failed.objective,
            seed=failed.seed,
            environment=run_target.description.digest,
            error=options.error_rate,
        )
        template = Campaign(
            request=_repeat_request(failed, target),
            scenarios=(),
            target=run_target,
            out=options.out,
            provenance=Provenance(file=str(target.file), environment_class=compute_environment_class(run_target.description)),
            lease=lease,
            listener=_QuietListener(),
        )
        attempts = ShrinkAttempts(
            template,
            started,
            kinds=failed.kinds,
            clock=SystemClock(),
            max_runs=options.max_runs,
            budget=options.budget,
            resume=options.resume,
        )
        with closing(attempts):
            config = ShrinkConfig(
                is_valid=_make_interruptible(stopped, _build_candidate_validator(scenario, run_target, failed.seed)),
                attempt=_make_interruptible(stopped, attempts.search),
                confirm_attempt=_make_interruptible(stopped, attempts.confirm),
                progress=_SearchLogger(attempts),
                error=options.error_rate,
                first=options.first,
                confirm_runs=options.confirmation_runs,
            )
            return shrink(scenario, config), attempts


def read_failed_run(run_dir: Path, objective: str | None) -> FailedRun:
    """Load a failed run and choose the objective to reproduce: ``objective``, or by default the first missed one.

    Raises UsageError if the run did not miss that objective, or missed none.
    """
    record = read_record(run_dir)
    verdict = judge(record)
    if record.started is None:
        raise UsageError(f"the journal in {run_dir} does not record which scenario was run")
    missed = _list_missed_objectives(verdict)
    if not missed:
        raise UsageError(
            f"the run in {run_dir} missed no objective: its verdict is {verdict.verdict}",
            hint="only a failed run can be reduced; an invalid or inconclusive run has no failure to reproduce",
        )
    if objective is not None and objective not in missed:
        raise UsageError(f"the run did not miss the objective {objective!r}", hint=f"it missed: {', '.join(missed)}")
    scenario = restore_scenario(record.started.plan.scenario, run_dir)
    chosen = objective or missed[0]
    return FailedRun(
        folder=run_dir, started=record.started, scenario=scenario, objective=chosen, kinds=kinds_of_failure(verdict, chosen)
    )


def _list_missed_objectives(verdict: Verdict) -> list[str]:
    return [name for name, result in objective_verdicts(verdict).items() if result == "fail"]


def _prepare_output_directory(out: Path, failed: FailedRun, *, resume: bool) -> None:
    """Create ``out`` and write the failed run's scenario into it.

    Raises UsageError if ``out`` cannot be written, or is not empty and the search is not being resumed.
    """
    if not resume and out.exists() and (not out.is_dir() or any(out.iterdir())):
        raise UsageError(
            f"{out} is not an empty directory",
            hint="choose another directory with --out, or continue the search in it with --resume",
        )
    try:
        out.mkdir(parents=True, exist_ok=True)
        (out / FAILING_SCENARIO_FILE).write_text(scenario_to_yaml(failed.scenario, environment=None), encoding="utf-8")
    except OSError as error:
        raise UsageError(f"{out} cannot be written: {error.strerror}", hint="choose another directory with --out") from error


def find_recorded_environment(started: ev.RunStarted) -> str:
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


def _restrict_to_objective(failed: FailedRun, description: EnvironmentDescription) -> Scenario:
    """Return the failed run's scenario with only the missed objective. Raises CannotRun if that scenario is not valid."""
    scenario = with_single_objective(failed.scenario, failed.objective)
    if (problem := _find_validation_problem(scenario, description, allowed_rules=None)) is not None:
        raise CannotRun(
            f"the recorded scenario is not valid in this version: {problem}",
            hint="run the scenario again, and shrink the new run",
        )
    return scenario


def _find_validation_problem(
    scenario: Scenario, description: EnvironmentDescription, *, allowed_rules: frozenset[str] | None
) -> str | None:
    """Return why the scenario is invalid or does not survive a YAML round trip, or None if it is valid.

    Warnings count as problems unless their rule is in ``allowed_rules``. If that is None, all warnings are allowed.
    """
    loaded = load_scenarios(scenario_to_yaml(scenario, environment=None).encode(), path="smaller.yaml", environment=description)
    for problem in loaded.problems:
        if problem.severity == "error" or (allowed_rules is not None and problem.rule not in allowed_rules):
            return f"{problem.message} [{problem.rule}]"
    return (
        None
        if loaded.value is not None and loaded.value.scenarios == (scenario,)
        else "it changes when it is written and read again"
    )


def _make_interruptible(stopped: Callable[[], str], predicate: Callable[[Scenario], bool]) -> Callable[[Scenario], bool]:
    """Wrap ``predicate`` so that it ends the search once ``stopped`` returns a reason.

    This handles a signal that arrives between runs. The best result so far is kept.
    """

    def check_unless_stopped(candidate: Scenario) -> bool:
        """Apply the wrapped predicate to a candidate scenario, or end the search if a stop was requested."""
        if reason := stopped():
            raise Stopped(reason, over=True)
        return predicate(candidate)

    return check_unless_stopped


def _build_candidate_validator(scenario: Scenario, run_target: RunTarget, seed: int) -> Callable[[Scenario], bool]:
    """Return a predicate for whether a candidate scenario can be planned and has no more lint problems than ``scenario``."""
    text = scenario_to_yaml(scenario, environment=None).encode()
    allowed_rules = frozenset(
        found.rule for found in load_scenarios(text, path="", environment=run_target.description).problems
    )

    def is_valid(candidate: Scenario) -> bool:
        """Return whether a candidate scenario has no new lint problems and can be planned."""
        if _find_validation_problem(candidate, run_target.description, allowed_rules=allowed_rules) is not None:
            return False
        try:
            make_plan(candidate, run_target.description, run_target.capabilities, seed=seed)
        except CannotRun:
            return False
        return True

    return is_valid


def _repeat_request(failed: FailedRun, target: TargetOptions) -> RunRequest:
    """Return a request with the failed run's seed and injection time, so that only the scenario varies."""
    plan = failed.started.plan
    return RunRequest(
        target=target,
        timing=Timing(seed=failed.seed, offset=plan.moment if plan.aimed else None),  # the seed reproduces a random offset
        selection=Selection(patterns=(failed.scenario.id,)),
        build=BuildUnderTest(labels=failed.started.subject),
    )


class _QuietListener(SilentListener):
    """Only warns about scenarios that cannot run, because the search logs its own progress."""

    def on_rejected(self, scenario: Scenario, reason: str) -> None:
        logger.warning(f"  {scenario.id} cannot run: {reason}")


class _SearchLogger:
    """A listener that logs the search for the smallest failing scenario, with one line for each simplification tried."""

    def __init__(self, attempts: ShrinkAttempts) -> None:
        self._attempts = attempts

    def on_failure_rate(self, failures: int, runs: int, test: SequentialTest | None) -> None:
        """Log the failure rate of the original scenario, and the statistical test that the search will use."""
        logger.info(f"the original scenario: {describe_failure_rate(failures, runs)}")
        if test is not None:
            logger.info(test.describe())

    def on_decision(self, description: str, kept: bool, failures: int, runs: int) -> None:
        """Log whether a simplified scenario still fails (``kept``), and in how many of its runs.

        ``what`` describes the simplification.
        """
        sign = "✓ still fails" if kept else "✗ no longer  "
        logger.info(f"{self._attempts.made:4} runs  {sign}  {failures} of {runs}  {description}")
