"""The actions (levers) that an environment can run on a member, as typed values, and a member's observed state.

Every action is idempotent.
"""

from collections.abc import Mapping, Sequence
from typing import Final, Literal

from msgspec import UNSET, Struct, UnsetType

from meshkit_chaos.faults.conditions import CONDITION_NAMES, Condition, ConditionName, Reading, condition_name
from meshkit_chaos.faults.link_policy import LinkPolicy, PacketCounts
from meshkit_chaos.slo.quantities import Duration

LeverName = (
    Literal["kill", "stop", "start", "pause", "resume", "shape", "unshape", "leave", "join", "lift"]
    | Literal["select-version", "roll-out", "end-rollout"]
    | ConditionName
)
Version = Literal["old", "new"]


class Kill(Struct, frozen=True, tag_field="lever", tag="kill"):
    """Kill the member immediately (SIGKILL). This does nothing if the member is already down."""

    member: str


class Stop(Struct, frozen=True, omit_defaults=True, tag_field="lever", tag="stop"):
    """Stop the member gracefully (SIGTERM) and wait until it has exited. If it does not exit in time, the action fails, and the
    member is not killed.

    ``drain``: first drain the member, as configured in the environment file.
    """

    member: str
    drain: bool = False


class Start(Struct, frozen=True, tag_field="lever", tag="start"):
    """Start the member with its own command and data, and wait until it is ready. This does nothing if the member is
    running.
    """

    member: str


class Pause(Struct, frozen=True, tag_field="lever", tag="pause"):
    """Freeze the member (SIGSTOP). Its sockets stay open, but it does not respond."""

    member: str


class Resume(Struct, frozen=True, tag_field="lever", tag="resume"):
    """Resume a frozen member (SIGCONT)."""

    member: str


class Shape(Struct, frozen=True, kw_only=True, tag_field="lever", tag="shape"):
    """Apply a link policy to the packets that the member sends to each member in ``towards``, until the policy is removed or
    ``lasting`` has passed.

    ``layer`` is the policy's name. A policy replaces an earlier one of the same name on the same member, and policies with
    different names add up. The policy stays in effect if the member restarts.
    """

    member: str
    towards: tuple[str, ...]
    policy: LinkPolicy
    layer: str
    lasting: Duration


class Unshape(Struct, frozen=True, kw_only=True, tag_field="lever", tag="unshape"):
    """Remove a network fault's packet rules (the link policy named ``layer``) from the member.

    This does nothing if there is no such policy.
    """

    member: str
    layer: str


class Leave(Struct, frozen=True, tag_field="lever", tag="leave"):
    """Remove the member from the cluster's member list, stop it and delete its data. This does nothing if it has already
    left.
    """

    member: str


class Join(Struct, frozen=True, tag_field="lever", tag="join"):
    """Add the member to the cluster again, as a new member without data, and wait until it is ready. If it is still in the
    member list, it is only started.
    """

    member: str


class SelectVersion(Struct, frozen=True, tag_field="lever", tag="select-version"):
    """Choose the version that the member runs from its next start on. The running process is not affected."""

    member: str
    version: Version


class RollOut(Struct, frozen=True, tag_field="lever", tag="roll-out"):
    """Have the platform replace the member with the others of its workload, by that workload's own strategy, and wait for it.

    The new members run the version that the same injection selects, or else their current one.
    """

    member: str


class EndRollout(Struct, frozen=True, tag_field="lever", tag="end-rollout"):
    """Restore the member's workload if a rollout that keeps its version is not complete. Otherwise this does nothing."""

    member: str


class Impose(Struct, frozen=True, kw_only=True, tag_field="lever", tag="impose"):
    """Apply a condition, such as a CPU limit or a full disk, to the member until it is removed. The condition stays in effect
    if the member restarts.

    ``layer`` is the condition's name. A condition replaces an earlier one of the same name, and among conditions with different
    names the strictest applies. ``lasting``: the time after which the environment may remove the condition by itself.
    """

    member: str
    condition: Condition
    layer: str
    lasting: Duration


class Lift(Struct, frozen=True, kw_only=True, tag_field="lever", tag="lift"):
    """Remove a resource limit or other condition, named ``layer``, from the member.

    This does nothing if there is no such condition.

    ``named``: the custom action that applied the condition, so that it can be undone from the journal alone.
    """

    member: str
    condition: ConditionName
    layer: str
    named: str = ""


LeverCall = (
    Kill | Stop | Start | Pause | Resume | Shape | Unshape | Leave | Join | Impose | Lift | SelectVersion | RollOut | EndRollout
)


_NAMES: Final[dict[type[LeverCall], LeverName]] = {
    Kill: "kill",
    Stop: "stop",
    Start: "start",
    Pause: "pause",
    Resume: "resume",
    Shape: "shape",
    Unshape: "unshape",
    Leave: "leave",
    Join: "join",
    Lift: "lift",
}
_UNLISTED_NAMES: Final[dict[type[LeverCall], LeverName]] = {
    SelectVersion: "select-version",
    RollOut: "roll-out",
    EndRollout: "end-rollout",
}
UNLISTED_LEVERS: Final = frozenset(_UNLISTED_NAMES.values())
"""The actions that an environment does not list, because they depend on its ``upgrade`` key or on its workloads."""


def lever_name(call: LeverCall) -> LeverName:
    """Return the name of the action (lever) that a call runs on a member, such as ``kill``.

    A call that applies a resource limit or other condition has that condition's name, such as ``limit-cpu``.
    """
    return condition_name(call.condition) if isinstance(call, Impose) else (_NAMES | _UNLISTED_NAMES)[type(call)]


LEVER_NAMES: Final[tuple[LeverName, ...]] = (*_NAMES.values(), *CONDITION_NAMES, "drain-node")
"""The names of all actions that an environment can list."""
FIRST_LEVERS: Final = tuple(name for name in _NAMES.values() if name != "lift")
"""The names of the actions that neither apply nor remove a condition."""

OPPOSITES: Final[Mapping[type[LeverCall], tuple[type[LeverCall], ...]]] = {
    Kill: (Start, Join),
    Stop: (Start, Join),
    Pause: (Resume, Kill, Stop),
    Leave: (Join,),
    Shape: (Unshape,),
    Impose: (Lift,),
}
"""The actions that end the effect of an action, with the usual one first."""


def find_lasting_call(calls: Sequence[LeverCall]) -> LeverCall | None:
    """Return the first harmful action that no later one undoes on the same member, or None."""
    for position, call in enumerate(calls):
        opposites, later = OPPOSITES.get(type(call), ()), calls[position + 1 :]
        if opposites and not any(isinstance(one, opposites) and one.member == call.member for one in later):
            return call
    return None


Membership = Literal["", "in", "out", "unknown"]
"""Whether a member is in the cluster's own member list. Empty if the environment does not query that list."""


class MemberState(Struct, frozen=True, kw_only=True):
    """The observed state of a member. All fields except ``identity`` and ``counts`` form its fingerprint, which is compared
    before the first fault and after the rollback to detect leftover changes.

    ``identity`` changes when the process is replaced (for local processes, it is the pid and start time). The digests are those
    of the running executable and of its command and configuration; they are empty while the member is down. ``layers``: the
    names of the link policies (network fault rules) on the member's outgoing packets, in alphabetical order. ``counts``: packet
    counts for each of these policies. ``membership``: whether the cluster's member list includes this member; unknown if no
    running member returned the list. ``conditions``: the active resource limits and similar faults, such as a CPU limit or a
    shifted clock, by name. ``settings``: anything else that a fault can change, such as a container's address.
    """

    up: bool
    paused: bool
    identity: str = ""
    binary_digest: str = ""
    configuration_digest: str = ""
    layers: tuple[str, ...] = ()
    counts: dict[str, PacketCounts] = {}
    membership: Membership = ""
    conditions: dict[str, Reading] = {}
    settings: dict[str, str] | UnsetType = UNSET
