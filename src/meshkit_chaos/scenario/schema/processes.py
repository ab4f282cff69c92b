"""The YAML schema of the keys that members, clients and dependencies share: ports, files, user and readiness."""

from typing import Annotated, Any

from pydantic import Field, PlainValidator
from pydantic_core import PydanticCustomError

from meshkit_chaos.scenario.environment.model import ReadinessCheck
from meshkit_chaos.scenario.schema.checks import CheckText
from meshkit_chaos.scenario.yaml.bindings import build_value
from meshkit_chaos.scenario.yaml.field_types import (
    IDENTIFIER,
    Line,
    PositiveDuration,
    Text,
    describe_value,
    json_schema_type,
    optional_key,
)

MAX_PORTS = 20
MAX_FILES = 20
PORT_NUMBERS = range(1, 65_536)


def _parse_ports(value: Any) -> dict[str, int] | tuple[str, ...]:
    """Validate a list of port names, or a mapping from port names to numbers."""
    if isinstance(value, dict):
        for name, number in value.items():
            _validate_port_name(name)
            if isinstance(number, bool) or not isinstance(number, int) or number not in PORT_NUMBERS:
                raise _validation_error(
                    f"the port {name} is {describe_value(number)}; expected a number from 1 to {PORT_NUMBERS.stop - 1}"
                )
    elif isinstance(value, list):
        for name in value:
            _validate_port_name(name)
    else:
        raise _validation_error(
            f"expected a list of names, got {describe_value(value)}", "write [client, peer], or {client: 2379}"
        )
    if len(value) > MAX_PORTS:
        raise _validation_error(f"there are {len(value)} ports; expected at most {MAX_PORTS}")
    return dict(value) if isinstance(value, dict) else tuple(value)


def _validate_port_name(name: object) -> None:
    """Raise PydanticCustomError unless a port's name consists of lower-case letters, digits and ``-``."""
    if not isinstance(name, str) or not IDENTIFIER.fullmatch(name):
        raise PydanticCustomError(
            "name",
            "{said}",
            {
                "said": f"{describe_value(name)} is not a valid port name; expected lower-case letters, digits and '-'",
                "hint": "",
            },
        )


def _validation_error(message: str, hint: str = "") -> PydanticCustomError:
    return PydanticCustomError("text", "{said}", {"said": message, "hint": hint})


_NAME_SCHEMA = {"type": "string", "pattern": f"^{IDENTIFIER.pattern}$"}
_NUMBER_SCHEMA = {"type": "integer", "minimum": PORT_NUMBERS.start, "maximum": PORT_NUMBERS.stop - 1}
Ports = Annotated[
    dict[str, int] | tuple[str, ...],
    PlainValidator(_parse_ports),
    json_schema_type(
        "list of names, or mapping: name to number",
        anyOf=[
            {"type": "array", "items": _NAME_SCHEMA, "maxItems": MAX_PORTS},
            {
                "type": "object",
                "propertyNames": {"pattern": f"^{IDENTIFIER.pattern}$"},
                "additionalProperties": _NUMBER_SCHEMA,
                "maxProperties": MAX_PORTS,
            },
        ],
    ),
]
Files = Annotated[dict[Line, Text], Field(max_length=MAX_FILES)]


def user_key(subject: str) -> Any:
    """Declare the optional YAML key ``user``, which names the OS user that a program runs as.

    ``subject`` completes the key's description, as in "this member runs".
    """
    return optional_key(
        f"The user as which {subject}. Use this for servers that refuse to run as root. It applies only if meshkit-chaos runs "
        "as root. May contain variables.",
        examples=["postgres"],
    )


class ReadyText(CheckText):
    """The readiness check of a member."""

    within: PositiveDuration | None = optional_key(
        "How long to wait for the check to succeed before the deployment fails.", ReadinessCheck.within
    )

    def ready(self) -> ReadinessCheck:
        return build_value(ReadinessCheck, self, check=self.value())
