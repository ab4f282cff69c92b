"""The rollback that the watchdog performs once its runner is gone, with backoff while an action keeps failing.

No lease is held between attempts, so that ``recover`` can run first. Progress is written to the environment's quarantine note,
which ``env status`` shows.

``tenacity`` is not used, because it reads the system's clock, and tests retry for hours in virtual time.
"""

import asyncio
import os
import sys
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import msgspec

from meshkit_chaos.base.clock import Clock, format_iso
from meshkit_chaos.base.errors import ChaosError, EnvironmentBusy
from meshkit_chaos.environments.fingerprints import SETTING_DIFFERENCE
from meshkit_chaos.environments.kinds.driver import load_driver
from meshkit_chaos.environments.state import (
    STATE,
    EnvironmentState,
    OpenRun,
    load_owned_state,
    load_quarantine,
    save_open_run,
    save_quarantine,
    save_state,
)
from meshkit_chaos.run.rollback.after_crash import (
    RecoveryOptions,
    RecoveryResult,
    is_cleaned_up,
    resolve_environment_folder,
    undo_run,
)
from meshkit_chaos.run.rollback.owner_changes import OwnerChanges
from meshkit_chaos.scenario.environment_kinds.registry import kind_of
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.journal.record import Record

RETRY_DURATION: Final = Duration.parse("12h")
"""How long to keep retrying: overnight, plus the hours until a person checks."""
_FIRST_PAUSE_NS: Final = 10**9
_LONGEST_PAUSE_NS: Final = 60 * 10**9


@dataclass(frozen=True, slots=True, kw_only=True)
class RetryStatus:
    """The state of a retry loop after a failed attempt.

    ``count``: the attempts so far. ``next_at``: the time of the next one, or 0. ``until``: the deadline. Times are wall-clock
    ns.
    """

    count: int
    next_at: int
    until: int


async def retry_until_done(
    attempt: Callable[[], Awaitable[bool]],
    clock: Clock,
    *,
    on_failure: Callable[[RetryStatus], object],
    limit: Duration = RETRY_DURATION,
    is_hopeless: Callable[[], bool] = lambda: False,
) -> bool:
    """Call ``attempt`` with exponential backoff until it returns true. Return false if ``limit`` expires first.

    ``on_failure`` is called after each failed attempt. After the last one, its ``next_at`` is 0. ``is_hopeless`` can end the
    attempts early.
    """
    until = clock.monotonic_ns() + limit.ns
    pause, tries = _FIRST_PAUSE_NS, 0
    while not await attempt():
        tries += 1
        now, wall = clock.monotonic_ns(), clock.wall_ns()
        will_retry = now + pause <= until and not is_hopeless()
        on_failure(RetryStatus(count=tries, next_at=wall + pause if will_retry else 0, until=wall + max(0, until - now)))
        if not will_retry:
            return False
        await asyncio.sleep(pause / 1e9)
        pause = min(2 * pause, _LONGEST_PAUSE_NS)
    return True


_JOURNAL_LOCK_TIMEOUT_NS: Final = 5 * 10**9
_JOURNAL_LOCK_POLL_S: Final = 0.005
_MAX_FUTILE_ATTEMPTS: Final = 5
"""How often to verify once no revert can help. A health check may still pass, or the owner may repair the system."""


class WatchdogRollback:
    """Rolls back a run on behalf of the watchdog, and retries until that succeeds.

    It is created while the runner is alive, and keeps a copy of the environment's state in case the file is deleted.
    """

    def __init__(self, folder: Path, record: Record, clock: Clock, *, leases: tuple[int, ...]) -> None:
        self._folder = folder
        self._clock = clock
        self._leases = leases
        self._futile_attempts = 0
        self._environment: Path | None = None
        self._state: EnvironmentState | None = None
        if record.started is not None:
            load_driver(record.started.plan.environment)  # import now, because the installation may be gone when it is needed
            kind_of(record.started.plan.environment)
        if record.started is not None and not record.started.deployed:
            self._environment = resolve_environment_folder(folder, record.started)
            self._state = load_owned_state(self._environment)

    def is_needed_after(self, record: Record) -> bool:
        """Return whether a finished run still needs a rollback.

        That is so if it left a persistent environment unrestored, or left containers or pods behind.
        """
        outlives_boots = record.started is not None and kind_of(record.started.plan.environment).outlives_boots
        return (outlives_boots or self._environment is not None) and not is_cleaned_up(record)

    async def roll_back(self, record: Record, reason: str | None) -> bool:
        """Roll back the run with retries, and return whether everything was undone in the end.

        ``reason`` is why the runner is gone, or None if the journal has its final entry.
        """
        if reason is None:
            self._release_leases()
        else:
            self._restore_state_file(record)
        owner_changes = OwnerChanges(record)

        async def attempt() -> bool:
            """Try the rollback once, release the inherited leases, and return whether it succeeded."""
            options = RecoveryOptions(
                writer="watchdog",
                reason=reason or "",
                known=record,
                has_lease=bool(self._leases),
                records=reason is not None,
                owner_changes=owner_changes,
                verify_only=self._futile_attempts > 0,
            )
            try:
                return await self._try_undo(options)
            finally:
                self._release_leases()

        return await retry_until_done(
            attempt,
            self._clock,
            on_failure=self._report_retries,
            is_hopeless=self._is_hopeless,
        )

    def _is_hopeless(self) -> bool:
        """Return whether retries cannot help, because only the owner can repair the rest or the saved state is gone."""
        removed = self._environment is not None and not (self._environment / STATE).exists()
        return removed or self._futile_attempts >= _MAX_FUTILE_ATTEMPTS

    async def _try_undo(self, options: RecoveryOptions) -> bool:
        """Try the rollback once, and return whether it succeeded.

        Errors are logged and not raised, so that the attempt is repeated: no other process may ever undo this run.
        """
        try:
            result = await self._undo_when_unlocked(options)
        except BlockingIOError, EnvironmentBusy:
            return False  # another process is undoing, or the runner started its next run: retry later
        except ChaosError as error:
            _log(f"{error.message} {error.hint}".strip())
        except Exception as error:  # noqa: BLE001  # a bug of ours must not leave the system broken
            _log(f"{type(error).__name__}: {error}")
        else:
            only_settings = all(problem.endswith(SETTING_DIFFERENCE) for problem in result.left)
            self._futile_attempts += options.verify_only or result.left_to_owner or only_settings
            return result.members_restored  # an unwritable journal is no reason to undo again
        return False

    async def _undo_when_unlocked(self, options: RecoveryOptions) -> RecoveryResult:
        """Undo the run as soon as its journal is unlocked. Raises BlockingIOError if it stays locked.

        The lock outlives the runner while one of its children is between fork and exec, and only after exec does that child
        carry the marker by which it is found. A process that holds the lock for longer is already undoing the run.
        """
        until = self._clock.monotonic_ns() + _JOURNAL_LOCK_TIMEOUT_NS
        while True:
            try:
                return await undo_run(self._folder, self._clock, options)
            except BlockingIOError:
                if self._clock.monotonic_ns() >= until:
                    raise
                await asyncio.sleep(_JOURNAL_LOCK_POLL_S)

    def _release_leases(self) -> None:
        """Release the environment locks (leases) inherited from the runner. Each later attempt acquires its own."""
        for descriptor in self._leases:
            os.close(descriptor)
        self._leases = ()

    def _restore_state_file(self, record: Record) -> None:
        """Write the environment's state file again if it was deleted during the run, because the undo needs it."""
        if self._environment is None or self._state is None or record.started is None or (self._environment / STATE).exists():
            return
        try:
            save_state(self._environment, self._state)
            save_open_run(self._environment, OpenRun(run=str(self._folder), id=record.started.run))
        except (ChaosError, OSError) as error:
            _log(f"the saved state of the environment is missing, and cannot be written again: {error}")

    def _report_retries(self, status: RetryStatus) -> None:
        """Add the retry status to the file that quarantines the environment, to show that the watchdog is still trying."""
        note = load_quarantine(self._environment) if self._environment is not None else None
        if note is None or self._environment is None:
            return
        lines = (*(line for line in note.differences if not line.startswith(_RETRY_PREFIX)), _describe_retries(status))
        try:
            save_quarantine(self._environment, msgspec.structs.replace(note, differences=lines))
        except OSError as error:
            _log(f"the progress of the rollback cannot be saved: {error}")


_RETRY_PREFIX: Final = "the watchdog has tried"


def _describe_retries(status: RetryStatus) -> str:
    """Describe how often the watchdog has tried, and when it will retry or give up."""
    times = "once" if status.count == 1 else f"{status.count} times"
    if not status.next_at:
        return f"{_RETRY_PREFIX} {times} and given up, so the rest is left to you"
    return (
        f"{_RETRY_PREFIX} {times} (pid {os.getpid()}); it retries at {format_iso(status.next_at)}, and gives up at "
        f"{format_iso(status.until)}, or as soon as retries cannot help"
    )


def _log(line: str) -> None:
    """Write a line to stderr, which is the watchdog's log."""
    sys.stderr.write(f"{line}\n")
    sys.stderr.flush()
