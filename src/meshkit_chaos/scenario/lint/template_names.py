"""The template names that are valid for every member of an environment."""

from collections.abc import Mapping

from meshkit_chaos.scenario.environment.model import ClientDescription, DependencyDescription, EnvironmentDescription
from meshkit_chaos.scenario.environment.settings import proxy_templates
from meshkit_chaos.scenario.environment_kinds.registry import kind_of
from meshkit_chaos.scenario.templates import TemplateNames, refers_to_secret


def template_names_of(environment: EnvironmentDescription) -> TemplateNames:
    """Return the names that templates may refer to for every member of an environment."""
    ports = [frozenset(member.ports) for member in environment.members]
    return TemplateNames(
        ports=frozenset.intersection(*ports) if ports else frozenset(),
        vars=frozenset(environment.vars),
        joined=frozenset(environment.joined),
        secrets=frozenset(environment.secrets),
        secret_vars=secret_vars_of(environment),
        member=kind_of(environment).member_templates(environment),
        certificates=frozenset(environment.certificates.files if environment.certificates is not None else ()),
        others=frozenset(
            name for other in environment.others for name in address_templates(other, "", dict.fromkeys(other.ports, ""))
        ).union(*(proxy_templates(service, "", 0) for service in environment.all_proxies)),
    )


def secret_vars_of(environment: EnvironmentDescription) -> frozenset[str]:
    """Return the names of the variables whose values refer to a secret."""
    return frozenset(name for name, text in environment.vars.items() if refers_to_secret(text))


def address_templates(
    service: ClientDescription | DependencyDescription, host: str, ports: Mapping[str, str]
) -> dict[str, str]:
    """Return the values of templates such as ``${client.NAME.host}`` for a client's or dependency's host and ports."""
    prefix = f"{'client' if isinstance(service, ClientDescription) else 'dependency'}.{service.name}"
    return {f"{prefix}.host": host, **{f"{prefix}.port.{name}": number for name, number in ports.items()}}
