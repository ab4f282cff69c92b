"""Connect an environment to the external Prometheus server that scrapes it, and to Grafana for fault annotations."""

from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Protocol, cast, runtime_checkable

from msgspec import structs

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.environments.kinds.driver import StandingEnvironment
from meshkit_chaos.environments.protocol import Environment
from meshkit_chaos.environments.sampling.servers.annotations import Annotator
from meshkit_chaos.environments.sampling.servers.connection import ServerConnection
from meshkit_chaos.environments.sampling.servers.requests import ServerSession
from meshkit_chaos.environments.templates import render
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.registry import is_virtual
from meshkit_chaos.scenario.templates import template_references


@runtime_checkable
class HostsMetricServer(Protocol):
    """An environment that hosts its own metrics server, whose configured host name may not resolve on this machine."""

    def metric_server_url(self) -> str:
        """Return the URL at which this machine reaches the metrics server. It is empty until the members are known."""
        ...


def build_metrics_connection(
    description: EnvironmentDescription, environment: Environment, clock: Clock
) -> ServerConnection | None:
    """Return the connection to the external server that scrapes the members, or None if this tool scrapes them itself.

    Raises CannotRun if a simulated environment is configured with an external server.
    """
    external = description.metrics.external if description.metrics is not None else None
    if external is None:
        return None
    if is_virtual(description):
        raise CannotRun(
            f"an environment of kind {description.kind} cannot get its metrics from a Prometheus server",
            hint="in the environment file, set `metrics.url` instead of `metrics.prometheus` or `metrics.grafana`",
        )
    specs, needed = cast(StandingEnvironment, environment).state.members, set(template_references(external.member_value))
    # A client or dependency may lack the port that identifies members. The server then has no label value for it.
    members = {spec.name: spec.values for spec in specs if spec.is_mesh_member or needed <= spec.values.keys()}
    if isinstance(environment, HostsMetricServer) and (url := environment.metric_server_url()):
        external = structs.replace(external, access=structs.replace(external.access, url=url))
    first = next(iter(members.values()), {})
    return ServerConnection(
        external=external,
        label_values={name: render(external.member_value, values) for name, values in members.items()},
        optional=frozenset(spec.name for spec in specs if not spec.is_mesh_member and not spec.metrics),
        folder=Path(description.path).parent,
        clock=clock,
        variables={name.removeprefix("var."): text for name, text in first.items() if name.startswith("var.")},
    )


def build_grafana_annotator(description: EnvironmentDescription, environment: Environment, clock: Clock) -> Annotator | None:
    """Return the annotator that marks fault windows in Grafana, or None if annotations are not enabled."""
    external = description.metrics.external if description.metrics is not None else None
    if external is None or external.grafana is None or not external.grafana.annotations:
        return None

    def connect() -> AbstractAsyncContextManager[ServerSession]:
        connection = build_metrics_connection(
            description, environment, clock
        )  # its variables are only known once members exist
        assert connection is not None
        return connection.open_session()

    return Annotator(connect)
