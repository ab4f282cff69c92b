"""Produces metrics and badges from the same answers as the pages."""

from collections import Counter
from collections.abc import Iterator

from meshkit_chaos import __version__
from meshkit_chaos.dashboard.answers import RETIRED_AFTER, Answer, Row, answer_default_branch, answer_releases
from meshkit_chaos.dashboard.builds import label_of
from meshkit_chaos.dashboard.latest import Latest, load_latest_results
from meshkit_chaos.dashboard.monitoring.badges import render_release_badge, render_row_badge, render_scenario_badge
from meshkit_chaos.dashboard.monitoring.metrics import MetricValues, render_exposition
from meshkit_chaos.dashboard.sources import GRID_COLUMNS, RECENT_DELIVERIES, DataSources
from meshkit_chaos.dashboard.urls import decode_name, encode_name, resolve_name
from meshkit_chaos.scenario.owners import same_name


def _is_retired(result: Latest, answer: Answer | None) -> bool:
    """Otherwise a deleted scenario's last failure would alert for ever."""
    if answer is None or result.at is None or result.at >= answer.build.at - RETIRED_AFTER.ns:
        return False
    return answer.row_of(result.scenario) is None


class StatusFeeds:
    """The Prometheus metrics and SVG badges of one history. They cover the default branch."""

    def __init__(self, sources: DataSources) -> None:
        self._sources = sources

    def latest_results(self) -> tuple[Latest, ...]:
        sources, answer = self._sources, answer_default_branch(self._sources)
        return sources.cache.get(
            "latest", lambda: load_latest_results(sources, answer.as_required) if answer else load_latest_results(sources)
        )

    def metrics(self) -> str:
        """Render all metrics in the Prometheus text format."""
        sources, answer = self._sources, answer_default_branch(self._sources)
        invocations, policy = sources.reader.newest(GRID_COLUMNS), sources.settings.policy
        return render_exposition(
            MetricValues(
                version=__version__,
                newest=invocations[0].at if invocations else None,
                scenarios=tuple(result for result in self.latest_results() if not _is_retired(result, answer)),
                environments=sources.environments(),
                answer=answer,
                release=self._release_of(answer),
                nights=sources.nights(invocations) if policy is not None and policy.nightly is not None else None,
                deliveries=dict(Counter(delivery.display_state for delivery in sources.deliveries(RECENT_DELIVERIES))),
            )
        )

    def render_badge_at(self, path: str) -> str | None:
        """Render ``scenario/NAME.svg``, ``module/NAME.svg``, ``release/NAME.svg`` or ``release.svg``, or return None."""
        folder, _, file = path.rpartition("/")
        name, dot, extension = file.rpartition(".")
        if not dot or extension != "svg" or not name:
            return None
        match folder:
            case "" if name == "release":
                answer = answer_default_branch(self._sources)
                return render_release_badge(self._release_of(answer) or "release", answer)
            case "release":
                release = resolve_name(name, self._releases())
                return render_release_badge(release, self._releases().get(release))
            case "module":
                module, rows = resolve_name(name, self._modules()), self._modules()
                return render_row_badge(module, next((rows[key] for key in rows if same_name(key, module)), None))
            case "scenario":
                latest = {result.scenario: result for result in self.latest_results()}
                scenario = decode_name(name) if decode_name(name) in latest else resolve_name(name, latest)
                return self._render_scenario_badge(scenario, latest.get(scenario))
            case _:
                return None

    def render_all_badges(self) -> Iterator[tuple[str, str]]:
        """Yield the path and SVG text of every badge, for a static export."""
        yield "badge/release.svg", self.render_badge_at("release.svg") or ""
        for name, answer in self._releases().items():
            yield f"badge/release/{encode_name(name)}.svg", render_release_badge(name, answer)
        for name, row in self._modules().items():
            yield f"badge/module/{encode_name(name)}.svg", render_row_badge(name, row)
        for result in self.latest_results():
            yield f"badge/scenario/{encode_name(result.scenario)}.svg", self._render_scenario_badge(result.scenario, result)

    def _render_scenario_badge(self, name: str, result: Latest | None) -> str:
        answer = answer_default_branch(self._sources)
        if answer and (row := answer.row_of(name)) and row.is_required and row.status != "pass":
            return render_row_badge(name, row)
        return render_scenario_badge(result, name=name, now=self._sources.clock.wall_ns(), max_age=self._sources.max_age())

    def _release_of(self, answer: Answer | None) -> str:
        if answer is None:
            return ""
        return label_of(answer.build.invocations[0], self._sources.builds().release_key) or answer.name

    def _releases(self) -> dict[str, Answer]:
        return {answer.name: answer for answer in answer_releases(self._sources, self._sources.builds().release_key)}

    def _modules(self) -> dict[str, Row]:
        answer = answer_default_branch(self._sources)
        return answer.modules() if answer else {}
