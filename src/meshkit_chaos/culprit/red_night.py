"""What history knows of a scenario that fails: the last good commit, the first bad one, and where it struck. Pure.

The range is the one that the scenario's page suspects: that of a lasting change, else from the last pass to the next failure.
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
    """``failed``: the newest failure. ``good``, ``bad``: commits, empty if history has none. ``window``: in ns.

    ``current``: no pass came after it. ``first``: nor did another failure come right before it. ``besides``: what else changed.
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
    """One for each scenario that has failed, the most severe first. ``branch`` None: that of its newest failure."""
    subject = {"branch": branch} if branch else {}
    ask = Ask(environment_class=environment_class, subject=subject, newest=SCENARIO_RESULTS)
    found = [night for name in scenarios if (night := _red_night(_series(reader, structs.replace(ask, scenarios=(name,)))))]
    return sorted(found, key=lambda night: -_SEVERITIES.index(night.failed.severity))


def _series(reader: HistoryReader, ask: Ask) -> list[PastScenario]:
    """Passes and failures that name their commit; of the cluster that failed last, if that has a past."""
    failed = reader.results(structs.replace(ask, verdicts=("fail",), newest=1))
    there = reader.results(only_in(cluster_of(failed[0]), ask)) if failed and cluster_of(failed[0]) else ()
    results = reader.results(ask) if seen_once(there) else there
    return [one for one in results if one.verdict in ("pass", "fail") and one.subject.get("commit")]


def _red_night(results: Sequence[PastScenario]) -> RedNight | None:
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
    bad, good, _ = since_last_pass(failed, line)
    change = explaining_change(lasting_changes(runs_in_order(line)).shifts, failed)
    if change is not None:
        invocations = [one.invocation for one in line]
        before, after = map(invocations.index, change.between)
        # A change of times may come before the first failure, and a search needs a build that fails.
        good, bad = line[before], next((one for one in line[after::-1] if one.verdict == "fail"), failed)
    if good is None:
        return None, bad
    # A commit that passed one night and failed another is not a good one.
    failing = {one.subject["commit"] for one in line if one.verdict == "fail"}
    older = line[max(line.index(good), line.index(bad)) :]
    return next((one for one in older if one.subject["commit"] not in failing), None), bad
