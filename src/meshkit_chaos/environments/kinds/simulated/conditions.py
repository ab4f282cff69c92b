"""What conditions do to members of the simulated mesh, and what would be measured of them there.

A simulated member works for 5 ms of processor time on each request, and writes 4 kb to its disk for each thing that it keeps.
It needs a megabyte of room there and one of memory, and wants all that it can get of what it is short of.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final, Literal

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
    OtherCertificate,
    ProcessHit,
    Reading,
    condition_name,
)
from meshkit_chaos.faults.figures import Figure
from meshkit_chaos.scenario.environment import NamedLeverDescription

_WORK_S: Final = 0.005
_WRITES: Final = 4096
_ROOM: Final = 2**20


def readings(under: Mapping[str, Condition]) -> dict[str, Reading]:
    """What is seen of the layers that a member is under."""
    return {layer: Reading.of(condition_name(one), figures(one)) for layer, one in sorted(under.items())}


def figures(condition: Condition) -> Mapping[Figure, float]:
    """What a real member's holder would have measured."""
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
        case OtherCertificate():
            return handshake_figures(condition)
        case _:
            return {}


def answers_after(under: Iterable[Condition]) -> float:
    """Seconds that a member needs for a request on top of what it always does."""
    share = min((one.share for one in under if isinstance(one, CpuLimit)), default=1.0)
    return _WORK_S * (1 / share - 1)


def writes_after(under: Iterable[Condition]) -> float:
    """Seconds until something is on the disk of a member that leads, on top of what that always takes."""
    limits = [one for one in under if isinstance(one, IoLimit)]
    slowest = (max(_WRITES / one.size if one.size else 0, 1 / one.operations if one.operations else 0) for one in limits)
    return max(slowest, default=0.0)


def kills(condition: Condition) -> bool:
    """Whether a member dies at once when it comes."""
    match condition:
        case MemoryLimit(more=more, growth=growth):
            return not growth and more < _ROOM
        case DiskFill(left=left):
            return left < _ROOM
        case _:
            return False


def can_write(under: Iterable[Condition]) -> bool:
    """Without room for its log a member takes no part in anything."""
    return all(one.left >= _ROOM for one in under if isinstance(one, DiskFill))


Felt = Literal["nothing", "unavailable", "restarted", "killed", "new-leader"]


def felt(condition: Condition, levers: Mapping[str, NamedLeverDescription]) -> Felt:
    """``levers``: the operator's own, which say it themselves. What is killed beside its keeper comes back."""
    match condition:
        case ProcessHit(act="pause"):
            return "unavailable"
        case ProcessHit():
            return "restarted"
        case MemoryLimit() | DiskFill() if kills(condition):
            return "killed"
        case NamedLever(name=name) if name in levers:
            return levers[name].simulated
        case _:
            return "nothing"
