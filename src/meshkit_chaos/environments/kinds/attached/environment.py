"""An environment that is already running (containers, pods, machines), controlled and observed by user commands.

Nothing is deployed or torn down. Its state is saved like that of a persistent environment, so the watchdog or ``recover`` can
revert faults from another process, even after a reboot. A lever's report of success is not trusted: only observation counts. A
failed observation is an error, never a member state.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Final

import httpx2
from msgspec import structs

from meshkit_chaos.clock import SystemClock, boot_id
from meshkit_chaos.environments import permission
from meshkit_chaos.environments.acts.layers import MemberActs
from meshkit_chaos.environments.allowed_commands import Runner
from meshkit_chaos.environments.checks import command_result, run_secretly
from meshkit_chaos.environments.commands import Ended, Ledger, end_left_commands, find_program
from meshkit_chaos.environments.kinds.attached.resolving import resolve_attached
from meshkit_chaos.environments.permission import NOTHING, Allowed
from meshkit_chaos.environments.resolving import with_variables
from meshkit_chaos.environments.role_holders import role_holders
from meshkit_chaos.environments.secrets import Secrets, anchored
from meshkit_chaos.environments.state import EnvironmentState, MemberSpec, save_state
from meshkit_chaos.environments.templates import render
from meshkit_chaos.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.faults import (
    Impose,
    Join,
    Kill,
    Leave,
    LeverCall,
    LeverName,
    Lift,
    MemberState,
    NamedLever,
    Pause,
    Resume,
    Shape,
    Start,
    Stop,
    Unshape,
    lever_name,
)
from meshkit_chaos.journal.events import MemberUp
from meshkit_chaos.network.clients import member_client
from meshkit_chaos.plan import Capabilities, capabilities_of
from meshkit_chaos.scenario.environment import AnsweredCheck, EnvironmentDescription, Observe
from meshkit_chaos.slo import Check, CheckResult, CommandCheck, Duration

_ROLE_TIMEOUT: Final = Duration(2 * 10**9)
_LOOK_EVERY_S: Final = 0.05
_NO: Final = 1
_INSTALL: Final = "install the program, or give its path; a path that contains '/' is relative to the environment file"
_DOWN: Final = MemberState(up=False, paused=False)
_UNDOES: Final[frozenset[LeverName]] = frozenset({"start", "resume"})
"""These levers are harmless if they act after their caller has died, so they need not be recorded first."""


def register(
    folder: Path,
    description: EnvironmentDescription,
    *,
    environment_id: str,
    marker: str,
    given: Mapping[str, str],
    may_run: Allowed,
) -> EnvironmentState:
    """Save and return the state of an attached environment, which also grants permission to run its commands later.

    Raises CannotRun if a command was not allowed, or a secret or program is missing.
    """
    permission.refuse(use for use in permission.commands_of(description) if use.argv not in may_run)
    Secrets.of(description).refuse_missing()
    state = EnvironmentState(
        id=environment_id,
        marker=marker,
        owner=os.getuid(),
        boot=boot_id(),
        data="",
        description=anchored(with_variables(description, given)),
        members=resolve_attached(description, given=given),
    )
    if missing := missing_programs(state):
        raise CannotRun(f"environment {environment_id} cannot be used from this machine: {'; '.join(missing)}", hint=_INSTALL)
    save_state(folder, state)
    return state


def missing_programs(state: EnvironmentState) -> tuple[str, ...]:
    """Return a message for each program that the environment's commands need and this machine lacks."""
    missing: dict[str, str] = {}
    for use in permission.commands_of(state.description):
        for spec in state.members:
            name = render(use.argv[0], spec.values)
            if find_program(name, path=spec.env.get("PATH", os.defpath), folder=_folder_of(state.description)) is None:
                missing.setdefault(name, f"there is no executable {name!r} (for {use.where})")
    return tuple(missing.values())


def _folder_of(description: EnvironmentDescription) -> Path:
    """Return the directory of the environment file, in which its commands run."""
    return Path(description.path).parent


class AttachedEnvironment:
    """An ``Environment`` that is controlled and observed through user-configured commands.

    ``folder`` is its state directory.
    """

    def __init__(self, state: EnvironmentState, folder: Path) -> None:
        if state.description.observe is None:
            raise EnvironmentProblem(f"environment {state.id} in {folder} does not define how to observe its members")
        self.state = state
        self.marker = state.marker
        self.data_folder = ""
        self.secrets = Secrets.of(state.description)
        self._folder = folder
        self._description = state.description
        self._observe: Observe = state.description.observe
        self._specs: dict[str, MemberSpec] = {spec.name: spec for spec in state.members}
        self._may_run = permission.allowed(permission.commands_of(state.description))
        self._in_doubt: set[str] = set()
        self._words: dict[str, str] = {}
        self._running_since: dict[str, int] = {}
        self._started_after: dict[str, int] = {}
        self._client = member_client(state.description.tls, _folder_of(state.description))
        self._acts = MemberActs(folder, state.description, dict, self)

    @property
    def same_boot(self) -> bool:
        """Always true, because rebooting this machine does not affect attached members."""
        return True

    def allow(self, more: Allowed) -> None:
        """Add commands, such as those of scenarios, to the allowlist."""
        self._may_run |= more

    def doubt(self, members: Collection[str]) -> None:
        """Mark members whose last action is unconfirmed, so that the next undo command runs whatever their state.

        A member that appears healthy may still have a pending kill, which only the undo can cancel.
        """
        self._in_doubt.update(members)

    def capabilities(self) -> Capabilities:
        return capabilities_of(self._description)

    async def deploy(self) -> tuple[MemberUp, ...]:
        raise EnvironmentProblem(f"environment {self.state.id} is attached, so it cannot be deployed")

    async def teardown(self) -> tuple[str, ...]:
        """Kill our own commands that are still running. The members were not started by this tool, and are left alone."""
        return await self.quiesce()

    async def quiesce(self) -> tuple[str, ...]:
        return await end_left_commands(self._folder)

    async def close(self) -> None:
        await self._client.aclose()

    def client(self) -> httpx2.AsyncClient:
        return self._client

    def scrape_targets(self) -> dict[str, str]:
        return {name: spec.metrics for name, spec in self._specs.items() if spec.metrics}

    async def members(self) -> tuple[MemberUp, ...]:
        seen = await self.observe()
        return tuple(
            MemberUp(
                name=name,
                pid=0,
                binary="",
                binary_digest=seen[name].binary_digest,
                configuration_digest=seen[name].configuration_digest,
                metrics=spec.metrics,
            )
            for name, spec in self._specs.items()
        )

    async def holders(self, role: str) -> frozenset[str]:
        return await role_holders(role, self._description, ask=self.check, timeout_of=self._role_timeout)

    def _role_timeout(self, check: Check) -> Duration:
        return self._description.lever_timeout if isinstance(check, CommandCheck) else _ROLE_TIMEOUT

    async def check(self, member: str, check: Check, timeout: Duration) -> CheckResult:  # noqa: ASYNC109  # part of the check
        spec = self._spec(member)
        if isinstance(check, CommandCheck):
            return await self._check_command(spec, check, timeout)
        return await run_secretly(
            check, values=spec.values, secrets=self.secrets, may_run=NOTHING, client=self._client, timeout=timeout
        )

    async def _check_command(self, spec: MemberSpec, check: CommandCheck, within: Duration) -> CheckResult:
        """Run a command check in the same way as a lever, with the environment variables needed to reach the members."""
        try:
            ended = await self._run(spec, check.argv, what=f"the check {check.argv[0]!r} of {spec.name}", within=within)
        except (EnvironmentProblem, CannotRun) as error:
            return CheckResult(False, error.message)
        return command_result(check.argv[0], ended.status, ended.tail)

    async def pull(self, call: LeverCall) -> None:
        spec = self._spec(call.member)
        match call:
            case Kill() | Stop():
                before = await self._state_of(spec)
                await self._do(spec, call)
                await self._until_gone(spec, before)
            case Pause():
                await self._do(spec, call)
            case Resume():
                if spec.name in self._in_doubt or not await self._known_not_paused(spec):
                    await self._do(spec, call)
                    await self._until_running(spec)
            case Start():
                self._running_since.pop(spec.name, None)
                self._started_after[spec.name] = SystemClock().monotonic_ns()
                if spec.name in self._in_doubt or not (await self._state_of(spec)).up:
                    await self._do(spec, call)
                await self._until_ready(spec)
            case Leave() | Join():
                raise EnvironmentProblem(
                    f"{spec.name} is attached, so the tool does not know how it joins or leaves its cluster"
                )
            case Impose(condition=NamedLever()) | Lift(condition="named-lever") if self._description.named_levers:
                await self._acts.change(call, spec)
            case Impose() | Lift() | Shape() | Unshape():
                raise EnvironmentProblem(
                    f"{lever_name(call)} is not possible on {spec.name}, because it is attached and was not started by this "
                    "tool"
                )

    def started_after(self, member: str) -> int | None:
        return self._started_after.get(member)

    def running_since(self, member: str) -> int | None:
        return self._running_since.get(member)

    async def _known_not_paused(self, spec: MemberSpec) -> bool:
        """Return whether a member is known not to be paused.

        Returns False if that cannot be determined: resuming a running member is harmless, but leaving one frozen is not.
        """
        try:
            return not (await self._state_of(spec)).paused
        except EnvironmentProblem:
            return False

    async def _do(self, spec: MemberSpec, call: LeverCall) -> None:
        """Run a lever's command. A failure is ignored if the member is already in the intended state."""
        name = lever_name(call)
        lever = self._description.levers.get(name)
        if lever is None:
            raise EnvironmentProblem(
                f"environment {self._description.name} has no action {name}",
                hint="define the action under `levers` in the environment file",
            )
        what = f"the action {name} of {spec.name}"
        if name not in _UNDOES:
            self._in_doubt.add(spec.name)
        ended = await self._run(
            spec,
            lever.do,
            what=what,
            within=self._description.lever_timeout,
            ledger=Ledger(folder=self._folder, must=name not in _UNDOES),
        )
        self._words[spec.name] = f"{what} ({lever.do[0]!r}) exited with code {ended.status}; {ended.tail}"
        if ended.status != 0 and not _as_wanted(name, await self._state_of(spec)):
            raise EnvironmentProblem(self._words[spec.name])
        if name in _UNDOES:
            self._in_doubt.discard(spec.name)

    async def _until_gone(self, spec: MemberSpec, before: MemberState) -> None:
        """Wait until a killed or stopped member is down or replaced, for at most the lever timeout.

        A timeout is not an error here, because the run decides whether the fault took effect.
        """
        clock = SystemClock()
        until = clock.monotonic_ns() + self._description.lever_timeout.ns
        while clock.monotonic_ns() < until:
            now = await self._state_of(spec)
            if not now.up or now.identity != before.identity:
                self._in_doubt.discard(spec.name)
                return
            await asyncio.sleep(_LOOK_EVERY_S)

    async def _until_running(self, spec: MemberSpec) -> None:
        """Wait until a member is no longer paused. Raises EnvironmentProblem on timeout.

        Otherwise, a resume command that succeeds without effect would leave the member frozen unnoticed.
        """
        clock = SystemClock()
        until = clock.monotonic_ns() + self._description.lever_timeout.ns
        while (await self._state_of(spec)).paused:
            if clock.monotonic_ns() >= until:
                raise EnvironmentProblem(f"{spec.name} is still paused; {self._words[spec.name]}")
            await asyncio.sleep(_LOOK_EVERY_S)

    async def _until_ready(self, spec: MemberSpec) -> None:
        ready = self._description.ready
        within = ready.within if ready is not None else self._description.lever_timeout
        last = "it is not up" + (f"; {self._words[spec.name]}" if spec.name in self._words else "")
        try:
            async with asyncio.timeout(within.seconds):
                while True:
                    if (await self._state_of(spec)).up:
                        self._running_since.setdefault(spec.name, SystemClock().monotonic_ns())
                        result = CheckResult(True) if ready is None else await self.check(spec.name, ready.check, _ROLE_TIMEOUT)
                        if result.ok:
                            return
                        last = result.detail
                    await asyncio.sleep(_LOOK_EVERY_S)
        except TimeoutError:
            raise EnvironmentProblem(f"member {spec.name} was not ready within {within}: {last}") from None
        except asyncio.CancelledError as error:
            error.add_note(f"member {spec.name} was not ready: {last}")
            raise

    async def observe(self) -> dict[str, MemberState]:
        states = await asyncio.gather(*map(self._state_of, self._specs.values()))
        pulled = [
            await self._acts.seen(spec, frozen=state.paused) for spec, state in zip(self._specs.values(), states, strict=True)
        ]
        seen = (structs.replace(state, conditions=under) for state, under in zip(states, pulled, strict=True))
        return dict(zip(self._specs, seen, strict=True))

    async def observe_each(self) -> dict[str, MemberState | EnvironmentProblem]:
        async def one(spec: MemberSpec) -> MemberState | EnvironmentProblem:
            try:
                return await self._state_of(spec)
            except EnvironmentProblem as error:
                return error

        return dict(zip(self._specs, await asyncio.gather(*map(one, self._specs.values())), strict=True))

    async def _state_of(self, spec: MemberSpec) -> MemberState:
        """Determine a member's state with the configured observations.

        The paused check comes first, because a paused member is up but may not respond to the up check.
        """
        paused = self._observe.paused is not None and await self._sees(spec, "paused", self._observe.paused)
        if not paused and not await self._sees(spec, "up", self._observe.up):
            return _DOWN
        identity, binary, configuration = await asyncio.gather(
            self._asked(spec, "identity", self._observe.identity),
            self._asked(spec, "binary", self._observe.binary),
            self._asked(spec, "configuration", self._observe.configuration),
        )
        return MemberState(up=True, paused=paused, identity=identity, binary_digest=binary, configuration_digest=configuration)

    async def _sees(self, spec: MemberSpec, what: str, sighting: AnsweredCheck) -> bool:
        """Return whether a member is up or paused, as ``flag`` selects. Raises EnvironmentProblem if that is undetermined."""
        if not isinstance(sighting.check, CommandCheck):
            return (await self.check(spec.name, sighting.check, _ROLE_TIMEOUT)).ok
        told = f"whether {spec.name} is {what}"
        ended = await self._observed(spec, sighting.check.argv, told)
        if sighting.prints is not None and ended.status == 0:
            return ended.first_line == sighting.prints
        if sighting.prints is None and ended.status in {0, _NO}:
            return ended.status == 0
        raise EnvironmentProblem(
            f"cannot determine {told}: {sighting.check.argv[0]!r} exited with code {ended.status}; {ended.tail}"
        )

    async def _asked(self, spec: MemberSpec, what: str, argv: tuple[str, ...]) -> str:
        """Return the first output line of the command that reports a member's identity, binary or configuration.

        Returns an empty string if no command is configured. Raises EnvironmentProblem if it fails.
        """
        if not argv:
            return ""
        ended = await self._observed(spec, argv, f"the {what} of {spec.name}")
        if ended.status != 0:
            raise EnvironmentProblem(
                f"cannot determine the {what} of {spec.name}: {argv[0]!r} exited with code {ended.status}; {ended.tail}"
            )
        return ended.first_line

    async def _observed(self, spec: MemberSpec, argv: tuple[str, ...], told: str) -> Ended:
        """Run an observation command for a member. ``question`` describes it in error messages."""
        return await self._run(spec, argv, what=f"the command that determines {told}", within=self._description.lever_timeout)

    async def _run(
        self, spec: MemberSpec, argv: tuple[str, ...], *, what: str, within: Duration, ledger: Ledger | None = None
    ) -> Ended:
        """Run an allowed command for a member, with the environment variables that the environment file gives it."""
        runner = Runner.beside(self._description.path, secrets=self.secrets, may_run=self._may_run)
        env = {name: self.secrets.reveal(text) for name, text in spec.env.items()}
        return await runner.run(argv, what=what, values=spec.values, env=env, within=within, ledger=ledger)

    async def operate(self, member: str, argv: tuple[str, ...], *, what: str, within: Duration, undoes: bool) -> Ended:
        ledger = Ledger(folder=self._folder, must=not undoes)
        return await self._run(self._spec(member), argv, what=what, within=within, ledger=ledger)

    def _spec(self, member: str) -> MemberSpec:
        spec = self._specs.get(member)
        if spec is None:
            raise EnvironmentProblem(f"there is no member {member!r} in environment {self._description.name}")
        return spec


def _as_wanted(lever: LeverName, now: MemberState) -> bool:
    """Return whether a member is already in the state that a lever would put it in."""
    match lever:
        case "kill" | "stop":
            return not now.up
        case "start":
            return now.up and not now.paused
        case "pause":
            return now.paused
        case "resume":
            return now.up and not now.paused
        case _:
            return False
