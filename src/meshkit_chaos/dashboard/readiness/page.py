"""The Readiness page, which shows whether a release is ready and what blocks it, also by version or by branch."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from meshkit_chaos.dashboard.changes.blame import SCENARIO_RESULTS, Suspicion, blame
from meshkit_chaos.dashboard.readiness.release_status import (
    STATUS_MEANINGS,
    STATUS_TONES,
    STATUS_WORDS,
    WORST_FIRST,
    ScenarioStatus,
)
from meshkit_chaos.dashboard.readiness.view import Readiness, Summary, readiness, required_modules
from meshkit_chaos.dashboard.readiness.waivers import Waivers, waivers
from meshkit_chaos.dashboard.shared import paths
from meshkit_chaos.dashboard.shared.environments import unclean
from meshkit_chaos.dashboard.shared.releases import OTHER, branch_ranks, newest_with_branches, releases
from meshkit_chaos.dashboard.sources import RECENT_INVOCATIONS, SEARCHED_INVOCATIONS, Sources
from meshkit_chaos.gate.belonging import Having
from meshkit_chaos.gate.policy import Policy
from meshkit_chaos.history.model import Ask, PastInvocation, PastScenario
from meshkit_chaos.history.renaming import as_recorded
from meshkit_chaos.report.gate_words import headline

READINESS_VIEWS: Final = {paths.BY_VERSION: "version", paths.BY_BRANCH: "branch"}
"""The paths of the additional Readiness pages, each with the subject key that defines its columns."""
BLOCKING_SHOWN: Final = 12
"""The number of blocking scenarios that are shown with their suspect builds."""


def readiness_text(sources: Sources, here: str, parameters: Mapping[str, str]) -> str | None:
    """Render the Readiness page at the path ``here`` as HTML, or return None if that view does not exist.

    The main page groups releases by the default key. The views by version and by branch exist only if their key is a different
    one and appears in a subject.
    """
    del parameters
    newest = sources.reader.newest(RECENT_INVOCATIONS)
    usual = sources.release_key(newest)
    views = {paths.READINESS: usual} | {path: key for path, key in READINESS_VIEWS.items() if key != usual}
    known = {path: key for path, key in views.items() if path == paths.READINESS or any(key in one.subject for one in newest)}
    if here not in known:
        return None
    answer = sources.gate_answer()
    decision = answer.decision if answer.current else None
    ready = readiness_of(sources, here, by=known[here])
    return sources.page(
        "readiness.html.j2",
        here=here,
        title="Readiness",
        readiness=ready,
        supported=() if ready.key == "branch" else _supported(sources, here),
        by_branch=paths.relative(paths.BY_BRANCH, here=here),
        blocking_shown=BLOCKING_SHOWN,
        blames=_blames(sources, ready.blocking[:BLOCKING_SHOWN]),
        distrust=sources.log_warning(),
        unclean=unclean(sources.environments(), here=here),
        views=[(paths.relative(path, here=here), key, path == here) for path, key in known.items()],
        gate=headline(decision) if decision is not None else "",
        gate_open=decision is not None and decision.open,
        not_open=sources.settings.policy is not None and (decision is None or not decision.open),
        deciding=not answer.current,
        undecided=_undecided(sources.settings.policy, newest),
        results=bool(newest),
        gate_link=paths.relative(paths.GATE, here=here),
        grid_link=paths.relative(paths.GRID, here=here),
        tones=STATUS_TONES,
        status_words=STATUS_WORDS,
        status_meanings=STATUS_MEANINGS,
        worst_first=WORST_FIRST,
    )


def _supported(sources: Sources, here: str) -> tuple[Summary, ...]:
    """Return a readiness summary of each protected branch, or nothing unless there are several.

    More than one branch may build the same version.
    """
    rank = branch_ranks(sources.settings.policy)
    found = tuple(one for one in readiness_of(sources, here, by="branch").summaries if rank(one.release) != OTHER)
    return found if len(found) > 1 else ()


def _blames(sources: Sources, blocking: Sequence[ScenarioStatus]) -> dict[str, Suspicion]:
    """Return the suspect builds of each failing scenario, matching what the scenario's own page shows."""
    failing = {one.scenario: one.branch for one in blocking if one.status in ("regressed", "fail")}
    if not failing:
        return {}
    held: dict[str, list[PastScenario]] = {}
    for one in sources.reader.results(Ask(scenarios=tuple(failing), newest=SCENARIO_RESULTS, invalidated=True)):
        held.setdefault(one.scenario, []).append(one)
    found = {name: blame(ones, branch=failing[name], compare=sources.settings.compare) for name, ones in held.items()}
    return {name: one for name, one in found.items() if one is not None}


def _undecided(policy: Policy | None, newest: Sequence[PastInvocation]) -> str:
    """Return the reason why the gate has made no decision."""
    if policy is None:
        return "no policy was given"
    return f"the newest result does not identify its {policy.match}" if newest else "there is no result yet"


def readiness_of(sources: Sources, here: str = paths.READINESS, *, by: str = "") -> Readiness:
    """Load the status of each module in each of the newest releases.

    ``by`` is the subject key that identifies a release, or empty for the default key.
    """
    policy = sources.settings.policy
    rank = branch_ranks(policy)
    newest = newest_with_branches(sources.reader.newest(SEARCHED_INVOCATIONS), newest=RECENT_INVOCATIONS, rank=rank)
    key = by or sources.release_key(newest)
    held = releases(newest, key=key, rank=rank)
    having = Having(as_recorded(sources.reader), sources.gate_files.forms())
    return readiness(
        key,
        held,
        sources.reader.cells([one.invocation for release in held for one in release.invocations]),
        sources.reader.known(),
        now=sources.clock.wall_ns(),
        fresh=sources.max_age(),
        here=here,
        compare=sources.settings.compare,
        waivers=waivers_of(sources),
        required=required_modules(policy) if policy is not None else (),
        rank=rank,
        retired=lambda scenario, branch: having.has(scenario, branch) is False,
    )


def waivers_of(sources: Sources) -> Waivers:
    """Load the failures that overrides have waived, both the waivers still in force and the ended ones."""
    overrides = sources.gate_files.overrides()
    decision = sources.decision(overrides) if overrides.entries else None
    return waivers(sources.gate_log(), decision, overrides, now=sources.clock.wall_ns())
