"""An environment whose members are local processes, which are killed, paused and resumed with signals.

On loopback this needs no privileges. With an isolated network (``network:``), traffic between members can also be shaped, and
each member is observed from inside its own network namespace.

Every spawned process has the environment's marker, so the watchdog and ``recover`` can find it without a record.
"""

from __future__ import annotations

import asyncio
import signal
import tempfile
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Final

import httpx2
from msgspec import structs

from meshkit_chaos.clock import boot_id
from meshkit_chaos.environments import permission
from meshkit_chaos.environments.commands import Ended, Ledger, end_left_commands
from meshkit_chaos.environments.draining import drain
from meshkit_chaos.environments.kinds.process.asking import Asking
from meshkit_chaos.environments.kinds.process.certificates import issue_certificates, with_certificates
from meshkit_chaos.environments.kinds.process.coming_up import StartSteps, come_up
from meshkit_chaos.environments.kinds.process.conditions import MemberConditions
from meshkit_chaos.environments.kinds.process.conditions.in_force import SIGNAL_PATIENCE_S
from meshkit_chaos.environments.kinds.process.data_folder import make_data, remove_data, renew_member_folder
from meshkit_chaos.environments.kinds.process.links_in_force import links_in_force
from meshkit_chaos.environments.kinds.process.member_processes import MemberProcesses
from meshkit_chaos.environments.kinds.process.own_binaries import placed, refuse_other_binaries
from meshkit_chaos.environments.kinds.process.readiness import NO_TIME, until_done, until_ready, until_seen
from meshkit_chaos.environments.kinds.process.spawning import log_tail, marks, spawn, state_of, up_of
from meshkit_chaos.environments.kinds.process.users import other_account
from meshkit_chaos.environments.membership import Roster
from meshkit_chaos.environments.permission import NOTHING, Allowed
from meshkit_chaos.environments.processes import DATA_PREFIX, log_name
from meshkit_chaos.environments.role_holders import role_holders
from meshkit_chaos.environments.secrets import Secrets
from meshkit_chaos.environments.state import EnvironmentState, MemberSpec, owned_state, ports_of, save_state
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import (
    SWITCH,
    Impose,
    Join,
    Kill,
    Leave,
    LeverCall,
    Lift,
    MemberState,
    Pause,
    Resume,
    Shape,
    Start,
    Stop,
    Unshape,
)
from meshkit_chaos.journal.events import MemberUp
from meshkit_chaos.network.lab import Lab, Streams
from meshkit_chaos.plan import Capabilities, capabilities_of
from meshkit_chaos.scenario.environment import EnvironmentDescription, Ready
from meshkit_chaos.scenario.filling import usual
from meshkit_chaos.slo import Check, CheckResult, Duration

_ROLE_TIMEOUT: Final = Duration(500 * 10**6)
_STAYS_S: Final = 0.25


class ProcessEnvironment:
    """An environment of local processes. Use ``prepare`` for a new one, and ``load`` for one that was deployed."""

    def __init__(self, *, marker: str, data: str, description: EnvironmentDescription, may_run: Allowed = NOTHING) -> None:
        self.marker = marker
        self.secrets = Secrets.of(description)
        self.data_folder = data
        self._description = description
        self._state: EnvironmentState | None = None
        self._resolve: Callable[[], EnvironmentState] | None = None
        self._folder: Path | None = None
        self._specs: dict[str, MemberSpec] = {}
        self._lasting: dict[str, MemberSpec] = {}
        self._processes = MemberProcesses(marker=marker, data=data, secrets=self.secrets)
        self._launches = self._processes.launches
        self._conditions = MemberConditions(Path(data), marker, description, self._processes.running, hands=self)
        self._lab: Lab | None = None
        self._asking = Asking(description, Path(data), marker=marker, secrets=self.secrets, may_run=may_run)

    @classmethod
    def planned(
        cls,
        folder: Path,
        description: EnvironmentDescription,
        *,
        environment_id: str,
        marker: str,
        given: Mapping[str, str],
        may_run: Allowed = NOTHING,
    ) -> ProcessEnvironment:
        """Create an environment that is not deployed yet. Nothing is resolved, written or started before ``deploy``.

        ``overrides`` holds the ``--var`` values, and ``may_run`` the commands that the user allowed.
        """
        data = str(Path(tempfile.gettempdir()) / f"{DATA_PREFIX}{marker}")
        environment = cls(marker=marker, data=data, description=description, may_run=may_run)

        def resolve() -> EnvironmentState:
            from meshkit_chaos.environments.kinds.process.resolving import resolve_state  # noqa: PLC0415  # the watchdog never needs it

            state = resolve_state(description, environment_id=environment_id, marker=marker, given=given, data=data)
            save_state(folder, state)
            return state

        environment._resolve = resolve
        environment._folder = folder
        return environment

    @classmethod
    def load(cls, folder: Path) -> ProcessEnvironment | None:
        """Open the environment whose state is in ``folder``, or return None if none was deployed. Raises EnvironmentProblem."""
        state = owned_state(folder)
        return cls.of(state) if state is not None else None

    @classmethod
    def of(cls, state: EnvironmentState) -> ProcessEnvironment:
        """Reopen a deployed environment from its state. Its own commands are allowed, as they were at deployment."""
        environment = cls(
            marker=state.marker,
            data=state.data,
            description=state.description,
            may_run=permission.allowed(permission.commands_of(state.description)),
        )
        environment._adopt(state)
        return environment

    def _adopt(self, state: EnvironmentState) -> None:
        """Store the deployment's state, and derive the member specs and the isolated network from it."""
        self._state = state
        self._specs = self._processes.specs = {spec.name: spec for spec in state.members}
        self._lasting = {name: spec for name, spec in self._specs.items() if not spec.once}
        if state.description.network is not None:
            self._lab = Lab(
                Path(state.data),
                {spec.name: spec.values["member.host"] for spec in state.members},
                {spec.name: ports_of(spec) for spec in state.members},
            )
            self._asking.lab = self._lab

    @property
    def state(self) -> EnvironmentState:
        """The state of the deployment. Raises EnvironmentProblem if nothing was deployed."""
        if self._state is None:
            raise EnvironmentProblem(f"environment {self._description.name} was not deployed")
        return self._state

    @property
    def same_boot(self) -> bool:
        """Whether the machine has not rebooted since the members were started."""
        return self.state.boot == boot_id()

    def capabilities(self) -> Capabilities:
        return capabilities_of(self._description)

    async def deploy(self) -> tuple[MemberUp, ...]:
        if self._resolve is not None:
            self._adopt(self._resolve())
        make_data(Path(self.data_folder), self.marker)
        self._processes.shared_memory.note_existing()
        await asyncio.to_thread(issue_certificates, self._description, Path(self.data_folder), self._specs.values())
        self._place_binaries()
        await self._start_network()
        steps = StartSteps(
            start=self._spawn, until_ready=self._until_ready, until_done=self._until_done, ended=self._processes.ended
        )
        await come_up(tuple(self._specs.values()), steps, within=self._time_of_members)
        members = await self._members_that_stay()
        refuse_other_binaries(members)
        return members

    @property
    def _time_of_members(self) -> Duration:
        """The time that members have to become ready."""
        ready = self._description.ready
        return ready.within if ready is not None else usual(Ready.within)

    async def _members_that_stay(self) -> tuple[MemberUp, ...]:
        """Return the members after deployment. Raises EnvironmentProblem if one has already exited.

        Without a readiness check, members must still be running after a short wait.
        """
        if self._description.ready is None:
            await asyncio.sleep(_STAYS_S)
        self._processes.refuse_hidden(self._lasting)
        self._processes.adopt(self._lasting)
        members = await self.members()
        for member in members:
            spec = self._specs[member.name]
            if not member.pid and not spec.client:
                said = f"member {member.name} exited right after it was started"
                raise EnvironmentProblem(said, hint=log_tail(spec, self.secrets.redactor))
        return members

    def _place_binaries(self) -> None:
        """Copy and verify the binaries that members run, and save the verification results in the state."""
        used = {spec.binary for spec in self._specs.values()} - {""}
        if used and self._folder is not None:
            facts = {name: placed(self.state, name) for name in sorted(used)}
            self._adopt(structs.replace(self.state, binaries=facts))
            save_state(self._folder, self.state)

    async def _start_network(self) -> None:
        if self._lab is not None and (network := self._description.network) is not None:
            process, _ = await self._lab.start(network, variables=marks(self.marker, SWITCH))
            self._processes.add(process)

    async def members(self) -> tuple[MemberUp, ...]:
        running = self._processes.running()
        return tuple(
            up_of(spec, running.get(name), self._launches, self.state.binaries) for name, spec in self._lasting.items()
        )

    async def pull(self, call: LeverCall) -> None:
        spec = self._specs.get(call.member)
        if spec is None:
            raise EnvironmentProblem(f"there is no member {call.member!r} in environment {self._description.name}")
        match call:
            case Kill():
                await self._signal(spec, signal.SIGKILL)
            case Stop():
                how = self._description.drain if call.drain and spec.name in self._processes.running() else None
                await drain(spec.name, how, self.check)
                async with self._conditions.yielding(spec, after_s=self._description.stop_within.seconds / 2):
                    await self._processes.stop(spec.name, within=self._description.stop_within)
            case Pause():
                await self._signal(spec, signal.SIGSTOP)
            case Resume():
                await self._processes.signal(spec.name, signal.SIGCONT)
            case Start():
                await self._start(spec)
            case Shape() | Unshape():
                await self._shape(call)
            case Impose() | Lift():
                await self._conditions.change(call, spec)
            case Leave():
                await self._roster(about=spec.name).remove(spec.name)
                await self._forget(spec)
            case Join():
                await self._join(spec)

    async def _join(self, spec: MemberSpec) -> None:
        """Add a member to the cluster and start it.

        Its data is wiped before it is added, so a member that is listed but not running can simply be started.
        """
        roster = self._roster(about=spec.name)
        if not await roster.has(spec.name):
            await self._forget(spec)
            await roster.add(spec.name)
        await self._start(structs.replace(spec, env={**spec.env, **spec.joining}))

    async def _start(self, spec: MemberSpec) -> None:
        """Launch a member unless it is running, and wait until it is ready."""
        if spec.name in self._processes.running():
            await self._until_ready(spec)
            return
        self._processes.refuse_hidden([spec.name])
        await self._spawn(spec)
        try:
            await self._until_ready(spec)
        finally:
            self._processes.adopt([spec.name])
            await self._conditions.started(spec, ready=True)

    async def _signal(self, spec: MemberSpec, number: signal.Signals) -> None:
        """Signal all processes of a member, lifting its throttles if they delay the effect."""
        async with self._conditions.yielding(spec, after_s=SIGNAL_PATIENCE_S):
            await self._processes.signal(spec.name, number)

    async def _forget(self, spec: MemberSpec) -> None:
        """Kill a member and reset its directory to the initial files, keeping only its log."""
        await self._signal(spec, signal.SIGKILL)
        equipped = with_certificates(spec, self._description, Path(self.data_folder))
        files = {name: self.secrets.reveal(text) for name, text in equipped.files.items()}
        account = other_account(spec.user)
        owner = account.owner if account is not None else None
        renew_member_folder(Path(spec.folder), files, keep=log_name(spec.name), owner=owner)

    def _roster(self, *, about: str = "") -> Roster:
        """Return a membership client that queries the running, unpaused members other than ``exclude``."""

        def up() -> tuple[str, ...]:
            running = self._processes.running()
            return tuple(name for name in self._specs if name != about and name in running and not running[name][0].stopped)

        return Roster.of(self._description, self._specs, up=up, secrets=self.secrets, client=self._asking.client)

    async def _shape(self, call: Shape | Unshape) -> None:
        """Apply or lift a network policy. If the switch is gone, so are its policies, and there is nothing to lift."""
        if self._lab is None:
            raise EnvironmentProblem(
                f"environment {self._description.name} has no isolated network, which network faults need",
                hint="add `network: isolated` to the environment file",
            )
        if isinstance(call, Shape) or SWITCH in self._processes.running():
            await self._lab.change(call)

    async def observe(self) -> dict[str, MemberState]:
        """Return the state of every member. A member without processes is down.

        Raises EnvironmentProblem if a member is running but cannot be inspected.
        """
        in_force = await links_in_force(self._lab, lambda: SWITCH in self._processes.running())
        running = self._processes.running()
        self._processes.refuse_hidden(running.keys() ^ self._lasting.keys())
        self._processes.shared_memory.note_new(process.pid for found in running.values() for process in found)
        names = (*self._lasting, *(() if self._lab is None else (SWITCH,)))
        known = {} if self._description.membership is None else await self._roster().membership()
        seen = {
            name: state_of(running.get(name), self._launches, in_force.get(name, {}), known.get(name, "")) for name in names
        }
        looks = await asyncio.gather(
            *(self._conditions.seen(spec, running.get(name, ())) for name, spec in self._lasting.items())
        )
        under = dict(zip(self._lasting, looks, strict=True))
        return {name: structs.replace(state, conditions=under.get(name, {})) for name, state in seen.items()}

    async def observe_each(self) -> dict[str, MemberState | EnvironmentProblem]:
        """Return each member's state or error, without link policies or cluster membership.

        A failure to read either of these does not belong to any one member.
        """
        running = self._processes.running()

        def one(name: str) -> MemberState | EnvironmentProblem:
            try:
                self._processes.refuse_hidden([name] if name not in running else ())
            except EnvironmentProblem as error:
                return error
            return state_of(running.get(name), self._launches, {})

        return {name: one(name) for name in (*self._lasting, *(() if self._lab is None else (SWITCH,)))}

    async def holders(self, role: str) -> frozenset[str]:
        ask = partial(self.check, closely=False)
        return await role_holders(role, self._description, ask=ask, timeout_of=lambda _: _ROLE_TIMEOUT)

    async def check(
        self,
        member: str,
        check: Check,
        timeout: Duration,  # noqa: ASYNC109  # part of the check
        *,
        closely: bool = True,
    ) -> CheckResult:
        """Run a check against a member. If ``verify`` is true, its certificate is verified as a real client would."""
        return await self._asking.ask(member, check, timeout, values=self._specs[member].values, closely=closely)

    async def check_as(self, client: str, member: str, check: Check, timeout: Duration) -> CheckResult:  # noqa: ASYNC109  # as above
        return await self._asking.ask(member, check, timeout, values=self._specs[member].values, place=client)

    async def operate(self, member: str, argv: tuple[str, ...], *, what: str, within: Duration, undoes: bool) -> Ended:
        ledger = Ledger(folder=Path(self.data_folder), must=not undoes)
        return await self._asking.operate(self._specs[member], argv, what=what, within=within, ledger=ledger)

    def allow(self, more: Allowed) -> None:
        self._asking.may_run |= more

    async def quiesce(self) -> tuple[str, ...]:
        """Kill the user-configured commands that a dead runner left running, and describe any that survive.

        Signals take effect when they are sent, so nothing else can still be acting on the members.
        """
        return await end_left_commands(Path(self.data_folder))

    def scrape_targets(self) -> dict[str, str]:
        return {name: spec.metrics for name, spec in self._lasting.items() if spec.metrics}

    def client(self) -> httpx2.AsyncClient:
        return self._asking.client

    async def teardown(self) -> tuple[str, ...]:
        await self._conditions.lift_throttles(self._specs.values())
        ended = (*self._processes.end_all(), *self._conditions.end(self._specs))
        return (*ended, *remove_data(Path(self.data_folder), self.marker))

    async def close(self) -> None:
        await self._asking.close()
        self._processes.let_go()

    async def _spawn(self, spec: MemberSpec) -> None:
        """Launch a member's process and apply its conditions.

        In an isolated network, this waits until the launcher has exec'd the member's program.
        """
        spec = self._conditions.equipped(spec)
        async with self._asking.inside(spec.name).way_in() as way:
            child = spawn(spec, marker=self.marker, secrets=self.secrets, binaries=self.state.binaries, way=way)
            self._processes.add(child, member=spec.name)
        await self._conditions.started(spec, ready=False)

    async def connect(self, host: str, port: int) -> Streams:
        return await self._asking.connect(host, port)

    async def restart(self, member: str) -> None:
        async with self._conditions.yielding(self._specs[member], after_s=self._description.stop_within.seconds / 2):
            await self._processes.end(member, within=self._description.stop_within)
        await self._spawn(self._specs[member])
        await until_seen(lambda: member in self._processes.running() or self._processes.ended(member))

    async def _until_ready(self, spec: MemberSpec, spent: Duration = NO_TIME) -> None:
        """Wait until a member is ready, or merely visible if it has no readiness check.

        ``spent`` is the part of its timeout that has already passed.
        """
        ready = self._description.ready_of(spec.name)
        if ready is not None:
            ended = partial(self._processes.ended, spec.name) if not spec.once else lambda: False
            await until_ready(
                spec, ready, ask=partial(self.check, closely=False), ended=ended, redactor=self.secrets.redactor, spent=spent
            )
        elif not spec.once:
            await until_seen(lambda: spec.name in self._processes.running() or self._processes.ended(spec.name))

    async def _until_done(self, spec: MemberSpec) -> None:
        """Wait until a one-off client exits. Raises EnvironmentProblem if it fails or takes too long."""
        ready = self._description.ready_of(spec.name)
        within = ready.within if ready is not None else self._time_of_members
        await until_done(spec, self._processes.spawned[spec.name], within=within, redactor=self.secrets.redactor)
