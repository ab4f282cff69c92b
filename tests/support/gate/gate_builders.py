"""Builders of in-memory results, histories, policies and overrides for the gate tests."""

from typing import Any

from meshkit_chaos.gate.decision.voids import find_voided
from meshkit_chaos.gate.evaluation import evaluate_gate
from meshkit_chaos.gate.evidence.records import Records
from meshkit_chaos.gate.evidence.sources import Sources
from meshkit_chaos.gate.model import Decision
from meshkit_chaos.gate.overrides.model import Overrides, Void
from meshkit_chaos.gate.policy.loader import load_overrides, load_policy
from meshkit_chaos.gate.policy.model import Policy
from meshkit_chaos.gate.policy.required import DefinedScenario, RequiredTests
from meshkit_chaos.gate.policy.schema import parse_instant_ns
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.history.model import HistoryReader, PastInvocation, PastObjective, PastRun, PastScenario
from meshkit_chaos.verdict.model import EnvironmentName, OutcomeName, VerdictName

NOW = parse_instant_ns("2026-11-25T08:00:00Z")
HOUR = 3600 * 10**9
SECOND = 10**9
SUBJECT = Subject(pairs={"version": "1.4.2", "commit": "c0ffee"}, digests=("aaa",))
COMMIT_POLICY = b"""version: 1
match: commit
requirements:
  - {id: leadership, scenarios: [leader-killed]}
"""


def make_policy(text: str | bytes = COMMIT_POLICY) -> Policy:
    """Load a policy, and assert that it is valid."""
    loaded = load_policy(text.encode() if isinstance(text, str) else text, path="chaos-gate.yaml")
    assert loaded.value is not None, loaded.problems
    return loaded.value


def make_overrides(text: str, *, commit: str = "9999999", protected: bool = True) -> Overrides:
    """Parse overrides as if read from a protected branch. Lint is skipped, because the gate must reject bad ones by itself."""
    from msgspec import structs  # noqa: PLC0415  # used only here

    loaded = load_overrides(text.encode(), path="chaos-overrides.yaml", lints=False)
    value = loaded.value
    assert value is not None, loaded.problems
    return structs.replace(value, source="chaos-overrides.yaml", commit=commit, protected=protected)


def make_voids(*runs: str, approver: str = "bo", **origin: Any) -> Overrides:
    """Build an overrides file from a protected branch that voids these ids."""
    voids = tuple(Void(run=run, reason="spoiled", author="ann", approver=approver) for run in runs)
    return Overrides(voids=voids, **{"protected": True} | origin)


def make_run(verdict: VerdictName, number: int = 1, **changes: Any) -> PastRun:
    """Build a run with one timed objective, which takes about 1 s if it passes and 8 s if it fails."""
    times: dict[VerdictName, tuple[int | None, int | None]] = {
        "pass": (SECOND, SECOND + 200_000_000),
        "fail": (7_800_000_000, 8 * SECOND),
    }
    lo, hi = changes.pop("time", times.get(verdict, (None, None)))
    outcomes: dict[VerdictName, OutcomeName] = {"inconclusive": "crashed", "not-run": "not-run"}
    environment: EnvironmentName = changes.pop("environment", "clean")
    objective = PastObjective(
        name="converge-one-leader",
        verdict=changes.pop("objective", verdict),
        sentence=f"one-leader took {hi} ns" if hi else "not measured",
        lo=lo,
        hi=hi,
        limit=5 * SECOND,
        resolution=200_000_000,
    )
    return PastRun(
        run=f"{changes.pop('prefix', 'R')}{number}",
        number=number,
        verdict=verdict,
        outcome=changes.pop("outcome", outcomes.get(verdict, "completed")),
        environment=environment,
        started=0,
        ended=0,
        environment_class=changes.pop("environment_class", "lab-1"),
        plan_digest="p",
        journal_digest="j",
        seed=1,
        tool="0",
        binaries=changes.pop("binaries", {"node-1": "aaa"}),
        objectives=(objective,),
        **changes,
    )


def make_result(
    verdict: VerdictName,
    *,
    hours: float = 2,
    commit: str = "c0ffee",
    scenario: str = "leader-killed",
    runs: tuple[PastRun, ...] | None = None,
    **changes: Any,
) -> PastScenario:
    """Build the result of one scenario in an invocation that ran ``hours`` hours ago."""
    at = NOW - int(hours * HOUR)
    held = (make_run(verdict),) if runs is None else runs
    return PastScenario(
        invocation=changes.pop("invocation", f"I{at}"),
        scenario=scenario,
        title=f"About {scenario}",
        verdict=verdict,
        sentence=f"the run is {verdict}",
        at=at,
        subject=changes.pop("subject", {"commit": commit, "branch": "main", "version": "1.4.2"}),
        environment=changes.pop("environment", "clean"),
        environment_class=changes.pop("environment_class", "lab-1"),
        objectives=changes.pop("objectives", {"converge-one-leader": verdict} if held else {}),
        runs=held,
        **changes,
    )


def make_invocation(results: list[PastScenario], *more: str) -> PastInvocation:
    """Build the invocation that ``results`` belong to. ``more`` lists scenarios that it announced but has no result for."""
    first = results[0]
    return PastInvocation(
        invocation=first.invocation,
        at=first.at,
        subject=first.subject,
        verdict=first.verdict,
        environment="clean",
        sentence="",
        tool="0",
        file_digest="f",
        announced=(*(one.scenario for one in results), *more),
    )


def make_history(*results: PastScenario) -> MemoryHistory:
    """Build an in-memory history from results, grouped by their invocation ids."""
    grouped: dict[str, list[PastScenario]] = {}
    for one in results:
        grouped.setdefault(one.invocation, []).append(one)
    return MemoryHistory([make_invocation(ones) for ones in grouped.values()], results)


def make_decision(
    reader: HistoryReader,
    about: Policy | None = None,
    file: Overrides | None = None,
    subject: Subject | None = None,
    *,
    records: Records | None = None,
    defined: tuple[DefinedScenario, ...] = (),
) -> Decision:
    """Evaluate the gate at ``NOW``, by default with the commit policy and what it matches of ``SUBJECT``.

    ``defined`` stands in for git.
    """
    ref, policy = "main" if defined else None, about or make_policy()
    subject = subject or (SUBJECT if policy.match == "digest" else Subject(pairs=SUBJECT.pairs))
    file = file or Overrides()
    sources = Sources(reader, policy, subject, now=NOW, records=records or Records(), policy_ref=ref, voided=find_voided(file))
    sources.required = RequiredTests(defined=defined)
    return evaluate_gate(sources, file)
