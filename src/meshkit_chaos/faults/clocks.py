"""Faults of time: a member's own clock is wrong, and never the machine's."""

from __future__ import annotations

from typing import Final

from meshkit_chaos.faults.conditions import UNOBSERVABLE, MovedClock, Reading
from meshkit_chaos.faults.fault import Aim, Fault
from meshkit_chaos.faults.imposing import imposed, imposing, lifting
from meshkit_chaos.faults.parameters import Parameter

_NEAR_S: Final = 0.05
_HALF: Final = 0.5
"""A speed is measured within a moment: that is enough to tell it from another one, not to tell it exactly."""


def _sign(aim: Aim, onward: str) -> int:
    return 1 if aim.text("direction") == onward else -1


def _jumped(aim: Aim) -> MovedClock:
    return MovedClock(ahead=_sign(aim, "forward") * aim.duration("by").seconds)


def _skewed(aim: Aim) -> MovedClock:
    off, drift = aim.duration("off").seconds, aim.ratio("drift").value
    if not off and not drift:
        raise ValueError("neither `off` nor `drift`: its clock would be right")
    sign = _sign(aim, "fast")
    if sign < 0 and drift >= 1:
        raise ValueError(f"a clock that loses {aim.text('drift')} stands still or runs backwards; expected less than 100%")
    return MovedClock(ahead=sign * off, gains=sign * drift)


def _lack(_aim: Aim, reading: Reading) -> str | None:
    """All that moves the member's clock adds up, so what was measured is held against all of it."""
    figures = reading.figures
    if outside := figures["processes outside"]:
        return f"{outside:g} of its processes go by the machine's clock"
    if UNOBSERVABLE in figures:
        return "it is out of file descriptors, without which libfaketime gives it the machine's time"
    ahead, asked = figures["seconds ahead"], figures["seconds ahead as asked"]
    if abs(ahead - asked) > _NEAR_S:
        return f"its clock is ahead by {ahead:.3f} s; expected {asked:.3f} s"
    gains, wanted = figures["gains a second"], figures["gains a second as asked"]
    if abs(gains - wanted) > abs(wanted) * _HALF:
        return f"its clock gains {gains:.4f} s a second; expected {wanted:.4f} s"
    return None


def _never_read(_aim: Aim, reading: Reading) -> str | None:
    return None if reading.figures["processes that read it"] else "none of its processes has read the moved clock"


_READ: Final = "a process of the member has read the moved clock"
_NO_CLOCK: Final = "it has the machine's clock, and only members have clocks of their own"
CLOCK_JUMP: Final = Fault(
    kind="clock-jump",
    summary="Set the member's clock to another time at once, and back at the revert.",
    inject=imposing(_jumped),
    revert=lifting("move-clock", may_end_it=True),
    pulls=("move-clock",),
    undone_by=("lift", "start"),
    effect=imposed("move-clock", _lack),
    effect_doc="the member's clock has the requested time, and all its processes use that clock",
    toll=imposed("move-clock", _never_read),
    toll_doc=_READ,
    example="- fault: clock-jump\n  target: {role: leader}\n  with: {by: 1h, direction: forward}\n  hold: 10s",
    parameters=(
        Parameter(name="by", type="duration", minimum=0.1, doc="How far it jumps."),
        Parameter(
            name="direction",
            type="choice",
            default="forward",
            choices=("forward", "back"),
            doc="Forward, leases and keys end too early. Back, they last too long.",
        ),
    ),
    silences=False,
    only_members=_NO_CLOCK,
)

CLOCK_SKEW: Final = Fault(
    kind="clock-skew",
    summary="Let the member's clock run faster or slower than the others', or be off by some seconds.",
    inject=imposing(_skewed),
    revert=lifting("move-clock", may_end_it=True),
    pulls=("move-clock",),
    undone_by=("lift", "start"),
    effect=imposed("move-clock", _lack),
    effect_doc="the member's clock has the requested offset and speed, and all its processes use that clock",
    toll=imposed("move-clock", _never_read),
    toll_doc=_READ,
    example="- fault: clock-skew\n  target: {role: leader}\n  with: {drift: 20%, direction: fast}\n  hold: 10s",
    parameters=(
        Parameter(
            name="drift",
            type="ratio",
            default="0%",
            minimum=0,
            maximum=1,
            doc="How much faster or slower it runs: with 10%, it gains or loses 6 s a minute.",
        ),
        Parameter(name="off", type="duration", default="0s", doc="How far it is off from the first moment on."),
        Parameter(
            name="direction",
            type="choice",
            default="fast",
            choices=("fast", "slow"),
            doc="Whether it is fast (ahead, and gains) or slow (behind, and loses).",
        ),
    ),
    check=_skewed,
    silences=False,
    only_members=_NO_CLOCK,
)

CLOCK_FAULTS: Final = (CLOCK_JUMP, CLOCK_SKEW)
