"""The rollback that the watchdog performs once its runner is gone, with retries while a lever fails.

No lease is held between attempts, so that ``recover`` can run first. Progress is written to the environment's quarantine note,
which ``env status`` shows.
"""

from __future__ import annotations

import asyncio
import os
import sys
from pathlib import Path
from typing import Final

import msgspec

from meshkit_chaos.clock import Clock, iso
from meshkit_chaos.environments.kinds.driver import driver_of
from meshkit_chaos.environments.state import (
    STATE,
    EnvironmentState,
    OpenRun,
    note_open_run,
    owned_state,
    quarantine,
    quarantined,
    save_state,
)
from meshkit_chaos.errors import ChaosError, EnvironmentBusy
from meshkit_chaos.journal.record import Record
from meshkit_chaos.run.persisting import Tries, until_done
from meshkit_chaos.run.recovery import Undoer, Undone, folder_of_environment, settled, undo_run
from meshkit_chaos.scenario.kinds.table import kind_of

_FREE_WITHIN_NS: Final = 5 * 10**9
_FREE_EVERY_S: Final = 0.005


class Cleaner:
    """Rolls back a run on behalf of the watchdog, and retries until that succeeds.

    It is created while the runner is alive, and keeps a copy of the environment's state in case the file is deleted.
    """

    def __init__(self, folder: Path, begun: Record, clock: Clock, *, leases: tuple[int, ...]) -> None:
        self._folder = folder
        self._clock = clock
        self._leases = leases
        self._environment: Path | None = None
        self._state: EnvironmentState | None = None
        if begun.started is not None:
            driver_of(begun.started.plan.environment)  # import now, because the installation may be gone when it is needed
            kind_of(begun.started.plan.environment)
        if begun.started is not None and not begun.started.deployed:
            self._environment = folder_of_environment(folder, begun.started)
            self._state = owned_state(self._environment)

    def left_by(self, record: Record) -> bool:
        """Return whether a finished run left a persistent environment dirty, or left containers or pods behind."""
        stays = record.started is not None and kind_of(record.started.plan.environment).outlives_boots
        return (stays or self._environment is not None) and not settled(record)

    async def clean(self, record: Record, reason: str | None) -> bool:
        """Roll back the run with retries, and return whether everything was undone in the end.

        ``reason`` is why the runner is gone, or None if the journal has its final entry.
        """
        if reason is None:
            self._let_go()
        else:
            self._remember(record)

        async def attempt() -> bool:
            """Try the rollback once, release the inherited leases, and return whether it succeeded."""
            by = Undoer(
                writer="watchdog",
                reason=reason or "",
                known=record,
                has_lease=bool(self._leases),
                records=reason is not None,
            )
            try:
                return await self._undone(by)
            finally:
                self._let_go()

        return await until_done(attempt, self._clock, failed=self._say)

    async def _undone(self, by: Undoer) -> bool:
        """Try the rollback once, and return whether it succeeded.

        Errors are logged and not raised, so that the attempt is repeated: no other process may ever undo this run.
        """
        try:
            return (await self._undo(by)).whole  # an unwritable journal is no reason to undo again
        except (BlockingIOError, EnvironmentBusy):
            return False  # another process is undoing, or the runner started its next run: retry later
        except ChaosError as error:
            _log(f"{error.message} {error.hint}".strip())
        except Exception as error:  # noqa: BLE001  # a bug of ours must not leave the system broken
            _log(f"{type(error).__name__}: {error}")
        return False

    async def _undo(self, by: Undoer) -> Undone:
        """Undo the run as soon as its journal is unlocked. Raises BlockingIOError if it stays locked.

        The lock outlives the runner while one of its children is between fork and exec, and only after exec does that child
        carry the marker by which it is found. A process that holds the lock for longer is already undoing the run.
        """
        until = self._clock.monotonic_ns() + _FREE_WITHIN_NS
        while True:
            try:
                return await undo_run(self._folder, self._clock, by)
            except BlockingIOError:
                if self._clock.monotonic_ns() >= until:
                    raise
                await asyncio.sleep(_FREE_EVERY_S)

    def _let_go(self) -> None:
        """Release the leases inherited from the runner. Each later attempt acquires its own lease."""
        for descriptor in self._leases:
            os.close(descriptor)
        self._leases = ()

    def _remember(self, record: Record) -> None:
        """Write the environment's state file again if it was deleted during the run, because the undo needs it."""
        if self._environment is None or self._state is None or record.started is None or (self._environment / STATE).exists():
            return
        try:
            save_state(self._environment, self._state)
            note_open_run(self._environment, OpenRun(run=str(self._folder), id=record.started.run))
        except (ChaosError, OSError) as error:
            _log(f"the saved state of the environment is missing, and cannot be written again: {error}")

    def _say(self, tries: Tries) -> None:
        """Add the retry status to the environment's quarantine note, to show that the watchdog is still trying."""
        why = quarantined(self._environment) if self._environment is not None else None
        if why is None or self._environment is None:
            return
        told = (*(line for line in why.differences if not line.startswith(_TRIED)), _told(tries))
        try:
            quarantine(self._environment, msgspec.structs.replace(why, differences=told))
        except OSError as error:
            _log(f"the progress of the rollback cannot be saved: {error}")


_TRIED: Final = "the watchdog has tried"


def _told(tries: Tries) -> str:
    """Describe how often the watchdog has tried, and when it will retry or give up."""
    times = "once" if tries.count == 1 else f"{tries.count} times"
    if not tries.again:
        return f"{_TRIED} {times} and given up"
    return f"{_TRIED} {times} (pid {os.getpid()}); it retries at {iso(tries.again)}, and gives up at {iso(tries.until)}"


def _log(line: str) -> None:
    """Write a line to stderr, which is the watchdog's log."""
    sys.stderr.write(f"{line}\n")
    sys.stderr.flush()
