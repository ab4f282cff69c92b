"""What the templates of checks may refer to in an environment: what every member of it has."""

from __future__ import annotations

from collections.abc import Mapping

from meshkit_chaos.scenario.environment import ClientDescription, DependencyDescription, EnvironmentDescription
from meshkit_chaos.scenario.kinds.table import kind_of
from meshkit_chaos.scenario.templates import TemplateValues


def known_in(environment: EnvironmentDescription) -> TemplateValues:
    """Everything that is there for all members."""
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
    """How everybody in the environment is told where a client or a dependency is: template → text."""
    about = f"{'client' if isinstance(other, ClientDescription) else 'dependency'}.{other.name}"
    return {f"{about}.host": host, **{f"{about}.port.{name}": number for name, number in ports.items()}}
