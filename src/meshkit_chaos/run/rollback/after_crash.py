"""Rolls back a run whose runner has died. The watchdog and the ``recover`` command share this code.

Only a record of this user, this boot and a registered environment is acted on. The undo consists of typed lever calls, and the
command that starts a member is read from the environment's directory, never from the journal.
"""

import contextlib
import os
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final

from meshkit_chaos.base.clock import Clock, boot_id
from meshkit_chaos.base.errors import CannotRun, JournalDamaged, JournalUnwritable
from meshkit_chaos.base.files import make_folders, write_durably
from meshkit_chaos.environments.kinds.driver import StandingEnvironment, load_driver
from meshkit_chaos.environments.kinds.reopen import open_environment
from meshkit_chaos.environments.members.logs import LOGS
from meshkit_chaos.environments.protocol import InCluster
from meshkit_chaos.environments.registry import environment_folder, remove_run_state, run_state_name
from meshkit_chaos.environments.secrets.scan import build_event_redactor, find_leaks
from meshkit_chaos.environments.state import (
    Quarantine,
    clear_open_run,
    hold_lease,
    lift_quarantine,
    load_open_run,
    load_quarantine,
    save_quarantine,
)
from meshkit_chaos.run.rollback.members import UNDO_TIMEOUT_NS, MemberRestorer
from meshkit_chaos.run.rollback.owner_changes import OwnerChanges
from meshkit_chaos.scenario.environment_kinds.registry import is_deployed, kind_of
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.files import Journal, read_journal
from meshkit_chaos.verdict.journal.record import Record, fault_windows, outstanding_faults

_SETTLED_RUNS: Final = ".settled-runs"
"""The directory of markers for runs that need no rollback. It is beside the environments, so that `env down` keeps it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RecoveryResult:
    """The result of rolling back a run or recovering an environment.

    ``acted``: whether there was anything to do. ``left``: the remaining problems, empty if everything is restored.
    ``unwritten``: the part of ``left`` that only concerns writing the journal. ``accepted``: changes were kept on purpose.
    ``left_to_owner``: further reverts cannot help, because members were stopped or replaced after the run.
    """

    acted: bool
    left: tuple[str, ...] = ()
    unwritten: tuple[str, ...] = ()
    accepted: bool = False
    left_to_owner: bool = False
    upgraded: tuple[str, ...] = ()
    """The members that keep the new version after an acceptance."""

    @property
    def members_restored(self) -> bool:
        """Whether the members are restored, even if the journal could not be written."""
        return self.left == self.unwritten


def resolve_environment_folder(run_folder: Path, started: ev.RunStarted) -> Path:
    """Return the directory in which a run's environment keeps its state.

    Raises CannotRun if the journal names a directory other than the registered one. An existing system that the tool only
    attaches to may be registered by its name on any machine.
    """
    if not started.deployed:
        folder = environment_folder(started.environment_id)
        if Path(started.environment_folder) != folder and is_deployed(started.plan.environment):
            raise CannotRun(f"the journal names an environment that is not registered here: {started.environment_folder}")
        return folder
    folder = (run_folder / started.environment_folder).resolve()  # earlier releases kept the state among the results
    if folder.name == run_state_name(started.run):
        return folder
    if not folder.is_relative_to(run_folder.resolve()):
        raise CannotRun(f"the journal names an environment outside its own directory: {started.environment_folder}")
    return folder


def check_run_ownership(run_folder: Path, started: ev.RunStarted) -> None:
    """Raise CannotRun if a run belongs to another user or to an earlier boot of the machine.

    An existing system that the tool only attaches to is exempt if its record comes from another machine: the system is still
    there, and user ids differ between machines.
    """
    try:
        owner = run_folder.lstat().st_uid
    except FileNotFoundError:  # the results were deleted; only the watchdog gets here, with what it read earlier
        owner = started.owner
    elsewhere = started.boot != boot_id()
    attached = not is_deployed(started.plan.environment) and not started.deployed
    if owner != os.getuid() or (started.owner != os.getuid() and not (elsewhere and attached)):
        raise CannotRun(f"the run in {run_folder} belongs to user {started.owner}", hint="run recover as that user")
    if elsewhere and not kind_of(started.plan.environment).outlives_boots:
        raise CannotRun(
            f"the run in {run_folder} was started before this machine rebooted, so none of its processes is still running",
            hint="if you started the environment with `env up`, remove it with `meshkit-chaos env down`",
        )


def require_cluster_of_run(started: ev.RunStarted, address: str) -> None:
    """Raise CannotRun if an undo would go to the cluster at ``address``, although the run acted on another."""
    if started.cluster and started.cluster != address:
        raise CannotRun(
            f"the run acted on the cluster at {started.cluster}, but its environment leads to {address} here",
            hint="pass --context for the run's cluster; if that has another address here, run `recover FILE` with the "
            "environment file instead",
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class RecoveryOptions:
    """The options for rolling back a run whose runner is gone: which process does it, why, and how.

    ``known``: an earlier copy of the journal, in case the file is gone. ``has_lease``: the caller already holds the
    environment's lease (lock). ``records``: whether to write to the journal, which stays unchanged after its final entry.
    ``owner_changes``: changes after the run, which are kept. ``verify_only``: revert nothing.
    ``keep_versions``: revert the other faults, but not an upgrade.
    """

    writer: ev.Writer
    reason: str
    known: Record | None = None
    has_lease: bool = False
    records: bool = True
    owner_changes: OwnerChanges | None = None
    verify_only: bool = False
    keep_versions: bool = False


async def undo_run(run_folder: Path, clock: Clock, options: RecoveryOptions) -> RecoveryResult:
    """Take over the journal of a dead runner, and revert its faults or tear down its environment.

    Raises BlockingIOError while the runner is alive, EnvironmentBusy while a persistent environment is leased, CannotRun or
    JournalDamaged. An unwritable journal does not prevent the rollback.
    """
    record = _read_best_record(run_folder, options.known)
    if record.started is None:
        raise JournalDamaged(
            f"the journal in {run_folder} is damaged: it does not begin with run.started",
            hint="this run cannot be recovered from its journal",
        )
    check_run_ownership(run_folder, record.started)
    folder = resolve_environment_folder(run_folder, record.started)
    if not record.started.deployed and not _may_have_left_faults(record, run_folder, folder):
        return RecoveryResult(acted=False)
    with lease_for_recovery(folder, options) if not record.started.deployed else contextlib.nullcontext():
        if not _needs_undo(record, run_folder, folder):
            return RecoveryResult(acted=False)
        journal, unwritable = _take_over_journal(run_folder, clock, options) if options.records else (None, ())
        with journal or contextlib.nullcontext():
            recovery = _Recovery(run_folder, folder, record, journal, clock)
            result = await (recovery.tear_down() if record.started.deployed else recovery.undo_faults(options))
    return replace(result, left=(*result.left, *unwritable), unwritten=unwritable) if result.acted else result


def lease_for_recovery(folder: Path, options: RecoveryOptions) -> AbstractContextManager[None]:
    """Return a context that holds a persistent environment's lease during recovery.

    It does nothing if the caller already has the lease, or if the environment does not exist.
    """
    if options.has_lease or not folder.is_dir():
        return contextlib.nullcontext()
    return hold_lease(
        folder, holder="`recover`" if options.writer == "recover" else "the watchdog that is rolling back a finished run"
    )


def read_events(run_folder: Path) -> Record:
    """Read a run's journal without its samples.

    An incomplete last line does not count as damage, because the action that it would have announced never ran.
    """
    entries, damage, data = read_journal(run_folder)
    return Record(entries=tuple(entries), damage=damage if data.count(b"\n") > len(entries) else ())


def _read_best_record(run_folder: Path, known: Record | None) -> Record:
    """Read a run's journal, or return the earlier copy ``known`` if that is longer or the journal is missing."""
    try:
        record = read_events(run_folder)
    except JournalDamaged:
        if known is None:
            raise
        return known
    return known if known is not None and len(known.entries) > len(record.entries) else record


def _may_have_left_faults(record: Record, run_folder: Path, folder: Path) -> bool:
    """Return whether a run may have left faults in a persistent environment.

    The evidence is the environment's files about its unfinished run, or else the run's record. An environment that this tool
    deployed, and whose files do not name this run, has been redeployed since. An existing system that the tool attaches to is
    never redeployed, so the record may be the only trace of the run.
    """
    assert record.started is not None
    if is_pending_run(folder, run_folder, record.started.run):
        return True
    if is_settled(record.started, folder):
        return False
    return not is_deployed(record.started.plan.environment) and bool(fault_windows(record)) and not is_cleaned_up(record)


def _needs_undo(record: Record, run_folder: Path, folder: Path) -> bool:
    """Return whether a run still needs to be undone, now that the environment's lease is held.

    If the run finished cleanly, the environment is marked as recovered.
    """
    assert record.started is not None
    if record.started.deployed:
        return not is_cleaned_up(record)
    if not _may_have_left_faults(record, run_folder, folder):
        return False
    if is_cleaned_up(record) and not record.crashed:
        mark_recovered(folder)
        return False
    return True


def is_pending_run(folder: Path, run_folder: Path, run: str) -> bool:
    """Return whether the environment in ``folder`` names this run as its unfinished run or as the cause of its quarantine.

    The run is matched by its ULID, because its results may have been moved, or by its directory if no ULID was saved.
    """
    notes = [note for note in (load_quarantine(folder), load_open_run(folder)) if note is not None]
    return any(
        note.id == run if note.id else bool(note.run) and Path(note.run).resolve() == run_folder.resolve() for note in notes
    )


def mark_recovered(folder: Path) -> None:
    """Lift an environment's quarantine and delete its marker of an unfinished run, so that the next run can start."""
    lift_quarantine(folder)
    clear_open_run(folder)


def mark_accepted(folder: Path) -> None:
    """Mark an environment as recovered in its current state, so that no watchdog or `recover` reverts that state."""
    for note in (load_quarantine(folder), load_open_run(folder)):
        if note is not None and note.id:
            _mark_settled(folder, note.id)
    mark_recovered(folder)


def is_settled(started: ev.RunStarted, folder: Path) -> bool:
    """Return whether a run on the persistent environment in ``folder`` needs no rollback, whatever its journal says.

    That is so after a later recovery, after its changes were accepted, and after the deployment was removed.
    """
    places = (folder.parent / _SETTLED_RUNS, folder)  # earlier releases kept the marker in the environment's directory
    return any((place / f"accepted-{started.run}").exists() for place in places)


def _mark_settled(folder: Path, run: str) -> None:
    make_folders(folder.parent / _SETTLED_RUNS, mode=0o700)
    write_durably(folder.parent / _SETTLED_RUNS / f"accepted-{run}", b"")


def _take_over_journal(run_folder: Path, clock: Clock, options: RecoveryOptions) -> tuple[Journal | None, tuple[str, ...]]:
    """Open a dead runner's journal for writing. Return it, or None and the error message if it cannot be written."""
    try:
        return Journal.take_over(run_folder, clock, writer=options.writer, reason=options.reason), ()
    except JournalUnwritable as error:
        return None, (error.message,)


def is_cleaned_up(record: Record) -> bool:
    """Return whether a run's record shows that no fault or deployment is left to undo. A damaged record never does."""
    if record.started is None or record.damage:
        return False
    if record.started.deployed:
        torn_down = record.last(ev.TeardownDone)
        return record.first(ev.DeployIntended) is None or (torn_down is not None and not torn_down[1].left)
    verified = record.last(ev.EnvironmentVerified)
    touched = max((seq for window in fault_windows(record) for seq in window.seqs), default=None)
    if touched is None:
        return verified is None or verified[1].clean
    return verified is not None and verified[1].clean and verified[0].seq > touched


def touched_nothing(run_folder: Path) -> bool:
    """Return whether a dead runner left nothing to undo, such as when it died before its first action.

    Return false if its results were deleted, because then that is unknown.
    """
    try:
        if not any(run_folder.iterdir()):
            return True
        record = read_events(run_folder)
    except OSError, JournalDamaged:
        return False
    return is_cleaned_up(record) if record.entries else not record.damage


def describe_leftovers(record: Record) -> tuple[str, ...]:
    """Describe how the members still differ from their state before a run, and why reverts failed."""
    verified = record.last(ev.EnvironmentVerified)
    differences = verified[1].differences if verified is not None else ("the run ended without verifying the members",)
    return (*differences, *dict.fromkeys(window.revert_failed for window in outstanding_faults(record) if window.revert_failed))


class _Recovery:
    """One attempt to undo a dead runner's run, by reverting its faults or tearing down its environment."""

    def __init__(self, run_folder: Path, folder: Path, record: Record, journal: Journal | None, clock: Clock) -> None:
        self._run_folder = run_folder.absolute()
        self._folder = folder
        self._record = record
        self._journal = journal
        self._clock = clock

    def _try_record(self, event: ev.AnyEvent) -> None:
        """Append an event to the journal if possible. A failed write never stops the rollback."""
        if self._journal is not None:
            with contextlib.suppress(JournalUnwritable):
                self._journal.append_from_reserve(event)

    def _redact_secrets(self, environment: StandingEnvironment) -> None:
        if self._journal is not None:
            self._journal.set_redactor(build_event_redactor(environment.secrets.redactor))

    def _record_leaks(self, environment: StandingEnvironment) -> None:
        """Search the run's files for the environment's secrets, and record each leak."""
        for leaked in find_leaks(self._run_folder, environment.secrets.redactor.declared):
            self._try_record(leaked)

    async def tear_down(self) -> RecoveryResult:
        """Undo a run that deployed its own environment: collect the logs, and tear the environment down."""
        assert self._record.started is not None
        marker = self._record.started.run
        self._try_record(ev.TeardownIntended(marker=marker, deadline=self._clock.monotonic_ns() + UNDO_TIMEOUT_NS))
        description = self._record.started.plan.environment
        driver = load_driver(description)
        intended = self._record.last(ev.DeployIntended)
        data = intended[1].data if intended else ""
        driver.kill_members(marker, data=data)
        environment = open_environment(self._folder)
        if environment is None:
            require_cluster_of_run(self._record.started, driver.locate_cluster(description))
            left = await driver.sweep(description, marker=marker, data=data)
        else:
            self._redact_secrets(environment)
            if self._journal is not None or self._record.crashed:  # do not change finished results
                for logged in await driver.collect_logs(environment, self._run_folder / LOGS):
                    self._try_record(logged)
            left = await environment.teardown()
            self._record_leaks(environment)
            await environment.close()
        self._try_record(ev.TeardownDone(left=left))
        if not left:
            remove_run_state(self._folder, marker)
        return RecoveryResult(acted=True, left=left)

    async def undo_faults(self, options: RecoveryOptions) -> RecoveryResult:
        """Restore the members of a persistent environment and verify them. Quarantine it if problems remain.

        An environment that the run never touched is left alone.
        """
        if not fault_windows(self._record) and is_cleaned_up(self._record):
            mark_recovered(self._folder)
            return RecoveryResult(acted=False)
        environment = open_environment(self._folder)
        if environment is None:
            raise CannotRun(
                f"there is no environment in {self._folder}", hint="`meshkit-chaos env status` lists the running environments"
            )
        self._redact_secrets(environment)
        assert self._record.started is not None
        try:
            require_cluster_of_run(
                self._record.started, environment.cluster_address if isinstance(environment, InCluster) else ""
            )
            still_active = await environment.quiesce()  # an action that is still running would counteract the rollback
            restorer = MemberRestorer(
                environment,
                environment.state.description,
                self._record,
                record_event=self._try_record,
                clock=self._clock,
                owner_changes=options.owner_changes,
            )
            redeployed = options.owner_changes is not None and await options.owner_changes.was_redeployed(environment)
            action = (
                restorer.verify
                if redeployed or options.verify_only
                else partial(restorer.restore, keep_versions=options.keep_versions)
            )
            left = (*still_active, *await action())
            left_to_owner = redeployed or await restorer.is_left_to_owner()
            self._record_leaks(environment)
        finally:
            await environment.close()
        if not left:
            if self._journal is None or not self._record.crashed:  # a journal that stays dirty must not cause another rollback
                with contextlib.suppress(OSError):
                    _mark_settled(self._folder, self._record.started.run)
            mark_recovered(self._folder)
            return RecoveryResult(acted=True)
        note = Quarantine(run=str(self._run_folder), id=self._record.started.run, differences=left)
        with contextlib.suppress(OSError):  # on a full disk, the marker of the unfinished run still blocks the next run
            save_quarantine(self._folder, note)
        return RecoveryResult(acted=True, left=left, left_to_owner=left_to_owner)
