"""Builders of simulated results whose journal lists collected member logs.

``with_logs`` returns only the evidence. ``write_results_with_logs`` writes a full results directory, including the log files.
"""

import re
from collections.abc import Mapping
from pathlib import Path

from meshkit_chaos.slo.json_codec import encode
from tests.support.history.history_builder import JOURNAL, Evidence, evidence_of, write_results_dir

RUN_DIR = JOURNAL.removesuffix("/journal.jsonl")


def with_logs(
    files: Mapping[str, bytes], evidence: Evidence | None = None, *, leaked: str = "", run: str = RUN_DIR
) -> Evidence:
    """Add a ``log.collected`` event for each of ``files``, keyed by ``member/name``, before the journal's last event."""
    evidence = evidence or evidence_of()
    journal = f"{run}/journal.jsonl"
    *lines, last = evidence[journal].splitlines(keepends=True)
    found = re.match(rb'\{"seq":(\d+),"t":(\d+)', last)
    assert found is not None
    seq, t = int(found[1]), int(found[2])
    events: list[dict[str, object]] = [
        {
            "kind": "log.collected",
            "member": name.partition("/")[0],
            "path": f"logs/{name}",
            "bytes": len(data),
            "truncated": False,
        }
        for name, data in files.items()
    ]
    if leaked:
        events.append({"kind": "secret.leaked", "secret": "TOKEN", "file": leaked})
    for event in events:
        lines.append(encode({"seq": seq, "t": t, "event": event}) + b"\n")
        seq += 1
    return {**evidence, journal: b"".join([*lines, re.sub(rb'"seq":\d+', b'"seq":%d' % seq, last, count=1)])}


def write_results_with_logs(
    folder: Path, files: Mapping[str, bytes], evidence: Evidence | None = None, *, leaked: str = "", run: str = RUN_DIR
) -> Path:
    """Write a results directory with these log files, and return it."""
    write_results_dir(with_logs(files, evidence, leaked=leaked, run=run), folder)
    for name, data in files.items():
        path = folder / run / "logs" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(data)
    return folder
