"""The target labels of an environment's members, as a Prometheus scrape configuration would define them."""

from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.slo.promql.target_labels import ScrapeConfig


def job_of(environment: EnvironmentDescription) -> str:
    """Return the Prometheus ``job`` label of an environment's members when they are scraped directly.

    Scenario tests always use this label.
    """
    return (environment.metrics.job if environment.metrics is not None else "") or environment.name


def scrape_config_of(environment: EnvironmentDescription) -> ScrapeConfig:
    """Return the scrape labels of an environment, without addresses, which are known only during a run.

    Members share one job, and each client and dependency has its own.
    """
    metrics = environment.metrics
    if metrics is not None and metrics.external is not None:
        return ScrapeConfig(member_label=metrics.external.member_label)
    job = job_of(environment)
    others = [service.name for service in environment.clients] + [service.name for service in environment.dependencies]
    return ScrapeConfig(jobs={member.name: job for member in environment.members} | {name: name for name in others})
