"""Serialisation of a frozen scenario into a YAML file that loads as the same value.

Only non-default values and indicators that are in use are written. Callers should verify the output with the loader, because a
field that this module does not know would be lost.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final, assert_never

import yaml

from meshkit_chaos import promql
from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.scenario.filling import usual
from meshkit_chaos.scenario.model import (
    CheckPrerequisite,
    FaultStep,
    IndicatorPrerequisite,
    MembersPrerequisite,
    ParallelStep,
    Prerequisite,
    Repeats,
    RepeatStep,
    RevertStep,
    Rollback,
    Scenario,
    Step,
    Target,
    UntilStep,
    WaitStep,
)
from meshkit_chaos.scenario.probed import probes_read
from meshkit_chaos.slo import Check, Duration, HttpCheck, Indicator, Objective, Probe, Ratio, TcpCheck

_WIDTH: Final = 110
_NO_TIME: Final = Duration(0)
Keys = dict[str, Any]


def written_scenario(scenario: Scenario, *, environment: str | None) -> str:
    """Return a YAML file with one scenario. ``environment`` is the path of the environment file that it names."""
    used = used_indicators(scenario)
    document: Keys = {"version": 1}
    if environment is not None:
        document["environment"] = environment
    document["indicators"] = {one.name: _indicator(one) for one in scenario.indicators if one.name in used}
    document["scenarios"] = [_scenario(scenario)]
    return yaml.dump(document, Dumper=_Plain, sort_keys=False, allow_unicode=True, width=_WIDTH, default_flow_style=None)


class _Plain(yaml.SafeDumper):
    """A YAML dumper that repeats values instead of writing anchors and aliases, which are harder to read."""

    def ignore_aliases(self, data: object) -> bool:
        del data
        return True


def used_indicators(scenario: Scenario) -> frozenset[str]:
    """Return the indicators that a scenario refers to, and those whose probes their queries read."""
    named = _named_indicators(scenario)
    probes = [one.name for one in scenario.indicators if one.probe is not None]
    queries = (promql.parse(one.query) for one in scenario.indicators if one.name in named)
    return named.union(*(probes_read(query, probes) for query in queries))


def _named_indicators(scenario: Scenario) -> frozenset[str]:
    """Return the names of the indicators that a scenario refers to directly."""
    needed = (need.indicator for need in scenario.prerequisites if isinstance(need, IndicatorPrerequisite))
    return frozenset(
        [
            *scenario.steady_state.indicators,
            *needed,
            *_waited_for(scenario.steps),
            *(objective.indicator for objective in scenario.objectives),
            *(rail.indicator for rail in scenario.guard_rails),
            *scenario.rollback.verify,
        ]
    )


def _waited_for(steps: tuple[Step, ...]) -> Iterator[str]:
    """Yield the name of each indicator that the steps, including nested ones, wait for."""
    for step in steps:
        match step:
            case UntilStep():
                yield step.until
            case FaultStep():
                yield from (one.until for _, one in step.waits_for)
            case ParallelStep():
                for branch in step.branches:
                    yield from _waited_for(branch)
            case RepeatStep():
                yield from _waited_for(step.steps)


def _scenario(scenario: Scenario) -> Keys:
    """Convert a scenario to its YAML mapping, without default values."""
    keys: Keys = {"id": scenario.id, "title": scenario.title}
    keys |= _given(description=scenario.description, owner=scenario.owner)
    keys |= _unless(usual(Scenario.severity), severity=scenario.severity)
    keys |= _given(tags=list(scenario.tags), modules=list(scenario.modules))
    steady = scenario.steady_state
    if steady.indicators:  # optional in a scenario without faults
        within = _unless(str(_NO_TIME), within=str(steady.within))
        keys["steady_state"] = {"for": str(steady.lasting)} | within | {"indicators": list(steady.indicators)}
    keys |= _given(prerequisites=[_prerequisite(need) for need in scenario.prerequisites])
    keys |= _unless(str(_NO_TIME), spread=str(scenario.spread))
    keys["steps"] = _Numbered().sequence(scenario.steps)
    keys["objectives"] = [_objective(objective) for objective in scenario.objectives]
    rails = [{"indicator": rail.indicator, "bad_for": str(rail.bad_for)} for rail in scenario.guard_rails]
    rollback = _unless(str(usual(Rollback.within)), within=str(scenario.rollback.within))
    keys |= _given(guard_rails=rails, rollback=rollback | _given(verify=list(scenario.rollback.verify)))
    if scenario.repeats != Repeats():
        keys["repeats"] = {"up_to": scenario.repeats.up_to, "fail_at": scenario.repeats.fail_at}
    keys |= _given(blast_radius=_given(members=scenario.blast_radius.members, share=_text(scenario.blast_radius.share)))
    return keys | _unless(str(usual(Scenario.timeout)), timeout=str(scenario.timeout))


def _given(**keys: Any) -> Keys:
    """Return the keyword arguments whose values are neither None nor empty."""
    return {name: value for name, value in keys.items() if value not in (None, "", [], {}, ())}


def _unless(default: object, **keys: Any) -> Keys:
    """Return the keyword arguments whose values differ from ``default``."""
    return {name: value for name, value in keys.items() if value != default}


def _text(value: Duration | Ratio | None) -> str | None:
    return None if value is None else str(value)


def _indicator(indicator: Indicator) -> Keys:
    """Convert an indicator to its YAML mapping."""
    keys: Keys = {"alert": indicator.query} if indicator.alert else {"promql": indicator.query, "good": str(indicator.band)}
    if indicator.probe is not None:
        keys["probe"] = _probe(indicator.probe)
    keys |= _unless("state", kind=indicator.kind) | _unless("unknown", missing=indicator.missing)
    return keys | _given(description=indicator.description)


def _probe(probe: Probe) -> Keys:
    """Convert a probe to its YAML mapping."""
    return {**_check(probe.check), "every": str(probe.every), "timeout": str(probe.timeout)} | _unless(
        "", **{"from": probe.asked_from}
    )


def _check(check: Check) -> Keys:
    """Convert an HTTP, TCP or command check to its YAML mapping."""
    match check:
        case HttpCheck():
            keys: Keys = {"url": check.url} | _unless("GET", method=check.method)
            keys |= _unless(None, body=check.body) | _given(headers=dict(check.headers))
            keys |= _unless([200], status=list(check.status)) | _given(path=check.path, equals_path=check.equals_path)
            return {"http": keys | _unless(None, equals=_scalar(check.equals))}
        case TcpCheck():
            talk = _given(send=check.send, expect=check.expect, until=check.until) | _unless(False, binary=check.binary)
            return {"tcp": {"address": check.address} | talk}
        case _:
            return {"command": list(check.argv)}


def _scalar(value: str | float | bool | None) -> str | float | int | bool | None:
    """Convert a whole float to an int, and return any other value unchanged."""
    return int(value) if isinstance(value, float) and value.is_integer() else value


def _prerequisite(need: Prerequisite) -> Keys:
    """Convert a prerequisite to its YAML mapping."""
    match need:
        case MembersPrerequisite():
            return {"members": str(need.up)} | _given(role=need.role)
        case IndicatorPrerequisite():
            return {"indicator": need.indicator, "within": str(need.within)}
        case CheckPrerequisite():
            return {"name": need.name, "check": _check(need.check), "within": str(need.within)}


def _objective(objective: Objective) -> Keys:
    """Convert an objective to its YAML mapping, without default values."""
    keys: Keys = {objective.form: objective.indicator}
    keys |= _unless(f"{objective.form}-{objective.indicator}", id=objective.id)
    match objective.form:
        case "converge" | "recover":
            keys |= _given(within=_text(objective.within), after=objective.after, onset_within=_text(objective.onset_within))
            keys |= _unless(str(usual(Objective.settle)), settle=str(objective.settle))
            keys |= _unless("required", disturbance=objective.disturbance) | _unless("counted", flaps=objective.flaps)
        case "stay":
            keys |= _given(during=objective.during, tolerate=_text(objective.tolerate))
            keys |= _unless("0%", allowed=str(objective.allowed))
        case _:
            assert_never(objective.form)
    return keys | _unless(False, informational=objective.informational)


class _Numbered:
    """A converter of steps to YAML mappings that counts them, so that it can omit ids that match the default."""

    def __init__(self) -> None:
        self._number = 0

    def sequence(self, steps: tuple[Step, ...]) -> list[Keys]:
        return [self._step(step) for step in steps]

    def _step(self, step: Step) -> Keys:
        """Convert one step to its YAML mapping, omitting a default id."""
        self._number += 1
        name = _unless(f"{type(step).__struct_config__.tag}-{self._number}", id=step.id)
        match step:
            case FaultStep():
                return self._fault(step)
            case WaitStep():
                return {"wait": str(step.wait)} | _unless(str(_NO_TIME), jitter=str(step.jitter)) | name
            case UntilStep():
                return {"until": step.until, **_until(step)} | name
            case RevertStep():
                return {"revert": step.revert} | name
            case ParallelStep():
                return {"parallel": [self.sequence(branch) for branch in step.branches]} | name
            case RepeatStep():
                times = _unless(str(_NO_TIME), every=str(step.every), jitter=str(step.jitter))
                return {"repeat": step.times, **times} | name | {"steps": self.sequence(step.steps)}

    def _fault(self, step: FaultStep) -> Keys:
        """Convert a fault step to its YAML mapping.

        The id is always written, because seeded random choices depend on it and must not change with the step's position.
        """
        keys: Keys = {"fault": step.fault, "id": step.id, "target": _target(step.target)}
        keys |= {name: {"until": one.until, **_until(one)} for name, one in step.waits_for}
        keys |= _given(hold=_text(step.hold))
        keys |= _given(**{"with": dict(_parameters(step))})
        if (ramp := step.ramp) is not None:
            keys["ramp"] = {"parameter": ramp.parameter, "to": _scalar(ramp.to), "over": str(ramp.over), "steps": ramp.steps}
        return keys


def _parameters(step: FaultStep) -> Iterator[tuple[str, Any]]:
    """Yield the name and value of each fault parameter that differs from its default."""
    fault = CATALOGUE.get(step.fault)
    usual = {parameter.name: parameter.default for parameter in fault.parameters} if fault is not None else {}
    return ((name, _scalar(value)) for name, value in step.parameters.items() if usual.get(name) != value)


def _until(step: UntilStep) -> Keys:
    """Return the ``is``, ``timeout`` and ``or_go_on`` keys of a wait condition, without default values."""
    keys = _unless("good", **{"is": step.state}) | {"timeout": str(step.timeout)}
    return keys | _unless(False, or_go_on=step.or_go_on)


def _target(target: Target) -> Keys:
    """Convert a fault target to its YAML mapping."""
    given = _given(
        names=list(target.names),
        role=target.role,
        not_role=target.not_role,
        count=target.count,
        share=_text(target.share),
        dependency=target.dependency,
    )
    return given | _unless(False, same=target.same)
