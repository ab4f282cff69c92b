"""Check a release: read the policy, overrides, git and history, then decide and log the decision."""

from __future__ import annotations

import hashlib
import os
from pathlib import Path
from typing import TYPE_CHECKING, Final

from msgspec import Struct, structs

from meshkit_chaos.campaign.ci_run_url import ci_run_url
from meshkit_chaos.clock import SystemClock
from meshkit_chaos.errors import CannotRun, ChaosError, UsageError
from meshkit_chaos.gate.policy_and_override_reading import build_scenario_sources, read_overrides_at, with_review_status
from meshkit_chaos.gate.repository_rename_detection import reject_renamed_repository
from meshkit_chaos.gate.tested_digests import TESTED, last_tested_digests
from meshkit_chaos.git import cached_git_queries
from meshkit_chaos.history.current_project import detect_project
from meshkit_chaos.history.project_store_opener import read_history
from meshkit_chaos.input_files import OVERRIDES
from meshkit_chaos.json_codec import to_plain_data
from meshkit_chaos.logs import logger
from meshkit_chaos.native_binaries.directory_content import combine_digests, hash_content, list_build

if TYPE_CHECKING:
    from meshkit_chaos.gate.audit_log import VerifiedLog
    from meshkit_chaos.gate.candidate_build_matching import Subject
    from meshkit_chaos.gate.decision_data_model import Decision
    from meshkit_chaos.gate.override_data_model import Overrides
    from meshkit_chaos.gate.policy_data_model import Policy
    from meshkit_chaos.gate.relaxed_scenarios import ScenarioSources
    from meshkit_chaos.history.data_model import HistoryReader
    from meshkit_chaos.history.file_store import Store
    from meshkit_chaos.history.result_import_and_storage import History
    from meshkit_chaos.history.sqlite_reader import ReadOnlyHistory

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

    def load_overrides_file(self) -> Overrides:
        """Read the overrides file. Raises UsageError, and DocumentError with all problems."""
        return read_overrides_at(self.overrides, self.overrides_ref)

    @cached_git_queries()
    def decide(
        self,
        history: History | ReadOnlyHistory,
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
        from meshkit_chaos.gate.decision_data_model import UNPROVEN  # noqa: PLC0415  # start-up time
        from meshkit_chaos.gate.evaluation_entry_point import evaluate_gate  # noqa: PLC0415  # start-up time
        from meshkit_chaos.gate.override_signatures import check_signatures  # noqa: PLC0415  # start-up time
        from meshkit_chaos.gate.releasable_commit_advice import with_releasable_commit  # noqa: PLC0415  # starts git
        from meshkit_chaos.gate.unindexed_results_check import apply_unindexed_files, find_unindexed_files  # noqa: PLC0415  # start-up time

        log, missing = self._verify_log(), find_unindexed_files(history, history.store)
        checked = check_signatures(file.entries, self.signers) if self.signers else ()
        overrides = self._with_override_history(file, policy, log, None if missing.unlisted else history.store)

        def decide_for(build: Subject) -> Decision:
            """Return the gate's decision for one build, after resolving its commit with git."""
            known, scenarios = locate_build(history, policy, self.policy_ref, build)
            found = evaluate_gate(reader, policy, known, now, overrides, checked=checked, sources=scenarios)
            return apply_unindexed_files(missing, found, policy, known, history.store)

        subject = subject if subject.commit else _with_tested_commit(subject, reader, policy, now=now)
        decision = with_releasable_commit(
            decide_for(subject), subject, overrides, self.overrides or Path(OVERRIDES), decide_for
        )
        if log.problems:
            sentence = f"the gate log was altered, so no decision can be added to it: {log.problems[0]}"
            decision = structs.replace(decision, open=False, exit_code=UNPROVEN, sentence=sentence)
        return decision if self.policy_ref else structs.replace(decision, notes=(*decision.notes, _WORKING_TREE_NOTE))

    def _verify_log(self) -> VerifiedLog:
        """Read the gate log and verify its hash chain. A missing log counts as empty."""
        from meshkit_chaos.gate.audit_log import GateLog, verify_log  # noqa: PLC0415  # start-up time

        return verify_log(GateLog(self.log).read() if self.log is not None and self.log.exists() else b"")

    def _with_override_history(self, overrides: Overrides, policy: Policy, log: VerifiedLog, store: Store | None) -> Overrides:
        """Return the overrides with their review status, revocations and renewals from git, the log and the store.

        Overrides from the working tree are returned unchanged.
        """
        from meshkit_chaos.gate.override_renewals import snapshots_from_log  # noqa: PLC0415  # start-up time
        from meshkit_chaos.gate.stored_decisions import stored_overrides  # noqa: PLC0415  # start-up time

        if self.overrides_ref is None:
            return overrides
        used, revoked = stored_overrides(store) if store is not None else ((), {})
        ended = {entry.id: revoked[entry.digest] for entry in overrides.entries if entry.digest in revoked}
        overrides = structs.replace(overrides, revoked=ended | overrides.revoked)
        past = (used, snapshots_from_log(log.entries, detect_project()) if log.entries else ())
        return with_review_status(overrides, self.overrides or Path(OVERRIDES), self.overrides_ref, policy, past)


def _with_tested_commit(subject: Subject, reader: HistoryReader, policy: Policy, *, now: int) -> Subject:
    """Return a build that has only digests with the latest commit at which they ran, preferably on the build's branch.

    Only a commit shows which branch a build is really on, which scenarios it added, and which fixes it has.
    """
    from meshkit_chaos.gate.candidate_build_matching import commit_hash_of  # noqa: PLC0415  # start-up time
    from meshkit_chaos.gate.commit_name_resolution import commit_date  # noqa: PLC0415  # starts git
    from meshkit_chaos.gate.evidence_collection import gather_evidence, tested_branches  # noqa: PLC0415  # start-up time

    evidence = gather_evidence(reader, policy, subject, now=now)
    branch = subject.with_resolved_branch(tested_branches(evidence, policy, subject)).branch
    found = (one for results in (*evidence.tested.values(), *evidence.set_aside.values()) for one in results)
    results = sorted(filter(commit_hash_of, found), key=lambda one: one.at, reverse=True)
    on_branch = [one for one in results if one.subject.get("branch", "") == branch]
    commits = dict.fromkeys(map(commit_hash_of, on_branch or results))
    commit = max(commits, key=lambda one: commit_date(one, Path()), default="")
    return structs.replace(subject, pairs=subject.pairs | {"commit": commit}, inferred=True) if commit else subject


def locate_build(
    history: History | ReadOnlyHistory, policy: Policy, policy_ref: str | None, build: Subject
) -> tuple[Subject, ScenarioSources]:
    """Return a build with its details from git, and the lookups for the scenario definitions that apply to it."""
    from meshkit_chaos.gate.commit_name_resolution import with_git_details  # noqa: PLC0415  # starts git
    from meshkit_chaos.gate.trusted_scenario_commit import locate_in_branches  # noqa: PLC0415  # starts git

    known = with_git_details(build, Path())
    known = locate_in_branches(known, policy, policy_ref) if policy_ref else known
    commit = next(iter(known.aliases), "")
    return known, build_scenario_sources(history, policy, policy_ref, commit=commit, given_commit=known.commit)


def check_release(
    gate: Gate, policy: Policy, subject: Subject, *, history: str, artifacts: str | None, tested: bool = False
) -> Decision:
    """Decide whether the build may be released, and store the decision in the history and the gate log.

    With ``tested``, the build consists of the binaries that were last tested on its commit. Raises UsageError if the subject
    lacks the commit or digest by which the policy matches results.
    """
    from meshkit_chaos.history.sqlite_reader import ReadOnlyHistory  # noqa: PLC0415  # start-up time

    file = gate.load_overrides_file()
    if tested and (not subject.commit or subject.all_digests):
        raise UsageError(f"--digest {TESTED} needs a commit, and no other digest", hint="use it only with --subject commit=…")
    if not tested and not subject.known(policy.match):
        option = "--subject commit=…" if policy.match == "commit" else "--digest FILE"
        raise UsageError(f"the policy has `match: {policy.match}`, so {option} is required", hint=f"add {option}")
    if policy.match == "commit" and subject.all_digests:
        logger.warning(
            "warning: the policy has `match: commit`, so the gate does not check that --digest names a tested binary"
        )
    with read_history(history, artifacts=artifacts) as opened:
        if not isinstance(opened, ReadOnlyHistory):  # a plain history is always the first project
            reject_renamed_repository(history, artifacts=artifacts)
        if tested:
            decision = _decide_for_tested_binaries(gate, opened, policy, subject, file)
        else:
            decision = gate.decide(opened, opened, policy, subject, SystemClock().wall_ns(), file)
        decision = structs.replace(decision, ci_run=ci_run_url(os.environ), project=detect_project())
        try_store_decision(opened.store, decision)
    return _append_to_log(decision, gate.log)


def _decide_for_tested_binaries(
    gate: Gate, history: History | ReadOnlyHistory, policy: Policy, subject: Subject, overrides: Overrides
) -> Decision:
    """Decide on a commit and then on its last tested binaries. Both must pass, so that a rebuild cannot clear a failure."""
    from meshkit_chaos.gate.commit_name_resolution import full_hash  # noqa: PLC0415  # starts git

    now, commit = SystemClock().wall_ns(), full_hash(subject.commit, Path()) or subject.commit
    build = structs.replace(subject, digests=last_tested_digests(history, commit))
    of_commit = gate.decide(history, history, structs.replace(policy, match="commit"), build, now, overrides)
    if not of_commit.open:
        return of_commit
    if not build.digests:
        raise CannotRun(
            f"no result with the label commit={commit} recorded a binary",
            hint="use `match: commit` for an environment that deploys no binaries",
        )
    of_digests = gate.decide(history, history, structs.replace(policy, match="digest"), build, now, overrides)
    if not of_digests.open or not of_commit.accepted:
        return structs.replace(of_digests, notes=tuple(dict.fromkeys((*of_commit.notes, *of_digests.notes))))
    # Every override that either check needed is reported, and counts as a renewal.
    uses = zip(of_commit.overrides, of_digests.overrides, strict=True)
    return structs.replace(
        of_commit,
        match="digest",
        overrides=tuple(second if first.refusal else first for first, second in uses),
        accepted=(*of_commit.accepted, *(one for one in of_digests.accepted if one not in of_commit.accepted)),
    )


def try_store_decision(store: Store, decision: Decision) -> None:
    """Store a decision in the history. If the history is read-only, print a warning; the decision still applies."""
    from meshkit_chaos.gate.stored_decisions import store_decision  # noqa: PLC0415  # start-up time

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


def _append_to_log(decision: Decision, log: Path | None) -> Decision:
    """Append the decision to the gate log if there is one, and return it with the log's new head hash."""
    if log is None:
        return decision
    from meshkit_chaos.gate.audit_log import GateLog  # noqa: PLC0415  # start-up time

    entry = GateLog(log).append("decision", to_plain_data(decision), at=decision.at)
    return structs.replace(decision, log_head=entry.hash)
