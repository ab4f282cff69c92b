"""Parsing of command-line arguments into a new scenario, and its formatting as YAML.

An objective is written ``QUERY THRESHOLD within 5s`` (optionally followed by ``of the revert``) or ``QUERY THRESHOLD during
PHASE``. The name of an existing indicator can replace the query and threshold. Invalid input raises ValueError with the
expected form.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, get_args

from msgspec import Struct

from meshkit_chaos.faults import CATALOGUE, nearest
from meshkit_chaos.faults.catalogue import plugin_error
from meshkit_chaos.scenario.schema.objectives import ObservedPhase
from meshkit_chaos.scenario.yaml.field_types import IDENTIFIER
from meshkit_chaos.scenario.yaml.insertion import quote_if_needed
from meshkit_chaos.scenario.yaml.suggestions import close_names
from meshkit_chaos.slo import Band, Duration, Form, Ratio, promql

_OBJECTIVE_PATTERN: Final = re.compile(
    r"(?s)(?P<what>.+?)\s+(?:within\s+(?P<within>\S+)(?P<revert>\s+of\s+the\s+revert)?|during\s+(?P<phase>\S+))\s*"
)
_QUERY_WITH_THRESHOLD: Final = re.compile(
    r"(?s)(?P<query>.+?)\s*(?P<band>(?:==|!=|<=|>=|<|>)\s*[-+]?[\d.]+(?:[eE][-+]?\d+)?|between\s+\S+\s+and\s+\S+)\s*"
)
_OBJECTIVE_EXPECTED: Final = "expected 'QUERY THRESHOLD within DURATION', such as 'sum(etcd_server_is_leader) == 1 within 5s'"
DEFAULT_SPREAD: Final = "10s"
"""An injection window that covers the periodic cycles of most systems, such as lease renewal."""
_TARGET_KEYS: Final = ("role", "not_role", "names", "count", "share", "node", "zone", "labels", "dependency")
_TARGET_EXPECTED: Final = (
    "expected role=NAME, not_role=NAME, names=A,B, count=N, share=N%, node=NAME, zone=NAME, labels=K=V or dependency=NAME"
)


class ObjectiveSketch(Struct, frozen=True, kw_only=True):
    """An objective (SLO) that was given on the command line, for a new scenario.

    ``query`` and its threshold ``band`` are None if the objective uses an existing indicator.
    """

    form: Form
    indicator: str
    query: str | None = None
    band: Band | None = None
    within: Duration | None = None
    phase: str | None = None

    def text(self) -> str:
        """Format the objective as a YAML item of a scenario's ``objectives`` list."""
        rest = f"within: {self.within}" if self.within is not None else f"during: {self.phase}"
        return f"- {{{self.form}: {self.indicator}, {rest}}}"


@dataclass(frozen=True, slots=True, kw_only=True)
class ScenarioSketch:
    """A new scenario with one fault, as specified on the command line.

    If ``hold`` is None, the fault ends immediately or stays active until the rollback.
    """

    id: str
    title: str
    fault: str
    target: Mapping[str, str]
    hold: Duration | None
    objectives: tuple[ObjectiveSketch, ...]
    parameters: Mapping[str, str] = field(default_factory=dict)

    def text(self, *, steady_state: bool, spread: bool = False) -> str:
        """Format the new scenario as a YAML item of a file's ``scenarios`` list.

        ``steady_state`` and ``spread`` add the keys of those names, for a file whose defaults do not set them.
        """
        hold = f", hold: {self.hold}" if self.hold is not None else ""
        given = ", ".join(f"{key}: {value}" for key, value in self.parameters.items())
        more = f", with: {{{given}}}{hold}" if given else hold
        target = ", ".join(f"{key}: {value}" for key, value in self.target.items())
        lines = [f"- id: {self.id}", f"  title: {quote_if_needed(self.title)}"]
        if steady_state:
            names = ", ".join(dict.fromkeys(objective.indicator for objective in self.objectives))
            lines.append(f"  steady_state: {{for: 2s, indicators: [{names}]}}")
        if spread:
            lines.append(f"  spread: {DEFAULT_SPREAD}  # each run injects the fault at another time within this window")
        if (count := int(self.target.get("count", "1"))) > 1:
            lines.append(f"  blast_radius: {{members: {count}}}")
        lines += ["  steps:", f"    - {{fault: {self.fault}, target: {{{target}}}{more}}}", "  objectives:"]
        return "\n".join([*lines, *(f"    {objective.text()}" for objective in self.objectives)]) + "\n"

    def indicators_yaml(self) -> tuple[str, ...]:
        """Format each indicator that the new scenario introduces as a YAML entry of the file's ``indicators`` mapping."""
        new = {objective.indicator: objective for objective in self.objectives if objective.query is not None}
        return tuple(
            f'{name}:\n  promql: {quote_if_needed(str(objective.query))}\n  good: "{objective.band}"\n'
            for name, objective in new.items()
        )


def parse_objective(text: str, known: Mapping[str, tuple[str, Band] | None]) -> ObjectiveSketch:
    """Parse a one-line objective such as ``sum(up) == 3 within 5s``. Raises ValueError if it is invalid.

    ``known`` maps the file's indicators to their query and threshold, so that an identical one is reused.
    """
    found = _OBJECTIVE_PATTERN.fullmatch(text.strip())
    if found is None:
        raise ValueError(f"{text!r} has neither `within` nor `during`; {_OBJECTIVE_EXPECTED}")
    form: Form = "stay" if found["phase"] else "recover" if found["revert"] else "converge"
    within = Duration.parse(found["within"]) if found["within"] else None
    if found["phase"] and found["phase"] not in get_args(ObservedPhase):
        raise ValueError(f"{found['phase']!r} is not a phase; expected one of {', '.join(get_args(ObservedPhase))}")
    if found["what"] in known:
        return ObjectiveSketch(form=form, indicator=found["what"], within=within, phase=found["phase"])
    query, band = _split_query_and_threshold(found["what"], known)
    same = next((name for name, kept in known.items() if kept == (query, band)), None)
    if same is not None:
        return ObjectiveSketch(form=form, indicator=same, within=within, phase=found["phase"])
    name = _new_indicator_name(query, known)
    return ObjectiveSketch(form=form, indicator=name, query=query, band=band, within=within, phase=found["phase"])


def _split_query_and_threshold(text: str, known: Mapping[str, object]) -> tuple[str, Band]:
    """Split text such as ``sum(up) == 3`` into a query and a threshold. Raises ValueError if it is invalid."""
    found = _QUERY_WITH_THRESHOLD.fullmatch(text)
    if found is None:
        near = close_names(text, list(known))
        hint = f"did you mean the indicator {near[0]!r}?" if near else _OBJECTIVE_EXPECTED
        raise ValueError(f"{text!r} has no threshold and is not the name of an indicator; {hint}")
    try:
        promql.parse(found["query"])
    except promql.PromQLError as error:
        raise ValueError(f"the query {found['query']!r} cannot be read: {error}") from None
    return found["query"], Band.parse(found["band"])


def _new_indicator_name(query: str, known: Mapping[str, object]) -> str:
    """Derive an unused indicator name from the first metric of a query."""
    metrics = promql.parse(query).metric_names
    name = re.sub(r"[^a-z0-9]+", "-", (metrics[0] if metrics else "indicator").lower()).strip("-")[:60] or "indicator"
    numbered = (f"{name}-{number}" for number in range(2, 1000))
    return name if name not in known else next(found for found in numbered if found not in known)


def parse_target(texts: Sequence[str]) -> dict[str, str]:
    """Parse command-line arguments such as ``role=leader`` into the keys of a fault's target, with YAML values.

    Raises ValueError if one is invalid.
    """
    target: dict[str, str] = {}
    for text in texts:
        key, equals, value = text.partition("=")
        key, value = key.strip(), value.strip()
        if key not in _TARGET_KEYS:
            near = close_names(key, list(_TARGET_KEYS))
            raise ValueError(
                f"{text!r} has the unknown key {key!r}; " + (f"did you mean {near[0]!r}?" if near else _TARGET_EXPECTED)
            )
        if not equals or not value:
            raise ValueError(f"{text!r} has no value; {_TARGET_EXPECTED}")
        if key in target:
            raise ValueError(f"{key!r} is given twice: {target[key]} and {value}")
        target[key] = _format_target_value(key, value)
    return target


def _format_target_value(key: str, value: str) -> str:
    """Validate the value of one key of a fault's target, such as ``count``, and format it as YAML. Raises ValueError."""
    match key:
        case "count":
            if not value.isdecimal() or not 1 <= int(value) <= 1000:
                raise ValueError(f"count={value} is not a number of members; expected 1 to 1000")
            return str(int(value))
        case "share":
            return str(Ratio.parse(value))
        case "labels":
            pairs = [[part.strip() for part in pair.split("=")] for pair in value.split(",")]
            if not all(len(pair) == 2 and pair[0] for pair in pairs):
                raise ValueError(f"labels={value} is not a list of labels; expected labels=KEY=VALUE,KEY=VALUE")
            return "{" + ", ".join(": ".join(map(quote_if_needed, pair)) for pair in pairs) + "}"
        case "names":
            return "[" + ", ".join(quote_if_needed(name.strip()) for name in value.split(",")) + "]"
        case _:
            pass
    return quote_if_needed(value)


def parse_fault_parameters(texts: Sequence[str]) -> dict[str, str]:
    """Parse arguments such as ``delay=100ms`` into fault parameters with YAML-formatted values.

    Lint later checks whether the fault accepts them.
    """
    given: dict[str, str] = {}
    for text in texts:
        key, equals, value = (part.strip() for part in text.partition("="))
        if not equals or not key or not value:
            raise ValueError(f"{text!r} is not a valid parameter; expected NAME=VALUE, such as delay=100ms")
        if key in given:
            raise ValueError(f"{key!r} is given twice: {given[key]} and {value}")
        given[key] = value if re.fullmatch(r"[-+]?[\d.]+(%|[a-z]+)?|[a-z]+", value) else quote_if_needed(value)
    return given


def validate_fault_name(kind: str) -> str:
    """Return the name if the catalogue has such a fault. Otherwise, raise ValueError with a suggestion."""
    if kind in CATALOGUE:
        return kind
    if broken := plugin_error(kind):
        raise broken
    near = nearest(kind)
    raise ValueError(
        f"there is no fault {kind!r}; " + (f"did you mean {near!r}?" if near else f"known: {', '.join(CATALOGUE)}")
    )


def validate_new_scenario_id(name: str, existing: Sequence[str]) -> str:
    """Return the name if it is a valid, unused scenario id. Raises ValueError otherwise."""
    if not IDENTIFIER.fullmatch(name):
        raise ValueError(f"{name!r} is not a valid id; expected at most 64 lower-case letters, digits and '-'")
    if name in existing:
        raise ValueError(f"a scenario {name!r} already exists; choose another id, or edit that scenario")
    return name
