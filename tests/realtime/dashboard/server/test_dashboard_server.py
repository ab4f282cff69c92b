"""Tests for the dashboard server: its responses, the requests that it rejects, and read-only access."""

import asyncio
import gzip
import hashlib
import json
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from jsonschema import Draft202012Validator

from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.history.files.bundles import unpack_bundle
from meshkit_chaos.history.model import ResultQuery
from meshkit_chaos.history.store import History
from tests.support.dashboard.dashboard_server import Client, serve_history
from tests.support.history.history_builder import TWO_SCENARIOS, evidence_of, make_variant, open_test_history, write_results_dir

PAGES = ("/", "/grid.html", "/coverage.html", "/compare.html", "/gate.html", "/deliveries.html", "/binaries.html")


@pytest.fixture(scope="module")
def held(tmp_path_factory: pytest.TempPathFactory) -> Iterator[History]:
    """A history with two invocations of two scenarios, each invocation with an attached report."""
    folder = tmp_path_factory.mktemp("served")
    with open_test_history(folder / "history") as history:
        for number in range(2):
            out = write_results_dir(make_variant(evidence_of(TWO_SCENARIOS), number * 90_000), folder / f"out{number}")
            history.add(out, documents=lambda results: {"report.html": b"<script>alert(1)</script>"})
        yield history


@pytest.fixture(scope="module")
def results(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory of results directories, with one run in progress whose journal is unfinished."""
    folder = tmp_path_factory.mktemp("results")
    evidence = evidence_of(TWO_SCENARIOS)
    out = write_results_dir(evidence, folder / "now")
    journal = out / "runs/leader-killed/001/journal.jsonl"
    whole = journal.read_bytes().splitlines(keepends=True)
    journal.write_bytes(b"".join(whole[: len(whole) // 2]).replace(b'"title":"', b'"title":"<img src=x onerror=alert(1)>'))
    return folder


@pytest.fixture(scope="module")
def client(held: History, results: Path) -> Iterator[Client]:
    with serve_history(held, runs=results, names=("chaos.example.org",)) as served:
        yield served


def find_failed_run(held: History) -> tuple[str, str]:
    """Return the ids of an invocation and of a run of the failing scenario."""
    one = held.results(ResultQuery(scenarios=("too-strict",)))[0]
    return one.invocation, one.runs[0].run


@pytest.mark.parametrize(
    "path",
    [*PAGES, "/live.html", "/metrics", "/badge/release.svg", "/api/openapi.json", "/api/v1/scenarios", "/healthz", "/no"],
)
def test_every_response_has_security_headers(client: Client, path: str) -> None:
    """Every response forbids content sniffing, framing, referrers and external sources."""
    answer = client.get(path)
    assert answer.status == (404 if path == "/no" else 200)
    assert answer.headers["x-content-type-options"] == "nosniff"
    assert answer.headers["x-frame-options"] == "DENY"
    assert answer.headers["referrer-policy"] == "no-referrer"
    assert "default-src 'none'" in answer.headers["content-security-policy"]
    assert "frame-ancestors 'none'" in answer.headers["content-security-policy"]
    assert "unsafe" not in answer.headers["content-security-policy"]
    assert "server" not in answer.headers


@pytest.mark.parametrize("method", ["POST", "PUT", "DELETE", "PATCH", "OPTIONS", "TRACE", "FOO"])
@pytest.mark.parametrize("path", ["/", "/metrics", "/api/v1/scenarios", "/live/stream", "/healthz"])
def test_only_get_and_head_are_allowed(client: Client, method: str, path: str) -> None:
    """Any other method gets status 405 on every path."""
    assert client.get(path, method=method).status == 405


@pytest.mark.parametrize("path", ["/", "/metrics", "/live/stream"])
def test_head_is_get_without_a_body(client: Client, path: str) -> None:
    """A HEAD request completes with an empty body, even for the event stream."""
    answer = client.get(path, method="HEAD")
    assert (answer.status, answer.body) == (200, b"")


@pytest.mark.parametrize(
    "host", ["evil.example", "chaos.example.org.evil.example", "127.0.0.1.evil", "", "localhost@evil", "[::1"]
)
def test_unknown_host_header_is_rejected(client: Client, host: str) -> None:
    """Unknown host names are rejected, so that another site cannot read pages through DNS rebinding."""
    answer = client.get("/", headers={"Host": host})
    assert answer.status in (400, 421)
    assert b"<main" not in answer.body


@pytest.mark.parametrize(
    "host", ["localhost", "LOCALHOST:8080", "127.0.0.1:1", "[::1]:80", "chaos.example.org", "Chaos.Example.org:443"]
)
def test_loopback_and_allowed_hosts_are_accepted(client: Client, host: str) -> None:
    """Allowed hosts are accepted with any port, because a proxy may be in front of the server."""
    assert client.get("/", headers={"Host": host}).status == 200


def test_matching_etag_returns_304(client: Client) -> None:
    """An unchanged response is not sent again to a client that has its ETag."""
    first = client.get("/api/v1/scenarios")
    again = client.get("/api/v1/scenarios", headers={"If-None-Match": first.headers["etag"]})
    assert (again.status, again.body) == (304, b"")
    assert client.get("/api/v1/scenarios", headers={"If-None-Match": '"other"'}).status == 200


TRAVERSALS = (
    "../../../etc/passwd", "..%2f..%2f..%2fetc%2fpasswd", "%2e%2e/%2e%2e/etc/passwd", "....//etc/passwd", "/etc/passwd", "%00",
    "..\\..\\etc\\passwd", "{invocation}/../../index.sqlite", "{invocation}/%2e%2e/%2e%2e/index.sqlite", "{invocation}/",
    "{invocation}/journal.jsonl%00.html", "{invocation}.tar.gz/", "{invocation}", "{invocation}.tar", "index.sqlite", "~00",
)  # fmt: skip


@pytest.mark.parametrize(
    "place", ["/evidence/", "/", "/run/", "/scenario/", "/invocation/", "/badge/", "/badge/scenario/", "/api/v1/"]
)
@pytest.mark.parametrize("path", TRAVERSALS)
def test_path_traversal_reaches_no_file(client: Client, held: History, place: str, path: str) -> None:
    """A requested path is looked up in the index and is never used as a file system path."""
    answer = client.get(place + path.format(invocation=find_failed_run(held)[0]))
    if (place, path) == ("/invocation/", "{invocation}"):
        assert answer.status == 404
    assert answer.status in (400, 404)
    assert b"root:" not in answer.body
    assert b"SQLite" not in answer.body


def test_bundles_and_reports_are_served_as_downloads(client: Client, held: History) -> None:
    """Stored files are served as sandboxed attachments, because they are untrusted and must not render as dashboard pages."""
    invocation, _ = find_failed_run(held)
    assert f'href="../evidence/{invocation}.tar.gz"' in client.get(f"/invocation/{invocation}.html").text
    bundle = client.get(f"/evidence/{invocation}.tar.gz")
    assert unpack_bundle(held.bundles()[invocation], bundle.body)
    document = client.get(f"/evidence/{invocation}/report.html")
    assert document.body == b"<script>alert(1)</script>"
    for answer in (bundle, document):
        assert answer.headers["content-type"] == "application/octet-stream"
        assert answer.headers["content-disposition"].startswith(f'attachment; filename="{invocation}')
        assert "sandbox" in answer.headers["content-security-policy"]


def test_api_responses_match_openapi_schemas(client: Client, held: History) -> None:
    """Each endpoint's response is valid against its schema in the OpenAPI document."""
    described = json.loads(client.get("/api/openapi.json").body)
    invocation, run = find_failed_run(held)
    queries = {
        "/api/v1/scenarios": "",
        "/api/v1/invocations": "?limit=1",
        "/api/v1/invocations/{invocation}": "",
        "/api/v1/results": "?scenario=too-strict&verdict=fail&limit=1",
        "/api/v1/runs/{run}/what-if": "?objective=converge-one-leader&within=60",
    }
    assert set(queries) == set(described["paths"])
    for path, parameters in queries.items():
        answer = client.get(path.format(invocation=invocation, run=run) + parameters)
        assert answer.status == 200, answer.text
        schema = described["paths"][path]["get"]["responses"]["200"]["content"]["application/json"]["schema"]
        whole = {**schema, "components": described["components"]}
        found = json.loads(answer.body)
        Draft202012Validator(whole).validate(found)
        assert found, path


@pytest.mark.parametrize(
    "path",
    [
        "/api/v1/results",
        "/api/v1/results?scenario=",
        "/api/v1/results?scenario=x&limit=0",
        "/api/v1/results?scenario=x&limit=201",
        "/api/v1/results?scenario=x&limit=%F0%9D%9F%8F",
        "/api/v1/results?scenario=x&since=-1",
        "/api/v1/results?scenario=x&before=99999999999999999999",
        "/api/v1/results?scenario=x&verdict=good",
        "/api/v1/results?scenario=%00",
        "/api/v1/results?scenario=x&lmit=1",
        "/api/v1/invocations/%00",
        "/api/v1/runs/{run}/what-if?objective=converge-one-leader&within=nan",
        "/api/v1/runs/{run}/what-if?objective=converge-one-leader&within=inf",
        "/api/v1/runs/{run}/what-if?objective=converge-one-leader&within=0",
        "/api/v1/runs/{run}/what-if?objective=converge-one-leader&within=1e300",
        "/api/v1/runs/{run}/what-if?objective=nobody&within=1",
    ],
)
def test_invalid_api_request_gets_error_and_hint(client: Client, held: History, path: str) -> None:
    """An invalid request gets status 400 with a JSON error and hint, instead of a guess."""
    answer = client.get(path.format(run=find_failed_run(held)[1]))
    assert answer.status == 400, answer.text
    assert set(json.loads(answer.body)) == {"error", "hint"}


def test_what_if_reevaluates_without_saving(client: Client, held: History) -> None:
    """A different limit gives a verdict marked as a what-if, the recorded limit gives the recorded verdict, and nothing is
    written.
    """
    before = snapshot_history(held)
    _, run = find_failed_run(held)

    def asked(within: str) -> dict[str, object]:
        found: dict[str, object] = json.loads(
            client.get(f"/api/v1/runs/{run}/what-if?objective=converge-one-leader&within={within}").body
        )
        return found

    assert (asked("3")["verdict"], asked("3")["what_if"], asked("3")["recorded"]) == ("pass", True, "fail")
    assert (asked("0.5")["verdict"], asked("0.5")["what_if"]) == ("fail", False)
    assert snapshot_history(held) == before


def snapshot_history(held: History) -> tuple[object, ...]:
    return held.results(ResultQuery(invalidated=True)), held.bundles()


def test_the_history_is_open_for_reading_only(client: Client, held: History) -> None:
    """Neither a write transaction nor a raw SQL statement can change the served history."""
    with pytest.raises(HistoryProblem, match="was opened read-only"), held.database.writing():
        pass
    with pytest.raises(HistoryProblem, match="readonly"), held.database.reading() as connection:
        connection.exec_driver_sql("DELETE FROM results")


def test_a_run_in_progress_is_streamed_as_text(client: Client) -> None:
    """The live page and the stream show a run in progress. Its title is escaped in the page and JSON-encoded in the stream."""
    page = client.get("/live.html").text
    assert "&lt;img src=x" in page
    assert "<img" not in page
    with client.stream("/live/stream") as stream:
        assert stream.headers["content-type"].startswith("text/event-stream")
        lines = [json.loads(data) for kind, data in read_initial_events(stream) if kind == "line"]
    assert any(line["word"] == "inject" for line in lines)
    assert all(line["key"] == "now/runs/leader-killed/001" for line in lines)
    assert "<img" in "".join(line["text"] for line in lines)


def read_initial_events(stream: object) -> Iterator[tuple[str, str]]:
    """Yield server-sent events up to the first ``runs`` event, which follows all existing lines."""
    kind = ""
    for raw in stream:  # type: ignore[attr-defined]  # a response iterates over its lines
        name, _, value = raw.decode().rstrip("\n").partition(": ")
        kind = value if name == "event" else kind
        if name == "data":
            yield kind, value
            if kind == "runs":
                return


def test_watcher_follows_a_run_to_its_end(held: History, tmp_path: Path) -> None:
    """Appended lines are reported once, an incomplete line waits for its remainder, and a finished run is no longer listed."""
    from meshkit_chaos.base.clock import SystemClock  # noqa: PLC0415  # only here
    from meshkit_chaos.dashboard.live_runs import JournalFollower, RunWatcher  # noqa: PLC0415  # as above

    out = write_results_dir(evidence_of(TWO_SCENARIOS), tmp_path / "out")
    journal = out / "runs/leader-killed/001/journal.jsonl"
    (out / "runs/too-strict/001/journal.jsonl").unlink()
    whole = journal.read_bytes()
    half = len(whole) // 2
    journal.write_bytes(whole[:half])
    watch = RunWatcher(tmp_path, SystemClock())
    first = watch.poll()
    assert [run.scenario for run in first.runs] == ["leader-killed"]
    assert watch.poll().lines == ()
    journal.write_bytes(whole)
    last = watch.poll()
    assert last.runs == ()
    assert [*first.lines, *last.lines] == JournalFollower(journal.parent, "out/runs/leader-killed/001").more()
    assert RunWatcher(tmp_path, SystemClock()).poll().lines == ()
    assert hashlib.sha256(journal.read_bytes()).hexdigest() == hashlib.sha256(whole).hexdigest()


def test_watcher_follows_no_symlinks(tmp_path: Path) -> None:
    """Symlinks and pipes are skipped, and a file that is not a journal is reported as unreadable."""
    from meshkit_chaos.base.clock import SystemClock  # noqa: PLC0415  # only here
    from meshkit_chaos.dashboard.live_runs import RunWatcher  # noqa: PLC0415  # as above

    elsewhere = write_results_dir(evidence_of(TWO_SCENARIOS), tmp_path / "elsewhere" / "out")
    results = tmp_path / "results"
    (results / "out/runs/a").mkdir(parents=True)
    (results / "out/invocation.jsonl").write_bytes(b"")
    (results / "linked").symlink_to(elsewhere)
    (results / "out/runs/a/001").symlink_to(elsewhere / "runs/leader-killed/001")
    (results / "out/runs/a/002").mkdir()
    (results / "out/runs/a/002/journal.jsonl").symlink_to(elsewhere / "runs/leader-killed/001/journal.jsonl")
    (results / "out/runs/a/003").mkdir()
    os.mkfifo(results / "out/runs/a/003/journal.jsonl")
    (results / "out/runs/a/004").mkdir()
    (results / "out/runs/a/004/journal.jsonl").write_bytes(b"\x00\xff not a journal\n" * 10)
    state = RunWatcher(results, SystemClock()).poll()
    assert [(run.key, run.phase) for run in state.runs] == [("out/runs/a/004", "the journal is unreadable")]
    assert state.lines == ()


def test_run_page_uses_what_if_endpoint(client: Client, held: History) -> None:
    """A served run page refers to the what-if endpoint by a relative URL that works."""
    _, run = find_failed_run(held)
    page = client.get(f"/run/{run}.html").text
    assert f'data-ask="../api/v1/runs/{run}/what-if"' in page
    assert client.get(f"/api/v1/runs/{run}/what-if?objective=converge-one-leader&within=3").status == 200


def test_internal_error_leaks_no_details(held: History) -> None:
    """The client gets a generic 500 response with the usual headers. The details are only for the log."""
    from meshkit_chaos.dashboard.server.app import ServerComponents, create_app  # noqa: PLC0415  # needs the packages that dashboard_server checks for

    class Broken:
        def current(self) -> None:
            raise RuntimeError("secret in grid.html")

    parts: Any = Broken()
    app = create_app(ServerComponents(sources=parts))
    scope = {
        "type": "http", "method": "GET", "path": "/grid.html", "raw_path": b"/grid.html", "query_string": b"",
        "headers": [(b"host", b"localhost")], "http_version": "1.1", "scheme": "http", "server": ("localhost", 80),
    }  # fmt: skip
    sent: list[dict[str, Any]] = []

    async def asked() -> None:
        async def receive() -> dict[str, Any]:
            return {"type": "http.request", "body": b"", "more_body": False}

        async def send(message: Any) -> None:
            sent.append(message)

        await app(scope, receive, send)

    with pytest.raises(RuntimeError, match="secret"):
        asyncio.run(asked())
    assert sent[0]["status"] == 500
    assert (b"x-frame-options", b"DENY") in sent[0]["headers"]
    assert b"secret" not in sent[1]["body"]
    assert b"internal error" in sent[1]["body"]


def test_page_is_gzipped_only_if_accepted(client: Client) -> None:
    """A client that accepts gzip gets the same content compressed, and other clients get it uncompressed."""
    plain = client.get("/grid.html")
    packed = client.get("/grid.html", headers={"Accept-Encoding": "br, gzip;q=0.8"})
    assert (plain.headers.get("content-encoding"), packed.headers["content-encoding"]) == (None, "gzip")
    assert strip_footer(gzip.decompress(packed.body).decode()) == strip_footer(plain.text)
    assert len(packed.body) < len(plain.body) / 2
    assert {plain.headers["vary"], packed.headers["vary"]} == {"Accept-Encoding"}
    again = client.get("/grid.html", headers={"Accept-Encoding": "gzip", "If-None-Match": packed.headers["etag"]})
    assert again.status == 304 or again.headers["etag"] != packed.headers["etag"]  # a minute may have gone by
    assert "content-encoding" not in client.get("/healthz", headers={"Accept-Encoding": "gzip"}).headers


def strip_footer(page: str) -> str:
    """Return the page without its footer, which contains the current time."""
    return page.partition("<footer")[0]


@pytest.mark.parametrize(
    ("header", "takes"),
    [
        ("", False),
        ("gzip", True),
        ("br, GZIP ; q=0.5", True),
        ("gzip;q=0", False),
        ("gzip;q=0.000", False),
        ("x-gzip, *", False),
    ],
)
def test_accept_encoding_header_is_parsed(header: str, takes: bool) -> None:
    """Only an explicit gzip entry counts, and a weight of zero means no, as RFC 9110 specifies."""
    from meshkit_chaos.dashboard.server.app import accepts_gzip  # noqa: PLC0415  # needs the packages that dashboard_server checks for

    assert accepts_gzip(header) is takes
