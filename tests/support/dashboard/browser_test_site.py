"""A small dashboard full of edge cases for browser tests, usable as a server and as an export.

It covers fourteen nightly runs, two of which were missed. Results are passed, failed, inconclusive, invalid, not run or lost.
There are flaky scenarios, a waiver, tickets, binaries and a gate log. Some names contain markup, are very long or use non-Latin
scripts. The newest nightly runs hold real evidence from runs in virtual time, and one run is in progress.
"""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

import msgspec

from meshkit_chaos.base.clock import ManualClock, SystemClock
from meshkit_chaos.dashboard.downloads import load_download
from meshkit_chaos.dashboard.live_runs import RunInProgress, RunWatcher
from meshkit_chaos.dashboard.live_sources import LiveSources
from meshkit_chaos.dashboard.router import Site
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources, GateFiles
from meshkit_chaos.gate.log.audit import GENESIS_HASH, LogEntry, seal_entry
from meshkit_chaos.gate.overrides.model import Accepted, Override, Overrides
from meshkit_chaos.history.files.extraction import open_stored_results
from meshkit_chaos.history.files.logs import read_logs
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.history.model import PastInvocation, PastScenario
from meshkit_chaos.history.store import History
from meshkit_chaos.notify.decisions.causes import Cause
from meshkit_chaos.notify.messages.content import Message
from meshkit_chaos.notify.model import Delivery, DeliveryState, NotifyAction, Receipt
from meshkit_chaos.report.labels import URGENCY
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.json_codec import encode
from meshkit_chaos.verdict.journal.executables import BinaryFacts
from meshkit_chaos.verdict.model import VerdictName
from tests.support.gate.gate_builders import HOUR, NOW, SECOND, make_invocation, make_policy, make_result, make_run
from tests.support.history.history_builder import (
    JOURNAL,
    START,
    TWO_SCENARIOS,
    evidence_of,
    make_variant,
    open_test_history,
    write_results_dir,
)
from tests.support.history.log_builder import write_results_with_logs

NIGHTS: Final = 14
MISSED_NIGHTS: Final = frozenset({4, 5})
NIGHTS_WITH_EVIDENCE: Final = 2
HOSTILE: Final = "<script>alert(1)</script>\"'><img src=x onerror=alert(2)>&amp;"
LONG_TITLE: Final = "ThisTitleIsOneWordAndGoesOnLikeThat" * 8
HOSTILE_SCENARIO: Final = "hostile-title"
POLICY: Final = b"""version: 1
match: commit
requirements: [{id: all, scenarios: ["*"]}]
nightly: {cron: "0 2 * * *", grace: 1h}
"""
LOGS: Final = {
    "node-1/node-1.log": b"".join(b"2026-01-01T00:16:4%d.%03dZ WARN %b\n" % (n % 9, n, HOSTILE.encode()) for n in range(200)),
    "node-2/node-2.log": b"2026-01-01T00:16:43Z ERROR " + LONG_TITLE.encode() + b"\n  at a\n" + b"no stamp\n" * 3,
    "node-3/node-3.log": b"no stamp at all\n" * 60,
}
"""The member logs of the run of the ``too-strict`` scenario."""
SCENARIOS: Final = 9
"""The number of grid rows: the scenarios below, two with real evidence, and one that was announced but has no result."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BrowserTestSite:
    """The data behind the dashboard pages. ``runs`` is a directory that holds a run in progress."""

    sources: DataSources
    held: History
    runs: Path

    def site(self, *, served: bool) -> Site:
        return Site(self.shown(served=served))

    def shown(self, *, served: bool) -> DataSources:
        settings = msgspec.structs.replace(self.sources.settings, served=served)
        return replace(self.sources, settings=settings, in_progress=self.underway if served else None)

    def underway(self) -> tuple[RunInProgress, ...]:
        return self.watch().poll().runs

    def watch(self) -> RunWatcher:
        return RunWatcher(self.runs, SystemClock())

    @staticmethod
    def whole_journal() -> bytes:
        """Return the journal that the run in progress will have written when it finishes."""
        return evidence_of(TWO_SCENARIOS)[JOURNAL]

    def served(self) -> Any:
        """Return the server components for this site."""
        from meshkit_chaos.dashboard.server.app import ServerComponents  # noqa: PLC0415  # needs the dashboard extra

        return ServerComponents(sources=LiveSources(lambda: self.shown(served=True), tuple), watch=self.watch)


@contextmanager
def open_browser_test_site(folder: Path) -> Iterator[BrowserTestSite]:
    """Build the test site's history and its run in progress under ``folder``."""
    with open_test_history(folder / "history") as held:
        results = [
            one
            for number in range(NIGHTS)
            if number not in MISSED_NIGHTS
            for one in _make_nightly_results(number, held, folder)
        ]
        grouped: dict[str, list[PastScenario]] = {}
        for one in results:
            grouped.setdefault(one.invocation, []).append(one)
        invocations = [_make_invocation(ones) for ones in grouped.values()]
        held.database.make_read_only()
        people = Overrides(entries=(_make_override(),), source="chaos-overrides.yaml", commit="9999999", protected=True)
        sources = DataSources(
            reader=MemoryHistory(invocations, results),
            settings=DashboardSettings(
                project=f"mesh {HOSTILE}", policy=make_policy(POLICY), compare="https://forge.example/{last}...{first}"
            ),
            clock=ManualClock(wall_ns=NOW),
            evidence=lambda name: open_stored_results(held.database, held.store, name),
            logs=lambda name: read_logs(held.database, held.store, name),
            download=lambda path: load_download(held.database, held.store, path),
            gate_files=GateFiles(overrides=lambda: people, log=_make_gate_log),
            deliveries=lambda count: _deliveries()[:count],
        )
        yield BrowserTestSite(sources=sources, held=held, runs=_write_unfinished_run(folder / "runs"))


def _make_invocation(results: list[PastScenario]) -> PastInvocation:
    worst = min((one.verdict for one in results), key=URGENCY.__getitem__)
    return msgspec.structs.replace(make_invocation(results, "never-came"), verdict=worst)


def _subject(number: int) -> dict[str, str]:
    version = "2.0.0-a-release-candidate-with-a-very-long-name" if number < NIGHTS // 2 else "1.9.0"
    return {"version": version, "commit": f"{number:040x}", "branch": "main"}


def _make_nightly_results(number: int, held: History, folder: Path) -> Iterator[PastScenario]:
    """Yield the results of one nightly run. The newest nightly runs also include real runs."""
    at = NOW - (24 * number + 6) * HOUR
    name = f"NIGHT{number:02}"
    if number < NIGHTS_WITH_EVIDENCE:
        evidence = make_variant(evidence_of(TWO_SCENARIOS), (at - START) // SECOND)
        evidence = {file: data.replace(b"A killed leader", b"<b>A killed leader") for file, data in evidence.items()}
        held.add(write_results_with_logs(folder / f"out{number}", LOGS, evidence, run="runs/too-strict/001"))
        (newest,) = held.invocations(since=at - HOUR, before=at + HOUR)
        name = newest.invocation
        for real in (one for one in held.results(_query_all_results()) if one.invocation == name):
            yield msgspec.structs.replace(real, subject=_subject(number), modules=("leadership",), owner="control-plane")
    size = 10_000_000 + 250_000 * (NIGHTS - number)
    binary = BinaryFacts(path="p", name="node", digest=f"{number // 4:064x}", size=size, format="elf", binary_class="native")
    for scenario, verdict in _verdicts(number).items():
        flaky = scenario == "now-and-then" and verdict == "pass" and number % 2 == 1
        runs = tuple(
            make_run(each, count, prefix=f"{name}{scenario.replace('-', '')}", executables=(binary,), faults=("kill",))
            for count, each in enumerate(("fail", "pass") if flaky else (verdict,), start=1)
        )  # fmt: skip
        titles = {HOSTILE_SCENARIO: HOSTILE, "long-name": LONG_TITLE, "other-script": "リーダーが再選出される · القائد يُستبدل"}
        made = make_result(
            verdict, hours=24 * number + 6, scenario=scenario, invocation=name, subject=_subject(number), runs=runs,
            flaky=flaky, modules=("m" * 60,) if scenario == "long-name" else ("storage", HOSTILE), tags=("nightly",),
            owner="an-owner-with-a-very-long-name@example.org" if scenario == "long-name" else HOSTILE,
        )  # fmt: skip
        yield msgspec.structs.replace(made, title=titles.get(scenario, made.title), at=at)


def _query_all_results() -> Any:
    from meshkit_chaos.history.model import ResultQuery  # noqa: PLC0415  # only here

    return ResultQuery(invalidated=True)


def _verdicts(number: int) -> dict[str, VerdictName]:
    return {
        HOSTILE_SCENARIO: "fail" if number < 3 else "pass",
        "long-name": "invalid" if number == 2 else "pass",
        "other-script": "inconclusive" if number in (0, 6) else "pass",
        "now-and-then": "fail" if number in (1, 8) else "pass",
        "accepted": "fail" if number < 2 else "pass",
        "not-started": "not-run" if number < 2 else "pass",
    }


def _make_override() -> Override:
    return Override(
        id="slower-for-now", subject={"commit": _subject(0)["commit"]}, scenario="accepted", objective="converge-one-leader",
        accept=Accepted(within=Duration.parse("9s")), reason=f"known, and being worked on {HOSTILE}", ticket="MESH-1",
        author="ann", approver="bob", created=NOW - 10 * HOUR, expires=NOW + 100 * HOUR,
    )  # fmt: skip


def _make_gate_log() -> bytes:
    """Return a gate log with two decisions: one blocked, and one open only because of the override."""
    decisions = (
        (1, False, [{"code": "failed", "scenario": "accepted"}], []),
        (0, True, [{"code": "waived", "scenario": "accepted"}], [{"id": "slower-for-now", "refusal": ""}]),
    )
    before, lines = GENESIS_HASH, b""
    for seq, (number, is_open, items, used) in enumerate(decisions):
        body = {"subject": _subject(number), "open": is_open, "items": items, "overrides": used, "sentence": HOSTILE}
        entry = seal_entry(LogEntry(seq=seq, at=NOW - (24 * number + 5) * HOUR, kind="decision", body=body, before=before))
        before, lines = entry.hash, lines + encode(entry) + b"\n"
    return lines


def _deliveries() -> tuple[Delivery, ...]:
    def one(number: int, state: DeliveryState, title: str, *, error: str = "") -> Delivery:
        action = NotifyAction(
            key=f"k{number}", channel="tickets" if number % 2 else "chat", thread="t", occasion="first-failure", at=NOW - HOUR,
            message=Message(title=title, lead="l", tone="bad"), reason="it failed for the first time",
            causes=(Cause(kind="failed", scenario=HOSTILE_SCENARIO),),
        )  # fmt: skip
        return Delivery(action=action, state=state, error=error, receipt=Receipt(did="opened", url="https://forge.example/1"))

    return (
        one(1, "delivered", HOSTILE),
        one(2, "dead", LONG_TITLE, error=f"the server said {LONG_TITLE}"),
        one(3, "ambiguous", "Two answers"),
    )


def _write_unfinished_run(folder: Path) -> Path:
    """Write a run whose journal stops halfway, and return ``folder``."""
    out = write_results_dir(evidence_of(TWO_SCENARIOS), folder / "now")
    journal = out / "runs/leader-killed/001/journal.jsonl"
    whole = journal.read_bytes().splitlines(keepends=True)
    journal.write_bytes(
        b"".join(whole[: len(whole) // 2]).replace(b'"title":"', b'"title":' + json.dumps(HOSTILE)[:-1].encode())
    )
    return folder
