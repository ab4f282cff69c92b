"""Runs in which a member's metrics page is rewritten."""

import json

import httpx2

from meshkit_chaos.verdict.journal.reader import read_record
from meshkit_chaos.verdict.journal.record import Record
from tests.support.run.virtual_runs import (
    FinishedInvocation,
    Staged,
)

METRICS = "/metrics"


def record_of(invoked: FinishedInvocation, number: int = 1, scenario: str = "leader-killed") -> Record:
    return read_record(invoked.out / "runs" / scenario / f"{number:03d}")


def page(answer: httpx2.Response, text: str) -> httpx2.Response:
    return httpx2.Response(200, headers={"content-type": "text/plain; version=0.0.4"}, content=text.encode())


def with_metric(line: str, *, since: float = 0.0) -> Staged:
    """Return a setup that replaces every member's leader metric with ``line``, from ``since`` seconds on."""

    def pages(member: str, path: str, answer: httpx2.Response, seconds: float) -> httpx2.Response:
        if path != METRICS or seconds < since:
            return answer
        kept = [one for one in answer.text.splitlines() if not one.startswith("etcd_server_is_leader ")]
        return page(answer, "\n".join([*kept, line]) + "\n")

    return Staged(pages=pages)


def _first_verdict(invoked: FinishedInvocation) -> str:
    return str(json.loads((invoked.out / "verdict.json").read_bytes())["runs"][0]["verdict"])
