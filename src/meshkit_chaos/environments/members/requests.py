"""Lists the HTTP and TCP requests in a run's files, so that drivers can check their addresses beforehand."""

from collections.abc import Iterable, Iterator

from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.model import CheckPrerequisite, Scenario
from meshkit_chaos.slo import Check, HttpCheck, TcpCheck


def network_checks(description: EnvironmentDescription, scenarios: Iterable[Scenario]) -> list[HttpCheck | TcpCheck]:
    """Return the HTTP and TCP requests of an environment, and of the scenarios' probes, prerequisites and workloads."""
    checks: list[object] = list(_environment_checks(description))
    for scenario in scenarios:
        checks += [indicator.probe.check for indicator in scenario.indicators if indicator.probe]
        checks += [one.check for one in scenario.prerequisites if isinstance(one, CheckPrerequisite)]
        checks += [request.check for workload in scenario.workloads for request in workload.requests.values()]
        checks += [workload.load.destination for workload in scenario.workloads if workload.load]
    return [check for check in checks if isinstance(check, HttpCheck | TcpCheck)]


def _environment_checks(description: EnvironmentDescription) -> Iterator[Check | None]:
    """Yield the checks in an environment file: for roles, readiness, draining, named actions and metrics."""
    yield from description.roles.values()
    yield from (
        settings.check for settings in (description.ready, description.drain, *description.named_levers.values()) if settings
    )
    if description.drain is not None:
        yield description.drain.until
    if description.metrics is not None and description.metrics.url:
        yield HttpCheck(url=description.metrics.url)


def address_of(check: HttpCheck | TcpCheck, description: EnvironmentDescription) -> tuple[str, str]:
    """Return the host and port of a request, with only the environment's variables filled in."""
    address = check.url if isinstance(check, HttpCheck) else check.address
    for name, value in description.vars.items():
        address = address.replace(f"${{var.{name}}}", value)
    authority = address.split("://", 1)[-1].partition("/")[0].partition("?")[0].rpartition("@")[2]
    if ":" not in authority.rpartition("]")[2]:
        authority += ":443" if address.startswith("https:") else ":80"
    host, _, port = authority.rpartition(":")
    return host.strip("[]"), port


def host_of(check: HttpCheck | TcpCheck, description: EnvironmentDescription) -> str:
    return address_of(check, description)[0]
