"""Tests for metrics, badges and alert rules: green needs evidence, and untrusted text never becomes markup."""

import json
import re
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.dashboard.export import export_site
from meshkit_chaos.dashboard.monitoring.grafana import (
    ALERTS_FILE,
    DASHBOARD_FILE,
    build_grafana_dashboard,
    render_grafana_files,
)
from meshkit_chaos.dashboard.router import Site
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources
from meshkit_chaos.dashboard.urls import encode_name
from meshkit_chaos.history.in_memory import MemoryHistory
from tests.support.dashboard.status_feeds import HOSTILE, make_status_feeds
from tests.support.gate.gate_builders import HOUR, NOW, make_history, make_invocation, make_result, make_run


def parse_samples(text: str) -> dict[str, float]:
    """Return the value of each sample, keyed by metric name and labels."""
    return {line.rpartition(" ")[0]: float(line.rpartition(" ")[2]) for line in text.splitlines() if not line.startswith("#")}


def find_verdict_labels(text: str, scenario: str) -> list[str]:
    pattern = rf'meshkit_chaos_scenario_verdict{{scenario="{scenario}",[^}}]*verdict="([^"]+)"}} 1$'
    return re.findall(pattern, text, re.MULTILINE)


def test_each_scenario_has_one_verdict() -> None:
    """The verdict metric comes from the newest result that was not invalidated."""
    held = make_history(
        make_result("pass", invocation="I2", hours=2, runs=(make_run("pass", invalidated="wrong build"),)),
        make_result("fail", invocation="I1", hours=26),
        make_result("pass", scenario="other", invocation="I1", hours=26),
    )
    text = make_status_feeds(held).metrics()
    assert find_verdict_labels(text, "leader-killed") == ["fail"]
    assert find_verdict_labels(text, "other") == ["pass"]


def test_announced_scenario_without_result_is_missing() -> None:
    """An older pass does not replace a result that was announced but never arrived."""
    held = make_history(
        make_result("pass", scenario="other", invocation="I2", hours=2), make_result("pass", invocation="I1", hours=26)
    )
    newer = make_result("pass", scenario="other", invocation="I2", hours=2)
    held.add(make_invocation([newer], "leader-killed"), [newer])
    text = make_status_feeds(held).metrics()
    assert find_verdict_labels(text, "leader-killed") == ["missing"]
    assert "missing" in (make_status_feeds(held).render_badge_at("scenario/leader-killed.svg") or "")


def test_rejected_run_leaves_environment_dirty() -> None:
    """An environment stays dirty until a run that touched it leaves it clean."""
    dirty = make_result("fail", invocation="I1", hours=26, environment="dirty")
    refused = make_result("not-run", invocation="I2", hours=2, environment="untouched", runs=())
    state = 'meshkit_chaos_environment_state{environment_class="lab-1",state="dirty"}'
    assert parse_samples(make_status_feeds(make_history(dirty, refused)).metrics())[state] == 1
    assert (
        parse_samples(make_status_feeds(make_history(dirty, refused, make_result("pass", hours=1, invocation="I3"))).metrics())[
            state
        ]
        == 0
    )


def test_missed_nights_are_reported_only_with_a_schedule() -> None:
    """The overdue metric refers to the latest scheduled nightly run, and is absent without a schedule."""
    late = make_history(make_result("pass", hours=54, invocation="I1"))
    values = parse_samples(make_status_feeds(late, nightly=True).metrics())
    assert values["meshkit_chaos_night_overdue"] == 1
    assert values["meshkit_chaos_nights_missed"] == 2
    assert "night_overdue" not in make_status_feeds(late).metrics()
    assert parse_samples(make_status_feeds(MemoryHistory(), nightly=True).metrics())["meshkit_chaos_night_overdue"] == 1


def test_times_are_intervals_and_an_open_end_is_infinite() -> None:
    """The metrics report the slowest run, and a time without an end has an infinite upper bound."""
    held = make_history(make_result("fail", runs=(make_run("pass", 1), make_run("fail", 2, time=(8 * 10**9, None)))))
    values = parse_samples(make_status_feeds(held).metrics())
    labels = 'scenario="leader-killed",objective="converge-one-leader"'
    assert values[f'meshkit_chaos_objective_seconds{{{labels},bound="hi"}}'] == float("inf")
    assert values[f'meshkit_chaos_objective_seconds{{{labels},bound="lo"}}'] == 8
    assert values[f"meshkit_chaos_objective_limit_seconds{{{labels}}}"] == 5


def test_empty_history_exports_only_build_info() -> None:
    """An empty history exports no verdict, timestamp or release."""
    assert [
        name
        for name in parse_samples(make_status_feeds(MemoryHistory()).metrics())
        if not name.startswith("meshkit_chaos_build_info")
    ] == []


@pytest.mark.parametrize(
    ("verdict", "hours", "said"),
    [("pass", 2, "pass"), ("pass", 100, "stale"), ("fail", 2, "fail"), ("invalid", 2, "invalid"), ("inconclusive", 2, "?")],
)
def test_a_badge_is_green_only_for_a_fresh_pass(verdict: str, hours: int, said: str) -> None:
    """Anything other than a fresh pass has a different label, symbol and colour."""
    held = make_status_feeds(make_history(make_result(verdict, hours=hours)))  # type: ignore[arg-type]  # one of the verdicts
    drawn = held.render_badge_at("scenario/leader-killed.svg") or ""
    assert said in drawn
    assert ("✓" in drawn) == ("#1a6b34" in drawn) == ((verdict, hours) == ("pass", 2))


@pytest.mark.parametrize("path", ["scenario/nobody.svg", "module/nobody.svg", "release/nobody.svg", "release.svg"])
def test_badge_for_unknown_name_says_unknown(path: str) -> None:
    """An unknown name still gets a badge, which is not green."""
    drawn = make_status_feeds(MemoryHistory()).render_badge_at(path) or ""
    assert "unknown" in drawn
    assert "✓" not in drawn


@pytest.mark.parametrize("path", ["", "x", ".svg", "scenario/x.png", "other/x.svg", "../release.svg", "scenario/a/b.svg"])
def test_invalid_badge_path_returns_none(path: str) -> None:
    """No badge is rendered for a path that is not a badge path."""
    assert make_status_feeds(make_history(make_result("pass"))).render_badge_at(path) is None


def test_hostile_names_are_escaped() -> None:
    """A hostile name stays plain text in a badge, and one label value on one line in a metric."""
    bad = make_result(
        "fail", scenario=HOSTILE, subject={"version": HOSTILE}, modules=(HOSTILE, 'x"} 1\nup 1\\'), severity=HOSTILE
    )
    held = make_status_feeds(make_history(bad))
    for path, drawn in held.render_all_badges():
        tree = ET.fromstring(drawn)
        assert {one.tag.rpartition("}")[2] for one in tree.iter()} == {"svg", "title", "rect", "g", "text"}, path
        assert "\x1b" not in drawn
        assert "\u202e" not in drawn
    for line in held.metrics().splitlines():
        assert line.startswith(("# HELP meshkit_chaos_", "# TYPE meshkit_chaos_", "meshkit_chaos_")), line


def test_export_writes_badges_and_removes_old_ones(tmp_path: Path) -> None:
    """An export contains the current badges, so that other pages can embed them from a static site."""
    held = make_history(make_result("pass", scenario="old", modules=("m",)))
    for scenario in ("old", "new"):
        held = make_history(make_result("pass", scenario=scenario, modules=("m",)))
        settings, clock = DashboardSettings(project="mesh"), ManualClock(wall_ns=NOW)
        export_site(
            Site(DataSources(reader=held, settings=settings, clock=clock)),
            tmp_path / "site",
            progress=lambda count: None,
            extra_files=make_status_feeds(held).render_all_badges(),
        )
    found = {file.relative_to(tmp_path / "site").as_posix() for file in (tmp_path / "site").rglob("*.svg")}
    release = encode_name("1.4.2")
    assert found == {f"badge/{name}.svg" for name in ("release", f"release/{release}", "module/m", "scenario/new")}


def test_release_badge_is_green_only_if_gate_is_open() -> None:
    """If every scenario passed but a scheduled nightly run is missing, the badge reports that blocked."""
    good = make_result("pass", modules=("m",), hours=2, subject={"version": "1", "branch": "main", "commit": "c0ffee"})
    assert "open" not in (
        make_status_feeds(make_history(good), nightly=True, now=NOW + 30 * HOUR).render_badge_at("release.svg") or ""
    )
    late = make_history(
        make_result("pass", modules=("m",), hours=30, subject={"version": "1", "branch": "main", "commit": "c0ffee"})
    )
    closed = make_status_feeds(late, nightly=True)
    for path in ("release.svg", "release/1.svg"):
        assert "blocked" in (closed.render_badge_at(path) or "")
    assert "blocked" in dict(closed.render_all_badges())["badge/release.svg"]
    assert "– 1 of 1 scenario passed, no decision" in (
        make_status_feeds(make_history(good)).render_badge_at("release.svg") or ""
    )


def test_grafana_dashboard_is_consistent() -> None:
    """Panels do not overlap, each has a query and a data source chosen at import, and none is green without data."""
    assert json.loads(render_grafana_files()[DASHBOARD_FILE]) == build_grafana_dashboard()
    assert render_grafana_files()[ALERTS_FILE].count("- alert:") == 6
    taken: set[tuple[int, int]] = set()
    for panel in build_grafana_dashboard()["panels"]:
        at = panel["gridPos"]
        mine = {(x, y) for x in range(at["x"], at["x"] + at["w"]) for y in range(at["y"], at["y"] + at["h"])}
        assert not mine & taken, panel["title"]
        assert max(x for x, _ in mine) < 24
        taken |= mine
        assert panel["datasource"]["uid"] in ("${prometheus}", "${postgres}")
        assert all(target.get("expr") or target.get("rawSql") for target in panel["targets"])
        if panel["type"] == "stat":
            assert panel["fieldConfig"]["defaults"]["noValue"] == "no data"


def test_a_pass_turns_stale_by_itself() -> None:
    """A badge stops being green as time passes, without any new import."""
    held = make_history(make_result("pass", hours=1))
    assert "stale" in (make_status_feeds(held, now=NOW + 40 * HOUR).render_badge_at("scenario/leader-killed.svg") or "")
