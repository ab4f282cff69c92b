"""Whether an entry of the policy's ``known_failures`` still applies to a build (rule 9)."""

from collections.abc import Iterable, Sequence

from msgspec import structs

from meshkit_chaos.base.clock import format_utc_minute
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.gate.decision.cases import Case, Lapse
from meshkit_chaos.gate.decision.classification import hold_to_requirement
from meshkit_chaos.gate.decision.evidence import Examined
from meshkit_chaos.gate.decision.limits import was_cut_short
from meshkit_chaos.gate.decision.recent_failures import DEFAULT_FAILURE_LIMIT, night_of
from meshkit_chaos.gate.policy.model import KnownFailure
from meshkit_chaos.gate.policy.selection import in_required_class
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.history.timeline import commit_hash_of
from meshkit_chaos.verdict.failure_causes import is_cause


def find_first_pass(case: Case, entry: KnownFailure, ancestors: Iterable[Examined]) -> Lapse | None:
    """Return the lapse of an entry whose objective passed the required test in one of the results, given oldest first."""
    for examined in ancestors:
        others = tuple(known for known in examined.known if known != entry)
        found = hold_to_requirement(case.build, case.requirement, structs.replace(examined, known=others))
        result = found.result
        # A result lists a cause only if it occurred.
        verdict = result.objectives.get(entry.objective, result.verdict if is_cause(entry.objective) else "")
        if found.standing == "counts" and (verdict == "pass" or was_cut_short(result, entry.objective)):
            why = f"it passed in commit {commit_hash_of(result)[:12]} at {format_utc_minute(result.at)}"
            return Lapse(f"{why}; delete the entry, or mark it as `intermittent`, with a bound", since=result.at)
    return None


def check_failing_nights(case: Case, entry: KnownFailure, results: Sequence[PastScenario]) -> Lapse | None:
    """Return the lapse of an intermittent entry whose objective failed in too many of the recent nights."""
    last, counted = night_of(case.build.now), DEFAULT_FAILURE_LIMIT.nights
    failed = (
        one for one in results if one.objectives.get(entry.objective) == "fail" and in_required_class(case.requirement, one)
    )
    nights = {night for result in failed if last - counted < (night := night_of(result.at))}
    if entry.failing_nights is None or len(nights) <= entry.failing_nights:
        return None
    return Lapse(
        f"it failed on {format_count(len(nights), 'night')} of the last {counted}, and {entry.failing_nights} may fail"
    )
