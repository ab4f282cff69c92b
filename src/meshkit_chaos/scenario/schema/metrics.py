"""The YAML schema of an environment's ``metrics`` key: direct scraping, a Prometheus server, or Grafana."""

from typing import Annotated, ClassVar, Literal

from pydantic import Field, model_validator
from pydantic_core import PydanticCustomError

from meshkit_chaos.scenario.environment.model import DEFAULT_PAGE_AGE, MetricsSettings
from meshkit_chaos.scenario.environment.settings import (
    ExternalMetrics,
    Flavour,
    GrafanaSettings,
    SecretRef,
    ServerAccess,
    TlsFiles,
)
from meshkit_chaos.scenario.yaml.bindings import as_list_field, field_default
from meshkit_chaos.scenario.yaml.field_types import (
    DurationOrZero,
    Line,
    PositiveDuration,
    VariableName,
    optional_key,
    required_key,
)
from meshkit_chaos.scenario.yaml.strict_model import StrictModel


def require_exactly_one(text: StrictModel, names: tuple[str, ...]) -> None:
    """Raise PydanticCustomError unless exactly one of the named YAML keys is set in the model ``text``."""
    given = [name for name in names if getattr(text, name) is not None]
    if len(given) != 1:
        message = f"expected one of {', '.join(names[:-1])} and {names[-1]}, got {' and '.join(given) or 'none of them'}"
        raise PydanticCustomError("missing_one", "{said}", {"said": message, "hint": ""})


class ReferenceText(StrictModel):
    """The source of a secret. The value is read when it is needed, and is never written to a file or a record."""

    ONE_OF: ClassVar[tuple[str, ...]] = ("env", "file")

    env: VariableName | None = optional_key(
        "The environment variable that contains the secret.", SecretRef.env, examples=["PROM_TOKEN"]
    )
    file: Line | None = optional_key(
        "The file that contains the secret, relative to this file.", SecretRef.file, examples=["/run/secrets/prom-token"]
    )

    @model_validator(mode="after")
    def _require_env_or_file(self) -> ReferenceText:
        """Reject a reference to a secret that does not name exactly one source: an environment variable or a file."""
        require_exactly_one(self, self.ONE_OF)
        return self


class BasicText(StrictModel):
    """The user name and password for HTTP basic authentication."""

    user: Line = required_key("The user name.")
    password: ReferenceText = required_key("A reference to the password.", examples=[{"env": "PROM_PASSWORD"}])


class TlsText(StrictModel):
    """TLS certificates, as PEM files. Paths are relative to this file."""

    ca: Line | None = optional_key(
        "A file of certificate authorities to trust instead of the system's.", TlsFiles.ca, examples=["ca.pem"]
    )
    certificate: Line | None = optional_key("A client certificate to present. Requires `key`.", TlsFiles.certificate)
    key_file: Line | None = optional_key("The private key of the client certificate.", TlsFiles.key, alias="key")
    insecure: bool | None = optional_key(
        "Skip certificate verification. Use this only in test environments.", TlsFiles.insecure
    )


class _ServerText(StrictModel):
    """The YAML keys that the settings of a Prometheus server and of a Grafana server share."""

    url: Line = required_key(
        "The URL of the server, without a user name or password. May contain `${var.NAME}`.",
        examples=["https://prom.example:9090"],
    )
    every: PositiveDuration = required_key("The interval at which the server scrapes the members.", examples=["1s"])
    lag: DurationOrZero | None = optional_key(
        "The longest time that a sample may take to become visible in queries. The default is the value of `every`.",
        examples=["2s"],
    )
    member_label: Line | None = optional_key("The label that identifies a member.", ExternalMetrics.member_label)
    member_value: Line | None = optional_key(
        "The value of `member_label` for each member. May contain templates.",
        ExternalMetrics.member_value,
        examples=["${member.host}:${member.port.client}"],
    )
    select: Line | None = optional_key(
        "Label matchers that are added to every query, to select the series of your system. On a shared server, you need "
        "this for metrics that do not carry a member's label.",
        ExternalMetrics.select,
        examples=['job="mesh"'],
    )
    flavour: Flavour | None = optional_key("The type of the server, or of the server behind Grafana.", ExternalMetrics.flavour)
    tenant: Line | None = optional_key("The Mimir tenant, sent as the `X-Scope-OrgID` header.", ExternalMetrics.tenant)
    headers: Annotated[dict[Line, ReferenceText], Field(max_length=20)] | None = optional_key(
        "Additional request headers. Each value is a reference to a secret."
    )
    tls: TlsText | None = optional_key("Certificates.")
    timeout: PositiveDuration | None = optional_key("The timeout of one request.", ServerAccess.timeout)


class PrometheusText(_ServerText):
    """A Prometheus server, or a compatible one, that scrapes the members."""

    basic: BasicText | None = optional_key("The user name and password for basic authentication.")
    bearer: ReferenceText | None = optional_key("A reference to a bearer token.")


class DatasourceText(StrictModel):
    """A Grafana data source, selected by ``uid`` or by ``name``."""

    ONE_OF: ClassVar[tuple[str, ...]] = ("uid", "name")

    uid: Line | None = optional_key("The uid of the data source.")
    name: Line | None = optional_key("The name of the data source.")

    @model_validator(mode="after")
    def _require_uid_or_name(self) -> DatasourceText:
        """Reject a Grafana data source that does not set exactly one of ``uid`` and ``name``."""
        require_exactly_one(self, self.ONE_OF)
        return self


class GrafanaText(_ServerText):
    """A Grafana server with a Prometheus data source that scrapes the members."""

    datasource: DatasourceText = required_key("The Grafana data source to query.", examples=[{"name": "Prometheus"}])
    token: ReferenceText = required_key("A reference to a Grafana service account token.", examples=[{"env": "GRAFANA_TOKEN"}])
    via: Literal["proxy", "query"] | None = optional_key(
        "How to query the data source. `proxy` uses the data source's own API through Grafana. `query` uses `/api/ds/query`, "
        "for installations that disable the proxy.",
        GrafanaSettings.via,
    )
    annotations: bool | None = optional_key(
        "Create a Grafana annotation for the time during which each fault was active.", GrafanaSettings.annotations
    )


class MetricsText(StrictModel):
    """The source of the members' metrics. Set exactly one of ``url``, ``prometheus`` and ``grafana``."""

    ONE_OF: ClassVar[tuple[str, ...]] = ("url", "prometheus", "grafana")

    url: Line | None = optional_key(
        "The URL at which each member exports Prometheus metrics. The tool scrapes it directly. May contain templates.",
        examples=["http://${member.host}:${member.port.client}/metrics"],
    )
    prometheus: PrometheusText | None = optional_key("Read metrics from a Prometheus server that scrapes the members.")
    grafana: GrafanaText | None = optional_key("Read metrics through a Grafana that is in front of such a server.")
    every: PositiveDuration | None = optional_key(
        "With `url`: the scrape interval. All members are scraped at the same time.",
        default=field_default(MetricsSettings.every),
    )
    timeout: PositiveDuration | None = optional_key(
        "With `url`: the scrape timeout, which cannot be longer than `every`. The default is the value of `every`."
    )
    page_age: DurationOrZero | None = optional_key(
        "With `url`: the longest time for which an exporter reuses a metrics page. Measurements allow for pages of this age. "
        "Set `0s` if your exporters have no cache, as in a simulated environment.",
        default=DEFAULT_PAGE_AGE,
    )
    job: Line | None = optional_key(
        "The `job` label of the members' series. By default the environment's name. A Prometheus adds its own `job` label, "
        "so with `prometheus` or `grafana` this key applies to scenario tests only.",
        MetricsSettings.job,
        examples=["etcd"],
    )
    names: list[Line] | None = optional_key(
        "The names of the metrics that the members export. `lint` uses them to find misspelt names.",
        as_list_field(MetricsSettings.names),
        examples=[["etcd_server_is_leader"]],
    )
    exposition: Line | None = optional_key(
        "The path, relative to this file, of a saved copy of a member's /metrics output. `lint` checks the metric names and "
        "labels of all queries "
        "against it.",
        MetricsSettings.exposition,
        examples=["metrics.txt"],
    )

    @model_validator(mode="after")
    def _require_one_source(self) -> MetricsText:
        """Reject metrics settings that do not set exactly one of ``url``, ``prometheus`` and ``grafana``."""
        require_exactly_one(self, self.ONE_OF)
        return self
