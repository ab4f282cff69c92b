"""Run one of the operator's tools for all that it prints: a credential plugin, or kustomize."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
from asyncio.subprocess import DEVNULL, PIPE
from collections.abc import Mapping, Sequence
from typing import Final

from meshkit_chaos.errors import EnvironmentProblem

_WITHIN_S: Final = 60
_QUOTED: Final = 400


async def output_of(argv: Sequence[str], *, what: str, variables: Mapping[str, str], install: str) -> bytes:
    """Raises EnvironmentProblem with its last complaint, never with its output. ``install``: the hint where it is missing."""
    try:
        process = await asyncio.create_subprocess_exec(
            *argv, env={**os.environ, **variables}, stdin=DEVNULL, stdout=PIPE, stderr=PIPE, start_new_session=True
        )
    except OSError as error:
        raise EnvironmentProblem(f"{what} cannot be run: {error.strerror}", hint=install.strip() or "install it") from None
    try:
        printed, said = await asyncio.wait_for(process.communicate(), _WITHIN_S)
    except TimeoutError:
        raise EnvironmentProblem(f"{what} did not end within {_WITHIN_S}s", hint="does it wait for a login?") from None
    finally:
        if process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            await process.wait()
    if process.returncode:
        complaint = said.decode(errors="replace").strip()[-_QUOTED:]
        raise EnvironmentProblem(f"{what} ended with status {process.returncode}: {complaint}")
    return printed
