"""Build and lint the ``proxies`` of an environment file."""

from collections.abc import Iterator

from msgspec import UNSET, structs

from meshkit_chaos.scenario.environment.model import ClientDescription, EnvironmentDescription, ProgramDescription
from meshkit_chaos.scenario.environment.settings import ProxySettings
from meshkit_chaos.scenario.schema.proxies import ProxyText
from meshkit_chaos.scenario.templates import template_references
from meshkit_chaos.scenario.yaml.bindings import build_value
from meshkit_chaos.scenario.yaml.problems import Location


def with_proxies(description: EnvironmentDescription, texts: dict[str, ProxyText] | None) -> EnvironmentDescription:
    """Add the proxies to a description that has its programs. A service's only port is the default."""
    only_ports = {program.name: program.ports[0] for program in description.all_programs if len(program.ports) == 1}
    proxies = {
        name: build_value(ProxySettings, text, protocol=text.protocol, port=text.port or only_ports.get(name, ""))
        for name, text in (texts or {}).items()
    }
    return structs.replace(description, proxies=proxies or UNSET)


def lint_proxies(description: EnvironmentDescription, at: Location) -> None:
    """Report proxies for unknown services or ports, and callers that are given the address behind a proxy."""
    services = {program.name: program for program in description.all_programs if not isinstance(program, ClientDescription)}
    programs = [program.name for program in description.all_programs]
    for name, proxy in description.all_proxies.items():
        place = at.child("proxies", name)
        if name not in services:
            hint = at.suggest(name, services) or f"available: {', '.join(services)}"
            place.report("MC110", f"there is no dependency or member {name!r}", hint=hint, of_key=True)
        elif proxy.port not in (ports := services[name].ports):
            message = (
                f"{name} has no port {proxy.port!r}" if proxy.port else f"the proxy does not say which port of {name} it serves"
            )
            hint = f"set `port` to one of {', '.join(ports)}" if ports else f"add `ports` to {name}"
            (place.child("port") if proxy.port else place).report("MC122", message, hint=hint, of_key=not proxy.port)
        elif bypassing := ", ".join(_find_direct_callers(description, name)):
            place.report(
                "MC122",
                f"{bypassing} would bypass the proxy, by using ${{dependency.{name}.port.{proxy.port}}}",
                hint=f"write ${{proxy.{name}.host}} and ${{proxy.{name}.port}} there, or add `direct: [{bypassing}]`",
                of_key=True,
            )
        for number, caller in enumerate(proxy.direct):
            if caller not in programs:
                hint = at.suggest(caller, programs) or f"available: {', '.join(programs)}"
                place.child("direct", number).report("MC110", f"there is no member, client or dependency {caller!r}", hint=hint)
        if proxy.protocol == "https" and description.certificates is None:
            place.child("protocol").report(
                "MC122",
                "a proxy needs the run's certificate authority to read HTTPS, but this environment has no `certificates`",
                hint="add `certificates` (only `kind: process`), or write `protocol: tcp` for faults on connections",
            )


def _find_direct_callers(description: EnvironmentDescription, service: str) -> Iterator[str]:
    port = f"dependency.{service}.port.{description.all_proxies[service].port}"
    for program in description.callers_of(service):
        if any(port in template_references(text) for text in configuration_strings(program)):
            yield program.name


def configuration_strings(program: ProgramDescription) -> Iterator[str]:
    """Yield a program's arguments, environment values and file contents."""
    yield from program.command
    yield from program.env.values()
    if not isinstance(program, ClientDescription):
        yield from program.files.values()
