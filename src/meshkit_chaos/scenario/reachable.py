"""The template names that are valid for every member of an environment."""

from __future__ import annotations

from collections.abc import Mapping

from meshkit_chaos.scenario.environment import ClientDescription, DependencyDescription, EnvironmentDescription
from meshkit_chaos.scenario.kinds.table import kind_of
from meshkit_chaos.scenario.templates import TemplateValues


def known_in(environment: EnvironmentDescription) -> TemplateValues:
    """Return the names that templates may refer to for every member of an environment."""
    ports = [frozenset(member.ports) for member in environment.members]
    return TemplateValues(
        ports=frozenset.intersection(*ports) if ports else frozenset(),
        vars=frozenset(environment.vars),
        joined=frozenset(environment.joined),
        secrets=frozenset(environment.secrets),
        member=kind_of(environment).member_templates(environment),
        certificates=frozenset(environment.certificates.files if environment.certificates is not None else ()),
        others=frozenset(name for other in environment.others for name in places_of(other, "", dict.fromkeys(other.ports, ""))),
    )


def places_of(other: ClientDescription | DependencyDescription, host: str, ports: Mapping[str, str]) -> dict[str, str]:
    """Return the values of the host and port templates of a client or dependency, by template name."""
    about = f"{'client' if isinstance(other, ClientDescription) else 'dependency'}.{other.name}"
    return {f"{about}.host": host, **{f"{about}.port.{name}": number for name, number in ports.items()}}
