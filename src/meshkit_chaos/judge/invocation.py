"""Combines the verdicts of an invocation's runs into one verdict.

Any failure gives ``fail``. Otherwise, any other non-pass, or having nothing to evaluate, gives ``inconclusive``. An announced
scenario without a result is reported as missing, and an unannounced run cannot make up for it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Protocol

from msgspec import structs

from meshkit_chaos.judge.alone import LEFT_ALONE
from meshkit_chaos.judge.blaming import blamed, told
from meshkit_chaos.judge.phrases import counted, listed
from meshkit_chaos.judge.repeats import join
from meshkit_chaos.judge.verdict import EnvironmentName, InvocationVerdict, Repetition, Verdict, VerdictName
from meshkit_chaos.scenario.model import Repeats

_WORST_FIRST: tuple[EnvironmentName, ...] = ("dirty", "unknown", "clean", "untouched")


class Announced(Protocol):
    """A scenario that an invocation announced in its log before running it."""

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
        """The scenario's repeat plan."""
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
        """Whether the invocation searches for the scenario's worst injection offset."""
        ...


def invocation_verdict(
    invocation: str,
    announced: Sequence[Announced],
    runs: Sequence[Verdict],
    *,
    subject: Mapping[str, str],
    controls: Sequence[Verdict] = (),
) -> InvocationVerdict:
    """Combine the verdicts of all runs into verdicts for each announced scenario and for the whole invocation.

    ``runs`` are in the order in which they ran. ``controls`` are used only to determine whether faults caused the failures.
    """
    scenarios = tuple(
        join(
            one.id,
            [run for run in runs if run.scenario == one.id],
            one.repeats,
            title=one.title,
            severity=one.severity,
            owner=one.owner,
            sought=one.sought,
        )
        for one in announced
    )
    scenarios += tuple(_stray(runs, {one.id for one in announced}))
    verdict, sentence = _verdict(scenarios)
    scenarios = tuple(_blamed(one, runs, controls) for one in scenarios)
    blames = {one.scenario: one.blame for one in scenarios}
    return InvocationVerdict(
        invocation=invocation,
        verdict=verdict,
        environment=worst_environment((*runs, *controls)),
        sentence=sentence,
        subject=dict(subject),
        scenarios=scenarios,
        runs=tuple(told(run, blames.get(run.scenario, ())) for run in runs),
        what_if=any(run.what_if for run in runs),
        controls=tuple(controls),
    )


def _blamed(one: Repetition, runs: Sequence[Verdict], controls: Sequence[Verdict]) -> Repetition:
    """Add to a scenario's result whether the faults caused its failures, according to the control runs.

    The sentence of a failed scenario reports that too. The sentence of a passed scenario without faults notes that it had none.
    """
    mine = [run for run in runs if run.scenario == one.scenario]
    blame = blamed(mine, [run for run in controls if run.scenario == one.scenario])
    if not blame:
        alone = next((found.sentence for run in mine for found in run.findings if found.id == LEFT_ALONE), "")
        return structs.replace(one, sentence=f"{one.sentence}; {alone}") if alone and one.verdict == "pass" else one
    counting = [said.sentence for said in blame if one.verdict == "fail" and one.objectives.get(said.objective) == "fail"]
    return structs.replace(one, blame=blame, sentence="; ".join((one.sentence, *counting[:1])))


def _stray(runs: Sequence[Verdict], announced: set[str]) -> list[Repetition]:
    """Return results for scenarios that ran unannounced. They never pass, because other runs may be missing."""
    out = []
    for scenario in dict.fromkeys(run.scenario for run in runs if run.scenario not in announced):
        of_it = [run for run in runs if run.scenario == scenario]
        out.append(
            Repetition(
                scenario=scenario,
                title=of_it[0].title,
                verdict="fail" if any(run.verdict == "fail" for run in of_it) else "inconclusive",
                sentence="this run is not listed in the invocation's log",
                runs=tuple(run.run for run in of_it),
            )
        )
    return out


def _verdict(scenarios: Sequence[Repetition]) -> tuple[VerdictName, str]:
    """Combine the results of the scenarios into one verdict and a summary sentence."""
    failed = [one.scenario for one in scenarios if one.verdict == "fail"]
    other = [one.scenario for one in scenarios if one.verdict not in ("pass", "fail")]
    if not scenarios:
        return "inconclusive", "nothing was evaluated, because no scenario was selected"
    total = counted(len(scenarios), "scenario")
    if failed:
        more = f", {len(other)} had no conclusive result" if other else ""
        return "fail", f"{len(failed)} of {total} failed ({listed(failed)}){more}"
    if other:
        return "inconclusive", f"{len(other)} of {total} had no conclusive result ({listed(other)})"
    flaky = [one.scenario for one in scenarios if one.flaky]
    return "pass", f"{total} passed" + (f", flaky: {listed(flaky)}" if flaky else "")


def worst_environment(runs: Sequence[Verdict]) -> EnvironmentName:
    """Return the worst state in which any run left its environment, or ``untouched`` if there are no runs."""
    left = {run.environment for run in runs}
    return next((name for name in _WORST_FIRST if name in left), "untouched")
