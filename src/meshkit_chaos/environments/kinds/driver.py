"""The plug-in interface that each environment kind implements.

Runs, ``env``, ``recover`` and ``doctor`` use only this interface, and never branch on the name of a kind.
"""

from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from importlib import import_module
from pathlib import Path
from typing import Any, Protocol, cast

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.base.errors import CannotRun, EnvironmentProblem, PluginError, UsageError
from meshkit_chaos.environments.commands.allowlist import Allowlist
from meshkit_chaos.environments.needs import Need, describe_unmet
from meshkit_chaos.environments.protocol import Environment
from meshkit_chaos.environments.secrets.resolution import Secrets
from meshkit_chaos.environments.state import EnvironmentState
from meshkit_chaos.faults import MemberState
from meshkit_chaos.plan import Plan
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.registry import KINDS, packages_of_kind
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.verdict.journal.events import LogCollected, ProblemNoted


class StandingEnvironment(Environment, Protocol):
    """An environment that exists before a run starts, and whose saved state other processes can read."""

    @property
    def state(self) -> EnvironmentState:
        """The saved state of the environment, which contains no secret values."""
        ...

    @property
    def secrets(self) -> Secrets: ...

    @property
    def same_boot(self) -> bool:
        """Whether the saved state can still describe the running members.

        This is false for members on this machine if it has rebooted since the state was saved.
        """
        ...

    def allow(self, commands: Allowlist) -> None:
        """Add commands to the list of user-configured commands that the environment is allowed to run."""
        ...

    async def observe_each(self) -> dict[str, MemberState | EnvironmentProblem]:
        """Observe every member independently, and return its state or the error that prevented the observation."""
        ...

    async def quiesce(self) -> tuple[str, ...]:
        """Stop the commands and helpers that a crashed runner left acting on the members.

        Returns a message for each one that could not be stopped.
        """
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class EnvironmentRequest:
    """The parameters for deploying an environment or attaching to one.

    ``folder`` receives its state. ``variables`` holds the ``--var`` overrides. ``may_run`` holds the commands that the user
    allowed. ``plan`` is the single run that the environment is created for, or None for a persistent environment.
    ``actions`` names further actions (levers) that the environment must be prepared for.
    """

    description: EnvironmentDescription
    folder: Path
    id: str
    marker: str
    variables: Mapping[str, str]
    may_run: Allowlist
    plan: Plan | None = None
    actions: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True, kw_only=True)
class DeploymentReview:
    """Why planned runs cannot start, what they may change outside their environment, and what else the user should know."""

    problems: Sequence[str] = ()
    warnings: Sequence[str] = ()
    notes: Sequence[str] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class ProjectSources:
    """The local files of a system, besides those that its environment file passes to commands.

    Its images are built from ``contexts`` and ``dockerfiles``, with the arguments in ``build_settings``.
    ``inputs`` are read at deployment. ``mounts`` are the bind mounts among them, and ``member_mounts`` are those that the
    members see as files.
    """

    contexts: Sequence[Path] = ()
    dockerfiles: Sequence[Path] = ()
    build_settings: str = ""
    inputs: Sequence[Path] = ()
    mounts: Sequence[Path] = ()
    member_mounts: Sequence[Path] = ()


class Driver:
    """The base class for the driver of an environment kind, which creates, reopens and cleans up its environments.

    A kind that deploys members overrides ``prepare_deployment``, and a kind that attaches to existing members overrides
    ``register``. Both override ``open``. A simulated kind overrides ``create_simulation``. All other methods are optional.
    """

    watched = True
    """Whether a run needs a watchdog. False if the members end with the runner's process."""
    local = False
    """Whether members are processes on this machine, which must then have enough resources for them."""

    def complete_description(self, description: EnvironmentDescription) -> EnvironmentDescription:
        """Return the description with the timeouts that come from the system's own files. This is called before planning."""
        return description

    def prepare_deployment(self, request: EnvironmentRequest) -> StandingEnvironment:
        """Return a new environment that is ready for ``deploy``, without starting any member.

        No deadline applies yet, so slow preparation belongs here. Raises CannotRun if this kind cannot be deployed.
        """
        raise CannotRun(f"an environment of kind {request.description.kind} cannot be deployed")

    def register(self, request: EnvironmentRequest) -> EnvironmentState:
        """Save and return the state needed to reach a system that is already running, without affecting any member.

        Raises CannotRun if this kind cannot be attached to.
        """
        raise CannotRun(f"an environment of kind {request.description.kind} cannot be attached to")

    def with_current_members(self, description: EnvironmentDescription, variables: Mapping[str, str]) -> EnvironmentDescription:
        """Return an existing system's description with the members that it has now, if the file leaves them open.

        Raises CannotRun.
        """
        return description

    def identify_system(self, description: EnvironmentDescription) -> str:
        """Return a stable, readable name of the existing system that a file refers to, such as its namespace and cluster.

        Files with the same ``name`` share their lock and saved state unless this differs. It is empty if only ``name``
        identifies the system. ``description`` has the ``--var`` overrides applied. Nothing is contacted. Raises CannotRun.
        """
        return ""

    def identify_registered_system(self, state: EnvironmentState) -> str:
        """Return what ``identify_system`` returned at registration. Override this if that depends on more than the file."""
        return self.identify_system(state.description)

    def locate_cluster(self, description: EnvironmentDescription) -> str:
        """Return the ``cluster_address`` that an environment from this file would have, if it is ``InCluster``."""
        return ""

    def identify_members(self, state: EnvironmentState) -> frozenset[Hashable]:
        """Return values that two registered environments have in common if they share a member, whatever their names."""
        return frozenset()

    def create_simulation(self, request: EnvironmentRequest, clock: Clock) -> Environment:
        """Return an environment that runs in virtual time on ``clock``. Raises CannotRun if this kind cannot do that."""
        raise CannotRun(f"an environment of kind {request.description.kind} does not run in virtual time")

    def open(self, state: EnvironmentState, folder: Path) -> StandingEnvironment:
        """Open an environment that was deployed or registered earlier, possibly by another process.

        Raises EnvironmentProblem if this kind keeps no saved state.
        """
        raise EnvironmentProblem(
            f"an environment of kind {state.description.kind} has no saved state, but {folder} contains one"
        )

    def kill_members(self, marker: str, *, data: str) -> None:
        """Kill the members that a crashed runner deployed, without using the environment's saved state.

        ``marker`` is the unique id that tags the environment's processes, and ``data`` is its data directory. This is called
        before the saved state is read, because reading it may fail.
        """

    async def sweep(self, description: EnvironmentDescription, *, marker: str, data: str) -> tuple[str, ...]:
        """Tear down a deployed environment whose saved state is lost, and describe each resource that remains.

        ``marker`` is the unique id that tags its resources. ``data`` is its data directory, according to the run's journal.
        """
        return (f"the saved state of {description.name} is missing, so resources with the marker {marker} cannot be found",)

    async def recover_lost_runs(self, description: EnvironmentDescription) -> dict[str, tuple[str, ...]] | None:
        """Remove what dead runs deployed, without their results or state, and describe what remains of each by its name.

        Returns None if this kind can find such a deployment only through the run's results.
        """
        return None

    async def collect_logs(self, environment: StandingEnvironment, into: Path) -> list[LogCollected | ProblemNoted]:
        """Copy the members' logs to ``into`` before teardown, with secrets redacted, and return the journal events."""
        return []

    def list_deployment_needs(self, description: EnvironmentDescription) -> Iterable[Need]:
        """Return what deploying the environment needs from any machine. Nothing is contacted."""
        return ()

    def list_scenario_needs(self, description: EnvironmentDescription, scenario: Scenario) -> Iterable[Need]:
        """Return what the scenario's faults need from any machine. Nothing is contacted."""
        return ()

    def find_unsupported_faults(self, plan: Plan) -> Iterable[str]:
        """Return a message for each part of a plan that the environment file allows but that is impossible here."""
        return describe_unmet(self.list_scenario_needs(plan.environment, plan.scenario))

    def find_plan_warnings(self, plans: Sequence[Plan]) -> Iterable[str]:
        """Return warnings about anything on this machine that lets the planned runs start but may keep them from passing.

        ``plans`` has at least one plan.
        """
        return ()

    def review_deployment(self, plans: Sequence[Plan]) -> DeploymentReview:
        """Examine the system's own files and surroundings for the ``plan`` command. ``plans`` has at least one plan."""
        return DeploymentReview()

    def find_sources(self, description: EnvironmentDescription) -> ProjectSources:
        """Return the files that the system's own configuration refers to. Raises CannotRun."""
        return ProjectSources()

    def find_prebuilt_images(self, description: EnvironmentDescription) -> dict[str, str]:
        """Return the images that a deployment uses but does not build, each with the revision that it reports, or "".

        Raises CannotRun or EnvironmentProblem.
        """
        return {}

    def build_images(self, description: EnvironmentDescription, relocate: Callable[[str], str]) -> dict[str, str]:
        """Build the system's images from relocated source paths, and return the value for ``with_images``.

        Raises EnvironmentProblem if a build fails.
        """
        return {}

    def has_images(self, images: Mapping[str, str]) -> bool:
        """Return whether the images of an earlier ``build_images`` still exist. Raises CannotRun."""
        return True

    def with_images(self, description: EnvironmentDescription, images: Mapping[str, str]) -> EnvironmentDescription:
        """Return the description of the system with these images in place of the ones that it would build."""
        return description

    def find_missing_programs(self, state: EnvironmentState) -> tuple[str, ...]:
        """Return the programs that this machine lacks to revert faults in a registered environment."""
        return ()

    def describe_ci_requirements(self, description: EnvironmentDescription) -> Iterable[str]:
        """Describe what a hosted CI runner may lack to run this environment, each with its remedy."""
        return ()

    def build_permission_manifests(
        self, description: EnvironmentDescription, scenarios: Sequence[Scenario], *, account: str
    ) -> list[dict[str, Any]]:
        """Return the manifests that an administrator applies so that ``account`` can run these scenarios, and no more.

        Raises UsageError if this kind does not use Kubernetes roles.
        """
        raise UsageError(
            f"{description.name} is of kind {description.kind}, which does not use Kubernetes roles",
            hint="choose a Kubernetes environment with --env",
        )

    def pages(self, description: EnvironmentDescription) -> dict[str, str] | None:
        """Return each member's metrics address, or None if the addresses are known only once the environment is up."""
        return None

    def needs_environment_client(self, description: EnvironmentDescription) -> bool:
        """Return whether members can be scraped only through the environment's own HTTP ``client``."""
        return True

    def has_local_members(self, description: EnvironmentDescription) -> bool:
        """Return whether members run on this machine, so that its load can explain their failures."""
        return self.local

    def describe_shared_resource(self, description: EnvironmentDescription) -> str:
        """Return what two deployments would share, which keeps them from running side by side, or "" if nothing."""
        return f"deployments of the kind {description.kind} may share resources"

    def build_pid_finder(self, environment: Environment) -> Callable[[], list[int]] | None:
        """Return a function that lists the pids of the members on this machine, or None if they cannot be identified."""
        return None


def load_driver(description: EnvironmentDescription) -> Driver:
    """Import and return the driver for an environment's kind."""
    return cast(Driver, import_module(f"{packages_of_kind(description.kind).acting}.driver").DRIVER)


def find_obstacles(plan: Plan, *, deploys: bool) -> tuple[str, ...]:
    """Return every reason why the plan cannot run from this machine. ``deploys`` is false for an environment that is up."""
    driver = load_driver(plan.environment)
    needs = driver.list_deployment_needs(plan.environment) if deploys else ()
    return tuple(dict.fromkeys((*describe_unmet(needs), *driver.find_unsupported_faults(plan))))


def require_supported_faults(plan: Plan, *, deploys: bool = False) -> None:
    """Raise CannotRun with the reasons of ``find_obstacles``, if there are any."""
    if reasons := "; ".join(find_obstacles(plan, deploys=deploys)):
        raise CannotRun(reasons)


def require_complete_plugin(environment: object, kind: str) -> None:
    """Raise PluginError if the environment object of a plug-in lacks a method of the environment protocols.

    Otherwise only the watchdog might notice, during a fault.
    """
    required = (name for protocol in (Environment, StandingEnvironment) for name in vars(protocol) if not name.startswith("_"))
    if kind not in KINDS and (missing := [name for name in required if not hasattr(environment, name)]):
        raise PluginError(
            f"the environment of the plug-in {kind!r} lacks {', '.join(missing)}", hint="fix or upgrade that package"
        )
