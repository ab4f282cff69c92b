"""The conditions that a fault can impose on a member, and the names of the measurements that drivers report for them.

Each condition is a value in plain units, and the action that applies it has the same name. If a member has several limits of
one kind, the strictest applies.
"""

from collections.abc import Mapping
from enum import StrEnum
from typing import Final, Literal, assert_never, cast, get_args

from msgspec import UNSET, Struct, UnsetType

from meshkit_chaos.slo.quantities import Duration


class Figure(StrEnum):
    """The names of the measurements, such as CPU share or free bytes, that show whether a fault took effect.

    They are the keys of ``Reading.figures``. The values are stored in journals, so they must not change.
    """

    CPU_SHARE_LIMIT = "share at most"
    CPU_SHARE = "share"
    SECONDS = "seconds"
    THROTTLED_PERIODS = "times held back"
    PROCESSES_OUTSIDE = "processes outside"
    PROCESSES_LIMITED = "processes limited"
    PROCESSES_KILLED = "processes killed"
    PROCESSES_HIT = "processes hit"
    PROCESSES_FROZEN = "frozen"
    BYTES_LIMIT = "bytes at most"
    EXTRA_BYTES_LIMIT = "bytes more at most"
    LIMIT_HITS = "times at the limit"
    OPERATIONS_LIMIT = "operations at most"
    BYTES_PER_SECOND = "bytes"
    OPERATIONS_PER_SECOND = "operations"
    THREADS_WAITING = "threads waiting"
    OPEN_FILES_LIMIT = "open files at most"
    OPEN_FILES = "open files"
    REJECTED_CALLS = "refusals"
    FREE_BYTES_AT_INJECTION = "left then"
    FREE_BYTES = "left now"
    DISK_FILLED = "taken"
    CLOCK_OFFSET = "seconds ahead"
    CLOCK_OFFSET_REQUESTED = "seconds ahead as asked"
    CLOCK_UNCERTAINTY = "seconds of uncertainty"
    CLOCK_DRIFT = "gains a second"
    CLOCK_DRIFT_REQUESTED = "gains a second as asked"
    CLOCK_READERS = "processes that read it"
    CERTIFICATE_IN_FILE = "in its file"
    """1 if the member's file has the replacement."""
    CERTIFICATE_SERVED = "new handshakes get it"
    """1 if new handshakes get the replaced certificate."""
    CERTIFICATE_ERROR = "OpenSSL's reason against it"
    """OpenSSL's number for the reason why clients reject the certificate, or 0."""
    UNOBSERVABLE = "unobservable"
    """The reading is evidence neither for nor against the condition, for example because its check got no response."""
    PROCESSES_STILL_RUNNING = "of them still run"
    PODS_ON_DRAINED_NODES = "pods on drained nodes"
    PODS_NOT_READY = "pods not ready"
    """1 while the pod that replaces an evicted one is not ready."""
    SYNCED_MARKER = "synced marker"
    UNSYNCED_MARKER = "unsynced marker"
    """1 if the marker is on the disk after a power loss."""
    FILES_WRITTEN = "files written"
    FILES_DAMAGED = "files damaged"
    REQUESTS_SEEN = "requests seen"
    REQUESTS_AFFECTED = "requests affected"
    REQUESTS_HELD = "requests held"
    """The responses that a delay began to hold back. One is affected only when its caller has waited it out or given up."""


ConditionName = Literal[
    "limit-descriptors",
    "limit-cpu",
    "limit-memory",
    "fill-disk",
    "limit-io",
    "move-clock",
    "replace-certificate",
    "hit-process",
    "named-lever",
    "drain-node",
    "discard-unsynced",
    "damage-file",
    "proxy-fault",
]
DESTRUCTIVE_CONDITIONS: Final[tuple[ConditionName, ...]] = ("discard-unsynced", "damage-file")
"""The conditions that destroy data, which lifting them does not bring back."""
Damage = Literal["truncate", "flip-bits", "delete"]
DrainScope = Literal["node", "zone"]
ProcessAction = Literal["kill", "stop", "pause"]
ProxyAction = Literal["delay", "reset", "refuse", "hang", "delay-response", "error", "cut"]
REQUEST_ACTIONS: Final[tuple[ProxyAction, ...]] = ("delay-response", "error", "cut")
"""The actions for which a proxy must find the requests in a connection."""


CertificateVariant = Literal["expired", "rotated", "wrong-name", "other-authority"]
NOT_MEASURED: Final = "its use of the limit could not be measured: "
"""The prefix of the message for an impact (toll) that is neither proved nor disproved."""
NEVER_SERVED: Final = "no new TLS handshake returned the replacement"
"""The prefix of the message for an untrusted certificate that was in the member's file, but that no peer can have seen."""


class DescriptorLimit(Struct, frozen=True, kw_only=True, tag_field="condition", tag="limit-descriptors"):
    """A file descriptor limit: each process may open ``more`` files and connections than it has open at the injection."""

    more: int


class OtherCertificate(Struct, frozen=True, kw_only=True, tag_field="condition", tag="replace-certificate"):
    """A replacement for the certificate that a member was deployed with. With several, the newest applies.

    ``ago`` is how long ago an ``expired`` certificate expired. ``believes`` selects which authorities the member trusts with
    ``other-authority``. ``restart`` applies the change to a server that reads its certificate only at startup, and
    ``reconnect`` applies it to open connections.
    """

    what: CertificateVariant
    ago: Duration = Duration(0)
    believes: Literal["both", "new"] = "both"
    restart: bool = False
    reconnect: bool = False


class CpuLimit(Struct, frozen=True, kw_only=True, tag_field="condition", tag="limit-cpu"):
    """A CPU limit for all of a member's processes together. A ``share`` of 1 is one whole CPU."""

    share: float


class MemoryLimit(Struct, frozen=True, kw_only=True, tag_field="condition", tag="limit-memory"):
    """A memory limit for all of a member's processes together, relative to their usage at the injection.

    They may use ``more`` additional bytes, plus the share ``growth`` of that usage.
    """

    more: int = 0
    growth: float = 0.0


class IoLimit(Struct, frozen=True, kw_only=True, tag_field="condition", tag="limit-io"):
    """A limit on the bytes (``size``) and operations per second on a member's own disk.

    It applies separately to reads and writes. 0 means no limit.
    """

    size: int = 0
    operations: int = 0


class DiskFill(Struct, frozen=True, kw_only=True, tag_field="condition", tag="fill-disk"):
    """Fills a member's own disk so that ``left`` bytes stay free, until the member frees space itself."""

    left: int


class MovedClock(Struct, frozen=True, kw_only=True, tag_field="condition", tag="move-clock"):
    """A shift of a member's clock: ``ahead`` by some seconds, and gaining ``gains`` seconds per second.

    Negative values make the clock late or slow. Several shifts add up.
    """

    ahead: float = 0.0
    gains: float = 0.0


class ProcessHit(Struct, frozen=True, kw_only=True, tag_field="condition", tag="hit-process"):
    """Kills, stops or pauses one process of a member with its children, but never the member's main process.

    ``program`` is the process's name, and ``arguments`` is a pattern to find in its command line. If both are given, both must
    match.
    """

    act: ProcessAction
    program: str = ""
    arguments: str = ""


class NamedLever(Struct, frozen=True, kw_only=True, tag_field="condition", tag="named-lever"):
    """A custom action from the environment file's ``named_levers``, applied to a member."""

    name: str


class NodeDrain(Struct, frozen=True, kw_only=True, tag_field="condition", tag="drain-node"):
    """Cordons a member's node, or all nodes of its zone, and evicts the member's pod. Other pods stay."""

    scope: DrainScope


class PowerLoss(Struct, frozen=True, kw_only=True, tag_field="condition", tag="discard-unsynced"):
    """Discards what a stopped member had not synced to its own disk."""


class FileDamage(Struct, frozen=True, kw_only=True, tag_field="condition", tag="damage-file"):
    """Damages one file of a stopped member. ``seed`` chooses among the files that match ``path``, and the position."""

    path: str
    damage: Damage
    bits: int = 1
    seed: int = 0


class RequestFilter(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Selects the requests that match all of its fields, and every request if they are empty."""

    method: str = ""
    path: str = ""
    header: str = ""

    @classmethod
    def of(cls, parameters: Mapping[str, object]) -> RequestFilter:
        """Return the filter in the parameters of a fault on requests."""
        return cls(**{name: str(parameters[name]) for name in cls.__struct_fields__ if name in parameters})

    def __str__(self) -> str:
        return " and ".join(f"{name} `{value}`" for name in self.__struct_fields__ if (value := getattr(self, name)))


class ProxyFault(Struct, frozen=True, kw_only=True, omit_defaults=True, tag_field="condition", tag="proxy-fault"):
    """A fault in the proxy in front of a member or dependency.

    An action on requests affects the ``share`` of those that match ``method``, ``path`` and ``header``, chosen by ``seed``.
    """

    action: ProxyAction
    delay: Duration = Duration(0)
    status: int = 0
    grpc_status: int = 0
    share: float = 1.0
    method: str = ""
    path: str = ""
    header: str = ""
    seed: int = 0
    response_headers: tuple[tuple[str, str], ...] = ()
    response_body: str = ""

    @property
    def filter(self) -> RequestFilter:
        return RequestFilter(method=self.method, path=self.path, header=self.header)


Condition = (
    DescriptorLimit
    | CpuLimit
    | MemoryLimit
    | DiskFill
    | IoLimit
    | MovedClock
    | OtherCertificate
    | ProcessHit
    | NamedLever
    | NodeDrain
    | PowerLoss
    | FileDamage
    | ProxyFault
)

CONDITION_NAMES: Final[tuple[ConditionName, ...]] = tuple(name for name in get_args(ConditionName) if name != "drain-node")
"""The conditions that apply to a member alone. ``drain-node`` is not among them, because it needs a cluster's scheduler."""


def condition_name(condition: Condition) -> ConditionName:
    """Return the name of the action, such as ``limit-cpu``, that applies a resource limit or other condition."""
    name: ConditionName = condition.__struct_config__.tag  # type: ignore[assignment]  # a test checks every tag
    return name


def may_be_stricter(other: Condition, limit: Condition) -> bool:
    """Return whether ``other`` limits the same resource, such as CPU or memory, as ``limit``, and may be stricter.

    Of two limits in different units, either may be the stricter.
    """
    match limit:
        case CpuLimit():
            return isinstance(other, CpuLimit) and other.share < limit.share
        case DescriptorLimit():
            return isinstance(other, DescriptorLimit) and other.more < limit.more
        case DiskFill():
            return isinstance(other, DiskFill) and other.left < limit.left
        case MemoryLimit():
            return isinstance(other, MemoryLimit) and (other.more < limit.more or other.growth < limit.growth)
        case IoLimit():
            return isinstance(other, IoLimit) and (other.size < limit.size or other.operations < limit.operations)
        case ProxyFault():
            return False
        case MovedClock() | OtherCertificate() | ProcessHit() | NamedLever() | NodeDrain() | PowerLoss() | FileDamage():
            return False
        case _:
            assert_never(limit)


class Reading(Struct, frozen=True, kw_only=True):
    """The measurements that show how an active resource limit or other fault condition affects a member.

    ``lever`` is the action that applied the condition, and ``figures`` holds the measured values by name.
    """

    lever: ConditionName
    figures: dict[str, float] = {}
    unmeasured: str = ""
    """The reason why the figures cannot show whether the member reached the limit. Empty if they can."""
    outcome: str | UnsetType = UNSET
    """What exactly happened, if the fault's parameters leave that open, such as which file was damaged."""

    @classmethod
    def of(cls, lever: ConditionName, figures: Mapping[Figure, float], *, unmeasured: str = "") -> Reading:
        """Build the measurements of a fault's condition on a member, such as a CPU limit, from values with enum keys.

        ``lever`` is the action that applied the condition. ``unmeasured`` is the reason, if any, why the values cannot show
        whether the member reached the limit.
        """
        return cls(lever=lever, figures={figure.value: value for figure, value in figures.items()}, unmeasured=unmeasured)

    @property
    def measured(self) -> Mapping[Figure, float]:
        """The measured values (``figures``), typed with enum keys so that mypy rejects a misspelt name."""
        return cast("Mapping[Figure, float]", self.figures)
