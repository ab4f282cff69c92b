"""Tests of ``check-history``: exit codes, output, and files as people write them."""

import json
from pathlib import Path

import pytest
from history_builders import events_of
from in_process_cli import command

GOOD, STALE, UNREAD = "0 write 1; 1 read 1", "0 write 1; 0 write 2; 0 write 3; 1 read 3; 1 read 2", "0 write 1"


@pytest.fixture(autouse=True)
def in_empty_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def write(events, name="h.jsonl", *, newline="\n", encoding="utf-8"):
    events = events_of(events) if isinstance(events, str) else events
    Path(name).write_bytes(newline.join(map(json.dumps, events)).encode(encoding))
    return name


def check(*files, model="register"):
    ended = command("check-history", *files, "--model", model, "--format", "json")
    return ended.code, json.loads(ended.out)["histories"]


@pytest.mark.parametrize(("texts", "code"), [([GOOD], 0), ([GOOD, UNREAD], 2), ([UNREAD, STALE, GOOD], 1)])
def test_the_worst_history_gives_the_exit_code(texts, code):
    """A failure comes before an inconclusive result, as with ``run``."""
    found, histories = check(*(write(text, f"{number}.jsonl") for number, text in enumerate(texts)))
    assert (found, len(histories)) == (code, len(texts))


def test_text_shows_the_operations_that_prove_the_anomaly(golden):
    """The proof names lines of the file."""
    assert command("check-history", write(STALE), "--model", "register").out == golden
    assert command("check-history", write("0 add 1; 0 add 2; 1 read [2,3]"), "--model", "set").out == golden


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-be"])
@pytest.mark.parametrize("newline", ["\n", "\r\n", "\r", "\n \n"])
def test_encodings_and_line_endings(encoding, newline):
    """Each way of saving the file gives the same verdict."""
    assert check(write(STALE, newline=newline, encoding=encoding))[0] == 1


@pytest.mark.parametrize("style", ["field", "pair"])
def test_keys_are_checked_separately(style):
    """A key is a field, or the first item of the value, as in Jepsen. Faults in the history are ignored."""

    def keyed(key, text):
        return [one | ({"key": key} if style == "field" else {"value": [key, one["value"]]}) for one in events_of(text)]

    nemesis = {"process": "nemesis", "type": "info", "f": "start", "value": None}
    good = [*keyed("a", "0 write 1"), nemesis, *keyed("b", "0 write 2; 0 cas [2,3]"), *keyed("a", "0 read 1")]
    assert check(write(good))[0] == 0
    assert check(write([*good, *keyed("b", "0 read 2")]))[0] == 1


@pytest.mark.parametrize(
    "line",
    [
        '{"process": 2, "type": "invoke", "f": "wri',
        '[{"process": 2}]',
        "{:process 2, :type :invoke}",
        '{"process": 2, "type": "invoke"}',
        '{"process": 2, "type": "done", "f": "read"}',
        '{"process": 2, "type": "invoke", "f": "add", "value": 1}',
        '{"process": 2, "type": "ok", "f": "read", "value": 1}',
        '{"process": 1, "type": "invoke", "f": "read"}',
        '{"process": 1, "type": "ok", "f": "write", "value": 1}',
        '{"process": 1, "type": "ok", "f": "read"}',
        '{"process": 2, "type": "invoke", "f": "cas", "value": 1}',
    ],
)
def test_a_malformed_line_is_named(line, golden):
    """The error has the line number, and the other files are still checked."""
    Path("bad.jsonl").write_text(Path(write("0 write 1; 1 invoke read")).read_text() + f"\n{line}\n")
    code, (bad, stale) = check("bad.jsonl", write(STALE))
    assert (code, bad["sentence"].partition(" ")[0], stale["verdict"]) == (4, "bad.jsonl:4:", "fail")
    assert bad["sentence"] == golden


def test_unreadable_and_empty_files():
    """A missing file or a directory is an error, and an empty history is no pass."""
    assert [check(name)[0] for name in ("missing", ".", write([]))] == [4, 4, 2]


@pytest.mark.parametrize(
    ("f", "invoked", "completed"),
    [
        ("read", {"key": "a"}, {"key": "b", "value": 1}),
        ("read", {}, {"key": "b", "value": 1}),
        ("read", {"value": ["a", None]}, {"value": ["b", 1]}),
        ("write", {"value": ["a", 1]}, {"value": ["b", 1]}),
    ],
)
def test_a_completion_must_have_the_key_of_its_invocation(f, invoked, completed):
    """Otherwise the operation would be checked against the wrong register."""
    events = [{"type": "invoke", "f": f} | invoked, {"type": "ok", "f": f} | completed]
    events.append({"type": "invoke", "f": "read", "value": ["a", None]})
    code, (history,) = check(write([event | {"process": 0} for event in events]))
    assert (code, history["sentence"].partition(" ")[0]) == (4, "h.jsonl:2:")


@pytest.mark.parametrize(("final", "code"), [("[1,2]", 0), ("[1]", 1)])
def test_an_added_value_may_be_only_in_the_completion(final, code):
    """Some clients let the system choose the value."""
    events = [
        one | {"value": None} if one["type"] == "invoke" else one for one in events_of(f"0 add 1; 0 add 2; 1 read {final}")
    ]
    assert check(write(events), model="set")[0] == code
