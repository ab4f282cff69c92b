"""Lint of PromQL label matchers that can never match: unfilled Grafana variables and unknown ``job`` values.

Both are warnings, because such queries are valid PromQL.
"""

from __future__ import annotations

from meshkit_chaos.promql import Matcher, Query
from meshkit_chaos.promql.grafana_variables import find_variables
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.scenario.lint.unknown_metrics_and_labels import ExportedSeries
from meshkit_chaos.scenario.prometheus_target_labels import scrape_config_of
from meshkit_chaos.yaml_loading.problem_collector import Location


def lint_matchers(
    query: Query, environment: EnvironmentDescription | None, exported: ExportedSeries | None, *, at: Location
) -> None:
    """Warn about unfilled Grafana variables, and ``job`` matchers that match no target of the environment.

    ``exported`` is a member's metrics page, which may have ``job`` labels of its own.
    """
    lint_grafana_variables(query, at=at)
    if environment is None or environment.metrics is None or not (jobs := set(scrape_config_of(environment).jobs.values())):
        return
    matchers = [
        (selector.metric, candidate)
        for selector in query.selectors
        for candidate in selector.matchers
        if candidate.name == "job"
    ]
    unmatched: dict[Matcher, None] = {}
    for metric, matcher in matchers:
        own = {labels["job"] for labels in exported.series.get(metric, ()) if "job" in labels} if exported else set()
        if not any(map(matcher.matches, jobs | own)) and not find_variables(matcher.value):
            unmatched[matcher] = None
    for matcher in unmatched:
        known = ", ".join(f'"{job}"' for job in sorted(jobs))
        hint = f"write `job: {matcher.value if matcher.op == '=' else '…'}` under `metrics` in {environment.path}"
        at.report("MC131", f"{matcher} matches no target of {environment.name} (job is {known})", hint=hint, severity="warning")


def lint_grafana_variables(query: Query, *, at: Location) -> None:
    """Warn about unfilled Grafana variables in label values. Elsewhere, they are syntax errors for the parser."""
    matchers = dict.fromkeys(matcher for selector in query.selectors for matcher in selector.matchers)
    for matcher in matchers:
        for variable in find_variables(matcher.value):
            message = f"{variable} in {matcher} is an unfilled Grafana variable, and is matched literally"
            at.report("MC103", message, hint="replace it with its value, or remove the matcher", severity="warning")
