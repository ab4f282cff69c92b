"""Validation of a fault step's parameters against the fault catalogue, which also supplies their defaults."""

import re
from collections.abc import Mapping

from meshkit_chaos.faults import CATALOGUE, Aim, Fault, Parameter, ParameterValue, meant, nearest
from meshkit_chaos.faults.catalogue import plugin_error
from meshkit_chaos.scenario.yaml.problems import Location


def resolve_fault_parameters(kind: str, given: Mapping[str, ParameterValue], *, at: Location) -> dict[str, ParameterValue]:
    """Return a fault step's parameters with defaults applied, and report an unknown fault or invalid parameters.

    ``kind`` is the fault's name, ``given`` holds the parameters as written, and ``at`` is the step's location in the YAML file.
    """
    fault = CATALOGUE.get(kind)
    if broken := plugin_error(kind):
        at.child("fault").report("MC143", broken.message, hint=broken.hint)
        return {}
    if fault is None:
        near = nearest(kind)
        hint = f"did you mean {near}?" if near else f"known faults: {', '.join(CATALOGUE)}"
        at.child("fault").report("MC117", f"unknown fault {kind!r}", hint=hint)
        return {}
    return validate_fault_parameters(fault, given, at=at.child("with")) if given or fault.parameters else {}


def validate_fault_parameters(fault: Fault, given: Mapping[str, ParameterValue], *, at: Location) -> dict[str, ParameterValue]:
    """Return the valid parameters of a fault with defaults applied, and report unknown, missing and invalid ones.

    ``at`` is the location of the parameter mapping.
    """
    declared = {parameter.name: parameter for parameter in fault.parameters}
    invalid = False
    for name in given:
        if name not in declared:
            invalid = True
            known = f"valid here: {', '.join(declared)}" if declared else f"{fault.kind} has no parameters"
            hint = at.suggest(name, declared) or known
            at.child(name).report("MC117", f"the fault {fault.kind} has no parameter {name!r}", hint=hint, of_key=True)
    values: dict[str, ParameterValue] = {}
    for name, parameter in declared.items():
        value = given.get(name, parameter.default)
        if value is None and parameter.optional:
            continue
        if value is None:
            hint = (
                f"{parameter.doc} For example {{{name}: {shown}}}." if (shown := _example_value(fault, name)) else parameter.doc
            )
            at.report("MC117", f"the fault {fault.kind} needs the parameter {name!r}", hint=hint)
        elif (reason := parameter.reason_against(value)) is not None:
            invalid = True
            proposal = meant(parameter, value)
            at.child(name).report("MC117", f"{name}: {reason}", hint=f"write {proposal}" if proposal else value_hint(parameter))
        else:
            values[name] = value
    if (
        fault.check is not None
        and not invalid
        and values.keys() >= {name for name, spec in declared.items() if not spec.optional}
    ):
        try:
            fault.check(Aim(node="", targets=(), members=(), parameters=values))
        except ValueError as error:
            at.report("MC117", f"invalid combination of parameters: {error}")
    return values


def value_hint(parameter: Parameter) -> str:
    """Return the lint hint for an invalid value of a fault parameter: its allowed range, or else its description."""
    if parameter.type not in {"duration", "ratio", "rate", "size"} or not parameter.limits:
        return parameter.doc
    conversion = "; 1 megabyte per second is 8mbit" if parameter.type == "rate" else ""
    return f"valid here: {parameter.limits}{conversion}"


def _example_value(fault: Fault, name: str) -> str:
    """Return the value that a fault's documented YAML example gives to the parameter ``name``, or an empty string."""
    found = re.search(rf"[{{ ]{name}: ([^,}}\n]+)", fault.example)
    return found[1] if found else ""
