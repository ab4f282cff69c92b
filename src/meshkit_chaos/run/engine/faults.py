"""Injects, adjusts and reverts the faults of a run.

Each operation records its intent, acts, and records its outcome in the journal. The state machine makes all decisions.
"""

import asyncio
import contextlib
import itertools
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final

from msgspec import UNSET, structs

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.base.errors import ChaosError, EnvironmentProblem, ExitedAtStartUp, FailedStart, JournalUnwritable
from meshkit_chaos.environments.protocol import (
    Environment,
    KillsTogether,
    PlacesMembers,
    PreparesFaults,
    PullsTogether,
    ShapesTogether,
    StartsWithoutWaiting,
)
from meshkit_chaos.faults import CATALOGUE, Aim, Join, LeverCall, MemberState, ProcessHit, Shape, Start, lever_name
from meshkit_chaos.faults.actions import Kill, Stop, find_lasting_call
from meshkit_chaos.faults.builtin.node_drains import has_moved
from meshkit_chaos.faults.builtin.upgrade import UPGRADE, is_done_by_controller
from meshkit_chaos.faults.conditions import DESTRUCTIVE_CONDITIONS
from meshkit_chaos.faults.evidence import InjectionProof
from meshkit_chaos.faults.guards import require_calls_on_targets
from meshkit_chaos.faults.link_policy import UNLISTED
from meshkit_chaos.plan import (
    AdjustNode,
    InjectNode,
    Plan,
    candidates_of,
    choose_targets,
    describe_target,
    excluded_from_targets,
    names_in_parameters,
    requested_target_count,
)
from meshkit_chaos.plan.targets import Placement, describe_existing_placements, find_colocated, matches_placement
from meshkit_chaos.run.engine import messages as do
from meshkit_chaos.run.engine.injections import ActiveInjections
from meshkit_chaos.run.engine.restarts import FailedStarts, StartTimeBounds, detect_start
from meshkit_chaos.run.engine.sampling import StallDetector
from meshkit_chaos.run.engine.unexpected_exits import read_exit
from meshkit_chaos.run.engine.upgrades import UpgradeReadiness, VersionTracker
from meshkit_chaos.run.rollback.undo import (
    compare_with_fingerprint,
    describe_not_running,
    find_changed_members,
    run_undo_calls,
)
from meshkit_chaos.scenario.environment_kinds.registry import KINDS, kind_of
from meshkit_chaos.scenario.model import STEP_TARGET, FaultStep, Target
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.journal import events as ev

BASE_LEVER_TIMEOUT: Final = Duration(5 * 10**9)
_ROLE_LOOKUP_TIMEOUT_NS: Final = 3 * 10**9
_ROLE_CHECK_TIMEOUT: Final = Duration(500 * 10**6)
_READY_CHECK_TIMEOUT: Final = Duration(10**9)
_EFFECT_POLL_INTERVAL_S: Final = 0.02
_LOCAL_EFFECT_RETRIES: Final = 50
"""A count instead of a time, so that the wait grows on a machine that is slow to observe its members."""
_START_ALLOWANCE_NS: Final = 5 * 10**9
"""The time to launch a member before the wait for its readiness begins."""
_RETRY_INTERVAL_S: Final = 0.2
_OPTIONAL_OBSERVE_TIMEOUT: Final = Duration(10**9)
"""How long an observation may delay a revert if the fault's effect is already proved."""
_LATE_EFFECT_POLL_INTERVAL_S: Final = 1.0


async def _no_journal() -> None:
    """Sync nothing."""


class FaultExecutor:
    """Injects, adjusts and reverts the faults of one run's plan in one environment.

    ``emit`` records an event in the journal, and ``sync`` waits until the journal is on disk. Both raise JournalUnwritable if
    an intent cannot be recorded. ``notify`` sends an input to the run's state machine without recording it.
    """

    def __init__(
        self,
        plan: Plan,
        environment: Environment,
        clock: Clock,
        *,
        emit: Callable[[ev.AnyEvent], None],
        notify: Callable[[do.Input], None],
        sync: Callable[[], Awaitable[None]] = _no_journal,
        deploys: bool = True,
    ) -> None:
        self._plan = plan
        self._environment = environment
        self._clock = clock
        self._emit, self._sync = emit, sync
        self._notify = notify
        self._injections: dict[str, _Injection] = {}
        self._unconfirmed: set[str] = set()
        self._first_targets: dict[str, tuple[str, ...]] = {}
        self._in_effect: set[str] = set()
        self._not_begun: set[str] = set()
        """The injections whose intent is not on disk, and which have therefore done nothing."""
        self.first_holders: dict[str, frozenset[str]] = {}
        """The members that held each role when a fault first referred to it."""
        self.moved_members: set[str] = set()
        """The evicted members that are ready on another node, and that no fault can have taken down since."""
        self.versions = VersionTracker(plan, environment, emit)
        self._deploys, self.restores_versions = deploys, not deploys
        """Whether upgraded members get their first version back after the reverts."""
        self.stalls = StallDetector(clock)
        self._active = ActiveInjections(environment)
        self.upgrade_readiness = UpgradeReadiness(plan, environment, clock, self._active, emit)
        self.failed_starts = FailedStarts(environment)

    @property
    def targeted_members(self) -> frozenset[str]:
        """The members that any injection of this run has targeted."""
        return frozenset(member for injection in self._injections.values() for member in injection.intent.members)

    @property
    def not_awaited(self) -> frozenset[str]:
        """The members that were started without a wait for their readiness."""
        return frozenset(self._active.not_awaited)

    @property
    def may_exit(self) -> frozenset[str]:
        """The members that the injections so far allow to exit by themselves."""
        return frozenset(member for injection in self._injections.values() for member in injection.intent.may_exit)

    @property
    def expected_to_run(self) -> frozenset[str]:
        """The members whose active faults may keep them from answering, but explain no exit."""
        proofs = self._active.proofs
        harmless = {node for node in self._in_effect if proofs[node].fault.harmless}
        others = {
            name for node, proof in proofs.items() if node not in harmless and proof.fault.excuses for name in proof.members
        }
        return frozenset(name for node in harmless for name in proofs[node].members) - others

    async def record_death(self, death: ev.MemberDied, *, was_running: bool = True) -> None:
        """Record that a member of the system ended, with its exit if the run deployed it and can therefore blame it."""
        is_of_system = death.member in (*self._plan.capabilities.members, *self._plan.environment.dependency_names)
        if self._deploys and is_of_system and not death.detail.startswith(ev.REDEPLOYED):
            death = structs.replace(
                death, exit=await read_exit(self._environment, death.member, was_running=was_running) or UNSET
            )
        self._emit(death)

    @property
    def applied(self) -> list[ev.FaultIntended]:
        """The injections of this run that were seen to take effect."""
        return [injection.intent for node, injection in self._injections.items() if node not in self._unconfirmed]

    async def inject(self, command: do.Inject) -> None:
        """Resolve a fault's target, record the intent, inject the fault and check that it took effect.

        Never raises: every outcome is recorded as an event.
        """
        node = next(node for node in self._plan.nodes if node.id == command.node)
        assert isinstance(node, InjectNode)
        limit, began, running = self._lever_timeout(1), self._clock.monotonic_ns(), StartTimeBounds()
        try:
            await self.upgrade_readiness.check_before(
                node, is_persistent=self.restores_versions, crashed=self.failed_starts.down
            )
            if isinstance(self._environment, PreparesFaults):
                await self._environment.prepare_fault(node.step)
            before = await self._observe()
            members, roles = await self._resolve_target(node, command, down=self._find_already_down(before, command))
            injection = self._record_intent(node, members, before, roles)
            turns = len(members) if is_done_by_controller(node.step.parameters) else 1
            limit = self._lever_timeout(len(injection.intent.calls) // turns) * turns
            calls = injection.intent.calls
            with self._active.changing(members):
                self._not_begun.add(node.id)
                await self._sync()
                self._not_begun.discard(node.id)
                async with detect_start(
                    self._environment, self._clock, calls, replacing=before, on_slow_start=partial(self._record_start, node.id)
                ) as running:
                    await self._pull_levers(calls, limit, lasting=_hold_duration(node.step, node.deadline))
        except (ChaosError, TimeoutError) as error:
            if isinstance(error, FailedStart):  # a batch of actions does not pass through _pull_lever
                self.failed_starts.note_error(error)
            self._record_failed_starts(node.id)
            self._emit(ev.FaultFailed(node=node.id, reason=_describe_error(error, limit), running=running.since_after(began)))
            return
        self._emit(ev.FaultInjected(node=node.id, running=running.since, starting=running.not_before))
        await self._await_effect(node.id, node.id)

    async def _await_effect(self, node: str, injection_id: str) -> None:
        """Wait until an injected fault is observed to take effect, and report the result to the state machine.

        ``node`` is the plan node that waits for the result: the injection itself, or a later change of its intensity. From then
        on, the effect must last until the revert.
        """
        proof = self._injections[injection_id].proof
        until = self._clock.monotonic_ns() + self._evidence_timeout.ns
        for retries in itertools.count():
            try:
                states = await self._observe()
            except EnvironmentProblem as error:
                missing = dict.fromkeys(proof.members, f"it could not be observed: {error.message}")
            else:  # an effect that another fault hides is confirmed later, or reported missing at the revert
                missing = {
                    name: evidence.no_effect
                    for name, evidence in proof.members.items()
                    if evidence.confirmed or not evidence.hidden
                }
                missing |= self.versions.confirm(self._injections[injection_id].intent.calls, states)
            is_over = self._clock.monotonic_ns() >= until or (retries >= _LOCAL_EFFECT_RETRIES and not self._is_remote)
            if is_over or not any(missing.values()):
                break
            await asyncio.sleep(_EFFECT_POLL_INTERVAL_S)
        self._record_effect(injection_id, missing, proof.fault.effect_doc)
        if failed := _format_member_problems(missing):
            for member, state in (await self._try_observe()).items() if proof.fault.by_identity else ():
                if member in proof.members and not state.up:
                    self.failed_starts.watch(injection_id, (member,), fault=proof.fault.kind, now=self._clock.monotonic_ns())
                    await self.explain_exit(member)
            self._notify(do.InjectionResult(node, f"the fault {proof.fault.kind} did not take effect ({failed})"))
            return
        await self.versions.update_record()
        self._unconfirmed.discard(injection_id)
        self._in_effect.add(injection_id)
        self._notify(do.InjectionResult(node, ""))

    async def adjust(self, node_id: str) -> None:
        """Change the intensity of an active fault by one step of its ramp, and check that it still takes effect.

        Never raises.
        """
        node = next(node for node in self._plan.nodes if node.id == node_id)
        assert isinstance(node, AdjustNode)
        proof = self._injections[node.injection].proof
        if any(self._active.proofs[injection].toll for injection in self._in_effect):
            await self._try_observe()  # the change resets the counters that prove the fault's impact
        self._in_effect.discard(node.injection)
        aim = replace(proof.aim, parameters=CATALOGUE[node.step.fault].aim_parameters(node.step.parameters))
        calls = proof.fault.inject(aim)
        limit = self._lever_timeout(len(calls))
        try:
            self._emit(ev.AdjustIntended(node=node.id, injection=node.injection, calls=calls))
            await self._sync()
            with self._active.changing(aim.targets):
                proof.adjust(aim)
                await self._pull_levers(calls, limit, lasting=_hold_duration(node.step, aim.lasting))
        except (ChaosError, TimeoutError) as error:
            self._emit(ev.FaultFailed(node=node.id, reason=_describe_error(error, limit)))
            return
        self._emit(ev.AdjustDone(node=node.id))
        await self._await_effect(node.id, node.injection)

    async def _pull_levers(self, calls: tuple[LeverCall, ...], limit: Duration, *, lasting: Duration) -> None:
        """Run the actions (lever calls) that inject a fault within ``limit``, as one batch if the environment supports that.

        ``lasting`` is how long the fault will be held.
        """
        until = self._clock.monotonic_ns() + limit.ns
        async with asyncio.timeout(limit.seconds):
            if isinstance(self._environment, PullsTogether):
                await self._environment.pull_together(calls, lasting=lasting)
                return
            shapes = tuple(call for call in calls if isinstance(call, Shape))
            if shapes == calls and isinstance(self._environment, ShapesTogether):
                await self._environment.shape_together(shapes)
                return
            starts = tuple(itertools.takewhile(lambda call: isinstance(call, Start), reversed(calls)))[::-1]
            others = calls[: len(calls) - len(starts)]
            if isinstance(self._environment, KillsTogether) and len(others) > 1 and isinstance(others[0], Kill):
                kills = itertools.takewhile(lambda call: isinstance(call, Kill), others)
                await self._environment.kill_together([call.member for call in kills])
            if self._must_run_at_once(others):
                await self._pull_at_once(others, until=until)
            elif any(lever_name(call) in DESTRUCTIVE_CONDITIONS for call in others):  # replacing a disk takes a while
                for _, batch in itertools.groupby(others, key=lever_name):
                    await self._pull_at_once(tuple(batch), until=until)
            else:
                for call in others:
                    await self._pull_lever(call, until=until)
            await self._pull_at_once(starts, until=until)  # a start waits for readiness, which may need the other members

    def _must_run_at_once(self, calls: tuple[LeverCall, ...]) -> bool:
        """Return whether these actions are so slow that, in turn, the first target could recover before the last is hit."""
        slow = {"hit-process"}
        if isinstance(self._environment, ShapesTogether):
            slow |= {"kill", "stop", "pause", "limit-cpu", "limit-memory"}
        one_per_member = len({call.member for call in calls}) == len(calls)
        return len(calls) > 1 and one_per_member and slow.issuperset(map(lever_name, calls))

    async def _pull_at_once(self, calls: tuple[LeverCall, ...], *, until: int) -> None:
        """Run actions concurrently, and raise a failure only when all have ended."""
        for result in await asyncio.gather(*(self._pull_lever(call, until=until) for call in calls), return_exceptions=True):
            if result is not None:
                raise result

    async def _pull_lever(self, call: LeverCall, *, until: int) -> None:
        """Run one action (lever call) on a member. It must finish by the monotonic time ``until``."""
        try:
            await self._active.pull(call, within_s=(until - self._clock.monotonic_ns()) / 1e9)
        except FailedStart as error:
            self.failed_starts.note_error(error)
            raise
        except asyncio.CancelledError as error:  # the revert's time can end before `ready.within` does
            if isinstance(error.__cause__, FailedStart):
                self.failed_starts.note_error(error.__cause__)
            raise
        if isinstance(call, Start | Join):
            self.failed_starts.note_success(call.member)

    def _record_failed_starts(self, node: str) -> None:
        """Record the targets whose failed start made an injection or its revert fail."""
        members = self._injections[node].intent.members if node in self._injections else ()
        for event in self.failed_starts.take(node, members, self._active.proofs.values()):
            self._emit(event)

    async def explain_exit(self, member: str, *, is_up: bool = False) -> None:
        """Record a failed start if a member that was found dead had only just been restarted."""
        now, active = self._clock.monotonic_ns(), tuple(self._active.proofs.values())
        if member not in self.may_exit and (
            event := await self.failed_starts.explain_exit(member, active, now=now, is_up=is_up)
        ):
            self._emit(event)

    def _find_already_down(self, states: dict[str, MemberState], command: do.Inject) -> frozenset[str]:
        """Return the members that are down or paused although no fault of this run is active on them."""
        serving = {name for name, state in states.items() if state.up and not state.paused}
        return frozenset(self._plan.capabilities.members) - serving - command.under

    async def _resolve_target(
        self, node: InjectNode, command: do.Inject, *, down: frozenset[str]
    ) -> tuple[tuple[str, ...], dict[str, frozenset[str]]]:
        """Choose the members to inject a fault into, and return them with the members that hold each relevant role.

        ``down`` holds the members that are already out of service. A role without a holder, such as leader, is queried again
        for a while, because it may be moving to another member.
        """
        target = node.step.target
        if target.same and node.step.id in self._first_targets:
            target = Target(names=self._first_targets[node.step.id])
        named = set(names_in_parameters(CATALOGUE[node.step.fault], node.step.parameters)) & set(self._plan.environment.roles)
        named |= set(node.step.may_exit or ()) & set(self._plan.environment.roles)
        role_names = [role for role in (target.role, target.not_role, *sorted(named)) if role]
        excluded = excluded_from_targets(node.step)
        until = self._clock.monotonic_ns() + _ROLE_LOOKUP_TIMEOUT_NS
        while True:
            roles = {role: await self._environment.holders(role) for role in role_names}
            placements = await self._read_placements(node.step, target)
            all_members = self._plan.capabilities.members
            others = {name for selector in excluded for name in roles.get(selector, (selector,))}
            candidates = tuple(
                member
                for member in candidates_of(target, members=all_members, roles=roles)
                if member not in command.held and member not in others and matches_placement(target, placements.get(member))
            )
            if candidates and all(roles.values()):
                break
            if self._clock.monotonic_ns() >= until:
                held = f" (already under a fault: {', '.join(sorted(command.held))})" if command.held else ""
                answers = (
                    ""
                    if all(roles.values())
                    else await self._describe_role_checks([role for role in role_names if not roles[role]])
                )
                answers += describe_existing_placements(target, placements.values())
                raise EnvironmentProblem(f"no member matches the target {describe_target(node)}{held}{answers}")
            await asyncio.sleep(_RETRY_INTERVAL_S)
        count = requested_target_count(target, len(candidates))
        members = choose_targets(candidates, count=count, seed=self._plan.seed, node=node.id)
        self._first_targets.setdefault(node.step.id, members)
        self.first_holders = roles | self.first_holders
        members = self._add_colocated(node.step, members, placements, held=command.held)
        if target.dependency is None:
            newly_affected = len(set(members) - command.under - down)
            if is_done_by_controller(node.step.parameters):  # its strategy was compared with the blast radius before the run
                newly_affected = min(newly_affected, 1)
            self._check_target_size(node, count, len(candidates), newly_affected=newly_affected, free=command.free, down=down)
        self._emit(ev.TargetResolved(node=node.id, candidates=candidates, members=members, reason=describe_target(node)))
        return members, roles

    async def _read_placements(self, step: FaultStep, target: Target) -> dict[str, Placement]:
        """Return where the members run, or nothing if neither the fault nor its target depends on that."""
        scope = CATALOGUE[step.fault].drains
        if not scope and not target.placement:
            return {}
        if not isinstance(self._environment, PlacesMembers):
            raise EnvironmentProblem("this environment does not report the nodes, zones and labels of its members")
        found = await self._environment.placements(zones=scope == "zone" or bool(target.zone))
        return {name: found[name] for name in self._plan.capabilities.members if name in found}

    def _add_colocated(
        self, step: FaultStep, chosen: tuple[str, ...], placements: Mapping[str, Placement], *, held: frozenset[str]
    ) -> tuple[str, ...]:
        """Return the chosen members, and for a drain also the other members on their nodes or in their zones."""
        if (scope := CATALOGUE[step.fault].drains) is None:
            return chosen
        members = find_colocated(chosen, placements, scope)
        if stopped := ", ".join(sorted(members & held)):
            raise EnvironmentProblem(f"{step.fault} would also evict {stopped}, which another fault keeps down or frozen")
        return tuple(name for name in self._plan.capabilities.members if name in members)

    async def _describe_role_checks(self, missing: list[str]) -> str:
        """Describe how the first member responds to the checks for the ``missing`` roles, which no member holds.

        Without this, a check that expects the wrong value looks the same as a missing leader.
        """
        member, details = self._plan.capabilities.members[0], []
        for role in missing:
            if (check := self._plan.environment.roles.get(role)) is not None:
                details.append(
                    f"{role} on {member}: {(await self._environment.check(member, check, _ROLE_CHECK_TIMEOUT)).detail}"
                )
        return f" ({'; '.join(details)})" if details else ""

    def _check_target_size(
        self, node: InjectNode, count: int, available: int, *, newly_affected: int, free: int, down: frozenset[str]
    ) -> None:
        """Raise EnvironmentProblem if a fault's target matches too few members or exceeds the blast radius.

        ``count`` members are required, and ``available`` ones match. ``newly_affected`` is the number of chosen members that
        were in service until now. ``free`` is how many more the blast radius allows, before those that are already ``down`` are
        subtracted.
        """
        if count < 1 or count > available:
            raise EnvironmentProblem(f"the target needs {count} members, but only {available} match {describe_target(node)}")
        if newly_affected > free - len(down):
            already = f"; already down: {', '.join(sorted(down))}" if down else ""
            if scope := CATALOGUE[node.step.fault].drains:
                already += f"; {node.step.fault} evicts all members that share a {scope} with its target"
            elif node.step.target.role and count == available > 1:
                already += f"; {available} members have the role {node.step.target.role} at this time"
            raise EnvironmentProblem(
                f"{newly_affected} more members would exceed the blast radius of {self._plan.blast_radius} "
                f"({max(0, free - len(down))} left{already})"
            )

    def _record_intent(
        self, node: InjectNode, members: tuple[str, ...], before: dict[str, MemberState], roles: Mapping[str, frozenset[str]]
    ) -> _Injection:
        """Build the actions (lever calls) that inject and undo a fault, and write them to the journal before acting.

        ``before`` holds the member states before the injection. Return the object that tracks the injection.
        """
        fault = CATALOGUE[node.step.fault].given(node.step.parameters)
        aim = Aim(
            node=node.id,
            targets=members,
            members=self._plan.capabilities.members,
            clients=self._plan.environment.long_running_clients,
            dependencies=self._plan.environment.dependency_names,
            unlisted=(UNLISTED,) if UNLISTED in before else (),
            parameters=fault.aim_parameters(node.step.parameters),
            roles=roles,
            seed=self._plan.seed,
            lasting=node.deadline,
        )
        try:
            calls, undo_calls = fault.inject(aim), fault.revert(aim)
        except ValueError as error:
            raise EnvironmentProblem(f"{fault.kind} cannot target {', '.join(members)}: {error}") from None
        require_calls_on_targets(fault, aim, calls)
        self.versions.begin(calls, before, is_persistent=self.restores_versions)
        groups = {**roles, STEP_TARGET: frozenset(members)}
        may_exit = {member for name in node.step.may_exit or () for member in groups.get(name, (name,))}
        designed = self._plan.environment.select_may_exit(before)
        may_exit |= designed
        intent = ev.FaultIntended(
            node=node.id,
            fault=fault.kind,
            members=members,
            calls=calls,
            undo=undo_calls,
            deadline=self._clock.monotonic_ns() + node.deadline.ns,
            may_exit=tuple(
                sorted(member for member in may_exit if member in before and (before[member].up or member in designed))
            ),
        )
        proof = self._active.proofs[node.id] = InjectionProof(
            fault,
            aim,
            before,
            tolls=kind_of(self._plan.environment).can_count_packets(self._plan.environment),
            may_exit=intent.may_exit,
        )
        injection = self._injections[node.id] = _Injection(proof=proof, intent=intent, before=before)
        self._unconfirmed.add(node.id)
        if fault.kind != UPGRADE.kind:  # a member that exits while the next one is upgraded fails the same rollout
            self.failed_starts.stop_watching()
        self.moved_members.difference_update(members if fault.excuses else ())
        self._active.only_reverts_remain = all(
            candidate.id in self._injections for candidate in self._plan.nodes if isinstance(candidate, InjectNode)
        )
        self._emit(intent)
        return injection

    async def _observe(self) -> dict[str, MemberState]:
        """Observe the members, and add the result to the evidence of every injection. Raises EnvironmentProblem."""
        revision = self.revision
        states = await self._environment.observe()
        self.add_observation(revision, states)
        return states

    @property
    def revision(self) -> int:
        """A counter that grows whenever an injection, adjustment or revert finishes acting.

        Read it before observing the members and pass it to ``add_observation``, which then ignores members that changed
        meanwhile.
        """
        return self._active.revision

    def add_observation(self, revision: int, states: Mapping[str, MemberState]) -> None:
        """Add observed member states to the evidence of active faults, and abort the run if a fault's effect ended early.

        ``revision`` is the value of the property of that name when the observation began.
        """
        proofs = {node: self._active.proofs[node] for node in sorted(self._in_effect)}
        pending = {
            (node, name) for node, proof in proofs.items() for name, evidence in proof.members.items() if not evidence.confirmed
        }
        self._active.observe(states, revision=revision, now=self._clock.monotonic_ns())
        for node, proof in proofs.items():
            updates = {
                name: evidence.no_effect
                for name, evidence in proof.members.items()
                if evidence.lost or (evidence.confirmed and (node, name) in pending)
            }
            self._record_effect(node, updates, proof.fault.effect_doc)
            if lost := _format_member_problems(updates):
                self._in_effect.discard(node)
                self._notify(do.InjectionResult(node, f"the fault {proof.fault.kind} ended early ({lost})"))

    async def record_moved_members(self, revision: int, states: Mapping[str, MemberState]) -> None:
        """Record the evicted members that are ready on another node. From then on, a drain does not excuse their silence."""
        drains = [proof for node in sorted(self._in_effect) if (proof := self._active.proofs[node]).fault.drains]
        for member in sorted({member for proof in drains for member in proof.members} - self.moved_members):
            own = [proof.aim for proof in drains if member in proof.members]
            if not all(has_moved(aim, member, states) for aim in own) or not await self._is_ready(member):
                continue
            only_drained = sum(fault.excuses for fault in self._active.faults_on(member)) == len(own)
            if only_drained and not self._active.has_changed(member, revision):
                self.moved_members.add(member)
                for aim in own:
                    self._record_effect(aim.node, {member: ""}, ev.MOVED)

    async def _is_ready(self, member: str) -> bool:
        """Return whether a member passes the environment's readiness check, if there is one."""
        ready = self._plan.environment.ready
        with contextlib.suppress(EnvironmentProblem):
            return ready is None or (await self._environment.check(member, ready.check, _READY_CHECK_TIMEOUT)).ok
        return False

    def _record_effect(self, node: str, missing: Mapping[str, str], effect: str) -> None:
        """Record for each member whether the fault took effect.

        ``missing`` maps each member to the reason why no effect was seen, or to an empty string. ``effect`` describes a
        success.
        """
        for member, problem in missing.items():
            outcome = self._injections[node].proof.members[member].outcome
            self._emit(ev.EffectObserved(node=node, member=member, bit=not problem, detail=problem or outcome or effect))

    async def _record_final_evidence(self, node: str) -> Mapping[str, MemberState]:
        """Observe the members before a revert, record the fault's impact and any missing effect, and return their states."""
        proof, problem = self._injections[node].proof, ""
        states: Mapping[str, MemberState] = {}
        unproved = any(evidence.missing for evidence in proof.members.values())
        within = self._evidence_timeout if unproved or self.may_exit else _OPTIONAL_OBSERVE_TIMEOUT
        try:
            async with asyncio.timeout(within.seconds):
                states = await self._observe()
        except TimeoutError:
            problem = f"it could not be observed within {within}"
        except EnvironmentProblem as error:
            problem = f"it could not be observed: {error.message}"
        if node in self._in_effect:
            missing = {name: evidence.missing and (problem or evidence.missing) for name, evidence in proof.members.items()}
            self._record_effect(node, {name: why for name, why in missing.items() if why or proof.toll}, proof.fault.toll_doc)
        return states

    async def undo_late_effects(self, before: dict[str, MemberState] | None) -> None:
        """Watch the targets of injections that were never seen to take effect, and revert again if they change.

        ``before`` holds the member states before the faults. An abandoned action may still take effect late, so the watch lasts
        for as long as the environment allows for that.
        """
        until = self._clock.monotonic_ns() + kind_of(self._plan.environment).max_effect_delay(self._plan.environment).ns
        while before is not None and self._unconfirmed and self._clock.monotonic_ns() < until:
            await asyncio.sleep(_LATE_EFFECT_POLL_INTERVAL_S)
            after, _ = await compare_with_fingerprint(self._environment, before)
            for node in sorted(self._unconfirmed):
                members = self._injections[node].intent.members
                if after is not None and find_changed_members(before, after, among=members):
                    await self.revert(do.Revert(node, at_once=True))

    async def revert(self, command: do.Revert) -> None:
        """Revert an injection, and retry until the rollback's time limit expires. Never raises."""
        node = command.injection
        self._active.only_reverts_remain |= command.at_once
        states = {} if command.at_once else await self._record_final_evidence(node)
        self._in_effect.discard(node)
        identities = {} if command.at_once else await self._identities_before_revert(node, states)
        injection = self._injections[node]
        members = injection.intent.members
        self._active.proofs.pop(node, None)
        calls = self._active.take_revert_calls(
            injection.proof.fault, members, () if node in self._not_begun else injection.intent.undo
        )
        if self.restores_versions and injection.intent.fault == UPGRADE.kind and node in self._unconfirmed:
            calls = ()  # retrying a broken version would only delay the return to the first one
            self._unconfirmed.discard(node)
        exited = [name for name in injection.intent.may_exit if name in states and not states[name].up]
        calls += tuple(Start(name) for name in exited if Start(name) not in calls and not self._active.is_stopped(name))
        problem, tries, time_left = "", 0, self._plan.scenario.rollback.within.ns
        # Otherwise the running process may not be new. A fault such as a memory limit can kill its target too.
        was_down = isinstance(find_lasting_call(injection.intent.calls), Kill | Stop) or any(
            not states[name].up for name in members if name in states
        )
        on_start = partial(self._record_start, node) if was_down else None
        timed = () if command.at_once else _without_early_starts(injection, calls, states)
        began, first_start, crashed = self._clock.monotonic_ns(), None, set[str]()
        ready_by = began + self._time_to_become_ready(calls)
        with self._active.changing(members):
            while time_left:  # time in which the runner was stalled does not count against the limit
                until, stalled = self._clock.monotonic_ns() + time_left, self.stalls.total
                await self._announce(ev.RevertIntended(node=node, members=members, calls=calls, deadline=max(until, ready_by)))
                while True:
                    tries += 1
                    crashed |= await self._find_crashed(injection) if problem else set()
                    async with detect_start(self._environment, self._clock, timed, on_slow_start=on_start) as running:
                        limit = max(until, ready_by) if tries == 1 else until
                        problem = await self._try_undo(injection, calls, until=limit, last_error=problem)
                    if tries > 1:  # an earlier try may have started the members
                        running.not_before = None
                    if first_start is None and was_down and running.since_after(began):
                        first_start = running
                    if not problem or self._clock.monotonic_ns() + _RETRY_INTERVAL_S * 10**9 >= until:
                        break
                    await asyncio.sleep(_RETRY_INTERVAL_S)
                time_left = self.stalls.total - stalled if problem else 0
        if problem:
            self._record_failed_starts(node)
            self._emit(ev.RevertFailed(node=node, reason=problem, running=first_start.since if first_start else None))
            return
        if calls and (was_down or any(isinstance(call, Start) for call in injection.intent.calls)):
            self.failed_starts.watch(node, members, fault=injection.intent.fault, now=self._clock.monotonic_ns())
        for name in sorted(crashed - self.may_exit):
            await self.record_death(ev.MemberDied(member=name, detail="it exited after its start, so the revert was retried"))
        await self._record_replaced_members(identities, one_process="hit-process" in injection.proof.fault.pulls)
        started = first_start or running  # further tries only waited for a slow member, which is part of its recovery
        if isinstance(hit := injection.proof.condition, ProcessHit) and hit.act != "pause" and not was_down:
            started.not_before, started.since = None, began  # so is the time that its supervisor takes
        self._emit(ev.RevertDone(node=node, running=started.since, starting=started.not_before))

    async def _announce(self, revert: ev.RevertIntended) -> None:
        self._emit(revert)
        with contextlib.suppress(JournalUnwritable):  # a revert needs no disk
            await self._sync()

    def _time_to_become_ready(self, calls: tuple[LeverCall, ...]) -> int:
        """Return the ns that the starts among the calls must get. Less would hide a member that never becomes ready."""
        checks = (self._plan.environment.readiness_check_of(call.member) for call in calls if isinstance(call, Start))
        return max((check.within.ns + _START_ALLOWANCE_NS for check in checks if check is not None), default=0)

    def _record_start(self, node: str, running: int) -> None:
        """Record a start now, so that a missed limit is still known if the runner is killed while it waits."""
        self._emit(ev.MembersStarted(node=node, running=running))

    async def _try_undo(self, injection: _Injection, calls: tuple[LeverCall, ...], *, until: int, last_error: str) -> str:
        """Run the undo calls of an injection once. Return the error, or an empty string on success."""

        async def pull(call: LeverCall) -> None:
            starts = {call.member} if isinstance(call, Start) and self._start_proves_running(call.member) else set()
            try:
                await self._pull_lever(call, until=until)
            except ExitedAtStartUp:
                injection.started.update(starts)
                raise
            injection.started.update(starts)

        problem = await run_undo_calls(
            self._environment, calls, until - self._clock.monotonic_ns(), last_error=last_error, pull=pull
        )
        if not problem and (self._is_remote or self._plan.environment.kind not in KINDS):  # a plug-in's action may do nothing
            return await self._describe_still_down(injection)
        return problem

    def _start_proves_running(self, member: str) -> bool:
        """Return whether a member has run when its start returns. Otherwise, the start may do nothing or be deferred."""
        waits = isinstance(self._environment, StartsWithoutWaiting) or self._plan.environment.readiness_check_of(member)
        return bool(waits) and not any(fault.excuses for fault in self._active.faults_on(member))

    async def _find_crashed(self, injection: _Injection) -> set[str]:
        """Return the members that a revert has started and that are down again. Another try would hide their crashes."""
        states = await self._try_observe() if injection.started else {}
        return {name for name in injection.started & states.keys() if not states[name].up and self._start_proves_running(name)}

    async def _identities_before_revert(self, node: str, states: Mapping[str, MemberState]) -> dict[str, str]:
        """Return the process identity of each target of a momentary fault, just before that fault is reverted.

        Such a fault has no lasting effect, so the revert should find the same process running. If that has died, the revert
        would hide the death by starting it again. The same holds for the supervisor of a single process that a fault hit.
        """
        injection = self._injections[node]
        if "hit-process" in injection.proof.fault.pulls and not kind_of(self._plan.environment).virtual:
            # A member that exited with its process keeps its old identity, so that the revert's start counts as a replacement.
            known = injection.before | {name: state for name, state in states.items() if state.up}
            return {
                name: known[name].identity for name in injection.intent.members if known[name].up and name not in self.may_exit
            }
        if not injection.proof.fault.momentary or not injection.intent.undo or node in self._unconfirmed or self._is_remote:
            return {}
        if find_lasting_call(injection.intent.calls) is not None:  # a plug-in may leave the restart to its revert
            return {}
        alone = [name for name in injection.intent.members if not self._active.faults_on(name) and name not in self.may_exit]
        states = await self._try_observe()
        return {name: states[name].identity for name in alone if name in states}

    async def _record_replaced_members(self, identities: Mapping[str, str], *, one_process: bool) -> None:
        """Record a death for each member whose process identity differs from the one in ``identities``."""
        states = await self._try_observe() if identities else {}
        for name in (name for name, identity in identities.items() if name in states and states[name].identity != identity):
            if one_process:
                self._emit(ev.MemberDied(member=name, detail=ev.NOT_SUPERVISED))
            else:
                detail = "its process exited after the fault, and the revert restarted it"
                await self.record_death(ev.MemberDied(member=name, detail=detail))

    async def _try_observe(self) -> Mapping[str, MemberState]:
        """Observe the members. Return an empty mapping if that fails."""
        with contextlib.suppress(TimeoutError, EnvironmentProblem):
            async with asyncio.timeout(self._evidence_timeout.seconds):
                return await self._observe()
        return {}

    async def _describe_still_down(self, injection: _Injection) -> str:
        """Describe the targets that are still down or paused although their revert reported success.

        Return an empty string if there are none, or if they cannot be observed, which the later verification reports.
        """
        try:
            states = await self._environment.observe()
        except EnvironmentProblem:
            return ""
        free = [name for name in injection.intent.members if not any(fault.excuses for fault in self._active.faults_on(name))]
        was_running = [name for name in free if not describe_not_running({name: injection.before[name]})]
        # A restarted local process that is gone has died, which the run must report.
        checked = [name for name in was_running if name in states and (self._is_remote or states[name].paused)]
        problems = describe_not_running({name: states[name] for name in checked})
        return f"{'; '.join(problems)}, although every action reported success" if problems else ""

    def _lever_timeout(self, call_count: int) -> Duration:
        """Return the overall timeout for running ``call_count`` fault actions (lever calls).

        It is longer than the timeouts of the individual commands, whose errors show which command hung.
        """
        by_commands = self._plan.environment.lever_timeout * 3 * call_count if self._is_remote else Duration(0)
        start_time = kind_of(self._plan.environment).extra_start_time(self._plan.environment)
        return BASE_LEVER_TIMEOUT + by_commands + start_time + self._plan.environment.max_action_duration

    @property
    def _evidence_timeout(self) -> Duration:
        """The longest wait for an observation that the verdict depends on. The plan's deadlines allow as much for an action."""
        return self._plan.environment.lever_timeout if self._is_remote else self._lever_timeout(1)

    @property
    def _is_remote(self) -> bool:
        return kind_of(self._plan.environment).remote


@dataclass(frozen=True, slots=True, kw_only=True)
class _Injection:
    """One injection: its recorded intent, the evidence of its effect, and the member states before it."""

    proof: InjectionProof
    intent: ev.FaultIntended
    before: dict[str, MemberState]
    started: set[str] = field(default_factory=set)
    """The members that the revert has started so far."""


def _without_early_starts(
    injection: _Injection, calls: tuple[LeverCall, ...], states: Mapping[str, MemberState]
) -> tuple[LeverCall, ...]:
    """Omit the calls on drained members that may run elsewhere already. Their start would date the revert back."""
    if not injection.proof.fault.drains:
        return calls
    return tuple(call for call in calls if call.member in states and not states[call.member].up)


def _format_member_problems(problems: Mapping[str, str]) -> str:
    """Join the non-empty problems as ``member: problem; member: problem``."""
    return "; ".join(f"{member}: {problem}" for member, problem in problems.items() if problem)


def _hold_duration(step: FaultStep, deadline: Duration) -> Duration:
    """Return how long a step's fault stays active: the longer of its hold and ramp, or ``deadline`` if it has no hold."""
    return deadline if step.hold is None else max(step.hold, step.ramp.over if step.ramp else step.hold)


def _describe_error(error: ChaosError | TimeoutError, limit: Duration) -> str:
    """Return the reason to record for a failed fault action: the error's message, or that ``limit`` expired."""
    if isinstance(error, TimeoutError):
        return ": ".join((f"the actions did not finish within {limit}", *getattr(error.__cause__, "__notes__", ())))
    return error.with_hint
