"""A script that runs one nightly job per simulated cluster.

Each job holds its cluster's lease and reports to a shared history.

Run ``python cluster_jobs.py CLUSTERS`` in a directory with the YAML files. Environment variables give the location of the
history. Each job is a process that keeps nothing but its results directory. Jobs are forked after the imports, which saves most
of their run time.
"""

import multiprocessing
import sys
from dataclasses import dataclass

from meshkit_chaos.cli import reduce_gc_frequency
from meshkit_chaos.cli.app import run

COMMIT = "4f1c9e2" + "0" * 33


@dataclass(frozen=True)
class Job:
    """One nightly job. ``slow``: its cluster elects a leader too slowly. ``repeated``: it reports twice, like a rerun job."""

    cluster: str
    out: str
    slow: bool
    repeated: bool


def plan_jobs(clusters: int) -> list[Job]:
    """Return one job per cluster, and two competing jobs for every tenth cluster."""
    return [
        Job(f"site-{number}", f"results/{number}{rival}", slow=number % 4 == 3, repeated=number % 7 == 0)
        for number in range(clusters)
        for rival in ("ab" if number % 10 == 0 else "a")
    ]


def run_job(job: Job) -> None:
    where = ["--env", "slow.yaml" if job.slow else "lab.yaml", "--lease", job.cluster, "--wait", "10m"]
    subject = [f"--subject={pair}" for pair in (f"cluster={job.cluster}", f"commit={COMMIT}", "branch=main")]
    assert run(["run", *where, *subject, "--seed", "1", "--out", job.out]) == job.slow, job
    for _ in range(1 + job.repeated):
        assert run(["notify", "send", job.out, "--wait", "10m"]) == 0, job


def main(clusters: int) -> None:
    import psycopg  # noqa: F401, PLC0415  # import once, before forking
    import sqlalchemy.dialects.postgresql  # noqa: F401, PLC0415  # as above

    reduce_gc_frequency()
    assert run(["run", "--out", "rehearsal"]) == 0
    assert run(["notify", "preview", "rehearsal", "--history", "rehearsed", "--artifacts", "rehearsed"]) == 0
    with multiprocessing.get_context("fork").Pool(min(16, clusters // 3), maxtasksperchild=1) as runners:
        runners.map(run_job, plan_jobs(clusters), chunksize=1)


if __name__ == "__main__":
    main(int(sys.argv[1]))
