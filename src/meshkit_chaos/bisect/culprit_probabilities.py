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

from meshkit_chaos.bisect.bayes_factors import (
    FailureRates,
    RunTally,
    fit_constant_rate,
    fit_increased_rate,
    is_near_limit,
    log_sum_exp,
    slowdown_evidence,
    sum_tallies,
)
from meshkit_chaos.bisect.commit_range import CommitRange, CommitSet, iter_positions
from meshkit_chaos.bisect.commit_run_results import InjectionPoint

_NO_CULPRIT_PRIOR: Final = 0.25
"""The prior probability that no commit caused the failure."""
_NO_SECOND_STEP_PRIOR: Final = 0.9
_UNRELATED_SLOWDOWN_PRIOR: Final = 0.2
"""The prior probability that some commit in the range made runs slower without causing the failure."""
_NEGLIGIBLE: Final = 1e-5


class SeriesKey(NamedTuple):
    """The key of a series of comparable runs: the machine, the seed and the injection offset."""

    machine: str
    aim: InjectionPoint


class CommitRuns(NamedTuple):
    """The tallies of the passed and the failed runs of one commit in one series, or of several commits together."""

    passed: RunTally
    failed: RunTally

    @property
    def counts(self) -> tuple[int, int]:
        """The numbers of passed and failed runs."""
        return self.passed.runs, self.failed.runs


Observations = Mapping[SeriesKey, Mapping[int, CommitRuns]]


@dataclass(frozen=True, slots=True, kw_only=True)
class _SuspectGroup:
    """Suspects that split the runs in the same way, with the evidence that later runs fail more or are slower."""

    commits: CommitSet
    rates: dict[SeriesKey, FailureRates]
    fails_more: float
    slower: float
    narrow_passes: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Posterior:
    """The probability distribution over which commit is the culprit, given the runs so far.

    ``groups`` pairs each group of suspects with the probability of each single commit in it. ``no_culprit`` is the probability
    that nothing changed.
    """

    groups: tuple[tuple[_SuspectGroup, float], ...]
    no_culprit: float
    steady: dict[SeriesKey, FailureRates]

    def probability_of(self, commits: CommitSet) -> float:
        """Return the probability that the culprit is one of these commits."""
        return sum(per_commit * (group.commits & commits).bit_count() for group, per_commit in self.groups)

    def commit_probabilities(self) -> dict[int, float]:
        """Return the probability of being the culprit for each suspect, by commit position."""
        return {commit: per_commit for group, per_commit in self.groups for commit in iter_positions(group.commits)}

    def information_gains(self, series: SeriesKey, builds: Sequence[CommitSet]) -> list[float]:
        """Return how much one more run of each build is expected to reveal about the culprit, as mutual information.

        Each build is given as the set of commits that it contains.
        """
        steady = self.steady[series].after
        fails, noise = self.no_culprit * steady, self.no_culprit * _binary_entropy(steady)
        effects = []
        for group, per_commit in self.groups:
            _, before, after = group.rates[series]
            mass = per_commit * group.commits.bit_count()
            fails, noise = fails + mass * before, noise + mass * _binary_entropy(before)
            if mass > _NEGLIGIBLE:
                effects.append(
                    (
                        group.commits,
                        per_commit * (after - before),
                        per_commit * (_binary_entropy(after) - _binary_entropy(before)),
                    )
                )

        def gain(build: CommitSet) -> float:
            """Return the mutual information between the culprit and the outcome of one run of this build."""
            build_fails, build_noise = fails, noise
            for commits, more_fails, more_noise in effects:
                inside = (commits & build).bit_count()
                build_fails += inside * more_fails
                build_noise += inside * more_noise
            return _binary_entropy(build_fails) - build_noise

        return [gain(build) for build in builds]


def infer_culprit(history: CommitRange, suspects: CommitSet, observed: Observations) -> Posterior:
    """Compute the probability of each suspect being the commit at which runs started to fail.

    Slower times count against a commit only if they explain the failures.
    """
    groups, steady = _partition_suspects(history, suspects, observed)
    anywhere = log_sum_exp(group.slower + log(group.commits.bit_count() / suspects.bit_count()) for group in groups)
    unrelated = log_sum_exp([log(1 - _UNRELATED_SLOWDOWN_PRIOR), log(_UNRELATED_SLOWDOWN_PRIOR) + anywhere])
    evidence = [
        group.fails_more + (log_sum_exp([0.0, group.slower - unrelated]) - log(2) if group.narrow_passes else 0.0)
        for group in groups
    ]
    return _apply_bayes_rule(groups, evidence, steady, no_culprit_prior=_NO_CULPRIT_PRIOR)


def infer_worsening_commit(history: CommitRange, suspects: CommitSet, observed: Observations) -> Posterior:
    """Compute the probability of each suspect being a commit at which runs became slower, failed more, or both."""
    groups, steady = _partition_suspects(history, suspects, observed)
    evidence = [log_sum_exp([group.fails_more, group.slower, group.fails_more + group.slower]) - log(3) for group in groups]
    return _apply_bayes_rule(groups, evidence, steady, no_culprit_prior=_NO_SECOND_STEP_PRIOR)


def _apply_bayes_rule(
    groups: Sequence[_SuspectGroup],
    evidence: Sequence[float],
    steady: dict[SeriesKey, FailureRates],
    *,
    no_culprit_prior: float,
) -> Posterior:
    """Combine each group's log evidence with the prior, in which all suspects are equally likely, into a posterior."""
    prior = log((1 - no_culprit_prior) / sum(group.commits.bit_count() for group in groups))
    weighted = [(group, prior + one) for group, one in zip(groups, evidence, strict=True)]
    total = log_sum_exp([log(no_culprit_prior), *(weight + log(group.commits.bit_count()) for group, weight in weighted)])
    return Posterior(
        groups=tuple((group, exp(weight - total)) for group, weight in weighted),
        no_culprit=exp(log(no_culprit_prior) - total),
        steady=steady,
    )


def _partition_suspects(
    history: CommitRange, suspects: CommitSet, observed: Observations
) -> tuple[list[_SuspectGroup], dict[SeriesKey, FailureRates]]:
    """Split the suspects into groups that no run distinguishes, and compute the evidence for each group.

    Also return each series' failure rates under the hypothesis that nothing changed.
    """
    steady = {series: fit_constant_rate(*_merge_runs(runs.values()).counts) for series, runs in observed.items()}
    parts = [suspects]
    for commit in sorted({commit for runs in observed.values() for commit in runs}):
        build = history.ancestors[commit]
        parts = [half for part in parts for half in (part & build, part & ~build) if half]
    return [_evaluate_group(part, history.descendants[part.bit_length() - 1], observed, steady) for part in parts], steady


def _evaluate_group(
    commits: CommitSet, later: CommitSet, observed: Observations, steady: Mapping[SeriesKey, FailureRates]
) -> _SuspectGroup:
    """Compute the evidence that runs of the ``later`` commits fail more often or are slower than other runs."""
    rates, slower, narrow = {}, 0.0, False
    for series, runs in observed.items():
        before = _merge_runs(one for commit, one in runs.items() if not later >> commit & 1)
        after = _merge_runs(one for commit, one in runs.items() if later >> commit & 1)
        rates[series] = fit_increased_rate(before.counts, after.counts)
        # Compare passes with passes: the failure count already reflects that failures take longer.
        slower += slowdown_evidence(before.passed, after.passed) + slowdown_evidence(before.failed, after.failed)
        narrow = narrow or is_near_limit(after.passed)
    fails_more = sum(rates[series].evidence - steady[series].evidence for series in observed)
    return _SuspectGroup(commits=commits, rates=rates, fails_more=fails_more, slower=slower, narrow_passes=narrow)


def _merge_runs(tallies: Iterable[CommitRuns]) -> CommitRuns:
    """Add up the tallies of passed and failed runs of several commits."""
    runs = list(tallies)
    return CommitRuns(sum_tallies([one.passed for one in runs]), sum_tallies([one.failed for one in runs]))


def _binary_entropy(probability: float) -> float:
    """Return the entropy of an event with this probability, in nats."""
    return -probability * log(probability) - (1 - probability) * log(1 - probability)
