"""Tests that an unattended rollback retries with increasing pauses, and reports its status."""

import asyncio
import itertools

import pytest

from meshkit_chaos.environments.kinds.simulated.virtual_time import VirtualClock, VirtualTimeLoop, run_in_virtual_time
from meshkit_chaos.faults import Start
from meshkit_chaos.run.rollback.unattended import RETRY_DURATION, RetryStatus, retry_until_done
from meshkit_chaos.run.rollback.undo import run_undo_calls
from meshkit_chaos.slo import Duration

SECOND = 10**9


def run_retries(works_at: int | None, *, lasting: Duration = RETRY_DURATION) -> tuple[bool, list[float], list[RetryStatus]]:
    """Return whether the retries succeeded, the time of each attempt in seconds, and the status after each failure."""
    loop = VirtualTimeLoop()
    clock = VirtualClock(loop)
    began = clock.monotonic_ns()
    at: list[float] = []
    statuses: list[RetryStatus] = []

    async def attempt() -> bool:
        at.append((clock.monotonic_ns() - began) / SECOND)
        return len(at) == works_at

    done = run_in_virtual_time(loop, retry_until_done(attempt, clock, on_failure=statuses.append, limit=lasting))
    return done, at, statuses


def test_pauses_grow_until_it_works() -> None:
    """Retries are frequent at first, because most failures are brief, and slow down to once a minute."""
    done, at, statuses = run_retries(10)
    assert done
    pauses = [later - earlier for earlier, later in itertools.pairwise(at)]
    assert pauses == pytest.approx([1, 2, 4, 8, 16, 32, 60, 60, 60])
    assert [tries.count for tries in statuses] == list(range(1, 10))


def test_retries_stop_at_the_time_limit() -> None:
    """Each status gives the time of the next attempt, except the last one, which announces none."""
    done, at, statuses = run_retries(None, lasting=Duration.parse("10m"))
    assert not done
    assert at[-1] <= 600
    assert statuses[-1].next_at == 0
    assert all(tries.next_at > 0 for tries in statuses[:-1])
    assert len({tries.until for tries in statuses}) == 1


@pytest.mark.parametrize("note", [None, "the action start was interrupted; it printed nothing"])
@pytest.mark.parametrize("members", ["a", "ab"])
def test_attempts_that_time_out_keep_the_last_real_error(note, members) -> None:
    """The last attempts get almost no time, so the reason for the failure is in an earlier one."""

    async def hang(_call) -> None:
        try:
            await asyncio.sleep(60)
        except asyncio.CancelledError as error:
            error.__notes__ = [note] if note else []
            raise

    async def attempts() -> list[str]:
        errors = ["connection refused"]
        for _ in range(3):
            errors.append(await run_undo_calls(None, tuple(map(Start, members)), SECOND, last_error=errors[-1], pull=hang))
        return errors

    errors = run_in_virtual_time(VirtualTimeLoop(), attempts())
    assert errors[1].endswith("connection refused")
    assert errors[3] == errors[1]
