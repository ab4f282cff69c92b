"""Tests for the pages of small histories: content, order, escaping and export."""

import re
from dataclasses import replace
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.export import MARKER_FILE, export_site
from meshkit_chaos.dashboard.router import Site
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources, GateFiles
from meshkit_chaos.dashboard.urls import decode_name, encode_name
from meshkit_chaos.history.files.extraction import open_stored_results
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.history.index.overview import DatabaseOverview
from meshkit_chaos.history.model import ResultQuery
from meshkit_chaos.history.views.cells import summarise_as_cell
from meshkit_chaos.notify.decisions.causes import Cause
from meshkit_chaos.notify.messages.content import Message
from meshkit_chaos.notify.model import Delivery, DeliveryState, NotifyAction, Receipt
from meshkit_chaos.verdict.failure_rate import confidence_interval
from tests.support.dashboard.status_feeds import HOSTILE, NIGHTLY_POLICY
from tests.support.gate.gate_builders import HOUR, NOW, make_history, make_policy, make_result, make_run
from tests.support.history.history_builder import TWO_SCENARIOS, evidence_of, make_variant, open_test_history, write_results_dir


def make_site(held: MemoryHistory, *, nightly: bool = False) -> Site:
    settings = DashboardSettings(
        project="mesh", policy=make_policy(NIGHTLY_POLICY) if nightly else None, compare="https://forge/c/{last}...{first}"
    )
    return Site(DataSources(reader=held, settings=settings, clock=ManualClock(wall_ns=NOW)))


def extract_main_text(page: str | None) -> str:
    """Return a page's main text without markup."""
    assert page is not None
    return re.sub(r"\s+", " ", re.sub(r"<[^>]*>", " ", page.partition("<main")[2].partition("<footer")[0]))


def test_failing_scenarios_come_first() -> None:
    """The grid lists scenarios that fail now, then those that failed earlier, then those that never failed."""
    held = make_history(
        make_result("pass", scenario="always-good", invocation="I2", hours=2),
        make_result("fail", scenario="fails-now", invocation="I2", hours=2),
        make_result("pass", scenario="failed-before", invocation="I2", hours=2),
        make_result("fail", scenario="failed-before", invocation="I1", hours=26),
    )
    rows = re.findall(r'<tr data-search="([\w-]+)', make_site(held).page(urls.GRID) or "")
    assert rows == ["fails-now", "failed-before", "always-good"]


def test_missed_nightly_run_is_shown_as_gap() -> None:
    """The grid has a column for a scheduled nightly run that did not happen."""
    held = make_history(make_result("pass", hours=6, invocation="I3"), make_result("pass", hours=54, invocation="I1"))
    assert extract_main_text(make_site(held, nightly=True).page(urls.GRID)).count("did not run") == 1
    assert extract_main_text(make_site(held).page(urls.GRID)).count("did not run") == 0  # without a schedule nothing was due


def test_shards_share_a_column_but_reruns_do_not() -> None:
    """Invocations that split one build's scenarios share a column. Running the same scenario twice gives two."""
    shards = make_history(
        make_result("pass", scenario="one", invocation="A", hours=2),
        make_result("fail", scenario="two", invocation="B", hours=3),
    )
    assert extract_main_text(make_site(shards).page(urls.GRID)).count("11-25") == 1
    repeated = make_history(make_result("pass", invocation="A", hours=2), make_result("fail", invocation="B", hours=3))
    assert extract_main_text(make_site(repeated).page(urls.GRID)).count("11-25") == 2


def test_announced_scenario_without_result_is_shown_as_lost() -> None:
    """The missing result is shown in the grid and on the invocation's page."""
    held = make_history(make_result("pass", invocation="I1"))
    from tests.support.gate.gate_builders import make_invocation  # noqa: PLC0415  # only here

    held.add(make_invocation([make_result("pass", invocation="I1")], "vanished"), [make_result("pass", invocation="I1")])
    assert "scheduled, but left no result" in (make_site(held).page(urls.GRID) or "")
    assert "vanished" in extract_main_text(make_site(held).page(urls.invocation_page("I1")))


@pytest.mark.parametrize(
    ("verdict", "hours", "said"),
    [
        ("inconclusive", 2, "Inconclusive"),
        ("invalid", 2, "Invalid"),
        ("not-run", 2, "No result that counts"),
        ("pass", 100, "Stale"),
    ],
)
def test_only_a_fresh_pass_is_ready(verdict: str, hours: int, said: str) -> None:
    """Without a fresh pass, the page shows the actual status."""
    held = make_history(make_result(verdict, hours=hours, modules=("m",)))  # type: ignore[arg-type]  # one of the verdicts
    shown = extract_main_text(make_site(held).page(urls.READINESS))
    assert "0 of 1 scenario passed" in shown
    assert said in shown


def test_invalidated_pass_does_not_make_release_ready() -> None:
    """An invalidated pass does not count as a valid result."""
    held = make_history(make_result("pass", runs=(make_run("pass", invalidated="wrong build"),), modules=("m",)))
    assert "no valid result" in extract_main_text(make_site(held).page(urls.READINESS))


def test_an_empty_history_is_not_ready(golden) -> None:
    """No page treats the absence of results as a good sign."""
    assert extract_main_text(make_site(MemoryHistory()).page(urls.READINESS)) == golden
    assert extract_main_text(make_site(MemoryHistory()).page(urls.GRID)) == golden


def test_hostile_names_are_escaped_on_every_page() -> None:
    """No text from a scenario or a build becomes markup on any page."""
    bad = make_result(
        "fail",
        scenario=HOSTILE,
        invocation="I1",
        subject={"version": HOSTILE, HOSTILE: HOSTILE},
        modules=(HOSTILE,),
        owner=HOSTILE,
        severity=HOSTILE,
        runs=(make_run("fail", prefix=HOSTILE),),
    )
    every = make_site(make_history(bad))
    for path, page in every.every():
        assert "<script>alert" not in page, path
        assert "<img" not in page, path
        assert "\x1b" not in page, path
        assert "\u202e" not in page, path


@pytest.mark.parametrize("name", ["leader-killed", "..", ".", "a/b", "a~2fb", "ü ", "", "a" * 50, "~", "x.html"])
def test_file_name_encoding_round_trips(name: str) -> None:
    """An encoded name decodes to the original and cannot leave its directory."""
    encoded = encode_name(name)
    assert decode_name(encoded) == name
    assert "/" not in encoded
    assert encoded not in {".", ".."}


def test_every_link_leads_somewhere(tmp_path: Path) -> None:
    """In an export, each relative link points to a written file and to an anchor that exists."""
    held = make_history(
        make_result("pass", scenario="one", invocation="A", hours=2, modules=("m",)),
        make_result("fail", scenario="two", invocation="A", hours=2, modules=("m",)),
        make_result("pass", scenario="two", invocation="B", hours=30, modules=("m",)),
    )
    export_site(make_site(held), tmp_path / "site", progress=lambda count: None)
    for file in (tmp_path / "site").rglob("*.html"):
        for href in re.findall(r'href="([^"]+)"', file.read_text(encoding="utf-8")):
            if href.startswith(("http", "#sign-", "#main", "data:,")):
                continue
            place, _, anchor = href.partition("#")
            target = (file.parent / place).resolve() if place else file
            assert target.is_file(), (file, href)
            text = target.read_text(encoding="utf-8")
            assert not anchor or anchor.startswith("filter=") or f'id="{anchor}"' in text, (file, href)


def test_export_rejects_directory_with_other_files(tmp_path: Path, golden) -> None:
    """A directory with unrelated files is rejected. An earlier export is replaced, and its obsolete pages are removed."""
    (tmp_path / "mine.txt").write_text("mine", encoding="utf-8")
    with pytest.raises(UsageError) as raised:
        export_site(make_site(make_history(make_result("pass"))), tmp_path, progress=lambda count: None)
    assert str(raised.value) == golden
    out = tmp_path / "site"
    export_site(make_site(make_history(make_result("pass", scenario="old"))), out, progress=lambda count: None)
    export_site(make_site(make_history(make_result("pass", scenario="new"))), out, progress=lambda count: None)
    assert (out / MARKER_FILE).is_file()
    assert [file.name for file in (out / "scenario").iterdir()] == ["new.html"]


def test_cells_are_the_same_from_a_database_and_from_memory(tmp_path: Path) -> None:
    """The single query for grid cells returns the same cells as summarising the full results."""
    with open_test_history(tmp_path / "history") as held:
        for number in range(3):
            held.add(write_results_dir(make_variant(evidence_of(TWO_SCENARIOS), number * 90_000), tmp_path / f"out{number}"))
        overview = DatabaseOverview(held.database)
        whole = held.results(ResultQuery(invalidated=True))
        names = [one.invocation for one in overview.newest(10)]
        queried = sorted(overview.cells(names), key=lambda cell: (cell.invocation, cell.scenario))
        assert queried == sorted(map(summarise_as_cell, whole), key=lambda cell: (cell.invocation, cell.scenario))
        assert len(queried) == 6
        assert len(overview.newest(2)) == 2


@pytest.mark.parametrize(
    ("hits", "trials", "low", "high"),
    [(0, 10, 0.0, 0.3085), (1, 9, 0.0028, 0.4825), (10, 10, 0.6915, 1.0), (1000, 9000, 0.1047, 0.1178)],
)
def test_shares_have_exact_intervals(hits: int, trials: int, low: float, high: float) -> None:
    """The confidence interval is Clopper-Pearson, and matches published tables."""
    assert confidence_interval(hits, trials) == pytest.approx((low, high), abs=1e-4)


def test_pass_becomes_stale_as_time_passes() -> None:
    """A release's pass becomes stale once it exceeds the maximum age."""
    held = make_history(make_result("pass", hours=35, modules=("m",)))
    fresh = make_site(held)
    assert "1 of 1 scenario passed" in extract_main_text(fresh.page(urls.READINESS))
    later = Site(
        DataSources(reader=held, settings=DashboardSettings(project="mesh"), clock=ManualClock(wall_ns=NOW + 2 * HOUR))
    )
    assert "Stale" in extract_main_text(later.page(urls.READINESS))


@pytest.mark.parametrize(
    "path",
    [
        urls.READINESS,
        urls.GRID,
        urls.COVERAGE,
        urls.COMPARE,
        urls.GATE,
        urls.BINARIES,
    ],
)
def test_pages_of_empty_history_show_no_pass(path: str) -> None:
    """Every page renders for an empty history, and none shows a pass."""
    shown = extract_main_text(make_site(MemoryHistory()).page(path))
    assert "✓" not in shown
    assert "Passes" not in shown.partition("Regressed:")[0]


def test_coverage_shows_tested_and_untested_faults() -> None:
    """The coverage page shows when a fault took effect, and lists the fault types that were never tested."""
    held = make_history(make_result("fail", runs=(make_run("fail", faults=("kill",)),), modules=("leadership",)))
    shown = extract_main_text(make_site(held).page(urls.COVERAGE))
    assert "1 of " in shown
    assert "today" in shown
    assert "Fault types never tested" in shown


def test_inconclusive_run_gives_no_coverage() -> None:
    """An inconclusive run does not count as coverage, even though its fault took effect."""
    held = make_history(
        make_result("inconclusive", runs=(make_run("inconclusive", faults=("kill",)),), modules=("leadership",))
    )
    assert "0 of " in extract_main_text(make_site(held).page(urls.COVERAGE))


def test_the_gate_page_decides_as_the_gate_does() -> None:
    """With a policy, the page shows what blocks the newest build. Without one, it shows no decision."""
    held = make_history(make_result("fail"))
    shown = extract_main_text(make_site(held, nightly=True).page(urls.GATE))
    assert "BLOCKED" in shown
    assert "leader-killed" in shown
    assert "no decision" in extract_main_text(make_site(held).page(urls.GATE))


def test_altered_log_is_reported() -> None:
    """The gate page verifies the log that it shows."""
    broken = b'{"seq":0}\n'
    held = Site(
        DataSources(
            reader=make_history(make_result("pass")),
            settings=DashboardSettings(project="mesh"),
            clock=ManualClock(wall_ns=NOW),
            gate_files=GateFiles(log=lambda: broken),
        )
    )
    assert "The log was altered" in extract_main_text(held.page(urls.GATE))


def test_a_run_is_shown_from_its_evidence(tmp_path: Path) -> None:
    """The run page draws the record. If the evidence is gone, it says so and still renders from the index."""
    with open_test_history(tmp_path / "history") as held:
        held.add(write_results_dir(make_variant(evidence_of(TWO_SCENARIOS), 0), tmp_path / "out"))
        run = held.results(ResultQuery())[0].runs[0].run
        overview = DatabaseOverview(held.database)
        bare = DataSources(reader=overview, settings=DashboardSettings(project="mesh"), clock=ManualClock(wall_ns=NOW))
        whole = Site(replace(bare, evidence=lambda invocation: open_stored_results(held.database, held.store, invocation)))
        page = whole.page(urls.run_page(run)) or ""
        assert "Timeline" in page
        assert "Try a different limit" in page
        assert "not available" in (Site(bare).page(urls.run_page(run)) or "")
        for name in held.bundles().values():
            held.store.change({name: None})
        assert "Timeline" not in (whole.page(urls.run_page(run)) or "")


@pytest.mark.parametrize(
    "path", ["nothing.html", "scenario/nobody.html", "run/.html", "../secret.html", "grid", "grid/x.html", ""]
)
def test_unknown_path_has_no_page(path: str) -> None:
    """No page is rendered for an unknown path."""
    assert make_site(make_history(make_result("pass"))).page(path) is None


def test_deliveries_are_listed_with_problems_first() -> None:
    """Dead deliveries come first, only HTTP URLs become links, and a scenario's page lists only its own deliveries."""

    def one(key: str, state: DeliveryState, url: str, scenario: str) -> Delivery:
        message = Message(title=f"about {scenario}", lead="", tone="bad")
        action = NotifyAction(
            key=key,
            channel="tracker",
            thread=scenario,
            occasion="first-failure",
            message=message,
            reason="it failed",
            at=NOW,
            causes=(Cause(kind="missed", scenario=scenario),),
        )
        return Delivery(action=action, state=state, receipt=Receipt(did="opened", url=url))

    sent = (one("a", "delivered", "https://forge/1", "leader-killed"), one("b", "dead", "javascript:alert(1)", "other"))
    held = Site(
        DataSources(
            reader=make_history(make_result("fail")),
            settings=DashboardSettings(project="mesh"),
            clock=ManualClock(wall_ns=NOW),
            deliveries=lambda count: sent[:count],
        )
    )
    page = held.page(urls.DELIVERIES) or ""
    assert "javascript:" not in page
    assert extract_main_text(page).index("about other") < extract_main_text(page).index("about leader-killed")
    assert "1 delivery needs attention" in extract_main_text(page)
    assert "about leader-killed" in extract_main_text(held.page(urls.scenario_page("leader-killed")))
    assert "about other" not in extract_main_text(held.page(urls.scenario_page("leader-killed")))


def test_a_cell_shows_the_time_that_decided() -> None:
    """The cell of a flaky pass shows the time of the passing runs, and a failed cell that of the failing run."""
    runs = (make_run("fail", 1), make_run("pass", 2))
    assert summarise_as_cell(make_result("pass", runs=runs, flaky=True)).hi == 1_200_000_000
    assert summarise_as_cell(make_result("fail", runs=runs)).hi == 8_000_000_000


def test_export_reports_write_errors(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, golden) -> None:
    """A file in the way, a directory that cannot be created and a full disk are usage errors that name the path."""
    made = make_site(make_history(make_result("pass")))
    (tmp_path / "file").write_text("mine", encoding="utf-8")
    for place in (tmp_path / "file", tmp_path / "file" / "below"):
        with pytest.raises(UsageError) as raised:
            export_site(made, place, progress=lambda count: None)
        assert str(raised.value) == golden
    assert (tmp_path / "file").read_text(encoding="utf-8") == "mine"

    def full(self: Path, target: Path) -> Path:
        raise OSError(28, "No space left on device", str(self))

    monkeypatch.setattr(Path, "replace", full)
    with pytest.raises(UsageError) as raised:
        export_site(made, tmp_path / "site", progress=lambda count: None)
    assert str(raised.value) == golden


def test_export_does_not_follow_symlinks(tmp_path: Path) -> None:
    """A page that is a symlink is replaced without touching its target, and a symlinked page directory is rejected."""
    made = make_site(make_history(make_result("pass")))
    out, mine = tmp_path / "site", tmp_path / "mine.txt"
    mine.write_text("mine", encoding="utf-8")
    export_site(made, out, progress=lambda count: None)
    for name in (MARKER_FILE, "index.html"):
        (out / name).unlink()
        (out / name).symlink_to(mine)
    export_site(made, out, progress=lambda count: None)
    assert mine.read_text(encoding="utf-8") == "mine"
    assert not (out / "index.html").is_symlink()
    elsewhere = tmp_path / "elsewhere"
    (out / "run").rename(elsewhere)
    (out / "run").symlink_to(elsewhere)
    with pytest.raises(UsageError, match="link"):
        export_site(made, out, progress=lambda count: None)
    (out / "run").unlink()
    (elsewhere / "kept.tar.gz").write_bytes(b"theirs")
    (out / "evidence").symlink_to(elsewhere)
    export_site(made, out, progress=lambda count: None)
    assert (elsewhere / "kept.tar.gz").read_bytes() == b"theirs"


def test_unrequired_scenario_is_not_called_blocking() -> None:
    """The gate is open, and the page explains why it still lists the failure."""
    held = make_history(make_result("pass"), make_result("fail", scenario="experiment", invocation="I2"))
    settings = DashboardSettings(project="mesh", policy=make_policy())
    shown = extract_main_text(
        Site(DataSources(reader=held, settings=settings, clock=ManualClock(wall_ns=NOW))).page(urls.READINESS)
    )
    assert ("You can release" in shown, "Blocking" in shown, "not required: does not block" in shown) == (True, False, True)
