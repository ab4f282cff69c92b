"""What is recorded of the machine that a run is made on, as series beside the members' own.

They are rounds of one more source: readers that do not know it pass them over. A record without them tells nothing of its
machine.
"""

from __future__ import annotations

from typing import Final

MACHINE: Final = "(machine)"
"""The source's name; no probe can be called so."""

PROCESSOR: Final = "meshkit_chaos_machine_processor_seconds"
"""Processor time so far: ``of`` all that ran, the members alone, nobody (idle), and what the host took away."""
WAITED: Final = "meshkit_chaos_machine_waited_seconds"
"""For how long so far somebody waited ``for`` processor, memory or disk: the kernel's ``/proc/pressure``."""
MEMORY: Final = "meshkit_chaos_machine_memory_bytes"
"""Memory in use now, ``of`` all and of the members alone, and what nobody uses."""
HELD_UP: Final = "meshkit_chaos_machine_members_waited_seconds"
"""For how long so far the threads of members were ready and did not run: of the one that waited longest."""
UNTHROTTLED: Final = "processor-unthrottled"
"""A second ``for`` of ``HELD_UP``, from the first CPU limit on: the same without the processes that a fault throttles."""
DISK: Final = "meshkit_chaos_machine_disk_bytes"
"""What was read from and written to disks so far, ``of`` all and of the members alone."""
