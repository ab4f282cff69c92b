"""The environment whose members are the containers of a Compose project, deployed for a run or already running.

All its state is in its state directory and in labels on the Engine. The watchdog or ``recover`` can therefore roll back from
another process, even after a reboot. An unresponsive Engine is always an error, never a state of the members.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path

import httpx2
from msgspec import UNSET, structs

from meshkit_chaos.base.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.environments.actions.dispatch import MemberActions
from meshkit_chaos.environments.actions.process_table import ListedProcess
from meshkit_chaos.environments.binaries.installed import require_unchanged_binaries
from meshkit_chaos.environments.binaries.version_overrides import settings_of
from meshkit_chaos.environments.commands import allowlist
from meshkit_chaos.environments.commands.allowlist import Allowlist
from meshkit_chaos.environments.commands.member import CommandRunner
from meshkit_chaos.environments.commands.processes import MARKER_VARIABLE, kill_all
from meshkit_chaos.environments.commands.subprocess import CommandResult, Ledger, kill_orphaned_commands
from meshkit_chaos.environments.kinds.compose import proxies
from meshkit_chaos.environments.kinds.compose.deployment import ProjectDeployment
from meshkit_chaos.environments.kinds.compose.engine.addresses import ContainerRoutes
from meshkit_chaos.environments.kinds.compose.engine.client import DockerEngine, build_docker_env
from meshkit_chaos.environments.kinds.compose.engine.containers import ContainerMissing
from meshkit_chaos.environments.kinds.compose.engine.events import IncidentWatcher, was_signalled_to_stop
from meshkit_chaos.environments.kinds.compose.engine.logs import keep_output
from meshkit_chaos.environments.kinds.compose.faults.network import ContainerLinks
from meshkit_chaos.environments.kinds.compose.faults.processes import ContainerProcessTable
from meshkit_chaos.environments.kinds.compose.faults.requirements import (
    affects_everyone,
    may_stop_through_docker,
    prepare_helper_image,
    uses_action,
)
from meshkit_chaos.environments.kinds.compose.faults.resources import RESOURCES, ContainerLimits
from meshkit_chaos.environments.kinds.compose.firewall import install_firewall
from meshkit_chaos.environments.kinds.compose.helper_containers import PROCESS_SIGNALS, HelperContainers
from meshkit_chaos.environments.kinds.compose.members.addresses import AddressBook
from meshkit_chaos.environments.kinds.compose.members.lifecycle import ContainerLifecycle, LifecycleHooks, timeout_for_check
from meshkit_chaos.environments.kinds.compose.members.replacements import ReplacementContainers
from meshkit_chaos.environments.kinds.compose.members.setup_clients import run_setup_client
from meshkit_chaos.environments.kinds.compose.members.starts import MemberStarter
from meshkit_chaos.environments.kinds.compose.members.states import (
    build_member_state,
    decided_health,
    describe_member,
    describe_settings,
    describe_unlisted_services,
    find_unchecked,
    read_health,
    wait_until_checked,
)
from meshkit_chaos.environments.kinds.compose.members.versions import (
    require_replaceable,
    require_visible_code,
    warn_about_mounts,
)
from meshkit_chaos.environments.kinds.compose.project.model import learn_container
from meshkit_chaos.environments.kinds.compose.project.runner import ComposeProject
from meshkit_chaos.environments.kinds.compose.state import (
    open_containers,
    saved_engine_variables,
)
from meshkit_chaos.environments.kinds.compose.survey.project import Survey
from meshkit_chaos.environments.kinds.compose.survey.restart_risks import find_restart_risks
from meshkit_chaos.environments.kinds.compose.undo_records import UndoRecords
from meshkit_chaos.environments.kinds.driver import require_supported_faults
from meshkit_chaos.environments.members.checks import reconnect_unless_member, role_holders, run_redacted_check
from meshkit_chaos.environments.members.limits import OUTSIDE_LIMIT
from meshkit_chaos.environments.members.membership import MembershipClient, drain
from meshkit_chaos.environments.network.http_clients import member_client
from meshkit_chaos.environments.protocol import RequestFilters, WorkloadClient
from meshkit_chaos.environments.proxy.client import Proxies, is_proxy_call
from meshkit_chaos.environments.risks import require_accepted
from meshkit_chaos.environments.secrets.resolution import Secrets, save_credentials
from meshkit_chaos.environments.state import EnvironmentState, MemberSpec, ports_of, save_state
from meshkit_chaos.environments.templates import render
from meshkit_chaos.environments.workload_clients.access import ClientAccess
from meshkit_chaos.faults import (
    Impose,
    Join,
    Kill,
    Leave,
    LeverCall,
    Lift,
    MemberState,
    NamedLever,
    Pause,
    ProcessHit,
    Resume,
    Shape,
    Start,
    Stop,
    Unshape,
    condition_name,
    lever_name,
)
from meshkit_chaos.faults.actions import EndRollout, RollOut, SelectVersion, Version
from meshkit_chaos.faults.link_policy import UNLISTED
from meshkit_chaos.plan import Capabilities, Plan, capabilities_of
from meshkit_chaos.plan.upgrades import has_upgrade
from meshkit_chaos.scenario.environment_kinds.compose.kind import KIND, compose_settings_of
from meshkit_chaos.slo import Check, CheckResult, CommandCheck, Duration
from meshkit_chaos.slo.probe import ReadyCheck
from meshkit_chaos.slo.workload import Workload
from meshkit_chaos.verdict.journal.events import MemberDied, MemberExit, MemberUp, ProblemNoted, RequestsCounted
lazy from meshkit_chaos.environments.workload_clients.clients import open_client  # not in watchdogs


class ComposeEnvironment:
    """An environment whose members are the containers of a Docker Compose project.

    ``folder`` is its state directory. ``project`` and ``survey`` are needed for a deployment, and ``plan`` is the
    single run that the environment is deployed for, if any.
    """

    data_folder = ""
    same_boot = True
    gateway = "the Docker Engine"

    def __init__(
        self,
        state: EnvironmentState,
        folder: Path,
        *,
        may_run: Allowlist | None = None,
        project: ComposeProject | None = None,
        survey: Survey | None = None,
        plan: Plan | None = None,
        versions: Mapping[Version, EnvironmentState] | None = None,
    ) -> None:
        description = state.description
        self.state, self.marker, self.secrets = state, state.marker, Secrets.from_description(description)
        self._folder, self._description, self._settings = folder, description, compose_settings_of(description)
        self._survey, self._plan = survey or Survey(), plan
        self._warnings = list(self._survey.warnings)
        self._may_run = allowlist.build_allowlist(allowlist.environment_commands(description)) if may_run is None else may_run
        self._specs = {spec.name: spec for spec in state.members if not spec.once}
        self._server = ""
        self._keeps_outside_stops = False
        self._were_healthy: list[str] | None = None
        self._restarts_before: dict[str, int] = {}
        self._unchecked: list[str] = []

        self.containers = containers = open_containers(DockerEngine(saved_engine_variables(state)), state)
        self.location = f"Compose project {containers.project}"
        self._routes = ContainerRoutes(containers)
        self._client = member_client(description.tls, Path(description.path).parent, connect=self._routes.connect)
        project = project or ComposeProject(state)
        self.secrets.redactor.include(project.redactor)
        self._deployment = ProjectDeployment(state, folder, containers, project)
        self._routes.proxy_addresses |= self._deployment.proxy_addresses()
        self._proxies = Proxies(description, folder, partial(proxies.find_direct_sockets, containers, state))
        self._prepared_versions, self._replacements = versions or {}, ReplacementContainers(containers, description)
        self.member_versions = self._replacements if self._settings.project else self._deployment.versions
        self.old_version = settings_of(description, "old")
        self._hooks = LifecycleHooks(containers, project, folder)
        self._lifecycle = ContainerLifecycle(
            containers, self._hooks, folder, run_check=self.check, redactor=self.secrets.redactor
        )
        ports, image = {name: ports_of(spec) for name, spec in self._specs.items()}, self._settings.helper_image
        self._addresses = AddressBook(containers, folder, image)
        self._links = ContainerLinks(containers, ports, self._addresses, folder=folder, image=image)
        self._limits = ContainerLimits(containers, folder, image)
        self._incidents = IncidentWatcher(containers, on_one_off=self._links.note_one_off, on_oom=self._limits.note_oom_kill)
        self._starter = MemberStarter(
            containers=containers,
            lifecycle=self._lifecycle,
            hooks=self._hooks,
            addresses=self._addresses,
            links=self._links,
            incidents=self._incidents,
            persistent=plan is None,
            stopped_sidecars=UndoRecords(folder / "stopped-sidecars", str),
        )
        self._signal_helpers = helpers = HelperContainers(containers, image, PROCESS_SIGNALS)
        self._has_process_helpers = False
        self._processes = {name: ContainerProcessTable(name, containers, helpers, self._stop_or_kill) for name in self._specs}
        self._workload_access: ClientAccess | None = None
        self._actions = MemberActions(folder, description, dict, self, process_table=self._processes.__getitem__)

    def capabilities(self) -> Capabilities:
        return capabilities_of(self._description)

    async def deploy(self) -> tuple[MemberUp, ...]:
        """Start the project, and wait until every container is healthy or has completed, and every member is ready."""
        if self._settings.project:
            raise EnvironmentProblem(f"project {self._settings.project} is managed outside this tool, so it cannot be deployed")
        save_state(self._folder, self.state)
        save_credentials(self._folder, self.secrets.redactor)
        if binaries := await self._deployment.install_binaries(self._prepared_versions):
            self.state = structs.replace(self.state, binaries=binaries)
            save_state(self._folder, self.state)
        await self._deployment.isolate(self._survey)
        await self._start_proxies()
        with self._adding_startup_hint():
            await self._deployment.up(await self._routes.location())
        if self._plan is not None and has_upgrade(self._plan.scenario):
            require_replaceable(await self.containers.all(), self.capabilities().members)
        if self._prepared_versions:
            await require_visible_code(self.containers, self._prepared_versions)
        with self._adding_startup_hint():
            await self._run_setup_clients()
            await _gather_fail_fast(map(self._wait_until_ready, {*await self.containers.all(), *self._specs}))
            for service in self._description.all_proxies:
                await self._proxies.wait_for_service(service, self._settings.within)
        if self._plan is not None and uses_action(self._plan, "shape"):
            await self._links.prestart_helpers(unlisted=affects_everyone(self._plan))
        if self._plan is not None and uses_action(self._plan, "hit-process"):
            await _gather_fail_fast(table.running() for table in self._processes.values())
        await self._incidents.note_deployment()
        return await self.members()

    @contextlib.contextmanager
    def _adding_startup_hint(self) -> Iterator[None]:
        try:
            yield
        except EnvironmentProblem as error:
            error.hint = "; ".join(filter(None, (error.hint, KIND.startup_hint(self._description))))
            raise

    async def _start_proxies(self) -> None:
        for service, gateways in (await self._deployment.create_proxy_networks(await self._routes.location())).items():
            launch = proxies.build_launch(service, gateways, self.state, self._folder)
            process = await self._proxies.start(launch, marker=self.marker, module=proxies.MAIN_MODULE)
            process.returncode = 0  # it may outlive this process, and the teardown finds it by its marker
        self._routes.proxy_addresses |= self._deployment.proxy_addresses()

    async def count_requests(self, filters: RequestFilters | None = None) -> list[RequestsCounted]:
        return await self._proxies.count_requests(filters)

    async def _run_setup_clients(self) -> None:
        """Run the one-off clients when the members are ready. Members may need them for that, so the wait is shortened."""
        if clients := [spec for spec in self.state.members if spec.once]:
            within = self._description.ready.within if self._description.ready else self._settings.within
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(within.seconds / 3):
                    await _gather_fail_fast(self._wait_until_ready(member.name) for member in self._description.members)
        for client in clients:
            await run_setup_client(client, self.state, self.containers, self.secrets)

    async def claim(self, plan: Plan) -> None:
        """Raise CannotRun if a container of this persistent environment is missing, or the plan's faults are impossible."""
        await asyncio.to_thread(require_supported_faults, plan)
        self._keeps_outside_stops = not may_stop_through_docker(plan)
        try:
            await self._routes.location()
            for name in self._specs:
                await self._hooks.service_of(await self.containers.require(name))
            found = await self.containers.all()
            for container in found.values():
                learn_container(self.secrets.redactor, container)
            self.containers.require_all_replicas_listed(found)
            await self._prepare_upgrade(plan)
            self._were_healthy = [name for name, one in found.items() if one.health == "healthy"]
            self._restarts_before = {name: one.restarts for name, one in found.items() if one.is_stable}
            if self._settings.project:
                concerns = await find_restart_risks(self.containers.engine, found, self._specs, [plan])
                if has_upgrade(plan.scenario):
                    mounts = (one for name in self.capabilities().members for one in found[name].facts["Mounts"] or ())
                    concerns += warn_about_mounts(one["Source"] for one in mounts if one["Type"] == "bind")
                self._warnings = require_accepted(concerns, self.state.description)
            await prepare_helper_image(self.containers.engine, self._settings.helper_image, plan, persistent=True)
            await install_firewall(self.containers.engine, self.state)  # a reboot of the Docker host removes it
        except EnvironmentProblem as error:
            hint = f"run `meshkit-chaos env down {self.state.id}`, and then `env up` again"
            raise CannotRun(
                error.message, hint=hint if isinstance(error, ContainerMissing) and not self._settings.project else error.hint
            ) from error

    async def _prepare_upgrade(self, plan: Plan) -> None:
        """Raise EnvironmentProblem if an earlier upgrade is unfinished, or the plan's own is impossible."""
        if upgraded := await self.member_versions.find_upgraded_members():
            hint = f"run `meshkit-chaos recover {self.state.id}`, with --accept to keep the new version"
            raise EnvironmentProblem(f"an earlier run left {', '.join(upgraded)} upgraded", hint=hint)
        if has_upgrade(plan.scenario):
            require_replaceable(found := await self.containers.all(), self.capabilities().members)
            if self._settings.project:
                await self._replacements.prepare(found)

    def _state_of(self, name: str) -> EnvironmentState:
        """Return the state that has the binaries of a member's current version."""
        return self._deployment.versions.state_of(name) or self.state

    async def members(self) -> tuple[MemberUp, ...]:
        await self._resolve_metrics_server()
        self._addresses.remember(found := await self.containers.all())
        return tuple(describe_member(self._state_of(name), spec, found.get(name)) for name, spec in self._specs.items())

    async def pull(self, call: LeverCall) -> None:
        """Run an action, such as kill or pause, on a member by dispatching it to the responsible component."""
        if isinstance(call, Shape | Unshape):  # the sender may also be the unlisted services
            await (self.shape_together([call]) if isinstance(call, Shape) else self._links.unshape(call))
            return
        spec = self._spec(call.member)
        if isinstance(call, Kill | Stop | Leave):
            self._incidents.expect_exit(spec.name)
        match call:
            case Kill() | Stop():
                async with self._proxies.closed_for_kill([spec.name] if isinstance(call, Kill) else ()):
                    await self._stop(call)
            case Pause():
                await self._lifecycle.pause(spec.name, self._incidents.expect_event)
            case Resume():
                await self._lifecycle.resume(spec.name, self._incidents.expect_event)
            case Start():
                await self._start(spec)
                await self._wait_until_ready(spec.name)
            case RollOut() | EndRollout():
                raise EnvironmentProblem("only a Kubernetes Deployment can roll out")
            case SelectVersion():
                self.member_versions.select(spec.name, call.version)
            case Leave():
                await (await self._build_membership_client(excluding=spec.name)).remove(spec.name)
                await self._deployment.remove_member(spec.name)
            case Join():
                await self._join(spec)
            case Impose() | Lift():
                await self._change_condition(call, spec)

    async def shape_together(self, calls: Sequence[Shape]) -> None:
        for name in {name for call in calls if call.policy.port for name in call.policy.port_of}:
            self._incidents.note(name, "kept its blocked port open to probes and workloads, which run outside the project")
        await self._links.shape(calls)

    async def _stop(self, call: Kill | Stop) -> None:
        """Drain the member if the call requests it, then kill or stop its container."""
        if isinstance(call, Stop) and call.drain and (await self.containers.require(call.member)).up:
            await drain(call.member, self._description.drain, self.check)
        with self._incidents.stopping(call.member):
            if isinstance(call, Stop):
                within = self._description.stop_within if self._settings.fixed_stop_timeout else None
                await self._lifecycle.stop(call.member, within)
            else:
                await self._lifecycle.kill(call.member)

    async def _stop_or_kill(self, member: str) -> None:
        if member not in self._incidents.stopped_outside:
            with self._incidents.stopping(member):
                await self._lifecycle.stop_or_kill(member)

    async def start_without_waiting(self, member: str) -> None:
        await self._start(self._spec(member))

    async def _start(self, spec: MemberSpec, *, joining: bool = False) -> None:
        """Start a member's container with its earlier addresses, and reapply the active faults.

        With ``joining``, the container is created anew, for a member that rejoins its cluster.
        """

        async def create() -> None:
            await self._deployment.up(await self._routes.location(), joining=spec.name)
            await self._limits.reapply(spec.name)

        if self._keeps_outside_stops and spec.name in self._incidents.stopped_outside:
            raise EnvironmentProblem(f"{spec.name} was stopped from outside the run, so only `recover` starts it")
        if version := self.member_versions.selected_for(spec.name):
            await self._switch_version(spec.name, version)
        await require_unchanged_binaries(
            self._deployment.versions.spec_of(spec.name) or spec, self._state_of(spec.name).binaries
        )
        await self._starter.start(spec.name, create=create if joining else None)

    async def _switch_version(self, name: str, version: Version) -> None:
        """Give a member that is down a container of the selected version."""
        await self._lifecycle.finish_stopping(name)
        if (container := await self.containers.require(name)).up:
            return
        if self._settings.project:
            await self._replacements.switch(name, version)
        else:
            await keep_output(self.containers, name, container)
            await self._deployment.switch(name, version, await self._routes.location())
        await self._limits.reapply(name)

    async def reattach_sidecars(self, member: str) -> bool:
        return await self._starter.reattach_sidecars(member)

    async def wait_for_health_checks(self) -> None:
        await wait_until_checked(self.containers, self._were_healthy, self._settings.within)

    async def read_readiness(self) -> dict[str, CheckResult]:
        return decided_health(await self.containers.all())

    async def read_crash_output(self, member: str) -> str:
        with contextlib.suppress(EnvironmentProblem):
            if (await self.containers.require(member)).restarts:  # only the restart policy raises it
                return await self.last_output(member)
        return ""

    def started_after(self, member: str) -> int | None:
        return self._starter.started_after.get(member)

    def running_since(self, member: str) -> int | None:
        return self._starter.running_since.get(member)

    async def _wait_until_ready(self, name: str) -> None:
        ready = self._description.readiness_check_of(name) if name in self._specs else None
        check, within = (ready.check, ready.within) if ready is not None else (None, self._settings.within)
        await self._lifecycle.wait_until_ready(name, check, within, may_exit=name not in self._specs)

    async def _join(self, spec: MemberSpec) -> None:
        """Add a member to the system's membership list if it is missing, and start the member.

        The old container is removed before the member is added, so a listed member can always be started as it is.
        """
        roster = await self._build_membership_client(excluding=spec.name)
        if not await roster.is_listed(spec.name):
            await self._deployment.remove_member(spec.name)
            await roster.add(spec.name)
        await self._start(spec, joining=await self.containers.find(spec.name) is None)
        await self._wait_until_ready(spec.name)

    async def _build_membership_client(self, *, excluding: str = "") -> MembershipClient:
        """Return a client that edits the cluster's membership list through the running members, except ``excluding``."""
        up = [
            name
            for name, container in (await self.containers.all()).items()
            if name != excluding and container.up and not container.paused
        ]
        return MembershipClient.from_description(
            self._description, self._specs, up=lambda: up, secrets=self.secrets, client=self._client
        )

    async def _change_condition(self, call: Impose | Lift, spec: MemberSpec) -> None:
        """Apply (``Impose``) or revert (``Lift``) a limit, a signal to one process or a user-defined action."""
        match call:
            case _ if is_proxy_call(call):
                await self._proxies.change(call)
            case Impose(condition=limit) if condition_name(limit) in RESOURCES:
                await self._limits.impose(spec.name, call.layer, limit)
            case Lift() if call.condition in RESOURCES:
                await self._limits.lift(spec.name, call.layer, call.condition)
            case Impose(condition=ProcessHit()):
                await self._processes[spec.name].running()
                for table in self._processes.values():  # the other targets may still be starting their helpers
                    await table.wait_until_idle()
                await self._actions.change(call, spec)
            case Impose(condition=NamedLever()) | Lift(condition="named-lever"):
                await self._actions.change(call, spec)
            case Lift(condition="hit-process"):
                self._has_process_helpers = True
                await self._actions.change(call, spec)
                self._actions.forget(call)  # another measurement would need the helper container again
                if self._plan is None:
                    await self._processes[spec.name].remove_helper()
            case _:
                raise EnvironmentProblem(f"{lever_name(call)} is not possible on {spec.name}, because it is a container")

    async def observe(self) -> dict[str, MemberState]:
        """Return each member's current state, with its active faults. A member without a container is down."""
        links, proxy_faults = await self._links.read_active_layers(), await self._proxies.readings()
        listed = await (await self._build_membership_client()).membership() if self._description.membership is not None else {}
        found, states = await self.containers.all(), {}
        self._addresses.remember(found)
        self._unchecked = find_unchecked(found, self._were_healthy or ())
        for name, spec in self._specs.items():
            counts = links.get(name, {})
            limits = (self._limits.seen(name, found[name]) if name in found else {}) | proxy_faults.get(name, {})
            states[name] = structs.replace(
                build_member_state(self._state_of(name), spec, found.get(name)),
                layers=tuple(sorted(counts)),
                counts=counts,
                membership=listed.get(name, ""),
                conditions=limits | await self._actions.seen(spec, frozen=name in found and found[name].paused),
                settings=describe_settings(
                    name,
                    found,
                    stopping=self._lifecycle.is_stopping(name, found[name]),
                    has_ready_check=self._description.readiness_check_of(name) is not None,
                )
                if name in found and self._plan is None  # a run's own project is about to be removed
                else UNSET,
            )
        unlisted, counts = {name: one for name, one in found.items() if name not in self._specs}, links.get(UNLISTED, {})
        if unlisted or counts:
            settings = describe_unlisted_services(unlisted) if self._plan is None else UNSET
            states[UNLISTED] = MemberState(
                up=True, paused=False, layers=tuple(sorted(counts)), counts=counts, settings=settings
            )
        return states

    async def observe_each(self) -> dict[str, MemberState | EnvironmentProblem]:
        """Return each member's state without its active faults, or the error that prevented reading it."""
        try:
            found = await self.containers.all()
        except EnvironmentProblem as error:
            return dict.fromkeys(self._specs, error)
        return {name: build_member_state(self._state_of(name), spec, found.get(name)) for name, spec in self._specs.items()}

    async def last_output(self, member: str) -> str:
        return await self._lifecycle.last_output(member)

    async def last_exit(self, member: str) -> MemberExit | None:
        output = await self.last_output(member)  # first, so that the Engine has had time to report the exit
        container = (await self.containers.all()).get(member)
        if container is None or member in self._incidents.stopped_outside:
            return None
        code = self._incidents.last_exit_code(member) if container.exit_status is None else container.exit_status
        return MemberExit(code=code, output=output, over_limit=code == 137 and self._incidents.ran_out_of_memory(member))

    async def list_processes(self, member: str) -> list[ListedProcess]:
        self._has_process_helpers = True
        return await self._processes[member].running()

    async def holders(self, role: str) -> frozenset[str]:
        """Return the members that currently have a role, such as leader."""
        return await role_holders(role, self._description, check_member=self.check, timeout_of=timeout_for_check)

    async def ping_gateway(self) -> None:
        await self.containers.engine.request("GET", "/_ping")

    async def read_restarts(self, names: Collection[str], *, restarted: Collection[str] = ()) -> dict[str, tuple[int, bool]]:
        """Return the restart counts and states of the named containers, and of those that began to crash during the run."""
        return {
            name: (one.restarts, one.up)
            for name, one in (await self.containers.all()).items()
            if one.restarts  # Docker counts only restarts by its policy
            and (name in names or name in restarted or one.restarts > self._restarts_before.get(name, one.restarts))
        }

    async def next_service_crash(self) -> MemberDied:
        """Wait for a crash of an unlisted service. A job exits with code 0, and a sidecar ends with its member."""
        while True:
            name, code = await self._incidents.exits.get()
            is_error = code != 0 and not MemberExit(code=code).was_signalled
            if name in self._specs or not is_error or self._description.select_may_exit([name]):
                continue
            with contextlib.suppress(EnvironmentProblem):
                found = await self.containers.all()
                if name in found and not any(
                    found[name].shares_a_namespace_of(found[one]) for one in self._specs if one in found
                ):
                    ended = MemberExit(code=code, output=await self.last_output(name))
                    return MemberDied(member=name, detail="its container exited with an error", exit=ended)

    async def next_outside_change(self) -> ProblemNoted:
        return await self._incidents.outside_changes.get()

    async def was_just_stopped_on_request(self, member: str) -> bool:
        container = await self.containers.find(member)
        return container is not None and await was_signalled_to_stop(self.containers.engine, container)

    async def was_stopped_since(self, member: str, since: int, *, last_fault: int) -> bool:
        return await self._lifecycle.was_stopped_since(member, since, last_fault=last_fault)

    async def was_redeployed(self, before: Mapping[str, MemberState]) -> bool:
        """Return whether all the members' containers from ``before`` have been removed."""
        old = {state.identity.partition("@")[0] for state in before.values() if state.identity}
        return bool(old) and old.isdisjoint(one.id[:12] for one in (await self.containers.listed()).values())

    async def check(self, member: str, check: Check, timeout: Duration) -> CheckResult:  # noqa: ASYNC109  # part of the check
        """Run a check against a member from this machine, which no network fault affects."""
        if isinstance(check, ReadyCheck):
            return await read_health(self.containers, member)
        values = self._spec(member).values
        if isinstance(check, CommandCheck):
            try:
                values = await self._routes.resolve_command_values(check.argv, values)
            except EnvironmentProblem as error:
                return CheckResult(False, error.message)
        return await run_redacted_check(
            reconnect_unless_member(check),
            values=values,
            secrets=self.secrets,
            may_run=self._may_run,
            client=self._client,
            timeout=timeout,
            marker=self.marker,
            reach=self._routes,
        )

    async def run_member_command(
        self, member: str, argv: tuple[str, ...], *, what: str, within: Duration, undoes: bool
    ) -> CommandResult:
        """Run a user-defined command for a member on this machine, with ``docker`` set to the environment's Docker Engine.

        ``undoes`` marks a command that reverts a fault. ``what`` names the command in messages.
        """
        runner = CommandRunner.beside(self._description.path, secrets=self.secrets, may_run=self._may_run)
        values = await self._routes.resolve_command_values(argv, self._spec(member).values)
        env = build_docker_env(saved_engine_variables(self.state)) | {MARKER_VARIABLE: self.marker}
        ledger = Ledger(folder=self._folder, required=not undoes)
        return await runner.run(argv, what=what, values=values, env=env, within=within, ledger=ledger)

    def open_workload_client(self, workload: Workload) -> WorkloadClient:
        """Return a client that reaches the members from this machine, which no network fault affects."""
        routes, folder = self._routes.remembered(), Path(self._description.path).parent
        self._workload_access = self._workload_access or ClientAccess(
            values={name: spec.values for name, spec in self._specs.items() if spec.is_mesh_member},
            location=lambda _: routes,
            locate=self.locate,
            http=member_client(self._description.tls, folder, connect=routes.connect),
            tls=(self._description.tls, folder),
            secrets=self.secrets,
            may_run=self._may_run,
            folder=folder,
            env={MARKER_VARIABLE: self.marker},
            ledger=Ledger(folder=self._folder, required=True),
        )
        return open_client(workload, self._workload_access)

    async def locate(self, member: str) -> dict[str, str]:
        return await self._routes.remembered().locate(self._spec(member))

    async def watch_incidents(self) -> None:
        await self._incidents.watch()

    def take_incidents(self) -> list[ProblemNoted]:
        """Return the restarts and OOM kills, the ways around partitions, and what the run shared with other projects."""
        notes = [ProblemNoted(where="project", message=warning) for warning in self._warnings]
        for partition, relays in self._links.relays.items():
            names = [name for name in relays if name not in self.capabilities().members]
            message = f"{', '.join(names)} had no links cut; if members talk through a service, use `links: everyone`"
            notes += [ProblemNoted(where=f"partition {partition}", message=message)] if names else []
        for name, table in self._processes.items():
            notes += (ProblemNoted(where=name, message="the revert restarted it", replaced_at=at) for at in table.stopped_at)
            table.stopped_at.clear()
        while self._limits.changed_outside:
            name, limit = self._limits.changed_outside.pop()
            self._incidents.note(name, f"got the limit {limit:.12g} {OUTSIDE_LIMIT}")
        for name in self._unchecked:
            self._incidents.note(name, "may be unhealthy, which only Docker's next health check will show")
        self._warnings, self._unchecked, self._links.relays = [], [], {}
        return [*self._incidents.take(), *notes]

    def allow(self, commands: Allowlist) -> None:
        self._may_run |= commands

    def scrape_targets(self) -> dict[str, str]:
        return {name: spec.metrics for name, spec in self._specs.items() if spec.metrics}

    def client(self) -> httpx2.AsyncClient:
        return self._client

    async def _resolve_metrics_server(self) -> None:
        """Look up and store the URL at which this process can reach the external metrics server, if there is one."""
        if self._description.metrics is not None and (server := self._description.metrics.external) is not None:
            self._server = await self._routes.resolve_url(render(server.access.url, self.state.members[0].values))

    def metric_server_url(self) -> str:
        return self._server

    async def quiesce(self) -> tuple[str, ...]:
        """Kill the commands that a dead runner left running, and return a message for each that could not be stopped."""
        with contextlib.suppress(EnvironmentProblem):  # the rollback reports an Engine that does not respond
            await self._addresses.remove_placeholders()
        return await kill_orphaned_commands(self._folder)

    async def teardown(self) -> tuple[str, ...]:
        """End leftover commands, remove the project unless it is managed externally, and describe what remains."""
        survivors = await asyncio.to_thread(kill_all, self.marker, within_s=2.0) if self._description.proxies else ()
        running = (f"process {process.pid} ({process.member}) is still running" for process in survivors)
        return (*running, *await self.quiesce(), *(() if self._settings.project else await self._deployment.remove()))

    async def close(self) -> None:
        await self._limits.close()
        if self._has_process_helpers and self._plan is None:  # a measurement that overlapped the revert starts the helper again
            with contextlib.suppress(EnvironmentProblem):
                await self._signal_helpers.remove()
        await self._client.aclose()
        if self._workload_access is not None:
            await self._workload_access.http.aclose()
        await self.containers.engine.aclose()

    def _spec(self, member: str) -> MemberSpec:
        if member not in self._specs:
            raise EnvironmentProblem(f"there is no member {member!r} in environment {self._description.name}")
        return self._specs[member]


async def _gather_fail_fast(awaitables: Iterable[Awaitable[object]]) -> None:
    """Run the awaitables concurrently. The first failure cancels the others and is raised."""
    tasks = [asyncio.ensure_future(awaitable) for awaitable in awaitables]
    try:
        await asyncio.gather(*tasks)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
