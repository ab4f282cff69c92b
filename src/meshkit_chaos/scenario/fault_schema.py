"""The JSON Schema of fault steps: the names of the faults, and the parameters of each."""

from collections.abc import Mapping
from typing import Any, Final

from meshkit_chaos.faults import Fault, Parameter

_AMOUNT: Final = r"[0-9]+(\.[0-9]+)?"
_VALUE_SCHEMAS: Final[dict[str, dict[str, Any]]] = {
    "duration": {"type": "string", "pattern": rf"^({_AMOUNT}(ns|us|ms|s|m|h|d))+$"},
    "ratio": {"type": "string", "pattern": rf"^{_AMOUNT} *%?$"},
    "rate": {"type": "string", "pattern": rf"^{_AMOUNT} *[kmg]?bit$"},
    "size": {"type": "string", "pattern": rf"^{_AMOUNT} *[kmg]?b$"},
    "integer": {"type": "integer"},
    "number": {"type": "number"},
    "status": {"type": "integer", "minimum": 400, "maximum": 599},
    "flag": {"type": "boolean"},
    "names": {"type": ["string", "array"], "items": {"type": "string"}, "minItems": 1},
}
"""The values of each parameter type that is not plain text."""


def describe_faults(step: dict[str, Any], faults: Mapping[str, Fault]) -> None:
    """Change the schema of a fault step so that it allows only these faults, each with its own parameters."""
    keys = step["properties"]
    keys["fault"] = {
        "description": keys["fault"]["description"],
        "type": "string",
        "enum": list(faults),
        "enumDescriptions": [fault.summary for fault in faults.values()],  # editors show these beside the completions
    }
    keys["with"] = {"description": keys["with"]["description"], "type": "object"}
    step["allOf"] = [
        {"if": {"properties": {"fault": {"const": kind}}, "required": ["fault"]}, "then": _step_schema(fault)}
        for kind, fault in faults.items()
    ]


def _step_schema(fault: Fault) -> dict[str, Any]:
    required = [parameter.name for parameter in fault.parameters if parameter.default is None and not parameter.optional]
    gradual = [parameter.name for parameter in fault.parameters if parameter.has_degrees]
    parameters = {
        "properties": {parameter.name: _parameter_schema(parameter) for parameter in fault.parameters},
        "additionalProperties": False,
        "required": required,
    }
    ramp = {"properties": {"parameter": {"enum": gradual}}} if gradual else False
    return {"properties": {"with": parameters, "ramp": ramp}, "required": ["with"] if required else []}


def _parameter_schema(parameter: Parameter) -> dict[str, Any]:
    """Return the schema of a parameter. Limits that have a unit are only described, and lint checks them."""
    schema: dict[str, Any] = {
        "description": parameter.doc + (f" Allowed: {parameter.limits}." if parameter.limits else ""),
        "default": parameter.default,
        "enum": list(parameter.choices) if parameter.type == "choice" else None,
        **_VALUE_SCHEMAS.get(parameter.type, {"type": "string"}),
    }
    if parameter.type in {"integer", "number"}:
        schema |= {"minimum": parameter.minimum, "maximum": parameter.maximum}
    return {keyword: value for keyword, value in schema.items() if value is not None}
