"""Execute and log the runs that `shrink` needs to minimise a failing scenario.

Each run is a separate invocation below one directory, and a log records its purpose. A run counts as failed only if the chosen
objective failed in the original way. A run without a verdict is repeated, to keep failure rates unbiased. Runs are recorded as
usual, and can be evaluated, reported and recovered. A resumed search replays the earlier outcomes in order, without their runs.
"""

import hashlib
from collections import deque
from dataclasses import replace
from pathlib import Path
from typing import Final, Literal

import msgspec
from msgspec import Struct

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.base.errors import JournalDamaged, JournalUnwritable, UsageError
from meshkit_chaos.base.logs import logger
from meshkit_chaos.run.campaign import Campaign, run_campaign
from meshkit_chaos.run.searches.shrink_algorithm import Stopped
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.json_codec import convert, encode
from meshkit_chaos.verdict.invocation_log import InvocationEnded, JsonLinesWriter, read_invocation_log
from meshkit_chaos.verdict.model import Verdict
from meshkit_chaos.verdict.repeats.scenario import verdict_of

LOG: Final = "shrink.jsonl"
TRIES: Final = "tries"
_MAX_UNDECIDED_IN_A_ROW: Final = 3
Purpose = Literal["search", "confirm"]


class ShrinkStarted(Struct, frozen=True, kw_only=True, tag_field="kind", tag="search.started"):
    """The first line of a shrink log, which identifies the search.

    ``run`` is the id of the failed run. A search can be resumed only if all fields are equal.
    """

    schema: int = 1
    run: str
    scenario: str
    objective: str
    seed: int
    environment: str
    error: float


class AttemptEnded(Struct, frozen=True, kw_only=True, tag_field="kind", tag="attempt.ended"):
    """The log line for one finished run of a shrink search.

    ``form`` is the digest of the scenario that was run. ``folder`` is relative to the search's directory.
    """

    form: str
    purpose: Purpose
    folder: str
    verdict: str
    failed: bool
    undecided: bool = False


ShrinkLogLine = ShrinkStarted | AttemptEnded


def kinds_of_failure(verdict: Verdict, objective: str) -> frozenset[str]:
    """Return how an objective or another cause failed in a run: by which anomalies, or by a plain miss."""
    if verdict_of(verdict, objective) != "fail":
        return frozenset()
    history = next((finding.history for finding in verdict.findings if finding.id == objective), None)
    return frozenset(history.anomalies if history else ()) or frozenset({"missed"})


def read_shrink_log(folder: Path) -> tuple[ShrinkStarted, tuple[AttemptEnded, ...]]:
    """Return the first line of the shrink log in ``folder`` and its attempts, up to the first unreadable line.

    Raises JournalDamaged if the log is missing or does not start with ``search.started``.
    """
    path = folder / LOG
    lines: list[ShrinkLogLine] = []
    for raw in path.read_bytes().splitlines() if path.is_file() else ():
        try:
            lines.append(convert(msgspec.json.decode(raw), ShrinkLogLine))
        except msgspec.MsgspecError, ValueError, RecursionError:
            break
    if not lines or not isinstance(lines[0], ShrinkStarted):
        raise JournalDamaged(f"{folder} contains no search to resume", hint="pass the directory that you used as --out")
    return lines[0], tuple(line for line in lines if isinstance(line, AttemptEnded))


class ShrinkAttempts:
    """The runner of a shrink search's candidate scenarios, which logs each outcome and enforces the budget.

    ``template`` is the campaign whose settings every run uses, and its ``out`` is the search's directory. ``max_runs`` and
    ``budget`` limit the number of runs and the time of the search. They do not stop confirmation runs. ``kinds`` are the
    ways in which the original run failed.
    """

    def __init__(
        self,
        template: Campaign,
        started: ShrinkStarted,
        *,
        kinds: frozenset[str],
        clock: Clock,
        max_runs: int | None,
        budget: Duration | None,
        resume: bool,
    ) -> None:
        self._template, self._objective, self._clock, self._most = template, started.objective, clock, max_runs
        self._deadline_ns = None if budget is None else clock.monotonic_ns() + budget.ns
        self._logged_outcomes: dict[tuple[str, str], deque[AttemptEnded]] = {}
        self._kinds = kinds
        self._known_to_fail: set[str] = set()
        self.made = 0
        self.failed = 0
        self.dirty = False
        self._number = self._load_earlier_outcomes(started) if resume else 0
        self._lines = JsonLinesWriter(template.out / LOG, resumed=resume)
        if not resume:
            self._lines.append(encode(started))

    def _load_earlier_outcomes(self, started: ShrinkStarted) -> int:
        """Load the outcomes of the search that is being resumed, and return the number of its last attempt.

        Raises UsageError if the directory contains a different search.
        """
        before, ended = read_shrink_log(self._template.out)
        if before != started:
            raise UsageError(
                f"{self._template.out} contains a different search (scenario {before.scenario}, objective {before.objective}, "
                f"seed {before.seed})",
                hint="choose another directory with --out",
            )
        for line in ended:
            self._logged_outcomes.setdefault((line.form, line.purpose), deque()).append(line)
        numbers = [int(path.name) for path in (self._template.out / TRIES).glob("*") if path.name.isdecimal()]
        return max(numbers, default=0)

    def search(self, scenario: Scenario) -> bool:
        """Return whether one search run of the scenario fails the objective. Raises Stopped if the budget is used up."""
        return self._decide(scenario, "search")

    def confirm(self, scenario: Scenario) -> bool:
        """Return whether one confirmation run of the scenario fails the objective. The budget does not apply."""
        return self._decide(scenario, "confirm")

    def close(self) -> None:
        self._lines.close()

    def _decide(self, scenario: Scenario, purpose: Purpose) -> bool:
        """Return whether the scenario fails, repeating runs without a verdict.

        A candidate that has never failed is not repeated, because the reduction itself may have made a verdict impossible.
        """
        digest = hashlib.sha256(encode(scenario)).hexdigest()[:16]
        for _ in range(_MAX_UNDECIDED_IN_A_ROW):
            attempt = self._replay_or_run(scenario, digest, purpose)
            if attempt.failed or self.made == 1:  # the first scenario is that of the failed run
                self._known_to_fail.add(digest)
            if not attempt.undecided or digest not in self._known_to_fail:
                return attempt.failed
            logger.info(f"  the run in {attempt.folder} neither passed nor failed, and is not counted")
        logger.warning(f"  {_MAX_UNDECIDED_IN_A_ROW} runs in a row had no verdict; they count as one run without the failure")
        return False

    def _replay_or_run(self, scenario: Scenario, digest: str, purpose: Purpose) -> AttemptEnded:
        """Return a logged outcome of the scenario if one is left, and otherwise that of a new run."""
        if known := self._logged_outcomes.get((digest, purpose)):
            attempt = known.popleft()
        else:
            if purpose == "search":
                self._check_budget()
            attempt = self._run(scenario, digest, purpose)
        self.made += 1
        self.failed += attempt.failed
        return attempt

    def _check_budget(self) -> None:
        """Raise Stopped if the run limit or the time limit has been reached."""
        if self._most is not None and self.made >= self._most:
            raise Stopped(f"the budget of {self._most} runs is used up", over=False)
        if self._deadline_ns is not None and self._clock.monotonic_ns() >= self._deadline_ns:
            raise Stopped("the time budget is used up", over=False)

    def _run(self, scenario: Scenario, digest: str, purpose: Purpose) -> AttemptEnded:
        """Run the scenario once, and log and return the outcome.

        Raises Stopped if the log cannot be written or the invocation ended early, or if the scenario cannot run and no run has
        failed yet.
        """
        self._number += 1
        relative = f"{TRIES}/{self._number:04d}"
        out = self._template.out / relative
        try:
            verdict = run_campaign(replace(self._template, out=out, scenarios=(scenario,), once=True), self._clock)
            result = verdict_of(verdict.runs[0], self._objective) if verdict.runs else None
            line = AttemptEnded(
                form=digest,
                purpose=purpose,
                folder=relative,
                verdict=verdict.verdict,
                failed=any(self._kinds & kinds_of_failure(run, self._objective) for run in verdict.runs),
                undecided=result not in {"pass", "fail"},
            )
            self._lines.append(encode(line))
        except JournalUnwritable as error:
            raise Stopped(error.message, over=True) from error
        reason = _read_stop_reason(out)
        self.dirty = verdict.environment == "dirty" and bool(reason)  # otherwise the run tore it down
        if reason:
            raise Stopped(reason, over=True)
        if not self.failed and verdict.runs[0].verdict == "not-run":
            raise Stopped(verdict.runs[0].findings[0].sentence, over=True)
        return line


def _read_stop_reason(out: Path) -> str:
    """Return why the invocation in ``out`` ended early, or an empty string if it finished normally."""
    last = read_invocation_log(out)[-1]
    return last.reason if isinstance(last, InvocationEnded) else "the invocation did not finish"
