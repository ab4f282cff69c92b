"""Reads an alert from Prometheus rule files or ``PrometheusRule`` resources, with the recording rules that it uses."""

import json
import re
from collections.abc import Iterator, Mapping
from functools import lru_cache
from typing import Any, Final, override

import msgspec
import yaml
from msgspec import Struct, field

from meshkit_chaos.scenario.yaml.problems import Location
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.promql import PromQLError
from meshkit_chaos.slo.promql.recording_rules import RecordingRule, expand_recording_rules

MAX_RULE_FILE_BYTES: Final = 2 * 1024 * 1024
_MAX_DEPTH: Final = 64
_MAX_LISTED: Final = 8
_MAX_MERGED_KEYS: Final = 200
_NULLS: Final = frozenset({"", "~", "null", "Null", "NULL"})
_UNIT_MS: Final = {"y": 31_536_000_000, "w": 604_800_000, "d": 86_400_000, "h": 3_600_000, "m": 60_000, "s": 1000, "ms": 1}
_DURATION: Final = re.compile(r"0?|(?:\d{1,9}(?:ms|[ywdhms]))+")


class _Rule(Struct, frozen=True, forbid_unknown_fields=True):
    expr: str
    alert: str = ""
    record: str = ""
    pending_for: str = field(default="", name="for")
    keep_firing_for: str = ""
    annotations: object = None
    metadata: object = None
    labels: dict[str, str] = {}


class _Group(Struct, frozen=True):
    name: str = ""
    rules: list[_Rule] = []
    labels: dict[str, str] = {}
    interval: str = "1m"
    limit: str = "0"


_Grouped = tuple[_Rule, _Group]


class AlertRule(Struct, frozen=True, kw_only=True):
    """An alert's expression without recorded series, and its ``for`` and ``keep_firing_for`` clauses."""

    expression: str
    pending_for: Duration
    keep_firing_for: Duration


def find_alert_rule(
    files: Mapping[str, bytes | None], name: str, *, labels: dict[str, str], group: str | None, at: Location
) -> AlertRule | None:
    """Return the alert with this name, these labels and this group, or report why there is none. ``at`` is the indicator."""
    grouped: tuple[_Grouped, ...] = ()
    for file, data in files.items():
        try:
            grouped += _parse_rules(data)
        except ValueError as error:
            at.child("rules").report("MC149", f"{file}: {error}")
            return None
    where, named = ", ".join(files), [(rule, its_group) for rule, its_group in grouped if rule.alert == name]
    chosen = {repr(rule): rule for rule, its in named if labels.items() <= rule.labels.items() and group in (None, its.name)}
    if len(chosen) != 1:
        names = list(dict.fromkeys(rule.alert for rule, _ in grouped if rule.alert))
        hint = _describe_choices(named) if named else at.suggest(name, names) or f"alerts: {', '.join(names[:_MAX_LISTED])}"
        at.child("alert").report("MC149", f"{name!r} matches {len(chosen)} alerts in {where}; expected one", hint=hint)
        return None
    try:
        return _build_alert(chosen.popitem()[1], grouped)
    except (PromQLError, ValueError) as error:
        at.child("alert").report("MC149", f"{where}, alert {name}: {error}")
        return None


def _describe_choices(named: list[_Grouped]) -> str:
    """Return a hint with the keys that select each of several alerts of one name."""
    choices = []
    for rule, group in named:
        alike = [its for other, its in named if other != rule and rule.labels.items() <= other.labels.items()]
        keys = [f"`labels: {msgspec.json.encode(rule.labels).decode()}`"] if rule.labels else []
        if alike or not keys:
            keys.append(f"`group: {json.dumps(group.name, ensure_ascii=False)}`")
        if all(its.name != group.name for its in alike):
            choices.append(" and ".join(keys))
    return f"select one with {' or '.join(dict.fromkeys(choices))}" if choices else "give the alerts different labels"


def _build_alert(alert: _Rule, grouped: tuple[_Grouped, ...]) -> AlertRule:
    """Raise PromQLError or ValueError for whatever would make the alert behave differently in Prometheus."""
    recording: dict[str, list[RecordingRule]] = {}
    for rule, group in grouped:
        if group.limit != "0" and (rule is alert or rule.record):
            raise ValueError("the `limit` of a group is not supported")
        if rule.record:
            interval = _parse_duration(group.interval).ns // 10**6
            recording.setdefault(rule.record, []).append(RecordingRule(rule.expr, rule.labels, interval or 60_000))
    if changing := [name for name, value in alert.labels.items() if re.search(r"\$value|\.Value\b|\bquery\b.*}}", value)]:
        raise ValueError(f"the label {changing[0]} changes with the value, which restarts `for`; make it an annotation")
    expression = expand_recording_rules(alert.expr, recording).strip()
    # Series that differ only in labels that the rule replaces are one alert.
    replaced = ", ".join(
        name if name.isidentifier() and name.isascii() else json.dumps(name, ensure_ascii=False)
        for name, value in alert.labels.items()
        if "{{" not in value
    )
    return AlertRule(
        expression=f"max without ({replaced}) ({expression})" if replaced else expression,
        pending_for=_parse_duration(alert.pending_for),
        keep_firing_for=_parse_duration(alert.keep_firing_for),
    )


@lru_cache(maxsize=8)
def _parse_rules(data: bytes | None) -> tuple[_Grouped, ...]:
    """Return the rules of all documents in a file, each with its group and that group's labels. Raises ValueError."""
    if data is None:
        raise ValueError("it cannot be read; its path starts at the scenario file's directory")
    if len(data) > MAX_RULE_FILE_BYTES:
        raise ValueError(f"it has more than {MAX_RULE_FILE_BYTES:,} bytes")
    try:
        _check_depth(data)
        documents = list(yaml.load_all(data, _RuleLoader))
        groups = [group for found in _find_groups(documents) for group in msgspec.convert(found, list[_Group])]
    except yaml.MarkedYAMLError as error:
        place = f"line {mark.line + 1}, column {mark.column + 1}: " if (mark := error.problem_mark) else ""
        raise ValueError(place + ", ".join(filter(None, (error.context, error.problem)))) from error
    except (yaml.YAMLError, msgspec.ValidationError) as error:
        raise ValueError(str(error).partition("\n")[0]) from error
    if not groups:
        raise ValueError("it has no `groups`, neither at its top nor in the `spec` of a PrometheusRule")
    return tuple(
        (msgspec.structs.replace(rule, labels=group.labels | rule.labels), group) for group in groups for rule in group.rules
    )


class _RuleLoader(yaml.CBaseLoader):
    """Reads YAML as Prometheus reads rule files: every scalar is text, a null is no value, and ``<<`` merges mappings."""

    @override
    def construct_mapping(self, node: Any, deep: bool = False) -> dict[Any, Any]:
        own = super().construct_mapping(node, deep)
        sources, merged = own.pop("<<", []), dict[Any, Any]()
        for source in reversed(sources) if isinstance(sources, list) else [sources]:
            if not isinstance(source, dict) or len(merged := merged | source) > _MAX_MERGED_KEYS:
                problem = f"`<<` must merge mappings, with at most {_MAX_MERGED_KEYS} keys"
                raise yaml.MarkedYAMLError(problem=problem, problem_mark=node.start_mark)
        plain = ((key, value) for key, value in node.value if isinstance(value, yaml.ScalarNode) and not value.style)
        nulls = {key.value for key, value in plain if value.value in _NULLS}
        return {key: value for key, value in (merged | own).items() if key not in nulls}


def _check_depth(data: bytes) -> None:
    """Raise ValueError for nesting that would overflow the loader's stack."""
    depth = 0
    for event in yaml.parse(data, yaml.CBaseLoader):
        depth += isinstance(event, yaml.CollectionStartEvent) - isinstance(event, yaml.CollectionEndEvent)
        if depth > _MAX_DEPTH:
            raise ValueError(f"it nests deeper than {_MAX_DEPTH} levels")


def _find_groups(documents: list[Any]) -> Iterator[object]:
    """Yield the ``groups`` of rule files, of resources, and of the items of a list that ``kubectl get`` prints."""
    for document in (document for document in documents if isinstance(document, dict)):
        items = document.get("items")
        for resource in items if isinstance(items, list) else [document]:
            body = resource.get("spec", resource) if isinstance(resource, dict) else None
            if isinstance(body, dict) and body.get("groups"):
                yield body["groups"]


def _parse_duration(text: str) -> Duration:
    """Parse a duration as Prometheus writes it, which also has days, weeks and years. Raises ValueError."""
    if not _DURATION.fullmatch(text):
        raise ValueError(f"{text!r} is not a duration such as 5m")
    return Duration(sum(int(count) * _UNIT_MS[unit] for count, unit in re.findall(r"(\d+)(ms|\w)", text)) * 10**6)
