"""Tests of ``check-history``: exit codes, output, and files as people write them."""

import json
from pathlib import Path

import pytest

from tests.support.run.in_process_cli import command
from tests.support.slo.consistency.history_builders import events_of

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
        "{:process 2, :type :invoke, :f}",
        "{:process 2, :type :invoke, :f :write, :value [1 2)}",
        "INFO jepsen.util - 0 :invoke :read nil",
        "]",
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


@pytest.mark.parametrize(
    ("text", "model"),
    [
        ("0 write 32; 0 write 39; 1 read 32", "register"),
        ("0 write 1; 0 write 2; 1 cas [1,3]", "register"),
        ("0 write 1; 0 invoke write 2; 1 read 2; 1 read 1", "register"),
        ("0 write! 3; 1 read 3", "register"),
        ("0 enqueue 1; 1 dequeue 1; 2 dequeue 1; 1 dequeue null", "queue"),
        ("0 enqueue 1; 0 enqueue 2; 1 drain [2,1]", "queue"),
        ("0 acquire; 1 acquire; 0 release", "lock"),
        ("0 acquire 7; 0 release; 1 acquire 5", "lock"),
    ],
)
def test_an_anomaly_is_explained(text, model, golden):
    """One sentence has the client and the values, and one operation of the proof is marked."""
    assert command("check-history", write(text), "--model", model).out == golden
    (anomaly,) = check("h.jsonl", model=model)[1][0]["anomalies"]
    assert sum(operation["wrong"] for operation in anomaly["witness"]) == 1


@pytest.mark.parametrize(
    ("text", "initial", "code"),
    [
        ("0 read 0; 0 cas [0,1]; 0 read 1", "0", 0),
        ("0 read 0; 0 cas [0,1]; 0 read 1", "42", 1),
        ("0 read null; 0 write 1; 0 read 1", "0", 1),
        ("0 write 1; 0 read 0", "0", 1),
        ('0 read "a"; 0 write null; 0 read null', '"a"', 0),
        (GOOD, "a", 4),
    ],
)
def test_a_register_can_have_an_initial_value(text, initial, code):
    """The value takes the place of null, and is gone after the first write."""
    assert command("check-history", write(text), "--model", "register", "--initial", initial).code == code
    assert command("check-history", "h.jsonl", "--model", "set", "--initial", initial).code == 4


@pytest.mark.parametrize("keyless", ["read!", "read 1", "write 2"])
@pytest.mark.parametrize("style", ["field", "pair"])
def test_an_operation_without_a_key_among_keyed_ones_is_named(style, keyless):
    """Guessing its key, or taking the pairs for values, would fail a correct history."""
    keyed = [event | ({"key": "a"} if style == "field" else {"value": ["a", event["value"]]}) for event in events_of(GOOD)]
    code, (history,) = check(write([*keyed, *events_of(f"2 {keyless}")]))
    assert (code, history["sentence"].partition(" ")[0]) == (4, "h.jsonl:5:")


def test_events_that_share_a_line_are_counted(golden):
    """An array on one line keeps its order, and messages give the numbers of its events."""
    Path("stale.json").write_text(json.dumps(list(events_of(STALE))))
    assert command("check-history", "stale.json", "--model", "register").out == golden
    Path("bad.json").write_text(json.dumps(list(events_of("0 write 1; 1 ok read 1"))))
    assert check("bad.json")[1][0]["sentence"].startswith("bad.json:1: event 3: ")


def test_files_beyond_the_limits_are_rejected(monkeypatch):
    """A huge file is rejected by its size, and a lack of memory is no internal error either."""
    with Path("huge").open("wb") as sparse:
        sparse.truncate(2**30 + 1)
    Path("deep").write_text('{"process": 0, "type": "invoke", "f": "write", "value": ' + "[" * 5000 + "]" * 5000 + "}")
    Path("latin").write_bytes(b'{:process 0, :type :invoke, :f :write, :value "\xe9"}')
    code, histories = check("huge", "deep", "latin")
    assert (code, [history["sentence"].partition(" ")[0] for history in histories]) == (4, ["huge", "deep:1:", "latin:1:"])
    monkeypatch.setattr("meshkit_chaos.cli.results.operations.pair_events", lambda *_: bytes(2**62))
    assert check(write(GOOD))[0] == 4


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
