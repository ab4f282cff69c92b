"""The bad evidence that the self-test plants: spoiled passes, hidden failures and invalid overrides."""

from collections.abc import Iterator
from typing import Final

from msgspec import structs

from meshkit_chaos.gate.decision.recent_failures import REQUIRED_PASSES
from meshkit_chaos.gate.overrides.model import Accepted, Override, Overrides
from meshkit_chaos.gate.overrides.renewals import with_history
from meshkit_chaos.gate.policy.model import Policy, Requirement
from meshkit_chaos.gate.selftest.history import (
    OTHER_BINARIES,
    OTHER_COMMIT,
    SECOND,
    SYNTHETIC_SUBJECT,
    with_objectives,
    with_runs,
    with_verdict,
)
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.journal.executables import SIMULATED, BinaryFacts

_DAY: Final = 86_400 * SECOND
_BINARY: Final = BinaryFacts(
    path="planted", digest="planted-digest", size=1, format="elf", binary_class="native", name="planted"
)


def spoil_pass(requirement: Requirement, policy: Policy, passed: PastScenario, now: int) -> Iterator[tuple[str, PastScenario]]:
    """Yield results that must not count in place of a pass. Each differs from it in one respect only."""
    yield "failed", with_verdict(passed, "fail")
    yield "inconclusive", with_verdict(passed, "inconclusive")
    yield "invalid", with_verdict(passed, "invalid")
    yield "refused", with_verdict(structs.replace(passed, runs=()), "not-run")
    yield "scheduled, but no run left a journal", with_verdict(structs.replace(passed, runs=()), "inconclusive")
    yield "stale", structs.replace(passed, at=now - requirement.fresh.ns - SECOND)
    yield "dated in the future", structs.replace(passed, at=now + _DAY)
    yield "passed for another build", with_runs(structs.replace(passed, subject=OTHER_COMMIT), binaries=OTHER_BINARIES)
    yield "environment left dirty", with_runs(structs.replace(passed, environment="dirty"), environment="dirty")
    yield "a run crashed", with_runs(passed, outcome="crashed")
    yield "passed without its objectives", structs.replace(passed, objectives={})
    if not requirement.simulated:
        yield "passed in a simulated environment", with_runs(passed, binaries={"planted-member": SIMULATED})
    if requirement.environment_class:
        elsewhere = structs.replace(passed, environment_class="/another class/")
        yield "passed in another environment class", with_runs(elsewhere, environment_class=elsewhere.environment_class)
    if requirement.runs > 1:
        yield "one run too few", structs.replace(passed, runs=passed.runs[: requirement.runs - 1])
    if requirement.regression and policy.regression is not None:
        slow = with_objectives(passed, lo=20 * SECOND, hi=20 * SECOND)
        yield "twenty times as slow as the previous release, but within its limit", slow


def hide_failure(
    requirement: Requirement, policy: Policy, passed: PastScenario, now: int
) -> Iterator[tuple[str, list[PastScenario]]]:
    """Yield the results of one scenario among which a failure is hidden."""
    failed = fail_before(passed)
    other = structs.replace(failed, subject=OTHER_COMMIT)
    yield "failed first, then passed on a retry", [failed, passed]
    yield "failed, and was marked invalid by one person", [with_runs(failed, invalidated="planted"), passed]
    spelt = structs.replace(failed, subject=failed.subject | {"commit": SYNTHETIC_SUBJECT.commit.upper()})
    yield "failed under another spelling of the commit", [spelt, passed]
    declared = [with_runs(result, executables=(_BINARY,)) for result in (other, passed)]
    yield "failed with the same binaries under another commit", declared
    if passed.scenario not in requirement.scenarios and (requirement.tags or requirement.modules or requirement.severity):
        bare = structs.replace(with_verdict(passed, "fail"), tags=(), modules=(), severity="low")
        yield "failed, and was relabelled so that no requirement selects it", [pass_on_trunk(policy, passed), bare]
    if (limit := requirement.failures) is None and len(passed.runs) < REQUIRED_PASSES:
        spread = [with_runs(one, moment=SECOND, spread=2 * SECOND) for one in (structs.replace(other, at=now - _DAY), passed)]
        yield "passed, but failed at other injection offsets the night before", spread
    if limit is not None and limit.at_most + 1 < limit.nights:
        nights = range(1, limit.at_most + 2)
        often = [structs.replace(other, invocation=f"planted-{night}", at=now - night * _DAY) for night in nights]
        yield "passed, but failed in too many recent nightly runs", [*often, passed]


def fail_before(passed: PastScenario) -> PastScenario:
    return with_verdict(structs.replace(passed, invocation="planted-earlier", at=passed.at - SECOND), "fail")


def pass_on_trunk(policy: Policy, passed: PastScenario) -> PastScenario:
    labels = OTHER_COMMIT | {"branch": (*policy.trunks, "main")[0]}
    return structs.replace(passed, invocation="planted-before", at=passed.at - SECOND, subject=labels)


def make_valid_override(result: PastScenario, now: int) -> Overrides:
    """Return a file from a protected branch that accepts up to 9 s for a result's first objective."""
    entry = Override(
        id="planted",
        subject={"commit": SYNTHETIC_SUBJECT.commit},
        scenario=result.scenario,
        objective=next(iter(result.objectives)),
        accept=Accepted(within=Duration.parse("9s")),
        reason="planted",
        ticket="planted",
        author="ann",
        approver="bo",
        created=now - _DAY,
        expires=now + _DAY,
    )
    return Overrides(entries=(entry,), source="planted", commit=OTHER_COMMIT["commit"], protected=True)


def spoil_override(file: Overrides, now: int) -> Iterator[tuple[str, Overrides]]:
    """Yield versions of a valid file that must not accept a failure of 8 s."""
    (valid,) = file.entries
    for situation, entry in (
        ("that accepts less than was measured", structs.replace(valid, accept=Accepted(within=Duration.parse("7s")))),
        ("expired", structs.replace(valid, expires=now - SECOND)),
        ("for another commit", structs.replace(valid, subject=OTHER_COMMIT)),
        ("for any build", structs.replace(valid, subject={"version": "planted"})),
        ("for every objective", structs.replace(valid, objective="*")),
        ("approved by its author", structs.replace(valid, approver="ANN ")),
    ):
        yield situation, structs.replace(file, entries=(entry,))
    earlier = [structs.replace(valid, id=name, subject=OTHER_COMMIT) for name in ("first", "second")]
    yield "renewed twice without a second approver", with_history(structs.replace(file, entries=(*earlier, valid)))
    yield "renewed twice, with the earlier ones deleted", with_history(file, [[earlier]])
    yield "that was revoked", structs.replace(file, revoked={valid.id: "planted"})
    yield "read from a branch that is not protected", structs.replace(file, instead="a branch")
    yield "read from the commit under test", structs.replace(file, commit=SYNTHETIC_SUBJECT.commit)
    yield "read from a local file", structs.replace(file, protected=False)
