"""The evidence that a commit changed something, each commit's probability of being the cause, and the value of another run.

Runs are compared only within a *series*, which has the same machine, seed and injection offset. A slow machine or an unlucky
offset therefore does not count against any commit. Commits that no run has distinguished share one calculation.

The idea of a distribution that every run refines comes from T. Henderson and others, *Flake aware culprit finding*, ICST 2023.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from math import exp, log, sqrt
from typing import Final, NamedTuple

from meshkit_chaos.bisect.trials import InjectionPoint, ObjectiveResult
from meshkit_chaos.run.builds.commit_range import CommitRange, CommitSet, iter_positions

# Measures how strongly the runs before and after a commit indicate that the commit changed something.
#
# From two tallies of runs, it computes log Bayes factors for "it got worse" against "nothing changed": one for the failure rate
# and one for the times. The true failure rates and typical times need not be known, because they are marginalized out.

# Failure rates with their prior probabilities. Most good builds never fail, but some are flaky.
_RATES_BEFORE: Final = {0.002: 0.8, 0.03: 0.11, 0.1: 0.06, 0.3: 0.03}
_RATES_AFTER: Final = {0.1: 0.15, 0.2: 0.2, 0.35: 0.15, 0.5: 0.15, 0.75: 0.1, 0.99: 0.25}
_RATE_INCREASES: Final = [
    (before, after, common * also)
    for before, common in _RATES_BEFORE.items()
    for after, also in _RATES_AFTER.items()
    if after > 2 * before
]

_PRIOR_STDDEV: Final = 0.1
_PRIOR_RUNS: Final = 3
"""The weight, in runs, of the prior assumption that times vary by 10 %."""
_MACHINE_DRIFT: Final = 0.05
"""The relative amount by which a machine's times drift, however closely the measured times agree."""
_EXPECTED_SHIFT: Final = 4.0
"""The expected size of a slowdown, in standard deviations."""
_NEAR_LIMIT_STDDEVS: Final = 3.0
"""Times within this many standard deviations of their limit occasionally exceed it."""


class RunTally(NamedTuple):
    """Summary statistics of runs: their count, and the count, sum and sum of squares of their recovery times.

    Each time is the logarithm of its ratio to the objective's limit, so 0 means exactly at the limit.
    """

    runs: int = 0
    timed: int = 0
    total: float = 0.0
    squares: float = 0.0

    @property
    def mean(self) -> float:
        """The mean of the logarithmic recovery times, over the runs that measured one."""
        return self.total / self.timed

    @property
    def squared_deviations(self) -> float:
        return self.squares - self.total * self.mean


def tally_run(result: ObjectiveResult) -> RunTally:
    """Return the summary statistics for a single run, which can be added to those of other runs.

    They include the run's recovery time only if it has an upper bound and the objective has a limit.
    """
    if result.lo is None or not result.hi or not result.limit:
        return RunTally(runs=1)
    time = log((result.lo + result.hi) / 2 / result.limit)
    variance = (1 - result.lo / result.hi) ** 2 / 12  # the true time is uniform within the interval
    return RunTally(runs=1, timed=1, total=time, squares=time**2 + variance + _MACHINE_DRIFT**2)


def sum_tallies(tallies: Iterable[RunTally]) -> RunTally:
    """Add up the run counts and recovery time statistics of several groups of runs."""
    return RunTally(*map(sum, zip(*tallies, strict=True)))


def log_sum_exp(logarithms: Iterable[float]) -> float:
    """Return the logarithm of a sum whose terms are given as logarithms, without overflow."""
    terms = list(logarithms)
    largest = max(terms)
    return largest + log(sum(exp(term - largest) for term in terms))


class FailureRates(NamedTuple):
    """How well a hypothesis about a scenario's failure rate before and after a commit fits the observed runs.

    ``evidence`` is the log probability of the runs. ``before`` and ``after`` are the probabilities that another run fails,
    before and after the commit.
    """

    evidence: float
    before: float
    after: float


@lru_cache(maxsize=1 << 16)
def fit_increased_rate(before: tuple[int, int], after: tuple[int, int]) -> FailureRates:
    """Evaluate the hypothesis that the failure rate increased at a commit. Each side is (passes, failures)."""
    return _marginalize(
        [
            (log(prior) + _log_likelihood(old, *before) + _log_likelihood(new, *after), old, new)
            for old, new, prior in _RATE_INCREASES
        ]
    )


def fit_constant_rate(passes: int, failures: int) -> FailureRates:
    """Evaluate the hypothesis that every commit has the same failure rate."""
    rates = [*_RATES_BEFORE.items(), *_RATES_AFTER.items()]
    return _marginalize([(log(prior / 2) + _log_likelihood(rate, passes, failures), rate, rate) for rate, prior in rates])


def _log_likelihood(rate: float, passes: int, failures: int) -> float:
    """Return the log probability of a sequence with these numbers of passes and failures at a given failure rate."""
    return passes * log(1 - rate) + failures * log(rate)


def _marginalize(cases: list[tuple[float, float, float]]) -> FailureRates:
    """Average over hypotheses about the failure rate before and after a commit.

    Each case is (log weight, rate before, rate after). The result holds the total log evidence and the posterior mean rates.
    """
    evidence = log_sum_exp(weight for weight, _, _ in cases)
    return FailureRates(
        evidence,
        before=sum(exp(weight - evidence) * rate for weight, rate, _ in cases),
        after=sum(exp(weight - evidence) * rate for weight, _, rate in cases),
    )


def slowdown_evidence(before: RunTally, after: RunTally) -> float:
    """Return the log Bayes factor for recovery times being longer ``after`` a commit than ``before`` it.

    The result is 0 if either side has no times.

    Source: M. Gönen and others, *The Bayesian two-sample t test*, The American Statistician 59 (2005) 252-257.
    """
    if not before.timed or not after.timed:
        return 0.0
    count = before.timed + after.timed
    balance = before.timed * after.timed / count
    between = balance * max(0.0, after.mean - before.mean) ** 2
    within = before.squared_deviations + after.squared_deviations + _PRIOR_RUNS * _PRIOR_STDDEV**2
    freedom = 1 + balance * _EXPECTED_SHIFT**2
    return ((count - 1 + _PRIOR_RUNS) * log((within + between) / (within + between / freedom)) - log(freedom)) / 2


def is_near_limit(passes: RunTally) -> bool:
    """Return whether the recovery times of passing runs are close to the objective's limit.

    If they are, ordinary variation in the times explains why other runs fail.
    """
    if not passes.timed:
        return False
    variance = (passes.squared_deviations + _PRIOR_RUNS * _PRIOR_STDDEV**2) / (passes.timed - 1 + _PRIOR_RUNS)
    return passes.mean + _NEAR_LIMIT_STDDEVS * sqrt(variance) >= 0


_NO_CULPRIT_PRIOR: Final = 0.25
"""The prior probability that no commit caused the failure."""
_NO_SECOND_STEP_PRIOR: Final = 0.9
_UNRELATED_SLOWDOWN_PRIOR: Final = 0.2
"""The prior probability that some commit in the range made runs slower without causing the failure."""
_NEGLIGIBLE: Final = 1e-5


class SeriesKey(NamedTuple):
    """The key of a series of runs that a bisect search may compare: they share the machine, seed and injection time.

    ``aim`` holds the seed and the injection time.
    """

    machine: str
    aim: InjectionPoint


class CommitRuns(NamedTuple):
    """Summary statistics of the passed and of the failed runs of one commit in a bisect search.

    They cover runs with the same machine, seed and injection time. The statistics of several commits can be added up.
    """

    passed: RunTally
    failed: RunTally

    @property
    def counts(self) -> tuple[int, int]:
        """The numbers of passed and failed runs."""
        return self.passed.runs, self.failed.runs


Observations = Mapping[SeriesKey, Mapping[int, CommitRuns]]


@dataclass(frozen=True, slots=True, kw_only=True)
class _SuspectGroup:
    """A group of commits that may have caused a failure, and that the runs so far cannot tell apart.

    Every tested build contains either all of these commits or none. ``fails_more`` and ``slower`` are the log evidence that
    builds with them fail more often or recover more slowly. ``narrow_passes`` is whether those builds pass only narrowly.
    """

    commits: CommitSet
    rates: dict[SeriesKey, FailureRates]
    fails_more: float
    slower: float
    narrow_passes: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Posterior:
    """The probability distribution over which commit caused a failure, given the runs of a bisect search so far.

    ``groups`` pairs each group of candidate commits with the probability of each single commit in it. ``no_culprit`` is the
    probability that nothing changed. ``steady`` holds the failure rates under that hypothesis.
    """

    groups: tuple[tuple[_SuspectGroup, float], ...]
    no_culprit: float
    steady: dict[SeriesKey, FailureRates]

    def probability_of(self, commits: CommitSet) -> float:
        """Return the probability that one of these commits caused the failure."""
        return sum(per_commit * (group.commits & commits).bit_count() for group, per_commit in self.groups)

    def commit_probabilities(self) -> dict[int, float]:
        """Return the probability that each candidate commit caused the failure, by the commit's position in the range."""
        return {commit: per_commit for group, per_commit in self.groups for commit in iter_positions(group.commits)}

    def information_gains(self, series: SeriesKey, builds: Sequence[CommitSet]) -> list[float]:
        """Return how much one more run of each build is expected to reveal about which commit caused the failure.

        The measure is mutual information. Each build is given as the set of commits that it contains. ``series`` is the
        machine, seed and injection time of that run.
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
            """Return the mutual information between which commit caused the failure and the outcome of one
            run of this build.
            """
            build_fails, build_noise = fails, noise
            for commits, more_fails, more_noise in effects:
                inside = (commits & build).bit_count()
                build_fails += inside * more_fails
                build_noise += inside * more_noise
            return _binary_entropy(build_fails) - build_noise

        return [gain(build) for build in builds]


def infer_culprit(history: CommitRange, suspects: CommitSet, observed: Observations) -> Posterior:
    """Compute the probability of each candidate commit (suspect) being the one at which runs started to fail.

    ``observed`` holds the statistics of the runs so far. Slower recovery times count against a commit only if they explain the
    failures.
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
    """Compute the probability of each candidate commit (suspect) having made runs slower, fail more often, or both.

    ``observed`` holds the statistics of the runs so far.
    """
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
    """Return the posterior probability that each candidate commit caused the failure.

    ``evidence`` holds the log evidence for each group of commits. In the prior, all commits are equally likely, and
    ``no_culprit_prior`` is the probability that none is the cause. ``steady`` holds the failure rates under that hypothesis.
    """
    prior = log((1 - no_culprit_prior) / sum(group.commits.bit_count() for group in groups))
    weighted = [(group, prior + weight) for group, weight in zip(groups, evidence, strict=True)]
    total = log_sum_exp([log(no_culprit_prior), *(weight + log(group.commits.bit_count()) for group, weight in weighted)])
    return Posterior(
        groups=tuple((group, exp(weight - total)) for group, weight in weighted),
        no_culprit=exp(log(no_culprit_prior) - total),
        steady=steady,
    )


def _partition_suspects(
    history: CommitRange, suspects: CommitSet, observed: Observations
) -> tuple[list[_SuspectGroup], dict[SeriesKey, FailureRates]]:
    """Split the candidate commits of a bisect search into groups that no run so far can tell apart.

    Return the groups, each with the evidence that it caused the failure. Also return the failure rates under the hypothesis
    that nothing changed, for each combination of machine, seed and injection time.
    """
    steady = {series: fit_constant_rate(*_merge_runs(runs.values()).counts) for series, runs in observed.items()}
    parts = [suspects]
    for commit in sorted({commit for runs in observed.values() for commit in runs}):
        build = history.ancestors[commit]
        parts = [half for part in parts for half in (part & build, part & ~build) if half]
    return [_evaluate_group(part, history.failing_if(part.bit_length() - 1), observed, steady) for part in parts], steady


def _evaluate_group(
    commits: CommitSet, failing: CommitSet, observed: Observations, steady: Mapping[SeriesKey, FailureRates]
) -> _SuspectGroup:
    """Compute the evidence that a group of commits caused a failure, for a bisect search.

    ``failing`` holds the commits that would then have the failure. The evidence measures whether their runs fail more often or
    are slower than the other runs. ``steady`` holds the failure rates under the hypothesis that nothing changed.
    """
    rates, slower, narrow = {}, 0.0, False
    for series, runs in observed.items():
        before = _merge_runs(counts for commit, counts in runs.items() if not failing >> commit & 1)
        after = _merge_runs(counts for commit, counts in runs.items() if failing >> commit & 1)
        rates[series] = fit_increased_rate(before.counts, after.counts)
        # Compare passes with passes: the failure count already reflects that failures take longer.
        slower += slowdown_evidence(before.passed, after.passed) + slowdown_evidence(before.failed, after.failed)
        narrow = narrow or is_near_limit(after.passed)
    fails_more = sum(rates[series].evidence - steady[series].evidence for series in observed)
    return _SuspectGroup(commits=commits, rates=rates, fails_more=fails_more, slower=slower, narrow_passes=narrow)


def _merge_runs(tallies: Iterable[CommitRuns]) -> CommitRuns:
    """Add up the statistics of the passed and of the failed runs of several commits."""
    runs = list(tallies)
    return CommitRuns(sum_tallies([counts.passed for counts in runs]), sum_tallies([counts.failed for counts in runs]))


def _binary_entropy(probability: float) -> float:
    """Return the entropy of an event with this probability, in nats."""
    return -probability * log(probability) - (1 - probability) * log(1 - probability)
