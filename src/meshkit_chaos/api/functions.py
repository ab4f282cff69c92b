"""The functions of the API. Each checks its arguments and calls the same library code as the command line."""

import os
import threading
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from types import UnionType

from meshkit_chaos.api.results import Environment, GateDecision, Result, ScenarioInfo, to_gate_decision, to_result
from meshkit_chaos.api.worker import Worker
from meshkit_chaos.api.worker_tasks import hold_environment, run_job, tear_down_job
from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.git import update_tracking_refs
from meshkit_chaos.gate.check import Gate, check_release, file_sha256, find_shared_history
from meshkit_chaos.gate.evidence.commits import pin_subject
from meshkit_chaos.gate.reading import read_policy
from meshkit_chaos.gate.retest import read_known_failures
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.opening import DEFAULT_HISTORY, HISTORY_VARIABLE
from meshkit_chaos.plan import fault_steps
from meshkit_chaos.report.files import ReportedResults
from meshkit_chaos.run.request import (
    MAX_REPEAT,
    MAX_SEED,
    BuildUnderTest,
    Locking,
    Permissions,
    RunRequest,
    Selection,
    TargetOptions,
    Timing,
    choose_seed,
)
from meshkit_chaos.scenario.input_files import POLICY, SCENARIOS, load_checked_scenarios, load_scenarios_alone
from meshkit_chaos.scenario.project.lookup import current_project, reading_project_at
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.journal.files import JOURNAL
from meshkit_chaos.verdict.results import read_results, require_fault_plugins

StrPath = str | os.PathLike[str]


def load_scenarios(file: StrPath = SCENARIOS) -> tuple[ScenarioInfo, ...]:
    """Load a scenario file and the environment file that it names. Nothing is run. Raises DocumentError with every problem."""
    return tuple(
        ScenarioInfo(
            id=scenario.id,
            title=scenario.title,
            tags=scenario.tags,
            owner=scenario.owner,
            severity=scenario.severity,
            faults=tuple(dict.fromkeys(step.fault for step in fault_steps(scenario.steps))),
            objectives=tuple(objective.id for objective in scenario.objectives),
        )
        for scenario in load_checked_scenarios(_required_path("file", file)).scenarios
    )


def run(
    *scenarios: str,
    file: StrPath = SCENARIOS,
    environment: Environment | StrPath | None = None,
    tags: Iterable[str] = (),
    variables: Mapping[str, object] | None = None,
    context: str | None = None,
    subject: Mapping[str, object] | None = None,
    seed: int | None = None,
    repeat: int | None = None,
    retries: int | None = None,
    out: StrPath | None = None,
    allow_commands: bool = False,
    allow_writes: bool = False,
    allow_load: bool = False,
    allow_upgrade: bool = False,
    allow_cordon: bool = False,
    wait: str = "0s",
    history: StrPath | None = None,
    cancel: threading.Event | None = None,
) -> Result:
    """Run the scenarios with these ids or globs, by default all, as ``meshkit-chaos run`` does.

    The faults are injected by a separate process. If this call is interrupted or this process dies, they are rolled back.
    Setting ``cancel`` does the same from another thread, and the interrupted scenario does not pass.
    A failed scenario is a result, not an exception. Raises ChaosError if nothing could be run.
    """
    for name in scenarios:
        if not isinstance(name, str):
            hint = 'pass each id as its own argument, and the file as file=: run("a", "b", file="chaos-scenarios.yaml")'  # type: ignore[unreachable]  # callers may be untyped
            raise UsageError(f"a scenario is {name!r}; expected an id or a glob", hint=hint)
    _check_type("cancel", cancel, threading.Event | None, "a threading.Event")
    _check_type("environment", environment, Environment | str | os.PathLike | None, "a path, an id or a started Environment")
    _check_type("allow_commands", allow_commands, bool, "True or False")
    _check_type("allow_writes", allow_writes, bool, "True or False")
    _check_type("allow_load", allow_load, bool, "True or False")
    _check_type("allow_upgrade", allow_upgrade, bool, "True or False")
    _check_type("allow_cordon", allow_cordon, bool, "True or False")
    _check_type("context", context, str | None, "the name of a kubeconfig context")
    _check_range("seed", seed, 0, MAX_SEED)
    _check_range("repeat", repeat, 1, MAX_REPEAT)
    _check_range("retries", retries, 0, MAX_REPEAT)
    target = TargetOptions(
        file=_required_path("file", file),
        environment=environment.id if isinstance(environment, Environment) else _optional_str(environment),
        variables=_stringify_values(variables),
        allow=Permissions(
            commands=allow_commands, writes=allow_writes, load=allow_load, upgrade=allow_upgrade, cordon=allow_cordon
        ),
        locking=Locking(wait=_parse_duration_argument("wait", wait), history=_resolve_history_location(history)),
    )
    request = RunRequest(
        target=target,
        selection=Selection(patterns=scenarios, tags=(tags,) if isinstance(tags, str) else tuple(tags)),
        timing=Timing(seed=choose_seed(seed, None), repeat=repeat, retries=retries),
        build=BuildUnderTest(labels=pin_subject(_stringify_values(subject), Path()) if subject else {}),
        known_failures=read_known_failures(),
        out=_optional_path(out),
    )
    with Worker(run_job, request, context=context) as worker:
        return worker.receive(Result, cancel=cancel)


def evaluate(directory: StrPath, *, file: StrPath | None = None) -> Result:
    """Compute the verdicts of the recorded runs in a results directory again. Nothing is written.

    With ``file``, the thresholds come from that scenario file instead of the recorded ones, and the result is marked as
    hypothetical (a what-if).
    """
    out = _required_path("directory", directory)
    if (out / JOURNAL).is_file():
        hint = "pass the results directory that contains `runs`; each finding names its run"
        raise UsageError(f"{out} is the directory of a single run; expected a results directory", hint=hint)
    results = read_results(out, what_if=None if file is None else load_scenarios_alone(Path(file)))
    require_fault_plugins(results.records)
    report = out / "report.html"
    reports = [("report", str(report))] if report.is_file() and not results.verdict.what_if else []
    return to_result(ReportedResults(out=out, results=results, reports=reports))


@contextmanager
def start_environment(
    file: StrPath, *, variables: Mapping[str, object] | None = None, context: str | None = None, allow_commands: bool = False
) -> Iterator[Environment]:
    """Deploy the environment in ``file``, and tear it down when the block ends or this process dies.

    If the file describes a system that is already running (an attached environment), that system is only registered. Raises
    EnvironmentDirty if something could not be torn down.
    """
    _check_type("allow_commands", allow_commands, bool, "True or False")
    _check_type("context", context, str | None, "the name of a kubeconfig context")
    worker, environment = (
        Worker(hold_environment, _required_path("file", file), _stringify_values(variables), allow_commands, context=context),
        None,
    )
    try:
        with worker:
            environment = worker.receive(Environment)
            yield environment
    finally:
        if environment is not None and worker.was_killed:
            with Worker(tear_down_job, environment.id) as cleaner:
                cleaner.receive(bool)


def check_gate(
    subject: Mapping[str, object],
    *,
    binaries: Iterable[StrPath] = (),
    policy: StrPath = POLICY,
    policy_ref: str | None = None,
    overrides: StrPath | None = None,
    overrides_ref: str | None = None,
    allowed_signers: StrPath | None = None,
    history: StrPath | None = None,
    artifacts: StrPath | None = None,
    log: StrPath | None = None,
) -> GateDecision:
    """Decide whether the build ``subject``, such as ``{"commit": "9fceb02d"}``, may be released, as ``gate check`` does.

    ``binaries`` are the files to be released. A closed gate is a result, not an exception.
    """
    files = [binaries] if isinstance(binaries, str | os.PathLike) else binaries
    gate = Gate(
        policy_ref=policy_ref,
        overrides=_optional_path(overrides),
        overrides_ref=overrides_ref,
        signers=_optional_path(allowed_signers),
        log=_optional_path(log or os.environ.get("MESHKIT_CHAOS_GATE_LOG") or None),
    ).with_default_refs(policy := _required_path("policy", policy))
    build = Subject(pairs=_stringify_values(subject), members={}, digests=tuple(file_sha256(Path(file)) for file in files))
    store = _optional_str(artifacts) or os.environ.get("MESHKIT_CHAOS_ARTIFACTS") or None
    with reading_project_at(gate.policy_ref):
        remote = "" if history or os.environ.get(HISTORY_VARIABLE) else find_shared_history(current_project())
        unfetched = update_tracking_refs(policy.parent, (policy_ref, overrides_ref or policy_ref)) if remote else ""
        gate = gate.with_default_refs(policy)  # the clone may have lacked that branch
        rules, location = read_policy(policy, gate.policy_ref), _resolve_history_location(history)
        decision = check_release(gate, rules, build, history=location, artifacts=store, remote=remote, unfetched=unfetched)
    return to_gate_decision(decision)


def _resolve_history_location(location: StrPath | None) -> str:
    """Return the location of the run history: the given one, else that in the environment variable, else the default."""
    return _optional_str(location) or os.environ.get(HISTORY_VARIABLE) or DEFAULT_HISTORY


def _optional_str(path: StrPath | None) -> str | None:
    return None if path is None else os.fspath(path)


def _optional_path(path: StrPath | None) -> Path | None:
    return None if path is None else Path(path)


def _stringify_values(values: object) -> dict[str, str]:
    """Return the ``subject`` or ``variables`` argument with its values as text. Raises UsageError."""
    if not isinstance(values, Mapping | None):
        raise UsageError(f"got {values!r}; expected a dictionary", hint='write it as {"NAME": "VALUE"}')
    for name, value in (values or {}).items():
        if value is None or isinstance(value, bytes):
            hint = "set a value, or leave the key out" if value is None else "convert it with .decode().strip()"
            raise UsageError(f"the value of {name!r} is {value!r}; expected text", hint=hint)
    return {name: str(value) for name, value in (values or {}).items()}


def _required_path(name: str, path: StrPath) -> Path:
    _check_type(name, path, str | os.PathLike, "a path")
    return Path(path)


def _check_type(name: str, value: object, kind: type | UnionType, expected: str) -> None:
    if not isinstance(value, kind):
        raise UsageError(f"{name} is {value!r}; expected {expected}")


def _check_range(name: str, value: object, low: int, high: int) -> None:
    """Raise UsageError unless the argument ``name`` is None or a whole number from ``low`` to ``high``."""
    if value is not None and not (isinstance(value, int) and low <= value <= high):
        raise UsageError(f"{name} is {value!r}; expected a whole number from {low} to {high}")


def _parse_duration_argument(name: str, text: str) -> Duration:
    """Parse the text of the API argument ``name`` as a duration, such as "5s". Raises UsageError if it is invalid."""
    try:
        return Duration.parse(str(text))
    except ValueError as error:
        raise UsageError(f"{name}: {error}") from error
