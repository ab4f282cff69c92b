"""Detection of members that exit or restart without an active fault.

Observations are compared with the fingerprint from before the faults, and each death is reported once as an event. A member
that died and came back between two observations has a new identity, which also counts as a death.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping

from meshkit_chaos.faults import MemberState
from meshkit_chaos.journal import events as ev


class Deaths:
    """Detects unexpected deaths by tracking the process identity of each member that no fault may have replaced."""

    def __init__(self, before: Mapping[str, MemberState]) -> None:
        self._before = before
        self._identities = {member: state.identity for member, state in before.items()}
        self._dead: set[str] = set()
        self._hit: set[str] = set()

    def expect(self, members: Collection[str]) -> None:
        """Note that a fault is about to affect these members, so the run itself may replace their processes."""
        self._hit |= set(members)
        for member in members:
            self._identities.pop(member, None)

    def look(self, seen: Mapping[str, MemberState], held: Collection[str]) -> Iterator[ev.MemberDied]:
        """Yield an event for each member that has died since the last observation.

        Members in ``under_fault`` had an active fault at some point during this observation, and are skipped.
        """
        for member, now in seen.items():
            was = self._identities.pop(member, "")
            if member in held or member in self._dead or member not in self._before:
                continue
            if detail := self._death(member, was, now):
                self._dead.add(member)
                yield ev.MemberDied(member=member, detail=detail)
            self._identities[member] = now.identity

    def _death(self, member: str, was: str, now: MemberState) -> str:
        """Describe how a member exited, restarted or was redeployed, or return an empty string if it did not."""
        if not now.up and self._before[member].up:
            return "its process exited although no fault was active on it"
        if now.up and member not in self._hit and (deployed := _deployed(self._before[member], now)):  # else our revert did it
            return f"{ev.DEPLOYED}: {deployed}"
        if now.up and was and was != now.identity:
            return "its process was replaced although no fault was active on it"
        return ""


def _deployed(before: MemberState, now: MemberState) -> str:
    """Describe a change of binary or arguments, which marks a redeployment, or return an empty string."""
    if before.binary_digest != now.binary_digest:
        return "it runs another binary"
    return "it was started with other arguments" if before.configuration_digest != now.configuration_digest else ""
