"""What conditions do to members of the simulated mesh, and what would be measured of them there.

A simulated member works for 5 ms of processor time on each request, and writes 4 kb to its disk for each thing that it keeps.
It needs a megabyte of room there and one of memory, and wants all that it can get of what it is short of.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from meshkit_chaos.environments.kinds.simulated.certificates import handshake_figures
from meshkit_chaos.faults import (
    Condition,
    CpuLimit,
    DescriptorLimit,
    DiskFill,
    IoLimit,
    MemoryLimit,
    MovedClock,
    OtherCertificate,
    Reading,
    condition_name,
)

_WORK_S: Final = 0.005
_WRITES: Final = 4096
_ROOM: Final = 2**20


def readings(under: Mapping[str, Condition]) -> dict[str, Reading]:
    """What is seen of the layers that a member is under."""
    return {layer: Reading(lever=condition_name(one), figures=dict(figures(one))) for layer, one in sorted(under.items())}


def figures(condition: Condition) -> Mapping[str, float]:
    """What a real member's holder would have measured."""
    match condition:
        case CpuLimit(share=share):
            return {
                "share at most": share,
                "share": share,
                "seconds": 1.0,
                "times held back": 1.0,
                "processes outside": 0.0,
            }
        case DescriptorLimit(more=more):
            return {"open files at most": 20.0 + more, "open files": 20.0 + more, "refusals": 1.0}
        case MemoryLimit(more=more):
            return {"bytes more at most": float(more), "times at the limit": 1.0, "processes outside": 0.0}
        case IoLimit(size=size, operations=operations):
            return {
                "bytes at most": float(size),
                "operations at most": float(operations),
                "bytes": float(size),
                "operations": float(operations),
                "threads waiting": 1.0,
                "seconds": 1.0,
                "processes outside": 0.0,
            }
        case DiskFill(left=left):
            return {"left then": float(left), "left now": 0.0, "refusals": 1.0}
        case MovedClock(ahead=ahead, gains=gains):
            return {
                "seconds ahead": ahead,
                "seconds ahead as asked": ahead,
                "gains a second": gains,
                "gains a second as asked": gains,
                "processes that read it": 1.0,
                "processes outside": 0.0,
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
