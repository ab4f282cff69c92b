"""Produces metrics and badges from the same data sources as the pages, so that they agree. It never writes."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from meshkit_chaos import __version__
from meshkit_chaos.dashboard.monitoring.badges import module_badge, release_badge, scenario_badge
from meshkit_chaos.dashboard.monitoring.latest_results import Latest, latest
from meshkit_chaos.dashboard.monitoring.metrics import MetricValues, exposition
from meshkit_chaos.dashboard.readiness.page import readiness_of
from meshkit_chaos.dashboard.shared.paths import original, plain, unquoted
from meshkit_chaos.dashboard.sources import GRID_COLUMNS, RECENT_DELIVERIES, Sources


class Feeds:
    """The provider of Prometheus metrics and SVG badges for one history."""

    def __init__(self, sources: Sources) -> None:
        self._sources = sources

    def standings(self) -> tuple[Latest, ...]:
        """Return the latest result of each scenario."""
        return latest(self._sources.reader, self._sources.reader.newest(GRID_COLUMNS))

    def metrics(self) -> str:
        """Render all metrics in the Prometheus text format."""
        held = self._sources.reader.newest(GRID_COLUMNS)
        policy, decision = self._sources.settings.policy, self._sources.decision()
        return exposition(
            MetricValues(
                version=__version__,
                newest=held[0].at if held else None,
                scenarios=latest(self._sources.reader, held),
                environments=self._sources.environments(),
                readiness=readiness_of(self._sources),
                nights=self._sources.nights(held) if policy is not None and policy.nightly is not None else None,
                gate_open=decision.open if decision is not None else None,
                deliveries=dict(Counter(one.became for one in self._sources.deliveries(RECENT_DELIVERIES))),
            )
        )

    def badge(self, path: str) -> str | None:
        """Render the SVG badge at a path, or return None if the path does not name a badge.

        The valid paths are ``scenario/NAME.svg``, ``module/NAME.svg``, ``release/NAME.svg`` and ``release.svg``.
        """
        folder, _, file = path.rpartition("/")
        name, dot, kind = file.rpartition(".")
        if not dot or kind != "svg" or not name:
            return None
        match folder:
            case "":
                return release_badge(readiness_of(self._sources), closed=self._closed()) if name == "release" else None
            case "release":
                ready = readiness_of(self._sources)
                return release_badge(ready, original(name, (release for release, _ in ready.releases)), closed=self._closed())
            case "module":
                ready = readiness_of(self._sources)
                return module_badge(ready, original(name, (row.module for row in ready.rows)))
            case "scenario":
                return self._scenario_badge(unquoted(name))
            case _:
                return None

    def _closed(self) -> bool:
        """Return whether the gate is closed. If there is a policy, the gate is closed until a decision opens it."""
        decision = self._sources.decision()
        return self._sources.settings.policy is not None and (decision is None or not decision.open)

    def _scenario_badge(self, name: str) -> str:
        one = next((one for one in self.standings() if one.scenario == name), None)
        return scenario_badge(one, name=name, now=self._sources.clock.wall_ns(), fresh=self._sources.max_age())

    def badges(self) -> Iterator[tuple[str, str]]:
        """Yield the path and SVG text of every badge, for a static export."""
        ready, now, fresh = readiness_of(self._sources), self._sources.clock.wall_ns(), self._sources.max_age()
        closed = self._closed()
        yield "badge/release.svg", release_badge(ready, closed=closed)
        for release, _ in ready.releases:
            yield f"badge/release/{plain(release)}.svg", release_badge(ready, release, closed=closed)
        for row in ready.rows:
            yield f"badge/module/{plain(row.module)}.svg", module_badge(ready, row.module)
        for one in self.standings():
            text = scenario_badge(one, name=one.scenario, now=now, fresh=fresh)
            yield f"badge/scenario/{plain(one.scenario)}.svg", text
