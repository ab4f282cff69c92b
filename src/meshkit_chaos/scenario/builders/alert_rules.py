"""Reads an alert from a Prometheus rule file or a ``PrometheusRule`` resource, with the recording rules that it uses."""

import re
from collections.abc import Iterator
from functools import lru_cache
from typing import Any, Final, Literal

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
_UNIT_MS: Final = {"y": 31_536_000_000, "w": 604_800_000, "d": 86_400_000, "h": 3_600_000, "m": 60_000, "s": 1000, "ms": 1}
_DURATION: Final = re.compile(r"0?|(?:\d{1,9}(?:ms|[ywdhms]))+")


class _Rule(Struct, frozen=True, forbid_unknown_fields=True):
    expr: str
    alert: str = ""
    record: str = ""
    pending_for: str = field(default="", name="for")
    keep_firing_for: str = ""
    annotations: object = None
    written_labels: dict[str, str] | Literal[""] = field(default="", name="labels")

    @property
    def labels(self) -> dict[str, str]:
        return self.written_labels or {}


class _Group(Struct, frozen=True):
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


def find_alert_rule(data: bytes | None, name: str, labels: dict[str, str], *, file: str, at: Location) -> AlertRule | None:
    """Return the alert with this name and these labels, or report why there is none. ``at`` is the indicator."""
    try:
        grouped = _parse_rules(data)
    except ValueError as error:
        at.child("rules").report("MC149", f"{file}: {error}")
        return None
    rules = [rule for rule, _ in grouped]
    named = [rule for rule in rules if rule.alert == name]
    chosen = list({repr(rule): rule for rule in named if labels.items() <= rule.labels.items()}.values())
    if len(chosen) != 1:
        names = list(dict.fromkeys(rule.alert for rule in rules if rule.alert))
        choices = " or ".join(f"`labels: {msgspec.json.encode(rule.labels).decode()}`" for rule in named)
        hint = f"select one with {choices}" if named else at.suggest(name, names) or f"alerts: {', '.join(names[:_MAX_LISTED])}"
        at.child("alert").report("MC149", f"{name!r} matches {len(chosen)} alerts in {file}; expected one", hint=hint)
        return None
    try:
        return _build_alert(chosen[0], grouped)
    except (PromQLError, ValueError) as error:
        at.child("alert").report("MC149", f"{file}, alert {name}: {error}")
        return None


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
    replaced = ", ".join(name for name, value in alert.labels.items() if "{{" not in value)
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
        _check_structure(data)
        documents = list(yaml.load_all(data, yaml.CBaseLoader))  # every scalar is text, as Prometheus reads these keys
        groups = [group for found in _find_groups(documents) for group in msgspec.convert(found, list[_Group])]
    except (yaml.YAMLError, msgspec.ValidationError) as error:
        raise ValueError(" ".join(str(error).split())) from error
    if not groups:
        raise ValueError("it has no `groups`, neither at its top nor in the `spec` of a PrometheusRule")
    return tuple(
        (msgspec.structs.replace(rule, written_labels=group.labels | rule.labels), group)
        for group in groups
        for rule in group.rules
    )


def _check_structure(data: bytes) -> None:
    """Raise ValueError for nesting that would overflow the loader's stack, and for merge keys, which it would drop."""
    depth = 0
    for event in yaml.parse(data, yaml.CBaseLoader):
        depth += isinstance(event, yaml.CollectionStartEvent) - isinstance(event, yaml.CollectionEndEvent)
        if depth > _MAX_DEPTH:
            raise ValueError(f"it nests deeper than {_MAX_DEPTH} levels")
        if isinstance(event, yaml.ScalarEvent) and event.value == "<<":
            raise ValueError("it has a merge key (`<<`), which is not supported; write out the merged keys")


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
