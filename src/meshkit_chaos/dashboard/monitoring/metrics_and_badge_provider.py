"""Produces metrics and badges from the same data sources as the pages, so that they agree. It never writes."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from meshkit_chaos import __version__
from meshkit_chaos.dashboard.data_sources import GRID_COLUMNS, RECENT_DELIVERIES, DataSources
from meshkit_chaos.dashboard.monitoring.badges import render_module_badge, render_release_badge, render_scenario_badge
from meshkit_chaos.dashboard.monitoring.latest_result_per_scenario import Latest, load_latest_results
from meshkit_chaos.dashboard.monitoring.prometheus_exposition import MetricValues, render_exposition
from meshkit_chaos.dashboard.release_readiness.page import load_readiness
from meshkit_chaos.dashboard.release_readiness.readiness_table import Readiness
from meshkit_chaos.dashboard.shared.page_url_paths import decode_name, encode_name, resolve_name


class StatusFeeds:
    """The provider of Prometheus metrics and SVG badges for one history."""

    def __init__(self, sources: DataSources) -> None:
        self._sources = sources

    def latest_results(self) -> tuple[Latest, ...]:
        """Return the latest result of each scenario."""
        return load_latest_results(self._sources.reader, self._sources.reader.newest(GRID_COLUMNS), self._sources.is_ancestor)

    def metrics(self) -> str:
        """Render all metrics in the Prometheus text format."""
        invocations = self._sources.reader.newest(GRID_COLUMNS)
        policy, decision = self._sources.settings.policy, self._sources.decision()
        return render_exposition(
            MetricValues(
                version=__version__,
                newest=invocations[0].at if invocations else None,
                scenarios=load_latest_results(self._sources.reader, invocations, self._sources.is_ancestor),
                environments=self._sources.environments(),
                readiness=load_readiness(self._sources),
                nights=self._sources.nights(invocations) if policy is not None and policy.nightly is not None else None,
                gate_open=decision.open if decision is not None else None,
                deliveries=dict(Counter(one.display_state for one in self._sources.deliveries(RECENT_DELIVERIES))),
            )
        )

    def render_badge_at(self, path: str) -> str | None:
        """Render the SVG badge at a path, or return None if the path does not name a badge.

        The valid paths are ``scenario/NAME.svg``, ``module/NAME.svg``, ``release/NAME.svg`` and ``release.svg``.
        """
        folder, _, file = path.rpartition("/")
        name, dot, extension = file.rpartition(".")
        if not dot or extension != "svg" or not name:
            return None
        match folder:
            case "" if name == "release":
                ready = load_readiness(self._sources)
                return render_release_badge(ready, gate_closed=self._is_gate_closed(ready))
            case "release":
                ready = load_readiness(self._sources)
                return render_release_badge(
                    ready,
                    resolve_name(name, (release for release, _ in ready.releases)),
                    gate_closed=self._is_gate_closed(ready),
                )
            case "module":
                ready = load_readiness(self._sources)
                return render_module_badge(ready, resolve_name(name, (row.module for row in ready.rows)))
            case "scenario":
                return self._render_scenario_badge(decode_name(name))
            case _:
                return None

    def _is_gate_closed(self, ready: Readiness) -> bool:
        """Return whether the gate is closed for the newest release. With a policy, it is closed until a decision opens it."""
        snapshot = self._sources.release_decision(ready.labelled, self._sources.decision_snapshot())
        decision = snapshot.decision if snapshot.current else None
        return self._sources.settings.policy is not None and (decision is None or not decision.open)

    def _render_scenario_badge(self, name: str) -> str:
        """Render the SVG status badge for the newest result of the scenario ``name``."""
        result = next((result for result in self.latest_results() if result.scenario == name), None)
        return render_scenario_badge(result, name=name, now=self._sources.clock.wall_ns(), max_age=self._sources.max_age())

    def render_all_badges(self) -> Iterator[tuple[str, str]]:
        """Yield the path and SVG text of every badge, for a static export."""
        ready, now, max_age = load_readiness(self._sources), self._sources.clock.wall_ns(), self._sources.max_age()
        closed = self._is_gate_closed(ready)
        yield "badge/release.svg", render_release_badge(ready, gate_closed=closed)
        for release, _ in ready.releases:
            yield f"badge/release/{encode_name(release)}.svg", render_release_badge(ready, release, gate_closed=closed)
        for row in ready.rows:
            yield f"badge/module/{encode_name(row.module)}.svg", render_module_badge(ready, row.module)
        for result in self.latest_results():
            text = render_scenario_badge(result, name=result.scenario, now=now, max_age=max_age)
            yield f"badge/scenario/{encode_name(result.scenario)}.svg", text
