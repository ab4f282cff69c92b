"""The YAML schema of an environment's ``binaries``: the path, build command and requirements of each executable."""

import re
from typing import Annotated, Any, Final

from pydantic import Field, PlainValidator
from pydantic_core import PydanticCustomError

from meshkit_chaos.scenario.environment.model import BinaryDescription, NativeRequirement
from meshkit_chaos.scenario.schema.checks import ArgumentList
from meshkit_chaos.scenario.yaml.bindings import as_list_field
from meshkit_chaos.scenario.yaml.field_types import (
    Line,
    PositiveDuration,
    VariableName,
    describe_value,
    json_schema_type,
    optional_key,
    required_key,
)
from meshkit_chaos.scenario.yaml.strict_model import StrictModel

MAX_FORBIDDEN_STRINGS: Final = 50
_DIGEST: Final = re.compile(r"(?:sha256:)?([0-9a-f]{64})")
_RUNTIME: Final = re.compile(r"(linux|linux-musl|osx|win|freebsd)-[a-z0-9-]{2,20}")


def _parse_sha256(value: Any) -> str:
    """Return the hexadecimal digits of a SHA-256 digest. Raises PydanticCustomError if it is invalid."""
    found = _DIGEST.fullmatch(value) if isinstance(value, str) else None
    if found is None:
        message = f"{describe_value(value)} is not a SHA-256 digest; expected 64 hexadecimal digits"
        raise PydanticCustomError("text", "{said}", {"said": message, "hint": "compute it with sha256sum"})
    return found[1]


def _parse_runtime_id(value: Any) -> str:
    """Validate a runtime identifier such as ``linux-x64``. Raises PydanticCustomError if it is invalid."""
    if not isinstance(value, str) or not _RUNTIME.fullmatch(value):
        message = f"{describe_value(value)} is not a runtime identifier; expected an operating system and an architecture"
        raise PydanticCustomError("text", "{said}", {"said": message, "hint": "write linux-x64, linux-arm64 or osx-arm64"})
    return value


Sha256 = Annotated[
    str, PlainValidator(_parse_sha256), json_schema_type("SHA-256", type="string", pattern=f"^{_DIGEST.pattern}$")
]
RuntimeId = Annotated[
    str,
    PlainValidator(_parse_runtime_id),
    json_schema_type("runtime identifier", type="string", pattern=f"^{_RUNTIME.pattern}$"),
]


class BinaryText(StrictModel):
    """A file or directory that the members run or read. Each run copies it, verifies the copy, and uses exactly that copy."""

    path: Line = required_key(
        "The path of the file or directory, relative to this file. May contain `${var.NAME}`.", examples=["out/meshkit"]
    )
    build: ArgumentList | None = optional_key(
        "The build command that `native build` runs, as a list of arguments (no shell). Without it, the file is only verified.",
        BinaryDescription.build,
        examples=[["dotnet", "publish", "-c", "Release", "-r", "linux-x64", "-p:PublishAot=true", "-o", "out"]],
    )
    folder: Line | None = optional_key(
        "The directory in which the build runs, relative to this file.", BinaryDescription.folder
    )
    timeout: PositiveDuration | None = optional_key("The timeout after which the build is killed.", BinaryDescription.timeout)
    pass_on: list[VariableName] | None = optional_key(
        "Environment variables to pass to the build, in addition to those that compilers usually need. Their values are "
        "redacted from its output.",
        as_list_field(BinaryDescription.pass_on),
        examples=[["NUGET_TOKEN"]],
    )
    include: list[Line] | None = optional_key(
        "Git-ignored files to keep in a directory build, by their path in it. Credential files such as `.env` are otherwise "
        "left out.",
        examples=[[".env"]],
    )
    forbid_output: Annotated[list[Line], Field(max_length=MAX_FORBIDDEN_STRINGS)] | None = optional_key(
        "Strings that must not appear in the build's output. If one does, the build fails regardless of its exit code.",
        as_list_field(BinaryDescription.forbid_output),
        examples=[["warning IL"]],
    )
    runtime: RuntimeId | None = optional_key(
        "The runtime identifier (platform) that the binary must be built for. The default is this machine's.",
        BinaryDescription.runtime,
        examples=["linux-x64"],
    )
    native: NativeRequirement | None = optional_key(
        "Which binaries are accepted. `required`: only native code, compiled ahead of time. `embeds-interpreter`: also "
        "programs with a bundled interpreter. `any`: also scripts, bytecode and configuration. In a directory, this "
        "applies to the programs that commands execute.",
        BinaryDescription.native,
    )
    digest: Sha256 | None = optional_key(
        "The SHA-256 that the binary must have. A file with a different digest is not run.", BinaryDescription.digest
    )
    sbom: Line | None = optional_key(
        "The binary's software bill of materials, relative to this file.",
        BinaryDescription.sbom,
        examples=["out/meshkit.cdx.json"],
    )
