"""The verdict of a whole invocation, and whether its control runs show that a fault caused a failure.

Any failure gives ``fail``. Otherwise, any other non-pass, or having nothing to evaluate, gives ``inconclusive``. An announced
scenario without a result is reported as missing, and an unannounced run cannot make up for it.
"""

from collections.abc import Mapping, Sequence
from math import comb
from typing import Final, Protocol

from msgspec import structs

from meshkit_chaos.base.formatting import format_count, format_list
from meshkit_chaos.scenario.model import Repeats
from meshkit_chaos.verdict.failure_causes import is_cause
from meshkit_chaos.verdict.model import (
    Blame,
    EnvironmentName,
    FailureSource,
    Finding,
    InvocationVerdict,
    Repetition,
    Verdict,
    VerdictName,
)
from meshkit_chaos.verdict.repeats.scenario import combine_runs, objective_verdicts
from meshkit_chaos.verdict.validity.fault_free import FAULT_FREE_ID

# Determines whether a fault caused a failure, by comparing a scenario's runs with control runs.
#
# Each failed objective is attributed to the system or to the fault, or left open. The result is added to the findings, and
# never changes a verdict.
#
# The fault is blamed only if chance would explain the extra failures in at most one case out of twenty. This is Fisher's exact
# test, whose bound holds for every repeat plan, even one that stops early (R. A. Fisher, *Statistical Methods for Research
# Workers*, 5th ed., 1934, section 21.02).

SIGNIFICANCE_LEVEL: Final = 0.05
"""The highest probability of blaming a harmless fault for the failure of an objective."""


def fisher_p_value(failures: int, runs: int, *, control_failures: int, control_runs: int) -> float:
    """Return the probability of at least this many failures in the runs with the fault, if the fault had no effect."""
    total_failures, total_runs = failures + control_failures, runs + control_runs
    ways = sum(
        comb(total_failures, k) * comb(total_runs - total_failures, runs - k)
        for k in range(failures, min(total_failures, runs) + 1)
    )
    return ways / comb(total_runs, runs)


def attribute_failures(runs: Sequence[Verdict], controls: Sequence[Verdict]) -> tuple[Blame, ...]:
    """Determine for each failed objective whether the fault caused it, by comparing with control runs without faults.

    Return nothing if there are no control runs.
    """
    if not controls:
        return ()
    verdicts = (item for run in runs for item in objective_verdicts(run).items())
    failed = dict.fromkeys(name for name, verdict in verdicts if verdict == "fail" and not is_cause(name))
    return tuple(_attribute_failure(name, _count_failures(name, runs), _count_failures(name, controls)) for name in failed)


def annotate_with_blame(run: Verdict, blames: Sequence[Blame]) -> Verdict:
    """Return a run's verdict in which each failed objective's explanation also states whether the fault caused it."""
    sentences = {blame.objective: blame.sentence for blame in blames}
    if not sentences:
        return run
    return structs.replace(
        run, findings=tuple(_annotate_failure(finding, sentences.get(finding.id, "")) for finding in run.findings)
    )


def _annotate_failure(finding: Finding, sentence: str) -> Finding:
    if finding.about != "objective" or finding.verdict != "fail" or not sentence:
        return finding
    return structs.replace(finding, sentence=f"{finding.sentence}; {sentence}")


def _count_failures(objective: str, runs: Sequence[Verdict]) -> tuple[int, int]:
    """Return the number of runs in which an objective failed, and the number in which it passed or failed."""
    verdicts = [objective_verdicts(run).get(objective) for run in runs]
    return verdicts.count("fail"), verdicts.count("fail") + verdicts.count("pass")


def _attribute_failure(objective: str, faulted: tuple[int, int], control: tuple[int, int]) -> Blame:
    """Decide whether the fault or the system itself caused one objective's failures, or that this is unclear.

    ``faulted`` and ``control`` are the (failures, runs) counts with and without the fault.
    """
    (failures, runs), (control_failures, control_runs) = faulted, control
    counts = f"{failures} of {format_count(runs, 'run')} with the fault failed, {control_failures} of {control_runs} without it"
    source: FailureSource
    if (
        control_runs
        and fisher_p_value(failures, runs, control_failures=control_failures, control_runs=control_runs) <= SIGNIFICANCE_LEVEL
    ):
        source, sentence = "fault", f"the fault causes this failure: {counts}"
    elif control_failures and control_failures * runs * _MAX_RATE_RATIO >= failures * control_runs:
        source, sentence = "mesh", f"this also fails without the fault: {counts}"
    elif control_runs:
        source, sentence = (
            "open",
            f"it is unclear whether the fault causes this failure: {counts}, which may be chance{_more_runs_hint(failures)}",
        )
    else:
        source, sentence = (
            "open",
            "it is unclear whether this also fails without the fault, because no control run passed or failed",
        )
    return Blame(
        objective=objective,
        doing=source,
        failures=failures,
        runs=runs,
        control_failures=control_failures,
        control_runs=control_runs,
        sentence=sentence,
    )


def _more_runs_hint(failures: int) -> str:
    """Suggest a larger repeat plan if there are too few failures to be significant, or return an empty string."""
    return " (`repeats: {up_to: 5, fail_at: 3}` gives enough runs to find out)" if failures < _MIN_FAILURES else ""


_MAX_RATE_RATIO: Final = 2
"""The system itself is blamed if it fails at least half as often without the fault as with it."""
_MIN_FAILURES: Final = 3
"""The fewest failures that can be significant against control runs without failures."""


_WORST_FIRST: tuple[EnvironmentName, ...] = ("dirty", "unknown", "clean", "untouched")


class AnnouncedScenario(Protocol):
    """A scenario that a ``run`` command (invocation) listed in its log as planned, before running it."""

    @property
    def id(self) -> str:
        """The scenario's id."""
        ...

    @property
    def title(self) -> str:
        """The scenario's title."""
        ...

    @property
    def repeats(self) -> Repeats:
        """The scenario's rules for repetition: how often it runs, and how many failures make it fail."""
        ...

    @property
    def severity(self) -> str:
        """The severity of a failure of the scenario."""
        ...

    @property
    def owner(self) -> str:
        """The scenario's owner."""
        ...

    @property
    def sought(self) -> bool:
        """Whether the scenario's runs search for the injection time that gives the slowest recovery."""
        ...


def build_invocation_verdict(
    invocation: str,
    announced: Sequence[AnnouncedScenario],
    runs: Sequence[Verdict],
    *,
    subject: Mapping[str, str],
    controls: Sequence[Verdict] = (),
) -> InvocationVerdict:
    """Combine the verdicts of all runs into verdicts for each announced scenario and for the whole invocation.

    ``runs`` are in the order in which they ran. ``controls`` are used only to determine whether faults caused the failures.
    """
    scenarios = tuple(
        combine_runs(
            one.id,
            [run for run in runs if run.scenario == one.id],
            one.repeats,
            title=one.title,
            severity=one.severity,
            owner=one.owner,
            offset_search=one.sought,
        )
        for one in announced
    )
    scenarios += tuple(_unannounced_results(runs, {one.id for one in announced}))
    verdict, sentence = _overall_verdict(scenarios)
    scenarios = tuple(_add_blame(scenario, runs, controls) for scenario in scenarios)
    blames = {scenario.scenario: scenario.blame for scenario in scenarios}
    return InvocationVerdict(
        invocation=invocation,
        verdict=verdict,
        environment=worst_environment_state((*runs, *controls)),
        sentence=sentence,
        subject=dict(subject),
        scenarios=scenarios,
        runs=tuple(annotate_with_blame(run, blames.get(run.scenario, ())) for run in runs),
        what_if=any(run.what_if for run in runs),
        controls=tuple(controls),
    )


def _add_blame(result: Repetition, runs: Sequence[Verdict], controls: Sequence[Verdict]) -> Repetition:
    """Add to a scenario's result whether the faults caused its failures, according to control runs without faults.

    The summary sentence of a failed scenario reports that too. That of a passed scenario without faults notes that it had none.
    """
    own_runs = [run for run in runs if run.scenario == result.scenario]
    blame = attribute_failures(own_runs, [run for run in controls if run.scenario == result.scenario])
    if not blame:
        fault_free_sentence = next(
            (found.sentence for run in own_runs for found in run.findings if found.id == FAULT_FREE_ID), ""
        )
        return (
            structs.replace(result, sentence=f"{result.sentence}; {fault_free_sentence}")
            if fault_free_sentence and result.verdict == "pass"
            else result
        )
    sentences = [
        entry.sentence for entry in blame if result.verdict == "fail" and result.objectives.get(entry.objective) == "fail"
    ]
    return structs.replace(result, blame=blame, sentence="; ".join((result.sentence, *sentences[:1])))


def _unannounced_results(runs: Sequence[Verdict], announced: set[str]) -> list[Repetition]:
    """Return results for scenarios that ran although the invocation's log does not list them as planned.

    They never pass, because other runs may be missing.
    """
    out = []
    for scenario in dict.fromkeys(run.scenario for run in runs if run.scenario not in announced):
        scenario_runs = [run for run in runs if run.scenario == scenario]
        out.append(
            Repetition(
                scenario=scenario,
                title=scenario_runs[0].title,
                verdict="fail" if any(run.verdict == "fail" for run in scenario_runs) else "inconclusive",
                sentence="this run is not listed in the invocation's log",
                runs=tuple(run.run for run in scenario_runs),
            )
        )
    return out


def _overall_verdict(scenarios: Sequence[Repetition]) -> tuple[VerdictName, str]:
    """Combine the results of the scenarios into one verdict and a summary sentence."""
    failed = [scenario.scenario for scenario in scenarios if scenario.verdict == "fail"]
    other = [scenario.scenario for scenario in scenarios if scenario.verdict not in ("pass", "fail")]
    if not scenarios:
        return "inconclusive", "nothing was evaluated, because no scenario was selected"
    total = format_count(len(scenarios), "scenario")
    if failed:
        more = f", {len(other)} had no conclusive result" if other else ""
        return "fail", f"{len(failed)} of {total} failed ({format_list(failed)}){more}"
    if other:
        return "inconclusive", f"{len(other)} of {total} had no conclusive result ({format_list(other)})"
    flaky = [scenario.scenario for scenario in scenarios if scenario.flaky]
    return "pass", f"{total} passed" + (f", flaky: {format_list(flaky)}" if flaky else "")


def worst_environment_state(runs: Sequence[Verdict]) -> EnvironmentName:
    """Return the worst state in which any run left its environment, or ``untouched`` if there are no runs."""
    left = {run.environment for run in runs}
    return next((name for name in _WORST_FIRST if name in left), "untouched")
