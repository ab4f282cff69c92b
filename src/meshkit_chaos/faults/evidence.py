"""Evidence that an injection took effect on its targets, collected from all observations while it is active.

These rules apply to every fault in every kind of environment:

* The fault's ``effect`` must be observed on the member, and must last until the revert. Only a pause may end
  earlier, with the exit of a member that the scenario allows to exit.
* Its ``toll``, or impact (the member reached the limit, read the clock or lost a packet), must be observed once. It then stays
  proved, even if a ramp, a restart or another fault resets the counters that showed it.
* While another fault hides the effect, an observation is evidence neither for nor against it.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Final

from meshkit_chaos.faults.actions import Impose, Shape
from meshkit_chaos.faults.conditions import Condition, Figure, may_be_stricter
from meshkit_chaos.faults.kind import Aim, Fault, States

_MIN_STRICTEST_NS: Final = 10**9
"""A limit that was the strictest for this long must itself be reached. Otherwise, reaching a stricter limit counts."""
_NOT_OBSERVED: Final = "the member could not be observed"


@dataclass(slots=True, kw_only=True)
class MemberProof:
    """The evidence so far that one fault injection took effect on one of its targets.

    ``confirmed`` means that the effect was observed, and ``hidden`` that the latest observation could not show it.
    ``no_effect`` is what was observed instead of the effect. ``no_toll`` is why the fault's impact, such as a lost packet or a
    reached limit, is not proved yet. Each is empty once there is proof.
    """

    confirmed: bool = False
    hidden: bool = False
    no_effect: str = _NOT_OBSERVED
    no_toll: str = _NOT_OBSERVED
    outcome: str = ""
    met_stricter_limit: bool = False
    strictest_for_ns: int = 0
    strictest_at: int | None = None

    @property
    def lost(self) -> bool:
        """Whether the fault's effect was observed on the member, but has since disappeared."""
        return self.confirmed and bool(self.no_effect)

    @property
    def missing(self) -> str:
        """The reason why the fault is not proved to have taken effect on this member. Empty if it is proved."""
        masked = self.met_stricter_limit and self.strictest_for_ns < _MIN_STRICTEST_NS
        return self.no_effect or ("" if masked else self.no_toll)


class InjectionProof:
    """A collector of the evidence that one fault injection took effect on its targets.

    ``tolls`` is False if the environment cannot count the packets that a network fault affects.
    """

    def __init__(self, fault: Fault, aim: Aim, before: States, *, tolls: bool = True, may_exit: Collection[str] = ()) -> None:
        """Start collecting evidence that one injection of a fault took effect.

        ``aim`` holds its targets and parameters, and ``before`` the members' states before it. ``tolls`` is False if the
        environment cannot count the packets that a network fault affects.
        """
        self.fault, self.aim = fault, aim
        self.toll = fault.toll if tolls or "shape" not in fault.pulls else None
        self.members = {member: MemberProof(no_toll=_NOT_OBSERVED if self.toll else "") for member in aim.targets}
        self._before, self._may_exit = dict(before), may_exit

    def adjust(self, aim: Aim) -> None:
        """Switch to the new fault parameters in ``aim``, when a ramp changes them during the fault.

        The fault's effect must be confirmed again, but an impact that was proved, such as a lost packet, stays proved.
        """
        self.aim = aim
        for proof in self.members.values():
            proof.confirmed, proof.no_effect = False, _NOT_OBSERVED

    def observe(
        self, states: States, *, now: int, others: Sequence[InjectionProof] = (), changing: Collection[str] = ()
    ) -> None:
        """Update the evidence that the fault took effect with one observation of the members' states, at ``now`` (ns).

        ``others`` are the other active injections. ``changing`` are the members on which an action was in progress.
        """
        for member, proof in self.members.items():
            if self.fault.momentary and proof.confirmed:
                continue
            if member in changing:
                proof.hidden, proof.strictest_at = True, None
                continue
            overlapping = [other for other in others if member in other.members and not other.fault.momentary]
            self._observe_effect(member, states, overlapping)
            if proof.hidden or proof.no_effect:
                proof.strictest_at = None
            elif proof.no_toll:
                self._observe_toll(member, states, overlapping, now)

    def _observe_effect(self, member: str, states: States, overlapping: Sequence[InjectionProof]) -> None:
        """Update whether the fault's effect on a member is confirmed, missing or hidden by another fault."""
        proof, state = self.members[member], states[member]
        no_effect = self.fault.effect(self.aim, member, self._before, states) or ""
        if self.fault.by_identity and not state.up and any(other.fault.may_end for other in overlapping):
            no_effect = ""  # the old process is gone, and the other fault keeps the new one from starting
        if "pause" in self.fault.pulls and proof.confirmed and no_effect and self._has_exited(member, states):
            no_effect = (
                "" if member in self._may_exit else "it exited; if you expect that, add `may_exit: [target]` to the step"
            )
        reading = state.conditions.get(self.aim.node)
        proof.outcome = (reading.outcome if reading is not None else "") or proof.outcome
        unobservable = reading is not None and Figure.UNOBSERVABLE in reading.measured
        hiding = next((other for other in overlapping if self._hidden_by(other.fault)), None) if no_effect else None
        proof.hidden = unobservable or hiding is not None
        if not proof.hidden:
            if not no_effect and state.up and not self._before[member].up:
                self._before[member] = state  # it started under the fault, which may now crash it
            proof.confirmed, proof.no_effect = proof.confirmed or not no_effect, no_effect
        elif not proof.confirmed:
            proof.no_effect = no_effect if hiding is None else f"{no_effect}, while {hiding.name} was active on it"

    def _has_exited(self, member: str, states: States) -> bool:
        return not states[member].up or states[member].identity not in {"", self._before[member].identity}

    def _hidden_by(self, other: Fault) -> bool:
        """Return whether another fault on the same member can hide this fault's effect."""
        return not self.fault.silences and (other.silences or (other.may_end and self.fault.asks_member))

    def _observe_toll(self, member: str, states: States, overlapping: Sequence[InjectionProof], now: int) -> None:
        """Update whether the fault's impact (toll) on a member, such as a lost packet or a reached limit, is proved.

        This allows for ``overlapping`` faults on the same member, whose stricter limits can mask the impact.
        """
        assert self.toll is not None
        proof, condition = self.members[member], self.condition
        if condition is not None and (silencing := next((one for one in overlapping if one.fault.silences), None)):
            proof.strictest_at = None
            if proof.no_toll == _NOT_OBSERVED:
                proof.no_toll = f"the member never ran with this fault, because {silencing.name} kept it down or frozen"
            return
        no_toll = self.toll(self.aim, member, self._before, states) or ""
        limits = [limit for other in overlapping if (limit := other.condition) is not None]
        cuts = [other for other in overlapping if no_toll and other.cuts_links_of(self)]
        if cuts or (condition is not None and any(may_be_stricter(limit, condition) for limit in limits)):
            proof.met_stricter_limit |= not no_toll or any(not other.members[member].no_toll for other in cuts)
            proof.strictest_at = None
            if proof.no_toll == _NOT_OBSERVED:
                proof.no_toll = no_toll or "the member reached only the stricter limit of another fault"
            return
        proof.strictest_for_ns += 0 if proof.strictest_at is None else now - proof.strictest_at
        proof.strictest_at, proof.no_toll = now, no_toll

    def cuts_links_of(self, other: InjectionProof) -> bool:
        """Return whether this network fault drops the packets that the ``other`` one affects, which hides its impact.

        It must drop exactly the same kind of packets, on all of the other fault's links.
        """
        cuts = [call for call in self.fault.inject(self.aim) if isinstance(call, Shape) and call.policy.cut]
        shapes = [call for call in other.fault.inject(other.aim) if isinstance(call, Shape)]
        return bool(shapes) and all(any(_cut_covers(cut, shape) for cut in cuts) for shape in shapes)

    @property
    def condition(self) -> Condition | None:
        """The condition that this injection applies, such as a CPU limit, or None if it applies none."""
        return next((call.condition for call in self.fault.inject(self.aim) if isinstance(call, Impose)), None)

    @property
    def name(self) -> str:
        """The fault's kind and the injection's name, for messages."""
        return f"{self.fault.kind} ({self.aim.node})"


def _cut_covers(cut: Shape, shape: Shape) -> bool:
    """Return whether the network rule ``cut`` drops the packets that the rule ``shape`` would affect.

    Both must select the same kind of packets from the same sender, and ``cut`` must cover all receivers of ``shape``.
    """
    same_packets = (cut.policy.only, cut.policy.port) == (shape.policy.only, shape.policy.port)
    return same_packets and cut.member == shape.member and set(cut.towards) >= set(shape.towards)
