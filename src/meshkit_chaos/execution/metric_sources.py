"""From an environment that is there to the metric server that scrapes it, and to Grafana where faults are to be marked."""

from __future__ import annotations

from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Protocol, cast, runtime_checkable

from msgspec import structs

from meshkit_chaos.clock import Clock
from meshkit_chaos.environments.kinds.driver import StandingEnvironment
from meshkit_chaos.environments.protocol import Environment
from meshkit_chaos.environments.templates import render
from meshkit_chaos.errors import CannotRun
from meshkit_chaos.measure.annotations import Annotator
from meshkit_chaos.measure.connecting import Connection
from meshkit_chaos.measure.exchange import Exchange
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.kinds.table import is_virtual
from meshkit_chaos.scenario.templates import references


@runtime_checkable
class HostsMetricServer(Protocol):
    """An environment in which the metric server may have a name that means nothing to this machine."""

    def metric_server_url(self) -> str:
        """Where it is reached from here; empty until the members are known."""
        ...


def connection_for(description: EnvironmentDescription, environment: Environment, clock: Clock) -> Connection | None:
    """How the server is asked that scrapes the members; None where we scrape them ourselves."""
    external = description.metrics.external if description.metrics is not None else None
    if external is None:
        return None
    if is_virtual(description):
        raise CannotRun(
            f"an environment of kind {description.kind} cannot get its metrics from a Prometheus server",
            hint="in the environment file, set `metrics.url` instead of `metrics.prometheus` or `metrics.grafana`",
        )
    specs, needed = cast(StandingEnvironment, environment).state.members, set(references(external.member_value))
    # A client or a dependency may lack the port that tells members apart: the server has no name for it then.
    members = {spec.name: spec.values for spec in specs if spec.of_mesh or needed <= spec.values.keys()}
    if isinstance(environment, HostsMetricServer) and (url := environment.metric_server_url()):
        external = structs.replace(external, access=structs.replace(external.access, url=url))
    first = next(iter(members.values()), {})
    return Connection(
        external=external,
        values={name: render(external.member_value, values) for name, values in members.items()},
        optional=frozenset(spec.name for spec in specs if not spec.of_mesh and not spec.metrics),
        folder=Path(description.path).parent,
        clock=clock,
        variables={name.removeprefix("var."): text for name, text in first.items() if name.startswith("var.")},
    )


def annotator_for(description: EnvironmentDescription, environment: Environment, clock: Clock) -> Annotator | None:
    """Who writes fault windows into Grafana, where that was asked for."""
    external = description.metrics.external if description.metrics is not None else None
    if external is None or external.grafana is None or not external.grafana.annotations:
        return None

    def connect() -> AbstractAsyncContextManager[Exchange]:
        connection = connection_for(description, environment, clock)  # its variables are known once there are members
        assert connection is not None
        return connection.exchange()

    return Annotator(connect)
