"""Tests that an unavailable database or bucket is retried for the configured time, and that a rejection is not retried."""

import contextlib
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.environments.network.loopback_server import HttpResponse, Request
from meshkit_chaos.history.index.database import open_postgres
from meshkit_chaos.history.leases import Leases
from meshkit_chaos.history.retry import WAIT_VARIABLE, HistoryAway, Retry
from meshkit_chaos.history.stores import s3 as buckets
from meshkit_chaos.history.stores.s3 import BucketStore
from meshkit_chaos.slo import Duration
from tests.support.gate.gate_commands import SUBJECT_OPTIONS, import_standard_run
from tests.support.gate.git_repository import init_repository
from tests.support.history import bucket_server
from tests.support.history.postgres_server import crash_postgres, restart_postgres, run_postgres
from tests.support.notify.threaded_server import serve_in_thread
from tests.support.run.in_process_cli import command

FAIL_ON_RETRY = Retry(wait_s=60, warn=pytest.fail)


def test_retry_gives_up_at_its_deadline(golden) -> None:
    """Retrying stops after the configured time, even if retries are nested, and a pause causes a warning."""
    clock, warnings = ManualClock(), list[str]()
    began = clock.monotonic_ns()

    def sleep(seconds: float) -> None:
        clock.advance_to(clock.monotonic_ns() + int(seconds * 10**9) + 1)

    retry = Retry(wait_s=60, warn=warnings.append, clock=clock, sleep=sleep)

    def away() -> None:
        raise HistoryAway("no response", hint="start it")

    with pytest.raises(HistoryProblem) as caught:
        retry(retry, away)
    assert (clock.monotonic_ns() - began) // 10**9 == 60
    assert warnings[0] == golden
    assert caught.value.hint == golden


@pytest.mark.parametrize(
    ("wait", "code", "told"),
    [("", 2, f"{WAIT_VARIABLE}=5m"), ("10ms", 2, "retrying"), ("soon", 4, WAIT_VARIABLE)],
)
def test_commands_wait_as_the_variable_says(
    wait: str, code: int, told: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Commands retry for the time in the environment variable. Without it, they fail at once and name the variable."""
    monkeypatch.setenv(WAIT_VARIABLE, wait)
    ended = command("history", "list", "--history", f"postgresql:///chaos?host={tmp_path}")
    assert (ended.code, told in ended.err) == (code, True), ended


def test_bucket_uploads_only_missing_files_and_does_not_retry_403(monkeypatch: pytest.MonkeyPatch) -> None:
    """Adding a file again only checks that it exists, and uploads it if a prune removed it. A rejection is not retried."""
    statuses, methods = [200, 200, 404, 200, 403], list[str]()

    async def bucket(request: Request) -> HttpResponse:
        methods.append(request.method)
        return HttpResponse(status=statuses.pop(0), headers={"ETag": '"1"', "Last-Modified": "Thu, 01 Jan 2026 00:00:00 GMT"})

    with serve_in_thread(bucket) as address:
        for name, value in bucket_server.s3_variables(address).items():
            monkeypatch.setenv(name, value)
        store = BucketStore("s3://chaos", retry=FAIL_ON_RETRY)
        assert [store.add({"runs/a": b"x"}) for _ in range(3)] == [1, 0, 1]
        with pytest.raises(HistoryProblem, match="cannot be written"):
            store.add({"runs/b": b"x"})
    assert methods == ["PUT", "HEAD", "HEAD", "PUT", "PUT"]


@pytest.mark.parametrize(("status", "code"), [(503, 2), (403, 0)])
def test_unavailable_bucket_closes_the_gate_but_403_is_a_note(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, status: int, code: int
) -> None:
    """An unavailable bucket closes the gate, but a bucket that may not be listed only causes a note."""

    async def bucket(_: Request) -> HttpResponse:
        return HttpResponse(status=status)

    init_repository(tmp_path, monkeypatch)
    import_standard_run("passed")
    monkeypatch.setattr(buckets, "_RETRIES", {"max_retries": 0})
    with serve_in_thread(bucket) as address:
        for name, value in bucket_server.s3_variables(address).items():
            monkeypatch.setenv(name, value)
        ended = command("gate", "check", *SUBJECT_OPTIONS, "--artifacts", "s3://chaos")
    assert (ended.code, "s3://chaos cannot be listed" in ended.out) == (code, True), ended


def test_lease_is_released_after_a_server_crash() -> None:
    """The release is retried until the server is back, because the cluster would otherwise count as broken the next night."""
    with run_postgres() as url, contextlib.ExitStack() as stack:
        database = open_postgres(url, retry=Retry(wait_s=300, sleep=lambda _: stack.enter_context(restart_postgres(url))))
        stack.callback(database.close)
        lease = Leases(database).take("eu-1", holder="run 1", lasting=Duration.parse("1h"))
        crash_postgres(url)
        assert lease is not None
        assert Leases(database).release("eu-1", token=lease.token)


def test_connection_limit_is_retried_but_a_wrong_name_is_not() -> None:
    """ "Too many clients" is retried until a connection is free, but an unknown database fails at once."""
    with run_postgres(max_connections=1, superuser_reserved_connections=0) as url:
        other, warnings = open_postgres(url, retry=Retry(wait_s=300)), list[str]()
        open_postgres(url, retry=Retry(wait_s=300, warn=warnings.append, sleep=lambda _: other.close())).close()
        assert "too many clients" in warnings[0]
        with pytest.raises(HistoryProblem, match="does not exist"):
            open_postgres(url.replace("/postgres?", "/misspelt?"), retry=Retry(wait_s=300, warn=warnings.append))
        assert all("too many clients" in line for line in warnings)
