"""Parsing of PromQL text into a validated, immutable ``Query``.

Text that is not PromQL, or that has no instant value, raises ``PromQLError``. A construct outside the supported subset raises
``UnsupportedPromQL``. Nothing is approximated.
"""

import re
import warnings
from collections.abc import Callable
from datetime import timedelta
from difflib import get_close_matches
from functools import lru_cache
from typing import Any, Final, cast

from meshkit_chaos.slo.promql.errors import GrafanaVariableError, PromQLError, UnsupportedPromQL
from meshkit_chaos.slo.promql.label_regex import Pattern, PatternError
from meshkit_chaos.slo.promql.query_text import find_query_variables, preprocess, replacement_hint
from meshkit_chaos.slo.promql.supported_subset import (
    AGGREGATIONS,
    DATE_FUNCTIONS,
    FUNCTIONS,
    aggregation_hint,
    function_hint,
    operator_hint,
)
from meshkit_chaos.slo.promql.syntax_tree import (
    ARITHMETIC,
    COMPARISONS,
    SET_OPERATORS,
    Aggregation,
    Binary,
    Call,
    Cardinality,
    Matcher,
    Matching,
    MatchOp,
    Negation,
    Node,
    Number,
    Query,
    Selector,
    Subquery,
    Text,
    children,
    kind_of,
    walk,
)

# The extension defines a type slot twice, which is deprecated. Under `-W error`, as in many test suites, it would not load.
with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
    import promql_parser as library

_UNKNOWN_FUNCTION: Final = re.compile(r"unknown function with name '(.*)'")
_ILLEGAL_PATTERN: Final = re.compile(r"illegal regex for (.*)", re.DOTALL)
_LABEL: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_MAX_STEPS: Final = 11_000  # Prometheus's own limit on the points of a range query
_CARDINALITY: Final[dict[str, Cardinality]] = {
    "OneToOne": "one-to-one",
    "ManyToOne": "many-to-one",
    "OneToMany": "one-to-many",
    "ManyToMany": "many-to-many",
}
_MATCH_OPS: Final[dict[str, MatchOp]] = {"Equal": "=", "NotEqual": "!=", "Re": "=~", "NotRe": "!~"}


@lru_cache(maxsize=1024)  # the same few queries are parsed repeatedly
def parse(text: str) -> Query:
    """Parse a PromQL query of the supported subset. Raises PromQLError or UnsupportedPromQL."""
    try:
        return _parse_and_validate(text)
    except PromQLError as problem:
        # A variable in a string is valid PromQL and rarely the cause, unless it breaks a regular expression.
        if variables := find_query_variables(text, in_strings=False) or find_query_variables(
            text, in_strings="RE2" in str(problem)
        ):
            raise GrafanaVariableError(variables[0], replacement_hint(variables[0])) from problem
        raise


def _parse_and_validate(text: str) -> Query:
    """Parse a query with the parser library, convert its tree, and check its result type and subquery steps."""
    prepared = preprocess(text)
    try:
        tree = library.parse(prepared)
    except (ValueError, OverflowError) as problem:
        raise _translate_parser_error(str(problem)) from problem
    root = _convert_node(tree)
    if kind_of(root) == "matrix":
        raise PromQLError("the query returns a range of samples, expected one value; wrap it in a function such as rate(...)")
    if kind_of(root) == "string":
        raise PromQLError("the query returns a string, expected a number")
    _check_subquery_steps(root, outer=1, span_ns=0)
    return Query(text, root, tuple(node for node in walk(root) if isinstance(node, Selector)))


def _translate_parser_error(message: str) -> PromQLError:
    if found := _UNKNOWN_FUNCTION.search(message):
        name = found[1]
        if hint := function_hint(name):
            return UnsupportedPromQL(f"the function {name}()", hint)
        near = get_close_matches(name, FUNCTIONS | AGGREGATIONS, n=1)
        return PromQLError(f"unknown function {name}()" + (f"; did you mean {near[0]}()?" if near else ""))
    if found := _ILLEGAL_PATTERN.search(message):
        return _explain_rejected_pattern(found[1])
    if "expected type matrix" in message:
        return PromQLError(f"invalid PromQL: {message}; add a range, such as x[1m]")
    if message == "invalid promql query":
        return PromQLError("invalid PromQL: an operand, operator or bracket is missing or misplaced")
    return PromQLError(f"invalid PromQL: {message}")


def _explain_rejected_pattern(text: str) -> PromQLError:
    """Return the error for a regular expression that the PromQL parser library rejected.

    The library's regex engine is not RE2, so the pattern is compiled as RE2 to get an accurate message.
    """
    try:
        Pattern.compile(text)
    except PatternError as problem:
        return PromQLError(f"invalid RE2 regular expression: {problem}")
    return UnsupportedPromQL(f"the regular expression {text!r}", "rewrite it with simpler constructs")


def _convert_node(tree: Any) -> Node:
    """Convert a node of the parser library to a ``Node``. Raises UnsupportedPromQL for an unknown type."""
    convert = _CONVERTERS.get(type(tree))
    if convert is None:
        raise UnsupportedPromQL(f"the construct {type(tree).__name__}", "rewrite it with plain selectors and functions")
    return convert(tree)


def _timedelta_to_ns(span: timedelta) -> int:
    return ((span.days * 86_400 + span.seconds) * 1_000_000 + span.microseconds) * 1_000


def _reject_at_modifier(tree: Any) -> None:
    """Raise UnsupportedPromQL if a selector or subquery has the ``@`` modifier."""
    if tree.at is not None:
        raise UnsupportedPromQL(f"the @ modifier in {tree}", "indicators are always evaluated at the current time; use offset")


def _convert_selector(tree: Any, *, range_ns: int | None) -> Selector:
    _reject_at_modifier(tree)
    if tree.matchers.or_matchers:
        raise UnsupportedPromQL(f"'or' between matchers in {tree}", 'use a regular expression such as {a=~"b|c"}')
    metric = tree.name or ""
    matchers = []
    for found in tree.matchers.matchers:
        matcher = _convert_matcher(found)
        if matcher.name == "__name__" and matcher.op == "=" and not metric:
            metric = matcher.value
        else:
            matchers.append(matcher)
    return Selector(metric, tuple(matchers), range_ns, _convert_offset(tree))


def _convert_offset(tree: Any) -> int:
    """Return a node's offset in ns. Raises UnsupportedPromQL if it is negative, which would read future samples."""
    offset = _timedelta_to_ns(tree.offset) if tree.offset is not None else 0
    if offset < 0:
        raise UnsupportedPromQL(f"a negative offset in {tree}", "it would read future samples; remove it, or remove the '-'")
    return offset


def _convert_matcher(matcher: Any) -> Matcher:
    """Convert a label matcher of the parser library to a ``Matcher``, and compile its regular expression."""
    op = _MATCH_OPS[str(matcher.op).rpartition(".")[2]]
    if op in {"=", "!="}:
        return Matcher(matcher.name, op, matcher.value)
    try:
        return Matcher(matcher.name, op, matcher.value, Pattern.compile(matcher.value))
    except PatternError as problem:
        raise PromQLError(f"the matcher {matcher.name}{op}… cannot be used: {problem}") from problem


def _convert_subquery(tree: Any) -> Subquery:
    _reject_at_modifier(tree)
    step = _timedelta_to_ns(tree.step) if tree.step is not None else None
    return Subquery(_convert_node(tree.expr), _timedelta_to_ns(tree.range), step, _convert_offset(tree))


def _convert_binary(tree: Any) -> Binary:
    """Convert a binary expression of the parser library to a ``Binary``. Raises UnsupportedPromQL."""
    op = str(tree.op)
    if op not in ARITHMETIC | COMPARISONS | SET_OPERATORS:
        raise UnsupportedPromQL(f"the operator {op}", operator_hint())
    modifier = tree.modifier
    if modifier is None:
        default: Cardinality = "many-to-many" if op in SET_OPERATORS else "one-to-one"
        return Binary(
            op, _convert_node(tree.lhs), _convert_node(tree.rhs), returns_bool=False, matching=Matching(default, False, (), ())
        )
    if modifier.fill_values.lhs is not None or modifier.fill_values.rhs is not None:
        raise UnsupportedPromQL("the modifier fill()", "use 'or' with a vector that has the missing label sets")
    on = modifier.matching is not None and modifier.matching.type == library.LabelModifierType.Include
    labels = tuple(modifier.matching.labels) if modifier.matching is not None else ()
    cardinality = _CARDINALITY[str(modifier.card).rpartition(".")[2]]
    matching = Matching(cardinality, on, labels, tuple(modifier.group_labels or ()))
    return Binary(op, _convert_node(tree.lhs), _convert_node(tree.rhs), returns_bool=modifier.return_bool, matching=matching)


def _convert_aggregation(tree: Any) -> Aggregation:
    """Convert an aggregation of the parser library to an ``Aggregation``. Raises UnsupportedPromQL."""
    op = str(tree.op)
    if op not in AGGREGATIONS:
        raise UnsupportedPromQL(f"the aggregation {op}()", aggregation_hint())
    by, labels = True, ()
    if tree.modifier is not None:
        by = tree.modifier.type == library.AggModifierType.By
        labels = tuple(tree.modifier.labels)
    parameter = None if tree.param is None else _convert_node(tree.param)
    if isinstance(parameter, Text):
        _check_label_names(op, parameter.value)
    return Aggregation(op, _convert_node(tree.expr), by, labels, parameter)


def _convert_call(tree: Any) -> Call:
    """Convert a function call of the parser library to a ``Call``, and validate its name and label arguments."""
    name = cast("str", tree.func.name)
    if name not in FUNCTIONS:
        raise UnsupportedPromQL(f"the function {name}()", function_hint(name))
    call = Call(name, tuple(_convert_node(arg) for arg in tree.args))
    if name in DATE_FUNCTIONS and not call.args:
        return Call(name, (Call("vector", (Call("time", ()),)),))
    if name == "label_join":
        _, target, _, *sources = _string_arguments(call)
        _check_label_names(name, target, *sources)
    if name == "label_replace":
        _check_label_replace(call)
    return call


def _string_arguments(call: Call) -> list[str]:
    """Return the value of each string argument of a call, and "" for every other argument."""
    return [arg.value if isinstance(arg, Text) else "" for arg in call.args]


def _check_label_names(function: str, target: str, *sources: str) -> None:
    """Raise PromQLError if the label that a PromQL function writes (``target``), or one that it reads, has an invalid name."""
    for what, label in (("writes to", target), *(("reads", source) for source in sources)):
        if not _LABEL.fullmatch(label):
            raise PromQLError(f"{function}() {what} {label!r}, expected a label name")


def _check_label_replace(call: Call) -> None:
    """Raise PromQLError if a ``label_replace`` call has an invalid target label or regular expression."""
    _, target, _, _, pattern = _string_arguments(call)
    _check_label_names("label_replace", target)
    try:
        Pattern.compile(pattern)
    except PatternError as problem:
        raise PromQLError(f"label_replace() cannot use its pattern: {problem}") from problem


_CONVERTERS: Final[dict[type, Callable[[Any], Node]]] = {
    library.ParenExpr: lambda tree: _convert_node(tree.expr),
    library.NumberLiteral: lambda tree: Number(tree.val),
    library.StringLiteral: lambda tree: Text(tree.val),
    library.VectorSelector: lambda tree: _convert_selector(tree, range_ns=None),
    library.MatrixSelector: lambda tree: _convert_selector(tree.vector_selector, range_ns=_timedelta_to_ns(tree.range)),
    library.SubqueryExpr: _convert_subquery,
    library.UnaryExpr: lambda tree: Negation(_convert_node(tree.expr)),
    library.BinaryExpr: _convert_binary,
    library.AggregateExpr: _convert_aggregation,
    library.Call: _convert_call,
}


def _check_subquery_steps(node: Node, *, outer: int, span_ns: int) -> None:
    """Raise PromQLError if nested subqueries have more steps than a range query may, which would look like a hang.

    ``outer`` is how often the node is evaluated, and ``span_ns`` is the time span that a subquery inside it steps through.
    """
    if isinstance(node, Subquery):
        span_ns += node.range_ns
        if node.step_ns is not None:
            outer = max(outer * (node.range_ns // node.step_ns + 1), span_ns // node.step_ns + 1)
        if outer > _MAX_STEPS:
            raise PromQLError(f"the subqueries have {outer:,} steps, expected at most {_MAX_STEPS:,}; use a longer step")
    for child in children(node):
        _check_subquery_steps(child, outer=outer, span_ns=span_ns)
