"""Fuzzes every parser of external input: each returns a value or raises its own error, in bounded time and memory."""

import asyncio
import json
import os
import zlib
from collections.abc import Iterator
from contextlib import suppress
from importlib.resources import files
from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from meshkit_chaos.base.errors import JournalDamaged
from meshkit_chaos.environments.sampling.scrape.parser import MetricFilter, ParsedPage, parse_page
from meshkit_chaos.environments.sampling.servers.grafana import UnusableResponse, parse_frames
from meshkit_chaos.environments.sampling.servers.interface import FetchResult, RequestFailure, ServerInfo, SourceWindow
from meshkit_chaos.environments.sampling.servers.prometheus import PrometheusApi
from meshkit_chaos.run.rollback.watchdog import earliest_deadline
from meshkit_chaos.scenario.loading import load_environment, load_scenarios
from meshkit_chaos.slo.json_codec import encode_pretty
from meshkit_chaos.slo.promql import PromQLError
from meshkit_chaos.slo.promql import parse as parse_query
from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.files import JOURNAL, SAMPLES, parse_lines
from meshkit_chaos.verdict.journal.reader import read_record
from meshkit_chaos.verdict.journal.record import Record, fault_windows, outstanding_faults
from meshkit_chaos.verdict.journal.sample_codec import Block, decode_block
from tests.support.fuzz.fuzz_mutations import MAX_MEMORY_GROWTH_MB, limit_cpu_time, mutate_bytes, mutated_examples, peak_mb
from tests.support.paths import SUPPORT
from tests.support.thoroughness import examples

STORED_JOURNALS = sorted((SUPPORT / "verdict/journals").glob(f"*/{JOURNAL}"))
RECORDS = {path.parent.name: read_record(path.parent) for path in STORED_JOURNALS}
PASSING_JOURNALS = [path for path in STORED_JOURNALS if judge(RECORDS[path.parent.name]).verdict == "pass"]
LAB = load_environment((files("meshkit_chaos") / "demo" / "etcd-lab.yaml").read_bytes(), path="etcd-lab.yaml").value

EXAMPLES = int(os.environ.get("MESHKIT_CHAOS_FUZZ", examples(150)))
"""The number of examples per test. Set MESHKIT_CHAOS_FUZZ to several thousand for a long run."""

with_many_examples = settings(max_examples=EXAMPLES, deadline=None, suppress_health_check=list(HealthCheck))
with_few_examples = settings(max_examples=examples(40), deadline=None, suppress_health_check=list(HealthCheck))


@pytest.fixture(autouse=True, scope="module")
def _memory() -> Iterator[None]:
    """Assert that the process's memory stays bounded over all tests of this module."""
    before = peak_mb()
    yield
    assert peak_mb() < before + MAX_MEMORY_GROWTH_MB


DOCUMENTS = [(files("meshkit_chaos") / "demo" / name).read_bytes() for name in ("chaos-scenarios.yaml", "etcd-lab.yaml")]
YAML_TOKENS = [
    b"&a ",
    b"*a",
    b"!!python/object:os.system ",
    b"{",
    b"[",
    b"]" * 9,
    b"- " * 50,
    b"? ",
    b"\t",
    b"\x00",
    b"1e999",
    b"${",
    b"<<: *a",
]


@with_many_examples
@given(mutated_examples(DOCUMENTS, YAML_TOKENS))
def test_mutated_yaml_loads_or_reports_errors(data: bytes) -> None:
    """A mutated YAML file gives either a value or errors."""
    with limit_cpu_time():
        scenarios = load_scenarios(data, path="d.yaml", environment=LAB)
        environment = load_environment(data, path="d.yaml")
    for loaded in (scenarios, environment):
        assert loaded.value is not None or loaded.errors


JOURNAL_TOKENS = [
    b'"kind":"',
    b"null",
    b"-1",
    b"[]",
    b"{}",
    b"1e400",
    b'"seq":0',
    b"\n",
    b'"t":',
    b"NaN",
    b'{"kind":"new.kind"}',
    b"\xff",
]


@with_many_examples
@given(st.sampled_from(STORED_JOURNALS), st.integers(0, 2**32))
def test_mutated_journal_never_crashes_evaluation(path: Path, seed: int) -> None:
    """A mutated journal is parsed and evaluated, and no part of the evaluator crashes."""
    data = mutate_bytes(path.read_bytes(), tuple(JOURNAL_TOKENS), seed, 1 + seed % 5)
    with limit_cpu_time():
        entries, _, damage = parse_lines(data)
        record = Record(entries=tuple(entries), samples=RECORDS[path.parent.name].samples, damage=damage)
        verdict = judge(record)
        encode_pretty(verdict)
        outstanding_faults(record)
        earliest_deadline(record)
    assert not [
        found.sentence
        for found in verdict.findings
        if found.sentence.startswith("the evaluation of") and " crashed: " in found.sentence
    ]


@with_many_examples
@given(st.sampled_from(PASSING_JOURNALS), st.data())
def test_dropped_doubled_or_swapped_line_is_never_a_pass(path: Path, data: st.DataObject) -> None:
    """A passing journal with a missing, duplicated or reordered line no longer passes."""
    lines = path.read_bytes().splitlines(keepends=True)
    at = data.draw(st.integers(0, len(lines) - 1))
    match data.draw(st.sampled_from(["drop", "double", "swap"])):
        case "drop":
            changed = lines[:at] + lines[at + 1 :]
        case "double":
            changed = lines[: at + 1] + lines[at:]
        case _:
            other = data.draw(st.integers(0, len(lines) - 1).filter(lambda number: number != at))
            changed = list(lines)
            changed[at], changed[other] = changed[other], changed[at]
    entries, _, damage = parse_lines(b"".join(changed))
    record = Record(entries=tuple(entries), samples=RECORDS[path.parent.name].samples, damage=damage)
    assert judge(record).verdict != "pass"


@with_many_examples
@given(st.sampled_from(PASSING_JOURNALS), st.data())
def test_journal_without_an_essential_event_is_never_a_pass(path: Path, data: st.DataObject) -> None:
    """Removing an event that a pass depends on prevents the pass, even if the sequence numbers are repaired."""
    entries = RECORDS[path.parent.name].entries
    rests_on = (ev.FaultIntended, ev.FaultInjected, ev.EffectObserved, ev.RevertDone, ev.RunFinished, ev.RunStarted)
    at = data.draw(st.sampled_from([number for number, entry in enumerate(entries) if isinstance(entry.event, rests_on)]))
    rest = [entry.event for number, entry in enumerate(entries) if number != at]
    times = [entry.t for number, entry in enumerate(entries) if number != at]
    again = tuple(ev.Entry(seq=seq, t=t, event=event) for seq, (t, event) in enumerate(zip(times, rest, strict=True)))
    assert judge(Record(entries=again, samples=RECORDS[path.parent.name].samples)).verdict != "pass"


BLOCKS = [block.read_bytes() for path in STORED_JOURNALS for block in sorted((path.parent / SAMPLES).iterdir())[:2]]
DECOMPRESSED_BLOCKS = [
    zlib.decompress(block.read_bytes()) for path in PASSING_JOURNALS for block in sorted((path.parent / SAMPLES).iterdir())[:2]
]
BLOCK_TOKENS = [
    b"-1",
    b"1e400",
    b"null",
    b'"7ff8000000000000"',
    b"[",
    b"]",
    b"9" * 40,
    b'"x"',
    b"{}",
    b",",
    b"0.5",
    b"\xff",
    b"[" * 5000,
]


@with_many_examples
@given(mutated_examples(BLOCKS, [b"\x00" * 9, b"x\x9c"]))
def test_mutated_compressed_block_decodes_or_is_damaged(data: bytes) -> None:
    """A mutated sample block either decodes or raises JournalDamaged."""
    with limit_cpu_time(), suppress(JournalDamaged):
        assert isinstance(decode_block(data), Block)


@with_many_examples
@given(mutated_examples(DECOMPRESSED_BLOCKS, BLOCK_TOKENS))
def test_mutated_block_content_decodes_or_is_damaged(data: bytes) -> None:
    """A validly compressed block with arbitrary content either decodes or raises JournalDamaged."""
    with limit_cpu_time(), suppress(JournalDamaged):
        assert isinstance(decode_block(zlib.compress(data)), Block)


PAGES = [
    b'# TYPE is_leader gauge\nis_leader 1\nis_leader{shard="a"} 0\nok{a="b",c="d\\"e"} 1.5e3 1700000000\nother 3\n',
    b'http_request_duration_seconds_bucket{le="+Inf"} 3 # {trace_id="x"} 0.1 1.2\n# EOF\n',
]
METRICS_TOKENS = [
    b'{le="',
    b'"}',
    b"NaN",
    b"+Inf",
    b"0x1p-2",
    b"1_000",
    b"\\",
    b"\n",
    b" ",
    b"# ",
    b"\xff\xfe",
    b"\x00",
    b'="' * 500,
    b"{" * 500,
]


@with_many_examples
@given(mutated_examples(PAGES, METRICS_TOKENS), st.booleans(), st.booleans())
def test_mutated_metrics_page_never_raises(data: bytes, openmetrics: bool, everything: bool) -> None:
    """A mutated metrics page gives samples and problems, never an exception."""
    wanted = MetricFilter(None if everything else frozenset({"is_leader", "ok", "http_request_duration_seconds_bucket"}))
    with limit_cpu_time():
        assert isinstance(parse_page(data, wanted, openmetrics=openmetrics), ParsedPage)


QUERIES = [
    b'sum by (a) (rate(x_total{b=~"c.*"}[5m] offset 1m)) / on (a) group_left () y > bool 1',
    b"topk(3, max_over_time(z[1h:1m]))",
]
PROMQL_TOKENS = [
    b"(",
    b")" * 40,
    b"(" * 300,
    b"[5m]",
    b"{",
    b'=~"(a+)+$"',
    b"1e999",
    b"offset -9y",
    b"\x00",
    b"-" * 400,
    b"by",
    b'"',
    b"@ 1",
    b"\xc3",
]


@with_many_examples
@given(mutated_examples(QUERIES, PROMQL_TOKENS))
def test_mutated_query_parses_or_is_rejected(data: bytes) -> None:
    """A mutated query either parses or raises PromQLError."""
    with limit_cpu_time(), suppress(PromQLError):
        parse_query(data.decode("utf-8", errors="replace"))


class FixedResponseClient:
    """A fake HTTP client that returns the same bytes for every request."""

    def __init__(self, answer: bytes) -> None:
        self.answer = answer

    async def request(self, method: str, path: str, **_: object) -> bytes:
        return self.answer

    def sanitize(self, text: str) -> str:
        return text

    def sanitize_all(self, texts: list[str]) -> tuple[str, ...]:
        return tuple(texts)


FRAME = {
    "schema": {"fields": [{"name": "Time", "type": "time"}, {"name": "Value", "type": "number", "labels": {"__name__": "up"}}]},
    "data": {"values": [[1767225600123], [1]]},
}
API_RESPONSES = [
    *(
        json.dumps({"status": "success", "data": data, "warnings": ["w"]}).encode()
        for data in (
            {
                "resultType": "matrix",
                "result": [
                    {"metric": {"__name__": "up", "a": "b"}, "values": [[1767225600.123, "1"], [1767225601.123, "NaN"]]}
                ],
            },
            {"resultType": "scalar", "result": [1767225600.123, "1767225600.123"]},
            {"version": "2.42.0", "revision": "x"},
        )
    ),
    b'{"status":"error","errorType":"bad_data","error":"no"}',
    json.dumps({"results": {"A": {"status": 200, "frames": [FRAME]}}}).encode(),
]
JSON_TOKENS = [
    b"null",
    b"[]",
    b"{}",
    b"1e400",
    b'"x"',
    b"-1",
    b"NaN",
    b"[" * 2000,
    b"\xff",
    b'"resultType":"vector"',
    b"true",
    b"," * 5,
]
WINDOW = SourceWindow(start=1767225590 * 10**9, end=1767225610 * 10**9)


@with_many_examples
@given(mutated_examples(API_RESPONSES, JSON_TOKENS))
def test_mutated_api_response_never_raises(data: bytes) -> None:
    """A mutated API response gives a result or a described failure, never an unexpected exception."""
    with limit_cpu_time():
        api = PrometheusApi(FixedResponseClient(data), flavour="prometheus")  # type: ignore[arg-type]  # the fake has the methods that are used
        assert isinstance(asyncio.run(api.raw("up", WINDOW)), FetchResult | RequestFailure)
        assert isinstance(asyncio.run(api.now()), int | RequestFailure)
        assert isinstance(asyncio.run(api.fetch_info()), ServerInfo | RequestFailure)
        asyncio.run(api.fetch_metric_names())
        with suppress(UnusableResponse):
            parse_frames(data, expression="up[20s]", window=WINDOW)


@with_few_examples
@given(mutated_examples([b"a" * 64], [b"\n", b"[" * 100_000, b"- " * 50_000, b"{a: " * 20_000, b'"' * 99_999]))
def test_deep_or_large_input_does_not_hang(data: bytes) -> None:
    """Deeply nested or very long input hangs none of the YAML, journal, metrics or query parsers."""
    with limit_cpu_time():
        load_scenarios(data, path="d.yaml")
    with limit_cpu_time():
        parse_lines(data)
        parse_page(data, MetricFilter(None))
    with limit_cpu_time(), suppress(PromQLError):
        parse_query(data[:20_000].decode("utf-8", errors="replace"))


def test_stored_journals_are_useful_fuzz_seeds() -> None:
    """The stored journals contain enough faults, and at least one pass, to be worth mutating."""
    assert sum(len(fault_windows(record)) for record in RECORDS.values()) > 10
    assert PASSING_JOURNALS


@pytest.mark.parametrize(
    "data",
    [
        b'{"status":"success","data":{"version":"2.0","revision":' + b"[" * 3000 + b"]" * 3000 + b"}}",
        b'{"status":"success","data":{"version":"2.4\x98s"}}',
        b'{"status":"success","data":{"resultType":"scalar","result":[1,"1e400"]}}',
    ],
    ids=["nested without end", "not UTF-8", "infinite time"],
)
def test_unreadable_responses_found_by_fuzzing_do_not_raise(data: bytes) -> None:
    """These inputs once raised exceptions. A response with any unreadable part must give a request failure instead."""
    api = PrometheusApi(FixedResponseClient(data), flavour="prometheus")  # type: ignore[arg-type]  # the fake has the methods that are used
    assert isinstance(asyncio.run(api.raw("up", WINDOW)), RequestFailure)
    assert isinstance(asyncio.run(api.now()), RequestFailure)
    asyncio.run(api.fetch_info())
