"""A test of a nightly run in many clusters that share one PostgreSQL server and one bucket, both of which have an outage.

``MESHKIT_CHAOS_CLUSTERS=200`` runs it at full size, with a bucket outage of one minute. ``-s`` prints the resulting history
sizes.
"""
# ruff: noqa: T201  # the figures of the operator's page

import contextlib
import io
import os
import re
import signal
import statistics
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import httpx2
import pytest

from meshkit_chaos.cli.app import run
from meshkit_chaos.history.index.tables import metadata
from meshkit_chaos.history.leases import Leases
from meshkit_chaos.history.maintenance.verification import verify_history
from meshkit_chaos.history.model import ResultQuery
from meshkit_chaos.history.opening import open_history
from meshkit_chaos.history.retry import WAIT_VARIABLE
from meshkit_chaos.history.store import History
from meshkit_chaos.verdict.invocation_log import read_invocation_log
from tests.support.history import bucket_server, postgres_server
from tests.support.notify import cluster_jobs
from tests.support.notify.fake_github import FakeGitHub
from tests.support.notify.fake_slack import FakeSlack
from tests.support.notify.pipeline_storm import ROUTES, TOKENS
from tests.support.notify.threaded_server import serve_in_thread
from tests.support.run.virtual_runs import ENVIRONMENT, scenario_file_text, scenario_text

CLUSTERS = int(os.environ.get("MESHKIT_CHAOS_CLUSTERS", "12"))
pytestmark = pytest.mark.timeout(max(600, 9 * CLUSTERS))

OUTAGE_S = min(60, CLUSTERS / 2)
JOBS = cluster_jobs.plan_jobs(CLUSTERS)
ARTIFACTS = f"s3://{bucket_server.BUCKET}"
OBJECTIVES = "[{id: lenient, converge: one-leader, within: 5s}, {id: strict, converge: one-leader, within: 2s}]"
PAGES = ("index.html", "grid.html", "deliveries.html")


def write_yaml_files(*, tracker: str, chat: str) -> None:
    """Write the configuration, with a policy per objective.

    All clusters meet the lenient one; slow ones miss the strict one.
    """
    Path("chaos-scenarios.yaml").write_text(scenario_file_text(scenario_text(objectives=OBJECTIVES)))
    Path("lab.yaml").write_text(ENVIRONMENT)
    Path("slow.yaml").write_text(ENVIRONMENT.replace("1500ms", "2700ms"))
    summaries = "  - {id: nights, to: [chat], occasions: [summary]}\n"
    Path("chaos-notify.yaml").write_text(ROUTES.format(tracker=tracker, chat=chat) + summaries)
    for name in ("lenient", "strict"):
        wanted = f"{{id: all, scenarios: [leader-killed], objectives: [{name}], clusters: {[job.cluster for job in JOBS]}}}"
        Path(f"{name}.yaml").write_text(f"version: 1\nmatch: commit\nsimulated: accepted\nrequirements: [{wanted}]\n")


@contextlib.contextmanager
def start_python_process(name: str, *words: str, **variables: str) -> Iterator[subprocess.Popen[bytes]]:
    with Path(f"{name}.log").open("wb") as log:
        process = subprocess.Popen(
            [sys.executable, *words], env=os.environ | variables, stdout=log, stderr=log, process_group=0
        )
    try:
        yield process
    finally:
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


@contextlib.contextmanager
def serve_dashboard() -> Iterator[httpx2.Client]:
    with start_python_process(
        "dashboard", "-m", "meshkit_chaos", "dashboard", "serve", "--port=0", "--policy=lenient.yaml"
    ) as process:
        while not (address := re.search(r"http://127[\d.:]+", said := Path("dashboard.log").read_text())):
            assert process.poll() is None, said
            time.sleep(0.2)
        with httpx2.Client(base_url=address[0], trust_env=False, timeout=300) as client:
            yield client


def run_gate_check(policy: str) -> int:
    with contextlib.redirect_stdout(io.StringIO()):
        return run(["gate", "check", f"--policy={policy}.yaml", f"--subject=commit={cluster_jobs.COMMIT}"])


@dataclass
class ConcurrentReader:
    """A client that queries the gate and the dashboard while the jobs run."""

    history: History
    pages: httpx2.Client
    answers: Counter[tuple[str, int]] = field(default_factory=Counter)
    page_s: list[float] = field(default_factory=list)

    def right(self) -> dict[str, int]:
        """Return the exit code that each policy must give, based on the clusters that have reported."""
        reported = {one.subject["cluster"] for one in self.history.invocations()}
        failed = any(job.slow and job.cluster in reported for job in JOBS)
        return {"lenient": 0 if len(reported) == CLUSTERS else 2, "strict": 1 if failed else 2}

    def poll(self) -> None:
        for policy, before in self.right().items():
            answer = run_gate_check(policy)
            assert answer in (before, self.right()[policy]), policy
            self.answers[policy, answer] += 1
        for page in PAGES:
            self.page_s.append(self.pages.get(page).raise_for_status().elapsed.total_seconds())
        time.sleep(CLUSTERS / 100)  # leave CPU time for the jobs


def test_outages_lose_and_duplicate_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """One cause gets one ticket, the gate opens with the last cluster, the dashboard responds, and a backup restores
    everything.
    """
    monkeypatch.chdir(tmp_path)
    tracker, chat, away = FakeGitHub(token=TOKENS["TRACKER_TOKEN"]), FakeSlack(token=TOKENS["CHAT_TOKEN"]), threading.Event()
    with contextlib.ExitStack() as stack:
        enter = stack.enter_context
        url, bucket = enter(postgres_server.run_postgres()), enter(bucket_server.run_s3_server(tmp_path / "bucket"))
        places = {
            "MESHKIT_CHAOS_HISTORY": url,
            "MESHKIT_CHAOS_ARTIFACTS": ARTIFACTS,
            "MESHKIT_CHAOS_STATE": str(tmp_path / "s"),
        }
        for name, value in (
            TOKENS | places | bucket_server.s3_variables(enter(bucket_server.relay_with_outage(bucket, away=away)))
        ).items():
            monkeypatch.setenv(name, value)
        write_yaml_files(tracker=enter(serve_in_thread(tracker)), chat=enter(serve_in_thread(chat)))
        history = enter(open_history(url, artifacts=ARTIFACTS))
        reader = ConcurrentReader(history, enter(serve_dashboard()))
        night = enter(start_python_process("jobs", cluster_jobs.__file__, str(CLUSTERS), **{WAIT_VARIABLE: "10m"}))

        def waited_for(what: str) -> bool:
            said = Path("jobs.log").read_text()
            assert night.poll() is None, said[-3000:]
            assert time.monotonic() < deadline, f"no job reported that it waits for {what}:\n{said[-3000:]}"
            return re.search(rf"{what}.*retrying", said) is not None

        while night.poll() is None and len(history.invocations()) < CLUSTERS // 4:
            reader.poll()
        backup = dump_database(url)
        postgres_server.crash_postgres(url)
        deadline = time.monotonic() + 300 + OUTAGE_S
        assert run_gate_check("lenient") == 2
        while not waited_for("postgresql://"):
            time.sleep(0.5)
        away.set()
        enter(postgres_server.restart_postgres(url))
        back = time.monotonic() + OUTAGE_S
        while time.monotonic() < back or not waited_for(ARTIFACTS):
            reader.poll()
        away.clear()
        while night.poll() is None:
            reader.poll()
        assert night.returncode == 0, Path("jobs.log").read_text()[-3000:]
        reader.poll()

        assert set(reader.answers) >= {("lenient", 2), ("lenient", 0), ("strict", 1)}
        assert sorted(one.subject["cluster"] for one in history.invocations()) == sorted(job.cluster for job in JOBS)
        assert (verify_history(history).problems, Leases(history.database).list_held()) == ((), ())
        assert_jobs_did_not_overlap()
        print_sizes(history, reader)
        check_restore(history, url, backup)
        nights = {one.thread for one in history.deliveries() if one.occasion == "summary"}  # two if the test ran across noon
        assert (len(tracker.issues), len(chat.messages), tracker.wrong, chat.wrong) == (1, 1 + len(nights), [], [])


def assert_jobs_did_not_overlap() -> None:
    """Assert that, of two jobs in one cluster, the later one started after the earlier one wrote its last line."""
    for second in (job.out for job in JOBS if job.out.endswith("b")):
        outs = Path(second), Path(second.removesuffix("b") + "a")
        earlier, later = sorted(
            (read_invocation_log(out)[0].wall_ns, (out / "invocation.jsonl").stat().st_mtime_ns) for out in outs
        )
        assert earlier[0] < earlier[1] < later[0]


def dump_database(url: str) -> str:
    subprocess.run([postgres_server.find_postgres_bin() / "pg_dump", "--format=custom", "--file=chaos.dump", url], check=True)
    return "chaos.dump"


def check_restore(history: History, url: str, backup: str) -> None:
    """Follow the documented restore procedure, and assert that an early dump plus the bucket gives the full history."""
    programs, restored_url = postgres_server.find_postgres_bin(), url.replace("/postgres?", "/anew?")
    subprocess.run([programs / "psql", "--quiet", "--command=CREATE DATABASE anew", url], check=True)
    subprocess.run([programs / "pg_restore", f"--dbname={restored_url}", backup], check=True)
    with open_history(restored_url, artifacts=ARTIFACTS) as copy:
        assert len(copy.invocations()) < len(JOBS)
        assert run(["history", "rebuild", "--history", restored_url]) == 0
        assert copy.results(ResultQuery()) == history.results(ResultQuery())
        assert {one.key: one.state for one in copy.deliveries()} == {one.key: one.state for one in history.deliveries()}
    assert run(["notify", "flush", "--history", restored_url]) == 0


def print_sizes(history: History, onlooker: ConcurrentReader) -> None:
    print(f"\n{len(JOBS)} jobs; the gate said {dict(onlooker.answers)}")
    print(
        f"{len(onlooker.page_s)} pages: median {statistics.median(onlooker.page_s):.2f} s, worst {max(onlooker.page_s):.2f} s"
    )
    with history.database.reading() as connection:
        for table in metadata.tables:
            rows, size = connection.exec_driver_sql(f"SELECT count(*), pg_total_relation_size('{table}') FROM {table}").one()
            print(f"{table:16} {rows:6} rows  {size // 1000:6} kB")
    names = history.store.names()
    for kind in sorted({name.partition("/")[0] for name in names}):
        sizes = [len(history.store.read(name)) for name in names if name.startswith(kind)]
        print(f"{kind + '/':16} {len(sizes):6} files {sum(sizes) // 1000:6} kB")
