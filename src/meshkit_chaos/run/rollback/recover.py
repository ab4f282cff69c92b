"""Roll back what crashed runs left behind, using whatever remains: the journal, the registration, or only the environment."""

import asyncio
import contextlib
import os
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

from meshkit_chaos.base.clock import SystemClock, boot_id
from meshkit_chaos.base.errors import (
    CannotRun,
    ChaosError,
    EnvironmentBusy,
    EnvironmentDirty,
    HistoryProblem,
    JournalDamaged,
    UsageError,
)
from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.base.logs import logger
from meshkit_chaos.environments.fingerprints import BUILD_DIFFERENCES, SETTING_DIFFERENCE
from meshkit_chaos.environments.kinds.driver import load_driver
from meshkit_chaos.environments.registry import environment_folder, list_environment_ids
from meshkit_chaos.environments.state import (
    STATE,
    OpenRun,
    Quarantine,
    is_held,
    load_open_run,
    load_owned_state,
    load_quarantine,
    save_open_run,
)
from meshkit_chaos.environments.templates import with_variables
from meshkit_chaos.run.request import Locking
from meshkit_chaos.run.rollback.after_crash import (
    RecoveryOptions,
    RecoveryResult,
    is_cleaned_up,
    is_pending_run,
    is_settled,
    read_events,
    require_cluster_of_run,
    undo_run,
)
from meshkit_chaos.run.rollback.credentials import restore_environment
from meshkit_chaos.run.rollback.versions import NEEDS_ACCEPTANCE, NOT_RESTORED
from meshkit_chaos.run.rollback.without_journal import accept_current_state, recover_without_journal
from meshkit_chaos.run.targets.identity import choose_environment_id, find_namesakes, identify_system, registered_system
from meshkit_chaos.run.targets.lease import hold_lease, retry_while_busy
from meshkit_chaos.run.targets.persistent import attach_environment
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.registry import is_deployed, kind_of
from meshkit_chaos.scenario.input_files import load_environment_file
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.invocation_log import DEFAULT_RESULTS, LOG, RUNS, InvocationStarted, read_invocation_log
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.files import JOURNAL
from meshkit_chaos.verdict.journal.record import fault_windows
from meshkit_chaos.verdict.results import find_dirty_runs
from meshkit_chaos.verdict.validity.environment import determine_environment_state

_STILL_IN_PROGRESS: Final = "the run is still in progress"
_RUN_IN_PROGRESS: Final = f"{_STILL_IN_PROGRESS}, or its watchdog is rolling it back"


@dataclass(frozen=True, kw_only=True)
class RecoverCommandOptions:
    """The options of the ``recover`` command.

    ``description`` is the environment reloaded from its file. ``accept`` treats members that are up and ready as recovered,
    even if their binary or configuration changed.
    """

    allow_commands: bool
    description: EnvironmentDescription | None = None
    variables: dict[str, str] = field(default_factory=dict)
    accept: bool = False


@dataclass(frozen=True, kw_only=True)
class RecoveredRun:
    """The result of an attempt to roll back the faults of one crashed run.

    ``left`` lists the problems that remain. ``seen`` is true if these problems were observed in the environment, and false if
    recovery could not be attempted.
    """

    run: Path
    message: str
    left: tuple[str, ...] = ()
    seen: bool = False


def recover(target: str | None, options: RecoverCommandOptions, locking: Locking) -> list[RecoveredRun]:
    """Roll back the faults that crashed runs left behind, and return the result for each run.

    ``target`` is a run directory, a results directory, an environment id or an environment file. By default, every registered
    environment is recovered, and every environment that a run in the default results directory deployed.
    """
    history, lease, wait = locking.history, locking.lease, locking.wait
    if options.description is None and target is not None and target.endswith((".yaml", ".yml")) and Path(target).is_file():
        options, target = replace(options, description=load_environment_file(Path(target))), None
    if options.description is not None and target == options.description.name and not Path(target).exists():
        # The file shows which of the systems with this name is meant.
        target = None if identify_system(options.description, options.variables) else target
    deployed = None
    if target is None and options.description is not None:
        targets = _find_runs_for_environment(options.description, options.variables)
        if is_deployed(options.description):
            deployed = with_variables(options.description, options.variables)
            options = replace(options, description=None)  # the saved state has the commands that started its members
    else:
        targets = _find_runs_for_target(target)
    recovered = [
        _recover_under_lease(run, environment, options, history=history, lease_name=lease, wait=wait)
        for run, environment in targets
    ]
    recovered += _recover_lost_runs(deployed) if deployed is not None else ()
    if target is None and deployed is None and options.description is None:
        for run in _find_local_deployments(DEFAULT_RESULTS):
            result = _recover_under_lease(run, None, options, history=history, lease_name=lease, wait=wait)
            # An active run that was not named as the target must not change the exit code.
            recovered.append(replace(result, left=()) if result.left == (_STILL_IN_PROGRESS,) else result)
    return [*recovered, *(_describe_torn_down_run(run) for run in _find_dirty_runs(target) if run not in dict(targets))]


def _find_local_deployments(parent: Path) -> Iterator[Path]:
    """Yield the unfinished runs under ``parent`` that deployed their own environment, as this user and since the last boot.

    Other results may have been downloaded from another machine.
    """
    for log in sorted([*parent.glob(LOG), *parent.glob(f"*/{LOG}")]):
        for run in find_runs_to_recover(log.parent):
            started = read_events(run).started
            if started is not None and started.deployed and (started.owner, started.boot) == (os.getuid(), boot_id()):
                yield run


def _recover_lost_runs(description: EnvironmentDescription) -> list[RecoveredRun]:
    """Remove the deployments of dead runs whose results are not available, if the environment's kind can find them."""
    found = asyncio.run(load_driver(description).recover_lost_runs(description))
    if found is None:
        logger.warning("runs that deployed their own environment were not checked; to recover one, pass its results directory")
    return [
        RecoveredRun(
            run=Path(name), left=left, message=f"still wrong: {'; '.join(left)}" if left else "rolled back and removed"
        )
        for name, left in (found or {}).items()
    ]


def _find_dirty_runs(target: str | None) -> tuple[Path, ...]:
    """Return the runs in the results directory ``target`` that did not restore their environment.

    This includes runs with nothing left to roll back.
    """
    return find_dirty_runs(Path(target)) if target is not None and (Path(target) / LOG).is_file() else ()


def _describe_torn_down_run(run: Path) -> RecoveredRun:
    """Return the recovery result for a run that did not restore its environment, when that environment is gone.

    The result states that there is nothing to roll back, and what the original problem was.
    """
    reason = determine_environment_state(read_events(run))[1]
    message = (
        f"nothing to roll back, because the environment was torn down or no longer exists. The original problem was: {reason}"
    )
    return RecoveredRun(run=run, message=message)


def _recover_under_lease(
    run: Path, environment: Path | None, options: RecoverCommandOptions, *, history: str, lease_name: str | None, wait: Duration
) -> RecoveredRun:
    """Roll back a crashed run while holding the leases (locks that machines share) on its environment.

    These are all leases that the run held or that its environment requires. They prevent rolling back a fault that belongs to a
    run on another machine. Afterwards, each lease records the observed state of the environment, because the next holder relies
    on it.
    """
    required = options.description.lease if options.description is not None else ""
    try:
        with ExitStack() as stack:
            leases = [
                stack.enter_context(hold_lease(history, lease, wait=wait, for_recovery=True))
                for lease in sorted({lease_name or "", required, *_find_lease_names(run, environment)} - {""})
            ]
            result = _recover_run(run, environment, options, wait=wait, known_dirty=any(lease.was for lease in leases))
            for lease in leases:
                lease.dirty = "; ".join(result.left) if result.seen else lease.was if result.left else ""
            return result
    except EnvironmentBusy as error:
        return RecoveredRun(run=run, left=(error.message,), message=f"cannot recover: {error.message}; {error.hint}")
    except HistoryProblem as error:
        hint = (
            "if nothing else is using the environment, pass another --history, and recover again when this history is available"
        )
        return RecoveredRun(
            run=run, left=(error.message,), message=f"cannot recover without the environment's lease: {error.message}; {hint}"
        )


def _find_lease_names(run: Path, environment: Path | None) -> Iterator[str]:
    """Yield the names of the leases (locks on a shared environment) that are needed to recover a run.

    They are read from the environment's state, the run's journal and its invocation's log. A name may be empty. The search ends
    at the first source that cannot be read.
    """
    try:
        state = load_owned_state(environment) if environment is not None else None
        if state is not None:
            yield state.description.lease
        started = read_events(run).started if (run / JOURNAL).is_file() else None
        if started is not None:
            yield started.plan.environment.lease
        invocation = run.absolute().parents[2]
        lines = read_invocation_log(invocation) if (invocation / LOG).is_file() else ()
        yield next((line.lease for line in lines if isinstance(line, InvocationStarted)), "")
    except ChaosError:
        return


def _recover_run(
    run: Path, environment: Path | None, options: RecoverCommandOptions, *, wait: Duration, known_dirty: bool
) -> RecoveredRun:
    """Roll back one run, waiting up to ``wait`` if it is still in progress. Errors are returned in the result."""

    def try_rollback() -> RecoveryResult:
        """Attempt the rollback once. Raises EnvironmentBusy if another process holds the run's journal."""
        try:
            return _roll_back(run, environment, options, known_dirty=known_dirty)
        except BlockingIOError:  # the journal may be the only lock left, if the environment's state is gone
            raise EnvironmentBusy(_RUN_IN_PROGRESS, hint="wait for it with --wait") from None

    try:
        outcome = retry_while_busy(try_rollback, wait)
    except EnvironmentBusy:
        message = f"{_RUN_IN_PROGRESS}, or its lease has not expired yet; add `--wait 2m` to wait for that"
        return RecoveredRun(run=run, left=(_STILL_IN_PROGRESS,), message=message)
    except ChaosError as error:
        parts = [f"cannot recover: {error.message}", error.hint]
        with contextlib.suppress(ChaosError):  # the journal may be unreadable
            if options.accept and (folder := environment or _find_state_directory(run)):
                parts.append(f"if the system was removed, remove {folder}, which also ends the watchdog's retries")
        return RecoveredRun(run=run, left=(error.message,), message="; ".join(filter(None, parts)))
    if outcome.left:
        hint = (
            ""  # that reason has its own advice
            if any(problem.startswith((NOT_RESTORED, *NEEDS_ACCEPTANCE)) for problem in outcome.left)
            else "; if the new build was deployed on purpose, add --accept"
            if any(problem.endswith(BUILD_DIFFERENCES) for problem in outcome.left)
            else "; recover again once that has settled or you have restored it, or add --accept to keep the change"
            if any(problem.endswith(SETTING_DIFFERENCE) for problem in outcome.left)
            else f"; start the members and recover again, or remove {folder} if the system was removed or renumbered"
            if options.accept and (folder := environment or _find_state_directory(run))
            else ""
        )
        return RecoveredRun(run=run, left=outcome.left, message=f"still wrong: {'; '.join(outcome.left)}{hint}", seen=True)
    if outcome.accepted:
        upgraded = f", including the new version on {format_list(outcome.upgraded)}" if outcome.upgraded else ""
        return RecoveredRun(run=run, message=f"accepted the current state; any remaining change stays{upgraded}")
    message = "rolled back; the environment is clean" if outcome.acted else "nothing to roll back"
    return RecoveredRun(run=run, message=message)


def _find_state_directory(run: Path) -> Path | None:
    """Return the state directory of a run's environment, unless the run deployed that environment itself."""
    started = read_events(run).started
    return environment_folder(started.environment_id) if started is not None and not started.deployed else None


def _roll_back(run: Path, environment: Path | None, options: RecoverCommandOptions, *, known_dirty: bool) -> RecoveryResult:
    """Roll back a run from its journal. If the journal is missing, inspect the environment's current state instead."""
    if options.description is not None:
        _reregister_environment(options.description, run, environment, options)
    if environment is not None and not _has_matching_journal(run, environment):
        if options.accept:
            return asyncio.run(accept_current_state(environment))
        known_dirty = known_dirty or bool(_read_recovery_markers(environment))
        return asyncio.run(recover_without_journal(environment, run, known_dirty=known_dirty))
    _register_from_journal(run, options)
    recovery = RecoveryOptions(writer="recover", reason="the runner and its watchdog had ended", keep_versions=options.accept)
    outcome = asyncio.run(undo_run(run, SystemClock(), recovery))
    if outcome.left and options.accept and (started := read_events(run).started) is not None and not started.deployed:
        return asyncio.run(accept_current_state(environment_folder(started.environment_id)))
    return outcome


def _reregister_environment(
    description: EnvironmentDescription, run: Path, state_dir: Path | None, options: RecoverCommandOptions
) -> None:
    """Register the environment again with updated actions or addresses, keeping its pending rollback state."""
    name = state_dir.name if state_dir is not None else None
    if name is None and identify_system(description, options.variables):
        started = read_events(run).started  # the rollback looks for the state under the id that the run had
        name = started.environment_id if started is not None and not started.deployed else None
        if started is not None:
            require_cluster_of_run(
                started, load_driver(description).locate_cluster(with_variables(description, options.variables))
            )
    attach_environment(
        description,
        options.variables,
        environment_id=name,
        allow_commands=options.allow_commands,
        wait=Duration(0),
        allow_dirty=True,
    )


def _register_from_journal(run: Path, options: RecoverCommandOptions) -> None:
    """Register an externally managed environment again from a run's journal, if its saved state is gone.

    This makes it possible to roll the run back. The environment's commands must be allowed again. Raises EnvironmentDirty if
    this tool deployed the environment, and CannotRun if the directory of its file no longer exists.
    """
    record = read_events(run)
    started = record.started
    if started is None or started.deployed or is_cleaned_up(record) or not fault_windows(record):
        return
    folder = environment_folder(started.environment_id)
    if is_settled(started, folder):
        return
    if (folder / STATE).exists():
        if options.description is None:
            _require_same_system(started)
        return
    description = started.plan.environment
    if is_deployed(description):
        affected = ", ".join(sorted({name for window in fault_windows(record) for name in window.members}))
        pids = _format_member_pids(record.last(ev.FingerprintTaken))
        raise EnvironmentDirty(
            f"the saved state of environment {started.environment_id} is missing, so the members that the faults affected "
            f"({affected}) cannot be restarted or resumed",
            hint=f"stop the environment's remaining processes ({pids}), then start the environment again with `meshkit-chaos "
            "env up`",
        )
    if not Path(description.path).parent.is_dir():
        raise CannotRun(
            f"environment {started.environment_id} is not registered here, and its file is not at {description.path}",
            hint="pass the current environment file with --env FILE",
        )
    require_cluster_of_run(started, load_driver(description).locate_cluster(with_variables(description, options.variables)))
    logger.info(f"environment {started.environment_id} is not registered here; registering it from the run's journal")
    attach_environment(
        restore_environment(description, options.variables),
        options.variables,
        environment_id=started.environment_id,
        allow_commands=options.allow_commands,
        wait=Duration(0),
        allow_dirty=True,
    )
    save_open_run(folder, OpenRun(run=str(run.absolute()), id=started.run))


def _require_same_system(started: ev.RunStarted) -> None:
    """Raise CannotRun if a run's environment id belongs to another system here, as it may after a run on another machine."""
    name = started.environment_id
    if any(marker.id == started.run for marker in _read_recovery_markers(environment_folder(name))):
        return
    if (here := registered_system(name)) and here != (system := identify_system(started.plan.environment, {})):
        raise CannotRun(
            f"the run's environment describes {system or 'another system'}, but {name} is the id of {here} here",
            hint="recover by the environment file instead: meshkit-chaos recover --env FILE",
        )


def _format_member_pids(fingerprint: tuple[ev.Entry, ev.FingerprintTaken] | None) -> str:
    """Format the pid of each member as a comma-separated list, from a recorded snapshot of the members' states."""
    members = fingerprint[1].members if fingerprint is not None else {}
    return ", ".join(f"{name}: pid {state.identity.partition('@')[0]}" for name, state in members.items() if state.identity)


def _has_matching_journal(run: Path, state_dir: Path) -> bool:
    """Return whether the directory ``run`` still holds the journal that the environment's state refers to.

    The journal may have been moved, and another run's journal may have taken its place.
    """
    if not (run / JOURNAL).is_file():
        return False
    started = read_events(run).started
    return started is None or is_pending_run(state_dir, run, started.run)


def _find_runs_for_target(target: str | None) -> list[tuple[Path, Path | None]]:
    """Return the runs to roll back for a run, an invocation, an environment id, or by default all environments.

    A run that was found through an environment is paired with that environment's state directory. Raises UsageError for an
    unknown target.
    """
    if target is None:
        return [found for name in list_environment_ids() for found in _find_unfinished_run(name)]
    path = Path(target)
    if (path / JOURNAL).is_file():
        return [(path, None)]
    if (path / LOG).is_file() or (path / RUNS).is_dir():
        return [(run, None) for run in find_runs_to_recover(path)]
    if target not in list_environment_ids() and (
        invocations := sorted([*path.glob(f"*/{LOG}"), *path.glob(f"records/*/{LOG}")])
    ):
        return [(run, None) for log in invocations for run in find_runs_to_recover(log.parent)]
    if _names_environment(target):
        idle = (name for name in find_namesakes(target) if not is_held(environment_folder(name), by="`recover`"))
        return [found for name in (target, *idle) for found in _find_unfinished_run(name)]
    if "/" in target or path.is_dir():
        raise UsageError(
            f"{target} has no results",
            hint="pass the command's --out directory; if the command ended before its first run, there is nothing to roll back",
        )
    raise UsageError(
        f"{target} is not a run, an invocation or an environment", hint="`meshkit-chaos env status` lists the environments"
    )


def _names_environment(target: str) -> bool:
    """Return whether ``target`` is the id or the name of an environment that is known on this machine."""
    try:
        return environment_folder(target).is_dir() or any(find_namesakes(target))
    except UsageError:  # it is not a valid id
        return False


def _find_runs_for_environment(
    environment: EnvironmentDescription, variables: dict[str, str]
) -> list[tuple[Path, Path | None]]:
    """Return the runs to roll back for an environment file, each with the environment's state directory.

    A system that is managed elsewhere (attached) is inspected even if no unfinished run is known.
    """
    folder = environment_folder(choose_environment_id(environment.name, identify_system(environment, variables)))
    return _find_unfinished_run(folder.name) or ([] if is_deployed(environment) else [(folder, folder)])


def _find_unfinished_run(environment_id: str) -> list[tuple[Path, Path | None]]:
    """Return the run that did not finish on an environment or did not restore it, with the state directory.

    The result is a list of one pair, or empty if there is no such run. If the run's directory is unknown, the state directory
    stands in for it.
    """
    folder = environment_folder(environment_id)
    markers = _read_recovery_markers(folder)
    if not markers:
        return []
    named = next((marker.run for marker in markers if marker.run), "")
    return [(Path(named) if named else folder, folder)]


def _read_recovery_markers(folder: Path) -> list[Quarantine | OpenRun]:
    """Read the marker files in an environment's state directory that show that it may need recovery.

    One records that a run did not restore the environment, and the other that a run has started but not finished.
    """
    return [marker for marker in (load_quarantine(folder), load_open_run(folder)) if marker is not None]


def find_runs_to_recover(out: Path) -> list[Path]:
    """Return the runs in a results directory whose journals do not show a complete rollback."""
    found = []
    for journal in sorted((out / RUNS).glob(f"*/*/{JOURNAL}")):
        try:
            record = read_events(journal.parent)
        except JournalDamaged:
            continue
        if record.started is not None and _can_roll_back(record.started) and not is_cleaned_up(record):
            found.append(journal.parent)
    return found


def needs_recovery(out: Path) -> bool:
    """Return whether a run in a results directory may still have an active fault or a deployment."""
    starts = (started for run in find_runs_to_recover(out) if (started := read_events(run).started) is not None)
    return any(started.deployed or not is_settled(started, environment_folder(started.environment_id)) for started in starts)


def _can_roll_back(started: ev.RunStarted) -> bool:
    """Return whether a crashed run's environment can still exist, so that its faults can be rolled back.

    A reboot ends local processes, but not containers or remote members.
    """
    return started.boot == boot_id() or kind_of(started.plan.environment).outlives_boots
