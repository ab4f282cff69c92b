"""The Readiness page: whether the newest build of each protected branch, or of each version, may be released."""

from collections.abc import Mapping
from functools import partial
from typing import Final

from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.answers import answer_branches, answer_releases
from meshkit_chaos.dashboard.dirty_environments import build_environment_warnings
from meshkit_chaos.dashboard.row_details import format_gate_command, load_row_details
from meshkit_chaos.dashboard.sources import DataSources
from meshkit_chaos.gate.decision.validity import find_expiry

MAX_ROWS: Final = 24
"""The number of rows that the page shows in each group, for all builds together."""


def render_readiness_page(sources: DataSources, page_path: str, parameters: Mapping[str, str]) -> str | None:
    """Render the page by branch or by version. The latter exists only if builds have versions."""
    del parameters
    builds, policy = sources.builds(), sources.settings.policy
    has_versions = builds.release_key != "branch" and bool(builds.by_release(builds.release_key))
    by_version = page_path == urls.BY_VERSION
    if by_version and not has_versions:
        return None
    answers = answer_releases(sources, builds.release_key) if by_version else answer_branches(sources)
    return sources.page(
        "readiness.html.j2",
        page_path=page_path,
        title="Readiness",
        answers=answers,
        max_rows=max(3, MAX_ROWS // max(2, len(answers))),
        details=partial(load_row_details, sources),
        expiry=partial(find_expiry, policy) if policy else None,
        gate_command=partial(format_gate_command, sources),
        match=policy.match if policy else "",
        other_view=(urls.READINESS, "branch") if by_version else (urls.BY_VERSION, builds.release_key),
        has_versions=has_versions,
        distrust=sources.log_warning(),
        unclean=build_environment_warnings(sources.environments(), page_path=page_path),
    )
