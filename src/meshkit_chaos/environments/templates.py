"""Fill in the placeholders in an environment's strings, with the values that all kinds share."""

import difflib
import ipaddress
import os
import re
import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

import msgspec
from msgspec import structs

from meshkit_chaos.base.errors import EnvironmentProblem, UsageError
from meshkit_chaos.environments.secrets.resolution import secret_reference
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.slo import Check, CommandCheck, HttpCheck, TcpCheck
from meshkit_chaos.slo.probe import CertificateCheck, ReadyCheck

_PLACEHOLDER: Final = re.compile(r"\$\{([^{}]*)\}")
_PORT: Final = re.compile(r":(?:\d|\$\{)")


def render(text: str, values: Mapping[str, str]) -> str:
    """Replace every ``${name}`` with its value. An unknown name raises EnvironmentProblem with the closest match."""

    def substitute(match: re.Match[str]) -> str:
        name = match[1].strip()
        if name not in values:
            near = difflib.get_close_matches(name, values, n=1)
            raise EnvironmentProblem(
                f"unknown template ${{{name}}} in {text!r}", hint=f"did you mean ${{{near[0]}}}?" if near else ""
            )
        return f"[{values[name]}]" if _needs_brackets(values[name], match) else values[name]

    return _PLACEHOLDER.sub(substitute, text)


def _needs_brackets(value: str, placeholder: re.Match[str]) -> bool:
    """Return whether the value is an IPv6 address that is used as the host of a URL or before a port (RFC 3986)."""
    text = placeholder.string
    if ":" not in value or not (text.endswith("://", 0, placeholder.start()) or _PORT.match(text, placeholder.end())):
        return False
    try:
        ipaddress.IPv6Address(value)
    except ValueError:
        return False
    return True


def render_check(check: Check, values: Mapping[str, str]) -> Check:
    """Return a copy of a check with all its templates filled in."""
    return map_check_strings(check, lambda text: render(text, values))


def map_check_strings(check: Check, transform: Callable[[str], str]) -> Check:
    """Return a copy of a check with ``transform`` applied to each string that may contain a template."""
    match check:
        case HttpCheck():
            return msgspec.structs.replace(
                check,
                url=transform(check.url),
                body=None if check.body is None else transform(check.body),
                headers={name: transform(text) for name, text in check.headers.items()},
                equals=transform(check.equals) if isinstance(check.equals, str) else check.equals,
            )
        case TcpCheck():
            return msgspec.structs.replace(
                check,
                address=transform(check.address),
                send=None if check.send is None else transform(check.send),
                expect=None if check.expect is None else transform(check.expect),
                until=None if check.until is None else transform(check.until),
            )
        case CommandCheck():
            return CommandCheck(argv=tuple(map(transform, check.argv)))
        case ReadyCheck() | CertificateCheck():
            return check


INHERITED_VARIABLES: Final = ("PATH", "HOME", "LANG", "LC_ALL", "TZ", "TMPDIR")


def merged_vars(description: EnvironmentDescription, overrides: Mapping[str, str]) -> dict[str, str]:
    """Return the environment's variables with the ``--var`` overrides applied.

    Raises UsageError for a variable that the environment does not define.
    """
    for name in overrides:
        if name not in description.vars:
            known = ", ".join(sorted(description.vars)) or "none"
            raise UsageError(f"--var {name}: environment {description.name} has no such variable", hint=f"available: {known}")
    return {**description.vars, **overrides}


def with_variables(description: EnvironmentDescription, overrides: Mapping[str, str]) -> EnvironmentDescription:
    """Return the description with the ``--var`` overrides applied, as it is stored in records and state files.

    Raises UsageError for a variable that the environment does not define.
    """
    names = tuple(dict.fromkeys((*description.given, *overrides)))
    return structs.replace(description, vars=merged_vars(description, overrides), given=names)


def environment_values(description: EnvironmentDescription, overrides: Mapping[str, str]) -> dict[str, str]:
    """Return the template values ``var.*``, ``secret.*`` and ``environment.dir``.

    A secret maps to its own reference, so that its value never reaches a state file.
    """
    variables = {f"var.{name}": text for name, text in merged_vars(description, overrides).items()}
    variables["environment.dir"] = str(Path(description.path).parent.absolute())
    return {**variables, **{f"secret.{name}": secret_reference(name) for name in description.secrets}}


def joined_values(description: EnvironmentDescription, values: Mapping[str, Mapping[str, str]]) -> dict[str, str]:
    """Return the values of the ``${joined.NAME}`` placeholders, such as a comma-separated list of peer addresses.

    Each is a text that is filled in once per member, from ``values``, and joined with a separator.
    """
    return {
        f"joined.{name}": text.separator.join(
            render(text.item, values[member]) for member in text.of or [member.name for member in description.members]
        )
        for name, text in description.joined.items()
    }


def platform_name() -> str:
    return f"{sys.platform}-{os.uname().machine}"
