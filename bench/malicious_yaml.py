"""Measure the CPU time and memory that it takes to reject malicious YAML files.

Memory is the peak of the process so far, including the interpreter.
"""

import time
from pathlib import Path

from meshkit_chaos.cli import reduce_gc_frequency
from meshkit_chaos.scenario.loading import load_scenarios
from tests.support.scenario.hostile_texts import FEW_VALUES, REFUSED_EARLY, TOO_LARGE  # the same texts that the tests read


def main() -> None:
    reduce_gc_frequency()  # as the command does it
    print(f"{'document':<16} {'MB':>6} {'CPU s':>6} {'peak MB':>8}  refused at")
    for name, hostile in {**REFUSED_EARLY, **FEW_VALUES, "too large": TOO_LARGE}.items():
        data = hostile.text(hostile.usual).encode()
        start = time.process_time()
        problems = load_scenarios(data, path="x.yaml").problems
        took = time.process_time() - start
        kilobytes = int(Path("/proc/self/status").read_text(encoding="ascii").partition("VmHWM:")[2].split()[0])
        first = f"{problems[0].line}:{problems[0].column} {problems[0].rule}"
        print(f"{name:<16} {len(data) / 1e6:>6.1f} {took:>6.2f} {kilobytes / 1000:>8.0f}  {first}")


if __name__ == "__main__":
    main()
