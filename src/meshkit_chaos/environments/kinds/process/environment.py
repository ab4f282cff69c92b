"""An environment whose members are local processes, which are killed, paused and resumed with signals.

On loopback this needs no privileges. With an isolated network (``network:``), traffic between members can also be shaped, and
each member is observed from inside its own network namespace.

Every spawned process has the environment's marker, so the watchdog and ``recover`` can find it without a record.
"""

import asyncio
import signal
import tempfile
from collections.abc import Awaitable, Callable, Collection, Mapping
from functools import partial
from pathlib import Path
from typing import Final

import httpx2
from msgspec import structs

from meshkit_chaos.base.clock import boot_id
from meshkit_chaos.base.errors import EnvironmentProblem, ExitedAtStartUp
from meshkit_chaos.environments.actions.process_table import ListedProcess, LocalProcessTable
from meshkit_chaos.environments.binaries.installed import InstalledVersions, install_in_thread, require_unchanged_binaries
from meshkit_chaos.environments.binaries.version_overrides import settings_of
from meshkit_chaos.environments.commands import allowlist
from meshkit_chaos.environments.commands.allowlist import NO_COMMANDS, Allowlist
from meshkit_chaos.environments.commands.processes import DATA_PREFIX, MarkedProcess, hash_new_binaries, log_name
from meshkit_chaos.environments.commands.subprocess import CommandResult, Ledger, kill_orphaned_commands
from meshkit_chaos.environments.kinds.process.certificates import issue_certificates, with_certificates
from meshkit_chaos.environments.kinds.process.checks import MemberChecker
from meshkit_chaos.environments.kinds.process.directory import create_data_folder, remove_data_folder, reset_member_folder
from meshkit_chaos.environments.kinds.process.disk import prepare_for_power_loss, sync_disk
from meshkit_chaos.environments.kinds.process.impairments import MemberConditions
from meshkit_chaos.environments.kinds.process.impairments.lifecycle import SIGNAL_GRACE_S
from meshkit_chaos.environments.kinds.process.launcher import (
    build_member_state,
    build_member_up,
    log_size,
    log_tail,
    marker_variables,
    spawn,
    verify_running_binaries,
)
from meshkit_chaos.environments.kinds.process.proxies import build_launch, find_direct_sockets, name_caller
from meshkit_chaos.environments.kinds.process.signals import MemberProcesses
from meshkit_chaos.environments.kinds.process.startup import (
    NO_TIME,
    StartSteps,
    start_in_order,
    wait_for_client_exit,
    wait_until_ready,
)
from meshkit_chaos.environments.kinds.process.users import account_to_switch_to
from meshkit_chaos.environments.kinds.process.versions import install_versions, switch_to_selected_version
from meshkit_chaos.environments.members.checks import role_holders
from meshkit_chaos.environments.members.membership import MembershipClient, drain
from meshkit_chaos.environments.network.isolated.client import IsolatedNetwork, Streams
from meshkit_chaos.environments.protocol import RequestFilters, WorkloadClient
from meshkit_chaos.environments.proxy.bypass import DirectSockets
from meshkit_chaos.environments.proxy.client import Proxies, is_proxy_call
from meshkit_chaos.environments.secrets.resolution import Secrets
from meshkit_chaos.environments.state import EnvironmentState, MemberSpec, load_owned_state, ports_of, save_state
from meshkit_chaos.faults import (
    SWITCH,
    Impose,
    Join,
    Kill,
    Leave,
    LeverCall,
    Lift,
    MemberState,
    PacketCounts,
    Pause,
    Resume,
    Shape,
    Start,
    Stop,
    Unshape,
)
from meshkit_chaos.faults.actions import EndRollout, RollOut, SelectVersion
from meshkit_chaos.plan import Capabilities, capabilities_of
from meshkit_chaos.scenario.environment.model import EnvironmentDescription, ReadinessCheck
from meshkit_chaos.scenario.yaml.bindings import field_default
from meshkit_chaos.slo import Check, CheckResult, Duration
from meshkit_chaos.slo.probe import CertificateCheck
from meshkit_chaos.slo.workload import Workload
from meshkit_chaos.verdict.journal.events import MemberExit, MemberUp, RequestsCounted
lazy from meshkit_chaos.environments.kinds.process import programs, specs  # the watchdog never needs them
lazy from meshkit_chaos.environments.workload_clients.clients import open_client  # not in watchdogs


async def fetch_link_layers(
    network: IsolatedNetwork | None, is_switch_running: Callable[[], Awaitable[object]]
) -> dict[str, dict[str, PacketCounts]]:
    """Return the packet counts of the active network faults in the members' isolated network, by member and fault id.

    The result is empty if there is no such network, or its packet switch process is gone. Raises EnvironmentProblem if the
    packet switch is running but does not respond.
    """
    if network is None or not await is_switch_running():
        return {}
    try:
        return await network.active_layers()
    except EnvironmentProblem:
        if await is_switch_running():
            raise
        return {}


_ROLE_TIMEOUT: Final = Duration(500 * 10**6)
_STARTUP_GRACE_S: Final = 0.25


class ProcessEnvironment:
    """An environment of local processes. Use ``prepare`` for a new one, and ``load`` for one that was deployed."""

    def __init__(
        self, *, marker: str, data: str, description: EnvironmentDescription, may_run: Allowlist = NO_COMMANDS
    ) -> None:
        self.marker = marker
        self.secrets = Secrets.from_description(description)
        self.data_folder = data
        self._description = description
        self._state: EnvironmentState | None = None
        self._resolve: Callable[[], EnvironmentState] | None = None
        self._folder: Path | None = None
        self._may_lose_power = False
        self._specs: dict[str, MemberSpec] = {}
        self._long_running: dict[str, MemberSpec] = {}
        self._processes = MemberProcesses(marker=marker, data=data, secrets=self.secrets)
        self._launches = self._processes.launches
        self._log_offsets: dict[str, int] = {}
        """Where the output of each member's latest process begins. Earlier output does not explain its failure."""
        self._conditions = MemberConditions(Path(data), marker, description, self._processes.running, access=self)
        self._network: IsolatedNetwork | None = None
        self._proxies = Proxies(
            description, Path(data), self._find_direct_sockets, lambda service, host: name_caller(self.state, service, host)
        )
        self._installs_both_versions = False
        self.member_versions, self.old_version = InstalledVersions(Path(data)), settings_of(description, "old")
        self._checker = MemberChecker(description, Path(data), marker=marker, secrets=self.secrets, may_run=may_run)

    @classmethod
    def prepare(
        cls,
        folder: Path,
        description: EnvironmentDescription,
        *,
        environment_id: str,
        marker: str,
        overrides: Mapping[str, str],
        may_run: Allowlist = NO_COMMANDS,
        both_versions: bool = False,
        may_lose_power: bool = False,
    ) -> ProcessEnvironment:
        """Create an environment that is not deployed yet. Nothing is resolved, written or started before ``deploy``.

        ``overrides`` holds the ``--var`` values, and ``may_run`` the commands that the user allowed. With
        ``may_lose_power``, the members' disks are made for the fault ``power-loss``.
        """
        data = str(Path(tempfile.gettempdir()) / f"{DATA_PREFIX}{marker}")
        environment = cls(marker=marker, data=data, description=description, may_run=may_run)

        def resolve() -> EnvironmentState:
            programs.require_programs(description, overrides, data)
            state = specs.resolve_state(
                description, environment_id=environment_id, marker=marker, overrides=overrides, data=data
            )
            save_state(folder, state)
            return state

        environment._resolve = resolve
        environment._folder = folder
        environment._installs_both_versions = both_versions
        environment._may_lose_power = may_lose_power
        return environment

    @classmethod
    def load(cls, folder: Path) -> ProcessEnvironment | None:
        """Open the environment whose state is in ``folder``, or return None if none was deployed. Raises EnvironmentProblem."""
        state = load_owned_state(folder)
        return cls.from_state(state) if state is not None else None

    @classmethod
    def from_state(cls, state: EnvironmentState) -> ProcessEnvironment:
        """Reopen a deployed environment from its state. Its own commands are allowed, as they were at deployment."""
        environment = cls(
            marker=state.marker,
            data=state.data,
            description=state.description,
            may_run=allowlist.build_allowlist(allowlist.environment_commands(state.description)),
        )
        environment.member_versions.load()
        environment._set_state(state)
        return environment

    def _set_state(self, state: EnvironmentState) -> None:
        """Store the deployment's state, and derive the member specs and the isolated network from it."""
        self._state = state
        self._specs = self._processes.specs = {
            spec.name: self.member_versions.spec_of(spec.name) or spec for spec in state.members
        }
        self._long_running = {name: spec for name, spec in self._specs.items() if not spec.once}
        if state.description.network is not None:
            self._network = IsolatedNetwork(
                Path(state.data),
                {spec.name: spec.values["member.host"] for spec in state.members},
                {spec.name: ports_of(spec) for spec in state.members},
            )
            self._checker.lab = self._network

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
            self._set_state(self._resolve())
        create_data_folder(Path(self.data_folder), self.marker)
        self._processes.shared_memory.record_existing()
        await asyncio.to_thread(issue_certificates, self._description, Path(self.data_folder), self._specs.values())
        await self._install_binaries()
        await self._start_network()
        await self._start_proxies()
        disks = [Path(spec.folder) for spec in self._specs.values() if spec.disk and self._may_lose_power]
        for disk in disks:
            prepare_for_power_loss(disk)
        steps = StartSteps(
            start=self._spawn,
            until_ready=self._wait_until_reachable,
            until_done=self._wait_for_client_exit,
            has_exited=self._processes.has_exited,
        )
        await start_in_order(tuple(self._specs.values()), steps, within=self._ready_timeout)
        members = await self._verify_members_running()
        for member in members:
            verify_running_binaries([member], self._state_of(member.name))
        for disk in disks:  # what was installed and set up must survive
            await asyncio.to_thread(sync_disk, disk)
            await asyncio.to_thread(self._conditions.stored_data.note_ready, disk)
        return members

    @property
    def _ready_timeout(self) -> Duration:
        """The time that members have to become ready."""
        ready = self._description.ready
        return ready.within if ready is not None else field_default(ReadinessCheck.within)

    async def _verify_members_running(self) -> tuple[MemberUp, ...]:
        """Return the members after deployment. Raises EnvironmentProblem if one has already exited.

        Without a readiness check, members must still be running after a short wait.
        """
        if self._description.ready is None:
            await asyncio.sleep(_STARTUP_GRACE_S)
        await self._processes.require_inspectable(self._long_running)
        await self._processes.finish_launch(self._long_running)
        members = await self.members()
        for member in members:
            spec = self._specs[member.name]
            if not member.pid and not spec.client:
                message = f"member {member.name} exited right after it was started"
                raise EnvironmentProblem(message, hint=log_tail(spec, self.secrets.redactor))
        return members

    async def _install_binaries(self) -> None:
        """Copy and verify the binaries that members run, and save the verification results in the state."""
        if self._folder is not None and (facts := await install_in_thread(self.state)):
            self._set_state(structs.replace(self.state, binaries=facts))
            save_state(self._folder, self.state)
        if self._installs_both_versions:
            await install_versions(self.state, self.member_versions)
            self._set_state(self.state)

    def _state_of(self, name: str) -> EnvironmentState:
        """Return the state that has the binaries of a member's current version."""
        return self.member_versions.state_of(name) or self.state

    async def _start_network(self) -> None:
        if self._network is not None and (network := self._description.network) is not None:
            process, _ = await self._network.start(network, variables=marker_variables(self.marker, SWITCH))
            self._processes.add(process)

    async def _start_proxies(self) -> None:
        for service in self._description.all_proxies:
            launch = build_launch(self._specs[service], self.state)
            async with self._checker.location_of(service).launch_prefix() as prefix:
                self._processes.add(await self._proxies.start(launch, marker=self.marker, prefix=prefix))

    async def _wait_until_reachable(self, spec: MemberSpec, spent: Duration) -> None:
        """Wait until a member is ready and its proxy listens, because the programs that start next may call it at once."""
        await self._wait_until_ready(spec, spent)
        if spec.name in self._description.all_proxies:
            await self._proxies.wait_for_service(spec.name, self._ready_timeout)

    async def _find_direct_sockets(self, service: str) -> DirectSockets:
        return await asyncio.to_thread(find_direct_sockets, self._specs[service], self.state, await self._processes.scan())

    async def count_requests(self, filters: RequestFilters | None = None) -> list[RequestsCounted]:
        return await self._proxies.count_requests(filters)

    async def _running_with_digests(self) -> dict[str, tuple[MarkedProcess, ...]]:
        """Return each member's processes, after the digests of their binaries have been cached."""
        running = await self._processes.scan()
        waited = await hash_new_binaries(found[0].pid for found in running.values())
        return await self._processes.scan() if waited else running

    async def members(self) -> tuple[MemberUp, ...]:
        running = await self._running_with_digests()
        return tuple(
            build_member_up(spec, running.get(name), self._launches, self._state_of(name).binaries)
            for name, spec in self._long_running.items()
        )

    async def pull(self, call: LeverCall) -> None:
        """Run an action, such as kill, pause, start or a network fault, on a member that is a local process."""
        spec = self._spec_of(call.member)
        match call:
            case Kill():
                async with self._proxies.closed_for_kill([spec.name]):
                    await self._signal(spec, signal.SIGKILL)
            case Stop():
                drain_settings = self._description.drain if call.drain and await self._processes.of_member(spec.name) else None
                await drain(spec.name, drain_settings, self.check)
                async with self._conditions.lift_throttles_if_slow(spec, after_s=self._description.stop_within.seconds / 2):
                    await self._processes.stop(spec.name, within=self._description.stop_within)
            case Pause():
                await self._signal(spec, signal.SIGSTOP)
            case Resume():
                await self._processes.signal(spec.name, signal.SIGCONT)
            case Start():
                await self._start(spec)
            case Shape() | Unshape():
                await self._shape_links(call)
            case Impose() | Lift():
                await (self._proxies.change(call) if is_proxy_call(call) else self._conditions.change(call, spec))
            case RollOut() | EndRollout():
                raise EnvironmentProblem("only a Kubernetes Deployment can roll out")
            case SelectVersion():
                self.member_versions.select(spec.name, call.version)
            case Leave():
                await self._membership_client(exclude=spec.name).remove(spec.name)
                await self._kill_and_wipe(spec)
            case Join():
                await self._join(spec)

    def _spec_of(self, member: str) -> MemberSpec:
        if member not in self._specs:
            raise EnvironmentProblem(f"there is no member {member!r} in environment {self._description.name}")
        return self._specs[member]

    async def kill_together(self, members: Collection[str]) -> None:
        async with self._proxies.closed_for_kill(members):
            await self._processes.kill_together(members)

    async def _join(self, spec: MemberSpec) -> None:
        """Add a member to the cluster and start it.

        Its data is wiped before it is added, so a member that is listed but not running can simply be started.
        """
        membership = self._membership_client(exclude=spec.name)
        if not await membership.is_listed(spec.name):
            await self._kill_and_wipe(spec)
            await membership.add(spec.name)
        await self._start(structs.replace(spec, env={**spec.env, **spec.joining}))

    async def _start(self, spec: MemberSpec) -> None:
        """Launch a member unless it is running, and wait until it is ready."""
        await self._processes.finish_stopping(spec.name)
        if await self._processes.of_member(spec.name):
            await self._wait_until_ready(spec)
            return
        await self._processes.require_inspectable([spec.name])
        await self._spawn(spec)
        try:
            await self._wait_until_ready(spec)
            if self._description.readiness_check_of(spec.name) is None and await self._processes.has_exited(spec.name):
                message = f"member {spec.name} exited right after it was started"
                raise ExitedAtStartUp(message, hint=await self.last_output(spec.name), member=spec.name)
        finally:
            await self._processes.finish_launch([spec.name])
            await self._conditions.reapply_after_start(spec, ready=True)

    async def start_without_waiting(self, member: str) -> None:
        await self._processes.finish_stopping(member)
        if not await self._processes.of_member(member):
            await self._processes.require_inspectable([member])
            await self._spawn(self._specs[member])
            await self._processes.wait_until_visible(member)
            await self._processes.finish_launch([member])
            await self._conditions.reapply_after_start(self._specs[member], ready=True)

    async def _signal(self, spec: MemberSpec, signum: signal.Signals) -> None:
        """Signal all processes of a member, temporarily lifting its CPU and I/O limits if they delay the effect."""
        async with self._conditions.lift_throttles_if_slow(spec, after_s=SIGNAL_GRACE_S):
            await self._processes.signal(spec.name, signum)

    async def _kill_and_wipe(self, spec: MemberSpec) -> None:
        """Kill a member and reset its directory to the initial files, keeping only its log."""
        await self._signal(spec, signal.SIGKILL)
        with_certs = with_certificates(spec, self._description, Path(self.data_folder))
        files = {name: self.secrets.reveal(text) for name, text in with_certs.files.items()}
        account = account_to_switch_to(spec.user)
        owner = account.owner if account is not None else None
        reset_member_folder(Path(spec.folder), files, keep=log_name(spec.name), owner=owner)

    def _membership_client(self, *, exclude: str = "") -> MembershipClient:
        """Return a client that edits the cluster's member list through running, unpaused members except ``exclude``."""

        def responsive_members() -> tuple[str, ...]:
            running = self._processes.running()
            return tuple(name for name in self._specs if name != exclude and name in running and not running[name][0].stopped)

        return MembershipClient.from_description(
            self._description, self._specs, up=responsive_members, secrets=self.secrets, client=self._checker.client
        )

    async def _shape_links(self, call: Shape | Unshape) -> None:
        """Apply (``Shape``) or remove (``Unshape``) a network fault in the members' isolated network.

        If the packet switch process is gone, so are its faults, and there is nothing to remove.
        """
        if self._network is None:
            raise EnvironmentProblem(
                f"environment {self._description.name} has no isolated network, which network faults need",
                hint="add `network: isolated` to the environment file",
            )
        if isinstance(call, Shape) or await self._processes.of_member(SWITCH):
            await self._network.change(call)

    async def observe(self) -> dict[str, MemberState]:
        """Return the state of every member. A member without processes is down.

        Raises EnvironmentProblem if a member is running but cannot be inspected.
        """
        link_layers = await fetch_link_layers(self._network, partial(self._processes.of_member, SWITCH))
        running = await self._running_with_digests()
        await self._processes.require_inspectable(running.keys() ^ self._long_running.keys())
        pids = [process.pid for found in running.values() for process in found]
        await asyncio.to_thread(self._processes.shared_memory.record_new, pids)
        names = (*self._long_running, *(() if self._network is None else (SWITCH,)))
        membership = {} if self._description.membership is None else await self._membership_client().membership()
        states = {
            name: build_member_state(
                self._specs.get(name),
                running.get(name),
                self._launches,
                self._state_of(name).binaries,
                link_layers.get(name, {}),
                membership.get(name, ""),
            )
            for name in names
        }
        readings = await asyncio.gather(
            *(self._conditions.seen(spec, running.get(name, ())) for name, spec in self._long_running.items())
        )
        conditions = dict(zip(self._long_running, readings, strict=True))
        conditions |= {name: conditions[name] | faults for name, faults in (await self._proxies.readings()).items()}
        return {name: structs.replace(state, conditions=conditions.get(name, {})) for name, state in states.items()}

    async def observe_each(self) -> dict[str, MemberState | EnvironmentProblem]:
        """Return each member's state or the error in reading it, without network faults or cluster membership.

        A failure to read either of these does not belong to any one member.
        """
        running = await self._running_with_digests()

        async def observe_member(name: str) -> MemberState | EnvironmentProblem:
            try:
                await self._processes.require_inspectable([name] if name not in running else ())
            except EnvironmentProblem as error:
                return error
            return build_member_state(
                self._specs.get(name), running.get(name), self._launches, self._state_of(name).binaries, {}
            )

        return {
            name: await observe_member(name) for name in (*self._long_running, *(() if self._network is None else (SWITCH,)))
        }

    async def last_output(self, member: str) -> str:
        return self._log_tail(member)

    async def last_exit(self, member: str) -> MemberExit | None:
        code = await self._processes.last_exit_code(member)
        if code == 0 and await self._processes.of_member(member):  # a launcher has handed over to its daemon
            return None
        output = log_tail(self._specs[member], self.secrets.redactor, offset=self._log_offsets.get(member, 0), is_start=False)
        return MemberExit(code=code, output=output)

    def _log_tail(self, member: str) -> str:
        return log_tail(self._specs[member], self.secrets.redactor, offset=self._log_offsets.get(member, 0))

    async def list_processes(self, member: str) -> list[ListedProcess]:
        return await LocalProcessTable(lambda: self._processes.running().get(member, ())).running()

    async def holders(self, role: str) -> frozenset[str]:
        """Return the members that currently have a role, such as leader."""
        check_member = partial(self.check, detailed=False)
        return await role_holders(role, self._description, check_member=check_member, timeout_of=lambda _: _ROLE_TIMEOUT)

    async def check(
        self,
        member: str,
        check: Check,
        timeout: Duration,  # noqa: ASYNC109  # part of the check
        *,
        detailed: bool = True,
    ) -> CheckResult:
        """Run an HTTP, TCP or command check against a member.

        If ``detailed`` is true, the member's TLS certificate is verified as a real client would verify it.
        """
        if isinstance(check, CertificateCheck):
            return await self._conditions.check_certificate(self._specs[member], timeout)
        return await self._checker.run_check(member, check, timeout, values=self._specs[member].values, verify=detailed)

    async def check_as(self, client: str, member: str, check: Check, timeout: Duration) -> CheckResult:  # noqa: ASYNC109  # as above
        """Run a check against a member from the network location of ``client``, so that network faults affect it."""
        return await self._checker.run_check(member, check, timeout, values=self._specs[member].values, origin=client)

    def open_workload_client(self, workload: Workload) -> WorkloadClient:
        """Return a client that reaches the members from the workload's place in the network."""
        values = {member.name: self._specs[member.name].values for member in self._description.members}
        return open_client(workload, self._checker.client_access(workload.asked_from, values))

    async def run_member_command(
        self, member: str, argv: tuple[str, ...], *, what: str, within: Duration, undoes: bool
    ) -> CommandResult:
        ledger = Ledger(folder=Path(self.data_folder), required=not undoes)
        return await self._checker.run_member_command(self._specs[member], argv, what=what, within=within, ledger=ledger)

    def allow(self, commands: Allowlist) -> None:
        self._checker.may_run |= commands

    async def quiesce(self) -> tuple[str, ...]:
        """Kill the user-configured commands that a dead runner left running, and describe any that survive.

        Signals take effect when they are sent, so nothing else can still be acting on the members.
        """
        return await kill_orphaned_commands(Path(self.data_folder))

    def scrape_targets(self) -> dict[str, str]:
        return {name: spec.metrics for name, spec in self._long_running.items() if spec.metrics}

    def client(self) -> httpx2.AsyncClient:
        return self._checker.client

    async def teardown(self) -> tuple[str, ...]:
        await self._conditions.lift_throttles(self._specs.values())
        leftovers = (*self._processes.terminate_all(), *self._conditions.end(self._specs))
        if self._description.binaries:  # deleting a build of many files would block the heartbeat
            return (*leftovers, *await asyncio.to_thread(remove_data_folder, Path(self.data_folder), self.marker))
        return (*leftovers, *remove_data_folder(Path(self.data_folder), self.marker))

    async def close(self) -> None:
        await self._checker.close()
        self._processes.release_children()

    async def _spawn(self, spec: MemberSpec) -> None:
        """Launch a member's process, and apply its active faults, such as resource limits, to the new process.

        In an isolated network, this waits until the launcher has exec'd the member's program.
        """
        async with self._conditions.lift_throttles_if_slow(spec, after_s=SIGNAL_GRACE_S):
            await self._processes.wait_for_exiting(spec.name)
        if self.member_versions.selected_for(spec.name):
            spec = switch_to_selected_version(spec, self.member_versions, self.secrets)
            self._specs[spec.name] = self._long_running[spec.name] = spec
        await require_unchanged_binaries(spec, self._state_of(spec.name).binaries, executed=spec.binary)
        spec = self._conditions.prepare_spec(spec)
        self._log_offsets[spec.name] = log_size(spec)
        async with self._checker.location_of(spec.name).launch_prefix() as prefix:
            binaries = self._state_of(spec.name).binaries

            def launch() -> None:
                child = spawn(spec, marker=self.marker, secrets=self.secrets, binaries=binaries, prefix=prefix)
                self._processes.add(child, member=spec.name)

            launching = asyncio.get_running_loop().run_in_executor(None, launch)
            try:
                await asyncio.shield(launching)
            finally:  # a rollback must not begin while a member is still being launched
                await asyncio.wait([launching])
        await self._conditions.reapply_after_start(spec, ready=False)

    def launched_at(self, member: str) -> int:
        return self._processes.spawned_at.get(member, 0)

    async def connect(self, host: str, port: int) -> Streams:
        return await self._checker.connect(host, port)

    async def restart(self, member: str) -> None:
        async with self._conditions.lift_throttles_if_slow(
            self._specs[member], after_s=self._description.stop_within.seconds / 2
        ):
            await self._processes.end(member, within=self._description.stop_within)
        await self._spawn(self._specs[member])
        await self._processes.wait_until_visible(member)

    async def _wait_until_ready(self, spec: MemberSpec, spent: Duration = NO_TIME) -> None:
        """Wait until a member passes its readiness check or, if it has none, until its process can be found.

        ``spent`` is the part of its timeout that has already passed.
        """
        ready = self._description.readiness_check_of(spec.name)
        if ready is not None:
            await wait_until_ready(
                spec,
                ready,
                check_member=partial(self.check, detailed=False),
                has_exited=partial(self._processes.has_exited, spec.name),
                last_output=partial(self._log_tail, spec.name),
                spent=spent,
            )
        elif not spec.once:
            await self._processes.wait_until_visible(spec.name)

    async def _wait_for_client_exit(self, spec: MemberSpec) -> None:
        """Wait until a one-off client exits. Raises EnvironmentProblem if it fails or takes too long."""
        ready = self._description.readiness_check_of(spec.name)
        within = ready.within if ready is not None else self._ready_timeout
        await wait_for_client_exit(spec, self._processes.spawned[spec.name], within=within, redactor=self.secrets.redactor)
