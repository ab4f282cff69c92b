"""Building and linting of the ``metrics`` settings of an environment file.

Lint rejects credentials in a URL (they would be recorded), a tenant for a server without tenants, and a client certificate
without its key.
"""

import re
from typing import Final

from msgspec import UNSET

from meshkit_chaos.scenario.environment.model import EnvironmentDescription, MetricsSettings
from meshkit_chaos.scenario.environment.settings import (
    BasicAuth,
    ExternalMetrics,
    GrafanaSettings,
    SecretRef,
    ServerAccess,
    TlsFiles,
)
from meshkit_chaos.scenario.lint.checks import lint_template, lint_url
from meshkit_chaos.scenario.lint.queries import InvalidQuery, analyse_query, lint_grafana_variables
from meshkit_chaos.scenario.schema.metrics import GrafanaText, MetricsText, PrometheusText, TlsText
from meshkit_chaos.scenario.templates import TemplateNames
from meshkit_chaos.scenario.yaml.bindings import build_value, field_default
from meshkit_chaos.scenario.yaml.problems import Location

_LABEL_NAME: Final = re.compile(r"[a-zA-Z_][a-zA-Z0-9_]*")
_UNSAFE_PATH: Final = re.compile(r"^[/~\\]|(^|[/\\])\.\.([/\\]|$)|^[A-Za-z]:")
_URL_WITH_CREDENTIALS: Final = re.compile(r"^[a-z]+://[^/]*@")


def build_metrics_settings(text: MetricsText | None) -> MetricsSettings | None:
    """Build the metrics settings with all defaults applied, or return None if the file has none."""
    if text is None:
        return None
    server = text.prometheus or text.grafana
    if server is not None:
        external = _build_external_metrics(server)
        return build_value(
            MetricsSettings, text, url="", every=external.every, timeout=external.access.timeout, external=external
        )
    every = text.every or field_default(MetricsSettings.every)
    page_age = UNSET if text.page_age is None else text.page_age
    return build_value(MetricsSettings, text, url=text.url or "", every=every, timeout=text.timeout or every, page_age=page_age)


def _build_external_metrics(text: PrometheusText | GrafanaText) -> ExternalMetrics:
    """Build the settings for reading metrics from a Prometheus or Grafana server."""
    basic = text.basic if isinstance(text, PrometheusText) else None
    bearer = text.bearer if isinstance(text, PrometheusText) else text.token
    access = build_value(
        ServerAccess,
        text,
        url=text.url.rstrip("/"),
        headers={name: build_value(SecretRef, found) for name, found in (text.headers or {}).items()},
        basic=BasicAuth(user=basic.user, password=build_value(SecretRef, basic.password)) if basic else None,
        bearer=build_value(SecretRef, bearer) if bearer else None,
        tls=build_tls_files(text.tls),
    )
    lag = text.every if text.lag is None else text.lag
    grafana = _build_grafana_settings(text) if isinstance(text, GrafanaText) else None
    return build_value(ExternalMetrics, text, access=access, every=text.every, lag=lag, grafana=grafana)


def _build_grafana_settings(text: GrafanaText) -> GrafanaSettings:
    """Build the settings that select a Grafana data source, from the ``grafana`` mapping of an environment file."""
    return build_value(GrafanaSettings, text, uid=text.datasource.uid or "", name=text.datasource.name or "")


def build_tls_files(text: TlsText | None) -> TlsFiles | None:
    """Build the TLS settings. The files are not read until a connection is made."""
    return build_value(TlsFiles, text) if text else None


def lint_metrics(text: MetricsText | None, description: EnvironmentDescription, *, at: Location, known: TemplateNames) -> None:
    """Report problems in the ``metrics`` settings. ``at`` is the location of that mapping."""
    metrics = description.metrics
    if text is None or metrics is None:
        return
    if _UNSAFE_PATH.search(metrics.exposition):
        message = f"{metrics.exposition!r} may be outside the environment file's directory"
        at.child("exposition").report("MC121", message, hint="use a relative path inside that directory, such as metrics.txt")
    if metrics.external is not None:
        _lint_external_server(text, metrics.external, at=at, known=known)
        _lint_scrape_only_keys(text, at)
        return
    lint_url(metrics.url, at=at.child("url"))
    lint_template(metrics.url, at=at.child("url"), known=known)
    if metrics.timeout > metrics.every:
        message = f"the scrape timeout of {metrics.timeout} is longer than the scrape interval of {metrics.every}"
        at.child("timeout").report("MC127", message, hint=f"write at most {metrics.every}")


def _lint_label_selector(text: str, *, at: Location) -> None:
    """Report a metrics server's ``select`` setting, given as ``text``, unless it is a plain list of PromQL label matchers."""
    facts = analyse_query(text if text.strip().startswith("{") else f"{{{text}}}") if text else None
    if isinstance(facts, InvalidQuery):
        at.report("MC103", facts.reason, hint='write only label matchers, such as job="mesh"')
    elif facts is not None and (facts.query.plain_selector is None or facts.metrics or facts.query.selectors[0].offset_ns):
        at.report("MC103", f"{text!r} is not a valid label selector", hint='write only label matchers, such as job="mesh"')
    elif facts is not None:
        lint_grafana_variables(facts.query, at=at)


def lint_tls(files: TlsFiles | None, *, at: Location) -> None:
    """Report a client certificate without its key, or a key without its certificate."""
    if files is not None and bool(files.certificate) != bool(files.key):
        at.report("MC130", "a client certificate and its key must be set together", hint="set both")


def _lint_scrape_only_keys(text: MetricsText, at: Location) -> None:
    """Report ``every``, ``timeout`` and ``page_age`` under ``metrics`` in a file that reads metrics from Prometheus or Grafana.

    They apply only when the members are scraped directly.
    """
    server_key = "prometheus" if text.prometheus is not None else "grafana"
    for name in ("every", "timeout", "page_age"):
        if getattr(text, name) is not None:
            hint = "remove it" if name == "page_age" else f"move it under `{server_key}`"
            at.child(name).report(
                "MC130",
                f"`metrics.{name}` applies only to direct scraping with `metrics.url`, but this file uses `{server_key}`",
                hint=hint,
                of_key=True,
            )


def _lint_external_server(text: MetricsText, external: ExternalMetrics, *, at: Location, known: TemplateNames) -> None:
    """Report invalid or conflicting settings of a Prometheus or Grafana server."""
    at = at.child("prometheus" if text.prometheus is not None else "grafana")
    url = external.access.url
    lint_url(url, at=at.child("url"))
    lint_template(
        url,
        at=at.child("url"),
        known=TemplateNames(ports=frozenset(), vars=known.vars, secret_vars=known.secret_vars, joined=frozenset(), member=()),
    )
    if _URL_WITH_CREDENTIALS.match(url):
        at.child("url").report(
            "MC129", "the URL contains a user name or password, which would be recorded in the results", hint="use `basic:`"
        )
    lint_template(external.member_value, at=at.child("member_value"), known=known)
    if "${member." not in external.member_value:
        message = f"the label value {external.member_value!r} is the same for all members, so it cannot identify a member"
        at.child("member_value").report("MC130", message, hint="write ${member.name}, or ${member.host}:${member.port.…}")
    if not _LABEL_NAME.fullmatch(external.member_label):
        at.child("member_label").report(
            "MC130", f"{external.member_label!r} is not a valid label name", hint="use only letters, digits and '_'"
        )
    _lint_label_selector(external.select, at=at.child("select"))
    if external.tenant and external.flavour != "mimir":
        at.child("tenant").report(
            "MC130",
            f"`tenant` is not supported with flavour: {external.flavour}",
            hint="write flavour: mimir, or remove `tenant`",
            of_key=True,
        )
    lint_tls(external.access.tls, at=at.child("tls"))
    if external.access.basic is not None and external.access.bearer is not None:
        at.child("bearer").report(
            "MC130", "`basic` and `bearer` both set the Authorization header", hint="use only one of them", of_key=True
        )
