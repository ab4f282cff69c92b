"""Restores the members of a persistent environment to their state before a run, for the watchdog and ``recover``.

A lever's report of success is not trusted. Any member that differs from its fingerprint is restored, even if the record shows a
successful revert or no fault targeted it.
"""

import asyncio
import contextlib
from collections.abc import Callable, Collection, Iterator, Mapping
from functools import partial
from typing import Final

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.fingerprints import SETTING_DIFFERENCE, diff_fingerprints, ignore_digests
from meshkit_chaos.environments.protocol import (
    Environment,
    HasHealthChecks,
    RemembersDoubt,
    StartsWithoutWaiting,
    pull_without_waiting,
)
from meshkit_chaos.faults import Kill, LeverCall, MemberState, Resume, Start, lever_name
from meshkit_chaos.faults.actions import SelectVersion
from meshkit_chaos.faults.builtin.upgrade import UPGRADE
from meshkit_chaos.run.rollback.crash_loops import (
    describe_crash_loops,
    find_crash_suspects,
    find_hit_processes,
    find_unstable_processes,
)
from meshkit_chaos.run.rollback.owner_changes import OwnerChanges
from meshkit_chaos.run.rollback.undo import (
    compare_with_fingerprint,
    describe_not_ready,
    describe_not_running,
    restore_sidecars,
    run_undo_calls,
)
from meshkit_chaos.run.rollback.versions import NEEDS_ACCEPTANCE, NOT_RESTORED, restore_first_version
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.registry import kind_of
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import FaultWindow, Record, fault_windows

UNDO_TIMEOUT_NS: Final = 30 * 10**9
_POLL_INTERVAL_S: Final = 1.0
_MIN_READY_TIMEOUT_NS: Final = 3 * 10**9
"""The minimum time that a member gets to become ready again. Its environment may allow more."""
_UPGRADE_KEPT: Final = "the upgrade was not undone"
_NEEDS_OWNER: Final = (*NEEDS_ACCEPTANCE, NOT_RESTORED, _UPGRADE_KEPT)
"""After one of these problems, the watchdog leaves the members' versions alone."""
EventRecorder = Callable[[ev.AnyEvent], None]


class MemberRestorer:
    """Restores the members to their state before a run, after the process that executed the run is gone.

    ``description`` is the environment as it is registered now, which may define better actions (levers) than the one in the
    run's record. Changes in ``owner_changes`` are kept.
    """

    def __init__(
        self,
        environment: Environment,
        description: EnvironmentDescription,
        record: Record,
        *,
        record_event: EventRecorder,
        clock: Clock,
        owner_changes: OwnerChanges | None = None,
    ) -> None:
        self._owner_changes, self._skipped = owner_changes, set[str]()
        self._environment = environment
        self._description = description
        self._record = record
        self._record_event = record_event
        self._clock = clock
        self._windows = tuple(reversed(fault_windows(record)))
        before = next((event.members for _, event in record.of(ev.FingerprintTaken) if event.when == "before"), None)
        deployed = any(event.detail.startswith(ev.REDEPLOYED) for _, event in record.of(ev.MemberDied))
        self._before = ignore_digests(before) if deployed and before is not None else before
        self._problems: dict[str, str] = {}
        self._has_ended_fault = False
        verified = record.last(ev.EnvironmentVerified)
        lasting = NEEDS_ACCEPTANCE if owner_changes is None else _NEEDS_OWNER
        self._version_problems = (
            tuple(difference for difference in verified[1].differences if difference.startswith(lasting)) if verified else ()
        )

    async def restore(self, *, keep_versions: bool = False) -> tuple[str, ...]:
        """Revert the run's faults, newest first, wait for late effects, and verify the members.

        Return the remaining problems, including errors of the undo actions. The result is empty if everything is restored.
        """
        self._record_event(ev.RollbackStarted(reason="the runner is gone"))
        unconfirmed = find_unconfirmed_injections(self._record)
        if isinstance(self._environment, RemembersDoubt):
            self._environment.doubt({member for window in unconfirmed for member in window.members})
        changed_members = await self._find_changed_members()
        upgrades = [window for window in self._windows if window.fault == UPGRADE.kind]
        for window in self._windows:
            if window not in upgrades and (
                window.outstanding
                or window in unconfirmed
                or changed_members is None
                or changed_members.keys() & set(window.members)
            ):
                older = self._windows[self._windows.index(window) + 1 :]  # these may keep a member from becoming ready
                await self._revert(
                    window.node, window.members, window.undo, waits=not any(other.outstanding for other in older)
                )
        for window in self._windows[:-1]:  # an older fault on the same member may have kept a newer one from being undone
            starts = any(isinstance(call, Start) for call in window.undo) and isinstance(
                self._environment, StartsWithoutWaiting
            )
            if (window.node in self._problems and self._overlaps_older(window)) or (
                starts and window.outstanding and window not in upgrades
            ):
                await self._revert(window.node, window.members, window.undo)
        await self._revert_upgrades(upgrades, keep_versions=keep_versions)
        await self._start_untargeted_members()
        await restore_sidecars(self._environment, self._before)
        await self._restart_unready_members()
        await self._undo_late_effects(unconfirmed)
        self._record_event(ev.RollbackFinished(left=tuple(self._problems)))
        self._has_ended_fault = any(other.outstanding and other.node not in self._problems for other in self._windows)
        differences = await self.verify()
        return (*differences, *self._problems.values()) if differences else ()

    async def _revert_upgrades(self, upgrades: Collection[FaultWindow], *, keep_versions: bool) -> None:
        """Undo an upgrade. Each failed attempt takes a member down, so only ``recover`` makes a second one."""
        if upgrades and keep_versions:  # even if no digest differs, the acceptance must end the upgrade
            self._version_problems = (*self._version_problems, _UPGRADE_KEPT)
        elif upgrades and not self._version_problems:
            interrupted = [member for window in upgrades if window.outstanding for member in window.members]
            self._version_problems = await restore_first_version(
                self._environment, self._description, interrupted=interrupted, rolled_back=self._find_rolled_back()
            )
        for window in upgrades:
            await self._revert(window.node, window.members, window.undo)

    def _find_rolled_back(self) -> set[str]:
        """Return the members that may have returned to the old version, unless the whole system was restored since."""
        verified = self._record.last(ev.EnvironmentVerified)
        if verified and not any(difference.startswith(_NEEDS_OWNER) for difference in verified[1].differences):
            return set()
        calls = (call for _, event in self._record.of(ev.FaultIntended) for call in event.calls)
        moved = {name for window in self._windows if window.fault == "upgrade" and window.injected for name in window.members}
        return moved | {call.member for call in calls if isinstance(call, SelectVersion) and call.version == "old"}

    async def is_left_to_owner(self) -> bool:
        """Return whether an action was skipped because of a change after the run, and no other fault is active."""
        gave_up = self._skipped or any(problem.startswith(_NEEDS_OWNER) for problem in self._version_problems)
        changed = await self._find_changed_members() if gave_up else None
        return changed is not None and not any(
            state.layers or state.conditions or (name not in self._skipped and (state.paused or not state.up))
            for name, state in changed.items()
        )

    async def _skips(self, call: LeverCall) -> bool:
        """Return whether an action would undo a change by the owner, and remember its member if so."""
        if self._owner_changes is None or not await self._owner_changes.would_be_undone_by(call, self._environment):
            return False
        self._skipped.add(call.member)
        return True

    async def _pull(self, call: LeverCall, *, waits: bool) -> None:
        if await self._skips(call):
            return
        if waits:
            await self._environment.pull(call)
        else:
            await pull_without_waiting(self._environment, call)

    def _overlaps_older(self, window: FaultWindow) -> bool:
        """Return whether an older fault that has not been reverted targets one of the same members as this fault."""
        older = self._windows[self._windows.index(window) + 1 :]
        return any(other.outstanding and set(other.members) & set(window.members) for other in older)

    async def _find_changed_members(self) -> dict[str, MemberState] | None:
        """Return the current states of the members that differ from before the run, or None if observation fails."""
        after, _ = await compare_with_fingerprint(self._environment, self._before)
        return None if after is None else {name: after[name] for name in after if self._has_changed(name, after)}

    def _has_changed(self, member: str, after: Mapping[str, MemberState]) -> bool:
        """Return whether a member differs from its recorded state before the run or, without one, is not running."""
        if self._before is None:
            return bool(describe_not_running({member: after[member]}))
        return member in self._before and bool(diff_fingerprints({member: self._before[member]}, {member: after[member]}))

    async def _revert(self, node: str, members: tuple[str, ...], calls: tuple[LeverCall, ...], *, waits: bool = True) -> None:
        """Run the undo calls of one injection, record the intent and the outcome, and remember any error."""
        within = undo_timeout_ns(self._description)
        deadline = self._clock.monotonic_ns() + within
        self._record_event(ev.RevertIntended(node=node, members=members, calls=calls, deadline=deadline))
        problem = await run_undo_calls(self._environment, calls, within, pull=partial(self._pull, waits=waits))
        self._problems.pop(node, None)
        if problem:
            self._problems[node] = problem
        self._record_event(ev.RevertFailed(node=node, reason=problem) if problem else ev.RevertDone(node=node))

    async def _start_untargeted_members(self) -> None:
        """Start or resume the members that are down or paused although no revert starts them.

        They may have exited because of a fault, or have been stopped from outside.
        """
        levers = self._environment.capabilities().levers
        targeted = {member for window in self._windows for member in window.members if Start(member) in window.undo}
        changed_members = await self._find_changed_members() if self._before is not None else None
        for name, state in (changed_members or {}).items():
            call = Resume(name) if state.paused else Start(name)
            if name not in targeted and (state.paused or not state.up) and lever_name(call) in levers:
                with contextlib.suppress(EnvironmentProblem):  # the revert checks again, and reports the error
                    if await self._skips(call):
                        continue
                await self._revert(f"{name} (no active fault)", (name,), (call,))

    async def _restart_unready_members(self) -> None:
        """Kill and restart the targeted members that are running but do not become ready in time."""
        if not kind_of(self._description).restarts_unready or self._before is None:
            return
        touched = {member for window in self._windows for member in window.members if self._before[member].up}
        until = self._clock.monotonic_ns() + ready_timeout_ns(self._description)
        while unready := await self._find_unready_members(touched):
            if self._clock.monotonic_ns() >= until:
                for name in unready:
                    await self._revert(f"{name} (did not become ready)", (name,), (Kill(name), Start(name)))
                return
            await asyncio.sleep(_POLL_INTERVAL_S)

    async def _find_unready_members(self, members: Collection[str]) -> tuple[str, ...]:
        try:
            states = await self._environment.observe()
            running = [name for name in members if name in states and not describe_not_running({name: states[name]})]
            return tuple(await describe_not_ready(self._environment, self._description.readiness_check_of, running))
        except EnvironmentProblem:  # the verification reports this
            return ()

    async def _undo_late_effects(self, unconfirmed: Collection[FaultWindow]) -> None:
        """Watch the targets of injections that were never seen to take effect, and revert again if they do so late."""
        until = late_effect_deadline(self._record, unconfirmed, self._description, self._clock)
        while unconfirmed and self._clock.monotonic_ns() < until:
            await asyncio.sleep(_POLL_INTERVAL_S)
            changed_members = await self._find_changed_members() or {}
            for window in unconfirmed:
                if changed_members.keys() & set(window.members):
                    await self._revert(window.node, window.members, window.undo)

    async def verify(self) -> tuple[str, ...]:
        """Compare the members with their state before the run, record the result, and return the differences.

        Only readiness is waited for. After a revert, that includes the platform's health status, which is among the settings.
        """
        touched = {member for window in self._windows for member in window.members}
        until = self._clock.monotonic_ns() + ready_timeout_ns(self._description)
        health_until, health_is_current = 0, False
        if self._has_ended_fault and self._record.started is not None:
            health_until = max(until, self._clock.monotonic_ns() + self._record.started.plan.scenario.rollback.within.ns)
        while True:
            after, differences = await compare_with_fingerprint(
                self._environment, self._before, ready=self._description.readiness_check_of, touched=touched
            )
            only_settings = all(difference.endswith(SETTING_DIFFERENCE) for difference in differences)
            if only_settings and not health_is_current and isinstance(self._environment, HasHealthChecks):
                await self._environment.wait_for_health_checks()
                health_is_current = True
                continue
            now = self._clock.monotonic_ns()
            may_lag = now < health_until and only_settings
            if not differences or not (may_lag or (now < until and await self._find_changed_members() == {})):
                break
            await asyncio.sleep(_POLL_INTERVAL_S)
        if after is not None:
            differences = differences if self._before is not None else describe_not_running(after)
            self._record_event(ev.FingerprintTaken(when="after", members=after))
            if self._owner_changes is not None:
                self._owner_changes.note_verification(after, at=self._clock.monotonic_ns())
        if after is not None and not differences:
            restarted = [name for name, was in (self._before or {}).items() if after.get(name, was).identity != was.identity]
            differences = await describe_crash_loops(self._environment, find_crash_suspects(self._record), restarted=restarted)
            applied = {window.node for window in self._windows if window.injected is not None}
            processes = find_hit_processes(
                [intent for _, intent in self._record.of(ev.FaultIntended) if intent.node in applied]
            )
            differences = differences or tuple((await find_unstable_processes(self._environment, processes)).values())
        differences = (*self._version_problems, *differences)
        self._record_event(ev.EnvironmentVerified(clean=not differences, differences=differences))
        return differences


def find_unconfirmed_injections(record: Record) -> tuple[FaultWindow, ...]:
    """Return the injections that were started but never seen to take effect, newest first. They may still act."""
    affected: dict[str, set[str]] = {}
    for _, event in record.of(ev.EffectObserved):
        if event.bit:
            affected.setdefault(event.node, set()).add(event.member)
    windows = reversed(fault_windows(record))
    return tuple(
        window for window in windows if window.injected is None or set(window.members) - affected.get(window.node, set())
    )


def late_effect_deadline(
    record: Record, unconfirmed: Collection[FaultWindow], description: EnvironmentDescription, clock: Clock
) -> int:
    """Return the monotonic time until which injections that were never seen to take effect may still do so.

    A recorded failure may be long past, so its age is measured with the wall clock.
    """
    lag = kind_of(description).max_effect_delay(description).ns
    if not lag or record.started is None:
        return 0
    began = record.started.wall_ns - record.entries[0].t

    def abandoned_times() -> Iterator[int]:
        """Yield the wall-clock time at which each unconfirmed injection failed, or the current time if unknown."""
        nodes = {window.node for window in unconfirmed}
        failed = {event.node: entry.t + began for entry, event in record.of(ev.FaultFailed)}
        for node in nodes:
            yield min(failed.get(node, clock.wall_ns()), clock.wall_ns())

    latest = max(abandoned_times(), default=0)
    return clock.monotonic_ns() + max(0, latest + lag - clock.wall_ns())


def ready_timeout_ns(description: EnvironmentDescription) -> int:
    """Return how long a running member may take to become ready. One that was isolated must first rejoin its peers."""
    return max(_MIN_READY_TIMEOUT_NS, description.longest_readiness_timeout.ns)


def undo_timeout_ns(description: EnvironmentDescription) -> int:
    """Return the time limit for one revert. Each command gets its full timeout, and members are reverted in parallel."""
    if not kind_of(description).remote:
        restart = description.stop_within * 2 + kind_of(description).extra_start_time(description)
        return UNDO_TIMEOUT_NS + description.longest_named_lever_timeout.ns + restart.ns
    return UNDO_TIMEOUT_NS + description.lever_timeout.ns * 3 + description.max_action_duration.ns
