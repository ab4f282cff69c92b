"""The data behind the dashboard, with the queries that several pages share. This module only reads, and imports no page."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.base.errors import ChaosError, HistoryProblem
from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.builds import Build, Builds
from meshkit_chaos.dashboard.cache import Cache
from meshkit_chaos.dashboard.dirty_environments import (
    EnvironmentClassState,
    find_environment_states,
    find_unclean_clusters,
)
from meshkit_chaos.dashboard.downloads import Download
from meshkit_chaos.dashboard.live_runs import RunInProgress
from meshkit_chaos.dashboard.nights import NightColumn, build_night_columns
from meshkit_chaos.dashboard.rendering import render_template
from meshkit_chaos.gate.decision.voids import find_voided
from meshkit_chaos.gate.evaluation import evaluate_gate
from meshkit_chaos.gate.evidence.sources import Sources
from meshkit_chaos.gate.log.audit import LogEntry, VerifiedLog, verify_log
from meshkit_chaos.gate.log.stored import merge_stored_decisions
from meshkit_chaos.gate.model import Decision
from meshkit_chaos.gate.overrides.model import Override, Overrides
from meshkit_chaos.gate.policy.model import Policy
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.files.logs import LogArchive
from meshkit_chaos.history.in_memory import newest_of_each
from meshkit_chaos.history.model import HistoryReader, OverviewReader, PastInvocation, PastScenario, ResultQuery
from meshkit_chaos.history.timeline import AncestryCheck, branch_of, unknown_ancestry
from meshkit_chaos.history.trends.formats import format_minute
from meshkit_chaos.history.views.cells import DailyTotal
from meshkit_chaos.history.views.renames import without_renames
from meshkit_chaos.notify.model import Delivery
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.json_codec import encode
from meshkit_chaos.verdict.results import Results

GRID_COLUMNS: Final = 30
"""The number of invocations on one page of the grid."""

RECENT_INVOCATIONS: Final = 60
"""The number of newest invocations that overview pages read."""

RECENT_DELIVERIES: Final = 300
"""The number of newest deliveries that pages other than the Deliveries page read."""

DEFAULT_MAX_AGE: Final = Duration.parse("36h")
"""The maximum age of a pass, unless the policy sets one."""

_CLUSTER_EXPIRY: Final = Duration.parse("14d")
"""The time without any runs after which a cluster no longer causes warnings."""

_BRANCH_EXPIRY: Final = Duration.parse("60d")
_MIN_SEARCHED, _MAX_SEARCHED = 500, 20_000
"""Builds are looked for in the invocations of the last 60 days, within these numbers."""

EvidenceOpener = Callable[[str], AbstractContextManager[Results | None]]
"""A context manager factory that yields an invocation's results, or None if they are unavailable."""


@contextmanager
def no_evidence(invocation: str) -> Iterator[Results | None]:
    del invocation
    yield None


class DashboardSettings(Struct, frozen=True, kw_only=True):
    """The configuration of a dashboard.

    ``compare`` is a URL template with ``{last}`` and ``{first}`` for two commits. ``served`` is true if a server handles forms.
    ``files`` is true if an export includes the evidence. ``gate_options`` make ``gate check`` decide as the dashboard does.
    """

    project: str
    policy: Policy | None = None
    compare: str = ""
    served: bool = False
    files: bool = False
    gate_options: tuple[str, ...] = ()


def _decide_without_git(reader: HistoryReader, policy: Policy, subject: Subject, now: int, overrides: Overrides) -> Decision:
    return evaluate_gate(Sources(reader, policy, subject, now=now, voided=find_voided(overrides)), overrides)


@dataclass(frozen=True, slots=True, kw_only=True)
class GateFiles:
    """Access to the gate. ``decide`` makes the same decision as ``gate check``.

    ``log`` loads the bytes of the audit log, or None if there is none. ``decisions`` loads the decisions that are stored in the
    history, oldest first.
    """

    overrides: Callable[[], Overrides] = Overrides
    log: Callable[[], bytes | None] = lambda: None
    decide: Callable[[HistoryReader, Policy, Subject, int, Overrides], Decision] = _decide_without_git
    decisions: Callable[[], tuple[Decision, ...]] = tuple


@dataclass(frozen=True, slots=True, kw_only=True)
class DataSources:
    """One state of the history, the repository and the gate's answers.

    ``logs`` loads an invocation's member logs, and ``download`` a file by its path below ``evidence/``. ``daily_totals`` adds
    up the runs of some scenarios on a branch. ``in_progress`` is None if runs are not followed. ``deliveries`` returns the
    newest deliveries, up to a count.
    """

    reader: OverviewReader
    settings: DashboardSettings
    clock: Clock
    evidence: EvidenceOpener = no_evidence
    logs: Callable[[str], LogArchive | None] = lambda _invocation: None
    download: Callable[[str], Download | None] = lambda _path: None
    daily_totals: Callable[[Sequence[str], str], Sequence[DailyTotal]] = lambda _scenarios, _branch: ()
    gate_files: GateFiles = GateFiles()
    in_progress: Callable[[], tuple[RunInProgress, ...]] | None = None
    deliveries: Callable[[int], tuple[Delivery, ...]] = lambda _count: ()
    is_ancestor: AncestryCheck = unknown_ancestry
    cache: Cache = field(default_factory=Cache, init=False)

    def page(self, template: str, *, page_path: str, title: str, **values: object) -> str:
        """Render a template as an HTML page, adding the project name, the current time and the navigation."""
        generated_at = format_minute(self.clock.wall_ns())
        extra_pages = () if self.in_progress is None else ((urls.LIVE, "Live"),)
        return render_template(
            template,
            page_path=page_path,
            title=title,
            project=self.settings.project,
            generated_at=generated_at,
            extra_pages=extra_pages,
            served=self.settings.served,
            has_gate=self.settings.policy is not None,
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
            file = self.download(url.removeprefix(urls.EVIDENCE_FOLDER))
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

    def builds(self) -> Builds:
        """Return the recently tested builds."""
        return self.cache.get("builds", self._load_builds)

    def results_on(self, branch: str, query: ResultQuery) -> tuple[PastScenario, ...]:
        """Query the results of one branch, under every label that its recent invocations have."""
        builds = self.builds()
        if len(builds.on_branch(branch)) == len(builds.invocations):
            found: Iterable[PastScenario] = self.reader.results(query)
        else:
            labels = sorted({invocation.subject.get("branch", "") for invocation in builds.on_branch(branch)})
            queries = (
                structs.replace(query, subject=query.subject | {"branch": label}) if label else query for label in labels
            )
            found = (result for narrowed in queries for result in self.reader.results(narrowed))
        return newest_of_each((result for result in found if branch_of(result) == branch), query.newest)

    def overrides(self) -> Overrides:
        return self.cache.get("overrides", self.gate_files.overrides)

    def decision(self, build: Build) -> Decision | None:
        """Return the gate's decision on a build, or None without a policy, or if the build lacks what the policy matches by."""
        policy, subject = self.settings.policy, self.subject_of(build)
        if policy is None or not subject.known(policy.match):
            return None
        return self.cache.get(
            ("decision", encode(subject)),
            lambda: self.gate_files.decide(
                without_renames(self.reader), policy, subject, self.clock.wall_ns(), self.overrides()
            ),
        )

    def subject_of(self, build: Build) -> Subject:
        """Return a build as ``gate check`` would be given it."""
        if self.settings.policy is None or self.settings.policy.match == "commit":
            return Subject(pairs=build.labels)
        members = self.cache.get(("digests", build.invocations[0].invocation), lambda: self._load_digests(build))
        return Subject(pairs=build.labels, members=members)

    def overrides_for(self, build: Build) -> list[Override]:
        """Return the overrides in the file that name a build, whether or not they are valid."""
        entries = self.overrides().entries
        has_digests = any("digest" in override.subject for override in entries)
        subject = self.subject_of(build) if has_digests else Subject(pairs=build.labels)
        subject = structs.replace(subject, branches=(build.branch,))
        return [override for override in entries if subject.matches_labels(override.subject)]

    def overridden(self, invocation: PastInvocation) -> dict[str, tuple[str, ...]]:
        """Return the scenarios for which the gate now uses overrides on an invocation's build, with the overrides' ids."""
        build, now = Build(invocations=(invocation,)), self.clock.wall_ns()
        may_apply = any(override.expires > now for override in self.overrides_for(build))
        decision = self.decision(build) if may_apply else None
        return {item.scenario: item.overrides for item in (decision.items if decision else ()) if item.code == "waived"}

    def _load_builds(self) -> Builds:
        times = self.reader.invocation_times()
        recent = sum(at > times[0] - _BRANCH_EXPIRY.ns for at in times[:_MAX_SEARCHED])
        invocations = self.reader.newest(max(recent, _MIN_SEARCHED))
        return Builds(invocations, self.settings.policy, self.is_ancestor, self._is_experiment)

    def _is_experiment(self, invocation: PastInvocation) -> bool:
        cells = self.reader.cells([invocation.invocation])
        return bool(cells) and all(cell.is_experiment for cell in cells)

    def _load_digests(self, build: Build) -> dict[str, str]:
        found = self.reader.invocation(build.invocations[0].invocation)
        runs = (run for result in (found[1] if found else ()) for run in result.runs)
        return {member: digest for run in runs for member, digest in run.binaries.items()}


@lru_cache(maxsize=1)
def _verify_cached(log: bytes) -> VerifiedLog:
    """Verify the hash chain of the gate log, caching the result because one page needs it several times."""
    return verify_log(log)
