"""Resolve the description of an attached environment into member specs, without contacting any member."""

import os
import sys
from collections.abc import Mapping
from typing import Final

from meshkit_chaos.environments.state import MemberSpec
from meshkit_chaos.environments.templates import INHERITED_VARIABLES, environment_values, joined_values, render
from meshkit_chaos.scenario.environment.model import EnvironmentDescription, MemberDescription

_ACCESS_VARIABLES: Final = (
    *("USER", "LOGNAME", "XDG_RUNTIME_DIR", "XDG_CONFIG_HOME", "SSH_AUTH_SOCK"),
    *("DOCKER_HOST", "DOCKER_CONTEXT", "DOCKER_CONFIG", "CONTAINER_HOST", "KUBECONFIG"),
)
"""Extra variables that commands inherit to reach the system as the user does. None of them is itself a secret."""


def resolve_attached(
    description: EnvironmentDescription, *, overrides: Mapping[str, str], environ: Mapping[str, str] | None = None
) -> tuple[MemberSpec, ...]:
    """Build the member specs of an attached (already running) system, with the hosts and ports from its YAML file.

    Each spec's ``env`` holds the environment variables for that member's commands, inherited from ``environ`` or this process.
    ``overrides`` replaces the values of the file's variables.
    """
    variables = environment_values(description, overrides)
    values = {
        member.name: _member_values(member, index, variables) for index, member in enumerate(description.members, start=1)
    }
    joined = joined_values(description, values)
    source = os.environ if environ is None else environ
    inherited = {name: source[name] for name in (*INHERITED_VARIABLES, *_ACCESS_VARIABLES) if name in source}
    return tuple(
        MemberSpec(
            name=member.name,
            argv=(),
            env={
                "PATH": os.defpath,
                **inherited,
                **{name: render(text, {**values[member.name], **joined}) for name, text in member.env.items()},
            },
            folder="",
            log="",
            values={**values[member.name], **joined, "python": sys.executable},
            metrics=render(description.metrics.url, values[member.name]) if description.metrics else "",
        )
        for member in description.members
    )


def _member_values(member: MemberDescription, index: int, variables: Mapping[str, str]) -> dict[str, str]:
    """Return the values for ``${...}`` placeholders of one member: the variables, and its name, index, host and ports."""
    values = {**variables, "member.name": member.name, "member.index": str(index)}
    if member.host:
        values["member.host"] = render(member.host, values)
    return {**values, **{f"member.port.{name}": str(number) for name, number in member.numbers.items()}}
