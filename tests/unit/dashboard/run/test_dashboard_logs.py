"""Tests for member logs on the run page: placement, selection, counts and the page size limit."""

import itertools
import re
from datetime import timedelta
from pathlib import Path

from hypothesis import given
from hypothesis import strategies as st

from meshkit_chaos.dashboard.downloads import load_download
from meshkit_chaos.dashboard.export import export_site
from meshkit_chaos.dashboard.pages.run.log_chart import MAX_LANES, Lane, draw_log_lanes
from meshkit_chaos.dashboard.pages.run.logs import _distance_to_fault
from meshkit_chaos.history.files.logs import unpack_logs
from meshkit_chaos.report.charts.axes import TimeAxis
from meshkit_chaos.slo.json_codec import encode
from tests.support.dashboard.log_samples import extract_log_times, open_site_with_logs, render_page_with_logs
from tests.support.dashboard.run_page import RUN_START, make_log_line, make_site, render_only_run_page
from tests.support.dashboard.script_injection import XSS_PAYLOADS, PageStructure
from tests.support.history.history_builder import evidence_of, make_variant, write_results_dir

QUARTER_SECOND = 10**9 // 4


def test_log_lines_are_placed_on_run_timeline(tmp_path: Path) -> None:
    """Log lines are sorted and show their time, member and level, with phases and faults in between."""
    logs = {
        "node-1/node-1.log": make_log_line(3, "three") + make_log_line(1, "one"),
        "node-2/node-2.log": make_log_line(2, "two", "error"),
    }
    page = render_page_with_logs(tmp_path, logs)
    assert "all 3 lines" in page
    placed = extract_log_times(page)
    assert placed == sorted(placed)
    assert [round(b - a, 3) for a, b in itertools.pairwise(placed)] == [1.0, 1.0]
    assert "<td>node-2</td><td>error</td><td>two</td>" in page
    assert "phase baseline" in page.partition('id="logs"')[2]
    assert "kill node-" in page.partition('id="logs"')[2]
    assert 'aria-label="Member logs: node-1: 2 lines; node-2: 1 line, 1 error.' in page


def test_a_run_without_logs_says_so(tmp_path: Path) -> None:
    """A run without logs shows one sentence instead of an empty table."""
    page = render_page_with_logs(tmp_path, None)
    assert "No member logs are stored for this run." in page
    assert "data-logs-filter]" not in page.partition("<script")[0]


def test_corrupt_logs_are_reported_and_page_still_renders(tmp_path: Path) -> None:
    """Corrupt logs are reported, and the rest of the page is unaffected."""
    with open_site_with_logs(tmp_path, {"a/a.log": make_log_line(1, "x")}) as (made, history):
        (name,) = (name for name in history.store.names() if name.startswith("logs/"))
        (tmp_path / "history/artifacts" / name).write_bytes(b"altered")
        page = render_only_run_page(made, history)
    assert "cannot be unpacked" in page
    assert "Timeline" in page


def test_truncated_and_unreadable_logs_are_reported(tmp_path: Path) -> None:
    """The page explains a truncated log, a binary log and lines without a timestamp."""
    logs = {
        "a/a.log": b"no stamp at all\n" * 60,
        "b/b.log": b"\0" * 999,
        "c/c.log": (b"x" * 99 + b"\n") * 6000,
    }
    page = render_page_with_logs(tmp_path, logs)
    assert "b/b.log: binary data, not shown" in page
    assert re.search(r"only the last \d+ of 600000 bytes of c/c.log are stored", page)
    assert re.search(r"\d+ lines without a recognised timestamp, which cannot be placed on the timeline; the first 50", page)


def test_inferred_time_zone_is_reported(tmp_path: Path) -> None:
    """The page states which time zone it inferred, and for which log."""
    at = RUN_START + timedelta(hours=1, seconds=2)
    page = render_page_with_logs(tmp_path, {"r/r.log": f"7:M {at.day:02} {at:%b} {at.year} {at:%H:%M:%S}.000 * up\n".encode()})
    assert "timestamps in r/r.log have no time zone; they are read as UTC+01:00, the zone of the run" in page


def test_stored_evidence_files_are_listed(tmp_path: Path) -> None:
    """Stored files are listed, with download links on a server and with instructions in an export."""
    logs = {"a/a.log": make_log_line(1, "x")}
    served, exported = render_page_with_logs(tmp_path / "1", logs, served=True), render_page_with_logs(tmp_path / "2", logs)
    for page in (served, exported):
        for name in ("journal.jsonl", "samples/ (", "logs/a/a.log"):
            assert f"<code>{name}" in page
    assert re.search(r'href="\.\./evidence/\w{26}\.tar\.gz" download', served)
    assert re.search(r'href="\.\./evidence/\w{26}/logs\.tar\.gz" download', served)
    assert "evidence/" not in exported.partition("<main")[2].partition("<script")[0]
    assert "To get them, export" in exported


def test_logs_can_be_downloaded(tmp_path: Path) -> None:
    """The download contains the logs that the history stores, and a run without logs has no download."""
    with open_site_with_logs(tmp_path, {"a/a.log": make_log_line(1, "x")}) as (_, history):
        (invocation,) = history.bundles()
        found = load_download(history.database, history.store, f"{invocation}/logs.tar.gz")
        assert found is not None
        (name,) = (name for name in history.store.names() if name.startswith("logs/"))
        assert list(unpack_logs(name, found.data).data.values()) == [make_log_line(1, "x")]
        history.add(write_results_dir(make_variant(evidence_of(), 7), tmp_path / "other"))
        (other,) = history.bundles().keys() - {invocation}
        assert load_download(history.database, history.store, f"{other}/logs.tar.gz") is None


def test_export_can_include_evidence(tmp_path: Path) -> None:
    """Evidence and logs of the included runs are written where their pages link to, and a later export removes old ones."""
    with open_site_with_logs(tmp_path, {"a/a.log": make_log_line(1, "x")}) as (_, history):
        history.add(write_results_dir(make_variant(evidence_of(), 7), tmp_path / "newer"))
        newer, older = (one.invocation for one in history.invocations())
        made, silent = make_site(history, files=True), lambda count: None  # progress is ignored
        assert [path for path, _ in made.downloads(made.select(1))] == [f"evidence/{newer}.tar.gz"]
        every = dict(made.downloads(made.select()))
        assert sorted(every) == sorted(
            [f"evidence/{newer}.tar.gz", f"evidence/{older}.tar.gz", f"evidence/{older}/logs.tar.gz"]
        )
        export_site(made, tmp_path / "site", progress=silent)
        linked = {
            (page.parent / link).resolve().relative_to(tmp_path / "site").as_posix()
            for page in (tmp_path / "site/run").glob("*.html")
            for link in re.findall(r'href="([^"]*tar\.gz)"', page.read_text(encoding="utf-8"))
        }
        assert linked == every.keys()
        assert all((tmp_path / "site" / path).read_bytes() == data for path, data in every.items())
        export_site(make_site(history), tmp_path / "site", progress=silent)
        assert not list((tmp_path / "site").rglob("*.tar.gz"))


def test_no_log_line_becomes_markup(tmp_path: Path) -> None:
    """Injection payloads in messages, keys, raw lines and timestamped lines are shown as plain text."""
    raw = "\n".join(one.replace("\n", " ") for one in XSS_PAYLOADS).encode("utf-8", "surrogatepass")
    placed = b"".join(make_log_line(1 + index / 100, one, one) for index, one in enumerate(XSS_PAYLOADS) if one.isprintable())
    keys = b"".join(encode({"ts": "2026-01-01T00:00:01Z", one: one}) + b"\n" for one in XSS_PAYLOADS if one.isprintable())
    logs = {"a/a.log": raw, "b/b.log": placed, "c/c.log": keys}
    harmless, attacked = (
        PageStructure(render_page_with_logs(tmp_path / "1", {name: make_log_line(1, "x", "error") + b"y\n" for name in logs})),
        render_page_with_logs(tmp_path / "2", logs),
    )
    shape = PageStructure(attacked)
    assert shape.scripts == 1
    assert not [name for _, name in shape.elements - harmless.elements if name.startswith("on")]
    assert {tag for tag, _ in shape.elements} - {tag for tag, _ in harmless.elements} <= {"details", "summary"}
    assert shape.links == harmless.links
    assert not re.search("[\\x00-\\x08\\x0b-\\x1f\\x7f\u2028\u2029\u202e\ufeff]", attacked)


def test_chart_shows_members_with_most_errors() -> None:
    """With very many members, those with the most errors get a lane, and the rest are counted."""
    axis = TimeAxis(start=0, end=10**10, zero=0)
    quiet = [Lane(member=f"quiet-{number}", lines=((10**9, "info"),)) for number in range(100)]
    drawn = str(
        draw_log_lanes(
            [*quiet, Lane(member="loud", lines=((10**9, "error"), (2 * 10**9, "warning")))], axis=axis, fault_periods=()
        )
    )
    assert "loud · 2 lines, 1 error, 1 warning" in drawn
    assert f"{101 - MAX_LANES} more members are not shown" in drawn
    assert "◆" in drawn
    assert "▲" in drawn


def test_a_lane_without_lines_is_drawn_empty() -> None:
    """A member that logged nothing still has a lane, labelled with zero lines."""
    drawn = str(draw_log_lanes([Lane(member="a", lines=())], axis=TimeAxis(start=0, end=1, zero=0), fault_periods=()))
    assert "a · 0 lines" in drawn


@given(st.integers(-50, 50), st.lists(st.integers(-40, 40), max_size=6))
def test_distance_to_fault_matches_linear_search(quarter: int, instants: list[int]) -> None:
    """The fast search equals a linear scan, which took 15 seconds per page for very large logs."""
    at, every = quarter * QUARTER_SECOND, sorted(one * QUARTER_SECOND for one in instants)
    after = [at - one for one in every]
    near = any(-4 * QUARTER_SECOND <= one <= 20 * QUARTER_SECOND for one in after)
    assert _distance_to_fault(at, every) == (min(map(abs, after), default=0), near)
