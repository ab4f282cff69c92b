"""Clock faults, which change a member's own clock and never the machine's."""

from typing import Final

from meshkit_chaos.faults.builders import make_condition_effect, make_condition_inject, make_condition_revert
from meshkit_chaos.faults.conditions import Figure, MovedClock, Reading
from meshkit_chaos.faults.kind import Aim, Fault
from meshkit_chaos.faults.parameters import Parameter

_OFFSET_TOLERANCE_S: Final = 0.05
_DRIFT_TOLERANCE: Final = 0.5
"""The relative tolerance. Drift is measured only briefly, which distinguishes speeds but is not exact."""


def _direction_sign(aim: Aim, positive: str) -> int:
    """Return 1 if the ``direction`` parameter of a clock fault's injection (``aim``) equals ``positive``, otherwise -1."""
    return 1 if aim.text("direction") == positive else -1


def _build_clock_jump(aim: Aim) -> MovedClock:
    return MovedClock(ahead=_direction_sign(aim, "forward") * aim.duration("by").seconds)


def _build_clock_skew(aim: Aim) -> MovedClock:
    """Build the clock offset and drift of a ``clock-skew`` fault. Raises ValueError for invalid parameters."""
    off, drift = aim.duration("off").seconds, aim.ratio("drift").value
    if not off and not drift:
        raise ValueError("set `off` or `drift`; without either, the clock would not change")
    sign = _direction_sign(aim, "fast")
    if sign < 0 and drift >= 1:
        raise ValueError(f"a clock that loses {aim.text('drift')} would stand still or run backwards; expected less than 100%")
    return MovedClock(ahead=sign * off, gains=sign * drift)


def _check_clock_moved(_aim: Aim, reading: Reading) -> str | None:
    """Return why the member's clock does not have the expected offset and speed, or None if it does.

    Clock faults add up, so the measurement is compared with the sum of all active clock faults.
    """
    figures = reading.measured
    if outside := figures[Figure.PROCESSES_OUTSIDE]:
        return f"{outside:g} of the member's processes still use the machine's clock"
    if Figure.UNOBSERVABLE in figures:
        return "the member has run out of file descriptors, so libfaketime falls back to the machine's time"
    ahead, expected = figures[Figure.CLOCK_OFFSET], figures[Figure.CLOCK_OFFSET_REQUESTED]
    if abs(ahead - expected) > _OFFSET_TOLERANCE_S + figures.get(Figure.CLOCK_UNCERTAINTY, 0):
        return f"the member's clock is ahead by {ahead:.3f} s; expected {expected:.3f} s"
    gains, expected_gain = figures[Figure.CLOCK_DRIFT], figures[Figure.CLOCK_DRIFT_REQUESTED]
    if abs(gains - expected_gain) > abs(expected_gain) * _DRIFT_TOLERANCE:
        return f"the member's clock gains {gains:.4f} s per second; expected {expected_gain:.4f} s"
    return None


def _check_clock_was_read(_aim: Aim, reading: Reading) -> str | None:
    """Return a message if no process of the member has read the changed clock, otherwise None."""
    return None if reading.measured[Figure.CLOCK_READERS] else "none of the member's processes has read the changed clock"


_CLOCK_READ_DOC: Final = "a process of the member has read the changed clock"
_MEMBERS_ONLY_REASON: Final = "it uses the machine's clock; only members have their own clocks"
CLOCK_JUMP: Final = Fault(
    kind="clock-jump",
    summary="Make the member's clock jump forwards or backwards. The revert sets it back.",
    inject=make_condition_inject(_build_clock_jump),
    revert=make_condition_revert("move-clock", restart=True),
    pulls=("move-clock",),
    undone_by=("lift", "start"),
    effect=make_condition_effect("move-clock", _check_clock_moved),
    effect_doc="the member's clock has the requested time, and all its processes use that clock",
    toll=make_condition_effect("move-clock", _check_clock_was_read),
    toll_doc=_CLOCK_READ_DOC,
    example="- fault: clock-jump\n  target: {role: leader}\n  with: {by: 1h, direction: forward}\n  hold: 10s",
    parameters=(
        Parameter(name="by", type="duration", minimum=0.1, doc="How far the clock jumps."),
        Parameter(
            name="direction",
            type="choice",
            default="forward",
            choices=("forward", "back"),
            doc="The direction of the jump. After a jump forwards, leases and keys expire too early. After a jump backwards, "
            "they last too long.",
        ),
    ),
    silences=False,
    only_members=_MEMBERS_ONLY_REASON,
)

CLOCK_SKEW: Final = Fault(
    kind="clock-skew",
    summary="Make the member's clock run faster or slower than the other clocks, or give it a fixed offset.",
    inject=make_condition_inject(_build_clock_skew),
    revert=make_condition_revert("move-clock", restart=True),
    pulls=("move-clock",),
    undone_by=("lift", "start"),
    effect=make_condition_effect("move-clock", _check_clock_moved),
    effect_doc="the member's clock has the requested offset and speed, and all its processes use that clock",
    toll=make_condition_effect("move-clock", _check_clock_was_read),
    toll_doc=_CLOCK_READ_DOC,
    example="- fault: clock-skew\n  target: {role: leader}\n  with: {drift: 20%, direction: fast}\n  hold: 10s",
    parameters=(
        Parameter(
            name="drift",
            type="ratio",
            default="0%",
            minimum=0,
            maximum=1,
            doc="How much faster or slower the clock runs. With 10%, it gains or loses 6 s per minute.",
        ),
        Parameter(name="off", type="duration", default="0s", doc="The offset of the clock at the start of the fault."),
        Parameter(
            name="direction",
            type="choice",
            default="fast",
            choices=("fast", "slow"),
            doc="Whether the clock is fast (ahead, and gaining time) or slow (behind, and losing time).",
        ),
    ),
    check=_build_clock_skew,
    silences=False,
    only_members=_MEMBERS_ONLY_REASON,
)

CLOCK_FAULTS: Final = (CLOCK_JUMP, CLOCK_SKEW)
