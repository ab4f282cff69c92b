"""The YAML schema of an ``http``, ``tcp`` or ``command`` check, as used in scenario and environment files."""

import re
from typing import Annotated, Any, ClassVar, Final

from msgspec import structs
from pydantic import Field, PlainValidator, model_validator
from pydantic_core import PydanticCustomError

from meshkit_chaos.scenario.yaml.bindings import as_list_field, build_value
from meshkit_chaos.scenario.yaml.field_types import (
    Line,
    Scalar,
    Text,
    describe_value,
    json_schema_type,
    optional_key,
    required_key,
)
from meshkit_chaos.scenario.yaml.scalars import format_list_item
from meshkit_chaos.scenario.yaml.strict_model import StrictModel
from meshkit_chaos.slo import Check, CommandCheck, HttpCheck, TcpCheck

_INCOMPLETE_BYTE_ESCAPE: Final = re.compile(r"\\x(?![0-9a-fA-F]{2}).{0,2}", re.DOTALL)


def _parse_argument_list(value: Any) -> tuple[str, ...]:
    """Validate a command as a non-empty list of strings. Raises PydanticCustomError otherwise."""
    if isinstance(value, str):
        words = value.split()
        hint = f"write [{', '.join(map(format_list_item, words))}]"
        raise PydanticCustomError(
            "text", "{said}", {"said": "a command must be a list of arguments, not a shell string", "hint": hint}
        )
    if not isinstance(value, list) or not value:
        message = f"expected a list of arguments, got {describe_value(value) if value != [] else 'an empty list'}"
        raise PydanticCustomError("text", "{said}", {"said": message, "hint": ""})
    for position, argument in enumerate(value):
        if not isinstance(argument, str):
            message = f"argument {position + 1} is {describe_value(argument)}; expected a string"
            hint = f'quote it: "{str(argument).lower() if isinstance(argument, bool) else argument}"'
            raise PydanticCustomError("text", "{said}", {"said": message, "hint": hint})
    if not value[0].strip():
        raise PydanticCustomError("text", "{said}", {"said": "the program's name is empty", "hint": ""})
    return tuple(value)


ArgumentList = Annotated[
    tuple[str, ...],
    PlainValidator(_parse_argument_list),
    json_schema_type("argument list", type="array", items={"type": "string"}, minItems=1),
]


class HttpText(StrictModel):
    """An HTTP request to a member, and the expected response."""

    url: Line = required_key(
        "The URL to request. May contain templates.", examples=["http://${member.host}:${member.port.client}/health"]
    )
    method: Line | None = optional_key("The request method.", HttpCheck.method, examples=["POST"])
    body: Text | None = optional_key("The request body, sent as it is. May contain templates.", HttpCheck.body)
    headers: dict[str, Text] | None = optional_key(
        "Request headers, by name. May contain templates.", HttpCheck.headers, examples=[{"Accept": "text/plain"}]
    )
    status: Annotated[list[Annotated[int, Field(ge=100, le=599)]], Field(min_length=1)] | None = optional_key(
        "The status codes that count as success.", as_list_field(HttpCheck.status)
    )
    path: Line | None = optional_key(
        "The location of a value in the JSON response, as keys and list positions joined by dots. The check fails if the "
        'value is missing. Write a key that contains a dot as `checks["store.primary"].status`.',
        HttpCheck.path,
        examples=["header.member_id"],
    )
    equals: Scalar | None = optional_key(
        "The value that is expected at `path`. May contain templates.", HttpCheck.equals, examples=["true"]
    )
    equals_path: Line | None = optional_key(
        "Another location in the same response, whose value must equal the value at `path`.", HttpCheck.equals_path
    )

    @model_validator(mode="after")
    def _validate_comparison(self) -> HttpText:
        """Reject an HTTP check that sets ``equals`` or ``equals_path`` without a JSON ``path``, or that sets both."""
        if self.path is None and (self.equals is not None or self.equals_path is not None):
            raise PydanticCustomError("missing_one", "{said}", {"said": "a comparison needs 'path'", "hint": ""})
        if self.equals is not None and self.equals_path is not None:
            message = "'equals' and 'equals_path' cannot be used together"
            raise PydanticCustomError("missing_one", "{said}", {"said": message, "hint": "use only one of them"})
        return self

    def value(self) -> HttpCheck:
        return build_value(HttpCheck, self, url=self.url)


class TcpText(StrictModel):
    """A TCP connection attempt. With ``expect``, it also sends data and checks the reply."""

    address: Line = required_key(
        "The address to connect to, as `host:port`. May contain templates.", examples=["${member.host}:${member.port.client}"]
    )
    send: Text | None = optional_key(
        "The data to send after connecting. It is sent as it is, so include any line endings. May contain templates.",
        TcpCheck.send,
        examples=["INFO replication\r\nPING\r\n"],
    )
    expect: Text | None = optional_key(
        "A string that the response must contain. The response ends when the member closes the connection or sends `until`. "
        "May contain templates.",
        TcpCheck.expect,
        examples=["role:master\r\n"],
    )
    until: Text | None = optional_key(
        "A string that marks the end of the response, such as the reply to your last command. With it, a negative result "
        "does not have to wait for the timeout. May contain templates.",
        TcpCheck.until,
        examples=["+PONG"],
    )
    binary: bool | None = optional_key(
        "For binary protocols: interpret `\\x` followed by two hexadecimal digits as one byte in `send`, `expect` and "
        "`until`. Write such strings in single quotes.",
        TcpCheck.binary,
    )

    @model_validator(mode="after")
    def _validate_expect(self) -> TcpText:
        """Reject a TCP check that any reply would pass: ``expect`` or ``until`` is empty, or ``expect`` is needed but unset."""
        if self.expect == "" or self.until == "":
            name = "expect" if self.expect == "" else "until"
            message = f"{name!r} is empty, so every response would match"
            raise PydanticCustomError("text", "{said}", {"said": message, "hint": f"remove `{name}`"})
        dependent = next((name for name in ("send", "until", "binary") if getattr(self, name) is not None), None)
        if dependent is not None and self.expect is None:
            message = f"{dependent!r} needs 'expect', or every response would match"
            raise PydanticCustomError(
                "missing_one", "{said}", {"said": message, "hint": "set 'expect' to a string that the response must contain"}
            )
        return self

    @model_validator(mode="after")
    def _validate_byte_escapes(self) -> TcpText:
        """In a ``binary`` TCP check, reject a byte escape that does not have two hexadecimal digits."""
        texts = {"send": self.send, "expect": self.expect, "until": self.until} if self.binary else {}
        for name, text in texts.items():
            if incomplete := _INCOMPLETE_BYTE_ESCAPE.search(text or ""):
                message = f"{name!r} contains '{incomplete[0]}', which is not a valid byte escape"
                hint = "\\x must be followed by two hexadecimal digits, such as \\x0a"
                raise PydanticCustomError("text", "{said}", {"said": message, "hint": hint})
        return self

    def value(self) -> TcpCheck:
        return build_value(TcpCheck, self, address=self.address)


class CheckText(StrictModel):
    """A check against a member. Set exactly one of ``http``, ``tcp`` and ``command``."""

    CHECKS: ClassVar[tuple[str, ...]] = ("http", "tcp", "command")

    http: HttpText | None = optional_key("Send an HTTP request.")
    tcp: TcpText | None = optional_key("Open a TCP connection, and optionally exchange text.")
    command: ArgumentList | None = optional_key(
        "Run a program, given as a list of arguments and without a shell. The check succeeds if the program exits with code 0.",
        examples=[["pg_isready", "--host", "${member.host}"]],
    )
    writes: bool | None = optional_key(
        "Set this if the check changes data. On a system that meshkit-chaos did not deploy, it then needs `--allow-writes`.",
        default=False,
    )

    @model_validator(mode="after")
    def _require_one_check_type(self) -> CheckText:
        """Reject a check that does not set exactly one of the YAML keys in ``CHECKS``."""
        given = [name for name in self.CHECKS if getattr(self, name) is not None]
        if len(given) == 1:
            return self
        choices = f"{', '.join(self.CHECKS[:-1])} and {self.CHECKS[-1]}"
        message = f"expected one of {choices}, got {' and '.join(given) or 'none of them'}"
        raise PydanticCustomError("missing_one", "{said}", {"said": message, "hint": ""})

    def value(self) -> Check:
        request = self.http or self.tcp
        check = request.value() if request is not None else CommandCheck(argv=self.command or ())
        return structs.replace(check, writes=True) if self.writes else check
