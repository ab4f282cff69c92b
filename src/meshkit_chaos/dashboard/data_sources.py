"""The data behind the dashboard: the history, policy, gate files, deliveries, evidence and runs in progress.

Queries that several pages need are implemented here, so that all pages agree. This module only reads, and imports no page.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Final

from msgspec import Struct

from meshkit_chaos.campaign.result_loader import Results
from meshkit_chaos.clock import Clock
from meshkit_chaos.dashboard.cache.background_gate_evaluation import DecisionSnapshot, GateDecider
from meshkit_chaos.dashboard.shared import page_url_paths
from meshkit_chaos.dashboard.shared.dirty_environment_warnings import (
    EnvironmentClassState,
    find_environment_states,
    find_unclean_clusters,
)
from meshkit_chaos.dashboard.shared.evidence_file_downloads import Download
from meshkit_chaos.dashboard.shared.night_columns import NightColumn, build_night_columns
from meshkit_chaos.dashboard.shared.runs_in_progress import RunInProgress
from meshkit_chaos.dashboard.shared.template_renderer import render_template
from meshkit_chaos.errors import ChaosError, HistoryProblem
from meshkit_chaos.gate.audit_log import LogEntry, VerifiedLog, verify_log
from meshkit_chaos.gate.candidate_build_matching import Subject
from meshkit_chaos.gate.decision_data_model import Decision
from meshkit_chaos.gate.evaluation_entry_point import evaluate_gate
from meshkit_chaos.gate.override_data_model import Overrides
from meshkit_chaos.gate.policy_data_model import Policy
from meshkit_chaos.gate.sources import Sources
from meshkit_chaos.gate.stored_decisions import merge_stored_decisions
from meshkit_chaos.history.data_model import HistoryReader, OverviewReader, PastInvocation
from meshkit_chaos.history.member_log_archives import LogArchive
from meshkit_chaos.history.overview_table_cells import DailyTotal
from meshkit_chaos.history.scenario_renames import without_renames
from meshkit_chaos.history.timeline import AncestryCheck, in_commit_order, unknown_ancestry
from meshkit_chaos.notify.delivery_types import Delivery
from meshkit_chaos.slo import Duration
from meshkit_chaos.trends.display_formats import format_minute
from meshkit_chaos.trends.release_grouping import (
    find_leading_invocation,
    find_release_key,
    make_branch_ranker,
    select_recent_invocations,
)

_CLUSTER_EXPIRY: Final = Duration.parse("14d")
"""The time without any runs after which a cluster no longer causes warnings."""
GRID_COLUMNS: Final = 30
"""The number of invocations on one page of the grid."""
RECENT_INVOCATIONS: Final = 60
"""The number of newest invocations that overview pages read."""
SEARCHED_INVOCATIONS: Final = 500
"""The number of newest invocations that are searched for invocations on protected branches."""
RECENT_DELIVERIES: Final = 300
"""The number of newest deliveries that pages other than the Deliveries page read."""
DEFAULT_MAX_AGE: Final = Duration.parse("36h")
"""The maximum age of a pass, unless the policy sets one."""

EvidenceOpener = Callable[[str], AbstractContextManager[Results | None]]
"""A context manager factory that yields an invocation's results, or None if they are unavailable."""

LogsLoader = Callable[[str], LogArchive | None]
"""A function that loads an invocation's member logs, or None if there are none.

Altered logs raise HistoryProblem.
"""


@contextmanager
def no_evidence(invocation: str) -> Iterator[Results | None]:
    """Yield None instead of an invocation's stored journals and samples. This is the default when none are available."""
    del invocation
    yield None


def no_logs(invocation: str) -> LogArchive | None:
    """Return None instead of an invocation's member logs. This is the default when no logs are available."""
    del invocation
    return None


class DashboardSettings(Struct, frozen=True, kw_only=True):
    """The configuration of a dashboard.

    ``project`` is the name of the system under test. ``policy`` provides the schedule and the release requirements. ``compare``
    is a URL template with ``{last}`` and ``{first}`` for two commits, such as a Git host's comparison page. ``served`` is true
    if a server handles forms. ``files`` is true if an export includes the evidence next to its pages.
    """

    project: str
    policy: Policy | None = None
    compare: str = ""
    served: bool = False
    files: bool = False


def no_deliveries(count: int) -> tuple[Delivery, ...]:
    """Return no deliveries. This is the default when there is no notification outbox."""
    del count
    return ()


def _decide_without_git(reader: HistoryReader, policy: Policy, subject: Subject, now: int, overrides: Overrides) -> Decision:
    return evaluate_gate(Sources(reader, policy, subject, now=now), overrides)


@dataclass(frozen=True, slots=True, kw_only=True)
class GateFiles:
    """Callbacks that load the release gate's inputs and records, called again for each dashboard page.

    ``overrides`` loads the overrides, and ``log`` loads the bytes of the gate's audit log, or None if there is no log.
    ``decide`` makes the same decision as ``gate check``. ``is_retired`` makes a check of whether a branch no longer has a
    scenario. ``decisions`` loads the decisions stored in the history, oldest first.
    """

    overrides: Callable[[], Overrides] = Overrides
    log: Callable[[], bytes | None] = lambda: None
    decide: Callable[[HistoryReader, Policy, Subject, int, Overrides], Decision] = _decide_without_git
    is_retired: Callable[[HistoryReader], Callable[[str, str], bool]] = lambda _reader: lambda _scenario, _branch: False
    decisions: Callable[[], tuple[Decision, ...]] = tuple


@dataclass(frozen=True, slots=True, kw_only=True)
class DataSources:
    """The data sources from which dashboard pages are built, with the queries that several pages share.

    ``in_progress`` returns the runs in progress, or is None if they are not followed. ``deliveries`` returns the newest
    deliveries, up to a count. ``gate`` provides the gate's decision on the newest build, and ``release_gate`` the one on the
    newest release if that is another build. ``is_ancestor`` provides the order of commits. ``download`` loads a
    file by its path below ``evidence/``, and ``daily_totals`` adds up the runs of some scenarios on a branch.
    """

    reader: OverviewReader
    settings: DashboardSettings
    clock: Clock
    evidence: EvidenceOpener = no_evidence
    logs: LogsLoader = no_logs
    download: Callable[[str], Download | None] = lambda _path: None
    daily_totals: Callable[[Sequence[str], str], Sequence[DailyTotal]] = lambda _scenarios, _branch: ()
    gate_files: GateFiles = GateFiles()
    in_progress: Callable[[], tuple[RunInProgress, ...]] | None = None
    deliveries: Callable[[int], tuple[Delivery, ...]] = no_deliveries
    gate: GateDecider = field(default_factory=GateDecider)
    release_gate: GateDecider = field(default_factory=GateDecider)
    is_ancestor: AncestryCheck = unknown_ancestry

    def page(self, template: str, *, page_path: str, title: str, **values: object) -> str:
        """Render a template as an HTML page, adding the project name, the current time and the navigation."""
        generated_at = format_minute(self.clock.wall_ns())
        extra_pages = () if self.in_progress is None else ((page_url_paths.LIVE, "Live"),)
        return render_template(
            template,
            page_path=page_path,
            title=title,
            project=self.settings.project,
            generated_at=generated_at,
            extra_pages=extra_pages,
            exported=not self.settings.served,
            **values,
        )

    @contextmanager
    def opened(self, invocation: str) -> Iterator[tuple[Results | None, str]]:
        """Unpack an invocation's evidence archive, and yield its results, or None with the reason why they are unavailable."""
        with ExitStack() as stack:
            try:
                results, missing = stack.enter_context(self.evidence(invocation)), ""
            except ChaosError as problem:
                results, missing = None, problem.message
            yield results, missing

    def load_intact_file(self, url: str) -> bytes | None:
        """Return the download at a URL that is relative to the site's root, or None if it is missing or damaged."""
        try:
            file = self.download(url.removeprefix(page_url_paths.EVIDENCE_FOLDER))
        except HistoryProblem:
            return None
        return file.data if file is not None else None

    def load_member_logs(self, invocation: str) -> tuple[LogArchive | None, str]:
        """Return the logs of an invocation's members, or None with the reason why they cannot be shown."""
        try:
            return self.logs(invocation), ""
        except HistoryProblem as problem:
            return None, problem.message

    def max_age(self) -> Duration:
        """Return the maximum age at which a pass still counts: the longest in the policy, or else the default."""
        requirements = self.settings.policy.requirements if self.settings.policy is not None else ()
        return max((one.fresh for one in requirements), key=lambda one: one.ns, default=DEFAULT_MAX_AGE)

    def nights(self, invocations: Sequence[PastInvocation], *, until: int | None = None) -> tuple[NightColumn, ...]:
        """Group invocations (newest first) into one table column per nightly run.

        Scheduled runs that did not take place, up to ``until`` or now, get empty columns.
        """
        policy = self.settings.policy
        now = self.clock.wall_ns() if until is None else until
        return build_night_columns(invocations, nightly=policy.nightly if policy else None, now=now)

    def release_key(self, invocations: Sequence[PastInvocation]) -> str:
        """Return the name of the build label that identifies releases, such as ``version``, preferring the policy's choice."""
        policy = self.settings.policy
        return find_release_key(
            invocations, preferred=policy.regression.baseline.releases_by if policy and policy.regression else ""
        )

    def environments(self) -> tuple[EnvironmentClassState, ...]:
        """Return, for each class of test environment, whether the latest runs left it clean, dirty or in an unknown state."""
        recorded = without_renames(self.reader)
        newest = recorded.newest(GRID_COLUMNS)
        clusters = find_unclean_clusters(recorded.invocations(since=newest[0].at - _CLUSTER_EXPIRY.ns)) if newest else {}
        cells = recorded.cells(list(dict.fromkeys((*(one.invocation for one in newest), *clusters))))
        return find_environment_states(cells, recorded.known(), clusters)

    def log_entries(self) -> tuple[LogEntry, ...]:
        """Return the entries of the gate log merged with the decisions in the history. An altered log is ignored."""
        chain = self.gate_log()
        return merge_stored_decisions(
            chain.entries if chain is not None and not chain.problems else (), self.gate_files.decisions()
        )

    def log_warning(self) -> str:
        """Return a warning if the gate log was tampered with, and otherwise an empty string."""
        chain = self.gate_log()
        changed = chain is not None and chain.problems
        return "The gate log was altered, so its entries are ignored. See the Gate page for details." if changed else ""

    def gate_log(self) -> VerifiedLog | None:
        """Load and verify the gate log, or return None if there is none."""
        log = self.gate_files.log()
        return _verify_cached(log) if log is not None else None

    def decision(self, overrides: Overrides | None = None) -> Decision | None:
        """Return the gate's decision on the newest build of the protected branch, or None if none is up to date."""
        snapshot = self.decision_snapshot(overrides)
        return snapshot.decision if snapshot.current else None

    def decision_snapshot(self, overrides: Overrides | None = None) -> DecisionSnapshot:
        """Return the gate's latest decision, which may be the previous one while a new decision is being computed."""
        effective = overrides or self.gate_files.overrides()
        return self.gate.answer(effective, lambda: self._compute_decision(effective))

    def release_decision(self, invocations: Sequence[PastInvocation], of_newest: DecisionSnapshot) -> DecisionSnapshot:
        """Return the gate's decision on the build of a release, given its invocations and the decision on the newest build.

        They are different builds if only some commits have a version, for example.
        """
        if not invocations or not of_newest.current or self.settings.policy is None:
            return of_newest
        leading = find_leading_invocation(self._without_experiments(invocations), make_branch_ranker(self.settings.policy))
        if of_newest.decision is not None and leading.subject.items() <= of_newest.decision.subject.items():
            return of_newest
        overrides, gate = self.gate_files.overrides(), self.release_gate
        return gate.answer((overrides, leading.invocation), lambda: self._decide(leading, overrides, gate))

    def _without_experiments(self, invocations: Sequence[PastInvocation]) -> Sequence[PastInvocation]:
        """Remove the invocations that have only results of uncommitted work, unless there are no others."""
        cells = without_renames(self.reader).cells([one.invocation for one in invocations])
        experiments = {one.invocation for one in cells} - {one.invocation for one in cells if not one.is_experiment}
        return [one for one in invocations if one.invocation not in experiments] or invocations

    def _compute_decision(self, overrides: Overrides) -> Decision | None:
        """Compute the gate's decision on the newest build of the most important branch, or None if there is no build."""
        newest = without_renames(self.reader).newest(SEARCHED_INVOCATIONS)
        if self.settings.policy is None or not newest:
            return None
        rank = make_branch_ranker(self.settings.policy)
        recent = self._without_experiments(select_recent_invocations(newest, newest=RECENT_INVOCATIONS, rank=rank))
        return self._decide(find_leading_invocation(in_commit_order(recent, self.is_ancestor), rank), overrides, self.gate)

    def _decide(self, leading: PastInvocation, overrides: Overrides, gate: GateDecider) -> Decision | None:
        """Compute the gate's decision on an invocation's build, or None if there is no policy or the build is unidentified."""
        now, policy, recorded = self.clock.wall_ns(), self.settings.policy, without_renames(self.reader)
        if policy is None:
            return None
        found = recorded.invocation(leading.invocation)
        runs = [run for one in (found[1] if found else ()) for run in one.runs]
        members = {member: digest for run in runs for member, digest in run.binaries.items()}
        subject = Subject(pairs=leading.subject, members=members if policy.match == "digest" else {})
        if not subject.known(policy.match):
            return None
        return self.gate_files.decide(gate.wrap_reader(recorded), policy, subject, now, overrides)


@lru_cache(maxsize=1)
def _verify_cached(log: bytes) -> VerifiedLog:
    """Verify the hash chain of the gate log, caching the result because one page needs it several times."""
    return verify_log(log)
