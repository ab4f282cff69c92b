"""The YAML schema of an environment's ``metrics`` key: direct scraping, a Prometheus server, or Grafana."""

from __future__ import annotations

from typing import Annotated, ClassVar, Literal

from pydantic_core import PydanticCustomError

from meshkit_chaos.scenario.environment import Metrics
from meshkit_chaos.scenario.filling import listed, usual
from meshkit_chaos.scenario.grammar_marks import Field, model_validator
from meshkit_chaos.scenario.grammar_model import Strict
from meshkit_chaos.scenario.grammar_values import Line, Span, SpanOrZero, VariableName, key, needed
from meshkit_chaos.scenario.metric_sources import Access, ExternalMetrics, Flavour, GrafanaDetails, SecretRef, TlsFiles


def exactly_one(text: Strict, names: tuple[str, ...]) -> None:
    """Raise PydanticCustomError unless exactly one of the named keys is set."""
    given = [name for name in names if getattr(text, name) is not None]
    if len(given) != 1:
        said = f"expected one of {', '.join(names[:-1])} and {names[-1]}, got {' and '.join(given) or 'none of them'}"
        raise PydanticCustomError("missing_one", "{said}", {"said": said, "hint": ""})


class ReferenceText(Strict):
    """The source of a secret. The value is read when it is needed, and is never written to a file or a record."""

    ONE_OF: ClassVar[tuple[str, ...]] = ("env", "file")

    env: VariableName | None = key("The environment variable that contains the secret.", SecretRef.env, examples=["PROM_TOKEN"])
    file: Line | None = key(
        "The file that contains the secret, relative to this file.", SecretRef.file, examples=["/run/secrets/prom-token"]
    )

    @model_validator(mode="after")
    def _is_one(self) -> ReferenceText:
        exactly_one(self, self.ONE_OF)
        return self


class BasicText(Strict):
    """The user name and password for HTTP basic authentication."""

    user: Line = needed("The user name.")
    password: ReferenceText = needed("A reference to the password.", examples=[{"env": "PROM_PASSWORD"}])


class TlsText(Strict):
    """TLS certificates, as PEM files. Paths are relative to this file."""

    ca: Line | None = key(
        "A file of certificate authorities to trust instead of the system's.", TlsFiles.ca, examples=["ca.pem"]
    )
    certificate: Line | None = key("A client certificate to present. Requires `key`.", TlsFiles.certificate)
    key_file: Line | None = key("The private key of the client certificate.", TlsFiles.key, alias="key")
    insecure: bool | None = key("Skip certificate verification. Use this only in test environments.", TlsFiles.insecure)


class _ServerText(Strict):
    url: Line = needed(
        "The URL of the server, without a user name or password. May contain `${var.NAME}`.",
        examples=["https://prom.example:9090"],
    )
    every: Span = needed("The interval at which the server scrapes the members.", examples=["1s"])
    lag: SpanOrZero | None = key(
        "The longest time that a sample may take to become visible in queries. The default is the value of `every`.",
        examples=["2s"],
    )
    member_label: Line | None = key("The label that identifies a member.", ExternalMetrics.member_label)
    member_value: Line | None = key(
        "The value of `member_label` for each member. May contain templates.",
        ExternalMetrics.member_value,
        examples=["${member.host}:${member.port.client}"],
    )
    select: Line | None = key(
        "Label matchers that are added to every query, to select the series of your system. On a shared server, you need "
        "this for metrics that do not carry a member's label.",
        ExternalMetrics.select,
        examples=['job="mesh"'],
    )
    flavour: Flavour | None = key("The type of the server, or of the server behind Grafana.", ExternalMetrics.flavour)
    tenant: Line | None = key("The Mimir tenant, sent as the `X-Scope-OrgID` header.", ExternalMetrics.tenant)
    headers: Annotated[dict[Line, ReferenceText], Field(max_length=20)] | None = key(
        "Additional request headers. Each value is a reference to a secret."
    )
    tls: TlsText | None = key("Certificates.")
    timeout: Span | None = key("The timeout of one request.", Access.timeout)


class PrometheusText(_ServerText):
    """A Prometheus server, or a compatible one, that scrapes the members."""

    basic: BasicText | None = key("The user name and password for basic authentication.")
    bearer: ReferenceText | None = key("A reference to a bearer token.")


class DatasourceText(Strict):
    """A Grafana data source, selected by ``uid`` or by ``name``."""

    ONE_OF: ClassVar[tuple[str, ...]] = ("uid", "name")

    uid: Line | None = key("The uid of the data source.")
    name: Line | None = key("The name of the data source.")

    @model_validator(mode="after")
    def _is_one(self) -> DatasourceText:
        exactly_one(self, self.ONE_OF)
        return self


class GrafanaText(_ServerText):
    """A Grafana server with a Prometheus data source that scrapes the members."""

    datasource: DatasourceText = needed("The Grafana data source to query.", examples=[{"name": "Prometheus"}])
    token: ReferenceText = needed("A reference to a Grafana service account token.", examples=[{"env": "GRAFANA_TOKEN"}])
    via: Literal["proxy", "query"] | None = key(
        "How to query the data source. `proxy` uses the data source's own API through Grafana. `query` uses `/api/ds/query`, "
        "for installations that disable the proxy.",
        GrafanaDetails.via,
    )
    annotations: bool | None = key(
        "Create a Grafana annotation for the time during which each fault was active.", GrafanaDetails.annotations
    )


class MetricsText(Strict):
    """The source of the members' metrics. Set exactly one of ``url``, ``prometheus`` and ``grafana``."""

    ONE_OF: ClassVar[tuple[str, ...]] = ("url", "prometheus", "grafana")

    url: Line | None = key(
        "The URL at which each member exports Prometheus metrics. The tool scrapes it directly. May contain templates.",
        examples=["http://${member.host}:${member.port.client}/metrics"],
    )
    prometheus: PrometheusText | None = key("Read metrics from a Prometheus server that scrapes the members.")
    grafana: GrafanaText | None = key("Read metrics through a Grafana that is in front of such a server.")
    every: Span | None = key(
        "With `url`: the scrape interval. All members are scraped at the same time.", default=usual(Metrics.every)
    )
    timeout: Span | None = key(
        "With `url`: the scrape timeout, which cannot be longer than `every`. The default is the value of `every`."
    )
    job: Line | None = key(
        "The `job` label of the members' series. By default the environment's name. A Prometheus adds its own `job` label, "
        "so with `prometheus` or `grafana` this key applies to scenario tests only.",
        Metrics.job,
        examples=["etcd"],
    )
    names: list[Line] | None = key(
        "The names of the metrics that the members export. `lint` uses them to find misspelt names.",
        listed(Metrics.names),
        examples=[["etcd_server_is_leader"]],
    )
    exposition: Line | None = key(
        "The path, relative to this file, of a saved copy of a member's /metrics output. `lint` checks the metric names and "
        "labels of all queries "
        "against it.",
        Metrics.exposition,
        examples=["metrics.txt"],
    )

    @model_validator(mode="after")
    def _is_one(self) -> MetricsText:
        exactly_one(self, self.ONE_OF)
        return self
