"""Building and linting of the ``metrics`` settings of an environment file.

Lint rejects credentials in a URL (they would be recorded), a tenant for a server without tenants, and a client certificate
without its key.
"""

from __future__ import annotations

import re
from typing import Final

from meshkit_chaos.scenario.checks import lint_template, lint_url
from meshkit_chaos.scenario.environment import EnvironmentDescription, Metrics
from meshkit_chaos.scenario.filling import filled, usual
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.grammar_metrics import GrafanaText, MetricsText, PrometheusText, TlsText
from meshkit_chaos.scenario.lint_matchers import lint_variables
from meshkit_chaos.scenario.metric_sources import (
    Access,
    BasicAuth,
    ExternalMetrics,
    GrafanaDetails,
    SecretRef,
    TlsFiles,
)
from meshkit_chaos.scenario.queries import Unreadable, query_facts
from meshkit_chaos.scenario.templates import TemplateValues

_LABEL: Final = re.compile(r"[a-zA-Z_][a-zA-Z0-9_]*")
_UNSAFE: Final = re.compile(r"^[/~\\]|(^|[/\\])\.\.([/\\]|$)|^[A-Za-z]:")
_USERINFO: Final = re.compile(r"^[a-z]+://[^/]*@")


def built_metrics(text: MetricsText | None) -> Metrics | None:
    """Build the metrics settings with all defaults applied, or return None if the file has none."""
    if text is None:
        return None
    server = text.prometheus or text.grafana
    if server is not None:
        external = _external(server)
        return filled(Metrics, text, url="", every=external.every, timeout=external.access.timeout, external=external)
    every = text.every or usual(Metrics.every)
    return filled(Metrics, text, url=text.url or "", every=every, timeout=text.timeout or every)


def _external(text: PrometheusText | GrafanaText) -> ExternalMetrics:
    """Build the settings for reading metrics from a Prometheus or Grafana server."""
    basic = text.basic if isinstance(text, PrometheusText) else None
    bearer = text.bearer if isinstance(text, PrometheusText) else text.token
    access = filled(
        Access,
        text,
        url=text.url.rstrip("/"),
        headers={name: filled(SecretRef, found) for name, found in (text.headers or {}).items()},
        basic=BasicAuth(user=basic.user, password=filled(SecretRef, basic.password)) if basic else None,
        bearer=filled(SecretRef, bearer) if bearer else None,
        tls=built_tls(text.tls),
    )
    lag = text.every if text.lag is None else text.lag
    grafana = _grafana(text) if isinstance(text, GrafanaText) else None
    return filled(ExternalMetrics, text, access=access, every=text.every, lag=lag, grafana=grafana)


def _grafana(text: GrafanaText) -> GrafanaDetails:
    return filled(GrafanaDetails, text, uid=text.datasource.uid or "", name=text.datasource.name or "")


def built_tls(text: TlsText | None) -> TlsFiles | None:
    """Build the TLS settings. The files are not read until a connection is made."""
    return filled(TlsFiles, text) if text else None


def lint_metrics(text: MetricsText | None, description: EnvironmentDescription, *, at: At, known: TemplateValues) -> None:
    """Report problems in the ``metrics`` settings. ``at`` is the location of that mapping."""
    metrics = description.metrics
    if text is None or metrics is None:
        return
    if _UNSAFE.search(metrics.exposition):
        message = f"{metrics.exposition!r} may be outside the environment file's directory"
        at.below("exposition").say("MC121", message, hint="use a relative path inside that directory, such as metrics.txt")
    if metrics.external is not None:
        _lint_server(text, metrics.external, at=at, known=known)
        _lint_own_keys(text, at)
        return
    lint_url(metrics.url, at=at.below("url"))
    lint_template(metrics.url, at=at.below("url"), known=known)
    if metrics.timeout > metrics.every:
        message = f"the scrape timeout of {metrics.timeout} is longer than the scrape interval of {metrics.every}"
        at.below("timeout").say("MC127", message, hint=f"write at most {metrics.every}")


def _lint_select(text: str, *, at: At) -> None:
    """Report a ``select`` value that is not a plain list of PromQL label matchers."""
    facts = query_facts(text if text.strip().startswith("{") else f"{{{text}}}") if text else None
    if isinstance(facts, Unreadable):
        at.say("MC103", facts.reason, hint='write only label matchers, such as job="mesh"')
    elif facts is not None and (facts.query.plain_selector is None or facts.metrics or facts.query.selectors[0].offset_ns):
        at.say("MC103", f"{text!r} is not a valid label selector", hint='write only label matchers, such as job="mesh"')
    elif facts is not None:
        lint_variables(facts.query, at=at)


def lint_tls(files: TlsFiles | None, *, at: At) -> None:
    """Report a client certificate without its key, or a key without its certificate."""
    if files is not None and bool(files.certificate) != bool(files.key):
        at.say("MC130", "a client certificate and its key must be set together", hint="set both")


def _lint_own_keys(text: MetricsText, at: At) -> None:
    """Report ``every`` and ``timeout`` beside an external server, because they apply only to direct scraping."""
    inside = "prometheus" if text.prometheus is not None else "grafana"
    for name in ("every", "timeout"):
        if getattr(text, name) is not None:
            hint = f"move it under `{inside}`"
            at.below(name).say(
                "MC130",
                f"`metrics.{name}` applies only to direct scraping with `metrics.url`, but this file uses `{inside}`",
                hint=hint,
                of_key=True,
            )


def _lint_server(text: MetricsText, external: ExternalMetrics, *, at: At, known: TemplateValues) -> None:
    """Report invalid or conflicting settings of a Prometheus or Grafana server."""
    at = at.below("prometheus" if text.prometheus is not None else "grafana")
    url = external.access.url
    lint_url(url, at=at.below("url"))
    lint_template(
        url,
        at=at.below("url"),
        known=TemplateValues(ports=frozenset(), vars=known.vars, joined=frozenset(), member=()),
    )
    if _USERINFO.match(url):
        at.below("url").say(
            "MC129", "the URL contains a user name or password, which would be recorded in the results", hint="use `basic:`"
        )
    lint_template(external.member_value, at=at.below("member_value"), known=known)
    if "${member." not in external.member_value:
        message = f"the label value {external.member_value!r} is the same for all members, so it cannot identify a member"
        at.below("member_value").say("MC130", message, hint="write ${member.name}, or ${member.host}:${member.port.…}")
    if not _LABEL.fullmatch(external.member_label):
        at.below("member_label").say(
            "MC130", f"{external.member_label!r} is not a valid label name", hint="use only letters, digits and '_'"
        )
    _lint_select(external.select, at=at.below("select"))
    if external.tenant and external.flavour != "mimir":
        at.below("tenant").say(
            "MC130",
            f"`tenant` is not supported with flavour: {external.flavour}",
            hint="write flavour: mimir, or remove `tenant`",
            of_key=True,
        )
    lint_tls(external.access.tls, at=at.below("tls"))
    if external.access.basic is not None and external.access.bearer is not None:
        at.below("bearer").say(
            "MC130", "`basic` and `bearer` both set the Authorization header", hint="use only one of them", of_key=True
        )
