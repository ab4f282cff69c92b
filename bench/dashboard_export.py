"""The size, CPU time and memory of ``dashboard export`` as the history grows.

``python bench/dashboard_export.py [--nights 10 365] [--clusters 1 20]``. Each cluster runs three simulated scenarios a night,
and one invocation in ten fails. All invocations are indexed, and about as many as an export uses have a bundle.
"""
# the tests' folders come first

import argparse
import os
import subprocess
import sys
import tempfile
import time
from itertools import product
from pathlib import Path

from msgspec import structs

from meshkit_chaos.dashboard.export_selection import select_detailed
from meshkit_chaos.history.index.overview import DatabaseOverview
from meshkit_chaos.history.index.writes import delete_invocation, put_invocation
from tests.support.history.history_builder import SECOND, add_invocation, evidence_of, open_test_history
from tests.support.run.virtual_runs import scenario_file_text, scenario_text

DAY = 86_400 * SECOND


def make_evidence(limit: str) -> dict[str, bytes]:
    """Run three scenarios, of which the last has this limit."""
    texts = (scenario_text(), scenario_text(), scenario_text(objectives=f"[{{converge: one-leader, within: {limit}}}]"))
    return evidence_of(scenario_file_text(*(text.replace("id: leader-killed", f"id: s{n}") for n, text in enumerate(texts))))


def fill(folder: Path, nights: int, clusters: int) -> None:
    """Import the invocations that an export selects, and only index the others."""
    evidence, now = {"pass": make_evidence("5s"), "fail": make_evidence("500ms")}, time.time_ns()
    with open_test_history(folder) as history:
        reader = DatabaseOverview(history.database)
        models = {verdict: reader.invocation(add_invocation(history, files, at=now)) for verdict, files in evidence.items()}
        planned = [
            structs.replace(
                models["fail" if (night + cluster) % 10 == 3 else "pass"][0],
                invocation=f"{night:013d}{cluster:013d}",
                at=now - night * DAY - (cluster + 1) * SECOND,
                subject={"branch": "main", "commit": f"{night + 1:040x}", "version": "1.0", "cluster": f"c{cluster}"},
            )
            for night, cluster in product(range(nights), range(clusters))
        ]
        selected = set(select_detailed(planned))
        with history.database.writing() as connection:
            for model, _ in models.values():
                delete_invocation(connection, model.invocation)
            for past in (past for past in planned if past.invocation not in selected):
                results = [
                    structs.replace(
                        result,
                        invocation=past.invocation,
                        at=past.at,
                        subject=past.subject,
                        runs=tuple(structs.replace(run, run=past.invocation + result.scenario) for run in result.runs),
                    )
                    for result in models[past.verdict][1]
                ]
                put_invocation(connection, past, results, bundle=f"runs/{past.invocation}.tar.gz")
        for past in (past for past in planned if past.invocation in selected):
            add_invocation(history, evidence[past.verdict], at=past.at, **past.subject)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--nights", type=int, nargs="+", default=[10, 365])
    parser.add_argument("--clusters", type=int, nargs="+", default=[1, 20])
    options = parser.parse_args()
    for clusters, nights in product(options.clusters, options.nights):
        with tempfile.TemporaryDirectory() as folder:
            fill(Path(folder, "history"), nights, clusters)
            export = [sys.executable, "-m", "meshkit_chaos", "dashboard", "export", "site", "--history", "history"]
            with subprocess.Popen(export, cwd=folder, stdout=subprocess.DEVNULL) as process:
                _, status, usage = os.wait4(process.pid, 0)
            assert status == 0
            sizes = [file.stat().st_size for file in Path(folder, "site").rglob("*") if file.is_file()]
        print(
            f"{nights} nights of {clusters} clusters: {len(sizes)} files, {sum(sizes) / 1e6:.1f} MB, "
            f"{usage.ru_utime + usage.ru_stime:.1f} s of CPU time, {usage.ru_maxrss / 1000:.0f} MB of memory",
            flush=True,
        )


if __name__ == "__main__":
    main()
