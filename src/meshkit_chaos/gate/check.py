"""Checks a release: reads the policy, the overrides, git and the history, decides, and records the decision."""

import hashlib
import os
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.base.ci_run_url import ci_run_url
from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import CannotRun, ChaosError, HistoryProblem, UsageError
from meshkit_chaos.base.git import cached_git_queries, git_output
from meshkit_chaos.base.logs import logger
from meshkit_chaos.base.redaction.credentials import without_password
from meshkit_chaos.environments.binaries.directories import combine_digests, hash_content, list_build
from meshkit_chaos.gate.backtest import pass_window
from meshkit_chaos.gate.decision.evaluate import close_decision
from meshkit_chaos.gate.decision.voids import find_voided
from meshkit_chaos.gate.evaluation import evaluate_gate
from meshkit_chaos.gate.evidence.commits import differs_only_in, full_hash, with_full_hashes
from meshkit_chaos.gate.evidence.damage import HistoryCheck
from meshkit_chaos.gate.evidence.sources import MAX_OLD_FAILURES, Sources, open_sources
from meshkit_chaos.gate.log.audit import GateLog, VerifiedLog, read_log
from meshkit_chaos.gate.log.stored import find_revocations, read_override_decisions, store_decision, used_overrides
from meshkit_chaos.gate.model import Decision
from meshkit_chaos.gate.overrides.model import Overrides
from meshkit_chaos.gate.overrides.renewals import list_logged_overrides
from meshkit_chaos.gate.overrides.signatures import check_signatures
from meshkit_chaos.gate.policy.model import Policy
from meshkit_chaos.gate.reading import find_trusted_ref, read_overrides_at, with_review_status
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.model import HistoryReader, PastScenario, ResultQuery
from meshkit_chaos.history.opening import open_history
from meshkit_chaos.history.projects.identity import NO_PROJECT, PROJECT_VARIABLE, active_entries, detect_project
from meshkit_chaos.history.remote.selection import PartialPull, read_pull_status
from meshkit_chaos.history.remote.transfer import open_project_area, pull
from meshkit_chaos.history.stores.folder import Store
from meshkit_chaos.scenario.input_files import OVERRIDES
from meshkit_chaos.scenario.project.settings import DEFAULT_REMOTE, ProjectSettings, is_remote
from meshkit_chaos.slo.json_codec import to_plain_data
lazy from meshkit_chaos.history.maintenance.verification import refresh_verdicts
lazy from meshkit_chaos.history.projects.registry import projects_in_index
lazy from meshkit_chaos.history.store import History
lazy from meshkit_chaos.report.files import render_reports

_RECENT_INVOCATIONS: Final = 50
"""How many of another project's newest invocations have their commits looked up in this repository."""
_MAX_CANDIDATES: Final = 5
"""How many of the newest overrides are searched for another commit to release."""


def reject_renamed_repository(location: str, *, artifacts: str | None) -> None:
    """Raise HistoryProblem if an earlier project tested this repository's commits and neither project has a name."""
    if (project := detect_project()).name or not project.repository:
        return
    with open_history(location, artifacts=artifacts, project=NO_PROJECT) as main, main.database.reading() as connection:
        entries = active_entries(projects_in_index(connection))
    named = {one.area for one in entries if one.name}
    unnamed = [one for one in reversed(entries) if one.area not in named]
    position = next((number for number, one in enumerate(unnamed) if one.repository == project.repository), 0)
    for other in (one for one in unnamed[:position] if one.area != unnamed[position].area):
        with open_history(location, artifacts=artifacts, project=other) as history:
            commits = {one.subject.get("commit", "").lower() for one in history.invocations()[:_RECENT_INVOCATIONS]}
        if any(commit and full_hash(commit, Path()).startswith(commit) for commit in commits):
            raise HistoryProblem(
                f"the history already has results for this repository's commits, but under another project, {other}",
                hint=f"if the repository was renamed, set {PROJECT_VARIABLE} to {other} in all jobs, and import the results "
                "again; if it is a fork, give it a name with `project` in chaos-notify.yaml",
            )


def find_shared_history(project: ProjectSettings) -> str:
    """Return the remote in which the project's CI jobs store results, or "" if it has none."""
    location = project.history or DEFAULT_REMOTE
    if not project.found or not is_remote(location):
        return ""
    has_no_origin = location.startswith("git:origin#") and not git_output(Path(), "config", "--get", "remote.origin.url")
    return "" if has_no_origin else project.resolve_location(location)


def pull_shared_history(remote: str, history: History, policy: Policy, subject: Subject, commits: Iterable[str]) -> str:
    """Pull what a decision needs about a build and its other ``commits``. Return why that failed, or else ""."""
    shown, window = without_password(remote), pass_window(policy)
    logger.info(f"pulling {shown}")
    since = history.clock.wall_ns() - window.ns if window else 0
    names = with_full_hashes((subject.commit, *commits))
    partial = PartialPull(since=since, commits=names) if subject.commit else PartialPull(digests=subject.all_digests)
    try:
        with open_project_area(remote, history, register=False) as area:
            for name, why in pull(history, area, partial=partial, logs=False).refused:
                logger.warning(f"{name}: rejected: {why}")
    except ChaosError as error:
        return f"the shared history {shown} cannot be read: {error.message}"
    return ""


TESTED: Final = "tested"
"""The value of ``--digest`` that stands for the binaries that were last tested on the commit."""


def last_tested_digests(history: HistoryReader, commit: str) -> tuple[str, ...]:
    """Return the digests of the binaries in the commit's newest result from each environment and cluster."""
    newest: dict[tuple[str, str], PastScenario] = {}
    results = history.results(ResultQuery(subject={"commit": commit}))
    for result in (one for one in results if deployed_digests(one) and one.context.has_committed_system):
        newest.setdefault((result.environment_class, result.subject.get("cluster", "")), result)
    return tuple(sorted(set().union(*map(deployed_digests, newest.values()))))


def deployed_digests(result: PastScenario) -> set[str]:
    return {digest for run in result.runs for digest in run.binaries.values() if digest}


_WORKING_TREE_NOTE: Final = (
    "the policy was read from the working tree; pass --policy-ref so that a commit cannot change its own policy"
)


class Gate(Struct, frozen=True, kw_only=True):
    """The release gate, configured with the locations of its overrides, allowed signers and log.

    If ``overrides`` is None, the default file is used if it exists. Refs belong to the repository that contains the files.
    """

    policy_ref: str | None = None
    overrides: Path | None = None
    overrides_ref: str | None = None
    signers: Path | None = None
    log: Path | None = None
    accepts_partial: bool = False
    """Whether to decide on a build whose bundles were not pulled. That is enough for a page, but not for a release."""

    def with_default_refs(self, policy: Path | None) -> Gate:
        """Return the gate that, without a ``policy_ref``, reads its files from the default branch of ``origin``."""
        if self.policy_ref or policy is None or not (ref := find_trusted_ref(policy)):
            return self
        has_overrides = self.overrides is None or find_trusted_ref(self.overrides)
        return structs.replace(self, policy_ref=ref, overrides_ref=self.overrides_ref or (ref if has_overrides else None))

    def load_overrides_file(self) -> Overrides:
        return read_overrides_at(self.overrides, self.overrides_ref)

    @cached_git_queries()
    def decide(
        self,
        history: History,
        reader: HistoryReader,
        policy: Policy,
        subject: Subject,
        now: int,
        file: Overrides,
    ) -> Decision:
        """Decide whether the build ``subject`` may be released under the policy.

        ``reader`` reads the same history. ``file`` holds the overrides as they were read, and their review status is determined
        here from git and the log. The gate stays closed if its log was altered.
        """
        log, files = read_log(self.log), HistoryCheck(history, history.store, accepts_partial=self.accepts_partial)
        checked = check_signatures(file.entries, self.signers) if self.signers else ()
        overrides = self._with_override_history(file, policy, log, None if files.unlisted else history.store)

        def open_for(build: Subject) -> Sources:
            return open_sources(history, reader, policy, build, now=now, ref=self.policy_ref, voided=find_voided(overrides))

        def decide_for(build: Subject) -> Decision:
            """Decide on another build, for advice. Its bundles were not pulled, so they are not checked."""
            return evaluate_gate(open_for(build), overrides, checked=checked)

        decision = evaluate_gate(sources := open_for(subject), overrides, checked=checked)
        decision = files.apply(
            _with_releasable_commit(decision, subject, overrides, self.overrides or Path(OVERRIDES), decide_for), sources
        )
        if log.problems:
            sentence = f"the gate log was altered, so no decision can be added to it: {log.problems[0]}"
            decision = close_decision(decision, sentence, "restore the log, or start a new one")
        return decision if self.policy_ref else structs.replace(decision, notes=(*decision.notes, _WORKING_TREE_NOTE))

    def _with_override_history(self, overrides: Overrides, policy: Policy, log: VerifiedLog, store: Store | None) -> Overrides:
        """Add the review status, revocations and predecessors from git, the log and the store, unless there is no ref."""
        if self.overrides_ref is None:
            return overrides
        decisions = read_override_decisions(store) if store is not None else []
        used, revoked = [[entry] for entry in used_overrides(decisions)], find_revocations(decisions)
        ended = {entry.id: revoked[entry.digest] for entry in overrides.entries if entry.digest in revoked}
        overrides = structs.replace(overrides, revoked=ended | overrides.revoked)
        past = (used, list_logged_overrides(log.entries, detect_project()) if log.entries else ())
        return with_review_status(overrides, self.overrides or Path(OVERRIDES), self.overrides_ref, policy, past)


def _with_releasable_commit(
    decision: Decision, subject: Subject, overrides: Overrides, file: Path, decide: Callable[[Subject], Decision]
) -> Decision:
    """Advise releasing another commit if the gate is closed for this build, but open for that commit.

    The two commits must differ only in the overrides ``file``, as they do after an override was merged.
    """
    if decision.open or not subject.given_commit:
        return decision
    current = (entry for entry in reversed(overrides.entries) if entry.expires > decision.at)
    for commit in list(dict.fromkeys(entry.subject.get("commit", "") for entry in current))[:_MAX_CANDIDATES]:
        other = structs.replace(subject, pairs=subject.pairs | {"commit": commit})
        if differs_only_in(file, commit, subject.commit) and (releasable := decide(other)).open:
            remedy = f"release commit {commit} instead: the gate is open for it, and it differs only in {file}"
            items = (structs.replace(one, remedy=remedy, commands=()) if one.blocks else one for one in decision.items)
            return structs.replace(decision, items=tuple(items), committed=releasable.committed)
    return decision


@cached_git_queries()
def check_release(
    gate: Gate,
    policy: Policy,
    subject: Subject,
    *,
    history: str,
    artifacts: str | None,
    remote: str = "",
    is_pulled: bool = False,
    tested: bool = False,
    unfetched: str = "",
) -> Decision:
    """Decide whether the build may be released, and store the decision in the history and the gate log.

    The shared history ``remote`` is pulled first, unless it ``is_pulled`` already. With ``tested``, the build consists of the
    commit and the binaries that were last tested on it. Raises UsageError if the subject lacks the commit or digest that the
    policy's ``match`` asks for. ``unfetched`` is why the rules' branch could not be fetched, which closes the gate.
    """
    file = gate.load_overrides_file()
    if tested and (not subject.commit or subject.all_digests):
        raise UsageError(f"--digest {TESTED} needs a commit, and no other digest", hint="use it only with --subject commit=…")
    if not tested and not subject.known(policy.match):
        option = "--subject commit=…" if policy.match == "commit" else "--digest FILE"
        raise UsageError(f"the policy has `match: {policy.match}`, so {option} is required", hint=f"add {option}")
    with open_history(history, artifacts=artifacts, make=bool(remote)) as opened:
        problem = pull_shared_history(remote, opened, policy, subject, ()) if remote and not is_pulled else ""
        reject_renamed_repository(history, artifacts=artifacts)
        if tested:
            digests = last_tested_digests(opened, full_hash(subject.commit, Path()) or subject.commit)
            subject = structs.replace(subject, digests=digests, are_digests_inferred=True)
            policy = structs.replace(policy, match="digest" if digests else "commit")
        # Only the records show which other commits have the build's content, so their bundles need a second pull.
        sources = open_sources(opened, opened, policy, subject, now=SystemClock().wall_ns(), ref=gate.policy_ref)
        if remote and sources.subject.same_content and not read_pull_status(opened.store).failure:
            problem = problem or pull_shared_history(remote, opened, policy, subject, sources.commits)
        outdated = "" if remote and is_pulled else _refresh_verdicts(opened, sources)  # a pull evaluates what it downloads
        decision = gate.decide(opened, opened, policy, subject, SystemClock().wall_ns(), file)
        if tested and decision.open and not subject.digests:
            raise CannotRun(
                f"no result with the label commit={subject.commit} recorded a binary",
                hint="use `match: commit` for an environment that deploys no binaries",
            )
        if problem := problem or unfetched:
            decision = close_decision(decision, problem, "get `git fetch` and `meshkit-chaos history pull` to work")
        if outdated:
            decision = close_decision(decision, outdated, "run `meshkit-chaos history rebuild` with write access")
        decision = structs.replace(decision, ci_run=ci_run_url(os.environ), project=detect_project())
        try_store_decision(opened.store, decision)
    if gate.log is None:
        return decision
    logged = GateLog(gate.log).append("decision", to_plain_data(decision), at=decision.at)
    return structs.replace(decision, log_head=logged.hash)


def _refresh_verdicts(history: History, sources: Sources) -> str:
    """Evaluate the build's results again, because another version may have indexed them. Return why that failed, or else ""."""
    failures = sources.load(ResultQuery(verdicts=("fail",), invalidated=True, newest=MAX_OLD_FAILURES))
    incomplete = (failure for failure in failures if not all(run.details for run in failure.runs))
    try:
        refresh_verdicts(history, {result.invocation for result in (*sources.candidates, *incomplete)}, render_reports)
    except ChaosError as error:
        return f"the index has verdicts of another version, and cannot be updated: {error.message}"
    return ""


def try_store_decision(store: Store, decision: Decision) -> None:
    """Store a decision in the history. If the history is read-only, print a warning; the decision still applies."""
    try:
        store_decision(store, decision)
    except ChaosError as error:
        logger.warning(f"warning: the decision was not stored in the history: {error.message}")


def file_sha256(path: Path) -> str:
    """Return the SHA-256 digest of a file or a directory build, or of several as ``a+b``. Raises UsageError."""
    if not path.exists() and "+" in str(path) and all(one and Path(one).exists() for one in str(path).split("+")):
        return combine_digests([file_sha256(Path(one)) for one in str(path).split("+")])
    try:
        if path.is_dir():
            return hash_content(list_build(path, is_source=True))
        with path.open("rb") as file:
            return hashlib.file_digest(file, "sha256").hexdigest()
    except OSError as error:
        raise UsageError(f"the binary {path} cannot be read: {error.strerror}", hint="check the path") from error
