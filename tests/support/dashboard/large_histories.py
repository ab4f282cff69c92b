"""Builders of histories with many scenarios, for tests of the grid's pages."""

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.dashboard.router import Site
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources
from meshkit_chaos.gate.policy.model import Policy
from meshkit_chaos.history.model import OverviewReader, PastScenario
from tests.support.gate.gate_builders import NOW, make_result

MAX_PAGE_BYTES = 300_000


def make_sources(held: OverviewReader, *, served: bool = False, rules: Policy | None = None) -> DataSources:
    return DataSources(
        reader=held, settings=DashboardSettings(project="mesh", served=served, policy=rules), clock=ManualClock(wall_ns=NOW)
    )


def make_site(held: OverviewReader, *, served: bool = False) -> Site:
    return Site(make_sources(held, served=served))


def make_subject(night: int) -> dict[str, str]:
    return {"version": f"1.{9 - night // 10}", "commit": f"c{night:06d}", "branch": "main"}


def make_nightly_result(name: str, night: int, **changes: object) -> PastScenario:
    defaults = {"scenario": name, "invocation": f"I{night:04d}", "hours": 2 + 24 * night, "subject": make_subject(night)}
    return make_result("pass", **{**defaults, **changes})  # type: ignore[arg-type]  # passed on to the result builder
