"""Tests that the fast decoder for raw samples either matches the slow decoder bit for bit or declines the input."""

import json
import struct
from array import array

import msgspec
import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from meshkit_chaos.environments.sampling.servers.interface import DECODE_ERRORS, RawSeries, SourceWindow
from meshkit_chaos.environments.sampling.servers.matrix import (
    NotMatrixError,
    _decode_samples_fast,
    _decode_samples_slow,
    parse_matrix,
)

MS = 10**6
ALL = SourceWindow(start=0, end=10**19)
VALUES = st.floats().map(repr) | st.sampled_from(
    ["+Inf", "-Inf", "NaN", "-0", "-0e0", "-0.00", "-1e-999", "0", "1e3", "1_0", " 1", "", "1,2", '"', "],["]
)
STAMPS = st.integers(0, 2**41).map(lambda ms: f"{ms / 1000:.3f}") | st.integers(0, 2**31).map(str)
PIECES = st.sampled_from(["[[", '"]]', '"],[', ',"', ",", "[", "]", '"', " ", "1", "2.5", "-0", "\\u0031", '\\"'])


def to_bits(numbers: list[float]) -> list[bytes]:
    return [struct.pack(">d", number) for number in numbers]


def assert_decoders_agree(written: bytes) -> None:
    found = _decode_samples_fast(written)
    if found is not None:
        slowly = _decode_samples_slow(written)
        assert [to_bits(part) for part in found] == [to_bits(part) for part in slowly]


@given(st.lists(st.tuples(STAMPS, VALUES), max_size=6))
def test_fast_decoder_matches_slow_decoder(samples: list[tuple[str, str]]) -> None:
    """Both decoders give the same bits for any values."""
    assert_decoders_agree(f"[{','.join(f'[{at},{json.dumps(value)}]' for at, value in samples)}]".encode())


@given(st.lists(PIECES, max_size=14).map("".join))
@example('[[1,"5,6"],[2,"3,4"]]')
@example('[[1,2],[3,"4"]]')
@example('[[1,"2],[3,"]]')
@example('[["1",2],[3,"4"]]')
@example('[[1,"5,"],[6]]')
@example('2,3"],["5')
def test_fast_decoder_invents_no_samples_from_malformed_input(text: str) -> None:
    """Embedded commas, misplaced quotes and wrong numbers of parts never give samples that are not in the input."""
    for written in (text, f'[[1,{text}"]]', f'[[1,"{text}"]]', f'[[1,"2"],{text},[3,"4"]]'):
        try:
            json.loads(written)
        except ValueError:
            continue
        assert_decoders_agree(written.encode())


def test_fast_decoder_handles_ordinary_samples() -> None:
    """The fast decoder accepts samples as Prometheus writes them, with whole seconds or milliseconds."""
    assert _decode_samples_fast(b'[[1700000000,"1"],[1700000001.001,"2.5e-7"]]') == ([1700000000, 1700000001.001], [1, 2.5e-7])
    assert _decode_samples_fast(b'[[1700000000.5,"-3"]]') == ([1700000000.5], [-3])


def matrix(*series: tuple[dict[str, str], list[list[object]]]) -> msgspec.Raw:
    found = [{"metric": metric, "values": values} for metric, values in series]
    return msgspec.Raw(json.dumps({"resultType": "matrix", "result": found}, separators=(",", ":")).encode())


def test_samples_and_series_outside_the_window_are_dropped() -> None:
    """The window excludes its start and includes its end. Labels with empty values are dropped."""
    data = matrix(
        ({"b": "2", "a": "1", "c": ""}, [[1, "1"], [2, "2"], [3, "NaN"], [4, "4"]]),
        ({"a": "2"}, [[1, "1"]]),
        ({"a": "3"}, [[1, "9"], [2, "8"], [3, "7"], [4, "6"]]),
    )
    first, second = parse_matrix(data, SourceWindow(start=1000 * MS, end=3000 * MS))
    assert (first.labels, first.times, repr(tuple(first.values))) == (
        (("a", "1"), ("b", "2")),
        (2000 * MS, 3000 * MS),
        "(2.0, nan)",
    )
    assert second == RawSeries((("a", "3"),), (2000 * MS, 3000 * MS), array("d", [8, 7]))


def test_series_scraped_together_share_their_timestamps() -> None:
    """Consecutive series with equal timestamps share one timestamps object."""
    values: list[list[object]] = [[1, "1"], [2, "2"]]
    first, second = parse_matrix(matrix(({"a": "1"}, values), ({"a": "2"}, values)), ALL)
    assert first.times is second.times


@pytest.mark.parametrize(
    "values",
    [[[2, "1"], [1, "2"]], [[1, "1"], [1, "2"]], [[1, 2]], [["1", "2"]], [[1, "2", "3"]], [[1, "one"]], [[None, "1"]], None],
)
def test_invalid_samples_are_rejected(values: list[list[object]] | None) -> None:
    """Non-increasing timestamps, non-numeric values and samples of the wrong shape raise a decoding error."""
    with pytest.raises(DECODE_ERRORS):
        parse_matrix(matrix(({"a": "1"}, values or [])) if values else matrix(({"a": "1"}, None)), ALL)  # type: ignore[arg-type]  # what a server may send


@pytest.mark.parametrize(("kind", "result"), [("vector", [{"metric": {}, "value": [1, "2"]}]), ("scalar", [1, "2"])])
def test_error_names_the_unexpected_result_type(kind: str, result: object) -> None:
    """If a response is not a matrix, the error names its actual result type."""
    with pytest.raises(NotMatrixError, match=kind):
        parse_matrix(msgspec.Raw(json.dumps({"resultType": kind, "result": result}).encode()), ALL)
