"""Import, push, pull, export and prune results, for the ``history`` commands and for CI jobs."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from msgspec import Struct

from meshkit_chaos.base.errors import ChaosError, HistoryProblem, UsageError
from meshkit_chaos.base.files import write_derived
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.base.logs import logger
from meshkit_chaos.history.files.bundles import REPAIR_HINT, unpack_bundle, write_evidence
from meshkit_chaos.history.files.inventory import StoredFiles
from meshkit_chaos.history.files.logs import read_logs
from meshkit_chaos.history.importing.evaluation import no_documents
from meshkit_chaos.history.maintenance.retention import (
    OldBundle,
    RetentionRules,
    drop_files,
    drop_reports,
    find_expired_deliveries,
    find_old_bundles,
    find_old_logs,
    remove_deliveries,
)
from meshkit_chaos.history.remote.selection import PartialPull
from meshkit_chaos.history.remote.transfer import TransferReport, open_project_area, pull, push
from meshkit_chaos.history.store import History
from meshkit_chaos.history.stores.folder import blob_path
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.results import Results

_IMPORT_OUTCOMES: Final = {
    "new": "imported",
    "decision": "imported",
    "grew": "replaced a less complete copy",
    "known": "already imported",
    "older": "skipped: a more complete copy is already imported",
}

Reports = Callable[[Results], Mapping[str, bytes]]


class Imported(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The outcome of importing one path. ``why`` is set if it was rejected or is damaged."""

    out: str
    how: str
    name: str = ""
    invocation: str | None = None
    bundle: str | None = None
    why: str = ""


def import_results(history: History, out: Path, *, documents: Reports) -> Imported:
    """Import a results directory. A problem is logged and returned, so that it does not stop the import of others."""
    try:
        added = history.add(out, documents=documents)
    except ChaosError as error:
        return reject_import(out, error)
    if added.problem:
        logger.warning(f"{out}: stored, but the gate is closed for its build: {added.problem}\nhint: {REPAIR_HINT}")
    return Imported(out=str(out), how=added.status, invocation=added.invocation, bundle=added.bundle, why=added.problem)


def reject_import(out: Path, error: ChaosError) -> Imported:
    """Log why a path was not imported, and return that outcome."""
    logger.warning(f"{out}: rejected: {error.message}\nhint: {error.hint}")
    return Imported(out=str(out), how="refused", why=error.message)


def describe_imports(imports: Iterable[Imported]) -> str:
    """Return a line for each path that was not rejected."""
    taken = (imported for imported in imports if imported.how != "refused")
    return "".join(
        f"{imported.invocation or 'decision'}  {_IMPORT_OUTCOMES[imported.how]}  {imported.out}\n" for imported in taken
    )


@dataclass(frozen=True, slots=True)
class Transfer:
    """A finished push or pull. ``action`` is a phrase such as "pushed to REMOTE"."""

    report: TransferReport
    action: str

    @property
    def exit_code(self) -> int:
        return HistoryProblem.exit_code if self.report.refused else 0

    def describe(self) -> str:
        """Return a line that counts what was copied."""
        report = self.report
        records = f", {format_count(report.deliveries, 'delivery record')}" if report.deliveries else ""
        records += f", {format_count(report.decisions, 'decision')}" if report.decisions else ""
        records += f", logs of {report.logs}" if report.logs else ""
        return (
            f"{format_count(report.invocations, 'invocation')} and {format_count(report.marks, 'mark')}{records} {self.action}"
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class PullScope:
    """The limits of a pull, which the options of ``history pull`` describe. By default, everything is pulled."""

    since: Duration | None = None
    passes_since: Duration | None = None
    commits: tuple[str, ...] = ()
    invocations: tuple[str, ...] = ()
    """Further invocations whose bundles are pulled, besides those of ``commits``."""
    logs: bool = True


def push_results(history: History, remote: str) -> Transfer:
    """Upload what the remote lacks."""
    with open_project_area(remote, history, register=True) as area:
        return _log_transfer(push(history, area), f"pushed to {area.where}")


def pull_results(history: History, remote: str, scope: PullScope, *, documents: Reports = no_documents) -> Transfer:
    """Download what the history lacks. A damaged file is rejected, and the rest is imported."""
    with open_project_area(remote, history, register=False) as area:
        now = history.clock.wall_ns()
        oldest, recent = (now - period.ns if period else 0 for period in (scope.since, scope.passes_since))
        partial = (
            PartialPull(since=recent, commits=scope.commits, invocations=scope.invocations)
            if scope.passes_since or scope.commits
            else None
        )
        pulled = pull(history, area, since=oldest, partial=partial, logs=scope.logs, documents=documents)
        return _log_transfer(pulled, f"pulled from {area.where}")


def _log_transfer(report: TransferReport, action: str) -> Transfer:
    for name, why in report.refused:
        logger.warning(f"{name}: rejected: {why}")
    for name in report.repaired:
        logger.info(f"{name}: replaced a damaged copy")
    return Transfer(report, action)


def export_results(history: History, folder: Path, names: Sequence[str]) -> list[str]:
    """Write a results directory for each named invocation, or for all. Return those that still have their bundle."""
    bundles = history.bundles()
    if unknown := [name for name in names if name not in bundles]:
        raise UsageError(f"the history has no invocation {unknown[0]}", hint="`meshkit-chaos history list` lists them")
    stored = history.store.names("runs")
    chosen = [name for name in names or sorted(bundles) if bundles[name] in stored]
    if absent := len(names or bundles) - len(chosen):
        logger.warning(f"warning: skipped {format_count(absent, 'invocation')} whose bundle was dropped or not pulled")
    if taken := [name for name in chosen if (folder / name).exists()]:
        raise UsageError(
            f"{folder / taken[0]} already exists", hint="choose another directory; existing results are never overwritten"
        )
    for name in chosen:
        write_evidence(unpack_bundle(bundles[name], history.store.read(bundles[name])), folder / name)
        write_evidence(_read_member_logs(history, name), folder / name)
        for row in history.documents(name):
            write_derived(folder / name / row["name"], history.store.read(blob_path(row["digest"])))
    return chosen


def _read_member_logs(history: History, invocation: str) -> Mapping[str, bytes]:
    """Return the stored member logs of an invocation, by file name.

    Missing logs are not an error. Altered logs are skipped with a warning, because logs are not part of the evidence.
    """
    try:
        logs = read_logs(history.database, history.store, invocation)
    except HistoryProblem as problem:
        logger.warning(f"{invocation}: its logs were skipped: {problem.message}")
        return {}
    return logs.data if logs is not None else {}


@dataclass(frozen=True, slots=True, kw_only=True)
class Pruned:
    """The old bundles, and the numbers of delivery records, log archives and files that were or would be removed."""

    old: list[OldBundle]
    deliveries: int
    logs: int
    files: int
    done: bool

    def describe(self) -> str:
        """Return a line that counts what was or would be removed."""
        did = f"pruned; {format_count(self.files, 'file')} removed" if self.done else "would be pruned; add --yes to prune"
        records = f" and {format_count(self.deliveries, 'delivery record')}" if self.deliveries else ""
        records += f" and the logs of {self.logs}" if self.logs else ""
        return f"{format_count(sum(not bundle.kept for bundle in self.old), 'bundle')}{records} {did}"


def prune_results(history: History, remote: str, rules: RetentionRules, *, delete: bool) -> Pruned:
    """Find what the rules no longer keep in the remote, or without one in the history itself."""
    with open_project_area(remote, history, register=False) if remote else nullcontext(history.store) as store:
        stored, now = StoredFiles(store, store.names()), history.clock.wall_ns()
        old, logs = list(find_old_bundles(stored, rules, now=now)), find_old_logs(stored, rules, now=now)
        going = [bundle.record for bundle in old if not bundle.kept]
        deliveries = () if remote else find_expired_deliveries(history, rules)
        files = drop_files(stored, going, logs) if delete else 0
        files += drop_reports(history) + remove_deliveries(history, deliveries) if delete and not remote else 0
    return Pruned(old=old, deliveries=len(deliveries), logs=len(logs), files=files, done=delete)
