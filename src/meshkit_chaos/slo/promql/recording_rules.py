"""Replace the series of recording rules in a query with the rules' expressions, because no Prometheus records them in a run."""

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from msgspec import Struct

from meshkit_chaos.slo.promql.errors import PromQLError
from meshkit_chaos.slo.promql.parser import parse
from meshkit_chaos.slo.promql.query_text import MAX_QUERY_LENGTH, preprocess
from meshkit_chaos.slo.promql.storage import is_rule_metric
from meshkit_chaos.slo.promql.syntax_tree import Matcher, Selector

_STRING: Final = r""""(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'"""
_SELECTOR: Final = re.compile(
    rf"""{_STRING} | \b(?i:by|without|on|ignoring|group_left|group_right)\s*\([^)]*\) | \[[^\]]*\] | [0-9.][\w.]*
      | (?P<name>[A-Za-z_:][\w:]*+ | (?=\{{\s*(?P<quoted>{_STRING})\s*[,}}]))?
        (?:\s*\{{(?:{_STRING}|[^}}"'])*\}})? (?(name)(?!\s*\()
        (?:\s*\[[^\]:]*\])? (?:\s+(?i:offset)\s+-?[\w.]+)?)""",
    re.VERBOSE,
)
"""A selector with a ``name`` or a ``quoted`` name, or a part of a query in which a name is not a metric."""
UNDEFINED_SERIES_HINT: Final = (
    "list the file with its recording rule in the alert's `rules`; if members export the series, list it in `metrics.names`"
)
_MAX_CHAIN: Final = 100
_MARK: Final = '"__selected"'


class RecordingRule(Struct, frozen=True):
    """A rule's expression, the labels that it sets on the result, and how often Prometheus evaluates it."""

    expression: str
    labels: Mapping[str, str]
    interval_ms: int


Rules = Mapping[str, Sequence[RecordingRule]]
"""Recording rules by the name of their series."""


def expand_recording_rules(query: str, rules: Rules) -> str:
    """Return a query that reads no series of these rules. Raises PromQLError if it cannot mean the same as in Prometheus."""
    expanded = _expand(query, rules, ())
    for selector in parse(expanded).selectors:
        names = [matcher for matcher in selector.matchers if matcher.name == "__name__"]
        for name in (*rules, "ALERTS", "ALERTS_FOR_STATE"):
            if selector.metric in ("", name) and all(matcher.matches(name) for matcher in names):
                remedy = "write that name before the braces" if name in rules else "repeat the other alert's condition"
                raise PromQLError(f"{selector} selects {name}, which only a Prometheus has; {remedy}")
    return expanded


def _expand(query: str, rules: Rules, within: tuple[RecordingRule, ...]) -> str:
    def expand(found: re.Match[str]) -> str:
        name = parse(f"{{{found['quoted']}}}").selectors[0].metric if found["quoted"] else found["name"]
        if name not in rules:
            return found[0]
        if not is_rule_metric(name):
            raise PromQLError(f"members may export {name} too, so put a colon into the name of that recording rule")
        selector = parse(f"count_over_time({found[0]})" if found[0].count("[") > _count_in_strings(found[0]) else found[0])
        return _read_rules(selector.selectors[0], rules, within)

    expanded = _SELECTOR.sub(expand, preprocess(query))
    if len(expanded) > MAX_QUERY_LENGTH:
        raise PromQLError(f"with its recording rules, the query has more than {MAX_QUERY_LENGTH:,} characters")
    return expanded


def _count_in_strings(selector: str) -> int:
    return sum(text.count("[") for text in re.findall(_STRING, selector))


def _read_rules(selector: Selector, rules: Rules, within: tuple[RecordingRule, ...]) -> str:
    """Return the expression that a selector of a recorded series stands for."""
    selected = list(_select_rules(selector, rules, within))
    parts, steps = [text for _, text in selected], {f"{rule.interval_ms}ms" for rule, _ in selected}
    if not parts:
        raise PromQLError(f"no recording rule sets the labels that {selector} selects")
    joined = parts[0] if len(parts) == 1 else f"({' or '.join(parts)})"
    offset = f" offset {selector.offset_ns // 10**6}ms" if selector.offset_ns else ""
    if len(steps) > 1 and (selector.range_ns or offset):
        raise PromQLError(f"the past of {selector} cannot be computed, because its rules have different intervals")
    step = steps.pop()
    if selector.range_ns is not None:
        return f"{joined}[{selector.range_ns // 10**6}ms:{step}]{offset}"
    return f"last_over_time({joined}[{step}:{step}]{offset})" if offset else joined


def _select_rules(selector: Selector, rules: Rules, within: tuple[RecordingRule, ...]) -> Iterator[tuple[RecordingRule, str]]:
    """Yield each rule that a selector reads, with the selected part of its result."""
    matchers = [matcher for matcher in selector.matchers if matcher.name != "__name__"]
    for rule in rules[selector.metric]:
        if not all(matcher.matches(rule.labels[matcher.name]) for matcher in matchers if matcher.name in rule.labels):
            continue
        if rule in within:
            raise PromQLError(f"the recording rule {selector.metric} depends on itself")
        if len(within) >= _MAX_CHAIN:
            raise PromQLError(f"more than {_MAX_CHAIN} recording rules depend on each other in a chain")
        text = f"({_expand(rule.expression, rules, (*within, rule)).strip()})"
        text = f"vector{text}" if parse(text).kind == "scalar" else text
        for name, value in rule.labels.items():
            text = f'label_replace({text}, {json.dumps(name)}, {json.dumps(value.replace("$", "$$"))}, "job", "(?s:.*)")'
        for matcher in (matcher for matcher in matchers if matcher.name not in rule.labels):
            text = _filter(text, matcher)
        yield rule, text


def _filter(expression: str, matcher: Matcher) -> str:
    """Return the series of an expression that pass a matcher. PromQL can only do that by marking them with a label."""
    pattern = matcher.value if "~" in matcher.op else re.sub(r"[\\.+*?()|\[\]{}^$]", r"\\\g<0>", matcher.value)
    marked = f'label_replace({expression}, {_MARK}, "1", {json.dumps(matcher.name)}, {json.dumps(pattern)})'
    mark = f'label_replace(vector(1), {_MARK}, "1", "job", "")'
    keep = "unless" if matcher.op.startswith("!") else "and"
    return f'label_replace({marked} {keep} on(__selected) {mark}, {_MARK}, "", "job", "(?s:.*)")'
