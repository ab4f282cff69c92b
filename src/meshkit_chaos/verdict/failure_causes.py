"""Failures that belong to no objective, such as a crash or a failed verification after the rollback.

Each has an id that stays the same from run to run, and stands beside the objectives wherever a result is stored or decided.
Overrides and known failures can therefore name it. The id contains a dot, which no objective's id does.
"""

from typing import Final

from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.verdict.model import Finding, Verdict, VerdictName, worst_verdict

CRASH_PREFIX: Final = "member-died-"
FAILED_START_PREFIX: Final = "start-failed-"
VERIFY_PREFIX: Final = "verify-"
"""The prefixes of the findings' ids, which end with the name of a member, an indicator or a workload."""

CRASHED: Final = "member.crashed"
FAILED_START: Final = "member.failed-start"
_LOST_WRITES: Final = "upgrade.lost-writes"
_ROLLBACK: Final = "rollback."


def is_cause(name: str) -> bool:
    """Return whether a name among a result's objectives is the id of a cause."""
    return "." in name


def possible_causes(scenario: Scenario) -> tuple[str, ...]:
    """Return the ids of the causes by which a run of a scenario can fail."""
    verified = (*scenario.verified_indicators, *scenario.verified_workloads)
    return (CRASHED, FAILED_START, _LOST_WRITES, *(_ROLLBACK + name for name in verified))


def cause_of(finding: Finding) -> str:
    """Return the id of the cause that a finding proves, or an empty string."""
    if finding.verdict != "fail" or finding.about == "objective" or finding.informational:
        return ""
    if finding.id.startswith(VERIFY_PREFIX):
        return _ROLLBACK + finding.id.removeprefix(VERIFY_PREFIX)
    if finding.id.startswith(CRASH_PREFIX):
        return CRASHED
    return FAILED_START if finding.id.startswith(FAILED_START_PREFIX) else _LOST_WRITES


def checked_causes(run: Verdict) -> tuple[str, ...]:
    """Return the ids of the causes that a run looked for in any environment."""
    verified = (
        finding.id for finding in run.findings if finding.about == "environment" and finding.id.startswith(VERIFY_PREFIX)
    )
    return (CRASHED, FAILED_START, *(_ROLLBACK + name.removeprefix(VERIFY_PREFIX) for name in verified))


def find_failure_causes(run: Verdict) -> dict[str, Finding]:
    """Return the first finding of each cause by which a run failed. An invalid run has none."""
    causes: dict[str, Finding] = {}
    for finding in run.findings if run.verdict == "fail" else ():
        if cause := cause_of(finding):
            causes.setdefault(cause, finding)
    return causes


def open_checks(run: Verdict) -> list[Finding]:
    """Return the findings on assumptions, outcome and environment that neither passed nor failed."""
    checks = (finding for finding in run.findings if finding.about != "objective" and not finding.informational)
    return [finding for finding in checks if finding.verdict not in ("pass", "fail")]


def best_possible_verdict(run: Verdict) -> VerdictName:
    """Return the best verdict that an objective can have in a run, given the run's open checks."""
    return worst_verdict(["pass", *(finding.verdict for finding in open_checks(run))])
