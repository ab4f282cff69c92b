"""Template values that all environment kinds share: variables, secret references and joined member lists."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from msgspec import structs

from meshkit_chaos.environments.secret_resolution import secret_reference
from meshkit_chaos.environments.template_substitution import render
from meshkit_chaos.errors import UsageError
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription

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
