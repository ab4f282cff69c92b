"""Decides after each run of a scenario whether to retry it, to start the next of its ``repeats``, or to stop."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final, Literal

from msgspec import structs

from meshkit_chaos.judge.repeated_run_verdicts import decide_scenario, offsets_to_clear
from meshkit_chaos.judge.run_validity_checks import STEADY_STATE_ID
from meshkit_chaos.judge.verdict_and_finding_types import Verdict, worst_verdict
from meshkit_chaos.scenario.model import Repeats

DEFAULT_RETRIES: Final = 2


def choose_next_run(repeats: Repeats, runs: Sequence[Verdict], *, retries: int) -> Literal["retry", "repeat", "stop"]:
    """Return what follows a scenario's runs so far. A retry has the seed, and so the injection offset, of the last run.

    ``retries`` limits how many undecided runs are replaced. The passes that clear an excused miss do not count towards it.
    """
    if decide_scenario(repeats, runs)[0].state == "decided":
        return "stop"
    last, undecided = runs[-1], sum(run.verdict not in ("pass", "fail") for run in runs)
    if last.verdict in ("pass", "fail"):
        should_retry = retries > 0 and (last.moment or 0) in offsets_to_clear(runs)
    else:
        should_retry = undecided <= retries and may_be_retried(last)
    if should_retry and last.environment != "dirty":
        return "retry"
    has_repeats_left = len({run.seed for run in runs}) < repeats.up_to
    return "repeat" if has_repeats_left and undecided < retries + repeats.fail_at else "stop"


def without_objectives(run: Verdict, names: Collection[str]) -> Verdict:
    """Return a run's verdict as it would be without these objectives, such as the gate policy's known failures."""
    findings = tuple(finding for finding in run.findings if finding.about != "objective" or finding.id not in names)
    if len(findings) == len(run.findings):
        return run
    verdict = worst_verdict(finding.verdict for finding in findings if not finding.informational)
    return structs.replace(run, findings=findings, verdict=verdict)


def may_be_retried(run: Verdict) -> bool:
    """Return whether a run is undecided only because it lacks evidence, or because its miss was excused.

    Anything else that a run saw, such as a time next to its limit or a member's exit, must not be replaced by a luckier run.
    """
    problems = [finding for finding in run.findings if finding.verdict != "pass" and not finding.informational]
    if run.outcome == "aborted" and all(finding.verdict != "fail" for finding in problems):
        # A busy machine can itself end a run, by spoiling the baseline or by slowing a member's start.
        unsteady = any(finding.id.startswith(STEADY_STATE_ID) and finding.verdict == "invalid" for finding in problems)
        return bool(run.busy) and (unsteady or any(finding.excused for finding in problems if finding.about == "outcome"))
    return all(finding.excused or finding.lacks_evidence for finding in problems)
