"""How late the samples of a real etcd cluster are while 15 alert rules are evaluated, and without them.

The rules have the shapes of those in the etcd mixin. The leader is killed while a probe writes.
Usage: alert_rules.py [--seconds N] [--out FOLDER]. Needs `etcd` on PATH. Asserts nothing.
"""

import argparse
import json
import resource
import subprocess
import sys
import tempfile
from importlib.resources import files
from pathlib import Path

import yaml

from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.reader import read_record

PACK = Path(str(files("meshkit_chaos") / "packs" / "etcd"))
CALLS = "sum without (grpc_type, grpc_code) (rate(grpc_server_handled_total%s[5m]))"
FAILED_SHARE = (CALLS % '{grpc_code=~"Internal|Unknown|Unavailable|DataLoss|DeadlineExceeded"}') + " / " + (CALLS % "")
QUANTILE = "histogram_quantile(0.99, rate(etcd_%s_seconds_bucket[5m]))"
RULES = {
    "members-down": "max(sum without (instance) (up == bool 0) or count without (To) "
    "(sum without (instance) (rate(etcd_network_peer_sent_failures_total[2m])) > 0.01)) > 1",
    "no-quorum": "sum without (instance) (up == bool 1) < (count without (instance) (up) + 1) / 2",
    "no-leader": "etcd_server_has_leader == 0",
    "many-elections": "increase((max without (instance) (etcd_server_leader_changes_seen_total) "
    "or 0 * absent(etcd_server_leader_changes_seen_total))[15m:1m]) > 3",
    "some-calls-fail": f"{FAILED_SHARE} > 0.01",
    "many-calls-fail": f"{FAILED_SHARE} > 0.05",
    "slow-calls": "histogram_quantile(0.99, sum without (grpc_type) "
    '(rate(grpc_server_handling_seconds_bucket{grpc_type="unary", grpc_method!="Defragment"}[5m]))) > 0.5',
    "slow-peers": QUANTILE % "network_peer_round_trip_time" + " > 0.5",
    "failed-proposals": "rate(etcd_server_proposals_failed_total[15m]) > 5",
    "slow-syncs": QUANTILE % "disk_wal_fsync_duration" + " > 0.5",
    "very-slow-syncs": QUANTILE % "disk_wal_fsync_duration" + " > 1",
    "slow-commits": QUANTILE % "disk_backend_commit_duration" + " > 0.5",
    "nearly-full": "last_over_time(etcd_mvcc_db_total_size_in_bytes[5m]) "
    "/ last_over_time(etcd_server_quota_backend_bytes[5m]) > 0.9",
    "filling-up": "predict_linear(etcd_mvcc_db_total_size_in_bytes[4h], 3600) > etcd_server_quota_backend_bytes",
    "fragmented": "last_over_time(etcd_mvcc_db_total_size_in_use_in_bytes[5m]) / last_over_time("
    "etcd_mvcc_db_total_size_in_bytes[5m]) < 0.5 and etcd_mvcc_db_total_size_in_use_in_bytes > 1e8",
}


def write_files(folder: Path, rules: dict[str, str], seconds: int) -> None:
    """Copy the pack's environment, with the histograms of gRPC calls switched on, and write one scenario for it."""
    environment, base = (yaml.safe_load((PACK / name).read_text()) for name in ("etcd.yaml", "etcd-base.yaml"))
    environment["command"].append("--metrics=extensive")
    del base["metrics"]["names"]
    indicators = yaml.safe_load((PACK / "chaos-scenarios.yaml").read_text())["indicators"]
    scenario = {
        "id": "alerts",
        "title": "The alerts are watched while the leader is down",
        "steady_state": {"for": "3s", "within": "30s", "indicators": ["one-leader", "writes"]},
        "steps": [{"fault": "kill", "target": {"role": "leader"}, "hold": f"{seconds}s"}],
        "objectives": [
            {"converge": "writes", "within": "10s"},
            *({"stay": name, "during": "hold", "allowed": "50%"} for name in rules),
        ],
    }
    used = {name: indicators[name] for name in ("one-leader", "writes")} | {name: {"alert": rules[name]} for name in rules}
    scenarios = {"version": 1, "environment": "etcd.yaml", "indicators": used, "scenarios": [scenario]}
    for name, content in (("etcd.yaml", environment), ("etcd-base.yaml", base), ("chaos-scenarios.yaml", scenarios)):
        (folder / name).write_text(json.dumps(content, indent=1))


def measure(folder: Path, rules: dict[str, str], seconds: int) -> str:
    """Return one row of the table. The CPU time includes the members and the verdict."""
    folder.mkdir(parents=True)
    write_files(folder, rules, seconds)
    before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
    command = [sys.executable, "-m", "meshkit_chaos", "run", "-q", "--seed", "1", "--out", "out"]
    if (done := subprocess.run(command, cwd=folder, check=False, capture_output=True, text=True)).returncode > 2:
        sys.exit(done.stdout + done.stderr)
    cpu = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before
    record = read_record(folder / "out" / "runs" / "alerts" / "001")
    rounds = record.samples.rounds_of("scrape")
    late = sorted((scrape.start - scrape.tick + scrape.stalled) / 1e6 for scrape in rounds)
    skipped = round((rounds[-1].tick - rounds[0].tick) / record.started.plan.round_every.ns) + 1 - len(rounds)
    stalls, problems = (len(list(record.of(kind))) for kind in (ev.RunnerStalled, ev.ProblemNoted))
    delays = f"{late[len(late) // 2]:>9.1f} {late[len(late) * 95 // 100]:>7.1f} {late[-1]:>7.1f}"
    return f"{len(rules):>5} {len(rounds):>7} {skipped:>7} {stalls:>6} {problems:>8} {delays} {cpu:>6.1f}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=45)
    parser.add_argument("--out", type=Path, help="keep the results in this new folder")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as temporary:
        print("rules scrapes skipped stalls problems median ms  p95 ms  max ms  CPU s")
        for rules in (RULES, {}):
            print(measure((arguments.out or Path(temporary)) / str(len(rules)), rules, arguments.seconds), flush=True)


if __name__ == "__main__":
    main()
