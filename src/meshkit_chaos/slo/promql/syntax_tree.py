"""The immutable syntax tree of a PromQL query, with its selectors and label matchers. Durations are in ns.

The tree encodes precedence, so it has no parentheses. ``@``, native histograms and other unsupported constructs have no node
type, so they cannot reach the evaluator.
"""

import zlib
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Literal, assert_never

from msgspec import Struct

from meshkit_chaos.slo.promql.label_regex import Pattern

MatchOp = Literal["=", "!=", "=~", "!~"]
Cardinality = Literal["one-to-one", "many-to-one", "one-to-many", "many-to-many"]
Kind = Literal["scalar", "vector", "matrix", "string"]

COMPARISONS = frozenset({"==", "!=", "<", "<=", ">", ">="})
SET_OPERATORS = frozenset({"and", "or", "unless"})
ARITHMETIC = frozenset({"+", "-", "*", "/", "%", "^"})

LABEL_MASK_START = "[secret #"
"""The start of the mask that replaces a credential in a recorded label."""


@dataclass(frozen=True, slots=True)
class Matcher:
    """One label matcher. An absent label has the empty value."""

    name: str
    op: MatchOp
    value: str
    pattern: Pattern | None = field(default=None, compare=False, repr=False)

    def matches(self, value: str) -> bool:
        if self.pattern is None:
            return (value == self.value) == (self.op == "=")
        is_match = self.tag in value if LABEL_MASK_START in value else self.pattern.matches(value)
        return is_match == (self.op == "=~")

    @property
    def tag(self) -> str:
        """The text by which a masked label records that its real value matches this regular expression."""
        return f"~{zlib.crc32(self.value.encode(errors='surrogatepass')):08x}"

    def __str__(self) -> str:
        """Format the label matcher as PromQL, such as ``job="etcd"``."""
        return f'{self.name}{self.op}"{self.value}"'


class Selector(Struct, frozen=True):
    """A series selector. ``metric`` is empty unless the name is exact, and ``range_ns`` is None for an instant selector."""

    metric: str
    matchers: tuple[Matcher, ...]
    range_ns: int | None = None
    offset_ns: int = 0

    def __str__(self) -> str:
        """Format the metric name and the matchers, without the range and offset."""
        return f"{self.metric}{{{', '.join(map(str, self.matchers))}}}" if self.matchers else self.metric


class Number(Struct, frozen=True):
    """A number literal in a query."""

    value: float


class Text(Struct, frozen=True):
    """A string literal in a query."""

    value: str


class Subquery(Struct, frozen=True):
    """A subquery, such as ``x[5m:10s]``. ``step_ns`` is None if the query uses the server's default step."""

    body: Node
    range_ns: int
    step_ns: int | None
    offset_ns: int


class Negation(Struct, frozen=True):
    """A unary minus expression."""

    body: Node


class Matching(Struct, frozen=True):
    """The vector matching of a binary operation: ``on`` (or else ``ignoring``) the ``labels``.

    ``include`` holds the labels of group_left or group_right.
    """

    cardinality: Cardinality
    on: bool
    labels: tuple[str, ...]
    include: tuple[str, ...]


class Binary(Struct, frozen=True):
    """A binary operation: arithmetic, a comparison or a set operator."""

    op: str
    left: Node
    right: Node
    returns_bool: bool
    matching: Matching


class Aggregation(Struct, frozen=True):
    """An aggregation, such as ``sum by (a) (x)``. ``by`` is false for ``without``, and no clause means ``by ()``."""

    op: str
    body: Node
    by: bool
    labels: tuple[str, ...]
    parameter: Node | None


class Call(Struct, frozen=True):
    """A function call in a query."""

    function: str
    args: tuple[Node, ...]


Node = Selector | Number | Text | Subquery | Negation | Binary | Aggregation | Call

_SCALAR_FUNCTIONS = frozenset({"time", "scalar"})


def kind_of(node: Node) -> Kind:
    """Return the PromQL type of an expression: scalar, vector, matrix or string."""
    match node:
        case Number():
            return "scalar"
        case Text():
            return "string"
        case Subquery():
            return "matrix"
        case Selector():
            return "vector" if node.range_ns is None else "matrix"
        case Negation():
            return kind_of(node.body)
        case Binary():
            return "scalar" if kind_of(node.left) == kind_of(node.right) == "scalar" else "vector"
        case Aggregation():
            return "vector"
        case Call():
            return "scalar" if node.function in _SCALAR_FUNCTIONS else "vector"


def series_argument(call: Call) -> Node:
    """Return the argument that supplies a function's series."""
    return call.args[1 if call.function in {"quantile_over_time", "histogram_quantile"} else 0]


def children(node: Node) -> tuple[Node, ...]:
    match node:
        case Subquery() | Negation():
            return (node.body,)
        case Binary():
            return (node.left, node.right)
        case Aggregation():
            return (node.body,) if node.parameter is None else (node.parameter, node.body)
        case Call():
            return node.args
        case Selector() | Number() | Text():
            return ()
        case _:
            assert_never(node)


def walk(node: Node) -> Iterator[Node]:
    """Yield a node and all its descendants, outermost first and left to right."""
    pending = [node]
    while pending:
        current = pending.pop()
        yield current
        pending.extend(reversed(children(current)))


def referenced_names(query: Query) -> frozenset[str]:
    """Return every metric name and label name that the query mentions."""
    found: set[str] = set()
    for node in walk(query.root):
        match node:
            case Selector():
                found |= {node.metric or "__name__", *(matcher.name for matcher in node.matchers)}
            case Aggregation():
                found |= set(node.labels)
            case Binary():
                found |= {*node.matching.labels, *node.matching.include}
            case _:
                pass
    return frozenset(found)


@dataclass(frozen=True, slots=True)
class Query:
    """A parsed and validated PromQL query. ``text`` is its original text."""

    text: str
    root: Node = field(repr=False)
    selectors: tuple[Selector, ...]

    @property
    def metric_names(self) -> tuple[str, ...]:
        """The sorted names of the metrics that the query reads. A selector without a name (``{job="a"}``) adds none."""
        return tuple(sorted({selector.metric for selector in self.selectors if selector.metric}))

    @property
    def kind(self) -> Kind:
        """The PromQL type of the query's result."""
        return kind_of(self.root)

    @property
    def plain_selector(self) -> Selector | None:
        """The selector if the whole query is one instant selector, as an event indicator requires; otherwise None."""
        return self.root if isinstance(self.root, Selector) else None
