"""Checks that members stay ready during an upgrade, before a restart or a rollback can hide that they did not."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Collection
from typing import Final, Literal

from meshkit_chaos.clock import Clock
from meshkit_chaos.environments.protocol import Environment, SupervisesMembers
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.faults.upgrade import UPGRADE, target_version
from meshkit_chaos.logs import logger
from meshkit_chaos.plan import InjectNode, Plan
from meshkit_chaos.plan.upgrade_steps import readiness_limit
from meshkit_chaos.run.active_injections import ActiveInjections
from meshkit_chaos.run_journal import events as ev
from meshkit_chaos.scenario.environment_kinds.registry import kind_of
from meshkit_chaos.slo import CheckResult, Duration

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
