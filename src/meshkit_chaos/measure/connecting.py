"""Connections to an external metrics server, created from its description in the environment file.

Certificates and secret files are relative to the directory of the environment file. Raises ``CannotRun`` if a secret or a
certificate is missing.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

from meshkit_chaos.clock import Clock
from meshkit_chaos.errors import CannotRun
from meshkit_chaos.measure.access import Door, SourceSecrets, open_door
from meshkit_chaos.measure.exchange import Exchange
from meshkit_chaos.measure.external import ExternalQuery, ExternalSource, Note, OnTimedRound
from meshkit_chaos.measure.grafana_api import grafana_api
from meshkit_chaos.measure.prometheus_api import PrometheusApi
from meshkit_chaos.measure.selecting import past_of, selecting, selectors_of
from meshkit_chaos.measure.source import SourceApi
from meshkit_chaos.promql import Query
from meshkit_chaos.scenario.metric_sources import ExternalMetrics
from meshkit_chaos.slo import Duration


@dataclass(frozen=True, slots=True, kw_only=True)
class Connection:
    """The settings needed to connect to an external metrics server. It is opened once for each run.

    ``label_values`` maps each member to its value of the member label. ``secrets_from`` replaces the process environment as the
    source of secrets. ``optional`` names the clients and dependencies that the server need not scrape.
    """

    external: ExternalMetrics
    values: Mapping[str, str]
    folder: Path
    clock: Clock
    variables: Mapping[str, str] = field(default_factory=dict)
    secrets_from: Mapping[str, str] | None = None
    optional: frozenset[str] = frozenset()

    @property
    def lag(self) -> Duration:
        """The longest time until the round that covers an instant has been read: two scrape intervals plus the lag."""
        return self.external.sample_lag

    def _door(self) -> Door:
        external = self.external
        secrets = SourceSecrets(folder=self.folder, variables=self.secrets_from)
        return open_door(external.access, secrets=secrets, folder=self.folder, variables=self.variables, tenant=external.tenant)

    @asynccontextmanager
    async def exchange(self) -> AsyncIterator[Exchange]:
        """Open an authenticated session for plain HTTP requests to the server."""
        door = self._door()
        async with door.client:
            yield Exchange(door, self.clock)

    @asynccontextmanager
    async def open(self, queries: Sequence[Query], *, on_round: OnTimedRound, note: Note) -> AsyncIterator[ExternalSource]:
        """Open a source of rounds for one run. Its connections are closed on exit."""
        external, door = self.external, self._door()
        async with door.client:
            members = self._members()
            asked = ExternalQuery(
                server=door.url,
                external=external,
                members=members,
                selectors=selectors_of(
                    queries, label=external.member_label, members=members, select=selecting(external.select)
                ),
                read=tuple(dict.fromkeys(selector for query in queries for selector in query.selectors)),
                optional=self.optional,
                past=max(map(past_of, queries), default=0),
                metrics=tuple(dict.fromkeys(name for query in queries for name in query.metric_names)),
            )
            api = self._api(Exchange(door, self.clock))
            yield ExternalSource(api, asked, clock=self.clock, on_round=on_round, note=note)

    def _members(self) -> dict[str, str]:
        """Map each value of the member label to its member.

        Raises CannotRun if two members share a value: the server could not distinguish them, so a missing one would go
        unnoticed.
        """
        members = {value: member for member, value in self.values.items()}
        if len(members) < len(self.values):
            raise CannotRun(
                f"`member_value` {self.external.member_value!r} gives several members the same Prometheus label value, so "
                "their metrics cannot be told apart",
                hint="use a value that differs between members, such as ${member.host}:${member.port.client}",
            )
        return members

    def _api(self, exchange: Exchange) -> SourceApi:
        """Return the Grafana or Prometheus API client that the configuration calls for."""
        if self.external.grafana is not None:
            return grafana_api(exchange, self.external)
        return PrometheusApi(exchange, flavour=self.external.flavour)
