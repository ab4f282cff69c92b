"""Tests that the parser for the Prometheus text format accepts valid pages and rejects malformed ones."""

import math

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from meshkit_chaos.environments.sampling.scrape import parser
from meshkit_chaos.environments.sampling.scrape.parser import MetricFilter, ParsedPage, parse_page
from meshkit_chaos.slo.promql.storage import make_labels

ALL = MetricFilter(None)


def make_filter(*names: str) -> MetricFilter:
    return MetricFilter(frozenset(names))


def parse_one_line(line: str) -> tuple[dict[str, str], float]:
    parsed = parse_page(line.encode() + b"\n", ALL)
    assert parsed.problems == ()
    ((labels, value),) = parsed.samples
    return dict(labels), value


def test_keeps_only_wanted_metrics() -> None:
    """A metric whose name merely starts with a wanted name is dropped."""
    page = b'# HELP up x\n# TYPE up gauge\nup 1\nup_total 2\nupper{a="b"} 3\nother 4\n'
    assert parse_page(page, make_filter("up")).samples == [(make_labels("up", {}), 1.0)]


def test_empty_filter_keeps_nothing() -> None:
    """An empty filter gives no samples and no problems."""
    assert parse_page(b"up 1\n", make_filter()) == ParsedPage(samples=[])


@pytest.mark.parametrize(
    ("line", "labels", "value"),
    [
        ("m 1", {}, 1.0),
        ("m\t1e3\t", {}, 1000.0),
        ('m{a="b"} 1', {"a": "b"}, 1.0),
        ('m { a = "b" , c="d", } 1 1700000000000', {"a": "b", "c": "d"}, 1.0),
        ('m{a="x}y"} -2.5', {"a": "x}y"}, -2.5),
        ('m{a="x # {y} 7"} 3', {"a": "x # {y} 7"}, 3.0),
        (r'm{a="q\"b\\c\nd\xe"} 1', {"a": 'q"b\\c\nd\\xe'}, 1.0),
        ('m{a=""} 1', {}, 1.0),
        ('m{b="ü",a="2"}1', {"a": "2", "b": "ü"}, 1.0),
        ("m-3", {}, -3.0),
        ('m{a="b"c="d"} 1', {"a": "b", "c": "d"}, 1.0),
        ('m{a="b\nc"} 1', {"a": "b\nc"}, 1.0),
        ('{"m"} 1', {}, 1.0),
        ('{"http.requests", "service.name"="a",} 1', {"service.name": "a"}, 1.0),
        ("ns:m:rate 1", {}, 1.0),
        ("m{} 1", {}, 1.0),
    ],
)
def test_reads_a_sample_line(line: str, labels: dict[str, str], value: float) -> None:
    """Labels, escapes, whitespace and quoted names are parsed as Prometheus parses them, including the
    deviations it tolerates.
    """
    found, number = parse_one_line(line)
    found.pop("__name__")
    assert (found, number) == (labels, value)


def test_reads_nan_and_infinities() -> None:
    """NaN and the infinities are valid sample values."""
    page = b"a NaN\nb +Inf\nc -Inf\n"
    values = [value for _, value in parse_page(page, ALL).samples]
    assert math.isnan(values[0])
    assert values[1:] == [math.inf, -math.inf]


@pytest.mark.parametrize(
    "line",
    [
        "m",
        "m ",
        "m x",
        "m 1_000",
        "m 1 x",
        "m 1 2 3",
        "m,3",
        'm{a="b" 1',
        'm{a="b"',
        "m{a=b} 1",
        'm{a="b",,c="d"} 1',
        'm{,a="b"} 1',
        'm{a="1",a="2"} 1',
        'm{__name__="n"} 1',
        'm{a="b"}} 1',
        'm{a="b\\"} 1',
        "m} 1",
        "9m 1",
        " m 1",
        "m 1\r",
        "m 1e999",
        '{a="b"} 1',
        'm{"n"} 1',
        '{"m","n"} 1',
        "# TYPE m guage",
        "m 5 # {} 1",
        "# no, this is { fine\n<b>",
        'm{1="b"} 1',
    ],
)
def test_reports_a_garbled_line(line: str) -> None:
    """A malformed line is reported as one problem, and the lines around it are still parsed."""
    parsed = parse_page(f"first 1\n{line}\nlast 2\n".encode(), ALL)
    assert len(parsed.problems) == 1
    assert [dict(labels)["__name__"] for labels, _ in parsed.samples] == ["first", "last"]


def test_reports_label_values_that_are_not_utf8() -> None:
    """Invalid UTF-8 is reported as a problem and raises no exception."""
    assert "UTF-8" in parse_page(b'm{a="\xff"} 1\n', ALL).problems[0]


def test_reports_duplicate_series_with_different_values(golden) -> None:
    """Two different values for one series are a problem regardless of label order. An exact duplicate is not."""
    assert parse_page(b"m 1\nm 1\n", ALL).problems == ()
    parsed = parse_page(b'm{a="1",b="2"} 1\nm{b="2",a="1"} 9\n', ALL)
    assert [value for _, value in parsed.samples] == [1.0]
    assert parsed.problems == golden


def test_rejects_html() -> None:
    """An HTML page gives no samples, and the problem identifies it as HTML."""
    parsed = parse_page(b" \n<!DOCTYPE html><html>m 1\n", ALL)
    assert parsed.samples == []
    assert "HTML" in parsed.problems[0]


def test_rejects_page_without_final_newline() -> None:
    """Without the final newline, "12" could be the start of "123"."""
    assert "truncated" in parse_page(b"m 12", ALL).problems[0]
    assert parse_page(b"", ALL) == ParsedPage(samples=[])


def test_complete_page_needs_no_final_newline() -> None:
    """If the response stated its length, the last line is accepted as it is, as in Prometheus."""
    assert parse_page(b"m 12", ALL, complete=True).samples == [(make_labels("m", {}), 12.0)]


@pytest.mark.parametrize("line", ["m -", "# TYPE m guage", " m 1", 'm{a="1",a="2"} 1', "m\xa01"])
def test_malformed_line_of_an_unwanted_metric_is_reported(line: str) -> None:
    """A page that Prometheus would reject is not evidence, wherever the error is.

    The problem is reported again on a second parse.
    """
    some = make_filter("up")
    for _ in range(2):
        assert len(parse_page(f"up 1\n{line}\n".encode(), some).problems) == 1
    assert parse_page(b"up 1\n# TYPE m gauge\nm 1\n", some) == ParsedPage(samples=[(make_labels("up", {}), 1.0)])


OPENMETRICS_PAGE = """# TYPE took_seconds histogram
# UNIT took_seconds seconds
# HELP took_seconds How long.
took_seconds_bucket{le="0.5"} 3 1700000000.5 # {trace_id="a}b"} 0.3 1.5
took_seconds_count{zone="a,b"} 3 1.7e9
"""


def test_reads_openmetrics() -> None:
    """Timestamps in seconds, units and exemplars are valid only in OpenMetrics. Timestamps are returned in milliseconds."""
    parsed = parse_page(f"{OPENMETRICS_PAGE}# EOF\n".encode(), ALL, openmetrics=True)
    assert parsed.problems == ()
    assert [value for _, value in parsed.samples] == [3.0, 3.0]
    assert min(parsed.instants.values()) == 1_700_000_000_000
    assert parse_page(OPENMETRICS_PAGE.encode(), ALL).problems


@pytest.mark.parametrize("series", ["calls_seconds_count", 'queue_depth{a="b"}', '{"queue.depth","a.b"="c"}'])
def test_any_series_may_have_an_exemplar(series: str) -> None:
    """Prometheus has accepted that since version 2.43, and Micrometer writes exemplars on ``_count``."""
    parsed = parse_page(f'{series} 7 # {{"trace.id"="4bf9"}} 0.004 1700000000.123\n# EOF\n'.encode(), ALL, openmetrics=True)
    assert (parsed.problems, [value for _, value in parsed.samples], parsed.instants) == ((), [7.0], {})


@pytest.mark.parametrize(
    "line",
    ["m  1", " m 1", "m 1 ", 'm{a="b",} 1', 'm{ a="b"} 1', "# a remark", "", "# UNIT m s", "m 1 NaN", "m 5 # {}", "# EOF"],
)
def test_openmetrics_is_strict(line: str) -> None:
    """OpenMetrics parsing rejects deviations that the plain format tolerates, as Prometheus does."""
    assert len(parse_page(f"first 1\n{line}\n# EOF\n".encode(), ALL, openmetrics=True).problems) == 1


def test_openmetrics_requires_eof_marker() -> None:
    """An OpenMetrics page without ``# EOF`` is truncated. With the marker, it needs no final newline."""
    assert "truncated" in parse_page(b"m 12\n", ALL, openmetrics=True).problems[0]
    assert parse_page(b"m 12\n# EOF", ALL, openmetrics=True).problems == ()


def test_rejects_pages_over_the_size_or_sample_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    """A page over a limit gives no samples, because no part of it counts as evidence."""
    monkeypatch.setattr(parser, "MAX_SAMPLES", 2)
    assert parse_page(b"a 1\nb 2\nc 3\n", ALL).samples == []
    assert "more than 2" in parse_page(b"a 1\nb 2\nc 3\n", ALL).problems[0]
    monkeypatch.setattr(parser, "MAX_PAGE_BYTES", 4)
    assert parse_page(b"a 1\nb 2\n", ALL) == ParsedPage(samples=[], problems=("the page has 8 bytes, but the limit is 4",))


def test_number_of_reported_problems_is_capped() -> None:
    """A page that is malformed throughout gives 20 problems, not one per line."""
    assert len(parse_page(b"9\n" * 5000, ALL).problems) == 20


names = st.from_regex(r"[a-zA-Z_:][a-zA-Z0-9_:]{0,8}", fullmatch=True)
keys = st.from_regex(r"[a-zA-Z_][a-zA-Z0-9_]{0,5}", fullmatch=True).filter(lambda key: key != "__name__")
texts = st.text(st.characters(exclude_categories=["Cs"]), min_size=1, max_size=12)
series = st.tuples(names, st.dictionaries(keys, texts, max_size=4))
values = st.floats(width=64).map(lambda value: math.nan if math.isnan(value) else value)


def format_sample_line(name: str, labels: dict[str, str], value: float) -> str:
    escaped = (
        f'{key}="' + text.replace("\\", r"\\").replace("\n", r"\n").replace('"', r"\"") + '"' for key, text in labels.items()
    )
    number = "NaN" if math.isnan(value) else repr(value).replace("inf", "Inf")
    return f"{name}{{{','.join(escaped)}}} {number}"


@settings(deadline=None)
@given(st.lists(st.tuples(series, values), max_size=8, unique_by=lambda item: make_labels(item[0][0], item[0][1])))
def test_samples_round_trip(samples: list[tuple[tuple[str, dict[str, str]], float]]) -> None:
    """Any names, label values and numbers are parsed back exactly."""
    page = "".join(format_sample_line(name, labels, value) + "\n" for (name, labels), value in samples)
    parsed = parse_page(page.encode(), ALL)
    assert parsed.problems == ()
    assert [labels for labels, _ in parsed.samples] == [make_labels(name, labels) for (name, labels), _ in samples]
    for (_, read), (_, meant) in zip(parsed.samples, samples, strict=True):
        assert read == meant or (math.isnan(read) and math.isnan(meant))


pieces = st.sampled_from(
    [b"m", b"{", b"}", b'"', b"\\", b"a", b"=", b",", b" ", b"1", b"\n", b"#", b"# {", b"NaN", b"\xff", b"\r", b"<"]
)


@settings(deadline=None)
@given(st.one_of(st.binary(max_size=200), st.lists(pieces, max_size=40).map(b"".join)), st.booleans())
def test_never_raises(page: bytes, openmetrics: bool) -> None:
    """Arbitrary bytes always give a result, and the result has no duplicate series."""
    for one_wanted in (ALL, make_filter("m")):
        parsed = parse_page(page, one_wanted, openmetrics=openmetrics)
        labels = [found for found, _ in parsed.samples]
        assert len(set(labels)) == len(labels)


@settings(deadline=None)
@given(st.lists(st.tuples(series, values), max_size=6, unique_by=lambda item: make_labels(item[0][0], item[0][1])), st.data())
def test_filtered_parse_equals_filtering_a_full_parse(
    samples: list[tuple[tuple[str, dict[str, str]], float]], data: st.DataObject
) -> None:
    """Parsing with a filter gives exactly the samples of a full parse that have the wanted names."""
    page = "".join(format_sample_line(name, labels, value) + "\n" for (name, labels), value in samples).encode()
    some = data.draw(st.frozensets(st.sampled_from([name for (name, _), _ in samples] or ["m"])))
    kept = [labels for labels, _ in parse_page(page, MetricFilter(some)).samples]
    assert kept == [labels for labels, _ in parse_page(page, ALL).samples if dict(labels)["__name__"] in some]


@pytest.mark.parametrize(
    ("wanted", "exported", "same"),
    [
        ("mesh_gossip_members_peers", "mesh_gossip_members", True),
        ("mesh_gossip_members", "mesh_gossip_members_peers", True),
        ("mesh_gossip_members", "mesh.gossip.members", True),
        ("mesh_leadership_transitions_total_events_total", "mesh_leadership_transitions_total", True),
        ("mesh_leadership_transitions_total", "mesh_leadership_transitions", True),
        ("mesh_gossip_rtt_ms", "mesh_gossip_rtt_ms_milliseconds", True),
        ("mesh_gossip_rtt", "mesh_gossip_rtt_sum", False),
        ("mesh_gossip_members", "mesh_gossip_membership", False),
        ("mesh_gossip_members", "mesh_gossip_view_size", False),
    ],
)
def test_finds_alternative_spellings_of_metric_names(wanted: str, exported: str, same: bool) -> None:
    """Names that differ by a unit, by ``_total`` suffixes or by dots match. Histogram parts and merely similar names do not."""
    names = MetricFilter(frozenset({wanted}))
    line = f'{{"{exported}",a="b"}} 1\n' if "." in exported else f'{exported}{{a="b"}} 1\n'
    parse_page(line.encode(), names)
    assert names.find_alternative_names() == ({wanted: (exported,)} if same else {})
    parse_page(f"{wanted} 1\n".encode(), names)
    assert names.find_alternative_names() == {}
