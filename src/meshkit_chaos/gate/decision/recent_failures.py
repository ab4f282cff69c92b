"""What the recent failures of earlier builds demand of this one: a series of passes (rule 6), or few failing nights.

With random injection offsets, a pass is evidence only about the offset that it used.
"""

from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property, partial
from typing import Final

from meshkit_chaos.base.clock import format_utc_minute
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.gate.decision.cases import Case, Outcome, Rerun, Slot
from meshkit_chaos.gate.decision.classification import Classified, hold_to_requirement, is_failed_experiment
from meshkit_chaos.gate.decision.limits import is_accepted, is_within
from meshkit_chaos.gate.decision.waivers import Waivers
from meshkit_chaos.gate.overrides.model import Override
from meshkit_chaos.gate.policy.model import FailureLimit, Requirement
from meshkit_chaos.gate.policy.required import Place
from meshkit_chaos.history.model import PastObjective, PastRun, PastScenario
from meshkit_chaos.history.timeline import commit_hash_of, compare_builds, short_branch
from meshkit_chaos.history.views.injection_windows import distinct_windows, injection_window

REQUIRED_PASSES: Final = 11
"""A defect at one offset in four survives this many passes with a probability of 4 %."""
DEFAULT_FAILURE_LIMIT: Final = FailureLimit(at_most=0, nights=10)
_HOUR: Final = 3600 * 10**9
_DAY: Final = 24 * _HOUR
_DEFAULT_WINDOW_NS: Final = 10**10
"""The injection window to ask for if the failure had a fixed offset, and the scenario has no ``spread``."""


def night_of(time_ns: int) -> int:
    """Return the number of the night that has a time. A night lasts from noon to noon UTC, so midnight does not split it."""
    return (time_ns - 12 * _HOUR) // _DAY


def start_of_night(night: int) -> int:
    return night * _DAY + 12 * _HOUR


def start_of_counted_nights(requirement: Requirement, now: int) -> int:
    """Return the time from which a failure counts as recent."""
    return start_of_night(night_of(now) - (requirement.failures or DEFAULT_FAILURE_LIMIT).nights + 1)


class RecentFailures:
    """The failures of one case within the policy's number of nights."""

    def __init__(self, case: Case, waivers: Waivers) -> None:
        self._case, self._waivers, self._build = case, waivers, case.build
        self._limit = case.requirement.failures or DEFAULT_FAILURE_LIMIT
        self._hold = partial(hold_to_requirement, case.build, case.requirement)

    @cached_property
    def failures(self) -> list[Classified]:
        """The failures that count, newest first."""
        case, own = self._case, {one.result.invocation for one in self._case.results if one.is_failure}
        earlier = ((self._hold(one), one) for one in case.earlier_failures if one.stored.invocation not in own)
        found = [held for held, one in earlier if held.is_failure and not is_failed_experiment(self._build, held, one)]
        if case.requirement.failures is not None:
            since = start_of_counted_nights(case.requirement, case.build.now)
            of_build = (one for one in case.results if one.is_failure and one.result.at >= since)
            return sorted((*filter(self._is_of_branch, found), *of_build), key=lambda one: one.result.at, reverse=True)
        return [one for one in found if not self._is_within_limits(one)]

    @cached_property
    def series(self) -> tuple[Rerun, ...]:
        """The runs that rule 6 still demands, for each place in which an earlier build failed."""
        if self._case.requirement.failures is not None or not self._case.slots or self._accepting_nights:
            return ()
        return self._unconfirmed

    @property
    def overrides(self) -> tuple[Override, ...]:
        """The overrides without which the failing nights would close the gate."""
        return self._accepting_nights if self._is_exceeded else ()

    def check(self) -> Outcome | None:
        """Return the outcome if the recent failures close the gate."""
        if not self._is_exceeded or self._accepting_nights:
            return None
        last, limit = self.failures[0].result, self._case.requirement.failures
        build = f" in commit {commit_hash_of(last)[:12]}" if commit_hash_of(last) else ""
        build += f" in {cluster}" if (cluster := self.failures[0].place.cluster) else ""
        sentence = (
            f"it passed, but it failed on {self._nights} of the last {format_count(self._limit.nights, 'night')}, most "
            f"recently at {format_utc_minute(last.at)}{build}"
        )
        if limit is not None:
            sentence += f"; at most {limit.at_most} may fail"
        else:
            longest = max(self.series, key=lambda one: one.runs)
            where = f" in {longest.slot}" if len(self._case.slots) > 1 else ""
            passed = format_count(REQUIRED_PASSES - longest.runs, "run")
            sentence += (
                f"; so far, {passed} at random injection offsets passed{where}, and {REQUIRED_PASSES} in a row are needed"
            )
        return Outcome(
            code="failed",
            rule=9 if limit else 6,
            sentence=sentence,
            verdict="pass",
            about=self.failures[0],
            reruns=self.series,
            acceptable=tuple(dict.fromkeys(name for one in self.failures for name in _failed_objectives(one.result))),
            failing_nights=self._nights,
        )

    @property
    def _nights(self) -> int:
        return len({night_of(one.result.at) for one in self.failures})

    @property
    def _is_exceeded(self) -> bool:
        limit = self._case.requirement.failures
        return bool(self._case.slots) and (bool(self._unconfirmed) if limit is None else self._nights > limit.at_most)

    @cached_property
    def _accepting_nights(self) -> tuple[Override, ...]:
        """The overrides that accept this many failing nights, if they cover every one of the failures."""
        enough = [
            one for one in self._waivers.valid if (one.accept.failing_nights or one.accept.failing_runs or 0) >= self._nights
        ]
        covering = [[one for one in enough if one.objective in _failed_objectives(found.result)] for found in self.failures]
        return tuple({one.id: one for ones in covering for one in ones}.values()) if all(covering) else ()

    @cached_property
    def _unconfirmed(self) -> tuple[Rerun, ...]:
        needed: dict[str, Rerun] = {}
        for slot, result in ((slot, one.result) for one in self.failures for slot in self._slots_of(one)):
            own = slot.defined.scenario.spread.ns if slot.defined else 0  # `--spread` cannot widen it
            window = max(0, *distinct_windows([result]))
            window = min(window, own) if own else window
            since = self._results_since(result, slot)
            missing = REQUIRED_PASSES - self._count_passes(since, window)
            if missing > (needed[str(slot)].runs if str(slot) in needed else 0):
                offset = next((run.moment for run in result.runs if run.verdict == "fail"), None)
                is_repeated = any(run.moment == offset for _, run in _newest_runs_first(since))
                offset = None if is_repeated or (own and (offset or 0) > own) else offset
                needed[str(slot)] = Rerun(slot, missing, window or own or _DEFAULT_WINDOW_NS, first_offset=offset)
        return tuple(needed.values())

    def _slots_of(self, failure: Classified) -> list[Slot]:
        """Return where a fix must be shown: in the failure's required place, or in a nightly run's environment file.

        If that file is gone, any required place may have replaced it.
        """
        slots, git, path = self._case.slots, self._build.git, failure.place.path
        if own := next((one for one in slots if str(one.place) and one.contains(failure)), None):
            return [own]
        slot = next((one for one in slots if one.defined == failure.defined), slots[0])
        is_usual = failure.result.subject.get("trigger") == "nightly" or any(one.place.path == path for one in slots)
        if is_usual and git and git.paths is not None and path not in git.paths:
            return [one for one in slots if one.defined == slot.defined]
        return [Slot(Place(path=path if is_usual else ""), slot.defined, slot.is_own_file)]

    def _results_since(self, failure: PastScenario, slot: Slot) -> list[Classified]:
        """Return the results of this build, and of the builds between it and the failing one, newest first."""
        successors = self._case.successors.get(failure.invocation)
        by_digest = self._build.policy.match == "digest"

        def is_later(result: PastScenario) -> bool:
            is_successor = result.at > failure.at if successors is None else result.invocation in successors
            has_label = result.subject.get("commit") == failure.subject.get("commit") and "commit" in result.subject
            return is_successor and not has_label and compare_builds(failure, result, by_digest=by_digest) == "different"

        between = (one for one in self._earlier_results if is_later(one.result))
        own = (one for one in self._case.results if one.standing in ("counts", "weaker", "set-aside"))
        found = (one for one in (*own, *between) if slot.contains(one))
        return sorted(found, key=lambda one: (one.result.at, one.result.invocation), reverse=True)

    @cached_property
    def _earlier_results(self) -> list[Classified]:
        return [one for one in map(self._hold, self._case.earlier_results) if one.standing != "other-class"]

    def _count_passes(self, results: Iterable[Classified], window: int) -> int:
        """Count the distinct random offsets that passed since the last run that failed or straddled a limit."""
        offsets = set()
        for found, run in _newest_runs_first(results):
            late = list(filter(_is_late, run.objectives))
            if (run.verdict == "fail" and not late) or not all(is_accepted(one, self._waivers.limits) for one in late):
                break
            is_good = run.verdict == "pass" or bool(late)
            if is_good and found.standing == "counts" and found.result.counts and injection_window(run) >= max(window, 1):
                offsets.add(run.moment)
        return len(offsets)

    def _is_within_limits(self, failure: Classified) -> bool:
        """Return whether today's limits, or the build's own overrides, cover an earlier failure."""
        objectives = failure.defined.scenario.objectives if failure.defined else ()
        limits = {one.id: one.within.ns for one in objectives if one.within is not None}
        return is_within(failure.result, limits | self._waivers.limits)

    def _is_of_branch(self, failure: Classified) -> bool:
        """A pull request's failure is no failing night, even after its merge."""
        branch = short_branch(failure.result.subject.get("branch", ""))
        return branch in ("", self._build.limits.branch) or self._build.policy.protects(branch)


def _newest_runs_first(results: Iterable[Classified]) -> Iterator[tuple[Classified, PastRun]]:
    return ((found, run) for found in results for run in reversed(found.result.runs))


def _is_late(one: PastObjective) -> bool:
    """Return whether an objective failed in a run, or may have taken longer than its limit."""
    may_exceed = one.lo is not None and one.limit is not None and (one.hi or one.lo) > one.limit
    return not one.informational and (one.verdict == "fail" or (one.verdict == "inconclusive" and may_exceed))


def _failed_objectives(result: PastScenario) -> Sequence[str]:
    return [name for name, verdict in result.objectives.items() if verdict == "fail"]
