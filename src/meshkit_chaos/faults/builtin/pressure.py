"""Resource faults, which limit a member's CPU, memory, disk I/O, disk space or file descriptors, never the machine's."""

from typing import Final

from meshkit_chaos.faults.builders import make_condition_effect, make_condition_inject, make_condition_revert
from meshkit_chaos.faults.conditions import (
    NOT_MEASURED,
    CpuLimit,
    DescriptorLimit,
    DiskFill,
    Figure,
    IoLimit,
    MemoryLimit,
    Reading,
)
from meshkit_chaos.faults.kind import Aim, Fault
from meshkit_chaos.faults.parameters import Parameter, size_text


def _check_descriptor_limit_applied(aim: Aim, reading: Reading) -> str | None:
    """Return a message if the fault lowered no process's descriptor limit, otherwise None."""
    del aim
    if reading.measured.get(Figure.PROCESSES_LIMITED, 1):
        return None
    at_most, is_open = reading.measured[Figure.OPEN_FILES_LIMIT], reading.measured[Figure.OPEN_FILES]
    return (
        f"the member's own limit allowed only {at_most - is_open:g} more descriptors than the {is_open:g} it had open; "
        "lower `left`, or keep the member from raising its limit again"
    )


_RECENTLY_CLOSED_SHARE: Final = 0.1
"""A member at its limit has all its descriptors open, except for a few that it has just closed."""


def _check_descriptors_exhausted(aim: Aim, reading: Reading) -> str | None:
    """Return a message if the member never ran out of file descriptors, otherwise None."""
    at_most, is_open = reading.measured[Figure.OPEN_FILES_LIMIT], reading.measured[Figure.OPEN_FILES]
    left = aim.integer("left")
    if reading.measured[Figure.REJECTED_CALLS] or (left and at_most - is_open <= left * _RECENTLY_CLOSED_SHARE):
        return None
    if not left:
        return "the member never tried to open another file or connection; add a client or a probe that connects to it"
    return f"the member has {is_open:g} files and connections open and never reached its limit of {at_most:g}; lower `left`"


DESCRIPTORS: Final = Fault(
    kind="descriptors",
    summary="Limit the member's file descriptors, as a descriptor leak would. The member can no longer open files or accept "
    "connections.",
    inject=make_condition_inject(lambda aim: DescriptorLimit(more=aim.integer("left"))),
    revert=make_condition_revert("limit-descriptors", restart=True),
    pulls=("limit-descriptors",),
    undone_by=("lift", "start"),
    effect=make_condition_effect("limit-descriptors", _check_descriptor_limit_applied),
    effect_doc="the limit is active on the member's processes, and is lower than their previous limit",
    toll=make_condition_effect("limit-descriptors", _check_descriptors_exhausted),
    toll_doc="the member used up its remaining descriptors, or failed to open one",
    toll_may_be_missed=True,
    example="- fault: descriptors\n  target: {count: 1}\n  with: {left: 0}\n  hold: 10s",
    parameters=(
        Parameter(
            name="left",
            type="integer",
            default=0.0,
            minimum=0,
            maximum=100_000,
            gentler="more",
            doc="The number of additional files and connections that the member may open after the injection.",
        ),
    ),
    silences=False,
    may_end=True,
    strains=True,
)


_SLACK_S: Final = 0.2
"""The CPU quota is renewed every 100 ms, so each end of a measurement may include a quota from outside it."""


def _check_cpu_limit_applied(aim: Aim, reading: Reading) -> str | None:
    """Return None if the fault's CPU limit applies to all the member's processes, or else the reason why not."""
    at_most, outside = reading.measured[Figure.CPU_SHARE_LIMIT], reading.measured[Figure.PROCESSES_OUTSIDE]
    if at_most > aim.ratio("share").value + 0.001:
        return f"the member may still use {at_most:.0%} of a CPU"
    return f"{outside:g} of the member's processes are not limited" if outside else None


def _check_cpu_throttled(aim: Aim, reading: Reading) -> str | None:
    """Return None if the member was throttled and stayed within its CPU share, or else the reason why not."""
    if reading.unmeasured:
        return NOT_MEASURED + reading.unmeasured
    used, seconds, share = reading.measured[Figure.CPU_SHARE], reading.measured[Figure.SECONDS], aim.ratio("share").value
    if used * seconds > share * (seconds + _SLACK_S) + 0.01:
        return f"the member used {used:.1%} of a CPU, more than {aim.text('share')}"
    if not reading.measured[Figure.THROTTLED_PERIODS]:
        return f"the member was never throttled, because it needed only {used:.1%} of a CPU; lower `share`"
    return None


CPU_PRESSURE: Final = Fault(
    kind="cpu-pressure",
    summary="Limit the member's CPU time, as a small quota or a noisy neighbour would.",
    inject=make_condition_inject(lambda aim: CpuLimit(share=aim.ratio("share").value)),
    revert=make_condition_revert("limit-cpu", restart=True),
    pulls=("limit-cpu",),
    undone_by=("lift", "start"),
    effect=make_condition_effect("limit-cpu", _check_cpu_limit_applied),
    effect_doc="the CPU limit applies to all processes of the member",
    toll=make_condition_effect("limit-cpu", _check_cpu_throttled, unless_dead=False),
    toll_doc="the member was throttled, and used at most its share",
    example="- fault: cpu-pressure\n  target: {role: leader}\n  with: {share: 2%}\n  hold: 10s",
    parameters=(
        Parameter(
            name="share",
            type="ratio",
            minimum=0.01,
            maximum=1,
            gentler="more",
            doc="The share of one CPU that all of the member's processes may use together.",
        ),
    ),
    silences=False,
    may_end=True,
    strains=True,
    starves=True,
)

_BLOCK_BYTES: Final = 4096
"""A file system allocates space in blocks, and reserves a few for itself."""


def _check_disk_filled(aim: Aim, reading: Reading) -> str | None:
    """Return None if the fault reduced the disk's free space to the requested amount, or else the reason why not."""
    left, wanted = reading.measured[Figure.FREE_BYTES_AT_INJECTION], aim.size("left")
    if not reading.measured.get(Figure.DISK_FILLED, 1):
        return f"the member's disk already had only {size_text(left)} free, so the fault took no space away; lower `left`"
    return (
        None
        if left <= wanted + 8 * _BLOCK_BYTES
        else f"{size_text(left)} is free on the member's disk; expected {size_text(wanted)}"
    )


def _check_disk_exhausted(aim: Aim, reading: Reading) -> str | None:
    """Return a message if the member never ran out of disk space, otherwise None."""
    del aim
    at_injection, now = reading.measured[Figure.FREE_BYTES_AT_INJECTION], reading.measured[Figure.FREE_BYTES]
    if reading.measured[Figure.REJECTED_CALLS] or (at_injection and now <= min(8 * _BLOCK_BYTES, at_injection / 8)):
        return None
    if not now:
        return "the member never tried to write to its full disk; if it had nothing to write, add a client that writes"
    return f"the member never ran out of space: {size_text(now)} of {size_text(at_injection)} is still free; lower `left`"


DISK_FULL: Final = Fault(
    kind="disk-full",
    summary="Fill the member's own disk, as logs or a forgotten dump would. The revert frees the space, and restarts the "
    "member if it has exited.",
    inject=make_condition_inject(lambda aim: DiskFill(left=aim.size("left"))),
    revert=make_condition_revert("fill-disk", restart=True),
    pulls=("fill-disk",),
    undone_by=("lift", "start"),
    effect=make_condition_effect("fill-disk", _check_disk_filled),
    effect_doc="the free space on the member's disk has dropped to at most `left`",
    toll=make_condition_effect("fill-disk", _check_disk_exhausted),
    toll_doc="the member used up the remaining space, or a write failed",
    toll_may_be_missed=True,
    example="- fault: disk-full\n  target: {role: leader}\n  hold: 10s",
    parameters=(
        Parameter(
            name="left",
            type="size",
            default="0b",
            minimum=0,
            maximum=2**40,
            gentler="more",
            doc="The free space that remains at the injection. The member can reuse space that it frees afterwards.",
        ),
    ),
    silences=False,
    may_end=True,
    strains=True,
)


def _check_memory_limit_applied(aim: Aim, reading: Reading) -> str | None:
    """Return a message if any of the member's processes is outside the memory limit, otherwise None."""
    del aim
    outside = reading.measured[Figure.PROCESSES_OUTSIDE]
    return f"{outside:g} of the member's processes are not limited" if outside else None


def _check_memory_limit_reached(aim: Aim, reading: Reading) -> str | None:
    """Return None if the member reached its memory limit, or else the reason why that is not proved."""
    del aim
    if reading.measured[Figure.LIMIT_HITS]:
        return None
    if reading.unmeasured:
        return NOT_MEASURED + reading.unmeasured
    return "the member never reached its memory limit, because it did not need more memory; add load or lower `left`"


MEMORY_PRESSURE: Final = Fault(
    kind="memory-pressure",
    summary="Limit the member's memory. The kernel reclaims what it can, and then kills only this member. The revert "
    "restarts the member.",
    inject=make_condition_inject(
        lambda aim: MemoryLimit(
            more=aim.size("left") if "left" in aim.parameters else 0,
            growth=aim.ratio("growth").value if "growth" in aim.parameters else 0.0,
        )
    ),
    revert=make_condition_revert("limit-memory", restart=True),
    pulls=("limit-memory",),
    undone_by=("lift", "start"),
    check=lambda aim: require_exactly_one(aim, "left", "growth"),
    effect=make_condition_effect("limit-memory", _check_memory_limit_applied),
    effect_doc="the memory limit applies to all processes of the member",
    toll=make_condition_effect("limit-memory", _check_memory_limit_reached),
    toll_doc="the member reached its limit",
    example="- fault: memory-pressure\n  target: {role: leader}\n  with: {left: 4mb}\n  hold: 10s",
    parameters=(
        Parameter(
            name="left",
            type="size",
            minimum=2**16,
            maximum=2**40,
            gentler="more",
            optional=True,
            doc="The amount of additional memory that the member may use after the injection.",
        ),
        Parameter(
            name="growth",
            type="ratio",
            minimum=0.01,
            maximum=1,
            gentler="more",
            optional=True,
            doc="The additional memory, as a share of the member's memory use at the injection.",
        ),
    ),
    silences=False,
    may_end=True,
    strains=True,
    starves=True,
)


def require_exactly_one(aim: Aim, *names: str) -> None:
    """Raise ValueError unless a fault injection (``aim``) sets exactly one of the named parameters."""
    if len([name for name in names if name in aim.parameters]) != 1:
        raise ValueError(f"set either {' or '.join(names)} under `with`")


def _check_io_limit_applied(aim: Aim, reading: Reading) -> str | None:
    """Return None if the requested disk I/O limit applies to all the member's processes, or else the reason why not."""
    if outside := reading.measured[Figure.PROCESSES_OUTSIDE]:
        return f"{outside:g} of the member's processes are not limited"
    for name, wanted in _requested_io_limits(aim).items():
        if not 0 < reading.measured[_IO_LIMITS[name]] <= wanted:
            return f"the member's {name} per second are not limited to {wanted}"
    return None


_IO_LIMITS: Final = {Figure.BYTES_PER_SECOND: Figure.BYTES_LIMIT, Figure.OPERATIONS_PER_SECOND: Figure.OPERATIONS_LIMIT}
_BURST: Final = {Figure.BYTES_PER_SECOND: 2.0**21, Figure.OPERATIONS_PER_SECOND: 4.0}
"""The I/O that may be in flight when a limit is applied, or that passes in one burst."""
_SATURATION_RATIO: Final = 0.9


def _check_io_throttled(aim: Aim, reading: Reading) -> str | None:
    """Return None if the member's disk I/O was throttled and stayed within the limit, or else the reason why not.

    The kernel does not count throttled requests, so a thread must be seen waiting, or the limit must be saturated for a while.
    """
    figures, wanted = reading.measured, _requested_io_limits(aim)
    seconds = figures[Figure.SECONDS]
    for name, most in wanted.items():
        if figures[name] * seconds > most * (seconds + 1) + _BURST[name]:
            return f"the member's disk handled {figures[name]:.0f} {name} per second, more than {most}"
    limits = {name: figures[limit] for name, limit in _IO_LIMITS.items() if figures[limit]}
    saturated = any(
        figures[name] >= most * _SATURATION_RATIO and figures[name] * seconds > most for name, most in limits.items()
    )
    if figures[Figure.THREADS_WAITING] or (saturated and seconds >= 1):
        return None
    usage = " and ".join(f"{figures[name]:.0f} {name}" for name in wanted)
    return f"the member was never throttled, because it needed only {usage} per second; lower the limit"


def _requested_io_limits(aim: Aim) -> dict[Figure, int]:
    """Return the disk I/O limits, in bytes or operations per second, that a fault injection (``aim``) requests."""
    found = {Figure.BYTES_PER_SECOND: aim.size("rate")} if "rate" in aim.parameters else {}
    return {**found, **({Figure.OPERATIONS_PER_SECOND: aim.integer("operations")} if "operations" in aim.parameters else {})}


IO_PRESSURE: Final = Fault(
    kind="io-pressure",
    summary="Slow down the member's own disk, as a worn disk or a noisy neighbour would.",
    inject=make_condition_inject(
        lambda aim: IoLimit(
            size=_requested_io_limits(aim).get(Figure.BYTES_PER_SECOND, 0),
            operations=_requested_io_limits(aim).get(Figure.OPERATIONS_PER_SECOND, 0),
        )
    ),
    revert=make_condition_revert("limit-io", restart=True),
    pulls=("limit-io",),
    undone_by=("lift", "start"),
    check=lambda aim: require_exactly_one(aim, "rate", "operations"),
    effect=make_condition_effect("limit-io", _check_io_limit_applied),
    effect_doc="the disk I/O of all processes of the member is limited",
    toll=make_condition_effect("limit-io", _check_io_throttled, unless_dead=False),
    toll_doc="the member had to wait for its disk, which stayed within the limit",
    example="- fault: io-pressure\n  target: {role: leader}\n  with: {operations: 2}\n  hold: 10s",
    parameters=(
        Parameter(
            name="rate",
            type="size",
            minimum=1024,
            maximum=2**40,
            gentler="more",
            optional=True,
            doc="The limit in bytes per second. It applies separately to reads and writes.",
        ),
        Parameter(
            name="operations",
            type="integer",
            minimum=1,
            maximum=1_000_000,
            gentler="more",
            optional=True,
            doc="The limit in operations per second. It applies separately to reads and writes.",
        ),
    ),
    silences=False,
    may_end=True,
    strains=True,
    starves=True,
)

PRESSURE_FAULTS: Final = (CPU_PRESSURE, MEMORY_PRESSURE, IO_PRESSURE, DISK_FULL, DESCRIPTORS)
