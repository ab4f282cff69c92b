"""Undo what a dead runner left: the same acts whether the watchdog does them at once or ``recover`` does them later.

Only a record of this user, of this boot and of a registered environment is acted upon; the undo is typed lever calls, and how a
member is started is read from the environment's own folder, never from the journal.
"""

from __future__ import annotations

import contextlib
import os
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from pathlib import Path

from meshkit_chaos.clock import Clock, boot_id
from meshkit_chaos.environments.kinds.driver import StandingEnvironment, driver_of
from meshkit_chaos.environments.leaks import find_leaks, hiding
from meshkit_chaos.environments.logs import LOGS
from meshkit_chaos.environments.opening import open_environment
from meshkit_chaos.environments.registry import environment_folder
from meshkit_chaos.environments.state import (
    Quarantine,
    forget_open_run,
    leased,
    lift_quarantine,
    open_run,
    quarantine,
    quarantined,
)
from meshkit_chaos.errors import CannotRun, JournalDamaged, JournalUnwritable
from meshkit_chaos.journal import events as ev
from meshkit_chaos.journal.record import Record, fault_windows, outstanding
from meshkit_chaos.journal.store import Journal, read_journal
from meshkit_chaos.run.restoring import UNDO_WITHIN_NS, Restoring
from meshkit_chaos.scenario.kinds.table import is_deployed, kind_of


@dataclass(frozen=True, slots=True, kw_only=True)
class Undone:
    """``left``: what is still wrong, in words; empty when all is as it was. ``acted``: whether anything was to be done.

    ``unwritten``: the part of ``left`` that is only about the journal.
    """

    acted: bool
    left: tuple[str, ...] = ()
    unwritten: tuple[str, ...] = ()

    @property
    def whole(self) -> bool:
        """Whether nothing is wrong with the members."""
        return self.left == self.unwritten


def folder_of_environment(run_folder: Path, started: ev.RunStarted) -> Path:
    """Where the run's environment keeps its state. Raises CannotRun for a place that is not the registered one.

    An attached mesh may be registered on any machine, by its name.
    """
    if not started.deployed:
        folder = environment_folder(started.environment_id)
        if Path(started.environment_folder) != folder and is_deployed(started.plan.environment):
            raise CannotRun(f"the journal names an environment that is not registered here: {started.environment_folder}")
        return folder
    folder = (run_folder / started.environment_folder).resolve()
    if not folder.is_relative_to(run_folder.resolve()):
        raise CannotRun(f"the journal names an environment outside its own directory: {started.environment_folder}")
    return folder


def refuse_foreign(run_folder: Path, started: ev.RunStarted) -> None:
    """Raises CannotRun for the record of another user or of another boot of the machine.

    The mesh of a record from another machine is still there, if it was an attached one; users have other numbers there.
    """
    try:
        owner = run_folder.lstat().st_uid
    except FileNotFoundError:  # the results were deleted; only a watchdog comes here, with what it read itself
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


@dataclass(frozen=True, slots=True, kw_only=True)
class Undoer:
    """Who undoes, and why. ``known``: what was read of the journal earlier, for when it is not there any more.

    ``has_lease``: the environment is held for it already. ``records``: False behind the end of a journal, which stays as it is.
    """

    writer: ev.Writer
    reason: str
    known: Record | None = None
    has_lease: bool = False
    records: bool = True


async def undo_run(run_folder: Path, clock: Clock, by: Undoer) -> Undone:
    """Take the journal over and undo.

    Raises BlockingIOError while the runner lives, EnvironmentBusy while somebody holds a standing environment, CannotRun,
    JournalDamaged. A journal that cannot be written keeps nothing from being undone.
    """
    record = _read(run_folder, by.known)
    if record.started is None:
        raise JournalDamaged(
            f"the journal in {run_folder} is damaged: it does not begin with run.started",
            hint="this run cannot be recovered from its journal",
        )
    refuse_foreign(run_folder, record.started)
    folder = folder_of_environment(run_folder, record.started)
    if not record.started.deployed and not _concerns(record, run_folder, folder):
        return Undone(acted=False)
    with held_for(folder, by) if not record.started.deployed else contextlib.nullcontext():
        if not _to_be_undone(record, run_folder, folder):
            return Undone(acted=False)
        journal, unwritable = _take_over(run_folder, clock, by) if by.records else (None, ())
        with journal or contextlib.nullcontext():
            recovery = _Recovery(run_folder, folder, record, journal, clock)
            undone = await (recovery.end_environment() if record.started.deployed else recovery.undo_faults())
    return replace(undone, left=(*undone.left, *unwritable), unwritten=unwritable) if undone.acted else undone


def held_for(folder: Path, by: Undoer) -> AbstractContextManager[None]:
    """A standing environment's lease, where it is not held for us already; where there is no environment, none is made."""
    if by.has_lease or not folder.is_dir():
        return contextlib.nullcontext()
    return leased(folder, holder="`recover`" if by.writer == "recover" else "the watchdog that is rolling back a finished run")


def read_facts(run_folder: Path) -> Record:
    """The journal without its samples. A torn last line is no damage: what it was to announce was never done."""
    entries, damage, data = read_journal(run_folder)
    return Record(entries=tuple(entries), damage=damage if data.count(b"\n") > len(entries) else ())


def _read(run_folder: Path, known: Record | None) -> Record:
    """The journal, or what is known of it where that is more."""
    try:
        record = read_facts(run_folder)
    except JournalDamaged:
        if known is None:
            raise
        return known
    return known if known is not None and len(known.entries) > len(record.entries) else record


def _concerns(record: Record, run_folder: Path, folder: Path) -> bool:
    """Whether a run may have left something of a standing environment: the environment says so, or else its record does.

    Since a run that an environment of local processes does not hold, it was deployed anew. An attached mesh never is: nobody
    but its record may know of the run any more.
    """
    assert record.started is not None
    if holds(folder, run_folder, record.started.run):
        return True
    return not is_deployed(record.started.plan.environment) and bool(fault_windows(record)) and not settled(record)


def _to_be_undone(record: Record, run_folder: Path, folder: Path) -> bool:
    """Asked once more while the environment is held."""
    assert record.started is not None
    if record.started.deployed:
        return not settled(record)
    if not _concerns(record, run_folder, folder):
        return False
    if settled(record) and not record.crashed:
        close_books(folder)
        return False
    return True


def holds(folder: Path, run_folder: Path, run: str) -> bool:
    """Whether a run is the one that an environment is open or quarantined for.

    It is known by its ULID, for its results may have been moved; by its folder where a note knows no ULID.
    """
    notes = [note for note in (quarantined(folder), open_run(folder)) if note is not None]
    return any(
        note.id == run if note.id else bool(note.run) and Path(note.run).resolve() == run_folder.resolve() for note in notes
    )


def close_books(folder: Path) -> None:
    """Nothing on this environment is to be undone any more: the next run may come."""
    lift_quarantine(folder)
    forget_open_run(folder)


def _take_over(run_folder: Path, clock: Clock, by: Undoer) -> tuple[Journal | None, tuple[str, ...]]:
    try:
        return Journal.take_over(run_folder, clock, writer=by.writer, reason=by.reason), ()
    except JournalUnwritable as error:
        return None, (error.message,)


def settled(record: Record) -> bool:
    """Whether the record itself says that nothing is left to undo. One that cannot be read to its end says nothing."""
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
    """Whether a dead runner came no further than the beginning of its record. Results that were deleted tell nothing."""
    try:
        if not any(run_folder.iterdir()):
            return True
        record = read_facts(run_folder)
    except (OSError, JournalDamaged):
        return False
    return settled(record) if record.entries else not record.damage


def what_is_left(record: Record) -> tuple[str, ...]:
    """Of a run that did not leave its members as before: how they differ, and what the levers said that were to undo it."""
    verified = record.last(ev.EnvironmentVerified)
    different = verified[1].differences if verified is not None else ("the run ended without verifying the members",)
    return (*different, *dict.fromkeys(window.revert_failed for window in outstanding(record) if window.revert_failed))


class _Recovery:
    def __init__(self, run_folder: Path, folder: Path, record: Record, journal: Journal | None, clock: Clock) -> None:
        self._run_folder = run_folder.absolute()
        self._folder = folder
        self._record = record
        self._journal = journal
        self._clock = clock

    def _note(self, event: ev.AnyEvent) -> None:
        """Record if it can be recorded; undoing goes on in any case."""
        if self._journal is not None:
            with contextlib.suppress(JournalUnwritable):
                self._journal.append_from_reserve(event)

    def _hide(self, environment: StandingEnvironment) -> None:
        if self._journal is not None:
            self._journal.hide(hiding(environment.secrets.redactor))

    def _tell_leaks(self, environment: StandingEnvironment) -> None:
        for leaked in find_leaks(self._run_folder, environment.secrets.redactor):
            self._note(leaked)

    async def end_environment(self) -> Undone:
        """Teardown is the undo of an environment that dies with its run."""
        assert self._record.started is not None
        marker = self._record.started.run
        self._note(ev.TeardownIntended(marker=marker, deadline=self._clock.monotonic_ns() + UNDO_WITHIN_NS))
        description = self._record.started.plan.environment
        driver = driver_of(description)
        intended = self._record.last(ev.DeployIntended)
        data = intended[1].data if intended else ""
        driver.halt(marker, data=data)
        environment = open_environment(self._folder)
        if environment is None:
            left = await driver.sweep(description, marker=marker, data=data)
        else:
            self._hide(environment)
            if self._journal is not None or self._record.crashed:  # finished results stay as they are
                for logged in await driver.collect_logs(environment, self._run_folder / LOGS):
                    self._note(logged)
            left = await environment.teardown()
            self._tell_leaks(environment)
            await environment.close()
        self._note(ev.TeardownDone(left=left))
        return Undone(acted=True, left=left)

    async def undo_faults(self) -> Undone:
        """Whoever is not as before the first fault is undone, then looked at. An untouched environment is left alone."""
        if not fault_windows(self._record) and settled(self._record):
            close_books(self._folder)
            return Undone(acted=False)
        environment = open_environment(self._folder)
        if environment is None:
            raise CannotRun(
                f"there is no environment in {self._folder}", hint="`meshkit-chaos env status` lists the running environments"
            )
        self._hide(environment)
        try:
            acting = await environment.quiesce()  # what still acts would undo the undoing
            restoring = Restoring(environment, environment.state.description, self._record, note=self._note, clock=self._clock)
            left = (*acting, *await restoring.restore())
            self._tell_leaks(environment)
        finally:
            await environment.close()
        if not left:
            close_books(self._folder)
            return Undone(acted=True)
        assert self._record.started is not None
        why = Quarantine(run=str(self._run_folder), id=self._record.started.run, differences=left)
        with contextlib.suppress(OSError):  # on a full disk, the note that the run is open still keeps the next one out
            quarantine(self._folder, why)
        return Undone(acted=True, left=left)
