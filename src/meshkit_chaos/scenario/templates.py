"""Parsing and validation of templates such as ``${member.name}`` in environments, checks and probes.

There are no escapes and no defaults: every ``${`` must start a known reference.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Final

from meshkit_chaos.scenario.yaml.suggestions import close_names

_REFERENCE: Final = re.compile(r"\$\{([^{}$\s]*)\}")
NON_MEMBER_PREFIXES: Final = ("client.", "dependency.", "proxy.")
MEMBER_TEMPLATES: Final = ("member.name", "member.index", "member.host", "member.dir", "environment.dir")
MEMBER_TEMPLATES_OF_ANY_KIND: Final = (*MEMBER_TEMPLATES, "member.container", "member.pod", "member.namespace")


@dataclass(frozen=True, slots=True, kw_only=True)
class TemplateNames:
    """The names that ``${…}`` templates in a YAML value may use, in groups such as ports, variables and secrets.

    A group is None if its names are unknown, and then accepts any name. ``others`` holds the full names for clients and
    dependencies, such as ``client.load.host``. ``secret_vars`` are the variables whose values refer to a secret.
    """

    ports: frozenset[str] | None = None
    vars: frozenset[str] | None = None
    joined: frozenset[str] | None = None
    secrets: frozenset[str] | None = None
    binaries: frozenset[str] | None = frozenset()
    member: tuple[str, ...] = MEMBER_TEMPLATES
    others: frozenset[str] | None = frozenset()
    certificates: frozenset[str] | None = frozenset()
    secret_vars: frozenset[str] = frozenset()

    @property
    def _groups(self) -> dict[str, frozenset[str] | None]:
        """The valid ``${…}`` template names in each group, keyed by the group's prefix, such as ``var`` or ``secret``."""
        return {
            "member.port": self.ports,
            "var": self.vars,
            "joined": self.joined,
            "secret": self.secrets,
            "binary": self.binaries,
            "certificate": self.certificates,
        }

    def with_binaries(self, names: Iterable[str]) -> TemplateNames:
        """Return these names with ``${binary.NAME}`` added, for the settings that a program is started with."""
        return replace(self, binaries=frozenset(names))

    def names(self) -> tuple[str, ...]:
        """Return the full name, such as ``var.NAME``, of every ``${…}`` template that is known to be valid."""
        below = (f"{group}.{name}" for group, names in self._groups.items() for name in sorted(names or ()))
        return (*self.member, *below, *sorted(self.others or ()))

    def accepts(self, name: str) -> bool:
        """Return whether ``${name}`` is a valid template. Any name passes in a group whose valid names are unknown."""
        group, _, rest = name.rpartition(".")
        if group in self._groups and self._groups[group] is None:
            return bool(rest)
        if self.others is None and name.startswith(NON_MEMBER_PREFIXES):
            return True
        return name in self.names()


def template_references(text: str) -> tuple[str, ...]:
    """Return the names in a string's ``${…}`` templates, in order."""
    return tuple(found[1] for found in _REFERENCE.finditer(text))


def refers_to_secret(text: str) -> bool:
    return any(name.startswith("secret.") for name in template_references(text))


def template_problem(text: str, known: TemplateNames) -> tuple[str, str] | None:
    """Return a message and a hint for the first malformed or unknown template in a string, or None."""
    if "${" in _REFERENCE.sub("", text):
        return "a ${…} template has no closing brace, or contains more than a name", "for example, ${member.name}"
    for name in template_references(text):
        if not known.accepts(name):
            return f"unknown template ${{{name}}}", _unknown_template_hint(name, known.names())
        if not known.secrets and name.removeprefix("var.") in known.secret_vars:
            return f"${{{name}}} contains a secret, which is not allowed here", "use a variable without a secret"
    return None


def _unknown_template_hint(name: str, names: tuple[str, ...]) -> str:
    """Return a hint for an unknown template: a similar name, or else the valid names.

    A name is suggested only if its last part is similar too, because a shared ``member.`` makes any two names look alike.
    """
    group, _, last = name.rpartition(".")
    similar = [candidate for candidate in names if not group or close_names(last, [candidate.rpartition(".")[2]], cutoff=0.55)]
    if near := close_names(name, similar):
        return f"did you mean ${{{near[0]}}}?"
    if not names:
        return "no template is available for this key; write the value literally"
    return f"valid here: {', '.join([candidate for candidate in names if candidate.startswith(f'{group}.')] or names)}"
