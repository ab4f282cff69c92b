"""A made-up history that satisfies a policy: a build's passes, an old release to compare with, and the nightly run."""

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

from msgspec import structs

from meshkit_chaos.gate.policy.model import MAX_BASELINE_RUNS, Policy, Requirement
from meshkit_chaos.gate.policy.nightly import last_due_time
from meshkit_chaos.gate.policy.selection import explicit_scenarios
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.model import PastInvocation, PastObjective, PastRun, PastScenario
from meshkit_chaos.verdict.model import VerdictName

SECOND: Final = 10**9
SYNTHETIC_SUBJECT: Final = Subject(pairs={"commit": "planted-commit", "version": "planted"}, digests=("planted-digest",))
OTHER_COMMIT: Final = {"commit": "another-commit"}
OTHER_BINARIES: Final = {"planted-member": "another-digest"}


def list_passes(policy: Policy, *, now: int) -> list[PastScenario]:
    """Return the build's pass of each scenario, which satisfies all the requirements that name it."""
    at = now - min(3600 * SECOND, *(requirement.fresh.ns // 2 for requirement in policy.requirements))
    naming: dict[str, list[Requirement]] = {}
    for requirement in policy.requirements:
        for name in _invent_ids(requirement):
            naming.setdefault(name, []).append(requirement)
    return [_make_pass(name, requirements, policy, at=at) for name, requirements in naming.items()]


def _invent_ids(requirement: Requirement) -> tuple[str, ...]:
    """Return the ids that a requirement names, and enough others that match it to reach its minimum count."""
    named = explicit_scenarios(requirement)
    pattern = next((pattern for pattern in requirement.scenarios if pattern not in named), "*")
    numbers = range(requirement.at_least - len(named))
    return *named, *(name_matching_glob(pattern, f"{requirement.id}-{number}") for number in numbers)


def name_matching_glob(pattern: str, word: str) -> str:
    """Return a name that matches a glob, with ``word`` in place of the first ``*``."""
    text = re.sub(r"\[!?(.)[^\]]*\]", r"\1", pattern).replace("?", "x")
    return text.replace("*", word, 1).replace("*", "")


def _make_pass(name: str, requirements: Sequence[Requirement], policy: Policy, *, at: int) -> PastScenario:
    result = PastScenario(
        invocation="planted-current",
        scenario=name,
        title=name,
        verdict="pass",
        sentence="self-test: it passed",
        at=at,
        subject=SYNTHETIC_SUBJECT.pairs,
        environment="clean",
        environment_class=name_matching_glob(requirements[0].environment_class, "planted") or "planted",
        severity=requirements[-1].severity or "critical",
        modules=(*(module for each in requirements for module in each.modules), *policy.exercised_within),
        tags=tuple(tag for each in requirements for tag in each.tags),
        objectives={objective: "pass" for each in requirements for objective in each.objectives or ["planted-objective"]},
    )
    return _with_passing_runs(result, max(requirement.runs for requirement in requirements))


def _with_passing_runs(result: PastScenario, count: int) -> PastScenario:
    """Give a result runs whose objectives take just over a second."""
    times = (SECOND + (number * 37 % 97) * 10**6 for number in range(count))
    runs = (
        PastRun(
            run=f"{result.invocation}-{number}",
            number=number,
            verdict="pass",
            outcome="completed",
            environment="clean",
            started=0,
            ended=0,
            environment_class=result.environment_class,
            plan_digest="planted",
            journal_digest="planted",
            seed=number,
            tool="planted",
            binaries={"planted-member": "planted-digest"},
            objectives=tuple(
                PastObjective(name=name, verdict="pass", sentence="planted", lo=took, hi=took, limit=100 * SECOND)
                for name in result.objectives
            ),
        )
        for number, took in enumerate(times)
    )
    return structs.replace(result, runs=tuple(runs))


def list_baseline(policy: Policy, passes: Iterable[PastScenario], *, now: int) -> list[PastScenario]:
    """Return the results of an earlier release with many runs, if the policy compares releases."""
    if policy.regression is None:
        return []
    rules = policy.regression.baseline
    at = min(rules.until or now, now - rules.lag.ns) - SECOND
    subject = ({rules.releases_by: "planted-old"} if rules.releases_by else {}) | rules.subject | OTHER_COMMIT
    old = (structs.replace(result, invocation="planted-old", at=at, subject=subject) for result in passes)
    return [with_runs(_with_passing_runs(result, MAX_BASELINE_RUNS), binaries=OTHER_BINARIES) for result in old]


def list_nightly_invocations(policy: Policy, *, now: int) -> Iterator[PastInvocation]:
    """Yield the invocations that the policy's schedule expects."""
    if (nightly := policy.nightly) and (at := last_due_time(nightly, now=now)):
        for labels in ({}, *({"cluster": name} for name in nightly.clusters)):
            yield make_invocation(f"planted-nightly-{labels}", at, nightly.subject | labels)


def make_invocation(name: str, at: int, subject: dict[str, str]) -> PastInvocation:
    texts = dict.fromkeys(("sentence", "tool", "file_digest"), "planted")
    return PastInvocation(invocation=name, at=at, subject=subject, verdict="pass", environment="clean", announced=(), **texts)


def in_cluster(result: PastScenario, cluster: str) -> PastScenario:
    return structs.replace(result, invocation=f"planted-in-{cluster}", subject=result.subject | {"cluster": cluster})


def with_runs(result: PastScenario, **changes: Any) -> PastScenario:
    return structs.replace(result, runs=tuple(structs.replace(run, **changes) for run in result.runs))


def with_objectives(result: PastScenario, **changes: Any) -> PastScenario:
    runs = (
        structs.replace(run, objectives=tuple(structs.replace(objective, **changes) for objective in run.objectives))
        for run in result.runs
    )
    return structs.replace(result, runs=tuple(runs))


def with_verdict(result: PastScenario, verdict: VerdictName) -> PastScenario:
    """Return the result with this verdict on itself, its runs and its objectives, and without measured times."""
    result = with_objectives(with_runs(result, verdict=verdict), verdict=verdict, lo=None, hi=None)
    return structs.replace(result, verdict=verdict, objectives=dict.fromkeys(result.objectives, verdict))
