"""A synthetic history that satisfies a policy, into which the self-test plants bad evidence.

It contains a build, passing results for each requirement, an old release to compare with, and the scheduled nightly run. None
of its values were measured.
"""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from typing import Final

from msgspec import structs

from meshkit_chaos.gate.policy.model import Policy, Requirement
from meshkit_chaos.gate.policy.nightly import last_due_time
from meshkit_chaos.gate.policy.selection import explicit_scenarios
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.history.model import PastInvocation, PastObjective, PastRun, PastScenario
from meshkit_chaos.verdict.model import VerdictName

SECOND: Final = 10**9
SYNTHETIC_SUBJECT: Final = Subject(pairs={"commit": "planted-commit", "version": "planted"}, digests=("planted-digest",))
SYNTHETIC_OBJECTIVE: Final = "planted-objective"
_OLD_RUNS: Final = 60


@dataclass(frozen=True, slots=True, kw_only=True)
class SyntheticHistory:
    """A made-up history for the gate's self-test.

    ``invocation`` and ``current``: the build's one invocation and its results. ``before``: all other invocations with their
    results. ``pruned``: the remaining summaries of pruned failures.
    """

    invocation: PastInvocation
    current: tuple[PastScenario, ...]
    before: tuple[tuple[PastInvocation, tuple[PastScenario, ...]], ...]
    pruned: tuple[PastScenario, ...] = ()

    def history(self) -> MemoryHistory:
        """Return an in-memory history reader with this content."""
        history = MemoryHistory(pruned=self.pruned)
        for invocation, results in (*self.before, (self.invocation, self.current)):
            history.add(invocation, results)
        return history

    def with_clusters(self, clusters: Iterable[str]) -> SyntheticHistory:
        """Return the history with a copy of the build's results from each of these clusters."""
        copies = []
        for cluster in clusters:
            own = {"invocation": f"planted-in-{cluster}", "subject": {**self.invocation.subject, "cluster": cluster}}
            copies.append((structs.replace(self.invocation, **own), tuple(structs.replace(one, **own) for one in self.current)))
        return replace(self, before=(*self.before, *copies))


def build_passing_history(policy: Policy, *, now: int) -> SyntheticHistory:
    """Build a synthetic history that meets every requirement of a policy, as far as that is possible."""
    at = now - min(3600 * SECOND, *(one.fresh.ns // 2 for one in policy.requirements))
    current = tuple(_passing_results(policy, at=at))
    old = tuple(_baseline_releases(policy, current, now=now))
    return SyntheticHistory(
        invocation=_make_invocation("planted-current", at, subject=SYNTHETIC_SUBJECT.pairs, results=current),
        current=current,
        before=(*((one, ()) for one in _nightly_invocations(policy, now)), *old),
    )


def _nightly_invocations(policy: Policy, now: int) -> Iterator[PastInvocation]:
    """Yield the synthetic nightly invocations that the policy's schedule expects."""
    at = last_due_time(policy.nightly, now=now) if policy.nightly else None
    if policy.nightly is not None and at is not None:
        yield _make_invocation("planted-nightly", at, subject=policy.nightly.subject)
        for name in policy.nightly.clusters:
            yield _make_invocation(f"planted-nightly-{name}", at, subject=policy.nightly.subject | {"cluster": name})


def _make_invocation(name: str, at: int, *, subject: dict[str, str], results: tuple[PastScenario, ...] = ()) -> PastInvocation:
    """Build a made-up passing invocation for the gate's self-test, which lists the scenarios of ``results`` as planned."""
    return PastInvocation(
        invocation=name,
        at=at,
        subject=subject,
        verdict="pass",
        environment="clean",
        sentence="planted",
        tool="planted",
        file_digest="planted",
        announced=tuple(one.scenario for one in results),
    )


def _passing_results(policy: Policy, *, at: int) -> Iterator[PastScenario]:
    """Yield one made-up passing result for each scenario that a gate policy's requirements select, for its self-test.

    A scenario that several requirements select gets one result that satisfies all of them.
    """
    made: dict[str, PastScenario] = {}
    for requirement in policy.requirements:
        for name in _scenario_ids_for(requirement):
            objectives = requirement.objectives or (SYNTHETIC_OBJECTIVE,)
            result = _passing_result(name, requirement, policy, at=at, objectives=objectives)
            earlier = made.get(name)
            if earlier is not None:
                every = tuple(dict.fromkeys((*earlier.objectives, *objectives)))
                run_count = max(len(earlier.runs), len(result.runs))
                result = structs.replace(
                    _passing_result(name, requirement, policy, at=at, objectives=every, runs=run_count),
                    environment_class=earlier.environment_class,
                    tags=tuple({*earlier.tags, *result.tags}),
                )
            made[name] = result
    yield from made.values()


def _scenario_ids_for(requirement: Requirement) -> tuple[str, ...]:
    """Return scenario ids that satisfy a gate requirement, for the self-test.

    They are the ids that it names, and enough invented matching ids to reach its minimum count.
    """
    wanted = dict.fromkeys(explicit_scenarios(requirement))
    globs = [pattern for pattern in requirement.scenarios if pattern not in wanted] or ["*"]
    missing = max(requirement.at_least - len(wanted), 0 if wanted else 1)
    made = (name_matching_glob(globs[0], f"{requirement.id}-{number}") for number in range(missing))
    return tuple(dict.fromkeys((*wanted, *made)))


def name_matching_glob(pattern: str, word: str) -> str:
    """Return a name that matches a glob, with ``word`` in place of the first ``*``."""
    text = re.sub(r"\[!?(.)[^\]]*\]", r"\1", pattern).replace("?", "x")
    return text.replace("*", word, 1).replace("*", "")


def _passing_result(
    name: str,
    requirement: Requirement,
    policy: Policy,
    *,
    at: int,
    objectives: tuple[str, ...],
    runs: int | None = None,
) -> PastScenario:
    """Build a synthetic result of one scenario that satisfies the requirement."""
    environment_class = name_matching_glob(requirement.environment_class, "planted") or "planted"
    count = runs or requirement.runs
    return PastScenario(
        invocation="planted-current",
        scenario=name,
        title=name,
        verdict="pass",
        sentence="self-test: it passed",
        at=at,
        subject=SYNTHETIC_SUBJECT.pairs,
        environment="clean",
        environment_class=environment_class,
        severity=requirement.severity or "critical",
        modules=tuple(dict.fromkeys((*requirement.modules, *policy.exercised_within))),
        tags=requirement.tags,
        objectives=dict.fromkeys(objectives, "pass"),
        runs=tuple(make_passing_run(number, objectives, environment_class=environment_class) for number in range(count)),
    )


def make_passing_run(number: int, objectives: tuple[str, ...], *, environment_class: str, name: str = "new") -> PastRun:
    """Build a synthetic passing run whose objectives take just over a second, varied by ``number``."""
    took = SECOND + (number * 37 % 97) * 10**6
    return PastRun(
        run=f"planted-{name}-{number}",
        number=number,
        verdict="pass",
        outcome="completed",
        environment="clean",
        started=0,
        ended=0,
        environment_class=environment_class,
        plan_digest="planted",
        journal_digest="planted",
        seed=number,
        tool="planted",
        binaries={"planted-member": "planted-digest" if name == "new" else "another-digest"},
        objectives=tuple(
            PastObjective(name=one, verdict="pass", sentence="planted", lo=took, hi=took, limit=100 * SECOND)
            for one in objectives
        ),
    )


def _baseline_releases(
    policy: Policy, current: tuple[PastScenario, ...], *, now: int
) -> Iterator[tuple[PastInvocation, tuple[PastScenario, ...]]]:
    """Yield one synthetic earlier release with many runs, if the policy has a regression check."""
    if policy.regression is None:
        return
    rules = policy.regression.baseline
    before = min(rules.until if rules.until is not None else now, now - rules.lag.ns)
    subject = {**dict.fromkeys([rules.releases_by] if rules.releases_by else [], "planted-old"), **rules.subject}
    subject["commit"] = "another-commit"
    results = tuple(
        structs.replace(
            one,
            invocation="planted-old",
            at=before - SECOND,
            subject=subject,
            runs=tuple(
                make_passing_run(number, tuple(one.objectives), environment_class=one.environment_class, name="old")
                for number in range(_OLD_RUNS)
            ),
        )
        for one in current
    )
    yield _make_invocation("planted-old", before - SECOND, subject=subject, results=results), results


def with_verdict(result: PastScenario, verdict: VerdictName) -> PastScenario:
    """Return the result with this verdict on itself, its runs and its objectives, and without measured times."""
    runs = tuple(
        structs.replace(
            run,
            verdict=verdict,
            objectives=tuple(structs.replace(found, verdict=verdict, lo=None, hi=None) for found in run.objectives),
        )
        for run in result.runs
    )
    return structs.replace(result, verdict=verdict, objectives=dict.fromkeys(result.objectives, verdict), runs=runs)
