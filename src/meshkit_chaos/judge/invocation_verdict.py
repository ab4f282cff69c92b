"""Combines the verdicts of an invocation's runs into one verdict.

Any failure gives ``fail``. Otherwise, any other non-pass, or having nothing to evaluate, gives ``inconclusive``. An announced
scenario without a result is reported as missing, and an unannounced run cannot make up for it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Protocol

from msgspec import structs

from meshkit_chaos.judge.control_run_failure_attribution import annotate_with_blame, attribute_failures
from meshkit_chaos.judge.fault_free_runs import FAULT_FREE_ID
from meshkit_chaos.judge.repeated_run_verdicts import combine_runs
from meshkit_chaos.judge.verdict_and_finding_types import EnvironmentName, InvocationVerdict, Repetition, Verdict, VerdictName
from meshkit_chaos.scenario.model import Repeats
from meshkit_chaos.text_formatting import format_count, format_list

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
