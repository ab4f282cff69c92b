"""The run targets that deploy or simulate an environment for each run, and the wiring that all run targets share."""

import asyncio
import hashlib
import os
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import NotRequired, Protocol, TypedDict, Unpack

from msgspec import structs

from meshkit_chaos.base.clock import Clock, SystemClock
from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.base.logs import add_redactor
from meshkit_chaos.base.redaction.redactor import Redactor
from meshkit_chaos.environments.binaries.version_overrides import settings_of
from meshkit_chaos.environments.commands.allowlist import (
    NO_COMMANDS,
    Allowlist,
    CommandUse,
    build_allowlist,
    environment_commands,
    reject_commands,
    scenario_commands,
)
from meshkit_chaos.environments.kinds.driver import (
    EnvironmentRequest,
    StandingEnvironment,
    load_driver,
    require_complete_plugin,
    require_supported_faults,
)
from meshkit_chaos.environments.kinds.simulated.virtual_time import VirtualClock, VirtualTimeLoop, run_in_virtual_time
from meshkit_chaos.environments.members.logs import LOGS
from meshkit_chaos.environments.needs import require_linux
from meshkit_chaos.environments.network.http_clients import require_usable_certificates
from meshkit_chaos.environments.protocol import Environment, asked_from
from meshkit_chaos.environments.registry import remove_run_state, run_state_folder
from meshkit_chaos.environments.sampling.coordinator import Sampler
from meshkit_chaos.environments.sampling.machine_load import MACHINE_VARIABLE, LocalMachine, MachineSource
from meshkit_chaos.environments.sampling.overlapping_pods import HasOverlappingPods
from meshkit_chaos.environments.sampling.servers.annotations import Annotator
from meshkit_chaos.environments.secrets.resolution import Secrets, build_redactor, learn_scenarios, save_credentials
from meshkit_chaos.environments.templates import platform_name, with_variables
from meshkit_chaos.plan import Capabilities, Plan, capabilities_of
from meshkit_chaos.plan.upgrades import has_upgrade
from meshkit_chaos.report.files import preload_report_template
from meshkit_chaos.run.builds.last_release import with_last_release
from meshkit_chaos.run.engine.child_process import run_in_process
from meshkit_chaos.run.engine.event_loop import CollectLogs
from meshkit_chaos.run.engine.single_run import RunSetup, run_once
from meshkit_chaos.run.rollback.after_crash import touched_nothing
from meshkit_chaos.run.rollback.watchdog_client import FollowUpCommand
from meshkit_chaos.run.targets.monitoring import build_grafana_annotator, build_metrics_connection
from meshkit_chaos.run.workloads.runner import WorkloadRunner
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.journal.files import Reader

_DEFAULT_SCRAPE_TIMEOUT = Duration(200 * 10**6)


@dataclass(frozen=True, slots=True, kw_only=True)
class ScheduledRun:
    """One run to execute: its ULID, its directory, its repeat number (from 1) and the build under test."""

    run: str
    folder: Path
    repeat: int
    subject: dict[str, str]
    readers: tuple[Reader, ...] = ()
    """Readers of this run's journal, besides those of the ``RunObservers``."""


class RunExecutor(Protocol):
    """An environment in which runs can be executed."""

    @property
    def description(self) -> EnvironmentDescription: ...
    @property
    def capabilities(self) -> Capabilities: ...

    def execute(self, plan: Plan, run: ScheduledRun) -> None:
        """Execute one run, and record it in the run's directory. Raises ChaosError only if the record could not be started."""
        ...


class RunTarget(RunExecutor, Protocol):
    """An opened environment: deployed for each run, simulated, or already running."""

    @property
    def redactor(self) -> Redactor: ...

    def authorize_commands(self, scenarios: Sequence[Scenario], *, allow: bool) -> None:
        """Permit the external commands that the environment file and the scenarios define to be executed.

        Raises CannotRun if there are any and ``allow`` is false.
        """
        ...

    def close(self) -> None:
        """Release the locks and other resources that are held on the environment between runs."""
        ...


@dataclass(slots=True, kw_only=True)
class RunObservers:
    """The callbacks that follow a run: a new reader for each journal, and a handler for a second interrupt signal."""

    make_reader: Callable[[], Reader] = field(default=lambda: lambda _: None)
    on_second_signal: Callable[[], None] = field(default=lambda: None)

    def run_in_process(self, work: Callable[[], None], run: ScheduledRun) -> None:
        """Call ``work`` in a child process to execute a run, and pass the run's journal entries to the observing callbacks.

        This is used for runs on real members.
        """
        readers = (self.make_reader(), *run.readers)
        run_in_process(
            work, run.folder, readers=readers, on_second_signal=self.on_second_signal, meanwhile=preload_report_template
        )


def require_usable_environment(description: EnvironmentDescription) -> Secrets:
    """Return a real environment's secrets. Raises CannotRun if no scenario could run in it from this machine."""
    require_linux()
    require_usable_certificates(description.tls, Path(description.path).parent)
    secrets = Secrets.from_description(description)
    secrets.require_all()
    return secrets


def hide_secrets(run_target: RunTarget, scenarios: Iterable[Scenario]) -> None:
    """Keep the secrets of an environment and of its scenarios out of all later messages and runs."""
    learn_scenarios(run_target.redactor, run_target.description, scenarios)
    add_redactor(run_target.redactor.text)


def prepare_redactor(environment: StandingEnvironment, plan: Plan, state: Path, *, known: Redactor) -> Redactor:
    """Return the redactor that a run shares with its environment, and save its credentials in the directory ``state``."""
    redactor = environment.secrets.redactor
    redactor.include(known)
    learn_scenarios(redactor, plan.environment, [plan.scenario])
    save_credentials(state, redactor)
    return redactor


def compute_environment_class(description: EnvironmentDescription) -> str:
    """Return the id of an environment's class, the group of environments whose results can be compared.

    The id is the class name plus a digest of the environment's kind, member count and platform.
    """
    facts = f"{description.kind}/{len(description.members)}/{platform_name()}"
    return f"{description.class_name}-{hashlib.sha256(facts.encode()).hexdigest()[:8]}"


def build_machine_monitor(environment: Environment, description: EnvironmentDescription) -> MachineSource | None:
    """Return the source of this machine's load measurements, or None if the members are not known to run here.

    Also return None if MESHKIT_CHAOS_MACHINE is "ignored". Without that setting, every run on a permanently busy machine would
    be inconclusive.
    """
    if os.environ.get(MACHINE_VARIABLE) == "ignored":
        return None
    driver = load_driver(description)
    return LocalMachine(driver.build_pid_finder(environment)) if driver.has_local_members(description) else None


def build_sampler(
    plan: Plan,
    environment: Environment,
    clock: Clock,
    annotator: Annotator | None = None,
    *,
    machine: MachineSource | None = None,
    workloads: WorkloadRunner | None = None,
    redactor: Redactor | None = None,
) -> Sampler:
    """Build the sampler that measures the plan's indicators in the environment."""
    metrics = plan.environment.metrics
    return Sampler(
        indicators=plan.scenario.indicators,
        members=plan.capabilities.members,
        targets=environment.scrape_targets(),
        every=plan.round_every,
        timeout=metrics.timeout if metrics else _DEFAULT_SCRAPE_TIMEOUT,
        check=environment.check,
        check_from=partial(asked_from, environment),
        clock=clock,
        client=environment.client() if load_driver(plan.environment).needs_environment_client(plan.environment) else None,
        tls=(plan.environment.tls, Path(plan.environment.path).parent),
        external=build_metrics_connection(plan.environment, environment, clock),
        annotator=annotator,
        machine=machine,
        measure_workload=workloads.measure if workloads else None,
        overlaps=environment if isinstance(environment, HasOverlappingPods) else None,
        redactor=redactor,
    )


def build_run_setup(
    plan: Plan, environment: Environment, clock: Clock, run: ScheduledRun, **target_fields: Unpack[TargetSetupFields]
) -> RunSetup:
    """Collect everything needed to execute one run, including its sampler and annotator.

    ``target_fields`` are the fields that depend on how the environment is provided, such as whether the run deploys it.
    """
    require_complete_plugin(environment, plan.environment.kind)
    annotator = build_grafana_annotator(plan.environment, environment, clock)
    machine = build_machine_monitor(environment, plan.environment)
    workloads = WorkloadRunner(plan, environment, clock, run=run.run)
    return RunSetup(
        run=run.run,
        plan=plan,
        folder=run.folder,
        environment=environment,
        environment_class=compute_environment_class(plan.environment),
        subject=run.subject,
        repeat=run.repeat,
        make_sampler=lambda: build_sampler(
            plan, environment, clock, annotator, machine=machine, workloads=workloads, redactor=target_fields.get("redactor")
        ),
        workloads=workloads,
        readers=(annotator.read,) if annotator is not None else (),
        watched=load_driver(plan.environment).watched,
        **target_fields,
    )


class TargetSetupFields(TypedDict):
    """The fields of a ``RunSetup`` that depend on whether the environment is deployed or already up."""

    deployed: bool
    environment_id: str
    environment_folder: str
    collect_logs: NotRequired[CollectLogs]
    redactor: NotRequired[Redactor]
    leases: NotRequired[tuple[int, ...]]
    follow_up: NotRequired[FollowUpCommand]


class DeployedRunTarget:
    """An executor of scenario runs that deploys a new environment for each run and removes it afterwards.

    ``deploy_error`` is the reason why nothing can be deployed. Each run is then recorded with that reason and not started.
    """

    def __init__(
        self,
        description: EnvironmentDescription,
        variables: dict[str, str],
        observers: RunObservers,
        *,
        deploy_error: CannotRun | None = None,
        find_release: Callable[[EnvironmentDescription], EnvironmentDescription] = with_last_release,
    ) -> None:
        self.description = with_variables(description, variables)  # reject an invalid --var before anything starts
        self.description = load_driver(description).complete_description(self.description)
        self.capabilities = capabilities_of(description)
        self._variables = variables
        self._observers = observers
        self._deploy_error = deploy_error
        self._find_release = find_release
        self._with_release: EnvironmentDescription | CannotRun | None = None
        self._allowed_commands: Allowlist = NO_COMMANDS
        self.redactor = require_usable_environment(self.description).redactor

    def authorize_commands(self, scenarios: Sequence[Scenario], *, allow: bool) -> None:
        """Permit the external commands that the environment file and the scenarios define to be executed.

        Raises CannotRun if there are any and ``allow`` is false.
        """
        uses = (*environment_commands(self.description, used_by=scenarios), *scenario_commands(scenarios))
        if settings_of(self.description, "old").release and any(map(has_upgrade, scenarios)):
            binaries = self.description.binaries.values()
            uses += tuple(
                CommandUse(f"the last release, build of {binary.name}", binary.build) for binary in binaries if binary.build
            )
        self._allowed_commands = grant_commands(uses, allow=allow)

    def execute(self, plan: Plan, run: ScheduledRun) -> None:
        """Check that this machine supports the environment and the plan, and execute one run in a child process."""
        if self._deploy_error is not None:
            raise self._deploy_error
        require_supported_faults(plan, deploys=True)
        work = partial(self._deploy_and_run, self._description_for(plan), plan, run, state := run_state_folder(run.run))
        try:
            self._observers.run_in_process(work, run)
        finally:
            if not run.folder.exists() or touched_nothing(run.folder):
                remove_run_state(state, run.run)

    def _description_for(self, plan: Plan) -> EnvironmentDescription:
        """Return the environment to deploy. The last release is looked up once, and only if a scenario upgrades from it."""
        if not (settings_of(self.description, "old").release and has_upgrade(plan.scenario)):
            return self.description
        try:
            self._with_release = self._with_release or self._find_release(self.description)
        except CannotRun as error:
            self._with_release = error
        if isinstance(self._with_release, CannotRun):
            raise self._with_release
        return self._with_release

    def _deploy_and_run(self, description: EnvironmentDescription, plan: Plan, run: ScheduledRun, state: Path) -> None:
        """Deploy the environment with its state in ``state``, execute one run on it, and tear it down."""
        driver, clock = load_driver(self.description), SystemClock()
        request = _build_environment_request(
            description, run, variables=self._variables, allowed_commands=self._allowed_commands
        )
        environment = driver.prepare_deployment(replace(request, plan=plan, folder=state))
        setup = build_run_setup(
            plan,
            environment,
            clock,
            run,
            deployed=True,
            environment_id=self.description.name,
            environment_folder=str(state),
            collect_logs=lambda: driver.collect_logs(environment, run.folder / LOGS),
            redactor=prepare_redactor(environment, plan, state, known=self.redactor),
        )
        asyncio.run(run_and_close(setup, clock))

    def close(self) -> None:
        """Do nothing, because no resources are held between runs."""


def _build_environment_request(
    description: EnvironmentDescription, run: ScheduledRun, *, variables: dict[str, str], allowed_commands: Allowlist
) -> EnvironmentRequest:
    return EnvironmentRequest(
        description=description,
        folder=run.folder / "environment",
        id=description.name,
        marker=run.run,
        variables=variables,
        may_run=allowed_commands,
    )


async def run_and_close(request: RunSetup, clock: Clock) -> None:
    """Execute one run, and close its environment even if the run fails."""
    try:
        await run_once(request, clock)
    finally:
        await request.environment.close()


class SimulatedRunTarget:
    """An executor of scenario runs that simulates the environment in virtual time, inside this process."""

    def __init__(self, description: EnvironmentDescription, variables: dict[str, str], observers: RunObservers) -> None:
        self.description = with_variables(description, variables)
        self.capabilities = capabilities_of(description)
        self._variables = variables
        self._observers = observers
        self.redactor = build_redactor(self.description)  # a simulation reads no declared secrets

    def authorize_commands(self, scenarios: Sequence[Scenario], *, allow: bool) -> None:
        del allow
        reject_simulated_commands(scenarios)

    def execute(self, plan: Plan, run: ScheduledRun) -> None:
        """Execute one run against a new simulated environment, in virtual time."""
        loop = VirtualTimeLoop()
        clock = VirtualClock(loop)
        request = _build_environment_request(self.description, run, variables=self._variables, allowed_commands=NO_COMMANDS)
        environment = load_driver(self.description).create_simulation(request, clock)
        setup = build_run_setup(
            plan,
            environment,
            clock,
            run,
            deployed=True,
            environment_id=self.description.name,
            environment_folder="environment",
            redactor=self.redactor,
        )
        run_in_virtual_time(loop, run_and_close(replace(setup, readers=(self._observers.make_reader(),)), clock))

    def close(self) -> None:
        """Do nothing, because no resources are held between runs."""


def reject_simulated_commands(scenarios: Iterable[Scenario]) -> None:
    """Raise CannotRun if a probe uses a command. A simulation runs none, so the probe would always fail."""
    if uses := scenario_commands(structs.replace(scenario, workloads=()) for scenario in scenarios):
        raise CannotRun(
            f"a simulated environment cannot run commands, such as {uses[0]}", hint="choose a real environment with --env"
        )


def grant_commands(uses: tuple[CommandUse, ...], *, allow: bool) -> Allowlist:
    """Return an allowlist that permits exactly these external commands from the user's YAML files to be executed.

    Raises CannotRun, listing the commands, if there are any and ``allow`` is false.
    """
    if not allow:
        reject_commands(uses)
    return build_allowlist(uses)
