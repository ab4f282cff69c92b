"""A chance for each commit that it is the one, and how much a further run would tell. Pure.

Runs are compared only within a *series*: the same machine, seed and moment. A slow machine or an unlucky moment therefore
speaks against no commit. Commits that no run has told apart share one calculation.

The idea of a belief that every run sharpens: T. Henderson and others, *Flake aware culprit finding*, ICST 2023.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from math import exp, log
from typing import Final, NamedTuple

from meshkit_chaos.culprit.commits import CommitRange, CommitSet, positions
from meshkit_chaos.culprit.likelihood import (
    FailureRates,
    RunTally,
    log_sum,
    near_the_limit,
    risen_rates,
    slowdown,
    steady_rate,
    summed,
)
from meshkit_chaos.culprit.trials import StrikeAim

_NO_COMMIT: Final = 0.25
"""Before any run: the chance that a failure is no commit's doing."""
_NO_SECOND_STEP: Final = 0.9
_UNRELATED_SLOWDOWN: Final = 0.2
"""The chance that some commit of the range made runs slower without being why they fail."""
_NEGLIGIBLE: Final = 1e-5


class SeriesKey(NamedTuple):
    machine: str
    aim: StrikeAim


class CommitRuns(NamedTuple):
    """The runs of one commit in one series, or of several commits together."""

    passed: RunTally
    failed: RunTally

    @property
    def counts(self) -> tuple[int, int]:
        return self.passed.runs, self.failed.runs


Observed = Mapping[SeriesKey, Mapping[int, CommitRuns]]


@dataclass(frozen=True, slots=True, kw_only=True)
class _Group:
    """Suspects that divide the runs in the same way, with the evidence that runs fail more and take longer after them."""

    commits: CommitSet
    rates: dict[SeriesKey, FailureRates]
    fails_more: float
    slower: float
    narrow_passes: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Belief:
    """``groups``: each with the chance of every single commit in it. ``nobody``: the chance that nothing changed."""

    groups: tuple[tuple[_Group, float], ...]
    nobody: float
    steady: dict[SeriesKey, FailureRates]

    def chance(self, commits: CommitSet) -> float:
        """That it is one of these."""
        return sum(each * (group.commits & commits).bit_count() for group, each in self.groups)

    def chances(self) -> dict[int, float]:
        return {commit: each for group, each in self.groups for commit in positions(group.commits)}

    def gains(self, series: SeriesKey, builds: Sequence[CommitSet]) -> list[float]:
        """What one more pass or failure of each build is expected to tell of the culprit: the mutual information."""
        steady = self.steady[series].after
        fails, noise = self.nobody * steady, self.nobody * _entropy(steady)
        effects = []
        for group, each in self.groups:
            _, before, after = group.rates[series]
            whole = each * group.commits.bit_count()
            fails, noise = fails + whole * before, noise + whole * _entropy(before)
            if whole > _NEGLIGIBLE:
                effects.append((group.commits, each * (after - before), each * (_entropy(after) - _entropy(before))))

        def gain(build: CommitSet) -> float:
            its_fails, its_noise = fails, noise
            for commits, more_fails, more_noise in effects:
                inside = (commits & build).bit_count()
                its_fails += inside * more_fails
                its_noise += inside * more_noise
            return _entropy(its_fails) - its_noise

        return [gain(build) for build in builds]


def who_broke_it(history: CommitRange, suspects: CommitSet, observed: Observed) -> Belief:
    """With which commit runs began to fail. Times count against a commit only if they explain the failures."""
    groups, steady = _weighed(history, suspects, observed)
    anywhere = log_sum(group.slower + log(group.commits.bit_count() / suspects.bit_count()) for group in groups)
    unrelated = log_sum([log(1 - _UNRELATED_SLOWDOWN), log(_UNRELATED_SLOWDOWN) + anywhere])
    evidence = [
        group.fails_more + (log_sum([0.0, group.slower - unrelated]) - log(2) if group.narrow_passes else 0.0)
        for group in groups
    ]
    return _believed(groups, evidence, steady, nobody=_NO_COMMIT)


def who_made_it_worse(history: CommitRange, suspects: CommitSet, observed: Observed) -> Belief:
    """With which commit runs became slower, or failed more often, or both."""
    groups, steady = _weighed(history, suspects, observed)
    evidence = [log_sum([group.fails_more, group.slower, group.fails_more + group.slower]) - log(3) for group in groups]
    return _believed(groups, evidence, steady, nobody=_NO_SECOND_STEP)


def _believed(
    groups: Sequence[_Group], evidence: Sequence[float], steady: dict[SeriesKey, FailureRates], *, nobody: float
) -> Belief:
    """Bayes' rule. Before any run every suspect is as likely as any other."""
    prior = log((1 - nobody) / sum(group.commits.bit_count() for group in groups))
    weighed = [(group, prior + one) for group, one in zip(groups, evidence, strict=True)]
    total = log_sum([log(nobody), *(weight + log(group.commits.bit_count()) for group, weight in weighed)])
    return Belief(
        groups=tuple((group, exp(weight - total)) for group, weight in weighed), nobody=exp(log(nobody) - total), steady=steady
    )


def _weighed(
    history: CommitRange, suspects: CommitSet, observed: Observed
) -> tuple[list[_Group], dict[SeriesKey, FailureRates]]:
    steady = {series: steady_rate(*_together(runs.values()).counts) for series, runs in observed.items()}
    parts = [suspects]
    for commit in sorted({commit for runs in observed.values() for commit in runs}):
        build = history.ancestors[commit]
        parts = [half for part in parts for half in (part & build, part & ~build) if half]
    return [_group(part, history.descendants[part.bit_length() - 1], observed, steady) for part in parts], steady


def _group(commits: CommitSet, later: CommitSet, observed: Observed, steady: Mapping[SeriesKey, FailureRates]) -> _Group:
    rates, slower, narrow = {}, 0.0, False
    for series, runs in observed.items():
        before = _together(one for commit, one in runs.items() if not later >> commit & 1)
        after = _together(one for commit, one in runs.items() if later >> commit & 1)
        rates[series] = risen_rates(before.counts, after.counts)
        # Passes are compared with passes: that a failure takes longer than a pass is counted already.
        slower += slowdown(before.passed, after.passed) + slowdown(before.failed, after.failed)
        narrow = narrow or near_the_limit(after.passed)
    fails_more = sum(rates[series].evidence - steady[series].evidence for series in observed)
    return _Group(commits=commits, rates=rates, fails_more=fails_more, slower=slower, narrow_passes=narrow)


def _together(several: Iterable[CommitRuns]) -> CommitRuns:
    runs = list(several)
    return CommitRuns(summed([one.passed for one in runs]), summed([one.failed for one in runs]))


def _entropy(chance: float) -> float:
    return -chance * log(chance) - (1 - chance) * log(1 - chance)
