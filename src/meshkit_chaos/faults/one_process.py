"""Faults that kill, stop or pause a single process of a member, such as a server under a supervisor.

These replace the faults ``kill``, ``stop`` and ``pause`` if ``process`` or ``arguments`` is set.
"""

from __future__ import annotations

from typing import Final

from meshkit_chaos.faults.conditions import Act, ProcessHit, Reading
from meshkit_chaos.faults.fault import Aim, Fault
from meshkit_chaos.faults.figures import Figure
from meshkit_chaos.faults.imposing import imposed, imposing, lifting
from meshkit_chaos.faults.parameters import Parameter

WHICH_PROCESS: Final = (
    Parameter(
        name="process",
        type="program",
        optional=True,
        doc="Target only this program and its child processes, and not the supervisor that restarts it. An example is "
        "`postgres` under Patroni. Exactly one such process must be running, and it must not be the member's main process.",
    ),
    Parameter(
        name="arguments",
        type="pattern",
        optional=True,
        doc="Target only the process whose command line matches this pattern. If `process` is also set, both must match.",
    ),
)


def _still_run(aim: Aim, reading: Reading) -> str | None:
    """Return a message if any targeted process is still running, otherwise None."""
    del aim
    running = reading.measured.get(Figure.PROCESSES_STILL_RUNNING, 0.0)
    return f"{running:g} of the targeted processes are still running" if running else None


def _hit(act: Act, *, effect_doc: str) -> Fault:
    """Define the fault that kills, stops or pauses one process of a member."""

    def condition(aim: Aim) -> ProcessHit:
        """Build the process action that an injection's parameters describe."""
        program, arguments = (str(aim.parameters.get(name, "")) for name in ("process", "arguments"))
        return ProcessHit(act=act, program=program, arguments=arguments)

    return Fault(
        kind=act,
        summary="",
        inject=imposing(condition),
        revert=lifting("hit-process", may_end_it=True),
        pulls=("hit-process",),
        undone_by=("lift", "start"),
        effect=imposed("hit-process", _still_run),
        effect_doc=effect_doc,
        example="",
        parameters=WHICH_PROCESS,
    )


def instead_of(act: Act, *, effect_doc: str) -> tuple[tuple[str, Fault], ...]:
    """Return the value for ``Fault.instead``: each process-selecting parameter, paired with the single-process fault."""
    hit = _hit(act, effect_doc=effect_doc)
    return tuple((one.name, hit) for one in WHICH_PROCESS)
