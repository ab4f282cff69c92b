"""An environment that is already running (containers, pods, machines), controlled and observed by user commands.

Nothing is deployed or torn down. Its state is saved like that of a persistent environment, so the watchdog or ``recover`` can
revert faults from another process, even after a reboot. A lever's report of success is not trusted: only observation counts. A
failed observation is an error, never a member state.
"""

import asyncio
import os
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Final

import httpx2
from msgspec import structs

from meshkit_chaos.base.clock import SystemClock, boot_id
from meshkit_chaos.base.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.environments.actions.dispatch import MemberActions
from meshkit_chaos.environments.commands import allowlist
from meshkit_chaos.environments.commands.allowlist import NO_COMMANDS, Allowlist
from meshkit_chaos.environments.commands.member import CommandRunner
from meshkit_chaos.environments.commands.subprocess import CommandResult, Ledger, find_program, kill_orphaned_commands
from meshkit_chaos.environments.kinds.attached.specs import resolve_attached
from meshkit_chaos.environments.members.checks import command_result, role_holders, run_redacted_check
from meshkit_chaos.environments.network.http_clients import member_client
from meshkit_chaos.environments.network.vantage_point import HOST_LOCATION
from meshkit_chaos.environments.protocol import WorkloadClient
from meshkit_chaos.environments.secrets.resolution import Secrets, keyed_digest, with_absolute_paths
from meshkit_chaos.environments.state import EnvironmentState, MemberSpec, save_state
from meshkit_chaos.environments.templates import render, with_variables
from meshkit_chaos.environments.workload_clients.access import ClientAccess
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
from meshkit_chaos.faults.actions import EndRollout, RollOut, SelectVersion
from meshkit_chaos.plan import Capabilities, capabilities_of
from meshkit_chaos.scenario.environment.model import EnvironmentDescription, ObserveSettings, StateCheck
from meshkit_chaos.slo import Check, CheckResult, CommandCheck, Duration
from meshkit_chaos.slo.workload import Workload
from meshkit_chaos.verdict.journal.events import MemberUp
lazy from meshkit_chaos.environments.workload_clients.clients import open_client  # not in watchdogs

_ROLE_TIMEOUT: Final = Duration(2 * 10**9)
_POLL_INTERVAL_S: Final = 0.05
_EXIT_CODE_NO: Final = 1
_INSTALL_HINT: Final = "install the program, or give its path; a path that contains '/' is relative to the environment file"
_DOWN: Final = MemberState(up=False, paused=False)
_UNDO_LEVERS: Final[frozenset[LeverName]] = frozenset({"start", "resume"})
"""These levers are harmless if they act after their caller has died, so they need not be recorded first."""


def register(
    folder: Path,
    description: EnvironmentDescription,
    *,
    environment_id: str,
    marker: str,
    overrides: Mapping[str, str],
    may_run: Allowlist,
) -> EnvironmentState:
    """Save and return the state of an attached (already running) environment, so that runs can use it.

    The saved state also grants permission to run the environment's commands later. Raises CannotRun if a command was not
    allowed, or a secret or program is missing.
    """
    allowlist.reject_commands(use for use in allowlist.environment_commands(description) if use.argv not in may_run)
    Secrets.from_description(description).require_all()
    state = EnvironmentState(
        id=environment_id,
        marker=marker,
        owner=os.getuid(),
        boot=boot_id(),
        data="",
        description=with_absolute_paths(with_variables(description, overrides)),
        members=resolve_attached(description, overrides=overrides),
    )
    if missing := missing_programs(state):
        raise CannotRun(
            f"environment {environment_id} cannot be used from this machine: {'; '.join(missing)}", hint=_INSTALL_HINT
        )
    save_state(folder, state)
    return state


def missing_programs(state: EnvironmentState) -> tuple[str, ...]:
    """Return a message for each program that the environment's commands need and this machine lacks."""
    missing: dict[str, str] = {}
    for use in allowlist.environment_commands(state.description):
        for spec in state.members:
            name = render(use.argv[0], spec.values)
            if find_program(name, path=spec.env.get("PATH", os.defpath), folder=_working_directory(state.description)) is None:
                missing.setdefault(name, f"there is no executable {name!r} (for {use.where})")
    return tuple(missing.values())


def _working_directory(description: EnvironmentDescription) -> Path:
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
        self.secrets = Secrets.from_description(state.description)
        self._folder = folder
        self._description = state.description
        self._observe: ObserveSettings = state.description.observe
        self._specs: dict[str, MemberSpec] = {spec.name: spec for spec in state.members}
        self._may_run = allowlist.build_allowlist(allowlist.environment_commands(state.description))
        self._unconfirmed: set[str] = set()
        self._last_output: dict[str, str] = {}
        self._running_since: dict[str, int] = {}
        self._started_after: dict[str, int] = {}
        self._client = member_client(state.description.tls, _working_directory(state.description))
        self._actions = MemberActions(folder, state.description, dict, self)

    @property
    def same_boot(self) -> bool:
        """Whether the saved state is unaffected by a reboot. Always true, because this tool did not start the members."""
        return True

    def allow(self, commands: Allowlist) -> None:
        """Add commands, such as the probes of scenarios, to the commands that this environment is allowed to run."""
        self._may_run |= commands

    def doubt(self, members: Collection[str]) -> None:
        """Flag members whose last action has an unknown outcome, so that the next start or resume command always runs.

        A member that appears healthy may still have a pending kill, which only that command can cancel.
        """
        self._unconfirmed.update(members)

    def capabilities(self) -> Capabilities:
        return capabilities_of(self._description)

    async def deploy(self) -> tuple[MemberUp, ...]:
        raise EnvironmentProblem(f"environment {self.state.id} is attached, so it cannot be deployed")

    async def teardown(self) -> tuple[str, ...]:
        """Kill our own commands that are still running. The members were not started by this tool, and are left alone."""
        return await self.quiesce()

    async def quiesce(self) -> tuple[str, ...]:
        """Kill the commands that a dead runner left running, and return a message for each that could not be stopped."""
        return await kill_orphaned_commands(self._folder)

    async def close(self) -> None:
        await self._client.aclose()

    def client(self) -> httpx2.AsyncClient:
        return self._client

    def scrape_targets(self) -> dict[str, str]:
        return {name: spec.metrics for name, spec in self._specs.items() if spec.metrics}

    async def members(self) -> tuple[MemberUp, ...]:
        states = await self.observe()
        return tuple(
            MemberUp(
                name=name,
                pid=0,
                binary="",
                binary_digest=states[name].binary_digest,
                configuration_digest=states[name].configuration_digest,
                metrics=spec.metrics,
            )
            for name, spec in self._specs.items()
        )

    async def holders(self, role: str) -> frozenset[str]:
        """Return the members that currently have a role, such as leader."""
        return await role_holders(role, self._description, check_member=self.check, timeout_of=self._role_timeout)

    def _role_timeout(self, check: Check) -> Duration:
        return self._description.lever_timeout if isinstance(check, CommandCheck) else _ROLE_TIMEOUT

    async def check(self, member: str, check: Check, timeout: Duration) -> CheckResult:  # noqa: ASYNC109  # part of the check
        spec = self._spec(member)
        if isinstance(check, CommandCheck):
            return await self._check_command(spec, check, timeout)
        return await run_redacted_check(
            check, values=spec.values, secrets=self.secrets, may_run=NO_COMMANDS, client=self._client, timeout=timeout
        )

    def open_workload_client(self, workload: Workload) -> WorkloadClient:
        """Return a client that reaches the members from this machine."""
        access = ClientAccess(
            values={name: spec.values for name, spec in self._specs.items()},
            location=lambda _: HOST_LOCATION,
            http=self._client,
            tls=(self._description.tls, Path(self._description.path).parent),
            secrets=self.secrets,
            may_run=self._may_run,
            folder=_working_directory(self._description),
            env={name: self.secrets.reveal(text) for name, text in self.state.members[0].env.items()},
            ledger=Ledger(folder=self._folder, required=True),
        )
        return open_client(workload, access)

    async def _check_command(self, spec: MemberSpec, check: CommandCheck, within: Duration) -> CheckResult:
        """Run a command check against a member, with the environment variables needed to reach the members.

        An error in running the command is returned as a failed check.
        """
        try:
            result = await self._run(spec, check.argv, what=f"the check {check.argv[0]!r} of {spec.name}", within=within)
        except (EnvironmentProblem, CannotRun) as error:
            return CheckResult(False, error.message)
        return command_result(check.argv[0], result.status, result.tail)

    async def pull(self, call: LeverCall) -> None:
        """Run an action, such as kill, pause or start, on a member by means of the user-configured command."""
        spec = self._spec(call.member)
        match call:
            case Kill() | Stop():
                before = await self._observe_member(spec)
                await self._run_lever(spec, call)
                await self._wait_until_gone(spec, before)
            case Pause():
                await self._run_lever(spec, call)
            case Resume():
                if spec.name in self._unconfirmed or not await self._known_not_paused(spec):
                    await self._run_lever(spec, call)
                    await self._wait_until_resumed(spec)
            case Start():
                self._running_since.pop(spec.name, None)
                self._started_after[spec.name] = SystemClock().monotonic_ns()
                if spec.name in self._unconfirmed or not (await self._observe_member(spec)).up:
                    await self._run_lever(spec, call)
                await self._wait_until_ready(spec)
            case Leave() | Join():
                raise EnvironmentProblem(
                    f"{spec.name} is attached, so the tool does not know how it joins or leaves its cluster"
                )
            case Impose(condition=NamedLever()) | Lift(condition="named-lever") if self._description.named_levers:
                await self._actions.change(call, spec)
            case Impose() | Lift() | Shape() | Unshape() | SelectVersion() | RollOut() | EndRollout():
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
            return not (await self._observe_member(spec)).paused
        except EnvironmentProblem:
            return False

    async def _run_lever(self, spec: MemberSpec, call: LeverCall) -> None:
        """Run the user's command for an action, such as kill or start, on a member.

        A failure is ignored if the member is already in the intended state.
        """
        name = lever_name(call)
        lever = self._description.levers.get(name)
        if lever is None:
            raise EnvironmentProblem(
                f"environment {self._description.name} has no action {name}",
                hint="define the action under `levers` in the environment file",
            )
        what = f"the action {name} of {spec.name}"
        if name not in _UNDO_LEVERS:
            self._unconfirmed.add(spec.name)
        result = await self._run(
            spec,
            lever.do,
            what=what,
            within=self._description.lever_timeout,
            ledger=Ledger(folder=self._folder, required=name not in _UNDO_LEVERS),
        )
        self._last_output[spec.name] = f"{what} ({lever.do[0]!r}) exited with code {result.status}; {result.tail}"
        if result.status != 0 and not _is_in_target_state(name, await self._observe_member(spec)):
            raise EnvironmentProblem(self._last_output[spec.name])
        if name in _UNDO_LEVERS:
            self._unconfirmed.discard(spec.name)

    async def _wait_until_gone(self, spec: MemberSpec, before: MemberState) -> None:
        """Wait until a killed or stopped member is down or replaced, for at most the environment's ``lever_timeout``.

        ``before`` is the member's state before the action. A timeout is not an error here, because the run decides whether the
        fault took effect.
        """
        clock = SystemClock()
        deadline = clock.monotonic_ns() + self._description.lever_timeout.ns
        while clock.monotonic_ns() < deadline:
            current = await self._observe_member(spec)
            if not current.up or current.identity != before.identity:
                self._unconfirmed.discard(spec.name)
                return
            await asyncio.sleep(_POLL_INTERVAL_S)

    async def _wait_until_resumed(self, spec: MemberSpec) -> None:
        """Wait until a member is no longer paused. Raises EnvironmentProblem on timeout.

        Otherwise, a resume command that succeeds without effect would leave the member frozen unnoticed.
        """
        clock = SystemClock()
        deadline = clock.monotonic_ns() + self._description.lever_timeout.ns
        while (await self._observe_member(spec)).paused:
            if clock.monotonic_ns() >= deadline:
                raise EnvironmentProblem(f"{spec.name} is still paused; {self._last_output[spec.name]}")
            await asyncio.sleep(_POLL_INTERVAL_S)

    async def _wait_until_ready(self, spec: MemberSpec) -> None:
        ready = self._description.ready
        within = ready.within if ready is not None else self._description.lever_timeout
        last = "it is not up" + (f"; {self._last_output[spec.name]}" if spec.name in self._last_output else "")
        try:
            async with asyncio.timeout(within.seconds):
                while True:
                    if (await self._observe_member(spec)).up:
                        self._running_since.setdefault(spec.name, SystemClock().monotonic_ns())
                        result = CheckResult(True) if ready is None else await self.check(spec.name, ready.check, _ROLE_TIMEOUT)
                        if result.ok:
                            return
                        last = result.detail
                    await asyncio.sleep(_POLL_INTERVAL_S)
        except TimeoutError:
            raise EnvironmentProblem(f"member {spec.name} was not ready within {within}: {last}") from None
        except asyncio.CancelledError as error:
            error.add_note(f"member {spec.name} was not ready: {last}")
            raise

    async def observe(self) -> dict[str, MemberState]:
        states = await asyncio.gather(*map(self._observe_member, self._specs.values()))
        readings = [
            await self._actions.seen(spec, frozen=state.paused)
            for spec, state in zip(self._specs.values(), states, strict=True)
        ]
        seen = (structs.replace(state, conditions=conditions) for state, conditions in zip(states, readings, strict=True))
        return dict(zip(self._specs, seen, strict=True))

    async def observe_each(self) -> dict[str, MemberState | EnvironmentProblem]:
        async def observe_member(spec: MemberSpec) -> MemberState | EnvironmentProblem:
            try:
                return await self._observe_member(spec)
            except EnvironmentProblem as error:
                return error

        return dict(zip(self._specs, await asyncio.gather(*map(observe_member, self._specs.values())), strict=True))

    async def _observe_member(self, spec: MemberSpec) -> MemberState:
        """Determine whether a member is up or paused, and its identity and digests, with the user-configured checks.

        The paused check comes first, because a paused member is up but may not respond to the up check.
        """
        paused = self._observe.paused is not None and await self._observe_flag(spec, "paused", self._observe.paused)
        if not paused and not await self._observe_flag(spec, "up", self._observe.up):
            return _DOWN
        identity, binary, configuration = await asyncio.gather(
            self._observe_value(spec, "identity", self._observe.identity),
            self._observe_value(spec, "binary", self._observe.binary),
            self._observe_value(spec, "configuration", self._observe.configuration),
        )
        return MemberState(up=True, paused=paused, identity=identity, binary_digest=binary, configuration_digest=configuration)

    async def _observe_flag(self, spec: MemberSpec, flag: str, observation: StateCheck) -> bool:
        """Return whether a member is up or paused, as ``flag`` selects. Raises EnvironmentProblem if that is undetermined."""
        if not isinstance(observation.check, CommandCheck):
            return (await self.check(spec.name, observation.check, _ROLE_TIMEOUT)).ok
        question = f"whether {spec.name} is {flag}"
        result = await self._run_observation(spec, observation.check.argv, question)
        if observation.prints is not None and result.status == 0:
            return result.first_line == observation.prints
        if observation.prints is None and result.status in {0, _EXIT_CODE_NO}:
            return result.status == 0
        raise EnvironmentProblem(
            f"cannot determine {question}: {observation.check.argv[0]!r} exited with code {result.status}; {result.tail}"
        )

    async def _observe_value(self, spec: MemberSpec, what: str, argv: tuple[str, ...]) -> str:
        """Return the first output line of the command that reports a member's identity, binary or configuration.

        Returns an empty string if no command is configured. Raises EnvironmentProblem if it fails.
        """
        if not argv:
            return ""
        result = await self._run_observation(spec, argv, f"the {what} of {spec.name}")
        if result.status != 0:
            raise EnvironmentProblem(
                f"cannot determine the {what} of {spec.name}: {argv[0]!r} exited with code {result.status}; {result.tail}"
            )
        masked = self.secrets.redactor.text(result.first_line)
        # Two lines must not become equal by masking, or a changed member would count as restored.
        return masked if masked == result.first_line else f"{masked} {keyed_digest(self._folder, result.first_line)}"

    async def _run_observation(self, spec: MemberSpec, argv: tuple[str, ...], question: str) -> CommandResult:
        """Run a user-configured command that reports part of a member's state. ``question`` describes it in errors."""
        return await self._run(
            spec, argv, what=f"the command that determines {question}", within=self._description.lever_timeout
        )

    async def _run(
        self, spec: MemberSpec, argv: tuple[str, ...], *, what: str, within: Duration, ledger: Ledger | None = None
    ) -> CommandResult:
        """Run an allowed command for a member, with the environment variables that the environment file gives it."""
        runner = CommandRunner.beside(self._description.path, secrets=self.secrets, may_run=self._may_run)
        env = {name: self.secrets.reveal(text) for name, text in spec.env.items()}
        return await runner.run(argv, what=what, values=spec.values, env=env, within=within, ledger=ledger)

    async def run_member_command(
        self, member: str, argv: tuple[str, ...], *, what: str, within: Duration, undoes: bool
    ) -> CommandResult:
        ledger = Ledger(folder=self._folder, required=not undoes)
        return await self._run(self._spec(member), argv, what=what, within=within, ledger=ledger)

    def _spec(self, member: str) -> MemberSpec:
        spec = self._specs.get(member)
        if spec is None:
            raise EnvironmentProblem(f"there is no member {member!r} in environment {self._description.name}")
        return spec


def _is_in_target_state(lever: LeverName, state: MemberState) -> bool:
    """Return whether a member is already in the state that an action (kill, stop, start, pause, resume) leads to."""
    match lever:
        case "kill" | "stop":
            return not state.up
        case "start":
            return state.up and not state.paused
        case "pause":
            return state.paused
        case "resume":
            return state.up and not state.paused
        case _:
            return False
