"""Tests that concurrent or interrupted exports never leave a partial dashboard that looks complete."""

import errno
import fcntl
import os
import posixpath
import re
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.export import export_site
from meshkit_chaos.dashboard.router import Site
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources
from tests.support.gate.gate_builders import NOW, make_history, make_invocation, make_result, make_run


class ExportInterrupted(Exception):
    """Raised by a progress callback to interrupt an export."""


def make_site() -> Site:
    held = make_history(*(make_result("pass", hours=2 + 24 * night, invocation=f"I{night}") for night in range(3)))
    return Site(DataSources(reader=held, settings=DashboardSettings(project="mesh"), clock=ManualClock(wall_ns=NOW)))


def ignore_progress(count: int) -> None:
    del count


def test_concurrent_export_to_same_directory_is_rejected(tmp_path: Path) -> None:
    """The second export is rejected with a reason, the first completes, and the lock is then released."""
    out, messages = tmp_path / "out", []

    def meddling(count: int) -> None:
        if count == 1:
            with pytest.raises(UsageError, match="another export is writing") as refused:
                export_site(make_site(), out, progress=ignore_progress)
            messages.append(refused.value.message)

    pages = export_site(make_site(), out, progress=meddling)
    assert len(messages) == 1
    assert len(list(out.rglob("*.html"))) == pages
    assert export_site(make_site(), out, progress=ignore_progress) == pages


def test_index_page_is_written_last(tmp_path: Path) -> None:
    """An export that is interrupted just before its end has no index page, so an index page never has broken links."""
    out = tmp_path / "out"
    pages = export_site(make_site(), out, progress=ignore_progress)

    def stop(count: int) -> None:
        if count == pages - 1:
            raise ExportInterrupted

    with pytest.raises(ExportInterrupted):
        export_site(make_site(), tmp_path / "stopped", progress=stop)
    assert not (tmp_path / "stopped" / urls.READINESS).exists()
    assert (out / urls.READINESS).is_file()


def test_overview_pages_are_written_after_their_targets() -> None:
    """The order is runs, invocations, scenarios, overview pages and finally the index page."""
    order = [path for path, _ in make_site().every()]
    kinds = list(dict.fromkeys(path.partition("/")[0] if "/" in path else "top" for path in order))
    assert kinds == ["run", "invocation", "scenario", "top"]
    assert order[-1] == urls.READINESS


def test_ingest_during_export_leaves_no_broken_links() -> None:
    """A result that arrives after the pages were selected is shown, without a link to a page that was not written."""
    held = make_history(*(make_result("pass", hours=2 + 24 * night, invocation=f"I{night}") for night in range(3)))
    made = Site(DataSources(reader=held, settings=DashboardSettings(project="mesh"), clock=ManualClock(wall_ns=NOW)))
    late = make_result("fail", hours=1, invocation="LATE", runs=(make_run("fail", prefix="LATE"),))
    written = {}
    for path, text in made.every():
        written[path] = text
        if len(written) == 1:
            held.add(make_invocation([late]), [late])
    assert 'aria-disabled="true">' in written[urls.scenario_page("leader-killed")]
    links = {
        posixpath.normpath(posixpath.join(posixpath.dirname(path), link.partition("#")[0].partition("?")[0]))
        for path, text in written.items()
        for link in re.findall(r'href="([^":]+\.html[^"]*)"', text)
    }
    assert links <= written.keys()


def test_extra_files_are_written_before_index_page(tmp_path: Path) -> None:
    """Badges and evidence files exist by the time that the index page does."""
    more = (("badge/release.svg", "<svg/>"), ("evidence/I0.tar.gz", b"x"))

    def stop(count: int) -> None:
        if (tmp_path / "out" / urls.READINESS).exists():
            raise ExportInterrupted

    with pytest.raises(ExportInterrupted):
        export_site(make_site(), tmp_path / "out", progress=stop, extra_files=more)
    assert all((tmp_path / "out" / path).is_file() for path, _ in more)


def test_directory_that_cannot_be_locked_is_rejected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, golden) -> None:
    """Some file systems have no locks, and network file systems lock only files that are open for writing."""

    def no_locks(descriptor: int, operation: int) -> None:
        del operation
        access = fcntl.fcntl(descriptor, fcntl.F_GETFL) & os.O_ACCMODE
        raise OSError(errno.EBADF if access == os.O_RDONLY else errno.ENOLCK, "No locks available")

    monkeypatch.setattr(fcntl, "flock", no_locks)
    with pytest.raises(UsageError) as raised:
        export_site(make_site(), tmp_path / "out", progress=ignore_progress)
    assert str(raised.value) == golden


def test_only_files_that_an_export_wrote_are_deleted(tmp_path: Path) -> None:
    """That includes the files of an interrupted export, and excludes the user's own pages."""

    def interrupt(count: int) -> None:
        raise ExportInterrupted(count)

    export_site(make_site(), tmp_path, progress=ignore_progress, extra_files=[("evidence/old.tar.gz", b"")])
    with pytest.raises(ExportInterrupted):
        export_site(make_site(), tmp_path, progress=interrupt, extra_files=[("partial.html", "")])
    own = [tmp_path / name for name in ("notes.html", "evidence/mine.tar.gz", "evidence/chart.svg")]
    for file in own:
        file.touch()
    export_site(make_site(), tmp_path, progress=ignore_progress)
    assert all(file.exists() for file in own)
    assert not any((tmp_path / name).exists() for name in ("evidence/old.tar.gz", "partial.html"))


def test_an_edited_marker_deletes_nothing_outside_the_export(tmp_path: Path) -> None:
    """Neither a relative path, an absolute one nor a symbolic link leads out of the directory."""
    site, outside = tmp_path / "site", tmp_path / "page.html"
    outside.touch()
    site.mkdir()
    (site / "link").symlink_to(tmp_path)
    (site / ".meshkit-chaos-dashboard").write_text(f"header\n../page.html\n{outside}\nlink/page.html\n")
    export_site(make_site(), site, progress=ignore_progress)
    assert outside.exists()
