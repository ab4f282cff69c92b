"""Puts XSS payloads into every text that YAML files, members, people or servers control, and checks that none
becomes markup.
"""

import json
import re
from collections.abc import Iterator, Mapping
from pathlib import Path

import msgspec
import pytest

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.dashboard.live_runs import JournalFollower, RunWatcher, format_server_sent_events
from meshkit_chaos.dashboard.router import Site
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources, GateFiles
from meshkit_chaos.history.files.extraction import open_stored_results
from meshkit_chaos.history.index.overview import DatabaseOverview
from meshkit_chaos.history.model import ResultQuery
from meshkit_chaos.slo.json_codec import encode
from tests.support.dashboard.hostile_history import (
    OVERRIDES,
    assert_page_is_safe,
    build_one_entry_log,
    cycle_payloads,
    render_all_pages,
)
from tests.support.dashboard.script_injection import XSS_PAYLOADS, PageStructure
from tests.support.gate.gate_builders import (
    NOW,
    make_decision,
    make_history,
    make_overrides,
    make_policy,
    make_result,
)
from tests.support.history.history_builder import (
    JOURNAL,
    TWO_SCENARIOS,
    evidence_of,
    make_variant,
    open_test_history,
    write_results_dir,
)


def test_baseline_site_renders_every_scenario_section() -> None:
    """The baseline page has changes, suspects, releases and a timeline. Otherwise those sections would go untested."""
    page = next(text for path, text in render_all_pages(None) if path == "scenario/changed.html")
    for part in (
        "suspect: the changes in ",
        'class="change-label"',
        'class="happened"',
        'class="strips"',
        "<details",
        'class="release"',
        'class="branches"',
        'class="elsewhere"',
        "more branches",
        "on other branches",
    ):
        assert part in page, part


@pytest.mark.parametrize("turn", range(0, len(XSS_PAYLOADS), 12))
def test_no_text_of_a_record_becomes_markup(turn: int, tmp_path: Path) -> None:
    """A journal's messages, names and details stay text on the run page, and stay data in the event stream."""
    evidence = evidence_of(TWO_SCENARIOS)
    with open_test_history(tmp_path / "history") as held:
        held.add(
            write_results_dir(make_variant(inject_payloads_into_journal(evidence, cycle_payloads(turn)), 0), tmp_path / "out")
        )
        made_of = DataSources(
            reader=DatabaseOverview(held.database),
            settings=DashboardSettings(project="mesh", served=True),
            clock=ManualClock(wall_ns=NOW),
            evidence=lambda invocation: open_stored_results(held.database, held.store, invocation),
        )
        site = Site(made_of)
        for one in held.results(ResultQuery(invalidated=True)):
            for run in one.runs:
                page = site.page(f"run/{run.run}.html") or ""
                assert page.count("<script") == 1
                shape = PageStructure(page)
                assert not [name for _, name in shape.elements if name.startswith("on")]
                assert {tag for tag, _ in shape.elements}.isdisjoint({"img", "iframe", "base", "animate", "math", "object"})
                assert not [link for link in shape.links if ":" in link]
    lines = JournalFollower(tmp_path / "out/runs/leader-killed/001", "k").more()
    assert lines
    watch = RunWatcher(tmp_path, ManualClock(wall_ns=10**30))
    for message in format_server_sent_events(watch.poll(), last=None):
        assert message.count("\n\n") == 1
        assert message.endswith("\n\n")


def inject_payloads_into_journal(evidence: Mapping[str, bytes], attacks: Iterator[str]) -> dict[str, bytes]:
    """Return the evidence with a payload in every free-text field of its journal."""

    def substitute(found: re.Match[bytes]) -> bytes:
        return b'"%b":%b' % (found[1], json.dumps(next(attacks), ensure_ascii=False).encode())

    pattern = rb'"(title|description|detail|reason|owner|hint|message|query|text)":"(?:[^"\\]|\\.)*"'
    return {**evidence, JOURNAL: re.sub(pattern, substitute, evidence[JOURNAL])}


@pytest.mark.parametrize("turn", range(0, len(XSS_PAYLOADS), 4))
def test_no_text_of_a_waiver_becomes_markup(turn: int) -> None:
    """An override's author, approver, reason and ticket stay text on the readiness and gate pages."""
    attacks = cycle_payloads(turn)
    [entry] = make_overrides(OVERRIDES).entries
    names = ("reason", "ticket", "author", "approver", "id")
    people = msgspec.structs.replace(
        make_overrides(OVERRIDES), entries=(msgspec.structs.replace(entry, **{name: next(attacks) for name in names}),)
    )
    held = make_history(make_result("fail", modules=("m",)))
    log = build_one_entry_log(json.loads(encode(make_decision(held, file=people))))
    files = GateFiles(overrides=lambda: people, log=lambda: log)
    settings = DashboardSettings(project="mesh", policy=make_policy())
    site = Site(DataSources(reader=held, settings=settings, clock=ManualClock(wall_ns=NOW), gate_files=files))
    pages = {path: text for path, text in site.every() if "/" not in path}
    assert "Accepted by override" in pages["index.html"]
    for path, text in pages.items():
        assert_page_is_safe(text, path)
