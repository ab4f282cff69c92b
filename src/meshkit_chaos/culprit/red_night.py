"""Finds the inputs for a bisect search in the history: the good and bad commits, and the injection points.

The range matches the suspects on the scenario's page. It is the range of a lasting change, or else runs from the last pass to
the next failure.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.culprit.trials import StrikeAim
from meshkit_chaos.dashboard.changes.blame import SCENARIO_RESULTS, explaining_change, since_last_pass
from meshkit_chaos.dashboard.changes.lasting_changes import lasting_changes, runs_in_order
from meshkit_chaos.dashboard.shared.branches import branch_of
from meshkit_chaos.history.besides import besides
from meshkit_chaos.history.clusters import cluster_of, only_in, seen_once
from meshkit_chaos.history.model import Ask, HistoryReader, PastScenario

_MOST_AIMS: Final = 3
_SEVERITIES: Final = ("low", "medium", "high", "critical")


class RedNight(Struct, frozen=True, kw_only=True):
    """A scenario's newest failure in the history, with the commit range and injection points for bisecting it.

    ``failed`` is the failed result. ``good`` and ``bad`` are commits, and are empty if the history has none. ``window`` is the
    injection window in nanoseconds. ``current`` is true if no pass followed the failure, and ``first`` if it also directly
    followed a pass. ``besides`` lists what else changed.
    """

    failed: PastScenario
    good: str
    bad: str
    objective: str
    aims: tuple[StrikeAim, ...]
    window: int
    current: bool
    first: bool
    besides: tuple[str, ...]


def red_nights(
    reader: HistoryReader, *, scenarios: Sequence[str], environment_class: str, branch: str | None
) -> list[RedNight]:
    """Return the newest failure of each scenario that has failed, most severe first.

    If ``branch`` is None, each scenario uses the branch of its newest failure.
    """
    subject = {"branch": branch} if branch else {}
    ask = Ask(environment_class=environment_class, subject=subject, newest=SCENARIO_RESULTS)
    found = [night for name in scenarios if (night := _red_night(_series(reader, structs.replace(ask, scenarios=(name,)))))]
    return sorted(found, key=lambda night: -_SEVERITIES.index(night.failed.severity))


def _series(reader: HistoryReader, ask: Ask) -> list[PastScenario]:
    """Load the passes and failures that name a commit, from the cluster that failed last if it has earlier results."""
    failed = reader.results(structs.replace(ask, verdicts=("fail",), newest=1))
    there = reader.results(only_in(cluster_of(failed[0]), ask)) if failed and cluster_of(failed[0]) else ()
    results = reader.results(ask) if seen_once(there) else there
    return [one for one in results if one.verdict in ("pass", "fail") and one.subject.get("commit")]


def _red_night(results: Sequence[PastScenario]) -> RedNight | None:
    """Describe the newest failure among a scenario's results (newest first), or return None if none failed."""
    failed = next((one for one in results if one.verdict == "fail"), None)
    if failed is None:
        return None
    line = [one for one in results if branch_of(one.subject) == branch_of(failed.subject)]
    good, bad = _range(failed, line)
    runs = [run for one in line[: line.index(bad) + 1] for run in one.runs if run.verdict == "fail"][::-1]
    missed = Counter(one.name for run in bad.runs for one in run.objectives if one.verdict == "fail" and not one.informational)
    return RedNight(
        failed=failed,
        good=good.subject["commit"] if good else "",
        bad=bad.subject["commit"],
        objective=max(missed, key=missed.__getitem__, default=""),
        aims=tuple(dict.fromkeys(StrikeAim(seed=run.seed, moment=run.moment or 0) for run in runs))[:_MOST_AIMS],
        window=max((run.spread or 0 for run in runs), default=0),
        current=line[0] is failed,
        first=[one.verdict for one in line[:2]] == ["fail", "pass"],
        besides=besides(good, bad) if good else (),
    )


def _range(failed: PastScenario, line: Sequence[PastScenario]) -> tuple[PastScenario | None, PastScenario]:
    """Return the last good and the first bad result for a failure. The good result is None if there is none."""
    bad, good, _ = since_last_pass(failed, line)
    change = explaining_change(lasting_changes(runs_in_order(line)).shifts, failed)
    if change is not None:
        invocations = [one.invocation for one in line]
        before, after = map(invocations.index, change.between)
        # Times may change before the first failure, but a search needs a build that fails.
        good, bad = line[before], next((one for one in line[after::-1] if one.verdict == "fail"), failed)
    if good is None:
        return None, bad
    # A commit that passed in one nightly run and failed in another is not good.
    failing = {one.subject["commit"] for one in line if one.verdict == "fail"}
    older = line[max(line.index(good), line.index(bad)) :]
    return next((one for one in older if one.subject["commit"] not in failing), None), bad
