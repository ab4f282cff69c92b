"""Serialisation of a frozen scenario into a YAML file that loads as the same value.

Only non-default values and indicators that are in use are written. Callers should verify the output with the loader, because a
field that this module does not know would be lost.
"""

from collections.abc import Iterator
from typing import Any, Final, assert_never

import yaml
from msgspec import UNSET, structs

from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.scenario.lint.queries import probes_read_by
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
from meshkit_chaos.scenario.yaml.bindings import field_default
from meshkit_chaos.slo import Check, CommandCheck, Duration, HttpCheck, Indicator, Objective, Probe, Ratio, TcpCheck, promql
from meshkit_chaos.slo.probe import BuiltInCheck, CertificateCheck, ReadyCheck, WorkloadCheck
from meshkit_chaos.slo.workload import GrpcHealthCheck, Workload

_LINE_WIDTH: Final = 110
_ZERO_DURATION: Final = Duration(0)
YamlMapping = dict[str, Any]


def scenario_to_yaml(scenario: Scenario, *, environment: str | None) -> str:
    """Return a YAML file with one scenario. ``environment`` is the path of the environment file that it names."""
    used = used_indicators(scenario)
    document: YamlMapping = {"version": 1}
    if environment is not None:
        document["environment"] = environment
    document["indicators"] = {
        indicator.name: _dump_indicator(indicator) for indicator in scenario.indicators if indicator.name in used
    }
    document |= _omit_empty(workloads={workload.name: _dump_workload(workload) for workload in scenario.workloads})
    document["scenarios"] = [_dump_scenario(scenario)]
    return yaml.dump(
        document, Dumper=_NoAliasDumper, sort_keys=False, allow_unicode=True, width=_LINE_WIDTH, default_flow_style=None
    )


class _NoAliasDumper(yaml.SafeDumper):
    """A YAML dumper that repeats values instead of writing anchors and aliases, which are harder to read."""

    def ignore_aliases(self, data: object) -> bool:
        """Return True, so that PyYAML never writes an anchor or alias."""
        del data
        return True


def used_indicators(scenario: Scenario) -> frozenset[str]:
    """Return the names of the indicators that a scenario refers to, and of others whose probes their queries read."""
    named = _referenced_indicators(scenario)
    probes = [indicator.name for indicator in scenario.indicators if indicator.probe is not None]
    queries = (promql.parse(indicator.query) for indicator in scenario.indicators if indicator.name in named)
    return named.union(*(probes_read_by(query, probes) for query in queries))


def _referenced_indicators(scenario: Scenario) -> frozenset[str]:
    """Return the names of the indicators that a scenario refers to directly."""
    required = (
        prerequisite.indicator for prerequisite in scenario.prerequisites if isinstance(prerequisite, IndicatorPrerequisite)
    )
    return frozenset(
        [
            *scenario.steady_state.indicators,
            *required,
            *_awaited_indicators(scenario.steps),
            *(objective.indicator for objective in scenario.objectives if objective.on_indicator),
            *(rail.indicator for rail in scenario.guard_rails),
            *scenario.rollback.verify,
        ]
    )


def _awaited_indicators(steps: tuple[Step, ...]) -> Iterator[str]:
    """Yield the name of each indicator that the steps, including nested ones, wait for."""
    for step in steps:
        match step:
            case UntilStep():
                yield step.until
            case FaultStep():
                yield from (condition.until for _, condition in step.wait_conditions)
            case ParallelStep():
                for branch in step.branches:
                    yield from _awaited_indicators(branch)
            case RepeatStep():
                yield from _awaited_indicators(step.steps)
            case WaitStep() | RevertStep():
                pass
            case _:
                assert_never(step)


def _dump_scenario(scenario: Scenario) -> YamlMapping:
    """Convert a scenario to its YAML mapping, without default values."""
    keys: YamlMapping = {"id": scenario.id, "title": scenario.title}
    keys |= _omit_empty(description=scenario.description, owner=scenario.owner)
    keys |= _omit_default(field_default(Scenario.severity), severity=scenario.severity)
    keys |= _omit_empty(tags=list(scenario.tags), modules=list(scenario.modules))
    steady = scenario.steady_state
    if steady.indicators:  # optional in a scenario without faults
        within = _omit_default(str(_ZERO_DURATION), within=str(steady.within))
        keys["steady_state"] = {"for": str(steady.lasting)} | within | {"indicators": list(steady.indicators)}
    keys |= _omit_empty(prerequisites=[_dump_prerequisite(prerequisite) for prerequisite in scenario.prerequisites])
    keys |= _omit_default(str(_ZERO_DURATION), spread=str(scenario.spread))
    keys["steps"] = _StepDumper().dump_steps(scenario.steps)
    keys["objectives"] = [_dump_objective(objective) for objective in scenario.objectives]
    rails = [{"indicator": rail.indicator, "bad_for": str(rail.bad_for)} for rail in scenario.guard_rails]
    rollback = _omit_default(str(field_default(Rollback.within)), within=str(scenario.rollback.within))
    if (verified := scenario.rollback.verify) != steady.indicators:
        rollback |= _omit_empty(verify=list(verified))
    unverified = [
        name for name in scenario.blocking_workloads if name not in scenario.verified_workloads and not scenario.quiet
    ]
    rollback |= _omit_empty(may_stay_bad=[*(name for name in steady.indicators if name not in verified), *unverified])
    keys |= _omit_empty(guard_rails=rails, rollback=rollback)
    if scenario.repeats != Repeats():
        keys["repeats"] = {"up_to": scenario.repeats.up_to, "fail_at": scenario.repeats.fail_at}
    keys |= _omit_empty(
        blast_radius=_omit_empty(members=scenario.blast_radius.members, share=_optional_str(scenario.blast_radius.share))
    )
    return keys | _omit_default(str(field_default(Scenario.timeout)), timeout=str(scenario.timeout))


def _omit_empty(**keys: Any) -> YamlMapping:
    """Return the keyword arguments whose values are neither None nor empty."""
    return {name: value for name, value in keys.items() if value not in (None, "", [], {}, ())}


def _omit_default(default: object, **keys: Any) -> YamlMapping:
    """Return the keyword arguments whose values differ from ``default``."""
    return {name: value for name, value in keys.items() if value != default}


def _optional_str(value: Duration | Ratio | None) -> str | None:
    return None if value is None else str(value)


def _dump_indicator(indicator: Indicator) -> YamlMapping:
    keys: YamlMapping = (
        {"alert": indicator.query} if indicator.alert else {"promql": indicator.query, "good": str(indicator.band)}
    )
    if indicator.probe is not None:
        if isinstance(check := indicator.probe.check, WorkloadCheck):
            keys = {"workload": check.workload, "measure": check.measure, "good": str(indicator.band)}
        else:
            keys["probe"] = _dump_check(check) | _dump_schedule(indicator.probe)
            keys["probe"] |= {"fixed_rate": False} if indicator.probe.fixed_rate is False else {}
    clauses = {"for": indicator.pending_for, "keep_firing_for": indicator.keep_firing_for}
    keys |= {key: str(duration) for key, duration in clauses.items() if duration}
    keys |= _omit_default("state", kind=indicator.kind) | _omit_default("unknown", missing=indicator.missing)
    return keys | _omit_empty(description=indicator.description)


def _dump_schedule(sender: Probe | Workload) -> YamlMapping:
    """Return the YAML keys that say when and from where a probe or a workload sends its requests."""
    return {"every": str(sender.every), "timeout": str(sender.timeout)} | _omit_default("", **{"from": sender.asked_from})


def _dump_workload(workload: Workload) -> YamlMapping:
    if workload.load:
        check, schedule = workload.load.check, _omit_empty(**_dump_schedule(workload) | {"every": None})
        request = {"grpc": _omit_empty(**structs.asdict(check))} if isinstance(check, GrpcHealthCheck) else _dump_request(check)
        return {"model": workload.model, "rate": workload.load.rate} | request | schedule
    keys: YamlMapping = {"model": workload.model, "members": workload.members, "keys": workload.keys} | _dump_schedule(workload)
    keys |= {} if workload.members == "each" else {"clients": workload.clients}
    if workload.command:
        return keys | {"program": {"command": list(workload.command), "operations": list(workload.operations)}}
    keys["operations"] = {
        f: _dump_check(one.check) | _omit_empty(fail=one.fail, value=one.value and _omit_empty(**structs.asdict(one.value)))
        for f, one in workload.requests.items()
    }
    return keys


def _dump_check(check: Check) -> YamlMapping:
    return _dump_request(check) | ({"writes": True} if not isinstance(check, BuiltInCheck) and check.writes else {})


def _dump_request(check: Check) -> YamlMapping:
    match check:
        case HttpCheck():
            keys: YamlMapping = {"url": check.url} | _omit_default("GET", method=check.method)
            keys |= _omit_default(None, body=check.body) | _omit_empty(headers=dict(check.headers))
            keys |= _omit_default([200], status=list(check.status)) | _omit_empty(
                path=check.path, equals_path=check.equals_path
            )
            return {"http": keys | _omit_default(None, equals=_dump_scalar(check.equals))}
        case TcpCheck():
            exchange = _omit_empty(send=check.send, expect=check.expect, until=check.until) | _omit_default(
                False, binary=check.binary
            )
            return {"tcp": {"address": check.address} | exchange}
        case CommandCheck():
            return {"command": list(check.argv)}
        case ReadyCheck():
            return {"ready": "unverified" if check.unverified else True}
        case CertificateCheck():
            return {"certificate": True}
        case _:
            assert_never(check)


def _dump_scalar(value: str | float | bool | None) -> str | float | int | bool | None:
    """Convert a whole float to an int, and return any other value unchanged."""
    return int(value) if isinstance(value, float) and value.is_integer() else value


def _dump_prerequisite(prerequisite: Prerequisite) -> YamlMapping:
    match prerequisite:
        case MembersPrerequisite():
            return {"members": str(prerequisite.up)} | _omit_empty(role=prerequisite.role)
        case IndicatorPrerequisite():
            return {"indicator": prerequisite.indicator, "within": str(prerequisite.within)}
        case CheckPrerequisite():
            return {"name": prerequisite.name, "check": _dump_check(prerequisite.check), "within": str(prerequisite.within)}


def _dump_objective(objective: Objective) -> YamlMapping:
    """Convert an objective to its YAML mapping, without default values."""
    keys: YamlMapping = {objective.form: objective.indicator}
    keys |= _omit_default(f"{objective.form}-{objective.indicator}", id=objective.id)
    match objective.form:
        case "converge" | "recover":
            keys |= _omit_empty(
                within=_optional_str(objective.within),
                after=objective.after,
                onset_within=_optional_str(objective.onset_within),
            )
            keys |= _omit_default(str(field_default(Objective.settle)), settle=str(objective.settle))
            keys |= _omit_default("required", disturbance=objective.disturbance) | _omit_default(
                "counted", flaps=objective.flaps
            )
        case "stay":
            keys |= _omit_empty(during=objective.during, tolerate=_optional_str(objective.tolerate))
            keys |= _omit_default("0%", allowed=str(objective.allowed))
        case "always":
            keys |= _omit_default("0s", tolerate=str(objective.tolerate))
        case "consistent":
            keys |= _omit_default("0s", lose=str(objective.within))
        case "amplification":
            keys |= {"at_most": objective.factor}
        case "serve":
            failed = str(objective.failed_share) if objective.failed_share else objective.failed_count
            latency = objective.latency and str(objective.latency)
            keys |= _omit_empty(during=objective.during)
            keys |= _omit_default(UNSET, failed=failed, latency=latency, percentile=objective.percentile)
        case _:
            assert_never(objective.form)
    keys |= _omit_default(UNSET, pending=objective.pending)
    return keys | _omit_default(False, informational=objective.informational)


class _StepDumper:
    """A converter of steps to YAML mappings that counts them, so that it can omit ids that match the default."""

    def __init__(self) -> None:
        self._number = 0

    def dump_steps(self, steps: tuple[Step, ...]) -> list[YamlMapping]:
        return [self._dump_step(step) for step in steps]

    def _dump_step(self, step: Step) -> YamlMapping:
        """Convert one step to its YAML mapping, omitting a default id."""
        self._number += 1
        name = _omit_default(f"{type(step).__struct_config__.tag}-{self._number}", id=step.id)
        match step:
            case FaultStep():
                return self._dump_fault_step(step)
            case WaitStep():
                return {"wait": str(step.wait)} | _omit_default(str(_ZERO_DURATION), jitter=str(step.jitter)) | name
            case UntilStep():
                return {"until": step.until, **_dump_wait_options(step)} | name
            case RevertStep():
                return {"revert": step.revert} | name
            case ParallelStep():
                return {"parallel": [self.dump_steps(branch) for branch in step.branches]} | name
            case RepeatStep():
                times = _omit_default(str(_ZERO_DURATION), every=str(step.every), jitter=str(step.jitter))
                return {"repeat": step.times, **times} | name | {"steps": self.dump_steps(step.steps)}

    def _dump_fault_step(self, step: FaultStep) -> YamlMapping:
        """Convert a fault step to its YAML mapping.

        The id is always written, because seeded random choices depend on it and must not change with the step's position.
        """
        keys: YamlMapping = {"fault": step.fault, "id": step.id, "target": _dump_target(step.target)}
        keys |= {name: {"until": condition.until, **_dump_wait_options(condition)} for name, condition in step.wait_conditions}
        keys |= _omit_empty(hold=_optional_str(step.hold), may_exit=list(step.may_exit or ()))
        keys |= _omit_empty(**{"with": dict(_non_default_parameters(step))})
        if (ramp := step.ramp) is not None:
            keys["ramp"] = {
                "parameter": ramp.parameter,
                "to": _dump_scalar(ramp.to),
                "over": str(ramp.over),
                "steps": ramp.steps,
            }
        return keys


def _non_default_parameters(step: FaultStep) -> Iterator[tuple[str, Any]]:
    fault = CATALOGUE.get(step.fault)
    defaults = {parameter.name: parameter.default for parameter in fault.parameters} if fault is not None else {}
    return ((name, _dump_scalar(value)) for name, value in step.parameters.items() if defaults.get(name) != value)


def _dump_wait_options(step: UntilStep) -> YamlMapping:
    """Return the YAML keys ``is``, ``timeout`` and ``or_go_on`` of a wait for an indicator, without default values."""
    keys = _omit_default("good", **{"is": step.state}) | {"timeout": str(step.timeout)}
    return keys | _omit_default(False, or_go_on=step.or_go_on)


def _dump_target(target: Target) -> YamlMapping:
    given = _omit_empty(
        names=list(target.names),
        role=target.role,
        not_role=target.not_role,
        node=target.node or None,
        zone=target.zone or None,
        labels=dict(target.labels) if target.labels else None,
        count=target.count,
        share=_optional_str(target.share),
        dependency=target.dependency,
    )
    return given | _omit_default(False, same=target.same)
