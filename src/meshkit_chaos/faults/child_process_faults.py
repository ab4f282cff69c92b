"""Faults that kill, stop or pause a single process of a member, such as a server under a supervisor.

These replace the faults ``kill``, ``stop`` and ``pause`` if ``process`` or ``arguments`` is set.
"""

from __future__ import annotations

from typing import Final

from meshkit_chaos.faults.inject_revert_factories import make_condition_effect, make_condition_inject, make_condition_revert
from meshkit_chaos.faults.kind_definition_type import Aim, Fault
from meshkit_chaos.faults.measurement_names import Figure
from meshkit_chaos.faults.member_impairment_types import ProcessAction, ProcessHit, Reading
from meshkit_chaos.faults.parameters import Parameter

PROCESS_PARAMETERS: Final = (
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


def _check_none_running(aim: Aim, reading: Reading) -> str | None:
    """Return a message if the measurements show that a process which the fault targeted still runs, otherwise None."""
    del aim
    running = reading.measured.get(Figure.PROCESSES_STILL_RUNNING, 0.0)
    return f"{running:g} of the targeted processes are still running" if running else None


def _single_process_fault(action: ProcessAction, *, effect_doc: str) -> Fault:
    """Define the fault that kills, stops or pauses one process of a member."""

    def condition(aim: Aim) -> ProcessHit:
        """Build the kill, stop or pause of a single process that the parameters of one fault injection (``aim``) describe."""
        program, arguments = (str(aim.parameters.get(name, "")) for name in ("process", "arguments"))
        return ProcessHit(act=action, program=program, arguments=arguments)

    return Fault(
        kind=action,
        summary="",
        inject=make_condition_inject(condition),
        revert=make_condition_revert("hit-process", restart=True),
        pulls=("hit-process",),
        undone_by=("lift", "start"),
        effect=make_condition_effect("hit-process", _check_none_running),
        effect_doc=effect_doc,
        example="",
        parameters=PROCESS_PARAMETERS,
    )


def single_process_variants(action: ProcessAction, *, effect_doc: str) -> tuple[tuple[str, Fault], ...]:
    """Return the variant of the kill, stop or pause fault that affects only one process of a member.

    It is paired with each parameter that selects it (``process`` and ``arguments``), as ``Fault.instead`` expects.
    """
    variant = _single_process_fault(action, effect_doc=effect_doc)
    return tuple((parameter.name, variant) for parameter in PROCESS_PARAMETERS)
