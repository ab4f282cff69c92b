"""The event types of a run's journal. Events are facts: nothing derived is ever written.

A line of ``journal.jsonl`` is an ``Entry``: a consecutive ``seq`` from 0, ``t`` in monotonic nanoseconds, and one event. An
intent is synced to disk before the action that it announces, and contains everything needed to undo that action.
"""

from typing import Any, Final, Literal

from msgspec import UNSET, Struct, UnsetType

from meshkit_chaos.faults import LeverCall, MemberState
from meshkit_chaos.faults.conditions import RequestFilter
from meshkit_chaos.plan.nodes import Plan
from meshkit_chaos.slo import Goodness, PhaseName
from meshkit_chaos.verdict.journal.executables import BinaryFacts

Outcome = Literal["completed", "aborted"]
Writer = Literal["runner", "watchdog", "recover"]


class Event(Struct, frozen=True, kw_only=True, tag_field="kind"):
    """The base class of all journal events."""


class RunStarted(Event, frozen=True, kw_only=True, tag="run.started"):
    """The first entry of a run: its plan, its environment and its owner. ``wall_ns`` is the wall-clock time of this
    entry, from which the times of all other entries can be calculated. ``owner`` is the user id.

    ``deployed``: the run deploys its own environment and tears it down; otherwise the environment was already running.
    ``environment_folder`` is the environment's state directory, absolute or relative to the run's directory. ``control``: this
    is a control run, without faults. ``cluster``: the address of the Kubernetes API server on which the run acts.
    """

    schema: int
    run: str
    plan: Plan
    tool: str
    python: str
    platform: str
    environment_class: str
    subject: dict[str, str]
    repeat: int
    wall_ns: int
    boot: str
    owner: int
    pid: int
    deployed: bool
    environment_id: str
    environment_folder: str
    control: bool = False
    cluster: str | UnsetType = UNSET


class WriterChanged(Event, frozen=True, kw_only=True, tag="writer.changed"):
    """Another process took over the journal. ``cut`` is the number of bytes of an incomplete last line that it removed."""

    writer: Writer
    pid: int
    cut: int
    reason: str


class WatchdogStarted(Event, frozen=True, kw_only=True, tag="watchdog.started"):
    """The watchdog process, which rolls back the run if the runner dies or hangs, was started."""

    pid: int


class WatchdogDied(Event, frozen=True, kw_only=True, tag="watchdog.died"):
    """The watchdog process died, so it can no longer roll back the run if the runner crashes."""

    pid: int


class PhaseEntered(Event, frozen=True, kw_only=True, tag="phase.entered"):
    """The run entered a new phase, such as its baseline or the injection of a fault."""

    phase: PhaseName


class DeployIntended(Event, frozen=True, kw_only=True, tag="deploy.intended"):
    """Members are about to be started in the temporary directory ``data``. Their processes are tagged with ``marker``, so that
    they can be found after a crash. To undo the deployment, stop every tagged process and remove the directory.
    """

    marker: str
    data: str
    deadline: int


class MemberUp(Struct, frozen=True, kw_only=True):
    """A member as it was deployed. ``metrics`` is the URL that is scraped, or empty.

    ``executable``: the result of verifying the member's binary, if the environment defines one. ``other_executables``: the
    same for any further binaries that it uses. ``dependency``: this is a service that the members need, and not a member
    itself.
    """

    name: str
    pid: int
    binary: str
    binary_digest: str
    configuration_digest: str
    metrics: str = ""
    executable: BinaryFacts | None = None
    other_executables: tuple[BinaryFacts, ...] | UnsetType = UNSET
    dependency: bool = False

    @property
    def executables(self) -> tuple[BinaryFacts, ...]:
        return (self.executable, *(self.other_executables or ())) if self.executable else ()


class DeployDone(Event, frozen=True, kw_only=True, tag="deploy.done"):
    members: tuple[MemberUp, ...]


class VersionsIdentified(Event, frozen=True, kw_only=True, tag="versions.identified"):
    """The members in the ``old`` and the ``new`` version of an upgrade. A digest is empty until it is known, so the last of
    these entries counts. ``release`` is the git tag of the old version, if it came from one. ``release_trees`` has the git
    trees of any later releases that were skipped, followed by the tree of that tag.
    """

    old: tuple[MemberUp, ...]
    new: tuple[MemberUp, ...]
    release: str = ""
    release_trees: tuple[str, ...] = ()


class DeployFailed(Event, frozen=True, kw_only=True, tag="deploy.failed"):
    reason: str


class PrerequisiteChecked(Event, frozen=True, kw_only=True, tag="prerequisite.checked"):
    name: str
    held: bool
    detail: str


class SteadyStateChecked(Event, frozen=True, kw_only=True, tag="steady-state.checked"):
    """The baseline phase ended. ``held`` is whether ``indicator`` was good in every sample of that phase. If the baseline was
    restarted, only the last entry for each indicator counts. ``hint`` names a setting of the environment that may be why the
    indicator was not good.
    """

    indicator: str
    held: bool
    detail: str
    hint: str | UnsetType = UNSET


class FingerprintTaken(Event, frozen=True, kw_only=True, tag="fingerprint.taken"):
    """The state of every member, taken ``before`` the first fault or ``after`` the rollback. ``executables``: the ``binaries``
    that the members run, if ``env up`` deployed them.
    """

    when: Literal["before", "after"]
    members: dict[str, MemberState]
    executables: tuple[BinaryFacts, ...] | UnsetType = UNSET


class TargetResolved(Event, frozen=True, kw_only=True, tag="target.resolved"):
    """The target of a fault was resolved: ``members`` were chosen from the matching ``candidates``."""

    node: str
    candidates: tuple[str, ...]
    members: tuple[str, ...]
    reason: str


class FaultIntended(Event, frozen=True, kw_only=True, omit_defaults=True, tag="fault.intended"):
    """A fault is about to be injected. ``undo`` lists the actions that revert it. If the fault is still active at
    ``deadline``, the watchdog process reverts it. The members in ``may_exit`` may exit by themselves from now on.
    """

    node: str
    fault: str
    members: tuple[str, ...]
    calls: tuple[LeverCall, ...]
    undo: tuple[LeverCall, ...]
    deadline: int
    may_exit: tuple[str, ...] = ()


class FaultInjected(Event, frozen=True, kw_only=True, tag="fault.injected"):
    """All actions that inject a fault have completed. If they restarted members, the new processes started between the
    timestamps ``starting`` and ``running``, and may not be ready yet.
    """

    node: str
    running: int | None = None
    starting: int | None = None


class AdjustIntended(Event, frozen=True, kw_only=True, tag="adjust.intended"):
    """A parameter of an active fault is about to be changed by one step of its ``ramp``. The actions that revert the fault,
    recorded in ``fault.intended``, stay the same.
    """

    node: str
    injection: str
    calls: tuple[LeverCall, ...]


class AdjustDone(Event, frozen=True, kw_only=True, tag="adjust.done"):
    """A parameter of an active fault was changed by one step of its ``ramp``, and all actions for that were acknowledged."""

    node: str


class FaultFailed(Event, frozen=True, kw_only=True, tag="fault.failed"):
    """An injection failed, or its target could not be resolved. In the second case, there is no ``fault.intended`` entry.
    If it restarted members that never became ready, they were running at the time ``running``.
    """

    node: str
    reason: str
    running: int | None = None


class EffectObserved(Event, frozen=True, kw_only=True, tag="effect.observed"):
    """The result of checking a fault's effect on one member, independently of the action that injected the fault. ``bit`` is
    true if the fault took effect.
    """

    node: str
    member: str
    bit: bool
    detail: str


class RevertIntended(Event, frozen=True, kw_only=True, tag="revert.intended"):
    """A fault is about to be reverted with the actions in ``calls``, which must finish by ``deadline``."""

    node: str
    members: tuple[str, ...]
    calls: tuple[LeverCall, ...]
    deadline: int


class MembersStarted(Event, frozen=True, kw_only=True, tag="members.started"):
    """The members that an injection or revert started have run since the timestamp ``running``, but are not ready yet."""

    node: str
    running: int


EXITED_AFTER_START: Final = "it exited soon after its start"
"""The prefix of the ``reason`` of a ``start.failed`` event if the member's start had succeeded at first."""


class StartFailed(Event, frozen=True, kw_only=True, tag="start.failed"):
    """An injection or its revert started a member, which ``exited`` or did not become ready. ``reason`` quotes the member's
    output. ``during`` lists other active faults that may be the cause.

    With ``unready_since``, the member stopped being ready after an upgrade, and the run has waited for it since that time.
    """

    node: str
    member: str
    reason: str
    exited: bool
    during: tuple[str, ...] = ()
    unready_since: int | UnsetType = UNSET


class RevertDone(Event, frozen=True, kw_only=True, tag="revert.done"):
    """A fault was reverted. If the revert restarted members, the new processes started between the timestamps ``starting`` and
    ``running``, and may not be ready yet. Both timestamps are null if no start was observed.
    """

    node: str
    running: int | None = None
    starting: int | None = None


class RevertFailed(Event, frozen=True, kw_only=True, tag="revert.failed"):
    """A revert did not finish. If it started members that never became ready, they were running at the time ``running``."""

    node: str
    reason: str
    running: int | None = None


class HoldDone(Event, frozen=True, kw_only=True, tag="hold.done"):
    """A planned wait has ended."""

    node: str


class ConditionDone(Event, frozen=True, kw_only=True, tag="condition.done"):
    """A wait for an indicator ended, because the indicator reached the expected state or the timeout expired."""

    node: str
    met: bool
    detail: str


class IndicatorChanged(Event, frozen=True, kw_only=True, tag="indicator.changed"):
    """An indicator became good, bad or unknown during the run. This is only informational; the evaluation uses the samples."""

    indicator: str
    state: Goodness
    detail: str


class GuardTripped(Event, frozen=True, kw_only=True, tag="guard.tripped"):
    """A guard rail on ``indicator`` tripped, which aborts the run."""

    indicator: str
    detail: str


class SignalReceived(Event, frozen=True, kw_only=True, tag="signal.received"):
    signal: str


class AbortDecided(Event, frozen=True, kw_only=True, tag="abort.decided"):
    """The run is being aborted. No further fault is injected, and all active faults are rolled back."""

    reason: str


PROCESS_UNSTABLE: Final = "the process that the fault hit does not stay up"
NOT_SUPERVISED: Final = "its supervisor did not restart the process, so the revert restarted the whole member"
NOT_RECOVERED: Final = frozenset({PROCESS_UNSTABLE, NOT_SUPERVISED})
"""The ``detail`` of a ``member.died`` event after a fault on a single process."""
MOVED: Final = "the member is ready on another node"
"""The ``detail`` of the ``effect.observed`` event after which a drain no longer explains that a member does not respond."""
DISK_UNCHANGED: Final = "nothing on its disk had changed since it was ready"
"""The ``detail`` of an ``effect.observed`` event if a power loss had nothing to discard."""
REDEPLOYED: Final = "somebody deployed it anew"
"""The prefix of the ``detail`` of a ``member.died`` event if the member was redeployed from outside the run."""


class MemberExit(Struct, frozen=True, kw_only=True):
    """How a member's main process ended. ``code`` is its exit code, 128 plus the number of a fatal signal, or null if the
    environment cannot tell. ``output`` quotes the member's last lines. ``over_limit``: it exceeded its own memory limit.
    """

    code: int | None = None
    output: str = ""
    over_limit: bool = False

    @property
    def was_signalled(self) -> bool:
        """Whether the code is that of SIGKILL or SIGTERM, which a program does not send to itself."""
        return self.code in (137, 143)


class MemberDied(Event, frozen=True, kw_only=True, tag="member.died"):
    """A member without an active fault exited by itself, or was replaced from outside the run.

    The entry has the time at which the run noticed that. Members are polled every 0.5 to 2 s, depending on the environment.
    ``exit`` is recorded only for a member or dependency of an environment that the run deployed.
    """

    member: str
    detail: str
    exit: MemberExit | UnsetType = UNSET


class RollbackStarted(Event, frozen=True, kw_only=True, tag="rollback.started"):
    reason: str


class RollbackFinished(Event, frozen=True, kw_only=True, tag="rollback.finished"):
    """The rollback has finished. ``left`` lists the ids of the injections that could not be reverted."""

    left: tuple[str, ...]


class EnvironmentVerified(Event, frozen=True, kw_only=True, tag="environment.verified"):
    """The state of the members after the rollback was compared with their state before the first fault."""

    clean: bool
    differences: tuple[str, ...]


class TeardownIntended(Event, frozen=True, kw_only=True, tag="teardown.intended"):
    """The environment whose resources are tagged with ``marker`` is about to be torn down, by ``deadline``."""

    marker: str
    deadline: int


class TeardownDone(Event, frozen=True, kw_only=True, tag="teardown.done"):
    """The environment was torn down. ``left`` lists marked resources that could not be removed."""

    left: tuple[str, ...]


class SamplesFlushed(Event, frozen=True, kw_only=True, tag="samples.flushed"):
    """A block of samples was written and synced. ``block`` is its file name: the first 32 hex digits of its SHA-256."""

    block: str
    bytes: int
    rounds: int
    samples: int


class OperationsFlushed(Event, frozen=True, kw_only=True, tag="operations.flushed"):
    """A block of a workload's history was written and synced, beside the samples. It has ``events`` JSON lines, compressed."""

    workload: str
    block: str
    events: int


class RequestsFlushed(Event, frozen=True, kw_only=True, tag="requests.flushed"):
    """A block with the outcomes of a load's ``requests`` was written and synced, beside the samples."""

    workload: str
    block: str
    requests: int


class WorkloadVerified(Event, frozen=True, kw_only=True, tag="workload.verified"):
    """After the rollback, a load or workload was checked over the requests that it sent from ``start`` to ``end``.

    ``unsuccessful``: each kind of a workload's operations that had worked before and did not succeed then, with its last error.
    For a load, it has the members on which most requests failed, if fewer members served it than in the baseline.
    """

    workload: str
    start: int
    end: int
    unsuccessful: dict[str, str] = {}


class FinalReadStarted(Event, frozen=True, kw_only=True, tag="final_read.started"):
    """The workloads began to read the final state. Later samples count only for ``always`` objectives."""


class WorkloadFinished(Event, frozen=True, kw_only=True, tag="workload.finished"):
    """A workload's clients have stopped, and its whole history is stored. ``final_read``: it read the final state.

    ``disagreement``: how the members' final states differed, if that is why there is no final read. ``unread``: the members
    that kept refusing the final read. ``diverged``: those that lacked acknowledged values, and had stopped catching up.
    ``repeated``: how many requests a load sent again, because the server had closed a kept connection without a response.
    """

    workload: str
    final_read: bool
    disagreement: str = ""
    unread: tuple[str, ...] = ()
    diverged: tuple[str, ...] = ()
    repeated: int | UnsetType = UNSET


class SelectedRequests(Struct, frozen=True):
    """The number of requests that a fault's ``filter`` has selected, whether or not the fault was active."""

    filter: RequestFilter
    requests: int


class RequestsCounted(Event, frozen=True, kw_only=True, tag="requests.counted"):
    """The proxy of ``service`` had received ``requests`` in all by the time ``at``. A TCP proxy counts connections.

    ``closed_ns`` is the total time for which its port was closed, and it could therefore count nothing. ``selected``
    has the counts that an ``amplification`` objective uses instead of ``requests`` if the faults have filters.
    """

    service: str
    at: int
    requests: int
    closed_ns: int
    selected: tuple[SelectedRequests, ...] | UnsetType = UNSET


class SourceDescribed(Event, frozen=True, kw_only=True, tag="source.described"):
    """A description of the metrics server behind ``source``, as that server reported it.

    ``range_boundaries``: whether the server's range selectors include a sample exactly at the start of the range. ``offset``:
    the server's clock minus the clock of meshkit-chaos, in ns. ``error``: the uncertainty of that offset, which is added to the
    uncertainty of each sample's time. ``every`` and ``lag``: the settings of the same name in the environment file, in ns.
    """

    source: str
    server: str
    flavour: str
    version: str
    range_boundaries: Literal["left-open", "closed"]
    offset: int
    error: int
    every: int
    lag: int


class MetricMissing(Event, frozen=True, kw_only=True, tag="metric.missing"):
    """A metrics source has no series for a metric that an indicator reads. ``near`` lists similar metric names.

    ``others`` lists Prometheus targets that have the metric but are not members, and how to select them. ``matcher`` is the
    label matcher in the query that excludes all of the members' series of the metric, or empty if there is no such matcher.
    """

    source: str
    metric: str
    near: tuple[str, ...]
    others: str = ""
    matcher: str = ""


class LogCollected(Event, frozen=True, kw_only=True, tag="log.collected"):
    member: str
    path: str
    bytes: int
    truncated: bool


class SecretLeaked(Event, frozen=True, kw_only=True, tag="secret.leaked"):
    """The value of a secret was found in one of this run's files. ``secret`` is the secret's name, never its value."""

    secret: str
    file: str


class ProblemNoted(Event, frozen=True, kw_only=True, tag="problem.noted"):
    """The tool, a plug-in or a service had a problem, and the run continued. If something outside the run changed the system,
    ``outside_at`` is the time at which that was noticed, and the run cannot pass. If a revert had to replace a working
    member or erase its data, ``replaced_at`` is the time of that, and later misses are excused. Both are set if the
    replacement may have hidden a failure. ``delays`` is a period by which the platform can have prolonged an outage.
    With ``ends_observation``, the run only waits for health checks from now on, and later samples are not evaluated.
    With ``rules_out_pass``, the run is at best inconclusive. With ``lost_writes``, restoring the environment lost data, and the
    run fails.
    """

    where: str
    message: str
    outside_at: int | UnsetType = UNSET
    replaced_at: int | UnsetType = UNSET
    erased: bool | UnsetType = UNSET
    ends_observation: bool | UnsetType = UNSET
    rules_out_pass: bool | UnsetType = UNSET
    lost_writes: bool | UnsetType = UNSET
    delays: tuple[int, int] | UnsetType = UNSET


STALL_CHECK_NS: Final = 100 * 10**6
"""How often the runner checks for a stall. A stall may have begun this much earlier than ``RunnerStalled.since``."""
UNRECORDED_STALL_NS: Final = 3 * STALL_CHECK_NS
"""The longest stall that may go unrecorded."""


class RunnerStalled(Event, frozen=True, kw_only=True, tag="runner.stalled"):
    """The runner process was stalled from ``since`` until now, so it took no samples and ran no actions."""

    since: int


class GatewaySlow(Event, frozen=True, kw_only=True, tag="gateway.slow"):
    """The server through which members are reached, such as the Docker Engine, was slow to answer a ping. The ping took
    ``took`` nanoseconds and has just ended. Injections and reverts around this time may have been delayed.
    """

    gateway: str
    took: int


class RunFinished(Event, frozen=True, kw_only=True, tag="run.finished"):
    """The last entry of a run. A journal without it belongs to a run that crashed."""

    outcome: Outcome


class Unknown(Struct, frozen=True, kw_only=True):
    """An event of a kind that only a newer version knows, with its data preserved."""

    kind: str
    data: dict[str, Any]


AnyEvent = (
    RunStarted
    | WriterChanged
    | WatchdogStarted
    | WatchdogDied
    | PhaseEntered
    | DeployIntended
    | DeployDone
    | VersionsIdentified
    | DeployFailed
    | PrerequisiteChecked
    | SteadyStateChecked
    | FingerprintTaken
    | TargetResolved
    | FaultIntended
    | FaultInjected
    | AdjustIntended
    | AdjustDone
    | FaultFailed
    | EffectObserved
    | RevertIntended
    | MembersStarted
    | StartFailed
    | RevertDone
    | RevertFailed
    | HoldDone
    | ConditionDone
    | IndicatorChanged
    | GuardTripped
    | SignalReceived
    | AbortDecided
    | MemberDied
    | RollbackStarted
    | RollbackFinished
    | EnvironmentVerified
    | TeardownIntended
    | TeardownDone
    | SamplesFlushed
    | OperationsFlushed
    | RequestsFlushed
    | WorkloadVerified
    | FinalReadStarted
    | WorkloadFinished
    | RequestsCounted
    | SourceDescribed
    | MetricMissing
    | LogCollected
    | SecretLeaked
    | ProblemNoted
    | RunnerStalled
    | GatewaySlow
    | RunFinished
)


class Entry(Struct, frozen=True, kw_only=True):
    """One line of the journal: its sequence number, its time in monotonic nanoseconds, and its event."""

    seq: int
    t: int
    event: AnyEvent | Unknown
