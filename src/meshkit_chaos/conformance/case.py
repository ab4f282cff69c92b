"""The conformance kit's test case: an environment that is deployed once and can be opened repeatedly.

A check takes a case and returns nothing. If a rule is violated, it raises ``Broken`` with a message for the author of the
environment or the fault.
"""

import asyncio
import sys
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.environments.commands.allowlist import build_allowlist, environment_commands
from meshkit_chaos.environments.fingerprints import diff_fingerprints
from meshkit_chaos.environments.kinds.driver import EnvironmentRequest, load_driver
from meshkit_chaos.environments.protocol import Environment
from meshkit_chaos.faults import Aim, Fault, LeverCall, LeverName, ParameterValue, States
from meshkit_chaos.scenario.input_files import load_environment_file
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.json_codec import encode


def deploying(file: Path) -> Callable[[], AbstractAsyncContextManager[Environment]]:
    """Return a function for ``Case.open`` that deploys the environment file afresh, with its commands allowed."""
    return _Deployment(file)


@dataclass(frozen=True, slots=True)
class _Deployment:
    """Deploys an environment file, prepared for ``actions``. A power loss, for example, needs disks that are made for it."""

    file: Path
    actions: frozenset[str] = frozenset()

    @asynccontextmanager
    async def __call__(self) -> AsyncIterator[Environment]:
        """Deploy the environment in a temporary directory, provide it, and tear it down afterwards."""
        description = load_environment_file(self.file)
        with tempfile.TemporaryDirectory(prefix="meshkit-chaos-conformance-") as folder:
            request = EnvironmentRequest(
                description=description,
                folder=Path(folder),
                id=description.name,
                marker=ulid(SystemClock()),
                variables={},
                may_run=build_allowlist(environment_commands(description)),
                actions=self.actions,
            )
            environment = load_driver(description).prepare_deployment(request)
            try:
                await environment.deploy()
                yield environment
            finally:
                await environment.teardown()
                await environment.close()


_FAULT_DURATION: Final = Duration(60 * 10**9)
_POLL_INTERVAL_S: Final = 0.02


class Broken(AssertionError):
    """A conformance rule is violated. The message names the rule and what was observed instead."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Case:
    """The environment, and optionally the fault, that the conformance checks test.

    ``open`` deploys a fresh environment each time and tears it down. It is entered inside the event loop that ``run`` creates.

    ``fault`` is injected into ``targets`` (by default the first member) with ``parameters``. ``elsewhere`` runs actions as an
    unrelated process would; without it, that rule is not checked. ``within_s`` is how long an effect or its end may take to
    appear. ``without`` lists actions that the environment supports but this machine cannot run. ``tolls`` is False if the
    environment cannot measure a fault's impact.
    """

    open: Callable[[], AbstractAsyncContextManager[Environment]]
    fault: Fault | None = None
    targets: tuple[str, ...] = ()
    parameters: Mapping[str, ParameterValue] = field(default_factory=dict)
    clients: tuple[str, ...] = ()
    without: tuple[LeverName, ...] = ()
    elsewhere: Callable[[Environment, tuple[LeverCall, ...]], Awaitable[None]] | None = None
    run: Callable[[Coroutine[Any, Any, None]], object] = asyncio.run
    within_s: float = 5.0
    tolls: bool = True

    def __post_init__(self) -> None:
        if self.fault is not None and isinstance(self.open, _Deployment):
            object.__setattr__(self, "open", replace(self.open, actions=self.fault.given(self.parameters).levers))

    def aim(self, environment: Environment) -> Aim:
        """Return the targets and parameters for injecting the case's fault, as a run would build them."""
        assert self.fault is not None
        members = environment.capabilities().members
        return Aim(
            node="conformance",
            targets=self.targets or members[:1],
            members=members,
            clients=self.clients,
            parameters=self.fault.aim_parameters(self.parameters),
            seed=1,
            lasting=_FAULT_DURATION,
        )

    async def until(self, environment: Environment, wrong: Callable[[States], str], rule: str) -> States:
        """Poll the members' states until the function ``wrong`` returns no problem description, and return those states.

        On a timeout, raises Broken with the text of the conformance ``rule`` and the last problem.
        """
        problem, states = "it was never observed", dict[str, Any]()
        for _ in range(max(1, round(self.within_s / _POLL_INTERVAL_S))):
            states = await environment.observe()
            if not (problem := wrong(states)):
                return states
            await asyncio.sleep(_POLL_INTERVAL_S)
        raise Broken(f"{rule}: {problem}")

    async def as_before(self, environment: Environment, before: States, rule: str) -> None:
        """Wait until every member is back in its state in ``before``: up or paused, with the same binary and configuration.

        Raises Broken, naming the conformance ``rule``, on a timeout.
        """
        await self.until(environment, lambda now: "; ".join(diff_fingerprints(dict(before), dict(now))), rule)


@dataclass(frozen=True, slots=True)
class Check:
    """One conformance rule as a runnable check. ``name`` appears in test reports."""

    name: str
    work: Callable[[Case], Coroutine[Any, Any, None]]

    def __str__(self) -> str:
        return self.name


async def undo_elsewhere(folder: Path, calls: tuple[LeverCall, ...]) -> None:
    """Run actions in a separate process that knows only the environment's state directory. Raises Broken."""
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-P", "-m", "meshkit_chaos.conformance.undo_subprocess_main", str(folder)),
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.DEVNULL,
        stderr=asyncio.subprocess.PIPE,
    )
    _, stderr = await process.communicate(encode(calls))
    if process.returncode:
        raise Broken(f"another process cannot run its actions: {stderr.decode(errors='replace').strip().splitlines()[-1:]}")
