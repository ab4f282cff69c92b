"""The YAML schema of the keys that members, clients and dependencies share: ports, files, user and readiness."""

from __future__ import annotations

from typing import Annotated, Any

from pydantic_core import PydanticCustomError

from meshkit_chaos.scenario.environment import Ready
from meshkit_chaos.scenario.filling import filled
from meshkit_chaos.scenario.grammar_checks import CheckText
from meshkit_chaos.scenario.grammar_marks import Field, Looks, PlainValidator
from meshkit_chaos.scenario.grammar_values import IDENTIFIER, Line, Span, Text, key, told

MOST_PORTS = 20
MOST_FILES = 20
PORT_NUMBERS = range(1, 65_536)


def _ports(value: Any) -> dict[str, int] | tuple[str, ...]:
    """Validate a list of port names, or a mapping from port names to numbers."""
    if isinstance(value, dict):
        for name, number in value.items():
            _refuse_port_name(name)
            if isinstance(number, bool) or not isinstance(number, int) or number not in PORT_NUMBERS:
                raise _wrong(f"the port {name} is {told(number)}; expected a number from 1 to {PORT_NUMBERS.stop - 1}")
    elif isinstance(value, list):
        for name in value:
            _refuse_port_name(name)
    else:
        raise _wrong(f"expected a list of names, got {told(value)}", "write [client, peer], or {client: 2379}")
    if len(value) > MOST_PORTS:
        raise _wrong(f"there are {len(value)} ports; expected at most {MOST_PORTS}")
    return dict(value) if isinstance(value, dict) else tuple(value)


def _refuse_port_name(name: object) -> None:
    if not isinstance(name, str) or not IDENTIFIER.fullmatch(name):
        raise PydanticCustomError(
            "name",
            "{said}",
            {"said": f"{told(name)} is not a valid port name; expected lower-case letters, digits and '-'", "hint": ""},
        )


def _wrong(said: str, hint: str = "") -> PydanticCustomError:
    return PydanticCustomError("text", "{said}", {"said": said, "hint": hint})


_NAME_SCHEMA = {"type": "string", "pattern": f"^{IDENTIFIER.pattern}$"}
_NUMBER_SCHEMA = {"type": "integer", "minimum": PORT_NUMBERS.start, "maximum": PORT_NUMBERS.stop - 1}
Ports = Annotated[
    dict[str, int] | tuple[str, ...],
    PlainValidator(_ports),
    Looks(
        "list of names, or mapping: name to number",
        anyOf=[
            {"type": "array", "items": _NAME_SCHEMA, "maxItems": MOST_PORTS},
            {
                "type": "object",
                "propertyNames": {"pattern": f"^{IDENTIFIER.pattern}$"},
                "additionalProperties": _NUMBER_SCHEMA,
                "maxProperties": MOST_PORTS,
            },
        ],
    ),
]
Files = Annotated[dict[Line, Text], Field(max_length=MOST_FILES)]


def user_key(whose: str) -> Any:
    """Declare the optional ``user`` key. ``subject`` completes its description, as in "this member runs"."""
    return key(
        f"The user as which {whose}. Use this for servers that refuse to run as root. It applies only if meshkit-chaos runs "
        "as root. May contain variables.",
        examples=["postgres"],
    )


class ReadyText(CheckText):
    """The readiness check of a member."""

    within: Span | None = key("How long to wait for the check to succeed before the deployment fails.", Ready.within)

    def ready(self) -> Ready:
        return filled(Ready, self, check=self.value())
