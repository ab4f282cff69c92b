"""A gate decision as JSON, and its JSON Schema. A reader rejects an unknown ``schema`` version number."""

from __future__ import annotations

from typing import Any

from meshkit_chaos.gate.decision_data_model import Decision
from meshkit_chaos.json_codec import encode_pretty
from meshkit_chaos.report.verdict_json import SCHEMA_VERSION, build_schema_components


def decision_json(decision: Decision) -> bytes:
    """Encode a gate decision as indented UTF-8 JSON with a final newline."""
    return encode_pretty(decision)


def decision_schema() -> dict[str, Any]:
    """Return the JSON Schema (2020-12) of a gate decision."""
    refs, components = build_schema_components(Decision)
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "$id": f"urn:meshkit-chaos:decision:{SCHEMA_VERSION}",
        "title": "meshkit-chaos gate check --format json",
        "description": "Whether a build may be released, and why.",
        **refs[0],
        "$defs": components,
    }


def decision_schema_json() -> bytes:
    """Return the JSON Schema of a gate decision, as the file that is published with the documentation."""
    return encode_pretty(decision_schema())
