"""Measure many concurrent pipelines that report failures with five causes into a real PostgreSQL, and send notifications.

``python bench/notify.py [--pipelines 1000] [--processes 4] [--threads 12] [--sqlite] [--bucket]``. Each pipeline runs ``notify
send`` in a thread, with its own connection. PostgreSQL (Debian's postgresql) syncs to disk. With ``--bucket``, each pipeline
stores 1 MB of evidence in SeaweedFS. The tracker and the chat are the tests' fakes. The script fails if a message is lost.
"""

import argparse
import contextlib
import itertools
import os
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

from tests.support.history import bucket_server  # the tests' folders come first
from tests.support.history.postgres_server import run_postgres  # as above
from tests.support.notify.fake_github import FakeGitHub  # as above
from tests.support.notify.fake_slack import FakeSlack  # as above
from tests.support.notify.pipeline_storm import (  # as above
    CAUSES,
    ROUTES,
    TOKENS,
    LoadResult,
    run_pipelines,
    write_failed_results,
)
from tests.support.notify.threaded_server import serve_in_thread  # as above


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--pipelines", type=int, default=1000)
    parser.add_argument("--processes", type=int, default=4)
    parser.add_argument("--threads", type=int, default=12)
    parser.add_argument("--sqlite", action="store_true")
    parser.add_argument("--bucket", action="store_true")
    options = parser.parse_args()
    tracker, chat = FakeGitHub(token=TOKENS["TRACKER_TOKEN"], lag_s=1.0), FakeSlack(token=TOKENS["CHAT_TOKEN"])
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        location = str(folder / "history") if options.sqlite else stack.enter_context(run_postgres(fsync="on"))
        if options.bucket:
            os.environ.update(bucket_server.s3_variables(stack.enter_context(bucket_server.run_s3_server(folder / "bucket"))))
        artifacts = f"s3://{bucket_server.BUCKET}" if options.bucket else ""
        outs = write_failed_results(folder / "outs", options.pipelines, ballast=10**6 if options.bucket else 0)
        routes = ROUTES.format(
            tracker=stack.enter_context(serve_in_thread(tracker)), chat=stack.enter_context(serve_in_thread(chat))
        )
        (folder / "routes.yaml").write_text(routes, encoding="utf-8")
        where = ("SQLite" if options.sqlite else "PostgreSQL") + (" and a bucket" if options.bucket else "")
        print(f"{len(outs)} pipelines of {len(CAUSES)} causes, {options.processes * options.threads} at a time, {where}")
        before = cpu_seconds()
        with sample_cpu() as course:
            storm = run_pipelines(
                location, folder, outs, processes=options.processes, threads=options.threads, artifacts=artifacts
            )
        print_results(storm, cpu_seconds() - before, course)
        print(f"tickets, messages        {len(tracker.issues)}, {len(chat.messages)}")


def cpu_seconds() -> Counter[str]:
    """Return the CPU time of the finished pipelines, and of each server with all its processes."""
    spent = Counter(pipelines=os.times().children_user + os.times().children_system)
    children: dict[int, list[tuple[int, str, int]]] = {}
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # it ended meanwhile
            name, _, rest = (process / "stat").read_text().partition("(")[2].rpartition(")")
            fields = rest.split()
            children.setdefault(int(fields[1]), []).append((int(process.name), name, sum(map(int, fields[11:15]))))
    waiting = children.get(os.getpid(), [])
    while waiting:
        pid, name, ticks = waiting.pop()
        spent[name] += ticks / os.sysconf("SC_CLK_TCK")
        waiting += children.get(pid, [])
    return spent


@contextlib.contextmanager
def sample_cpu() -> Iterator[dict[float, float]]:
    """Record the CPU seconds of all processes twice a second."""
    begun, over, course = time.monotonic(), threading.Event(), {0.0: cpu_seconds().total()}

    def watch() -> None:
        while not over.wait(0.5):
            course[time.monotonic() - begun] = cpu_seconds().total()

    watcher = threading.Thread(target=watch)
    watcher.start()
    try:
        yield course
    finally:
        over.set()
        watcher.join()


def print_results(storm: LoadResult, processor: Counter[str], course: dict[float, float]) -> None:
    count, fifth = len(storm.ends), max(len(storm.ends) // 5, 1)
    marks = [0.0, *storm.ends[fifth - 1 :: fifth]]
    rates = ", ".join(f"{fifth / (end - begin):.1f}" for begin, end in itertools.pairwise(marks))
    spent = [min((abs(at - mark), total) for at, total in course.items())[1] for mark in marks]
    costs = ", ".join(f"{1000 * (end - begin) / fifth:.0f}" for begin, end in itertools.pairwise(spent))
    each = Counter({name: value / count for name, value in storm.spent.items()})
    shares = ", ".join(f"{name} {1000 * seconds / count:.0f}" for name, seconds in processor.items())
    print(f"pipelines a second       {count / storm.ends[-1]:.1f}   (by fifths: {rates})")
    print(f"last first message       {storm.last_s:.1f} s")
    print(f"processor for each       {1000 * processor.total() / count:.0f} ms   ({shares}; by fifths: {costs})")
    print(f"statements for each      {each['statements']:.1f}, {each['locked_statements']:.1f} of them under the lock")
    print(f"under the lock           {1000 * each['locked_s']:.0f} ms, {1000 * each['locked_processor_s']:.1f} ms of processor")


if __name__ == "__main__":
    main()
