"""Connections to an external metrics server, created from its description in the environment file.

Certificates and secret files are relative to the directory of the environment file. Raises ``CannotRun`` if a secret or a
certificate is missing.
"""

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.environments.sampling.servers.grafana import create_grafana_api
from meshkit_chaos.environments.sampling.servers.interface import SourceApi
from meshkit_chaos.environments.sampling.servers.poller import ExternalSource, FetchConfig, OnEvent, OnTimedRound
from meshkit_chaos.environments.sampling.servers.prometheus import PrometheusApi
from meshkit_chaos.environments.sampling.servers.requests import (
    ServerClient,
    ServerSession,
    SourceSecrets,
    open_server_client,
)
from meshkit_chaos.environments.sampling.servers.selectors import build_selectors, parse_select_matchers, required_history_ns
from meshkit_chaos.scenario.environment.settings import ExternalMetrics
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.promql import Query


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerConnection:
    """The settings needed to connect to an external metrics server. It is opened once for each run.

    ``label_values`` maps each member to its value of the member label. ``secrets_from`` replaces the process environment as the
    source of secrets. ``optional`` names the clients and dependencies that the server need not scrape.
    """

    external: ExternalMetrics
    label_values: Mapping[str, str]
    folder: Path
    clock: Clock
    variables: Mapping[str, str] = field(default_factory=dict)
    secrets_from: Mapping[str, str] | None = None
    optional: frozenset[str] = frozenset()

    @property
    def lag(self) -> Duration:
        """The longest delay until the samples of an instant have been fetched: two scrape intervals plus the server's lag."""
        return self.external.sample_lag

    def _create_client(self) -> ServerClient:
        external = self.external
        secrets = SourceSecrets(folder=self.folder, variables=self.secrets_from)
        return open_server_client(
            external.access, secrets=secrets, folder=self.folder, variables=self.variables, tenant=external.tenant
        )

    @asynccontextmanager
    async def open_session(self) -> AsyncIterator[ServerSession]:
        """Open an authenticated session for plain HTTP requests to the server."""
        server = self._create_client()
        async with server.client:
            yield ServerSession(server, self.clock)

    @asynccontextmanager
    async def open(
        self, queries: Sequence[Query], *, on_round: OnTimedRound, on_event: OnEvent
    ) -> AsyncIterator[ExternalSource]:
        """Open a poller that fetches the series of ``queries`` from the metrics server during one run.

        ``on_round`` receives each scrape round with its samples, and ``on_event`` the events for the journal. The connections
        are closed on exit.
        """
        external, server = self.external, self._create_client()
        async with server.client:
            members = self._members_by_label_value()
            config = FetchConfig(
                server=server.url,
                external=external,
                members=members,
                selectors=build_selectors(
                    queries, label=external.member_label, members=members, select=parse_select_matchers(external.select)
                ),
                read=tuple(dict.fromkeys(selector for query in queries for selector in query.selectors)),
                optional=self.optional,
                past=max(map(required_history_ns, queries), default=0),
                metrics=tuple(dict.fromkeys(name for query in queries for name in query.metric_names)),
            )
            api = self._create_api(ServerSession(server, self.clock))
            yield ExternalSource(api, config, clock=self.clock, on_round=on_round, on_event=on_event)

    def _members_by_label_value(self) -> dict[str, str]:
        """Map each value of the member label to its member.

        Raises CannotRun if two members share a value: the server could not distinguish them, so a missing one would go
        unnoticed.
        """
        members = {value: member for member, value in self.label_values.items()}
        if len(members) < len(self.label_values):
            raise CannotRun(
                f"`member_value` {self.external.member_value!r} gives several members the same Prometheus label value, so "
                "their metrics cannot be told apart",
                hint="use a value that differs between members, such as ${member.host}:${member.port.client}",
            )
        return members

    def _create_api(self, session: ServerSession) -> SourceApi:
        """Return the Grafana or Prometheus API client that the configuration calls for."""
        if self.external.grafana is not None:
            return create_grafana_api(session, self.external)
        return PrometheusApi(session, flavour=self.external.flavour)
