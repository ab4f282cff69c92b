"""Tests for the dashboard search: what it finds, by which terms, and its size limits."""

import re

import pytest

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.pages.search import MAX_MATCHES, VISIBLE_ENTRIES, build_search_page
from meshkit_chaos.dashboard.router import Site
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources, GateFiles
from meshkit_chaos.gate.log.audit import GENESIS_HASH, LogEntry, seal_entry
from meshkit_chaos.gate.overrides.model import Overrides
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.notify.messages.content import Message
from meshkit_chaos.notify.model import Delivery, NotifyAction, Receipt
from meshkit_chaos.slo.json_codec import encode
from tests.support.gate.gate_builders import NOW, make_history, make_overrides, make_result, make_run


def make_ticket_delivery(url: str = "https://forge/issues/7") -> Delivery:
    action = NotifyAction(
        key="k",
        channel="tracker",
        thread="t",
        occasion="first-failure",
        message=Message(title="A leader stays dead", lead="", tone="bad"),
        reason="it failed",
        at=NOW,
    )
    return Delivery(action=action, state="delivered", receipt=Receipt(did="opened #7", url=url))


def make_site(held: MemoryHistory, *, served: bool = False) -> Site:
    settings = DashboardSettings(project="mesh", served=served)
    return Site(
        DataSources(
            reader=held,
            settings=settings,
            clock=ManualClock(wall_ns=NOW),
            deliveries=lambda count: (make_ticket_delivery(),)[:count],
        )
    )


RESULT = make_result(
    "fail", modules=("leadership",), owner="control-plane", tags=("nightly",), invocation="I1", runs=(make_run("fail"),)
)


def search_links(question: str) -> list[str]:
    """Run a search and return the link targets of its results."""
    page = make_site(make_history(RESULT, make_result("pass", scenario="other", invocation="I2")), served=True).page(
        urls.SEARCH, {"q": question}
    )
    return re.findall(r'<li data-search><a href="([^"]+)"', page or "")


@pytest.mark.parametrize(
    ("question", "href"),
    [
        ("leader-killed", "scenario/leader-killed.html"),
        ("ABOUT killed", "scenario/leader-killed.html"),
        ("#nightly", "scenario/leader-killed.html"),
        ("leadership", "grid.html#filter=leadership"),
        ("control-plane", "grid.html#filter=control-plane"),
        ("c0ffee", "invocation/I1.html"),
        ("version 1.4.2", "invocation/I1.html"),
        ("r1", "run/R1.html"),
        ("#7", "https://forge/issues/7"),
    ],
)
def test_search_finds_every_kind_of_entry(question: str, href: str) -> None:
    """Scenarios, modules, owners, tags, builds, runs and tickets are found and link to their pages."""
    assert href in search_links(question)


def test_all_search_terms_must_match() -> None:
    """An entry that matches only some terms is not found, and the page reports that nothing matches."""
    assert search_links("leader-killed nonsense") == []
    page = make_site(make_history(RESULT), served=True).page(urls.SEARCH, {"q": "nonsense"}) or ""
    assert "nothing matches all of these words" in page


def test_export_lists_whole_search_index() -> None:
    """An exported search page holds the whole index and needs no server, so its form has no action."""
    page = make_site(make_history(RESULT)).page(urls.SEARCH) or ""
    assert len(re.findall("<li data-search>", page)) == 6
    assert "action=" not in page.partition("<main")[2].partition("<script")[0]


def test_search_index_is_limited_in_size() -> None:
    """The index has a size limit in bytes, whatever the names are, and reports how many entries it omits."""
    many = [
        make_result(
            "pass",
            scenario=f"scenario-{number:05}",
            owner="o" * 40,
            modules=("\N{GRINNING FACE}" * 30,),
            runs=(),
            invocation="I",
        )
        for number in range(4000)
    ]
    page = make_site(make_history(*many)).page(urls.SEARCH) or ""
    assert len(page.encode()) < 300_000
    shown = len(re.findall(r'<a href="scenario/', page))
    assert f"{4000 - shown} more scenarios are not listed" in page
    asked = make_site(make_history(*many), served=True).page(urls.SEARCH, {"q": "scenario-03999"}) or ""
    assert 'href="scenario/scenario-03999.html"' in asked


def test_matches_per_group_are_limited() -> None:
    """A term that matches everything returns a limited number per group and counts the rest."""
    known: list[PastScenario] = [make_result("pass", scenario=f"s{number}") for number in range(MAX_MATCHES + 5)]
    group = build_search_page(known, (), (), (), query="about", page_path=urls.SEARCH).groups[0]
    assert (len(group.entries), group.left) == (MAX_MATCHES, 5)


def test_non_http_ticket_url_links_to_deliveries() -> None:
    """A ticket URL from an external server is used only if it is HTTP."""
    page = build_search_page((), (), (), (make_ticket_delivery("javascript:alert(1)"),), query="", page_path=urls.SEARCH)
    assert [one.href for group in page.groups for one in group.entries] == ["deliveries.html"]


def test_an_empty_history_says_what_to_do() -> None:
    """With an empty history, the search page names the command that imports results."""
    held = Site(DataSources(reader=MemoryHistory(), settings=DashboardSettings(project="mesh"), clock=ManualClock(wall_ns=NOW)))
    assert "history import" in (held.page(urls.SEARCH) or "")


OVERRIDES_YAML = """version: 1
overrides:
  - {id: slower, subject: {commit: c0ffee}, scenario: leader-killed, objective: converge-one-leader, accept: {within: 9s},
     reason: on purpose, ticket: MESH-214, author: ann, approver: bo, created: 2026-11-20, expires: 2026-12-01}
"""


def build_gate_log(*bodies: tuple[str, dict[str, object]]) -> bytes:
    """Return a gate log with one entry for each pair of kind and body."""
    lines, before = [], GENESIS_HASH
    for seq, (kind, body) in enumerate(bodies):
        entry = seal_entry(LogEntry(seq=seq, at=NOW, kind=kind, body=body, before=before))
        lines.append(encode(entry) + b"\n")
        before = entry.hash
    return b"".join(lines)


def make_decision_entry(*, used: bool) -> tuple[str, dict[str, object]]:
    use = {"id": "slower", "refusal": "" if used else "expired", "sentence": "accepts up to 9s (MESH-214: on purpose)"}
    return "decision", {"open": used, "sentence": "it is so", "subject": {"commit": "c0ffee"}, "overrides": [use]}


def render_search_with_override(question: str | None, log: bytes | None = None, accepted: str = OVERRIDES_YAML) -> str:
    """Render the search page of a site with an override. A ``question`` of None renders the exported index."""
    files = GateFiles(overrides=lambda: make_overrides(accepted) if accepted else Overrides(), log=lambda: log)
    settings = DashboardSettings(project="mesh", served=question is not None)
    made_of = DataSources(reader=make_history(RESULT), settings=settings, clock=ManualClock(wall_ns=NOW), gate_files=files)
    return Site(made_of).page(urls.SEARCH, {"q": question} if question is not None else {}) or ""


def extract_result_links(page: str) -> list[str]:
    return re.findall(r'<li data-search><a href="([^"]+)"', page)


@pytest.mark.parametrize("question", ["MESH-214", "mesh-214"])
def test_ticket_finds_override_scenario_and_decision(question: str) -> None:
    """Searching for an override's ticket finds the override, its scenario and the decision that used it."""
    found = extract_result_links(
        render_search_with_override(question, build_gate_log(make_decision_entry(used=False), make_decision_entry(used=True)))
    )
    place = f"gate.html#override-{make_overrides(OVERRIDES_YAML).entries[0].digest[:12]}"
    assert found == ["scenario/leader-killed.html", place, "gate.html#entry-1"]


def test_export_indexes_override_tickets() -> None:
    """The exported index contains the tickets of overrides."""
    page = render_search_with_override(None, build_gate_log(make_decision_entry(used=True)))
    assert page.count("MESH-214") >= 3
    assert "gate.html#entry-0" in extract_result_links(page)


def test_ticket_of_removed_override_is_found_in_log() -> None:
    """An entry from `gate override --log` is still found by its ticket after the override left the file."""
    written = make_overrides(OVERRIDES_YAML).entries[0]
    body = {"sentence": "slower: accepted", "override": {"id": "slower", "ticket": "MESH-214", "scenario": written.scenario}}
    found = extract_result_links(render_search_with_override("MESH-214", build_gate_log(("override", body)), accepted=""))
    assert found == ["scenario/leader-killed.html", "gate.html#entry-0"]


@pytest.mark.parametrize(
    ("scenario", "found"), [("leader-*", True), ("*-cut", False), (["leader-killed"], False), (None, False)]
)
def test_removed_override_glob_still_matches_scenarios(scenario: object, found: bool) -> None:
    """A scenario glob matches in the log as it does in the file, and a value that is not a string matches nothing."""
    body: dict[str, object] = {"override": {"id": "slower", "ticket": "MESH-214", "scenario": scenario}}
    links_found = extract_result_links(render_search_with_override("MESH-214", build_gate_log(("override", body)), accepted=""))
    assert ("scenario/leader-killed.html" in links_found) is found
    assert "gate.html#entry-0" in links_found


def test_altered_log_is_not_searched() -> None:
    """Entries of an altered log are not trusted, so the search does not return them."""
    log = build_gate_log(make_decision_entry(used=True)).replace(b"it is so", b"it is SO")
    assert not [one for one in extract_result_links(render_search_with_override("MESH-214", log)) if "#entry" in one]


def test_search_result_anchors_exist_on_gate_page() -> None:
    """The gate page has an anchor for each override and for each log entry that it lists."""
    files = GateFiles(
        overrides=lambda: make_overrides(OVERRIDES_YAML), log=lambda: build_gate_log(make_decision_entry(used=True))
    )
    made_of = DataSources(
        reader=make_history(RESULT), settings=DashboardSettings(project="m"), clock=ManualClock(wall_ns=NOW), gate_files=files
    )
    page = Site(made_of).page(urls.GATE) or ""
    for link in extract_result_links(render_search_with_override("MESH-214", build_gate_log(make_decision_entry(used=True)))):
        _, _, anchor = link.partition("#")
        assert f'id="{anchor}"' in page or "scenario/" in link


def test_large_result_group_is_collapsed() -> None:
    """Entries beyond the first dozen of a group are collapsed, so that every group stays in view."""
    many = [make_result("pass", scenario=f"s{number:02}", invocation=f"I{number}", runs=()) for number in range(40)]
    page = make_site(make_history(*many), served=True).page(urls.SEARCH, {"q": "about"}) or ""
    group = page.partition("<h2>scenarios</h2>")[2].partition("</section>")[0]
    shown, _, behind = group.partition("<details data-more>")
    assert shown.count("<li data-search>") == VISIBLE_ENTRIES
    assert behind.startswith("<summary>28 more</summary>")
    assert behind.count("<li data-search>") == 28
    one_more = build_search_page(many[: VISIBLE_ENTRIES + 1], (), (), (), query="about", page_path=urls.SEARCH).groups[0]
    assert not one_more.behind
