"""Records the digests of both versions of an upgrade, and checks that each member runs the requested one."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Final

from msgspec import UNSET, structs

from meshkit_chaos.environments.fingerprints import ANY_DIGEST
from meshkit_chaos.environments.installed_versions import InstalledVersions
from meshkit_chaos.environments.protocol import ChangesVersions, Environment
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults.member_action_types import LeverCall, MemberState, SelectVersion
from meshkit_chaos.plan import Plan
from meshkit_chaos.plan.upgrade_steps import upgrade_nodes
from meshkit_chaos.run_journal import events as ev
from meshkit_chaos.text_formatting import format_list

_SAME_DIGEST_HINT: Final = (
    "name another version under `upgrade`; if members run an interpreter or a wrapper, list their code under `binaries`"
)
_ALREADY_NEW_HINT: Final = "an upgrade must begin with the old version on every member, so deploy the environment again"
_WRAPPER_HINT: Final = "if the command is a wrapper, name the program that it executes, or list the code under `binaries`"


class VersionTracker:
    """Follows the versions of one run's members. It does nothing in a simulation, or in a run without an upgrade."""

    def __init__(self, plan: Plan, environment: Environment, emit: Callable[[ev.AnyEvent], None]) -> None:
        self._environment, self._emit = environment, emit
        self._targets = {name for node in upgrade_nodes(plan.nodes) for name in node.step.target.names}
        self._members = {member.name for member in plan.environment.members}
        self._source = environment if self._targets and isinstance(environment, ChangesVersions) else None
        self._old: dict[str, ev.MemberUp] = {}
        self._new: dict[str, ev.MemberUp] = {}
        self._recorded: ev.VersionsIdentified | None = None
        self._unidentified: dict[str, EnvironmentProblem] = {}
        self._moved: dict[str, MemberState | None] = {}
        """Each member's state after its last change of version, or None if that change was not confirmed."""
        self.rolled_back: set[str] = set()
        """The members that a step has returned to the old version, or tried to."""

    @property
    def has_moved_members(self) -> bool:
        return bool(self._moved)

    @property
    def interrupted(self) -> list[str]:
        """The members whose change of version has begun, but was not confirmed."""
        return [member for member, state in self._moved.items() if state is None]

    def explain_failed_deployment(self, reason: str) -> str:
        """Add to the reason that the deployment used the old version, which is easy to overlook."""
        if self._source is None or self._old:
            return reason
        release = self._source.old_version.release
        return f"{reason} (the run begins with the old version{release and f', {release},'} and the current file's settings)"

    async def identify(self) -> None:
        """Record both versions before any upgrade, so that even a new version that cannot start gets the result."""
        if self._source is not None:
            self._old = {event.name: event for event in await self._environment.members()}
            await self.update_record()

    async def update_record(self) -> None:
        """Record the versions again if more has become known, such as the digest of an image that a node has pulled."""
        if self._source is None or not self._old:
            return
        for name, old in self._old.items():
            self._new.setdefault(name, structs.replace(old, binary_digest="", executable=None))
            try:
                self._new[name] = await self._source.member_versions.describe_new_version(old)
                self._unidentified.pop(name, None)
            except EnvironmentProblem as error:
                self._unidentified[name] = error
        new = tuple(self._new.values())
        settings = self._source.old_version
        event = ev.VersionsIdentified(
            old=tuple(self._old.values()), new=new, release=settings.release, release_trees=settings.release_trees
        )
        for warning in settings.warnings if self._recorded is None else ():
            self._emit(ev.ProblemNoted(where="upgrade", message=warning))
        if event != self._recorded:
            self._recorded = event
            self._emit(event)

    def _is_unchanged(self, member: str) -> bool:
        return member in self._old and self._new[member].binary_digest == self._old[member].binary_digest

    def _require_old_version(self) -> None:
        """Raise EnvironmentProblem if a running system had the new version on some members before the run.

        Such a member cannot be upgraded or rolled back. A member whose program is the same in both versions is no obstacle.
        """
        versions = self._source and self._source.member_versions
        accepted = versions.accepted if isinstance(versions, InstalledVersions) else ()
        new = {event.binary_digest for name, event in self._new.items() if not self._is_unchanged(name)} - {""}
        members = (event for name, event in self._old.items() if name in self._members)
        if early := [event.name for event in members if event.name in accepted or event.binary_digest in new]:
            raise EnvironmentProblem(f"the new version was already running on {format_list(early)}", hint=_ALREADY_NEW_HINT)

    def begin(self, calls: Iterable[LeverCall], states: Mapping[str, MemberState], *, is_persistent: bool) -> None:
        """Note the members that are about to change versions. Raises EnvironmentProblem if that would prove nothing."""
        for call in self._selections(calls):
            if call.member not in self._old:
                raise EnvironmentProblem(f"the old version of {call.member} is unknown, because it was down before the faults")
            for member in sorted(self._targets & self._unidentified.keys()):  # a failure could not be credited to its build
                raise self._unidentified[member]
            if is_persistent:
                self._require_old_version()
            is_intended = self._source is not None and self._source.old_version.is_same_build
            if all(map(self._is_unchanged, self._targets)) and not is_intended:
                digest = self._old[call.member].binary_digest[:12]
                raise EnvironmentProblem(f"both versions have the same digest ({digest})", hint=_SAME_DIGEST_HINT)
            if states[call.member].binary_digest not in {
                "",
                (self._moved.get(call.member) or self._old[call.member]).binary_digest,
            }:
                raise EnvironmentProblem(f"the version of {call.member} has changed without an upgrade step")
            self._moved[call.member] = None
            if call.version == "old":
                self.rolled_back.add(call.member)

    def confirm(self, calls: Iterable[LeverCall], states: Mapping[str, MemberState]) -> dict[str, str]:
        """Return a reason for each member that does not run the version that ``calls`` selected."""
        problems = {}
        for call in self._selections(calls):
            member, state = call.member, states[call.member]
            is_old = state.binary_digest == self._old[member].binary_digest
            if not state.binary_digest:
                problems[member] = "its digest cannot be read" if state.up else "the member did not come back"
            elif call.version == "old" and not is_old:
                problems[member] = f"it runs {state.binary_digest[:12]}, which is not the old version"
            elif call.version == "new" and is_old and not self._is_unchanged(member):
                problems[member] = f"both versions have the same digest ({state.binary_digest[:12]}); {_SAME_DIGEST_HINT}"
            elif call.version == "new" and self._new[member].binary_digest not in {"", state.binary_digest}:
                problems[member] = f"it runs {state.binary_digest[:12]}, which is not the new version; {_WRAPPER_HINT}"
            else:
                self._moved[member] = state
        return problems

    def note_restored(self) -> None:
        """Note that every member has its first version again."""
        self._moved.clear()

    def _selections(self, calls: Iterable[LeverCall]) -> list[SelectVersion]:
        return [call for call in calls if isinstance(call, SelectVersion) and self._source is not None]

    def expected_states(self, before: dict[str, MemberState] | None) -> dict[str, MemberState] | None:
        """Return the fingerprint that the members must match while they keep their versions."""
        if before is None:
            return None
        return before | {
            name: structs.replace(
                before[name],
                binary_digest=state.binary_digest if state else ANY_DIGEST,
                configuration_digest=state.configuration_digest if state else ANY_DIGEST,
                settings=UNSET,
            )
            for name, state in self._moved.items()
        }
