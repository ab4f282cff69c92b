"""Measure the consistency checkers: ``python bench/consistency_checkers.py [FOLDER]``.

FOLDER has register histories (``*.jsonl``), and their known answers in ``linearizable.json``.
"""

import json
import resource
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from meshkit_chaos.slo.consistency.jepsen_format import read_history
from meshkit_chaos.slo.consistency.registry import check_history

SET_OPERATIONS = 1_000_000


def measure_known_histories(folder):
    """Check every history, parsing included, and compare the verdicts with the known answers."""
    known = {Path(name).stem: answer for name, answer in json.loads((folder / "linearizable.json").read_text()).items()}
    for witness in (False, True):
        began, right = time.process_time(), 0
        for name, linearizable in known.items():
            operations = read_history((folder / f"{name}.jsonl").read_bytes().splitlines(), "register", name=name)
            right += check_history(operations, "register", witness=witness).verdict == ("pass" if linearizable else "fail")
        print(f"{right} of {len(known)} right in {time.process_time() - began:.2f} s of CPU, witnesses: {witness}")


def measure_large_set():
    """Run the command on a set history in which one write in a thousand is lost."""
    with tempfile.NamedTemporaryFile("w") as file:
        for value in range(SET_OPERATIONS - 1):
            for kind in ("invoke", "ok"):
                file.write(f'{{"process":{value % 8},"type":"{kind}","f":"add","value":{value},"time":{value * 10**6}}}\n')
        kept = [value for value in range(SET_OPERATIONS - 1) if value % 1000]
        for kind, value in (("invoke", None), ("ok", kept)):
            print(json.dumps({"process": 0, "type": kind, "f": "read", "value": value}), file=file, flush=True)
        began = time.perf_counter()
        words = [sys.executable, "-m", "meshkit_chaos", "check-history", file.name, "--model", "set", "--format", "json"]
        (report,) = json.loads(subprocess.run(words, capture_output=True, check=False).stdout)["histories"]
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    print(f"{report['sentence']}: {time.perf_counter() - began:.1f} s, {usage.ru_maxrss // 1024} MB")


if __name__ == "__main__":
    if sys.argv[1:]:
        measure_known_histories(Path(sys.argv[1]))
    measure_large_set()
