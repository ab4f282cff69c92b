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

from meshkit_chaos.campaign.results import Results
from meshkit_chaos.clock import Clock
from meshkit_chaos.dashboard.cache.background_gate import GateAnswer, GateDecider
from meshkit_chaos.dashboard.shared import paths
from meshkit_chaos.dashboard.shared.environments import EnvironmentClassState, environments, unclean_clusters
from meshkit_chaos.dashboard.shared.nights import NightColumn, night_columns
from meshkit_chaos.dashboard.shared.releases import branch_ranks, leading_invocation, release_key
from meshkit_chaos.dashboard.shared.rendering import page
from meshkit_chaos.dashboard.shared.runs_in_progress import RunInProgress
from meshkit_chaos.dashboard.shared.wording import minute
from meshkit_chaos.deliver.action import Delivery
from meshkit_chaos.errors import HistoryProblem
from meshkit_chaos.gate.answer import answer
from meshkit_chaos.gate.decision import Decision
from meshkit_chaos.gate.log import Chain, LogEntry, verify
from meshkit_chaos.gate.overrides import Overrides
from meshkit_chaos.gate.policy import Policy
from meshkit_chaos.gate.standing import Forms
from meshkit_chaos.gate.stored_decisions import with_stored
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.logs import Logs
from meshkit_chaos.history.model import HistoryReader, OverviewReader, PastInvocation
from meshkit_chaos.history.renaming import as_recorded
from meshkit_chaos.slo import Duration

_CLUSTER_GONE: Final = Duration.parse("14d")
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

OpenEvidence = Callable[[str], AbstractContextManager[Results | None]]
"""A context manager factory that yields an invocation's results, or None if they are unavailable."""

ReadLogs = Callable[[str], Logs | None]
"""A function that loads an invocation's member logs, or None if there are none.

Altered logs raise HistoryProblem.
"""


@contextmanager
def no_evidence(invocation: str) -> Iterator[Results | None]:
    """Yield None instead of an invocation's evidence. This is the default for pages that use only the index."""
    del invocation
    yield None


def no_logs(invocation: str) -> Logs | None:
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


@dataclass(frozen=True, slots=True, kw_only=True)
class GateFiles:
    """Callbacks that load the gate's inputs and records, called again for each page.

    ``overrides`` loads the overrides, and ``log`` loads the bytes of the gate log, or None if there is no log. ``decide`` makes
    the same decision as ``gate check``. ``forms`` reports which scenarios a branch has. ``decisions`` loads the decisions
    stored in the history, oldest first.
    """

    overrides: Callable[[], Overrides] = Overrides
    log: Callable[[], bytes | None] = lambda: None
    decide: Callable[[HistoryReader, Policy, Subject, int, Overrides], Decision] = answer
    forms: Callable[[], Forms] = lambda: Forms(lambda _: None)
    decisions: Callable[[], tuple[Decision, ...]] = tuple


@dataclass(frozen=True, slots=True, kw_only=True)
class Sources:
    """The data sources from which dashboard pages are built, with the queries that several pages share.

    ``in_progress`` returns the runs in progress, or is None if they are not followed. ``deliveries`` returns the newest
    deliveries, up to a count. ``gate`` provides the gate's decision.
    """

    reader: OverviewReader
    settings: DashboardSettings
    clock: Clock
    evidence: OpenEvidence = no_evidence
    logs: ReadLogs = no_logs
    gate_files: GateFiles = GateFiles()
    in_progress: Callable[[], tuple[RunInProgress, ...]] | None = None
    deliveries: Callable[[int], tuple[Delivery, ...]] = no_deliveries
    gate: GateDecider = field(default_factory=GateDecider)

    def page(self, template: str, *, here: str, title: str, **values: object) -> str:
        """Render a template as an HTML page, adding the project name, the current time and the navigation."""
        made = minute(self.clock.wall_ns())
        more = () if self.in_progress is None else ((paths.LIVE, "Live"),)
        return page(template, here=here, title=title, project=self.settings.project, made=made, more=more, **values)

    @contextmanager
    def opened(self, invocation: str, *, wanted: bool = True) -> Iterator[tuple[Results | None, str]]:
        """Open an invocation's evidence, and yield its results, or None with the reason why they are unavailable.

        If ``wanted`` is false, the evidence is not opened.
        """
        if not wanted:
            yield None, "this export includes charts only for its newest runs"
            return
        with ExitStack() as stack:
            try:
                results, missing = stack.enter_context(self.evidence(invocation)), ""
            except HistoryProblem as problem:
                results, missing = None, problem.message
            yield results, missing

    def member_logs(self, invocation: str) -> tuple[Logs | None, str]:
        """Return the logs of an invocation's members, or None with the reason why they cannot be shown."""
        try:
            return self.logs(invocation), ""
        except HistoryProblem as problem:
            return None, problem.message

    def max_age(self) -> Duration:
        """Return the maximum age at which a pass still counts: the longest in the policy, or else the default."""
        requirements = self.settings.policy.requirements if self.settings.policy is not None else ()
        return max((one.fresh for one in requirements), key=lambda one: one.ns, default=DEFAULT_MAX_AGE)

    def nights(self, held: Sequence[PastInvocation], *, until: int | None = None) -> tuple[NightColumn, ...]:
        """Group invocations (newest first) into nightly columns, with gaps for missed runs up to ``until`` or now."""
        policy = self.settings.policy
        now = self.clock.wall_ns() if until is None else until
        return night_columns(held, nightly=policy.nightly if policy else None, now=now)

    def release_key(self, held: Sequence[PastInvocation]) -> str:
        """Return the subject key that identifies releases, preferring the key that the policy sets."""
        policy = self.settings.policy
        return release_key(held, wanted=policy.regression.baseline.releases_by if policy and policy.regression else "")

    def environments(self) -> tuple[EnvironmentClassState, ...]:
        """Return the state in which runs left each environment class."""
        recorded = as_recorded(self.reader)
        newest = recorded.newest(GRID_COLUMNS)
        clusters = unclean_clusters(recorded.invocations(since=newest[0].at - _CLUSTER_GONE.ns)) if newest else {}
        cells = recorded.cells(list(dict.fromkeys((*(one.invocation for one in newest), *clusters))))
        return environments(cells, recorded.known(), clusters)

    def log_entries(self) -> tuple[LogEntry, ...]:
        """Return the entries of the gate log merged with the decisions in the history. An altered log is ignored."""
        chain = self.gate_log()
        return with_stored(chain.entries if chain is not None and not chain.problems else (), self.gate_files.decisions())

    def log_warning(self) -> str:
        """Return a warning if the gate log was tampered with, and otherwise an empty string."""
        chain = self.gate_log()
        changed = chain is not None and chain.problems
        return "The gate log was altered, so its entries are ignored. See the Gate page for details." if changed else ""

    def gate_log(self) -> Chain | None:
        """Load and verify the gate log, or return None if there is none."""
        log = self.gate_files.log()
        return _verified(log) if log is not None else None

    def decision(self, overrides: Overrides | None = None) -> Decision | None:
        """Return the gate's decision on the newest build of the protected branch, or None if none is up to date."""
        answer = self.gate_answer(overrides)
        return answer.decision if answer.current else None

    def gate_answer(self, overrides: Overrides | None = None) -> GateAnswer:
        """Return the gate's latest decision, which may be the previous one while a new decision is being computed."""
        accepted = overrides or self.gate_files.overrides()
        return self.gate.answer(accepted, lambda: self._decide(accepted))

    def _decide(self, overrides: Overrides) -> Decision | None:
        """Compute the gate's decision on the newest build of the most important branch.

        Return None if there is no policy, no invocation, or no way to identify the build.
        """
        now = self.clock.wall_ns()
        policy, recorded = self.settings.policy, as_recorded(self.reader)
        newest = recorded.newest(SEARCHED_INVOCATIONS)
        if policy is None or not newest:
            return None
        about = leading_invocation(newest, branch_ranks(policy))
        found = recorded.invocation(about.invocation)
        runs = [run for one in (found[1] if found else ()) for run in one.runs]
        members = {member: digest for run in runs for member, digest in run.binaries.items()}
        subject = Subject(pairs=about.subject, members=members if policy.match == "digest" else {})
        if not subject.known(policy.match):
            return None
        return self.gate_files.decide(self.gate.yielding(recorded), policy, subject, now, overrides)


@lru_cache(maxsize=1)
def _verified(log: bytes) -> Chain:
    """Verify the hash chain of the gate log, caching the result because one page needs it several times."""
    return verify(log)
