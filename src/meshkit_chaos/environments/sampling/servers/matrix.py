"""A memory-efficient decoder for the matrix results of the Prometheus API.

Data that is not a matrix, or whose timestamps do not increase, raises one of ``DECODE_ERRORS``.

A response may hold millions of samples, and Python objects for them would take ten times the memory of the response. So series
are decoded one at a time, their samples (``[[1700000000.5,"1"],[1700000001.5,"0"]]``) are read as one flat list of numbers, and
values are stored in arrays. Series that were scraped together share one tuple of timestamps.
"""

import struct
from array import array
from bisect import bisect_right
from operator import ge
from typing import Final

import msgspec
from msgspec import Struct

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.sampling.servers.interface import RawSeries, SourceWindow
from meshkit_chaos.slo.promql.storage import Labels

_NS_PER_MS: Final = 10**6


class NotMatrixError(ValueError):
    """A query result is not a matrix of raw samples. The message names its type."""


class _Series(Struct, gc=False):
    """One series of a matrix result, with its samples still undecoded."""

    metric: dict[str, str]
    values: msgspec.Raw = msgspec.Raw(b"[]")
    histograms: msgspec.Raw = msgspec.Raw()


class _Matrix(Struct, gc=False):
    """The ``data`` field of a Prometheus response with a matrix result."""

    resultType: str  # noqa: N815  # the API's own name
    result: list[_Series]


class _ResultType(Struct, gc=False):
    """The ``data`` field of a Prometheus response, reduced to its result type."""

    resultType: str  # noqa: N815  # the API's own name


_MATRIX: Final = msgspec.json.Decoder(_Matrix)
_RESULT_TYPE: Final = msgspec.json.Decoder(_ResultType)
_NUMBERS: Final = msgspec.json.Decoder(list[float])
_SAMPLES: Final = msgspec.json.Decoder(list[tuple[float, str]])


def parse_matrix(data: msgspec.Raw, window: SourceWindow) -> tuple[RawSeries, ...]:
    """Decode a Prometheus matrix result into series, omitting those without samples inside ``window``.

    Raises EnvironmentProblem for a native histogram, which ends the run, because no retry could help.
    """
    try:
        matrix = _MATRIX.decode(data)
    except msgspec.ValidationError:
        _require_matrix(_RESULT_TYPE.decode(data).resultType)
        raise
    _require_matrix(matrix.resultType)
    if native := next((one.metric.get("__name__", "a series") for one in matrix.result if one.histograms), None):
        hint = f"let Prometheus also store its classic buckets (`always_scrape_classic_histograms`), and query {native}_bucket"
        raise EnvironmentProblem(f"{native} is a native histogram, which is not supported; {hint}")
    reader = _SeriesDecoder(window)
    series = (reader.decode(one.metric, bytes(one.values)) for one in matrix.result)
    return tuple(one for one in series if one.times)


def _require_matrix(result_type: str) -> None:
    if result_type != "matrix":
        raise NotMatrixError(f"responded with a {result_type} instead of raw samples")


class _SeriesDecoder:
    """A decoder of matrix series that caches the last timestamps, because the next series probably shares them."""

    def __init__(self, window: SourceWindow) -> None:
        self._window = window
        self._raw_times: list[float] = []
        self._times: tuple[int, ...] = ()
        self._inside = slice(0, 0)

    def decode(self, metric: dict[str, str], samples_json: bytes) -> RawSeries:
        """Decode one series from its labels and JSON samples, keeping the samples inside the window."""
        labels: Labels = tuple(sorted((name, value) for name, value in metric.items() if value))
        raw_times, values = _decode_samples_fast(samples_json) or _decode_samples_slow(samples_json)
        if raw_times != self._raw_times:
            self._update_timestamps(raw_times, labels)
        packed = struct.Struct(f"{len(values)}d").pack(*values)  # twice as fast as array(list)
        return RawSeries(labels, self._times, array("d", packed)[self._inside])

    def _update_timestamps(self, raw_times: list[float], labels: Labels) -> None:
        """Convert timestamps from seconds to ns, and cache those in the window. Raises ValueError unless they increase."""
        # Timestamps are whole milliseconds written as seconds; as floats they are exact only once rounded.
        times = [round(seconds * 1000) * _NS_PER_MS for seconds in raw_times]
        if any(map(ge, times, times[1:], strict=False)):
            raise ValueError(f"the timestamps of {dict(labels)} do not increase")
        inside = slice(bisect_right(times, self._window.start), bisect_right(times, self._window.end))
        self._raw_times, self._inside, self._times = raw_times, inside, tuple(times[inside])


def _decode_samples_fast(samples_json: bytes) -> tuple[list[float], list[float]] | None:
    """Return the timestamps and values of samples in Prometheus's compact JSON layout; None for any other layout.

    The input must be valid JSON. With its numbers removed it must look like ``[[,""],[,""]]``, and with that punctuation
    removed it is a flat list of numbers. Values that are not JSON numbers (``+Inf``, ``NaN``) need the slow path. So does
    negative zero, which the number decoder reads as zero.
    """
    skeleton = samples_json.translate(None, b"0123456789.eE+-")
    if skeleton != b'[[,""]' + b',[,""]' * (len(skeleton) // 6 - 1) + b"]":
        return None
    if b"-" in samples_json and b'"-0"' in samples_json:  # a one-byte search is twenty times faster
        return None
    try:
        numbers = _NUMBERS.decode(b"[%b]" % samples_json.translate(None, b'[]"'))
    except msgspec.MsgspecError:
        return None
    return numbers[0::2], numbers[1::2]


def _decode_samples_slow(samples_json: bytes) -> tuple[list[float], list[float]]:
    """Return the timestamps and values of JSON samples in any layout."""
    samples = _SAMPLES.decode(samples_json)
    return [seconds for seconds, _ in samples], [float(text) for _, text in samples]
