"""Run ground-truth cases with the real command on real members, and stall the runner with SIGSTOP.

python tests/support/ground_truth/truth_real.py 0 40     checks a range of seeds on local processes

To test another kind of environment, pass ``run_case`` a subclass of ``Director``, as
``tests/support/environments/compose/truth_compose.py`` does. Its members must be called as in ``truth_cases.MEMBERS``, have a
port called ``http``, and run ``truth_member.py`` with the shared directory mounted.
"""

import contextlib
import json
import math
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise
from pathlib import Path
from typing import Any

from tests.support.ground_truth.truth_cases import MEMBERS, NEEDS, URL, Case, case_of
from tests.support.ground_truth.truth_laws import Result, Tally, truth_of
from tests.support.ground_truth.truth_oracle import Injection, Span, fewer_than, merged
from tests.support.seeds import parse_seeds

MEMBER_PROGRAM = Path(__file__).with_name("truth_member.py")
_SLACK = 0.12
_SILENT_S = 0.15
"""A member without a heartbeat for this long was down or frozen."""
_REJECTED = 4


class Director:
    """Directs one case on local processes, with its files in ``folder``.

    It follows the journal, starts the outages that each injection and undo causes, and stops and continues the runner.
    """

    def __init__(self, case: Case, folder: Path) -> None:
        self.case, self.folder = case, folder
        self.shared, self.run = folder / "shared", folder / "results" / "runs" / "case" / "001"
        self.lines: list[dict[str, Any]] = []
        self.outages: list[dict[str, Any]] = []
        self.logs: dict[str, list[list[str]]] = {name: [] for name in MEMBERS}
        self.nodes: list[str] = []
        self._stalls: list[Span] = []
        self._stopped = False

    def describe(self) -> dict[str, Any]:
        """Return the keys of the environment file that depend on its kind."""
        arguments = ["${member.name}", "${member.host}", "${member.port.http}", str(self.shared)]
        return {
            "kind": "process",
            "members": {"count": len(MEMBERS), "name": "node-${index}"},
            "ports": ["http"],
            "command": [sys.executable, "-I", "-S", str(MEMBER_PROGRAM), *arguments],
        }

    @contextlib.contextmanager
    def prepared(self) -> Iterator[dict[str, str]]:
        """Set up the shared directory, and yield additional environment variables for the runner."""
        self.shared.mkdir()
        self._write_script()
        os.mkfifo(self.shared / "heartbeats")
        with (self.shared / "heartbeats").open("r+b", buffering=0) as self._heartbeats:
            os.set_blocking(self._heartbeats.fileno(), False)
            yield {}

    def injections(self) -> list[Injection]:
        return _injections(self.lines, self.logs)

    def step(self) -> None:
        for name, *words in map(str.split, (self._heartbeats.read() or b"").decode().splitlines()):
            self.logs[name].append(words)
        for line in new_lines(self.run / "journal.jsonl", len(self.lines)):
            self.lines.append(line)
            if line["event"]["kind"] == "fault.intended":
                self.nodes.append(line["event"]["node"])
            self.react(line["event"], time.monotonic())
        if self._stopped != any(start <= time.monotonic() < end for start, end in self._stalls):
            self._stopped = not self._stopped
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.lines[0]["event"]["pid"], signal.SIGSTOP if self._stopped else signal.SIGCONT)

    def react(self, event: Mapping[str, Any], now: float) -> None:
        """Handle a new event in the journal."""
        if event["kind"] == "fault.intended":
            self._stalls = self._stalls or [span for trouble in self.case.troubles for span in self._stalls_of(trouble, now)]
            self.start_outages("injection", event["node"])
        elif event["kind"] == "revert.intended":
            self.start_outages("undo", event["node"])

    def start_outages(self, anchor: str, node: str) -> None:
        now = time.monotonic()
        for one in self.case.outages:
            if (one.anchor, one.number) == (anchor, self.nodes.index(node)):
                start = now + one.delay
                self.outages.append({"members": one.members, "hangs": one.hangs, "start": start, "end": start + one.length})
        self._write_script()

    def _stalls_of(self, trouble: Any, now: float) -> list[Span]:
        start = now + trouble.delay
        if trouble.kind == "stall":
            return [(start, start + trouble.length)]
        spacing = self.case.interval * math.ceil(1.1 * trouble.size / self.case.interval)
        starts = (start + number * spacing for number in range(math.ceil(trouble.length / spacing)))
        return [(one, one + trouble.size) for one in starts]

    def _write_script(self) -> None:
        script = {"boot_time": self.case.boot_time, "keep_alive": self.case.keep_alive, "outages": self.outages}
        (self.shared / "script.new").write_text(json.dumps(script))
        (self.shared / "script.new").replace(self.shared / "script.json")


def new_lines(path: Path, known: int) -> list[dict[str, Any]]:
    """Return the complete lines of a growing JSON Lines file, except for the first ``known`` lines."""
    try:
        return [json.loads(text) for text in path.read_bytes().split(b"\n")[known:-1]]
    except FileNotFoundError:
        return []


def run_case(director: Director) -> Result | None:
    """Run the director's case with the real command and return its result, or None if lint rejects the scenario."""
    case, folder = director.case, director.folder
    common = {
        "version": 1,
        "name": "true-system",
        "ready": {"tcp": {"address": "${member.host}:${member.port.http}"}, "within": "60s"},
        "metrics": {"url": f"{URL}/metrics", "every": f"{round(case.interval * 1000)}ms", "page_age": "0s"},
    }
    (folder / "system.yaml").write_text(json.dumps(common | director.describe()))
    (folder / "chaos-scenarios.yaml").write_text(case.scenario_file("system.yaml"))
    command = [sys.executable, "-m", "meshkit_chaos", "run", "--out", "results", "--seed", str(case.seed)]
    variables = {**os.environ, "MESHKIT_CHAOS_STATE": str(folder / "state"), "MESHKIT_CHAOS_MACHINE": "ignored"}
    with (
        director.prepared() as additional,
        (folder / "output").open("w") as output,
        subprocess.Popen(command, cwd=folder, env=variables | additional, stdout=output, stderr=output) as process,
    ):
        try:
            while process.poll() is None:
                director.step()
                time.sleep(0.005)
            director.step()
        finally:
            process.kill()
    if process.returncode == _REJECTED and "MC10" in (folder / "output").read_text():
        return None
    assert process.returncode in {0, 1, 2}, (folder / "output").read_text()
    outages, injections = _outages(case, director.outages, director.logs), director.injections()
    truth = truth_of(case, outages=outages, injections=injections, journal=director.lines, slack=_SLACK)
    return Result(case=case, verdict=json.loads((director.run / "verdict.json").read_text()), truth=truth)


def _outages(case: Case, scripted: Sequence[Mapping[str, Any]], logs: Mapping[str, list[list[str]]]) -> tuple[Span, ...]:
    """When the indicator was truly bad, from the script and from the members' own heartbeats."""
    if case.counter:
        return merged((one["start"], one["end"]) for one in scripted)
    not_working = []
    for name, lines in logs.items():
        beats = [float(instant) for word, instant in lines if word == "alive"]
        silences = [(earlier, later) for earlier, later in pairwise(beats) if later - earlier > _SILENT_S]
        not_working.append([*silences, *((one["start"], one["end"]) for one in scripted if name in one["members"])])
    return fewer_than(NEEDS[case.need], not_working)


def _injections(journal: Sequence[Mapping[str, Any]], logs: Mapping[str, list[list[str]]]) -> list[Injection]:
    """Return the true injections. A killed or stopped member counts as restored when its own log shows a new start."""
    undos = {line["event"]["node"]: line["t"] / 1e9 for line in journal if line["event"]["kind"] == "revert.intended"}
    undone = {line["event"]["node"]: line["t"] / 1e9 for line in journal if line["event"]["kind"] == "revert.done"}
    injections = []
    for line in journal:
        event, at = line["event"], line["t"] / 1e9
        if event["kind"] == "fault.intended" and event["node"] in undone:
            undo = undos[event["node"]]
            starts = [
                float(instant) for word, instant in logs[event["members"][0]] if word == "started" and float(instant) > at
            ]
            recovery_from = starts[0] if starts and event["fault"] != "pause" else undo
            injections.append(
                Injection(
                    step=event["node"].partition(".")[0],
                    at=at,
                    undo=undo,
                    undone=undone[event["node"]],
                    recovery_from=recovery_from,
                    restart=recovery_from < undo,
                )
            )
    return injections


if __name__ == "__main__":
    tally = Tally()
    for seed in parse_seeds():
        with tempfile.TemporaryDirectory() as temporary:
            if (result := run_case(Director(case_of(seed, real=True), Path(temporary)))) is not None:
                tally.add(result)
    sys.stdout.write(f"{tally}\n")
    sys.exit(bool(tally.wrong))
