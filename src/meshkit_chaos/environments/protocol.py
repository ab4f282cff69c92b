"""The interface that every environment implements, and its optional extensions.

All operations are asynchronous and bounded in time, and every action (lever call) is idempotent.
"""

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Protocol, runtime_checkable

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.actions.process_table import ListedProcess
from meshkit_chaos.faults import LeverCall, MemberState, Shape, Start
from meshkit_chaos.faults.actions import Version
from meshkit_chaos.faults.conditions import RequestFilter
from meshkit_chaos.plan import Capabilities, Placement, Plan
from meshkit_chaos.scenario.environment.settings import VersionSettings
from meshkit_chaos.scenario.model import FaultStep
from meshkit_chaos.slo import Check, CheckResult, Duration
from meshkit_chaos.verdict.journal.events import MemberDied, MemberExit, MemberUp, ProblemNoted, RequestsCounted

if TYPE_CHECKING:  # every run waits for its watchdog, which imports this
    import httpx2

    from meshkit_chaos.slo.workload import Reply, Request, Workload


class Environment(Protocol):
    """A system under test that faults can be injected into."""

    @property
    def marker(self) -> str:
        """The unique id that tags every process and resource of this environment."""
        ...

    @property
    def data_folder(self) -> str:
        """The directory in which members keep their data, or an empty string if there is none."""
        ...

    def capabilities(self) -> Capabilities:
        """Return what this environment supports. This is called before planning, and contacts no member."""
        ...

    async def deploy(self) -> tuple[MemberUp, ...]:
        """Start every member and wait until all are ready. Raises EnvironmentProblem."""
        ...

    async def members(self) -> tuple[MemberUp, ...]:
        """Return the members of an environment that is already up."""
        ...

    async def pull(self, call: LeverCall) -> None:
        """Run one action, such as kill, pause or start, on a member, and return once it is complete.

        Raises EnvironmentProblem.
        """
        ...

    async def observe(self) -> dict[str, MemberState]:
        """Return the actual state of every member, by inspecting it instead of assuming that earlier actions worked."""
        ...

    async def holders(self, role: str) -> frozenset[str]:
        """Return the members that currently have a role, such as leader. A member that does not respond has no role."""
        ...

    async def check(self, member: str, check: Check, timeout: Duration) -> CheckResult:  # noqa: ASYNC109  # part of the check
        """Run a check against one member; a failed check is a result, not an exception."""
        ...

    def scrape_targets(self) -> dict[str, str]:
        """Return the address of each member's metrics, by member name."""
        ...

    def client(self) -> httpx2.AsyncClient:
        """Return the HTTP client through which this environment's members are reached."""
        ...

    async def teardown(self) -> tuple[str, ...]:
        """Stop and remove every process and resource of this environment, and describe each one that remains."""
        ...

    async def close(self) -> None:
        """Close connections, without affecting any member."""
        ...


@runtime_checkable
class AsksAsClient(Protocol):
    """An environment that can check a member from the network location of a client, over the links between them."""

    async def check_as(
        self,
        client: str,
        member: str,
        check: Check,
        timeout: Duration,  # noqa: ASYNC109  # part of the check
    ) -> CheckResult:
        """Run a check against a member from the network location of ``client``."""
        ...


def asked_from(environment: Environment, client: str) -> Callable[[str, Check, Duration], Awaitable[CheckResult]]:
    """Return a function that checks a member from the network location of ``client``.

    Raises EnvironmentProblem if the environment does not support that.
    """
    if not isinstance(environment, AsksAsClient):
        raise EnvironmentProblem(f"this environment cannot send requests from the network location of {client}")
    return partial(environment.check_as, client)


class WorkloadClient(Protocol):
    """One client of a workload, which sends one operation at a time."""

    async def prepare(self) -> None:
        """Get ready to send, such as by starting a program. This takes no part of an operation's timeout."""
        ...

    async def send(self, member: str, request: Request) -> Reply:
        """Send an operation to a member. If this is cancelled, a late response must not be taken for that of the next one."""
        ...

    async def close(self) -> None:
        """Close the client's connections, and end its program."""
        ...


@runtime_checkable
class RunsWorkloads(Protocol):
    """An environment whose members can be reached by the clients of a workload."""

    def open_workload_client(self, workload: Workload) -> WorkloadClient:
        """Return a new client for the workload. Nothing is contacted yet."""
        ...


RequestFilters = Mapping[str, tuple[RequestFilter, ...]]
"""Filters by the name of the service behind a proxy."""


@runtime_checkable
class CountsRequests(Protocol):
    """An environment that can have proxies."""

    async def count_requests(self, filters: RequestFilters | None = None) -> list[RequestsCounted]:
        """Return the current counters of each proxy. Raises EnvironmentProblem if one is not running.

        From the first call that names them, a proxy also counts the requests that each of its ``filters`` selects.
        """
        ...


@runtime_checkable
class RemembersDoubt(Protocol):
    """An environment that can be notified of actions, such as a kill, whose outcome is unknown.

    Such an action may still take effect after its caller gave up on it, like a command that was sent to a daemon.
    """

    def doubt(self, members: Collection[str]) -> None:
        """Flag the last action on these members, such as a kill, as having an unknown outcome.

        The next undo action, such as start or resume, then runs whatever state the members appear to be in.
        """
        ...


@runtime_checkable
class SeesStarts(Protocol):
    """An environment that observes when members begin to run as it starts them, so that callers need not poll."""

    def running_since(self, member: str) -> int | None:
        """Return when a member that a start action launched was first seen running, in monotonic ns, or None.

        The member need not have been ready.
        """
        ...


@runtime_checkable
class StartsWithoutWaiting(Protocol):
    """An environment that can start a member which another fault may keep from becoming ready."""

    async def start_without_waiting(self, member: str) -> None:
        """Start a member unless it is running, and return as soon as it runs."""
        ...


async def pull_without_waiting(environment: Environment, call: LeverCall) -> None:
    """Run an action. If it starts a member, do not wait for its readiness, provided that the environment supports that."""
    if isinstance(call, Start) and isinstance(environment, StartsWithoutWaiting):
        await environment.start_without_waiting(call.member)
    else:
        await environment.pull(call)


@runtime_checkable
class BoundsStarts(Protocol):
    """An environment that knows the earliest time at which a restarted member can have begun to run.

    It extends ``SeesStarts``, which gives the latest such time.
    """

    def started_after(self, member: str) -> int | None:
        """Return the earliest time at which a member can have started, in monotonic ns, or None if unknown."""
        ...


@runtime_checkable
class LaunchesProcesses(Protocol):
    """An environment that launches its members' processes itself, and so knows of those that exit before they are seen."""

    def launched_at(self, member: str) -> int:
        """Return when a member's newest process was launched, in monotonic ns, or 0."""
        ...


@runtime_checkable
class ReadsOutput(Protocol):
    """An environment that can quote a member's log."""

    async def last_output(self, member: str) -> str:
        """Return the redacted end of a member's log for a message, or an empty string if it cannot be read."""
        ...


@runtime_checkable
class ReadsExits(Protocol):
    """An environment that knows how its members end. In others, any exit of a deployed member counts as a crash."""

    async def last_exit(self, member: str) -> MemberExit | None:
        """Return how a member's latest main process ended, or None if the member did not end. Raises EnvironmentProblem."""
        ...


@runtime_checkable
class RunsOtherServices(Protocol):
    """An environment that deploys services which the environment file does not list, and which ``observe`` leaves out."""

    async def next_service_crash(self) -> MemberDied:
        """Wait until such a service exits with an error that ``may_exit`` does not allow."""
        ...


@runtime_checkable
class PreparesFaults(Protocol):
    """An environment with slow preparations, which would make the time of a fault less precise if they were part of it."""

    async def prepare_fault(self, step: FaultStep) -> None:
        """Get ready to inject a step's fault, without affecting any member. Raises EnvironmentProblem."""
        ...


@runtime_checkable
class PlacesMembers(Protocol):
    """An environment whose members are scheduled on nodes, so that faults can select them by node, zone or label."""

    async def placements(self, *, zones: bool) -> dict[str, Placement]:
        """Return where each member is now, omitting those without a pod. Raises EnvironmentProblem.

        Zones are needed only if ``zones`` is true. Reading them takes more permissions.
        """
        ...


@runtime_checkable
class CleansUpOtherRuns(Protocol):
    """An environment whose ``quiesce`` also reverts the faults of a run that died on another machine."""

    cleaned_up_after: str
    """The name of that run, or an empty string if there was none."""


@runtime_checkable
class PullsTogether(Protocol):
    """An environment that runs all actions of a fault injection as a batch, as each is slow or needs a duration."""

    async def pull_together(self, calls: tuple[LeverCall, ...], *, lasting: Duration) -> None:
        """Run the actions of one fault injection, such as kill and start, as a batch, in order for each member.

        ``lasting`` is the longest time for which the fault is needed once it is active.
        """
        ...


@runtime_checkable
class KillsTogether(Protocol):
    """An environment that can kill several members before any of them notices the death of another."""

    async def kill_together(self, members: Collection[str]) -> None:
        """Kill the members, without waiting for their exit. The action ``Kill`` follows for each of them."""
        ...


@runtime_checkable
class ShapesTogether(Protocol):
    """An environment that applies a network fault to all its links at once, because each separate action is slow."""

    async def shape_together(self, calls: Sequence[Shape]) -> None:
        """Run the actions of one network fault as a batch."""
        ...


@runtime_checkable
class MustBeClaimed(Protocol):
    """A persistent environment that a run must check, and lock if runs on other machines may use it, before using it."""

    async def claim(self, plan: Plan) -> None:
        """Lock the environment until ``close`` is called.

        Raises EnvironmentBusy if another run holds it, and CannotRun with everything that it lacks for the plan.
        """
        ...


@runtime_checkable
class InCluster(Protocol):
    """An environment whose file can lead to different clusters, depending on the user's settings and options."""

    cluster_address: str


@runtime_checkable
class ReportsIncidents(Protocol):
    """An environment that notices incidents, such as restarts of other services and changes from outside the run."""

    async def watch_incidents(self) -> None:
        """Collect incidents until this call is cancelled."""
        ...

    def take_incidents(self) -> list[ProblemNoted]:
        """Return the incidents since the last call."""
        ...


@runtime_checkable
class ListsProcesses(Protocol):
    """An environment that can list the processes inside a member."""

    async def list_processes(self, member: str) -> list[ListedProcess]:
        """Return a member's processes, with its main process first. Raises EnvironmentProblem."""
        ...


@runtime_checkable
class RestartsCrashes(Protocol):
    """An environment that restarts crashed containers itself, so that one in a crash loop is up from time to time."""

    async def read_restarts(self, names: Collection[str], *, restarted: Collection[str] = ()) -> dict[str, tuple[int, bool]]:
        """Return the restart count of each named container that has restarted, and whether it is up.

        Other containers that began to crash during the run may be included. The ``restarted`` members are included if the
        platform's own status shows a crash.
        """
        ...


@runtime_checkable
class DetectsOwnerChanges(Protocol):
    """An environment that its owner may stop, or remove and deploy again under the same name."""

    async def next_outside_change(self) -> ProblemNoted:
        """Wait for a change that the run did not make. It is recorded at once, so that the watchdog knows of it."""
        ...

    async def was_just_stopped_on_request(self, member: str) -> bool:
        """Return whether anyone has recently requested a member's stop, as opposed to its exiting by itself."""
        ...

    async def was_stopped_since(self, member: str, since: int, *, last_fault: int) -> bool:
        """Return whether a member went down after ``since``, and not because of its last fault. Times are monotonic ns."""
        ...

    async def was_redeployed(self, before: Mapping[str, MemberState]) -> bool:
        """Return whether none of the members in ``before`` exists any more, not even stopped."""
        ...


@runtime_checkable
class HasSidecars(Protocol):
    """An environment in which other services can share a member's namespaces, and lose them when the member restarts."""

    async def reattach_sidecars(self, member: str) -> bool:
        """Restart the sidecars that have lost their member, and return whether there were any."""
        ...


@runtime_checkable
class SupervisesMembers(Protocol):
    """An environment whose platform, such as Docker or Kubernetes, checks members and restarts those that exit."""

    async def read_readiness(self) -> dict[str, CheckResult]:
        """Return the status of each member for which the platform has determined one. Raises EnvironmentProblem."""
        ...

    async def read_crash_output(self, member: str) -> str:
        """Return the end of a member's log if its container has exited by itself, or else an empty string. Never raises."""
        ...


@runtime_checkable
class HasHealthChecks(Protocol):
    """An environment with its own periodic health checks, whose status is outdated after a pause or a restart."""

    async def wait_for_health_checks(self) -> None:
        """Wait a limited time until the members that were healthy before the run have been checked again. Never raises.

        In a process that did not start the run, this applies to all members.
        """
        ...


@runtime_checkable
class LocatesMembers(Protocol):
    """An environment whose members' host names do not work on this machine."""

    @property
    def location(self) -> str:
        """Where the members run, such as the name of their Compose project."""
        ...

    async def locate(self, member: str) -> dict[str, str]:
        """Return a member's template values, with the host and ports at which this machine last could reach it."""
        ...


@runtime_checkable
class BehindGateway(Protocol):
    """An environment whose members are reached through one server, such as the Docker Engine or Kubernetes API server.

    ``gateway`` is that server's name. While it is down, the members appear to be down too.
    """

    gateway: str

    async def ping_gateway(self) -> None:
        """Check that the server through which members are reached responds. Raises EnvironmentProblem if it does not."""
        ...


class MemberVersions(Protocol):
    """Knows the versions of an environment's members, also without a run's journal."""

    async def describe_new_version(self, old: MemberUp) -> MemberUp:
        """Return a member as it is expected to run in the new version. Its digest is empty while that is unknown."""
        ...

    async def find_upgraded_members(self) -> tuple[str, ...]:
        """Return the members that a run has moved to the new version, including those that are down."""
        ...

    async def finish(self) -> None:
        """End an upgrade, so that each member keeps its current version. Raises EnvironmentProblem."""
        ...


@runtime_checkable
class RollsOut(Protocol):
    """An environment in which a controller may have upgraded a member, together with the others of its workload."""

    async def roll_to(self, member: str, version: Version) -> bool:
        """Move such a workload to a version, or return false if no controller upgraded it. Raises EnvironmentProblem."""
        ...


@runtime_checkable
class ChangesVersions(Protocol):
    """An environment that supports the action ``SelectVersion``."""

    @property
    def member_versions(self) -> MemberVersions: ...

    @property
    def old_version(self) -> VersionSettings:
        """The settings of the old version, with the git tag that was chosen for it, if any."""
        ...
