"""Deploy an environment file for the checks of the conformance kit."""

from __future__ import annotations

import tempfile
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from pathlib import Path

from meshkit_chaos.clock import SystemClock, ulid
from meshkit_chaos.environments.command_allowlist import build_allowlist, environment_commands
from meshkit_chaos.environments.kinds.driver import EnvironmentRequest, load_driver
from meshkit_chaos.environments.protocol import Environment
from meshkit_chaos.input_files import load_environment_file


def deploying(file: Path) -> Callable[[], AbstractAsyncContextManager[Environment]]:
    """Return a function for ``Case.open`` that deploys the environment file afresh, with its commands allowed."""

    @asynccontextmanager
    async def deploy() -> AsyncIterator[Environment]:
        """Deploy the environment in a temporary directory, provide it, and tear it down afterwards."""
        description = load_environment_file(file)
        with tempfile.TemporaryDirectory(prefix="meshkit-chaos-conformance-") as folder:
            request = EnvironmentRequest(
                description=description,
                folder=Path(folder),
                id=description.name,
                marker=ulid(SystemClock()),
                variables={},
                may_run=build_allowlist(environment_commands(description)),
            )
            environment = load_driver(description).prepare_deployment(request)
            try:
                await environment.deploy()
                yield environment
            finally:
                await environment.teardown()
                await environment.close()

    return deploy
