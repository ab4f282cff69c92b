"""Runs the scenarios of a pack on the cluster, and compares their verdicts with the truth.

Use ``-s`` to see each verdict, and set MESHKIT_CHAOS_TEST_SCENARIOS to a regular expression to run only some scenarios.
"""

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import yaml

from tests.support.environments.cluster.cluster_access import Namespace
from tests.support.environments.cluster.pack_projects import least_privilege, run_cli
from tests.support.environments.cluster.pack_truth import (
    Sample,
    Truth,
    count_lost_redis_writes,
    count_stale_etcd_replies,
    sampling,
)

SELECTED = os.environ.get("MESHKIT_CHAOS_TEST_SCENARIOS", "")


def lacks_netem_for(scenario: dict) -> bool:
    needed = re.search(r"'fault': '(latency|corruption|duplication|reordering)'", str(scenario["steps"]))
    trial = ["unshare", "--net", "tc", "qdisc", "add", "dev", "lo", "root", "netem"]
    return bool(needed and subprocess.run(trial, capture_output=True, check=False).returncode)


def true_consistency(namespace: Namespace, samples: list[Sample], truth: Truth, workload: str) -> tuple[str, str]:
    if workload == "lease":
        return truth.evaluate("always", {"always": "one-at-most"})
    if any(sample.values("read") for sample in samples):  # etcd, in which a lost write also shows as an older revision
        stale = count_stale_etcd_replies(samples)
        return "fail" if stale else "pass", f"{stale} stale"
    lost = count_lost_redis_writes(namespace, samples)
    # The direct client writes to every server, as `pinned` does. The clients of `numbers` may never use a deposed primary.
    return "pass" if not lost else "fail" if workload == "pinned" and lost > 2 else "either", f"{lost} lost"


def true_results(namespace: Namespace, samples: list[Sample], journal: Path, objectives: list[dict]) -> Iterator[tuple]:
    """Yield the name, true result and measurement of each objective. A scenario's objective replaces an equal invariant."""
    truth = Truth(samples, journal.read_text())
    for (kind, subject), objective in {
        next(iter(one.items())): one for one in objectives if not one.get("informational")
    }.items():
        if kind == "consistent":
            yield f"{kind} {subject}", *true_consistency(namespace, samples, truth, subject)
        elif subject != "no-late-writes":  # a counter that only the stand-in itself can keep
            yield f"{kind} {subject}", *truth.evaluate(kind, objective)


def check_scenario(namespace: Namespace, account: Path, file: Path, scenario: dict) -> tuple[bool, str]:
    """Run a scenario, and return whether its verdict agrees with the truth, and a description of both."""
    out = file.parent / scenario["id"]
    with sampling(namespace) as samples, namespace.cluster.network():
        done = run_cli(file.parent, account, "run", out.name, "--file", file, "--out", out, "--allow-writes", "--seed=1")
    output, journal = done.stdout + done.stderr, next(out.rglob("journal.jsonl"), None)
    out.with_suffix(".log").write_text(output)
    injected = journal is not None and '"fault.intended"' in journal.read_text()
    if lacks_netem_for(scenario):
        rejected = done.returncode == 2 and "netem" in output and not injected
        return rejected, "rejected" if rejected else output
    verdict = json.loads(journal.with_name("verdict.json").read_text()) if journal else {}
    if (verdict.get("outcome"), verdict.get("environment")) != ("completed", "clean"):
        return False, output
    rows = list(true_results(namespace, samples, journal, [*scenario.get("invariants", ()), *scenario["objectives"]]))
    results = {result for _, result, _ in rows}
    allowed = {"fail"} if "fail" in results else {"pass", "fail", "inconclusive"} if "close" in results else {"pass"}
    allowed |= {"fail"} if "either" in results else set()
    reasons = "".join(f"\n    {one['sentence']}" for one in verdict["findings"] if one["verdict"] != "pass")
    return verdict["verdict"] in allowed, f"{verdict['verdict']}; truth: {'; '.join(map(' '.join, rows))}{reasons}"


def check_with_one_repeat(namespace: Namespace, account: Path, file: Path, scenario: dict) -> tuple[bool, str]:
    """Repeat a run that had no verdict because the runner or a port-forward stalled. A wrong pass or fail is final."""
    agrees, text = check_scenario(namespace, account, file, scenario)
    out = file.parent / scenario["id"]
    if agrees or not text.startswith("inconclusive") or "because no result for" not in out.with_suffix(".log").read_text():
        return agrees, text
    sys.stderr.write(f"repeating {out.name}: {text}\n")
    out.rename(out.with_suffix(".stalled"))
    return check_scenario(namespace, account, file, scenario)


def check_file(namespace: Namespace, file: Path, *, tag: str = "", reach: str = "auto") -> None:
    document, wrong = yaml.safe_load(file.read_text()), []
    environment = file.with_name("chaos-environment.yaml")
    environment.write_text(f"{environment.read_text()}reach: {reach}\n")
    account = least_privilege(namespace, file.parent, f"--file={file}", *([f"--tag={tag}"] if tag else []))
    for scenario in document["scenarios"]:
        if tag in {"", *scenario.get("tags", ())} and re.search(SELECTED, scenario["id"]):
            agrees, text = check_with_one_repeat(namespace, account, file, document.get("defaults", {}) | scenario)
            sys.stderr.write(f"{'ok' if agrees else 'WRONG'} {scenario['id']}: {text}\n")
            wrong += [] if agrees else [f"{scenario['id']}: {text}"]
    assert not wrong
