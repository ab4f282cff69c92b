"""The performance effects of conditions on simulated members, and the measurements reported for them.

A simulated member uses 5 ms of CPU time per request and writes 4 KiB per stored item. It needs one megabyte each of disk space
and memory, and always uses all of a limited resource.
"""

from collections.abc import Iterable, Mapping
from typing import Final, Literal, assert_never

from meshkit_chaos.environments.kinds.simulated.certificates import handshake_figures
from meshkit_chaos.faults import (
    Condition,
    CpuLimit,
    DescriptorLimit,
    DiskFill,
    IoLimit,
    MemoryLimit,
    MovedClock,
    NamedLever,
    NodeDrain,
    OtherCertificate,
    ProcessHit,
    Reading,
    condition_name,
)
from meshkit_chaos.faults.conditions import Figure, FileDamage, PowerLoss, ProxyFault
from meshkit_chaos.scenario.environment.model import NamedLeverDescription

_CPU_PER_REQUEST_S: Final = 0.005
_BYTES_PER_WRITE: Final = 4096
_MIN_FREE_BYTES: Final = 2**20


def simulated_readings(conditions: Mapping[str, Condition]) -> dict[str, Reading]:
    """Return made-up measurements of the faults on a simulated member, such as resource limits, by fault id."""
    return {
        layer: Reading.of(condition_name(condition), simulated_figures(condition))
        for layer, condition in sorted(conditions.items())
    }


def simulated_figures(condition: Condition) -> Mapping[Figure, float]:
    """Return the measurements that a real member would show under this fault, such as a CPU limit or a full disk."""
    match condition:
        case CpuLimit(share=share):
            return {
                Figure.CPU_SHARE_LIMIT: share,
                Figure.CPU_SHARE: share,
                Figure.SECONDS: 1.0,
                Figure.THROTTLED_PERIODS: 1.0,
                Figure.PROCESSES_OUTSIDE: 0.0,
            }
        case DescriptorLimit(more=more):
            return {Figure.OPEN_FILES_LIMIT: 20.0 + more, Figure.OPEN_FILES: 20.0 + more, Figure.REJECTED_CALLS: 1.0}
        case MemoryLimit(more=more):
            return {Figure.EXTRA_BYTES_LIMIT: float(more), Figure.LIMIT_HITS: 1.0, Figure.PROCESSES_OUTSIDE: 0.0}
        case IoLimit(size=size, operations=operations):
            return {
                Figure.BYTES_LIMIT: float(size),
                Figure.OPERATIONS_LIMIT: float(operations),
                Figure.BYTES_PER_SECOND: float(size),
                Figure.OPERATIONS_PER_SECOND: float(operations),
                Figure.THREADS_WAITING: 1.0,
                Figure.SECONDS: 1.0,
                Figure.PROCESSES_OUTSIDE: 0.0,
            }
        case DiskFill(left=left):
            return {Figure.FREE_BYTES_AT_INJECTION: float(left), Figure.FREE_BYTES: 0.0, Figure.REJECTED_CALLS: 1.0}
        case MovedClock(ahead=ahead, gains=gains):
            return {
                Figure.CLOCK_OFFSET: ahead,
                Figure.CLOCK_OFFSET_REQUESTED: ahead,
                Figure.CLOCK_DRIFT: gains,
                Figure.CLOCK_DRIFT_REQUESTED: gains,
                Figure.CLOCK_READERS: 1.0,
                Figure.PROCESSES_OUTSIDE: 0.0,
            }
        case PowerLoss() | FileDamage():  # a simulated member syncs every write, and repairs its files
            return {
                Figure.SYNCED_MARKER: 1.0,
                Figure.UNSYNCED_MARKER: 0.0,
                Figure.FILES_WRITTEN: 1.0,
                Figure.FILES_DAMAGED: 1.0,
            }
        case ProxyFault():
            return {Figure.REQUESTS_SEEN: 1.0, Figure.REQUESTS_AFFECTED: 1.0}
        case OtherCertificate():
            return handshake_figures(condition)
        case ProcessHit() | NamedLever() | NodeDrain():
            return {}
        case _:
            assert_never(condition)


def request_delay_s(conditions: Iterable[Condition]) -> float:
    """Return the extra seconds that a simulated member needs per request because of CPU limits."""
    share = min((condition.share for condition in conditions if isinstance(condition, CpuLimit)), default=1.0)
    return _CPU_PER_REQUEST_S * (1 / share - 1)


def write_delay_s(conditions: Iterable[Condition]) -> float:
    """Return the extra seconds that a simulated leader needs per write because of I/O limits."""
    limits = [limit for limit in conditions if isinstance(limit, IoLimit)]
    slowest = (
        max(_BYTES_PER_WRITE / limit.size if limit.size else 0, 1 / limit.operations if limit.operations else 0)
        for limit in limits
    )
    return max(slowest, default=0.0)


def is_fatal(condition: Condition) -> bool:
    """Return whether a fault, such as a tight memory limit or a full disk, kills a simulated member immediately."""
    match condition:
        case MemoryLimit(more=more, growth=growth):
            return not growth and more < _MIN_FREE_BYTES
        case DiskFill(left=left):
            return left < _MIN_FREE_BYTES
        case _:
            return False


def can_write(conditions: Iterable[Condition]) -> bool:
    """Return whether a simulated member's faults leave it enough disk space for its log.

    Without that space, it cannot take part in the cluster.
    """
    return all(condition.left >= _MIN_FREE_BYTES for condition in conditions if isinstance(condition, DiskFill))


Effect = Literal["nothing", "unavailable", "restarted", "killed", "new-leader"]


def effect_of_condition(condition: Condition, levers: Mapping[str, NamedLeverDescription]) -> Effect:
    """Return a fault's effect on a simulated member: nothing, unavailable, restarted, killed or a new leader.

    The user-defined actions in ``levers`` declare their own effect. A killed child process is restarted by its supervisor.
    """
    match condition:
        case ProcessHit(act="pause"):
            return "unavailable"
        case ProcessHit():
            return "restarted"
        case MemoryLimit() | DiskFill() if is_fatal(condition):
            return "killed"
        case NamedLever(name=name) if name in levers:
            return levers[name].simulated
        case _:
            return "nothing"
