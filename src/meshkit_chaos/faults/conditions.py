"""What a member can be put under besides its death: a limit, another clock, another certificate, a lever of the operator's.

Each condition is a value with its figures in plain units; the lever that imposes it bears its name. A member may be under
several of one kind: then the strictest holds.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, Literal, cast, get_args

from msgspec import Struct

from meshkit_chaos.faults.figures import Figure
from meshkit_chaos.slo.quantities import Duration

ConditionName = Literal[
    "limit-descriptors",
    "limit-cpu",
    "limit-memory",
    "fill-disk",
    "limit-io",
    "move-clock",
    "replace-certificate",
    "hit-process",
    "named-lever",
]
Act = Literal["kill", "stop", "pause"]


WrongCertificate = Literal["expired", "rotated", "wrong-name", "other-authority"]
NOT_MEASURED: Final = "its use of the limit could not be measured: "
"""Begins the detail of a toll that is neither proved nor disproved."""


class DescriptorLimit(Struct, frozen=True, kw_only=True, tag_field="condition", tag="limit-descriptors"):
    """Each of the member's processes may open so many files and connections more than it has open when the limit comes."""

    more: int


class OtherCertificate(Struct, frozen=True, kw_only=True, tag_field="condition", tag="replace-certificate"):
    """The member has another certificate than it was deployed with; of several, the newest holds.

    ``ago``: for how long it has been ``expired``. ``believes``: of ``other-authority``, whom the member believes from then on.
    ``restart`` and ``reconnect``: what is done so that it takes effect on a server that reads its certificate only when it
    starts, and on connections that are open.
    """

    what: WrongCertificate
    ago: Duration = Duration(0)
    believes: Literal["both", "new"] = "both"
    restart: bool = False
    reconnect: bool = False


class CpuLimit(Struct, frozen=True, kw_only=True, tag_field="condition", tag="limit-cpu"):
    """All processes of the member together get so much of one processor: 1 is all of it."""

    share: float


class MemoryLimit(Struct, frozen=True, kw_only=True, tag_field="condition", tag="limit-memory"):
    """All processes of the member together may use more memory than they have when the limit comes: ``more`` bytes, and so much
    of what they have then.
    """

    more: int = 0
    growth: float = 0.0


class IoLimit(Struct, frozen=True, kw_only=True, tag_field="condition", tag="limit-io"):
    """The member may read, and write, so many bytes and so often in a second on its own disk; 0 is no limit."""

    size: int = 0
    operations: int = 0


class DiskFill(Struct, frozen=True, kw_only=True, tag_field="condition", tag="fill-disk"):
    """Of the member's own disk so many bytes are left, until it frees some itself."""

    left: int


class MovedClock(Struct, frozen=True, kw_only=True, tag_field="condition", tag="move-clock"):
    """The member's clock is ``ahead`` by so many seconds, and gains ``gains`` more each second; negative: behind, and loses.

    Several of them add up.
    """

    ahead: float = 0.0
    gains: float = 0.0


class ProcessHit(Struct, frozen=True, kw_only=True, tag_field="condition", tag="hit-process"):
    """One process of the member, with all that it started, is ended at once, asked to end, or frozen; never its main one.

    ``program``: its name; ``arguments``: a pattern that is found in its command line. Where both are given, both must fit.
    """

    act: Act
    program: str = ""
    arguments: str = ""


class NamedLever(Struct, frozen=True, kw_only=True, tag_field="condition", tag="named-lever"):
    """A lever of the operator's own, by its name in the environment's document, is pulled on the member."""

    name: str


Condition = (
    DescriptorLimit | CpuLimit | MemoryLimit | DiskFill | IoLimit | MovedClock | OtherCertificate | ProcessHit | NamedLever
)

CONDITION_NAMES: Final[tuple[ConditionName, ...]] = get_args(ConditionName)


def condition_name(condition: Condition) -> ConditionName:
    """The name of the lever that imposes it."""
    name: ConditionName = condition.__struct_config__.tag  # type: ignore[assignment]  # each tag is one of the names: a test holds it
    return name


def may_override(other: Condition, limit: Condition) -> bool:
    """Whether ``other`` limits the same resource and may be stricter. Of limits in different units, either may be."""
    match other, limit:
        case (CpuLimit(share=theirs), CpuLimit(share=ours)):
            return theirs < ours
        case (DescriptorLimit(more=less), DescriptorLimit(more=more)) | (DiskFill(left=less), DiskFill(left=more)):
            return less < more
        case (MemoryLimit() as first, MemoryLimit() as second):
            return first.more < second.more or first.growth < second.growth
        case (IoLimit() as slower, IoLimit() as faster):
            return slower.size < faster.size or slower.operations < faster.operations
        case _:
            return False


class Reading(Struct, frozen=True, kw_only=True):
    """What was seen of a condition that is in force: its lever, and figures that were measured, not believed."""

    lever: ConditionName
    figures: dict[str, float] = {}
    unmeasured: str = ""
    """Why the figures cannot show whether the member met the limit; empty if they can."""

    @classmethod
    def of(cls, lever: ConditionName, figures: Mapping[Figure, float], *, unmeasured: str = "") -> Reading:
        """Build a reading from typed figures."""
        return cls(lever=lever, figures={figure.value: value for figure, value in figures.items()}, unmeasured=unmeasured)

    @property
    def measured(self) -> Mapping[Figure, float]:
        """``figures`` with typed keys, so that mypy rejects a misspelt name."""
        return cast("Mapping[Figure, float]", self.figures)
