"""Measure the consistency checkers: ``python bench/consistency_checkers.py [FOLDER]``.

FOLDER has register histories (``*.jsonl``), and their known answers in ``linearizable.json``.
"""

import itertools
import json
import random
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


def make_register_history(operations, values, *, is_stale):
    """Yield the lines of five clients' history. With ``is_stale``, a read after nine tenths returns an overwritten value."""
    chance, current = random.Random(1), None
    for start in range(0, operations, 5):
        batch = [(process, chance.choice(["read", "write"]), (start + process) % values) for process in range(5)]
        events = [(process, "invoke", f, value if f == "write" else None) for process, f, value in batch]
        for process, f, value in chance.sample(batch, 5):
            current = value if f == "write" else current
            events.append((process, "ok", f, current))
        if start == operations // 2:
            old = current
        if start == operations // 10 * 9:
            current = -1
            events += [(0, "invoke", "write", -1), (0, "ok", "write", -1), (0, "invoke", "read", None)]
            events.append((0, "ok", "read", old if is_stale else -1))
        yield from (json.dumps(dict(zip(("process", "type", "f", "value"), event, strict=True))).encode() for event in events)


def measure_proofs():
    """Compare the check of a history that has one stale read, with its proof, to that of the same history without it."""
    for operations, values in itertools.product((20_000, 200_000), (5, 10**9)):
        seconds = {}
        for is_stale in (False, True):
            history = read_history(list(make_register_history(operations, values, is_stale=is_stale)), "register", name="h")
            began = time.process_time()
            verdict = check_history(history, "register", witness=True).verdict
            seconds[verdict] = time.process_time() - began
        ratio, size = seconds["fail"] / seconds["pass"], f"{operations:,} operations, {min(values, operations):,} values"
        print(f"{size}: {seconds['pass']:.2f} s, {ratio:.1f} times with the anomaly")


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
    measure_proofs()
    measure_large_set()
