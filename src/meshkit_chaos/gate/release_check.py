"""Check a release: read the policy, overrides, git and history, then decide and log the decision."""

from __future__ import annotations

import hashlib
import os
from pathlib import Path
from typing import TYPE_CHECKING, Final

from msgspec import Struct, structs

from meshkit_chaos.campaign.ci_run import ci_run_url
from meshkit_chaos.clock import SystemClock
from meshkit_chaos.errors import ChaosError, UsageError
from meshkit_chaos.gate.files import forms, judged_file, read_file
from meshkit_chaos.gate.renamed_repository import reject_renamed_repository
from meshkit_chaos.history.opening import read_history
from meshkit_chaos.input_files import OVERRIDES
from meshkit_chaos.logs import logger
from meshkit_chaos.slo.codec import builtins

if TYPE_CHECKING:
    from meshkit_chaos.gate.decision import Decision
    from meshkit_chaos.gate.log import Chain
    from meshkit_chaos.gate.overrides import Overrides
    from meshkit_chaos.gate.policy import Policy
    from meshkit_chaos.gate.subject import Subject
    from meshkit_chaos.history.file_store import Store
    from meshkit_chaos.history.index import History
    from meshkit_chaos.history.model import HistoryReader
    from meshkit_chaos.history.plain_reading import PlainHistory

_OF_THE_TREE: Final = (
    "the policy was read from the working tree; pass --policy-ref so that a commit cannot change its own policy"
)


class Gate(Struct, frozen=True, kw_only=True):
    """``overrides``: their file; None: the usual one, if it is there. Refs are of the repository around the files."""

    policy_ref: str | None = None
    overrides: Path | None = None
    overrides_ref: str | None = None
    signers: Path | None = None
    log: Path | None = None

    def file(self) -> Overrides:
        """The overrides as they were read. Raises UsageError, and DocumentError with every problem."""
        return read_file(self.overrides, self.overrides_ref)

    def decide(
        self,
        history: History | PlainHistory,
        reader: HistoryReader,
        policy: Policy,
        subject: Subject,
        now: int,
        file: Overrides,
    ) -> Decision:
        """``reader``: of the same history. ``file``: as it was read; what git and the log tell of it is found out here.

        Closed where the log was changed: nothing is decided on top of that.
        """
        from meshkit_chaos.gate.answer import answer  # noqa: PLC0415  # start-up time
        from meshkit_chaos.gate.commits import as_git_knows  # noqa: PLC0415  # starts git
        from meshkit_chaos.gate.decision import UNPROVEN  # noqa: PLC0415  # start-up time
        from meshkit_chaos.gate.limit_source import placed  # noqa: PLC0415  # starts git
        from meshkit_chaos.gate.merged_overrides import with_releasable_commit  # noqa: PLC0415  # starts git
        from meshkit_chaos.gate.signatures import check_signatures  # noqa: PLC0415  # start-up time
        from meshkit_chaos.gate.stale_index import unindexed, with_unindexed  # noqa: PLC0415  # start-up time

        log, missing = self._logged(), unindexed(history, history.store)
        checked = check_signatures(file.entries, self.signers) if self.signers else ()
        overrides = self._judged(file, policy, log, None if missing.unlisted else history.store)

        def decided(stated: Subject) -> Decision:
            known = as_git_knows(stated, Path())
            known = placed(known, policy, self.policy_ref) if self.policy_ref else known
            scenarios = forms(history, policy, self.policy_ref, commit=next(iter(known.aliases), ""), stated=known.commit)
            found = answer(reader, policy, known, now, overrides, checked=checked, forms=scenarios)
            return with_unindexed(missing, found, policy, known, history.store)

        decision = with_releasable_commit(decided(subject), subject, overrides, self.overrides or Path(OVERRIDES), decided)
        if log.problems:
            sentence = f"the gate log was altered, so no decision can be added to it: {log.problems[0]}"
            decision = structs.replace(decision, open=False, exit_code=UNPROVEN, sentence=sentence)
        return decision if self.policy_ref else structs.replace(decision, notes=(*decision.notes, _OF_THE_TREE))

    def _logged(self) -> Chain:
        from meshkit_chaos.gate.log import GateLog, verify  # noqa: PLC0415  # start-up time

        return verify(GateLog(self.log).read() if self.log is not None and self.log.exists() else b"")

    def _judged(self, file: Overrides, policy: Policy, log: Chain, store: Store | None) -> Overrides:
        from meshkit_chaos.gate.renewals import logged_states  # noqa: PLC0415  # start-up time
        from meshkit_chaos.gate.stored_decisions import stored_overrides  # noqa: PLC0415  # start-up time

        if self.overrides_ref is None:
            return file
        used, revoked = stored_overrides(store) if store is not None else ((), {})
        ended = {one.id: revoked[one.digest] for one in file.entries if one.digest in revoked}
        file, past = structs.replace(file, revoked=ended | file.revoked), (used, logged_states(log.entries))
        return judged_file(file, self.overrides or Path(OVERRIDES), self.overrides_ref, policy, past)


def check_release(gate: Gate, policy: Policy, subject: Subject, *, history: str, artifacts: str | None) -> Decision:
    """Decide whether the build may be released, and store the decision in the history and the gate log.

    Raises UsageError if the subject lacks the commit or digest by which the policy matches results.
    """
    from meshkit_chaos.history.plain_reading import PlainHistory  # noqa: PLC0415  # start-up time

    file = gate.file()
    if not subject.known(policy.match):
        option = "--subject commit=…" if policy.match == "commit" else "--digest FILE"
        raise UsageError(f"the policy has `match: {policy.match}`, so {option} is required", hint=f"add {option}")
    with read_history(history, artifacts=artifacts) as opened:
        if not isinstance(opened, PlainHistory):  # that is always the first project
            reject_renamed_repository(history, artifacts=artifacts)
        decision = gate.decide(opened, opened, policy, subject, SystemClock().wall_ns(), file)
        decision = structs.replace(decision, ci_run=ci_run_url(os.environ))
        keep_decision(opened.store, decision)
    return _logged(decision, gate.log)


def keep_decision(store: Store, decision: Decision) -> None:
    """Store a decision in the history. If the history is read-only, print a warning; the decision still applies."""
    from meshkit_chaos.gate.stored_decisions import store_decision  # noqa: PLC0415  # start-up time

    try:
        store_decision(store, decision)
    except ChaosError as error:
        logger.warning(f"warning: the decision was not stored in the history: {error.message}")


def file_sha256(path: Path) -> str:
    try:
        with path.open("rb") as file:
            return hashlib.file_digest(file, "sha256").hexdigest()
    except OSError as error:
        raise UsageError(f"the binary {path} cannot be read: {error.strerror}", hint="check the path") from error


def _logged(decision: Decision, log: Path | None) -> Decision:
    if log is None:
        return decision
    from meshkit_chaos.gate.log import GateLog  # noqa: PLC0415  # start-up time

    entry = GateLog(log).append("decision", builtins(decision), at=decision.at)
    return structs.replace(decision, log_head=entry.hash)
