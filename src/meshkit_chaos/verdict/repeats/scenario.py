"""Combines the verdicts of repeated runs into one verdict for each scenario and objective.

The rule is: run up to n times, and stop with a failure at the k-th failure or with a pass at the (n-k+1)-th pass. Only passes
and failures count, and nothing passes while an excused miss is not cleared.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from math import comb
from typing import Literal

from meshkit_chaos.base.formatting import format_count, format_duration, format_list, format_measured_time
from meshkit_chaos.scenario.model import Repeats
from meshkit_chaos.verdict.failure_causes import best_possible_verdict, find_failure_causes, is_cause
from meshkit_chaos.verdict.model import Repetition, Verdict, VerdictName, worst_verdict
from meshkit_chaos.verdict.repeats.excused_misses import Attempt, has_excused_miss, uncleared_misses
from meshkit_chaos.verdict.repeats.injection_offsets import summarize_injections

_RUNS_PER_UNDECIDED = 4
"""A search for the worst offset tolerates one undecided run in this many."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RepeatDecision:
    """The decision whether to run a scenario again (``continue``) or stop (``decided``), given its verdicts so far.

    While it continues, ``verdict`` is the result if no more runs came. ``flaky``: the scenario passed although some runs
    failed.
    """

    state: Literal["continue", "decided"]
    verdict: VerdictName
    sentence: str
    flaky: bool = False


def decide_repeats(repeats: Repeats, verdicts: Sequence[VerdictName]) -> RepeatDecision:
    """Decide from the verdicts of a scenario's runs so far whether it passed, failed or needs another run.

    ``repeats`` gives the maximum number of runs, and the number of failures that fails the scenario.
    """
    passes, failures = verdicts.count("pass"), verdicts.count("fail")
    neither = len(verdicts) - passes - failures
    if failures >= repeats.fail_at:
        return _final_decision("fail", f"{_format_run_count(failures, passes + failures)} failed", neither)
    if passes > repeats.up_to - repeats.fail_at:
        sentence = f"{_format_run_count(passes, passes + failures)} passed"
        return _final_decision(
            "pass", sentence + (f", {failures} failed: flaky" if failures else ""), neither, flaky=failures > 0
        )
    return _open_decision("decided" if "not-run" in verdicts else "continue", verdicts, passes, failures)


def decide_offset_search(verdicts: Sequence[VerdictName]) -> RepeatDecision:
    """Combine the verdicts of runs that searched for the worst time to inject a fault into one decision.

    A failure at any injection time fails the search, and too many undecided runs prevent a pass.
    """
    failures, passes = verdicts.count("fail"), verdicts.count("pass")
    neither = len(verdicts) - failures - passes
    if failures:
        return _final_decision("fail", f"{_format_run_count(failures, passes + failures)} failed", neither)
    if passes and neither * _RUNS_PER_UNDECIDED <= len(verdicts):
        return _final_decision("pass", f"{_format_run_count(passes, passes)} passed", neither)
    return _open_decision("decided", verdicts, passes, failures)


def _format_run_count(count: int, runs: int) -> str:
    return f"{count} of {format_count(runs, 'run')}" if runs > 1 else "the run"


def _final_decision(verdict: VerdictName, sentence: str, undecided: int, *, flaky: bool = False) -> RepeatDecision:
    """Build the final decision on a repeated scenario, mentioning how many runs neither passed nor failed."""
    more = f" ({format_count(undecided, 'more run')} neither passed nor failed)" if undecided else ""
    return RepeatDecision(state="decided", verdict=verdict, sentence=sentence + more, flaky=flaky)


def _open_decision(
    state: Literal["continue", "decided"], verdicts: Sequence[VerdictName], passes: int, failures: int
) -> RepeatDecision:
    """Build the decision for a repeated scenario that has reached neither enough passes nor enough failures.

    It is inconclusive, unless all runs have the same other verdict, such as ``invalid``.
    """
    same = set(verdicts)
    verdict: VerdictName = worst_verdict(same) if len(same) == 1 and not passes and not failures else "inconclusive"
    tally = f"{passes} passed, {failures} failed, {len(verdicts) - passes - failures} neither"
    sentence = f"no verdict after {format_count(len(verdicts), 'run')}: {tally}"
    return RepeatDecision(
        state=state,
        verdict=verdict,
        sentence=sentence if len(verdicts) != 1 or passes or failures else f"the run is {verdicts[0]}",
    )


def objective_verdicts(run: Verdict) -> dict[str, VerdictName]:
    """Return the verdict of each objective that counts in a run, and of each other cause by which the run failed.

    A check that is undecided or invalid lowers every objective's verdict. A check that failed is a cause of its own.
    """
    best = best_possible_verdict(run)
    objectives = (finding for finding in run.findings if finding.about == "objective" and not finding.informational)
    verdicts = {objective.id: worst_verdict([objective.verdict, best]) for objective in objectives}
    return verdicts | dict.fromkeys(find_failure_causes(run), "fail")


def verdict_of(run: Verdict, name: str) -> VerdictName:
    """Return the verdict of an objective or a cause in a run. A cause that is absent passes if the run's checks did."""
    return objective_verdicts(run).get(name) or _verdict_without_finding(run, name)


def decide_scenario(
    repeats: Repeats, runs: Sequence[Verdict], *, offset_search: bool = False
) -> tuple[RepeatDecision, dict[str, RepeatDecision]]:
    """Decide each objective over all runs of a scenario. Return the scenario's decision and those by objective.

    The scenario gets the worst result, and is decided once one objective has failed or all are decided. A run without a finding
    for an objective (it never began, or its record is damaged) counts with its overall verdict.
    """
    rule = decide_offset_search if offset_search else partial(decide_repeats, repeats)
    whole, alone = (
        {name: _decide_objective(rule, *outcomes) for name, outcomes in _outcomes_by_objective(runs, alone=alone).items()}
        for alone in (False, True)
    )
    # If the objectives passed in different undecided runs, each one's own result would add up to a pass.
    decisions = whole if all(decision.verdict == "pass" for decision in alone.values()) else alone
    return _combine_decisions(decisions), {name: decision for name, decision in decisions.items() if name}


def offsets_to_clear(runs: Sequence[Verdict]) -> set[int]:
    """Return the injection offsets at which a scenario's runs have an excused miss that is not cleared."""
    return {offset for _, attempts in _outcomes_by_objective(runs).values() for offset in uncleared_misses(attempts)}


def _outcomes_by_objective(
    runs: Sequence[Verdict], *, alone: bool = False
) -> dict[str, tuple[list[VerdictName], list[Attempt]]]:
    """Return each objective's verdict and attempt in every run. Without any objective, the name is empty.

    A pass in an undecided run counts only if the objective is considered ``alone``.
    """
    per_run = [objective_verdicts(run) for run in runs]
    per_run = [
        own if alone or run.verdict in ("pass", "fail") else {name: _at_best_inconclusive(one) for name, one in own.items()}
        for own, run in zip(per_run, runs, strict=True)
    ]
    outcomes = {}
    for name in list(dict.fromkeys(name for verdicts in per_run for name in verdicts)) or [""]:
        verdicts = [own.get(name) or _verdict_without_finding(run, name) for own, run in zip(per_run, runs, strict=True)]
        attempts = [
            Attempt(run.moment or 0, passed=verdict == "pass", excused=has_excused_miss(run, name), busy=bool(run.busy))
            for verdict, run in zip(verdicts, runs, strict=True)
        ]
        outcomes[name] = (verdicts, attempts)
    return outcomes


def _verdict_without_finding(run: Verdict, name: str) -> VerdictName:
    return best_possible_verdict(run) if is_cause(name) else _at_best_inconclusive(run.verdict)


def _decide_objective(
    rule: Callable[[Sequence[VerdictName]], RepeatDecision], verdicts: Sequence[VerdictName], attempts: Sequence[Attempt]
) -> RepeatDecision:
    """Apply the rule for repeated runs to one objective. The passes that clear one excused miss count as a single pass."""
    counted = [
        verdict
        for index, (verdict, attempt) in enumerate(zip(verdicts, attempts, strict=True))
        if verdict != "pass" or attempt.offset not in uncleared_misses(attempts[: index + 1])
    ]
    decision, uncleared = rule(counted), uncleared_misses(attempts)
    if decision.verdict == "fail" or not any(attempt.excused for attempt in attempts):
        return decision
    if not uncleared:
        passes = format_count(verdicts.count("pass"), "run")
        return (
            replace(decision, sentence=f"{passes} passed, which cleared an excused miss")
            if decision.verdict == "pass" and not decision.flaky
            else decision
        )
    offsets = format_list(format_duration(offset) for offset in uncleared if offset)
    sentence = (
        f"an excused miss{offsets and f' at offset {offsets}'} is not cleared: it needs one pass on a quiet machine, or "
        f"{max(uncleared.values())} on a busy one"
    )
    return RepeatDecision(state="continue", verdict="inconclusive", sentence=sentence)


def _at_best_inconclusive(verdict: VerdictName) -> VerdictName:
    return "inconclusive" if verdict == "pass" else verdict


def _combine_decisions(decisions: dict[str, RepeatDecision]) -> RepeatDecision:
    """Combine the decisions of a scenario's objectives into the worst one. A decided failure ends the repeats."""
    failed = [name for name, decision in decisions.items() if decision.state == "decided" and decision.verdict == "fail"]
    continues = not failed and any(decision.state == "continue" for decision in decisions.values())
    verdict: VerdictName = "fail" if failed else worst_verdict(decision.verdict for decision in decisions.values())
    deciding = [name for name in decisions if decisions[name].verdict == verdict]
    sentence = decisions[deciding[0]].sentence if deciding else "nothing was evaluated"
    if len(decisions) > 1 and verdict != "pass" and deciding[0]:
        alike = [name for name in deciding if decisions[name].sentence == sentence]
        sentence = f"{', '.join(alike)}: {sentence}"
    return RepeatDecision(
        state="continue" if continues else "decided",
        verdict=verdict,
        sentence=sentence,
        flaky=verdict == "pass" and any(decision.flaky for decision in decisions.values()),
    )


def combine_runs(
    scenario: str,
    runs: Sequence[Verdict],
    repeats: Repeats,
    *,
    title: str = "",
    severity: str = "medium",
    owner: str = "",
    offset_search: bool = False,
) -> Repetition:
    """Combine the verdicts of one scenario's runs, in order, into its result.

    Fewer runs than ``repeats`` requires never give a pass.
    """
    decision, objectives = decide_scenario(repeats, runs, offset_search=offset_search)
    sentence = decision.sentence if runs else "the scenario was selected, but none of its runs has a result"
    if decision.verdict == "not-run":
        sentence = _why_not_run(runs) or sentence
    elif decision.verdict == "pass":
        sentence += _describe_earlier_miss(runs)
    return Repetition(
        scenario=scenario,
        title=title,
        verdict=decision.verdict,
        sentence=sentence,
        runs=tuple(run.run for run in runs),
        flaky=decision.flaky,
        objectives={name: one.verdict for name, one in objectives.items()},
        severity=severity,
        owner=owner,
        struck=summarize_injections(runs),
    )


def _describe_earlier_miss(runs: Sequence[Verdict]) -> str:
    """Return the longest time that was excused or failed in a scenario that passed, because its headline does not show it."""
    findings = (finding for run in runs for finding in run.findings if not finding.informational)
    missed = (finding.measured for finding in findings if finding.measured and (finding.excused or finding.verdict == "fail"))
    longest = max(missed, key=lambda measured: measured.lo, default=None)
    return f"; the worst miss took {format_measured_time(longest.lo, longest.hi)}" if longest else ""


def _why_not_run(runs: Sequence[Verdict]) -> str:
    """Return why the last run could not start, so that the scenario's summary line can show it."""
    return next((finding.sentence for finding in runs[-1].findings if finding.verdict == "not-run"), "") if runs else ""


def failure_probability(repeats: Repeats, p_fail: float) -> float:
    """Return the probability that an objective fails overall if each repeated run fails it with probability ``p_fail``.

    ``repeats`` allows up to n runs, and fails at the k-th failure. Stopping early does not change the result, so this is the
    exact probability of at least k failures in n runs.
    """
    n, k = repeats.up_to, repeats.fail_at
    return sum(comb(n, failures) * p_fail**failures * (1 - p_fail) ** (n - failures) for failures in range(k, n + 1))


def any_failure_probability(repeats: Repeats, p_fail: float, *, objectives: int = 1) -> float:
    """Return the probability that at least one of several independent objectives fails over a scenario's repeated runs.

    Each run fails each objective with probability ``p_fail``.
    """
    return 1 - (1 - failure_probability(repeats, p_fail)) ** objectives


def describe_sensitivity(repeats: Repeats, *, objectives: int = 1, p_rare: float = 0.02, p_frequent: float = 0.5) -> str:
    """Describe in one sentence how likely a scenario is to fail overall under the repetition rules in ``repeats``.

    It covers a scenario whose runs rarely fail (``p_rare``) and one whose runs often fail (``p_frequent``).
    """
    runs = f"up to {format_count(repeats.up_to, 'run')}, fail at the {_format_ordinal(repeats.fail_at)} failure"
    rare = (
        f"a scenario with a {_format_percent(p_rare)} failure rate fails in "
        f"{_format_percent(failure_probability(repeats, p_rare))} of nightly runs"
    )
    overall = (
        f" (at least one of {objectives} such objectives fails in "
        f"{_format_percent(any_failure_probability(repeats, p_rare, objectives=objectives))})"
    )
    frequent = (
        f"and one that fails {_format_frequency(p_frequent)} is caught in "
        f"{_format_percent(failure_probability(repeats, p_frequent))}"
    )
    return f"{runs}: {rare}{overall if objectives > 1 else ''}, {frequent}"


def _format_frequency(share: float) -> str:
    """Format a fraction as ``half the time`` or ``20 % of the time``."""
    return "half the time" if share == 0.5 else f"{_format_percent(share)} of the time"


def _format_percent(share: float) -> str:
    percent = share * 100
    return f"{percent:.1f} %" if 0 < percent < 1 else f"{percent:.0f} %"


def _format_ordinal(number: int) -> str:
    ending = "th" if 10 <= number % 100 <= 20 else {1: "st", 2: "nd", 3: "rd"}.get(number % 10, "th")
    return f"{number}{ending}"
