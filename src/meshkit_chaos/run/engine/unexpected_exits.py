"""Detection of members that exit or restart without an active fault.

Observations are compared with the fingerprint from before the faults, and each death is reported once as an event. A member
that died and came back between two observations has a new identity, which also counts as a death.
"""

from collections.abc import Collection, Iterator, Mapping

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.protocol import Environment, ReadsExits, ReadsOutput
from meshkit_chaos.faults import MemberState
from meshkit_chaos.verdict.journal import events as ev


async def read_exit(environment: Environment, member: str, *, was_running: bool) -> ev.MemberExit | None:
    """Return how a member ended, or None if nothing shows that it ended by itself.

    Without an exit code, that takes a member that ``was_running`` since its last fault. The revert may never have started it.
    """
    ended: ev.MemberExit | None = ev.MemberExit()
    if isinstance(environment, ReadsExits):
        try:
            ended = await environment.last_exit(member)
        except EnvironmentProblem:
            return None
    elif isinstance(environment, ReadsOutput):
        ended = ev.MemberExit(output=await environment.last_output(member))
    return ended if ended is not None and (was_running or ended.code is not None) else None


class DeathDetector:
    """Detects members whose process exits or is replaced although no fault is active on them.

    It compares each member's process identity from one observation to the next.
    """

    def __init__(self, before: Mapping[str, MemberState]) -> None:
        self._before = before
        self._identities = {member: state.identity for member, state in before.items()}
        self.dead: set[str] = set()
        self.seen_running = {member for member, state in before.items() if state.up}
        """The members that were seen running since their last fault."""
        self._targeted: set[str] = set()
        self._may_exit: set[str] = set()

    def allow_exits(self, members: Collection[str]) -> None:
        """Note that these members may exit by themselves for the rest of the run."""
        self._may_exit |= set(members)

    def expect_fault(self, members: Collection[str]) -> None:
        """Note that a fault is about to affect these members, so the run itself may replace their processes."""
        self._targeted |= set(members)
        self.seen_running -= set(members)
        for member in members:
            self._identities.pop(member, None)

    def detect(
        self, states: Mapping[str, MemberState], under_fault: Collection[str]
    ) -> Iterator[ev.MemberDied | ev.ProblemNoted]:
        """Yield an event for each member that has died since the last observation.

        Members in ``under_fault`` had an active fault at some point during this observation, and are skipped.
        """
        for member, state in states.items():
            old_identity = self._identities.pop(member, "")
            if member in under_fault or member in self.dead or member not in self._before:
                continue
            if detail := self._describe_death(member, old_identity, state):
                self.dead.add(member)
                if member in self._may_exit and not detail.startswith(ev.REDEPLOYED):
                    yield ev.ProblemNoted(where=member, message="it exited by itself, which `may_exit` allows")
                else:
                    yield ev.MemberDied(member=member, detail=detail)
            elif state.up:
                self.seen_running.add(member)
            self._identities[member] = state.identity

    def _describe_death(self, member: str, old_identity: str, state: MemberState) -> str:
        """Describe how a member exited, restarted or was redeployed, or return an empty string if it did not."""
        if not state.up and self._before[member].up:
            return "its process exited although no fault was active on it"
        if (
            state.up and member not in self._targeted and (deployed := _describe_redeployment(self._before[member], state))
        ):  # on a targeted member, our own revert may have caused the change
            return f"{ev.REDEPLOYED}: {deployed}"
        if state.up and old_identity and old_identity != state.identity:
            return "its process was replaced although no fault was active on it"
        return ""


def _describe_redeployment(before: MemberState, now: MemberState) -> str:
    """Describe a change of binary or arguments, which marks a redeployment, or return an empty string."""
    if before.binary_digest != now.binary_digest:
        return "it runs another binary"
    return "it was started with other arguments or variables" if before.configuration_digest != now.configuration_digest else ""
