"""The probability that each commit caused the failure, and the information that another run would provide.

Runs are compared only within a *series*, which has the same machine, seed and injection offset. A slow machine or an unlucky
offset therefore does not count against any commit. Commits that no run has distinguished share one calculation.

The idea of a distribution that every run refines comes from T. Henderson and others, *Flake aware culprit finding*, ICST 2023.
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
"""The prior probability that no commit caused the failure."""
_NO_SECOND_STEP: Final = 0.9
_UNRELATED_SLOWDOWN: Final = 0.2
"""The prior probability that some commit in the range made runs slower without causing the failure."""
_NEGLIGIBLE: Final = 1e-5


class SeriesKey(NamedTuple):
    """The key of a series of comparable runs: the machine, the seed and the injection offset."""

    machine: str
    aim: StrikeAim


class CommitRuns(NamedTuple):
    """The tallies of the passed and the failed runs of one commit in one series, or of several commits together."""

    passed: RunTally
    failed: RunTally

    @property
    def counts(self) -> tuple[int, int]:
        """The numbers of passed and failed runs."""
        return self.passed.runs, self.failed.runs


Observed = Mapping[SeriesKey, Mapping[int, CommitRuns]]


@dataclass(frozen=True, slots=True, kw_only=True)
class _Group:
    """Suspects that split the runs in the same way, with the evidence that later runs fail more or are slower."""

    commits: CommitSet
    rates: dict[SeriesKey, FailureRates]
    fails_more: float
    slower: float
    narrow_passes: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Belief:
    """The probability distribution over which commit is the culprit, given the runs so far.

    ``groups`` pairs each group of suspects with the probability of each single commit in it. ``no_culprit`` is the probability
    that nothing changed.
    """

    groups: tuple[tuple[_Group, float], ...]
    nobody: float
    steady: dict[SeriesKey, FailureRates]

    def chance(self, commits: CommitSet) -> float:
        """Return the probability that the culprit is one of these commits."""
        return sum(each * (group.commits & commits).bit_count() for group, each in self.groups)

    def chances(self) -> dict[int, float]:
        """Return the probability of being the culprit for each suspect, by commit position."""
        return {commit: each for group, each in self.groups for commit in positions(group.commits)}

    def gains(self, series: SeriesKey, builds: Sequence[CommitSet]) -> list[float]:
        """Return how much one more run of each build is expected to reveal about the culprit, as mutual information.

        Each build is given as the set of commits that it contains.
        """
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
            """Return the mutual information between the culprit and the outcome of one run of this build."""
            its_fails, its_noise = fails, noise
            for commits, more_fails, more_noise in effects:
                inside = (commits & build).bit_count()
                its_fails += inside * more_fails
                its_noise += inside * more_noise
            return _entropy(its_fails) - its_noise

        return [gain(build) for build in builds]


def who_broke_it(history: CommitRange, suspects: CommitSet, observed: Observed) -> Belief:
    """Compute the probability of each suspect being the commit at which runs started to fail.

    Slower times count against a commit only if they explain the failures.
    """
    groups, steady = _weighed(history, suspects, observed)
    anywhere = log_sum(group.slower + log(group.commits.bit_count() / suspects.bit_count()) for group in groups)
    unrelated = log_sum([log(1 - _UNRELATED_SLOWDOWN), log(_UNRELATED_SLOWDOWN) + anywhere])
    evidence = [
        group.fails_more + (log_sum([0.0, group.slower - unrelated]) - log(2) if group.narrow_passes else 0.0)
        for group in groups
    ]
    return _believed(groups, evidence, steady, nobody=_NO_COMMIT)


def who_made_it_worse(history: CommitRange, suspects: CommitSet, observed: Observed) -> Belief:
    """Compute the probability of each suspect being a commit at which runs became slower, failed more, or both."""
    groups, steady = _weighed(history, suspects, observed)
    evidence = [log_sum([group.fails_more, group.slower, group.fails_more + group.slower]) - log(3) for group in groups]
    return _believed(groups, evidence, steady, nobody=_NO_SECOND_STEP)


def _believed(
    groups: Sequence[_Group], evidence: Sequence[float], steady: dict[SeriesKey, FailureRates], *, nobody: float
) -> Belief:
    """Combine each group's log evidence with the prior, in which all suspects are equally likely, into a posterior."""
    prior = log((1 - nobody) / sum(group.commits.bit_count() for group in groups))
    weighed = [(group, prior + one) for group, one in zip(groups, evidence, strict=True)]
    total = log_sum([log(nobody), *(weight + log(group.commits.bit_count()) for group, weight in weighed)])
    return Belief(
        groups=tuple((group, exp(weight - total)) for group, weight in weighed), nobody=exp(log(nobody) - total), steady=steady
    )


def _weighed(
    history: CommitRange, suspects: CommitSet, observed: Observed
) -> tuple[list[_Group], dict[SeriesKey, FailureRates]]:
    """Split the suspects into groups that no run distinguishes, and compute the evidence for each group.

    Also return each series' failure rates under the hypothesis that nothing changed.
    """
    steady = {series: steady_rate(*_together(runs.values()).counts) for series, runs in observed.items()}
    parts = [suspects]
    for commit in sorted({commit for runs in observed.values() for commit in runs}):
        build = history.ancestors[commit]
        parts = [half for part in parts for half in (part & build, part & ~build) if half]
    return [_group(part, history.descendants[part.bit_length() - 1], observed, steady) for part in parts], steady


def _group(commits: CommitSet, later: CommitSet, observed: Observed, steady: Mapping[SeriesKey, FailureRates]) -> _Group:
    """Compute the evidence that runs of the ``later`` commits fail more often or are slower than other runs."""
    rates, slower, narrow = {}, 0.0, False
    for series, runs in observed.items():
        before = _together(one for commit, one in runs.items() if not later >> commit & 1)
        after = _together(one for commit, one in runs.items() if later >> commit & 1)
        rates[series] = risen_rates(before.counts, after.counts)
        # Compare passes with passes: the failure count already reflects that failures take longer.
        slower += slowdown(before.passed, after.passed) + slowdown(before.failed, after.failed)
        narrow = narrow or near_the_limit(after.passed)
    fails_more = sum(rates[series].evidence - steady[series].evidence for series in observed)
    return _Group(commits=commits, rates=rates, fails_more=fails_more, slower=slower, narrow_passes=narrow)


def _together(several: Iterable[CommitRuns]) -> CommitRuns:
    """Add up the tallies of passed and failed runs of several commits."""
    runs = list(several)
    return CommitRuns(summed([one.passed for one in runs]), summed([one.failed for one in runs]))


def _entropy(chance: float) -> float:
    """Return the entropy of an event with this probability, in nats."""
    return -chance * log(chance) - (1 - chance) * log(1 - chance)
