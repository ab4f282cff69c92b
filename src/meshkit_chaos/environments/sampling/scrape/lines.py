"""A parser for single lines of the Prometheus text format and of OpenMetrics.

A line that Prometheus 3 rejects raises ``MalformedLine`` with the reason. What Prometheus tolerates beyond the specifications
(extra blanks, labels without a comma between them) is tolerated too. Names may be any quoted text, as in Prometheus 3:
``{"http.requests","service.name"="a"} 1``.

The formats are specified at https://prometheus.io/docs/instrumenting/exposition_formats and
https://prometheus.io/docs/specs/om/open_metrics_spec.
"""

import math
import re
from collections.abc import Iterator
from dataclasses import dataclass
from functools import lru_cache
from typing import Final

from msgspec import Struct

from meshkit_chaos.slo.promql.storage import Labels


class MalformedLine(Exception):
    """A line of a metrics page violates the format. The message describes how."""


class PageSample(Struct, frozen=True, gc=False):
    """One sample of a metrics page. ``instant`` is its own timestamp in Unix ms, or None if it has none."""

    name: str
    labels: Labels
    value: float
    instant: int | None


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class Dialect:
    """The regular expressions and options of one exposition format.

    ``metadata`` and ``sample`` match whole lines, and ``label`` matches one label with its separators. The group ``head`` is a
    sample's name and labels. ``multiline_values`` is true if a label value may contain a literal newline.
    """

    metadata: re.Pattern[str]
    sample: re.Pattern[str]
    label: re.Pattern[str]
    timestamps_in_seconds: bool
    multiline_values: bool


_METRIC: Final = r"[a-zA-Z_:][a-zA-Z0-9_:]*+"
_LABEL: Final = r"[a-zA-Z_][a-zA-Z0-9_]*+"
_QUOTED: Final = r'"(?:[^"\\]++|\\[^\n])*+"'
_NAMED: Final = rf"(?:{_METRIC}|{_QUOTED})"
_BRACED: Final = rf'\{{(?:{_QUOTED}|[^"}}])*+\}}'
_TYPES: Final = "counter|gauge|histogram|summary|untyped"
_OPENMETRICS_TYPES: Final = "counter|gauge|histogram|gaugehistogram|summary|info|stateset|unknown"

TEXT: Final = Dialect(
    metadata=re.compile(
        rf"[ \t]*+(?:\#[ \t]++(?:TYPE[ \t]++{_NAMED}[ \t](?:{_TYPES})|HELP[ \t]++{_NAMED}.*+)"
        r"|\#(?![ \t]++(?:TYPE|HELP)[ \t]).*+)?",
        re.ASCII,
    ),
    sample=re.compile(
        rf"(?P<head>(?:{_METRIC}(?:[ \t]*+{_BRACED})?|{_BRACED}))[ \t]*+(?P<value>[^{{ \t\n]++)"
        r"(?:[ \t]++(?P<instant>[0-9]{1,18}+))?[ \t]*+",
        re.ASCII | re.DOTALL,
    ),
    label=re.compile(
        rf"[ \t]*+(?P<name>{_LABEL}|{_QUOTED})(?:[ \t]*+=[ \t]*+(?P<value>{_QUOTED})|(?=[ \t]*+(?:,|\Z)))[ \t]*+,?[ \t]*+",
        re.ASCII | re.DOTALL,
    ),
    timestamps_in_seconds=False,
    multiline_values=True,
)
OPENMETRICS: Final = Dialect(
    metadata=re.compile(rf"\# (?:TYPE {_NAMED} (?:{_OPENMETRICS_TYPES})|HELP {_NAMED} .*+|UNIT {_NAMED} .*+)", re.ASCII),
    sample=re.compile(
        rf"(?P<head>(?:{_METRIC}(?:{_BRACED})?|{_BRACED})) (?P<value>[^ ]++)(?: (?P<instant>(?!\#)[^ ]++))?"
        rf"(?: \# {_BRACED} [^ ]++(?: [^ ]++)?)?",
        re.ASCII,
    ),
    label=re.compile(rf"(?:\A|(?<!\A),)(?P<name>{_LABEL}|{_QUOTED})(?:=(?P<value>{_QUOTED}))?", re.ASCII),
    timestamps_in_seconds=True,
    multiline_values=False,
)
_UNIT: Final = re.compile(rf"\# UNIT (?P<name>{_METRIC}) (?P<unit>.*+)", re.ASCII)
_NUMBER: Final = re.compile(
    r"[+-]?(?:[0-9]++(?:\.[0-9]*+)?|\.[0-9]++)(?:[eE][+-]?[0-9]++)?|[+-]?inf(?:inity)?|nan", re.ASCII | re.IGNORECASE
)
_ESCAPE: Final = re.compile(r"\\(.)", re.DOTALL)
_UNESCAPED: Final = {"n": "\n", "\\": "\\", '"': '"'}


def parse_line(line: str, dialect: Dialect) -> PageSample | None:
    """Parse one line of a metrics page; None for a comment, metadata or blank line. Raises MalformedLine."""
    if not line.isascii() and not _is_plain_comment(line) and any("\udc80" <= char <= "\udcff" for char in line):
        raise MalformedLine("the line is not UTF-8")
    if dialect.metadata.fullmatch(line) is not None:
        if dialect.timestamps_in_seconds:
            _check_unit(line)
        return None
    found = dialect.sample.fullmatch(line)
    if found is None:
        raise MalformedLine(_describe_syntax_error(line))
    name, labels = _parse_name_and_labels(found["head"], dialect)
    return PageSample(name, labels, _parse_number(found["value"]), _parse_timestamp(found["instant"], dialect))


def _is_plain_comment(line: str) -> bool:
    return re.match(r"[ \t]*\#(?![ \t]+HELP[ \t])", line) is not None


def _check_unit(line: str) -> None:
    """Raise MalformedLine if a ``# UNIT`` line names a metric that does not end with that unit."""
    unit = _UNIT.fullmatch(line)
    if unit is not None and unit["unit"] and not unit["name"].endswith(f"_{unit['unit']}"):
        raise MalformedLine(f"{unit['name']} does not end with its unit")


def _parse_number(text: str) -> float:
    """Parse a float as Go does. Raises MalformedLine.

    Python's ``float`` would also accept '1_000', and would return infinity for a number that is too large.
    """
    value = float(text) if _NUMBER.fullmatch(text) else None
    if value is None or (math.isinf(value) and "n" not in text.lower()):
        raise MalformedLine(f"{text[:80]!r} is not a number")
    return value


def _parse_timestamp(text: str | None, dialect: Dialect) -> int | None:
    """Parse a sample's optional timestamp into Unix ms. Raises MalformedLine."""
    if text is None:
        return None
    if not dialect.timestamps_in_seconds:
        return int(text)
    seconds = _parse_number(text)
    if not math.isfinite(seconds):
        raise MalformedLine(f"{text!r} is not a timestamp")
    return round(seconds * 1000)


@lru_cache(maxsize=65_536)
def _parse_name_and_labels(head: str, dialect: Dialect) -> tuple[str, Labels]:
    """Parse ``name{labels}`` into the metric name and the label set. Raises MalformedLine.

    The result is cached, because a target repeats the same text in every scrape.
    """
    before, _, inside = head.partition("{")
    name = before.strip(" \t")
    labels: dict[str, str] = {}
    for found in _match_labels(inside.removesuffix("}"), dialect):
        key, value = _unquote(found["name"]), found["value"]
        if value is None and name:
            raise MalformedLine("the metric has two names")
        if value is None:
            name = key
        elif key in labels or key == "__name__":
            raise MalformedLine(f"the label {key!r} appears twice")
        else:
            labels[key] = _unquote(value)
    if not name:
        raise MalformedLine("the line has no metric name")
    # PromQL treats an empty label as absent.
    return name, tuple(sorted((key, value) for key, value in {**labels, "__name__": name}.items() if value))


def _match_labels(text: str, dialect: Dialect) -> Iterator[re.Match[str]]:
    """Yield a match for each label between the braces. A quoted name without a value is the metric name."""
    position = 0
    while position < len(text):
        found = dialect.label.match(text, position)
        if found is None or (found["value"] is None and not found["name"].startswith('"')):
            if dialect.multiline_values and not text.strip(" \t"):
                return
            raise MalformedLine("the labels are malformed")
        yield found
        position = found.end()


def _unquote(text: str) -> str:
    """Remove the quotes around a name or value, if any, and resolve its escapes."""
    raw = text[1:-1] if text.startswith('"') else text
    return _ESCAPE.sub(lambda found: _UNESCAPED.get(found[1], found[0]), raw) if "\\" in raw else raw


def _describe_syntax_error(line: str) -> str:
    """Return why a line of a metrics page could not be parsed."""
    if line.lstrip(" \t").startswith("#"):
        return "the comment is malformed"
    if not re.match(rf"{_METRIC}|\{{", line, re.ASCII):
        return "the line does not begin with a metric name"
    if "{" in line and not re.match(rf"(?:{_METRIC})?[ \t]*{_BRACED}", line, re.ASCII):
        return "the labels are malformed"
    return "expected a value and an optional timestamp after the labels"
