"""Tests of the gate's hash-chained log: tampering is detected, concurrent writers lose nothing, and torn lines are handled."""

import subprocess
import sys
from pathlib import Path

from meshkit_chaos.gate.log.audit import GateLog, verify_log


def test_many_writers_lose_nothing(tmp_path: Path) -> None:
    """Eight processes that append at once leave one unbroken chain with every entry in it."""
    program = (
        "import sys\nfrom pathlib import Path\nfrom meshkit_chaos.gate.log.audit import GateLog\n"
        "for n in range(10): GateLog(Path(sys.argv[1])).append('decision', {'who': sys.argv[2], 'n': n}, at=n)\n"
    )
    path = tmp_path / "gate.jsonl"
    writers = [subprocess.Popen([sys.executable, "-c", program, str(path), str(who)]) for who in range(8)]
    assert [writer.wait(timeout=300) for writer in writers] == [0] * 8
    chain = verify_log(path.read_bytes())
    assert chain.problems == ()
    assert sorted((entry.body["who"], entry.body["n"]) for entry in chain.entries) == [
        (str(who), n) for who in range(8) for n in range(10)
    ]


def test_killed_writer_leaves_a_valid_log(tmp_path: Path) -> None:
    """After a writer is killed, the next writer can append and the log still verifies."""
    program = (
        "import sys, itertools\nfrom pathlib import Path\nfrom meshkit_chaos.gate.log.audit import GateLog\n"
        "for n in itertools.count():\n    GateLog(Path(sys.argv[1])).append('decision', {'n': n}, at=n)\n"
        "    if n == 3: print('going', flush=True)\n"
    )
    path = tmp_path / "gate.jsonl"
    writer = subprocess.Popen([sys.executable, "-c", program, str(path)], stdout=subprocess.PIPE)
    assert writer.stdout is not None
    writer.stdout.readline()
    writer.kill()
    writer.wait(timeout=300)
    writer.stdout.close()
    GateLog(path).append("decision", {"n": "after"}, at=0)
    assert verify_log(path.read_bytes()).problems == ()
    assert path.stat().st_size > 0
