"""Tests for the time limits of helper processes, with real processes that are busy or hang."""

import asyncio
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from meshkit_chaos.environments.commands.helper_timeouts import helper_timeout, wait_for_exit

LIMIT_S = 0.5
SLOW_START = [sys.executable, "-Sc", "import time\nend = time.monotonic() + 1\nwhile time.monotonic() < end: pass"]


@contextmanager
def started(argv: list[str]) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(argv, start_new_session=True) as process:
        try:
            yield process
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)


@pytest.mark.parametrize("wrapper", [[], ["sh", "-c", '"$@"; true', "sh"]], ids=["itself", "its child"])
def test_busy_helper_may_exceed_its_limit(wrapper: list[str]) -> None:
    """A helper that computes for twice its limit is awaited, also behind a wrapper that only waits."""
    with started([*wrapper, *SLOW_START]) as process:
        assert wait_for_exit(process, LIMIT_S)


@pytest.mark.parametrize("script", ["sleep 600", "while :; do :; done"], ids=["idle", "spinning"])
def test_hung_helper_is_given_up(script: str) -> None:
    """Both kinds of waiting end for a helper that never finishes, whether it sleeps or spins."""

    async def wait_forever(pid: int) -> None:
        async with helper_timeout(pid, 0.02):
            await asyncio.Event().wait()

    with started(["sh", "-c", script]) as process:
        assert not wait_for_exit(process, 0.02)
        with pytest.raises(TimeoutError):
            asyncio.run(wait_forever(process.pid))


def test_timeout_does_not_fire_while_the_helper_is_busy() -> None:
    """The asynchronous limit follows the same rule."""

    async def work() -> int:
        process = await asyncio.create_subprocess_exec(*SLOW_START)
        async with helper_timeout(process.pid, LIMIT_S):
            return await process.wait()

    assert asyncio.run(work()) == 0
