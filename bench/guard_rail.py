"""Measure a guard rail's delay from the scrape that shows the breach to the abort, and to the start of the rollback.

Each run uses three real processes, and kills one for longer than the guard rail allows. The target is 250 ms. ``--runs N`` sets
the number of runs, which take about two seconds each. The default is 30.
"""

import argparse
import contextlib
import io
import math
import tempfile
from pathlib import Path
from typing import Final

from tests.support.run.guarded_run import aborted_run, delays  # the same run that the tests do

AIM_MS: Final = 250


def measure(runs: int) -> list[tuple[int, int]]:
    out = []
    for _ in range(runs):
        with tempfile.TemporaryDirectory() as folder, contextlib.redirect_stdout(io.StringIO()):
            out.append(delays(aborted_run(Path(folder))))
    return out


def quantile(values: list[int], share: float) -> float:
    """In ms; the smallest value that so large a share does not exceed."""
    return sorted(values)[max(0, math.ceil(share * len(values)) - 1)] / 1e6


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=30)
    runs = measure(parser.parse_args().runs)
    print(f"{'to':<8} {'median':>9} {'p99':>9} {'most':>9}   of {len(runs)} runs; the aim is {AIM_MS} ms")
    for name, place in (("abort", 0), ("undo", 1)):
        values = [one[place] for one in runs]
        print(f"{name:<8} {quantile(values, 0.5):6.1f} ms {quantile(values, 0.99):6.1f} ms {max(values) / 1e6:6.1f} ms")


if __name__ == "__main__":
    main()
