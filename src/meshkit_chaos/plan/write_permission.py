"""Finds the workloads and checks that change a system's data, and therefore need ``--allow-writes``."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from msgspec import Struct, structs

from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Indicator
from meshkit_chaos.slo.probe import ActiveCheck, HttpCheck


def find_writers(scenarios: Iterable[Scenario], environment: EnvironmentDescription) -> list[str]:
    """Name everything in the scenarios and their environment that writes to the system, such as ``the probe writes``."""
    return list(dict.fromkeys(_name_writers(scenarios, environment)))


def _name_writers(scenarios: Iterable[Scenario], environment: EnvironmentDescription) -> Iterator[str]:
    for scenario in scenarios:
        yield from (f"the workload {workload.name}" for workload in scenario.workloads if workload.writes)
        yield from (f"the probe {indicator.name}" for indicator in scenario.indicators if _is_writing_probe(indicator))
        if _has_writing_check(structs.replace(scenario, indicators=(), workloads=())):
            yield f"a check of the scenario {scenario.id}"
    if _has_writing_check(environment):
        yield f"a check in {environment.path}"


def _is_writing_probe(indicator: Indicator) -> bool:
    """POST needs a declaration, because many APIs also use it for queries."""
    check = indicator.probe and indicator.probe.check
    return _has_writing_check(check) or (isinstance(check, HttpCheck) and check.method in ("PUT", "PATCH", "DELETE"))


def _has_writing_check(value: object) -> bool:
    if isinstance(value, ActiveCheck):
        return value.writes is True
    parts = structs.astuple(value) if isinstance(value, Struct) else tuple(value.values()) if isinstance(value, dict) else value
    return isinstance(parts, tuple) and any(map(_has_writing_check, parts))
