"""Tests for ``lint`` against the metrics that a target exports, from a saved page or a live URL."""

import http.server
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from meshkit_chaos.authoring import exported_metrics
from meshkit_chaos.environments.sampling.scrape.fetcher import ScrapeFailure
from meshkit_chaos.run.targets.persistent import attach_environment
from meshkit_chaos.scenario.loading import load_environment
from meshkit_chaos.slo import Duration
from tests.support.run.in_process_cli import command, write_scenario_files
from tests.support.run.virtual_runs import ENVIRONMENT, INDICATORS, scenario_file_text

METRICS_PAGE = 'etcd_server_is_leader 1\nmesh_shards{state="ok",zone="a"} 3\nmesh_shards{state="lost",zone="a"} 0\n'


@pytest.fixture
def file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A scenario file whose queries match the saved metrics page."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "metrics.txt").write_text(METRICS_PAGE, encoding="utf-8")
    return write_scenario_files(tmp_path / "docs")


class MetricsHandler(http.server.BaseHTTPRequestHandler):
    """Serves the metrics page at /metrics."""

    def do_GET(self) -> None:
        self.send_response(200 if self.path == "/metrics" else 404)
        self.send_header("content-type", "text/plain; version=0.0.4")
        self.end_headers()
        self.wfile.write(METRICS_PAGE.encode())

    def log_message(self, *_: object) -> None:
        """Suppress request logging."""


@pytest.fixture
def address() -> Iterator[str]:
    """The base URL of a server with the metrics page."""
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), MetricsHandler) as server:
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        yield f"http://127.0.0.1:{server.server_address[1]}"
        server.shutdown()
        thread.join()


def write_scenarios_with_query(tmp_path: Path, query: str) -> Path:
    indicators = INDICATORS + f"  other: {{promql: '{query}', good: \"== 3\"}}\n"
    return write_scenario_files(tmp_path / "docs", scenario_file_text(indicators=indicators).replace("hold: 3s", "hold: 6s"))


def test_queries_that_match_the_page_pass(file: Path) -> None:
    """Queries that use only exported metrics pass lint."""
    assert command("lint", file, "--exposition", "metrics.txt").code == 0


@pytest.mark.parametrize(
    ("query", "code", "said"),
    [
        ("sum(mesh_shard)", 4, "did you mean mesh_shards?"),
        ('sum(mesh_shards{sate="ok"})', 4, "did you mean state?"),
        ('sum(mesh_shards{state="okk"})', 0, "did you mean ok?"),
        ('sum(mesh_shards{state=~"lo.*"})', 0, ""),
        ('sum(mesh_shards{state!="lost"})', 0, ""),
        ("max(sum by (zon) (mesh_shards))", 0, "groups by 'zon'"),
        ("max(sum by (zone, member) (mesh_shards))", 0, ""),
        ('sum(mesh_shards{member="node-1"})', 0, ""),
        ("count(up == 1)", 0, ""),
    ],
)
def test_names_and_labels_are_compared(tmp_path: Path, file: Path, query: str, code: int, said: str) -> None:
    """An unknown metric or label is an error, and an unseen label value is a warning. Each suggests the closest match."""
    del file
    ended = command(
        "lint",
        write_scenarios_with_query(tmp_path, query),
        "--env",
        tmp_path / "docs" / "lab.yaml",
        "--exposition",
        "metrics.txt",
    )
    output = "\n".join(line for line in ended.out.splitlines() if "MC114" not in line)
    assert ended.code == code, ended
    assert said in output
    assert bool(said) == ("metrics.txt" in output)


def test_live_option_fetches_the_page(tmp_path: Path, file: Path, address: str) -> None:
    """With --live, queries are checked against the page at that URL."""
    del file
    ended = command("lint", write_scenarios_with_query(tmp_path, "sum(mesh_shard)"), "--live", f"{address}/metrics")
    assert ended.code == 4
    assert "did you mean mesh_shards?" in ended.out


@pytest.mark.parametrize(
    "more",
    [
        ("--exposition", "none.txt"),
        ("--exposition", "docs/lab.yaml"),
        ("--exposition", "empty.txt"),
        ("--exposition", "metrics.txt", "--live", "http://127.0.0.1:1/metrics"),
        ("--live", "127.0.0.1:1/metrics"),
        ("--live", "http://127.0.0.1:1/metrics"),
    ],
)
def test_unusable_metrics_page_exits_with_4(tmp_path: Path, file: Path, more: tuple[str, ...]) -> None:
    """A missing, empty or unreachable page is an error, so lint does not silently skip the check."""
    (tmp_path / "empty.txt").write_text("", encoding="utf-8")
    ended = command("lint", file, *more)
    assert ended.code == 4
    assert ended.err


@pytest.mark.parametrize(("failures", "instrument", "code"), [(1, True, 0), (2, True, 0), (3, True, 4), (1, False, 4)])
def test_a_request_is_retried_only_if_lint_itself_was_stalled(file, address, monkeypatch, failures, instrument, code):
    """Lint retries twice if the failure was on its own side, and not at all otherwise."""
    failed, real = [ScrapeFailure("too slow", instrument=instrument)] * failures, exported_metrics.fetch_page

    async def fetch(*arguments, **options):
        return failed.pop() if failed else await real(*arguments, **options)

    monkeypatch.setattr(exported_metrics, "fetch_page", fetch)
    assert command("lint", file, "--live", f"{address}/metrics").code == code


def test_live_url_without_page_exits_with_4(file: Path, address: str) -> None:
    """The error for a missing page includes the HTTP status."""
    ended = command("lint", file, "--live", f"{address}/other")
    assert ended.code == 4
    assert "404" in ended.err


ATTACHED_ENVIRONMENT = """version: 1
name: mesh
kind: attached
members: [{name: node-1, ports: {http: PORT}}]
host: 127.0.0.1
levers:
  pause: {do: ["false"], undo_with: resume}
  resume: {do: ["false"]}
roles: {leader: {tcp: {address: "${member.host}:${member.port.http}"}}}
observe:
  up: {command: ["false"], prints: "yes"}
  paused: {command: ["false"], prints: "yes"}
  identity: {command: ["false"]}
metrics: {url: "http://${member.host}:${member.port.http}/metrics"}
"""


@pytest.fixture
def attached(tmp_path: Path, address: str) -> Path:
    """An attached environment file whose one member serves the metrics page. Its commands must never be run."""
    path = tmp_path / "attached.yaml"
    path.write_text(ATTACHED_ENVIRONMENT.replace("PORT", address.rpartition(":")[2]), encoding="utf-8")
    return path


def test_the_page_that_an_environment_names_is_used(tmp_path: Path, file: Path, golden) -> None:
    """``metrics: {exposition: …}`` is relative to the environment file, and applies whenever lint uses that environment."""
    del file
    scenarios = write_scenarios_with_query(tmp_path, "sum(mesh_shard)")
    lab = tmp_path / "docs" / "lab.yaml"
    lab.write_text(ENVIRONMENT.replace("metrics:\n", "metrics:\n  exposition: page.txt\n"), encoding="utf-8")
    ended = command("lint", scenarios)
    assert ended.code == 4
    assert ended.err == golden
    (tmp_path / "docs" / "page.txt").write_text(METRICS_PAGE, encoding="utf-8")
    for more in ((), ("--env", lab)):
        ended = command("lint", scenarios, *more)
        assert ended.code == 4
        assert ended.out == golden
    assert command("lint", write_scenarios_with_query(tmp_path, "sum(mesh_shards)")).code == 0


def test_symlinked_metrics_page_is_rejected(tmp_path: Path, file: Path) -> None:
    """An environment file cannot use a symlink to make lint read and quote another file."""
    (tmp_path / "elsewhere.txt").write_text("secret", encoding="utf-8")
    (tmp_path / "docs" / "page.txt").symlink_to(tmp_path / "elsewhere.txt")
    lab = tmp_path / "docs" / "lab.yaml"
    lab.write_text(ENVIRONMENT.replace("metrics:\n", "metrics:\n  exposition: page.txt\n"), encoding="utf-8")
    ended = command("lint", file)
    assert ended.code == 4
    assert "symbolic link" in ended.err
    assert "secret" not in ended.err


def test_target_option_scrapes_attached_members(tmp_path: Path, file: Path, attached: Path, golden) -> None:
    """``--env ENV --target`` compares with what the members export now, and runs none of the environment's commands."""
    del file
    ended = command("lint", write_scenarios_with_query(tmp_path, 'sum(mesh_shards{sate="ok"})'), "--env", attached, "--target")
    assert ended.code == 4
    assert ended.out == golden
    assert command("lint", write_scenarios_with_query(tmp_path, "sum(mesh_shards)"), "--env", attached, "--target").code == 0


def test_target_option_accepts_environment_id(
    tmp_path: Path, file: Path, attached: Path, monkeypatch: pytest.MonkeyPatch, golden
) -> None:
    """The environment's state gives the member addresses, and scenarios are checked against its original description."""
    del file
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    described = load_environment(attached.read_bytes(), path=str(attached)).value
    assert described is not None
    attach_environment(described, {}, environment_id="mesh", allow_commands=True, wait=Duration(0))
    ended = command("lint", write_scenarios_with_query(tmp_path, "sum(mesh_shard)"), "--env", "mesh", "--target")
    assert ended.code == 4
    assert ended.out == golden


@pytest.mark.parametrize(
    ("more", "said"),
    [
        (("--target",), "add --env ENV"),
        (("--env", "docs/lab.yaml", "--target"), "which are not running"),
        (("--env", "docs/lab.yaml", "--target", "--exposition", "metrics.txt"), "cannot be used together"),
        (("--env", "nowhere.yaml", "--target"), "nowhere.yaml cannot be read"),
    ],
)
def test_unusable_target_exits_with_4(file: Path, more: tuple[str, ...], said: str) -> None:
    """Without members that respond, there is nothing to compare with, and lint explains why."""
    ended = command("lint", file, *more)
    assert ended.code == 4
    assert said in ended.err
