"""Encoding of a run's or an invocation's verdict as ``verdict.json``, and the JSON Schema of that file.

The same verdict always gives the same bytes. The ``schema`` number is the format's version, and a reader rejects a number that
it does not know.
"""

from typing import Any, Final

import msgspec

from meshkit_chaos.base.escaping import escape_unprintable
from meshkit_chaos.slo import Duration, Ratio
from meshkit_chaos.slo.json_codec import encode_pretty, to_plain_data
from meshkit_chaos.verdict.model import InvocationVerdict, Verdict

SCHEMA_VERSION: Final = 1


def encode_verdict(verdict: Verdict | InvocationVerdict) -> bytes:
    """Encode a verdict as indented UTF-8 JSON with a final newline. Lone surrogates are escaped as visible text."""
    try:
        return encode_pretty(verdict)
    except UnicodeEncodeError:
        return encode_pretty(_escape_surrogates(to_plain_data(verdict)))


def _escape_surrogates(value: Any) -> Any:
    """Recursively escape the strings of a JSON value that contain lone surrogates, which UTF-8 cannot encode."""
    if isinstance(value, str):
        return value if _is_utf8_encodable(value) else escape_unprintable(value)
    if isinstance(value, dict):
        return {_escape_surrogates(key): _escape_surrogates(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [_escape_surrogates(item) for item in value]
    return value


def _is_utf8_encodable(text: str) -> bool:
    """Return whether a string is free of lone surrogates."""
    return not any("\ud800" <= character <= "\udfff" for character in text)


def _schema_hook(cls: type) -> dict[str, Any]:
    """Return the JSON Schema of ``Duration`` or ``Ratio`` for msgspec. Raises NotImplementedError for other types."""
    if cls is Duration:
        return {"type": "string", "description": "a duration with its unit, such as 200ms, 5s or 1m30s"}
    if cls is Ratio:
        return {"type": "string", "description": "a share, such as 5%"}
    raise NotImplementedError(f"{cls.__name__} has no schema")


def build_schema_components(*types: type) -> tuple[tuple[dict[str, Any], ...], dict[str, Any]]:
    """Return JSON Schema references for these types, and the definitions of all types that they contain.

    Each of the given types gets a required ``schema`` version property.
    """
    refs, components = msgspec.json.schema_components(types, schema_hook=_schema_hook, ref_template="#/$defs/{name}")
    for kind in types:
        definition = components[kind.__name__]
        definition["properties"]["schema"] = {"const": SCHEMA_VERSION}
        definition["required"] = ["schema", *definition["required"]]
    return refs, components


def verdict_schema() -> dict[str, Any]:
    """Return the JSON Schema (2020-12) that covers both a run's verdict and an invocation's verdict."""
    refs, components = build_schema_components(Verdict, InvocationVerdict)
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "$id": f"urn:meshkit-chaos:verdict:{SCHEMA_VERSION}",
        "title": "meshkit-chaos verdict.json",
        "description": "The verdict of one run, or of one invocation with all its runs.",
        "oneOf": list(refs),
        "$defs": components,
    }


def verdict_schema_json() -> bytes:
    """Return the JSON Schema of ``verdict.json``, as the file that is published with the documentation."""
    return encode_pretty(verdict_schema())
