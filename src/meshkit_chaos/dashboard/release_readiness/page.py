"""The Readiness page, which shows whether a release is ready and what blocks it, also by version or by branch."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from meshkit_chaos.dashboard.data_sources import RECENT_INVOCATIONS, SEARCHED_INVOCATIONS, DataSources
from meshkit_chaos.dashboard.release_readiness.overridden_failures import Waivers, find_waivers
from meshkit_chaos.dashboard.release_readiness.per_scenario_status import (
    STATUS_LABELS,
    STATUS_MEANINGS,
    STATUS_TONES,
    WORST_FIRST,
    ScenarioStatus,
)
from meshkit_chaos.dashboard.release_readiness.readiness_table import (
    Readiness,
    ReleaseSummary,
    build_readiness,
    required_modules,
)
from meshkit_chaos.dashboard.shared import page_url_paths
from meshkit_chaos.dashboard.shared.dirty_environment_warnings import build_environment_warnings
from meshkit_chaos.gate.decision_data_model import Decision
from meshkit_chaos.gate.policy_data_model import Policy
from meshkit_chaos.history.data_model import PastInvocation, PastScenario, ResultQuery
from meshkit_chaos.history.scenario_renames import without_renames
from meshkit_chaos.history.timeline import committed_results, in_commit_order
from meshkit_chaos.report.gate_wording import format_headline
from meshkit_chaos.trends.display_formats import short_build_name
from meshkit_chaos.trends.release_grouping import (
    OTHER,
    group_releases,
    make_branch_ranker,
    select_recent_invocations,
    with_runs_of_its_commit,
)
from meshkit_chaos.trends.suspect_builds import SCENARIO_RESULTS, FailureExplanation, explain_failure

READINESS_VIEWS: Final = {page_url_paths.BY_VERSION: "version", page_url_paths.BY_BRANCH: "branch"}
"""The paths of the additional Readiness pages, each with the subject key that defines its columns."""
MAX_BLOCKING_SHOWN: Final = 12
"""The number of blocking scenarios that are shown with their suspect builds."""


def render_readiness_page(sources: DataSources, page_path: str, parameters: Mapping[str, str]) -> str | None:
    """Render the release Readiness page at ``page_path`` as HTML, or return None if that view does not exist.

    The main page groups builds into releases by the default label. The views by version and by branch exist only if that is a
    different label, and some build has it.
    """
    del parameters
    newest = sources.reader.newest(RECENT_INVOCATIONS)
    default_key = sources.release_key(newest)
    views = {page_url_paths.READINESS: default_key} | {path: key for path, key in READINESS_VIEWS.items() if key != default_key}
    available = {
        path: key
        for path, key in views.items()
        if path == page_url_paths.READINESS or any(key in one.subject for one in newest)
    }
    if page_path not in available:
        return None
    ready = load_readiness(sources, page_path, by=available[page_path])
    of_newest = sources.decision_snapshot()
    snapshot = sources.release_decision(ready.labelled, of_newest)
    decision = snapshot.decision if snapshot.current else None
    return sources.page(
        "readiness.html.j2",
        page_path=page_path,
        title="Readiness",
        readiness=ready,
        supported=() if ready.key == "branch" else _summarize_protected_branches(sources, page_path),
        by_branch=page_url_paths.relative(page_url_paths.BY_BRANCH, page_path=page_path),
        blocking_shown=MAX_BLOCKING_SHOWN,
        blames=_explain_blocking_failures(sources, ready.blocking[:MAX_BLOCKING_SHOWN]),
        distrust=sources.log_warning(),
        unclean=build_environment_warnings(sources.environments(), page_path=page_path),
        views=[(page_url_paths.relative(path, page_path=page_path), key, path == page_path) for path, key in available.items()],
        gate=format_headline(decision) if decision is not None else "",
        gate_build=short_build_name(decision.subject) if decision is not None else "",
        newest_gate=_describe_newest_build(of_newest.decision, decision),
        gate_open=decision is not None and decision.open,
        not_open=sources.settings.policy is not None and (decision is None or not decision.open),
        deciding=not snapshot.current,
        undecided=_explain_missing_decision(sources.settings.policy, newest),
        results=bool(newest),
        gate_link=page_url_paths.relative(page_url_paths.GATE, page_path=page_path),
        grid_link=page_url_paths.relative(page_url_paths.GRID, page_path=page_path),
        tones=STATUS_TONES,
        status_words=STATUS_LABELS,
        status_meanings=STATUS_MEANINGS,
        worst_first=WORST_FIRST,
    )


def _describe_newest_build(of_newest: Decision | None, of_release: Decision | None) -> str:
    """Return a sentence on the gate's decision for the newest build, or "" if that is the release's build."""
    if of_newest is None or of_release is None or short_build_name(of_newest.subject) == short_build_name(of_release.subject):
        return ""
    state = "open" if of_newest.open else "closed"
    return f"For the newest build, {short_build_name(of_newest.subject)}, the gate is {state}."


def _summarize_protected_branches(sources: DataSources, page_path: str) -> tuple[ReleaseSummary, ...]:
    """Return a readiness summary of each protected branch, or nothing unless there are several.

    More than one branch may build the same version.
    """
    rank = make_branch_ranker(sources.settings.policy)
    found = tuple(one for one in load_readiness(sources, page_path, by="branch").summaries if rank(one.release) != OTHER)
    return found if len(found) > 1 else ()


def _explain_blocking_failures(sources: DataSources, blocking: Sequence[ScenarioStatus]) -> dict[str, FailureExplanation]:
    """Return, for each failing scenario that blocks the release, the builds that may have introduced the failure.

    The result matches what the scenario's own page shows.
    """
    failing = {one.scenario: one.branch for one in blocking if one.status in ("regressed", "fail")}
    if not failing:
        return {}
    by_scenario: dict[str, list[PastScenario]] = {}
    for one in sources.reader.results(ResultQuery(scenarios=tuple(failing), newest=SCENARIO_RESULTS, invalidated=True)):
        by_scenario.setdefault(one.scenario, []).append(one)
    found = {
        name: explain_failure(
            committed_results(results, sources.is_ancestor),
            branch=failing[name],
            compare=sources.settings.compare,
            is_ancestor=sources.is_ancestor,
        )
        for name, results in by_scenario.items()
    }
    return {name: one for name, one in found.items() if one is not None}


def _explain_missing_decision(policy: Policy | None, newest: Sequence[PastInvocation]) -> str:
    """Return the reason why the gate has made no decision."""
    if policy is None:
        return "no policy was given"
    return f"the newest result does not identify its {policy.match}" if newest else "there is no result yet"


def load_readiness(sources: DataSources, page_path: str = page_url_paths.READINESS, *, by: str = "") -> Readiness:
    """Load the readiness status of each module in each of the newest releases.

    ``by`` is the build label that identifies a release, such as ``version``, or empty for the default label.
    """
    policy = sources.settings.policy
    rank = make_branch_ranker(policy)
    searched = sources.reader.newest(SEARCHED_INVOCATIONS)
    newest = select_recent_invocations(searched, newest=RECENT_INVOCATIONS, rank=rank)
    key = by or sources.release_key(newest)
    labelled = group_releases(in_commit_order(newest, sources.is_ancestor), key=key, rank=rank)
    selected = [with_runs_of_its_commit(one, searched, key=key, rank=rank) for one in labelled]
    return build_readiness(
        key,
        selected,
        sources.reader.cells(list(dict.fromkeys(one.invocation for release in selected for one in release.invocations))),
        sources.reader.known(),
        now=sources.clock.wall_ns(),
        max_age=sources.max_age(),
        page_path=page_path,
        compare=sources.settings.compare,
        waivers=load_waivers(sources),
        required=required_modules(policy) if policy is not None else (),
        rank=rank,
        retired=sources.gate_files.is_retired(without_renames(sources.reader)),
        is_ancestor=sources.is_ancestor,
    )


def load_waivers(sources: DataSources) -> Waivers:
    """Load the failures that overrides have waived, both the waivers still in force and the ended ones."""
    overrides = sources.gate_files.overrides()
    decision = sources.decision(overrides) if overrides.entries else None
    return find_waivers(sources.gate_log(), decision, overrides, now=sources.clock.wall_ns())
