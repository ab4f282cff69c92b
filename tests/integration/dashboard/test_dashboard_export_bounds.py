"""Tests that an export has a bounded size, shows the whole history, and works without evidence."""

import re
from collections.abc import Sequence
from pathlib import Path

import pytest
from msgspec import structs

from meshkit_chaos.dashboard.export_selection import DEFAULT_PAGES
from meshkit_chaos.dashboard.pages.scenario.whole_history import MAX_PERIODS
from meshkit_chaos.history.index.writes import put_invocation
from meshkit_chaos.history.model import PastScenario, RunContext
from meshkit_chaos.history.opening import open_history
from meshkit_chaos.verdict.model import VerdictName
from tests.support.dashboard.dashboard_server import serve_history
from tests.support.gate.gate_builders import make_invocation, make_result, make_run
from tests.support.history.history_builder import LOG, TWO_SCENARIOS, evidence_of, open_test_history
from tests.support.history.log_builder import write_results_with_logs
from tests.support.run.in_process_cli import command


def make_night(night: int, verdict: VerdictName = "pass", *, cluster: int = 0, **changes: object) -> PastScenario:
    """Build the result of one cluster, ``night`` nights ago."""
    name = f"N{night:04d}C{cluster:03d}"
    changes.setdefault("runs", (make_run(verdict, prefix=name),))
    return make_result(verdict, hours=2 + 24 * night, commit=f"c{night}", invocation=name, **changes)


def export_index(location: str, results: Sequence[PastScenario], site: Path) -> Path:
    """Index each result as an invocation without a bundle, and export the dashboard."""
    with open_history(location, artifacts=str(site.parent / "store")) as history, history.database.writing() as connection:
        for result in results:
            put_invocation(connection, make_invocation([result]), [result], bundle=f"runs/{result.invocation}.tar.gz")
    assert command("dashboard", "export", site, "--history", location, "--artifacts", site.parent / "store").code == 0
    return site


def find_broken_links(site: Path) -> set[Path]:
    """Return the targets of relative links that are not files."""
    targets = {
        page.parent / link
        for page in site.rglob("*.html")
        for link in re.findall(r' href="([^"#:?]+)(?:#[^"]*)?"', page.read_text(encoding="utf-8"))
    }
    return {target for target in targets if not target.is_file()}


def test_export_stops_growing(tmp_path: Path) -> None:
    """Three times as many nights give the same number of files and about the same size, without a broken link."""
    sizes = []
    for nights in (range(250), range(250, 750)):
        results = [make_night(night, "fail" if night % 25 == 0 else "pass") for night in nights]
        with open_test_history(tmp_path / "history"):
            site = export_index(str(tmp_path / "history"), results, tmp_path / "site")
        sizes.append([file.stat().st_size for file in site.rglob("*.html")])
        assert not find_broken_links(site)
    assert len(list(site.glob("invocation/*"))) == len(list(site.glob("run/*"))) == DEFAULT_PAGES
    assert len(sizes[0]) == len(sizes[1])
    assert sum(sizes[1]) < 1.02 * sum(sizes[0])


def test_whole_history_keeps_an_old_failure(location: str, tmp_path: Path) -> None:
    """One old failure shows under a former id. Other branches, invalidated runs and experiments do not count."""
    results = [make_night(night, was="old-id") for night in range(130)]
    results += [
        make_night(900, "fail", scenario="old-id", context=RunContext(ci_run="https://ci.example/1", edited=("version",))),
        make_night(901, "inconclusive", scenario="old-id"),
        make_night(902, "fail", context=RunContext(edited=("main.c",))),
        make_night(903, "fail", runs=(make_run("fail", prefix="X", invalidated="wrong build"),)),
        structs.replace(make_night(904, "fail"), subject={"branch": "feature"}),
    ]
    page = (export_index(location, results, tmp_path / "site") / "scenario/leader-killed.html").read_text(encoding="utf-8")
    sentence, *charts = page.partition('id="whole-history"')[2].partition("<h2>Results")[0].split("<figure")
    assert "fails 1 in 131 runs," in sentence
    assert "1 run neither passed nor failed" in sentence
    assert len(charts) == 2
    for chart in charts:
        assert chart.count('class="mark fail') == chart.count("#sign-fail") == 1
        assert MAX_PERIODS / 2 <= chart.count('class="mark ') <= MAX_PERIODS
    assert "mean 1–1.2 s" in charts[1]


@pytest.mark.parametrize("damage", ["deleted", "truncated", "emptied"])
def test_pages_work_without_evidence(tmp_path: Path, damage: str) -> None:
    """The export and the server show the indexed results, report the missing evidence, and offer no download."""
    with open_test_history(tmp_path / "history") as history:
        evidence = evidence_of(TWO_SCENARIOS)
        evidence[LOG] = evidence[LOG].replace(b'"subject":{"version":"1"}', b'"subject":{"commit":"c0ffee1"}')
        history.add(write_results_with_logs(tmp_path / "out", {"a/a.log": b"up\n"}, evidence))
        for file in [tmp_path / "history/artifacts" / name for name in history.store.names()]:
            data = file.read_bytes()
            file.unlink()
            if damage != "deleted":
                file.write_bytes(data[: len(data) // 2 if damage == "truncated" else 0])
        site, policy = tmp_path / "site", tmp_path / "chaos-gate.yaml"
        policy.write_text('version: 1\nmatch: commit\nrequirements: [{id: all, scenarios: ["*"]}]\n', encoding="utf-8")
        options = ("--history", tmp_path / "history", "--evidence", "--policy", policy)
        assert command("dashboard", "export", site, *options).code == 0
        assert not find_broken_links(site)
        assert not (site / "evidence").exists()
        pages = {f"/{file.relative_to(site)}": file.read_text(encoding="utf-8") for file in site.rglob("*.html")}
        with serve_history(history, policy=policy) as client:
            replies = {path: client.get(path) for path in pages}
            download = client.get(f"/evidence/{history.invocations()[0].invocation}.tar.gz")
    assert {reply.status for reply in replies.values()} == {200}
    assert download.status == (404 if damage == "deleted" else 503)
    detailed = [path for path in pages if path.startswith(("/run/", "/invocation/"))]
    assert len(detailed) == 3
    for text in (text for path in detailed for text in (pages[path], replies[path].text)):
        assert "is not available" in text
        assert "<code>converge-one-leader</code>" in text
        assert " download>" not in text
