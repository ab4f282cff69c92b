"""Tests of reading and writing histories in EDN, and of the ways in which a file can hold its events."""

import io
import json
import random

import pytest

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.slo.consistency import history_files
from meshkit_chaos.slo.consistency.edn import Keyword, format_edn, parse_edn
from meshkit_chaos.slo.consistency.history_files import HistoryFile
from meshkit_chaos.slo.consistency.jepsen_format import Event, format_for_jepsen
from tests.support.slo.consistency.history_builders import random_register_events

EVENT = "{:process 0, :type :invoke, :f :write, :value 1}"


def read(text, *, at_most=2**30):
    """Return each event with its line, from a stream that gives a limited number of characters at a time."""
    stream = io.StringIO(text)
    history = HistoryFile("h", lambda size: stream.read(min(size, at_most)))
    return [(history.line(position), event) for position, event in history.events()]


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("[nil true false -1 +2 3N 1.5 2e3 1.5M]", [None, True, False, -1, 2, 3, 1.5, 2000.0, 1.5]),
        ("(:a :ns/b sym 1/2 ##Inf 1e999)", ["a", "ns/b", "sym", "1/2", "##Inf", "1e999"]),
        (r'["a;\"}]\n\u00e9" \] \newline]', ['a;"}]\né', "\\]", "\\newline"]),
        ("[1 #_2 #_ #_ [3] {:a 4} 5 ; 6]\n 7]", [1, 5, 7]),
        ('[#inst "2020" #a.B{:c #{2 1}} #object[Error 0x1f "x"]]', ["2020", {"c": [1, 2]}, ["Error", "0x1f", "x"]]),
        ("{2 :b, 1 :a}", {"entries": [[1, "a"], [2, "b"]]}),
        ("#{{:b 1 :a 2} {:a 1 :b 2}}", [{"a": 1, "b": 2}, {"a": 2, "b": 1}]),
    ],
)
def test_edn_values(text, value):
    """Brackets, quotes and comments inside a value do not end its event."""
    assert read(EVENT.replace("1", text)) == [(1, Event(0, "invoke", "write", value))]
    assert parse_edn(format_edn(value)) == value


@pytest.mark.parametrize("at_most", [1, 7, 2**30])
@pytest.mark.parametrize(
    ("before", "between", "after"),
    [
        ("", "\n", ""),
        ("[", ",\n", "]"),
        ('; "a" [comment\n(', " ; }\n", ") ; end"),
        ("#jepsen.history.Op", "\n\n#jepsen.history.Op", "\n"),
        ("[", f" #_{EVENT}\n{{:process :nemesis,\n :f [:kill :all], :type :info}}\n", "\n]\n"),
    ],
)
@pytest.mark.parametrize("notation", ["json", "edn"])
def test_every_layout_gives_the_same_events(notation, before, between, after, at_most):
    """The lines are right too, wherever the reads of the stream happen to end."""
    events = random_register_events(random.Random(1), 10)
    keyworded = ({Keyword(name): value for name, value in event.items()} for event in events)
    text = before + between.join(map(json.dumps if notation == "json" else format_edn, keyworded)) + after
    lines = (1 + before.count("\n") + index * between.count("\n") for index in range(len(events)))
    assert read(text, at_most=at_most) == [(line, Event(**event)) for line, event in zip(lines, events, strict=True)]


@pytest.mark.parametrize("text", ["[E\nE", "[E\nE)", "[E]\nE", "[E]\n[E]", "E\n[E]", "[\n[E]]", 'E\n{:a "b}\nE', "E\n#"])
def test_a_cut_or_joined_file_is_rejected(text):
    """Checking only a part of a history could pass it wrongly."""
    with pytest.raises(UsageError, match=r"^h:2: "):
        read(text.replace("E", EVENT))


@pytest.mark.parametrize(("limit", "start", "repeated"), [("MAX_EVENT_LENGTH", "{:a ", "1 "), ("MAX_FILE_LENGTH", "", EVENT)])
def test_an_endless_stream_is_rejected(monkeypatch, limit, start, repeated):
    """A pipe has no size that could be checked beforehand."""
    monkeypatch.setattr(history_files, limit, 1000)
    parts = iter([start + repeated])
    with pytest.raises(UsageError, match="1,000"):
        list(HistoryFile("h", lambda _: next(parts, repeated)).events())


@pytest.mark.parametrize(("f", "processes"), [("write", [0, 0, 2, 1]), ("acquire", [0, 0, 0, 1])])
def test_an_export_follows_jepsen(f, processes):
    """Keys go into the values, and a process that crashed is replaced unless its id stands for a lock's holder."""
    events = [Event(0, "invoke", f, 1, "a"), Event(0, "info", f, 1, "a"), Event(0, "invoke", f, 2, "b")]
    exported = list(map(parse_edn, format_for_jepsen([*events, Event(1, "invoke", f, 3, "a")])))
    assert [event["process"] for event in exported] == processes
    assert [event["value"] for event in exported] == [["a", 1], ["a", 1], ["b", 2], ["a", 3]]
