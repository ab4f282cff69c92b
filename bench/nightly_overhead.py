"""Measure how the cost of ``ci report`` and ``ci gate`` grows with a history in a git branch.

``python bench/nightly_overhead.py [--clusters 1 20] [--nights 10 365] [--repeats 3]`` runs both jobs against git over HTTP on
loopback. Every bundle is a copy of one real run of the demo's three passing etcd scenarios. Each night has a commit, an
announcement, two decisions and a summary. On one night in fifty, one cluster fails.
"""

import argparse
import contextlib
import os
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

from msgspec import structs

import meshkit_chaos
from meshkit_chaos.base.clock import ManualClock, ulid
from meshkit_chaos.base.git import config_variables
from meshkit_chaos.gate.log.stored import StoredDecisions
from meshkit_chaos.history.files.announcements import announcement_name
from meshkit_chaos.history.files.bundles import pack_bundle, unpack_bundle
from meshkit_chaos.history.files.decisions import decision_name
from meshkit_chaos.history.files.deliveries import encode_delivery, read_delivery
from meshkit_chaos.history.files.inventory import StoredFiles
from meshkit_chaos.history.files.logs import log_archive_name
from meshkit_chaos.history.files.records import InvocationRecord, encode_record
from meshkit_chaos.history.opening import open_remote_store
from meshkit_chaos.history.stores.folder import FolderStore
from meshkit_chaos.slo.json_codec import decode, encode
from tests.support.history.git_http_server import Traffic, serve_git

DAY = 86_400 * 10**9
TOOL = (sys.executable, "-m", "meshkit_chaos")
ROUTES = """version: 1
channels: [{id: own, webhook: {url: {env: HOOK}, secret: {env: HOOK_SECRET}}}]
routes: [{id: all, to: [own]}]
nightly: {trigger: nightly}
"""


class Webhook(BaseHTTPRequestHandler):
    """Accepts every notification."""

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n")


def tool(line: str) -> tuple[float, float, float]:
    """Run a command, and return its seconds, its CPU seconds and its peak memory in MB, with those of git."""
    with tempfile.TemporaryFile("w+") as log:
        started, process = time.perf_counter(), subprocess.Popen([*TOOL, *line.split()], stdout=log, stderr=log)
        _, status, used = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        if process.returncode:
            log.seek(0)
            sys.exit(f"{line}: {log.read()}")
        return time.perf_counter() - started, used.ru_utime + used.ru_stime, used.ru_maxrss / 1024


def git(line: str) -> str:
    words = ["git", "-c", "user.name=Jo", "-c", "user.email=jo@example.org", *line.split()]
    return subprocess.run(words, check=True, capture_output=True, text=True).stdout


def create_project(clusters: int, nights: int) -> None:
    """Commit a project with a commit for each night, and record tonight's results in ``../tonight`` and ``../sample``."""
    for line in ("init -q --bare -b main ../origin.git", "init -q -b main", "remote add origin ../origin.git"):
        git(line)
    tool("init")
    demo = (Path(meshkit_chaos.__file__).parent / "demo/chaos-scenarios.yaml").read_text()
    Path("chaos-scenarios.yaml").write_text(demo.partition("  - id: leader-back-in-half-a-second")[0])  # that one must fail
    Path("chaos-scenarios.test.yaml").unlink()
    Path("chaos-gate.yaml").write_text('version: 1\nmatch: commit\nrequirements: [{id: all, scenarios: ["*"]}]\n')
    Path(".gitignore").write_text("/chaos-*/\n")
    Path("chaos-notify.yaml").write_text(ROUTES)
    listed = "".join(f"  - {{id: c{number}, environment: etcd-lab.yaml}}\n" for number in range(clusters))
    Path("chaos-project.yaml").write_text(f"version: 1\nname: mesh\nroutes: chaos-notify.yaml\nspread: 0s\nclusters:\n{listed}")
    for night in range(nights):
        Path("code").write_text(str(night))
        git("add --all")
        git("commit -qm Change")
    git("push -q origin main")
    sample = f"--trusted-branch main --history {Path('../sample').resolve()}"
    tool(f"ci start {sample}")
    tool("ci run --trusted-branch main --cluster c0")
    (log,) = Path("chaos-results").glob("*/invocation.jsonl")
    for number in range(clusters):
        changes = new_ids(log.read_bytes(), time.time_ns()) | {b'"c0"': b'"c%d"' % number}
        for file in Path(shutil.copytree(log.parent, f"../tonight/{number}")).rglob("*.json*"):
            file.write_bytes(replace_all(file.read_bytes(), changes))
    tool(f"ci report ../tonight {sample}")


def new_ids(log: bytes, at: int) -> dict[bytes, bytes]:
    return {old: ulid(ManualClock(wall_ns=at)).encode() for old in re.findall(rb'"(?:invocation|run)":"(\w{26})"', log)}


def replace_all(data: bytes, changes: dict[bytes, bytes]) -> bytes:
    for old, new in changes.items():
        data = data.replace(old, new)
    return data


def copy_night(sample: FolderStore, age: int, commit: str) -> Iterator[tuple[str, bytes]]:
    """Yield tonight's stored files as those of an earlier night."""
    files = StoredFiles(sample, sample.names())
    for number, record in enumerate(files.read_records(files.bundles)):
        evidence, at = unpack_bundle(record.bundle, sample.read(record.bundle)), record.invocation.at - age * DAY
        changes = new_ids(evidence["invocation.jsonl"], at) | {b"%d" % record.invocation.at: b"%d" % at}
        changes[record.invocation.subject["commit"].encode()] = commit.encode()
        changes |= {
            one.encode(): os.urandom(len(one) // 2).hex().encode() for one in record.scenarios[0].context.system.values() if one
        }
        failure = {b'"pass"': b'"fail"'} if (age % 50, number) == (25, 0) else {}
        copy = decode(replace_all(encode(record), changes | failure), InvocationRecord)
        evidence = {name: replace_all(data, changes) if name.endswith("jsonl") else data for name, data in evidence.items()}
        bundle, data = pack_bundle(evidence, invocation=copy.invocation.invocation, wall_ns=at)
        copy = structs.replace(copy, bundle=bundle)
        yield from ((bundle, data), (copy.name, encode_record(copy)))
        yield log_archive_name(bundle), sample.read(log_archive_name(record.bundle))[:1000] + bundle.encode()  # never read
    for second in range(2):
        decision = structs.replace(StoredDecisions(sample).newest()[0], at=at + second * 10**9)
        yield decision_name(encode(decision), at=decision.at, override=False), encode(decision)
    for name in sample.names("announcements"):
        yield announcement_name(data := replace_all(sample.read(name), changes), commit, ManualClock(wall_ns=at)), data
    for delivery in {
        one.key: one for one in (read_delivery(name, sample.read(name)) for name in sorted(sample.names("deliveries")))
    }.values():
        yield encode_delivery(
            structs.replace(delivery, key=f"{delivery.key}-{age}", thread=f"night-{age}", at=at, state="delivered")
        )


def create_remote(nights: int) -> None:
    """Fill the repository ``../served/NIGHTS.git`` with the nights before tonight."""
    sample, commits = FolderStore(Path("../sample/artifacts")), git("rev-list HEAD").split()
    git(f"init -q --bare ../served/{nights}.git")
    git(f"-C ../served/{nights}.git config uploadpack.allowFilter true")
    git(f"-C ../served/{nights}.git config receive.autogc false")
    with open_remote_store(f"git:../served/{nights}.git") as remote:
        files: dict[str, bytes] = {}
        for age in range(nights - 1, 0, -1):
            files.update(copy_night(sample, age, commits[age]))
            if len(files) > 2000 or age == 1:
                print(f"  storing night {nights - age} of {nights}", file=sys.stderr)
                remote.add(files)
                files = {}


def measure_jobs(nights: int) -> dict[str, tuple[float, ...]]:
    """Run both jobs, and then reset the branch. Return their seconds, CPU seconds, MB of memory and MB of download."""
    traffic, found, tip = Traffic(), {}, git(f"-C ../served/{nights}.git rev-parse chaos-history")
    with serve_git(Path("../served").resolve(), token="bench", traffic=traffic) as url:
        for job in ("report ../tonight", "gate"):
            before = traffic.downloaded
            used = tool(f"ci {job} --trusted-branch main --history git:{url}/{nights}.git")
            found[job.split()[0]] = *used, (traffic.downloaded - before) / 1e6
    git(f"-C ../served/{nights}.git update-ref refs/heads/chaos-history {tip}")
    return found


def compare(clusters: int, sizes: list[int], repeats: int) -> None:
    """Print the medians of alternating runs, and their ratios to those of the shortest history."""
    create_project(clusters, max(sizes))
    for folder in ("runs", "logs", "records"):
        size = next(Path("../sample/artifacts", folder).rglob("*.gz")).stat().st_size
        print(f"one file in {folder}: {size / 1000:.1f} kB")
    for nights in sizes:
        create_remote(nights)
    rounds = [{nights: measure_jobs(nights) for nights in sizes} for _ in range(repeats)]
    for job in ("report", "gate"):
        medians = {n: [statistics.median(one[n][job][column] for one in rounds) for column in range(4)] for n in sizes}
        for nights, values in medians.items():
            cells = zip(values, ("s", "s of CPU", "MB of memory", "MB downloaded"), medians[sizes[0]], strict=True)
            shown = ", ".join(f"{value:.2f} {unit} ({value / first:.1f}x)" for value, unit, first in cells)
            print(f"{clusters} clusters, {nights} nights, ci {job}: {shown}")
    print(f"load average: {os.getloadavg()[1]:.1f}")


def main() -> None:
    """Run the comparison in temporary directories."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--clusters", type=int, nargs="+", default=[1, 20])
    parser.add_argument("--nights", type=int, nargs="+", default=[10, 365])
    parser.add_argument("--repeats", type=int, default=3)
    options = parser.parse_args()
    for name in [name for name in os.environ if name.startswith(("MESHKIT_CHAOS_", "CHAOS_"))]:  # never use a real history
        del os.environ[name]
    with HTTPServer(("127.0.0.1", 0), Webhook) as hook:
        threading.Thread(target=hook.serve_forever, daemon=True).start()
        os.environ.update(config_variables([("http.extraheader", "Authorization: bearer bench")]))
        os.environ.update(HOOK=f"http://127.0.0.1:{hook.server_port}", HOOK_SECRET="x" * 32)
        for clusters in options.clusters:
            with tempfile.TemporaryDirectory() as folder:
                os.environ["MESHKIT_CHAOS_STATE"] = f"{folder}/state"
                Path(folder, "project").mkdir()
                with contextlib.chdir(Path(folder, "project")):
                    compare(clusters, options.nights, options.repeats)
        hook.shutdown()


if __name__ == "__main__":
    main()
