"""The names of the metrics that a run records about the machine that it runs on.

They are stored as the rounds of an extra source, which readers that do not know it ignore. A record without them has no data on
its machine.
"""

from __future__ import annotations

from typing import Final

MACHINE: Final = "(machine)"
"""The name of the source of machine metrics. It is not a valid probe name."""

CPU_SECONDS: Final = "meshkit_chaos_machine_processor_seconds"
"""Cumulative CPU time, by the label ``of``: all processes, the members, ``nobody`` (idle), ``host`` (stolen)."""
PRESSURE_SECONDS: Final = "meshkit_chaos_machine_waited_seconds"
"""Cumulative time in which processes waited ``for`` CPU, memory or disk, from the kernel's ``/proc/pressure``."""
MEMORY_BYTES: Final = "meshkit_chaos_machine_memory_bytes"
"""Current memory use, by the label ``of``: all processes, the members, and ``nobody`` (available)."""
MEMBER_WAIT_SECONDS: Final = "meshkit_chaos_machine_members_waited_seconds"
"""Cumulative time in which a member's threads were runnable but not running, for the member that waited longest."""
UNTHROTTLED: Final = "processor-unthrottled"
"""A second ``for`` value of ``MEMBER_WAIT_SECONDS`` that excludes throttled processes.

It is recorded from the first CPU limit onwards.
"""
DISK_BYTES: Final = "meshkit_chaos_machine_disk_bytes"
"""Cumulative bytes read from and written to disks, by the label ``of``: all processes, and the members."""
