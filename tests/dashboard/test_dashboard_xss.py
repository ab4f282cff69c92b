"""Puts XSS payloads into every text that YAML files, members, people or servers control, and checks that none
becomes markup.
"""

from __future__ import annotations

import itertools
import json
import re
from collections.abc import Iterator, Mapping
from functools import cache
from html.parser import HTMLParser
from pathlib import Path
from typing import Any, get_args

import msgspec
import pytest
from gate_worlds import NOW, SECOND, decided, history, one_run, overrides, policy, result
from history_builder import JOURNAL, TWO, evidence_of, opened, variant, written

from meshkit_chaos.clock import ManualClock
from meshkit_chaos.dashboard.data_sources import DashboardSettings, DataSources, GateFiles
from meshkit_chaos.dashboard.page_router import Site
from meshkit_chaos.dashboard.shared.runs_in_progress import JournalFollower, RunWatcher, format_server_sent_events
from meshkit_chaos.gate.audit_log import GENESIS_HASH, LogEntry, seal_entry
from meshkit_chaos.gate.overrides import Accepted, Override
from meshkit_chaos.history.archive_extraction import open_stored_results
from meshkit_chaos.history.data_model import PastInvocation, PastScenario, ResultQuery
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.history.summary_reader import DatabaseOverview
from meshkit_chaos.journal.executable_info import BinaryClass, BinaryFacts
from meshkit_chaos.json_codec import encode
from meshkit_chaos.judge.verdict import EnvironmentName, OutcomeName, VerdictName
from meshkit_chaos.notify.delivery_types import Delivery, DeliveryState, NotifyAction, Receipt
from meshkit_chaos.notify.failure_signature import Cause
from meshkit_chaos.notify.message_content import Message
from meshkit_chaos.report.text_escaping import one_line
from thoroughness import some

CORPUS: list[str] = json.loads(Path(__file__).with_name("attacks.json").read_text(encoding="utf-8"))
OVERRIDES = """version: 1
overrides:
  - {id: slower, subject: {commit: c0ffee}, scenario: leader-killed, objective: converge-one-leader, accept: {within: 9s},
     reason: on purpose, ticket: MESH-1, author: ann, approver: bo, created: 2026-11-20, expires: 2026-12-01}
"""
NO_ICON = "data:,"
WORDS = {*get_args(VerdictName), *get_args(EnvironmentName), *get_args(OutcomeName), *get_args(BinaryClass)}
"""The fixed values that the history itself defines. They are not user-controlled, so they get no payload."""


class Shape(HTMLParser):
    """The elements, attributes, link targets, script count and visible text of an HTML page."""

    def __init__(self, text: str) -> None:
        super().__init__()
        self.elements: set[tuple[str, str]] = set()
        self.links: set[str] = set()
        self.scripts = 0
        self.words: list[str] = []
        self.feed(text)

    def handle_data(self, data: str) -> None:
        if not self.cdata_elem:
            self.words.append(data)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.elements |= {(tag, ""), *((tag, name) for name, _ in attrs)}
        self.scripts += tag == "script"
        links = {value or "" for name, value in attrs if name in ("href", "src", "action", "data-live", "data-ask")}
        self.links |= links - {NO_ICON}


def poisoned(value: Any, attacks: Iterator[str]) -> Any:
    """Return the value with every free-text string, including mapping keys, replaced by the next payload."""
    match value:
        case str():
            return value if value in WORDS else next(attacks)
        case msgspec.Struct():
            changed = {name: poisoned(getattr(value, name), attacks) for name in value.__struct_fields__}
            return type(value)(**changed)
        case tuple():
            return tuple(poisoned(one, attacks) for one in value)
        case dict():
            return {poisoned(key, attacks): poisoned(one, attacks) for key, one in value.items()}
        case _:
            return value


def world(attacks: Iterator[str] | None) -> Iterator[tuple[str, str]]:
    """Render every page of a history that uses all features. If ``attacks`` is given, every text holds a payload."""

    def put(value: Any) -> Any:
        return value if attacks is None else poisoned(value, attacks)

    binary = BinaryFacts(path="p", name="node", digest="d", size=10, format="elf", binary_class="native")
    runs = (one_run("fail", 1, executables=(binary,), faults=("kill",)), one_run("pass", 2, invalidated="wrong build"))
    left = {"environment": "dirty", "runs": runs}
    one = put(result("fail", modules=("m",), tags=("t",), owner="o", invocation="I2", **left))
    older = put(
        result("pass", modules=("m",), hours=30, invocation="I1", commit="bbb", subject={"version": "1", "commit": "bbb"})
    )
    older = msgspec.structs.replace(older, invocation="I1")
    before = changed(put)
    held = MemoryHistory([about(put, past) for past in (one, older, *before)], [one, older, *before])
    message = Message(title="t", lead="l", tone="bad")
    action = NotifyAction(
        key="k", channel="c", thread="t", occasion="first-failure", message=put(message), reason=put("r"), at=NOW,
        causes=(Cause(kind="missed", scenario="leader-killed"),),
    )  # fmt: skip
    states: tuple[DeliveryState, ...] = ("delivered", "dead")
    told = tuple(
        Delivery(action=action, state=state, error=put("e"), receipt=put(Receipt(did="d", url="https://forge/1")))
        for state in states
    )
    people = put(overrides(OVERRIDES))
    accepted = Override(
        id="o", subject={"commit": "c"}, scenario="*", objective="x", accept=Accepted(failing_runs=1), reason="why", ticket="T",
        author="ann", approver="bo", created=NOW - SECOND, expires=NOW + SECOND,
    )  # fmt: skip
    of_all = msgspec.structs.replace(put(accepted), scenario="*")
    said = {name: put("s") for name in ("sentence", "mode", "code")}
    items = [{"scenario": name, **said} for name in {past.scenario for past in (one, older, *before)}]
    log = (
        logged(json.loads(encode(put(decided(held, file=people)))), kind=put("decision"))
        + logged(put({"sentence": "s", "items": [], "kind": "k"}))
        + logged({"items": items})
    )
    people = msgspec.structs.replace(people, entries=(*people.entries, of_all))
    settings = DashboardSettings(project=put("mesh"), policy=policy(), compare="https://forge/{last}/{first}", served=True)
    files = GateFiles(overrides=lambda: people, log=lambda: log)
    clock = ManualClock(wall_ns=NOW)
    made_of = DataSources(reader=held, settings=settings, clock=clock, deliveries=lambda count: told[:count], gate_files=files)
    return Site(made_of).every()


def changed(put: Any) -> list[PastScenario]:
    """Return results of one scenario whose times doubled and which began to fail, so that its page shows every section.

    The ten oldest results belong to eight other branches.
    """
    names = {name: put(name) for name in ("changed", "title", "objective", "1", "2")}
    found = []
    for number in range(50):
        late = number < 20
        time = (4 * SECOND, 4 * SECOND + number) if late else (SECOND, SECOND + number)
        run = one_run("fail" if late and number % 2 else "pass", prefix=f"E{number}x", time=time)
        told = tuple(msgspec.structs.replace(one, name=names["objective"]) for one in run.objectives)
        past = result(
            run.verdict,
            scenario=names["changed"],
            hours=40 + number,
            invocation=f"E{number}",
            subject={"version": names["2" if late else "1"], "commit": put("c")}
            | ({"branch": put(f"topic-{number % 8}")} if number >= 40 else {}),
            runs=(msgspec.structs.replace(run, objectives=told),),
        )
        found.append(msgspec.structs.replace(past, title=names["title"]))
    return found


def about(put: Any, one: PastScenario) -> PastInvocation:
    past = PastInvocation(
        invocation="i", at=one.at, subject={}, verdict="fail", environment="clean", sentence="s", tool="0", file_digest="f",
        announced=(one.scenario, put("lost")),
    )  # fmt: skip
    return msgspec.structs.replace(put(past), invocation=one.invocation, subject=one.subject, announced=past.announced)


def logged(body: dict[str, Any], *, kind: str = "decision") -> bytes:
    """Return a valid gate log with a single entry."""
    return encode(seal_entry(LogEntry(seq=0, at=NOW, kind=kind, body=body, before=GENESIS_HASH))) + b"\n"


def test_the_harmless_world_shows_every_part_of_a_scenario() -> None:
    """The baseline page has changes, suspects, releases and a timeline. Otherwise those sections would go untested."""
    page = next(text for path, text in world(None) if path == "scenario/changed.html")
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


@cache
def elements() -> frozenset[tuple[str, str]]:
    """Return the elements and attributes of the pages without payloads."""
    return frozenset().union(*(Shape(text).elements for _, text in world(None)))


@pytest.mark.parametrize("turn", some(range(0, len(CORPUS), 5)))
def test_no_text_of_a_history_becomes_markup(turn: int) -> None:
    """With payloads, pages have no elements, attributes or scripts beyond the baseline, and no link leads elsewhere."""
    told = one_line(" ".join(harmless(text, path) for path, text in world(turned(turn))))
    assert sum(one_line(attack) in told for attack in CORPUS) >= 20


def turned(turn: int) -> Iterator[str]:
    """Cycle through the payloads from an offset, so that each offset pairs them with different fields."""
    return itertools.cycle(CORPUS[turn:] + CORPUS[:turn])


def harmless(text: str, path: str) -> str:
    """Assert that no payload became markup, and return the page's visible text."""
    shape = Shape(text)
    assert shape.elements <= elements(), (path, shape.elements - elements())
    assert shape.scripts == 1, path
    for link in shape.links:
        assert re.fullmatch(
            r"(?:https://forge/|[\w./~-]*(?:#(?:filter=)?[\w.~%-]*|\?before=run:\w*&after=run:\w*)?$).*", link
        ), (path, link)
    assert not re.search("[\\x00-\\x08\\x0b-\\x1f\\x7f\u2028\u2029\u202e\ufeff]", text), path
    return "".join(shape.words)


@pytest.mark.parametrize("turn", range(0, len(CORPUS), 12))
def test_no_text_of_a_record_becomes_markup(turn: int, tmp_path: Path) -> None:
    """A journal's messages, names and details stay text on the run page, and stay data in the event stream."""
    evidence = evidence_of(TWO)
    with opened(tmp_path / "history") as held:
        held.add(written(variant(attacked(evidence, turned(turn)), 0), tmp_path / "out"))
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
                shape = Shape(page)
                assert not [name for _, name in shape.elements if name.startswith("on")]
                assert {tag for tag, _ in shape.elements}.isdisjoint({"img", "iframe", "base", "animate", "math", "object"})
                assert not [link for link in shape.links if ":" in link]
    lines = JournalFollower(tmp_path / "out/runs/leader-killed/001", "k").more()
    assert lines
    watch = RunWatcher(tmp_path, ManualClock(wall_ns=10**30))
    for message in format_server_sent_events(watch.poll(), last=None):
        assert message.count("\n\n") == 1
        assert message.endswith("\n\n")


def attacked(evidence: Mapping[str, bytes], attacks: Iterator[str]) -> dict[str, bytes]:
    """Return the evidence with a payload in every free-text field of its journal."""

    def told(found: re.Match[bytes]) -> bytes:
        return b'"%b":%b' % (found[1], json.dumps(next(attacks), ensure_ascii=False).encode())

    pattern = rb'"(title|description|detail|reason|owner|hint|message|query|text)":"(?:[^"\\]|\\.)*"'
    return {**evidence, JOURNAL: re.sub(pattern, told, evidence[JOURNAL])}


@pytest.mark.parametrize("turn", range(0, len(CORPUS), 4))
def test_no_text_of_a_waiver_becomes_markup(turn: int) -> None:
    """An override's author, approver, reason and ticket stay text on the readiness and gate pages."""
    attacks = turned(turn)
    [entry] = overrides(OVERRIDES).entries
    names = ("reason", "ticket", "author", "approver", "id")
    people = msgspec.structs.replace(
        overrides(OVERRIDES), entries=(msgspec.structs.replace(entry, **{name: next(attacks) for name in names}),)
    )
    held = history(result("fail", modules=("m",)))
    log = logged(json.loads(encode(decided(held, file=people))))
    files = GateFiles(overrides=lambda: people, log=lambda: log)
    settings = DashboardSettings(project="mesh", policy=policy())
    site = Site(DataSources(reader=held, settings=settings, clock=ManualClock(wall_ns=NOW), gate_files=files))
    pages = {path: text for path, text in site.every() if "/" not in path}
    assert "Waived by an override in 1.4.2" in pages["index.html"]
    for path, text in pages.items():
        harmless(text, path)
