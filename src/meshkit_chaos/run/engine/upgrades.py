"""Checks the members during an upgrade: their versions, their readiness, and the system after its first version is restored."""

import asyncio
import contextlib
from collections.abc import Callable, Collection, Hashable, Iterable, Mapping
from typing import Final, Literal

from msgspec import UNSET, structs

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.base.formatting import format_count, format_list
from meshkit_chaos.base.logs import logger
from meshkit_chaos.environments.binaries.installed import InstalledVersions
from meshkit_chaos.environments.fingerprints import ANY_DIGEST
from meshkit_chaos.environments.protocol import ChangesVersions, Environment, SupervisesMembers
from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.faults.actions import LeverCall, MemberState, SelectVersion
from meshkit_chaos.faults.builtin.upgrade import UPGRADE, target_version
from meshkit_chaos.plan import InjectNode, Plan
from meshkit_chaos.plan.upgrades import readiness_limit, upgrade_nodes
from meshkit_chaos.run.engine.injections import ActiveInjections
from meshkit_chaos.run.engine.live_indicators import LiveIndicators
from meshkit_chaos.run.engine.sampling import FLUSH_EVERY_S, RunSampler, SampleCollector, SampleSink
from meshkit_chaos.run.workloads.runner import WorkloadRunner
from meshkit_chaos.scenario.environment_kinds.registry import kind_of
from meshkit_chaos.slo import CheckResult, Duration
from meshkit_chaos.slo.probe import WorkloadCheck
from meshkit_chaos.verdict.indicators import JournalFacts
from meshkit_chaos.verdict.journal import events as ev

# Checks that a system works and has its data after its first version was restored.
#
# The old version may start on converted data, and become ready without being able to use it.

_READ_INTERVAL_S: Final = 1.0


def _ignore(*_: object) -> None:
    """Discard a sample or event, because no objective may measure the restoration."""


async def find_bad_indicators(
    plan: Plan, make_sampler: Callable[[], RunSampler], facts: JournalFacts, clock: Clock, *, indicators: Iterable[str]
) -> list[str]:
    """Describe the ``indicators`` that have not become good when the rollback's time limit expires."""
    scenario = plan.scenario
    of_workloads = {
        indicator.name
        for indicator in scenario.indicators
        if indicator.probe and isinstance(indicator.probe.check, WorkloadCheck)
    }
    names = [name for name in indicators if name not in of_workloads]  # the workloads have ended
    collector = SampleCollector(
        make_sampler,
        lambda sampler: LiveIndicators(
            scenario, sampler.recorder, facts, on_trip=_ignore, on_change=_ignore, lag=plan.sample_lag
        ),
        SampleSink(record=_ignore, keep=lambda _: "", on_unwritable=_ignore, on_error=_ignore),
        flush_every_s=FLUSH_EVERY_S,
    )
    collector.start()
    try:
        live, now = collector.live_indicators, clock.monotonic_ns()
        results = await asyncio.gather(
            *(live.wait_for_state(name, "good", after=now, within=scenario.rollback.within) for name in names)
        )
        # An indicator that refers to the baseline has no value here.
        return [
            detail
            for name, (is_good, detail) in zip(names, results, strict=True)
            if not is_good and live.last(name).state == "bad"
        ]
    finally:
        await collector.stop()


async def find_lost_values(
    plan: Plan, workloads: WorkloadRunner, stored: Mapping[str, set[Hashable]], clock: Clock
) -> tuple[list[str], list[str]]:
    """Describe the ``stored`` values of the workloads that no member returns within the rollback's time limit.

    Return the losses, and separately the workloads whose last read no member answered, because their values may still exist.
    """
    until, missing, found = clock.monotonic_ns() + plan.scenario.rollback.within.ns, dict(stored), dict[str, set[Hashable]]()
    while any(missing.values()) and clock.monotonic_ns() < until:
        await asyncio.sleep(_READ_INTERVAL_S)
        found = await workloads.read_stored_values()
        missing = {name: values - found.get(name, set()) for name, values in missing.items()}
    counts = {name: format_count(len(values), "value") for name, values in missing.items() if values}
    return (
        [f"lacks at least {count} of the workload {name}" for name, count in counts.items() if name in found],
        [f"answers no read of the workload {name}" for name in counts if name not in found],
    )


_CHECK_TIMEOUT: Final = Duration(5 * 10**9)
_QUICK_CHECK_TIMEOUT: Final = Duration(10**9)
_POLL_INTERVAL_S: Final = 0.5
_MemberCheck = tuple[str, Literal["ready", "platform"]]


class UpgradeReadiness:
    """Follows each member's ``ready`` check and its status on the platform, from the first upgrade of a run."""

    def __init__(
        self, plan: Plan, environment: Environment, clock: Clock, active: ActiveInjections, emit: Callable[[ev.AnyEvent], None]
    ) -> None:
        self._plan, self._environment, self._clock, self._active, self._emit = plan, environment, clock, active, emit
        self._passed: set[_MemberCheck] = set()
        """The checks that have passed in this run. The upgrade has not broken the others."""
        self._other_faults: set[str] = set()
        """The kinds of fault that have been active since all members were ready."""
        self._unready: dict[str, str] = {}
        self.last_upgrade = ""
        """The plan node of the latest upgrade, if there was one."""

    async def check_before(self, node: InjectNode, *, is_persistent: bool, crashed: Collection[str]) -> None:
        """Check before each injection, from the first upgrade on.

        Raises EnvironmentProblem if the node would spread a failing version in a persistent system.
        """
        is_upgrade = node.step.fault == UPGRADE.kind and not kind_of(self._plan.environment).virtual
        if self.last_upgrade and not self._active.proofs:
            await self._require_ready()
        elif is_upgrade or (self.last_upgrade and "start" in CATALOGUE[node.step.fault].pulls):
            # a wait would prolong the active faults, and they may be the cause
            members = [name for name in self._plan.capabilities.members if not self._is_disrupted(name)]
            within = _QUICK_CHECK_TIMEOUT if self._active.proofs else _CHECK_TIMEOUT
            failures = _failures(await self._find_pending(members, within))
            faulted = {name for proof in self._active.proofs.values() for name in proof.members}
            is_rollback = is_upgrade and target_version(node.step.parameters) == "old"
            # If other members cope with the fault, the rollback may be hiding a broken version.
            suspects = set(node.step.target.names) - faulted if is_rollback and len(failures) < len(members) else ()
            for member, reason in failures.items():
                message = f"{member} was no longer ready, which another active fault may explain: {reason}"
                self._emit(ev.ProblemNoted(where="upgrade", message=message, rules_out_pass=member in suspects))
        if not is_upgrade:
            self._other_faults.add(node.step.fault)
        elif (failed := sorted({*self._unready, *crashed})) and is_persistent and target_version(node.step.parameters) == "new":
            raise EnvironmentProblem(f"the upgrade was stopped, because {', '.join(failed)} did not stay ready")
        else:
            self.last_upgrade = node.id

    def _is_disrupted(self, member: str) -> bool:
        """Return whether an active fault is restarting a member, or keeps it from responding."""
        restarting = (proof.members for proof in self._active.proofs.values() if proof.fault.momentary)
        return self._active.is_stopped(member) or any(member in members for members in restarting)

    async def check_at_end(self, is_aborted: Callable[[], bool]) -> None:
        """Check after the last step. This also waits for members that the platform has not checked since their start."""
        await self._require_ready(is_aborted, needs_status=True)

    async def _require_ready(self, is_aborted: Callable[[], bool] = lambda: False, *, needs_status: bool = False) -> None:
        """Wait until each member has been ready, and record those that were not in time."""
        if self._unready:  # the run cannot pass, so another wait would only delay it
            return
        since, limit = self._clock.monotonic_ns(), readiness_limit(self._plan.scenario, self._plan.environment)
        members, is_announced = set(self._plan.capabilities.members), False
        while not is_aborted():
            pending = await self._find_pending(members, _CHECK_TIMEOUT)
            members = {member for member, _ in pending} if needs_status else set(_failures(pending))
            if not members or self._clock.monotonic_ns() >= since + limit.ns:
                self._record(_failures(pending), since)
                return
            if not is_announced:
                logger.info(f"waiting up to {limit} for the readiness of {', '.join(sorted(members))}")
                is_announced = True
            await asyncio.sleep(_POLL_INTERVAL_S)

    def _record(self, unready: dict[str, str], since: int) -> None:
        self._unready, faults = unready, tuple(sorted(self._other_faults))
        self._other_faults.clear()
        for member, reason in unready.items():
            self._emit(
                ev.StartFailed(
                    node=self.last_upgrade, member=member, reason=reason, exited=False, during=faults, unready_since=since
                )
            )

    async def _find_pending(self, members: Collection[str], within: Duration) -> dict[_MemberCheck, CheckResult | None]:
        """Return the checks that have passed before, and now fail or have no result. Exits are reported elsewhere."""
        results: dict[_MemberCheck, CheckResult | None] = {}
        with contextlib.suppress(EnvironmentProblem):  # a failed observation proves nothing
            states = await self._environment.observe()
            running = [name for name, state in states.items() if name in members and state.up and not state.paused]
            if isinstance(self._environment, SupervisesMembers):
                statuses = await self._environment.read_readiness()
                results |= {(name, "platform"): statuses.get(name) for name in running}
            if (ready := self._plan.environment.ready) is not None:
                checks = (self._environment.check(name, ready.check, within) for name in running)
                results |= {(name, "ready"): check for name, check in zip(running, await asyncio.gather(*checks), strict=True)}
        passing = {check for check, result in results.items() if result is not None and result.ok}
        self._passed |= passing
        return {check: result for check, result in results.items() if check in self._passed and check not in passing}


def _failures(pending: dict[_MemberCheck, CheckResult | None]) -> dict[str, str]:
    return {member: result.detail for (member, _), result in pending.items() if result is not None}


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
