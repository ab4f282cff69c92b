"""Evaluation of an invocation's evidence into its bundle, its record with the scenario definitions, and its reports."""

import re
import tempfile
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

import msgspec

from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.history.files.bundles import (
    INVOCATION_LOG,
    REPAIR_HINT,
    Evidence,
    is_ulid,
    pack_bundle,
    unpack_bundle,
    write_evidence,
)
from meshkit_chaos.history.files.records import InvocationRecord
from meshkit_chaos.history.importing.damage import restore_failures
from meshkit_chaos.history.importing.values import to_history_values
from meshkit_chaos.history.model import PastInvocation, PastScenario, RecordedScenarios
from meshkit_chaos.plan.upgrades import has_upgrade
from meshkit_chaos.slo.json_codec import decode, encode, to_plain_data
from meshkit_chaos.verdict.invocation_log import InvocationStarted, read_invocation_log
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.events import RunStarted, VersionsIdentified
from meshkit_chaos.verdict.journal.files import parse_lines
from meshkit_chaos.verdict.results import Results, read_results, require_fault_plugins

_JOURNAL: Final = re.compile(r"runs/[^/]+/[^/]+/journal\.jsonl")


def read_recorded_scenarios(evidence: Evidence) -> RecordedScenarios:
    """Read the scenario and environment definitions that an invocation ran."""
    log = evidence.get(INVOCATION_LOG, b"").partition(b"\n")[0]
    started = decode(log, InvocationStarted) if log else None
    plans, versions = {}, dict[str, VersionsIdentified]()
    for journal in (data for path, data in evidence.items() if _JOURNAL.fullmatch(path)):
        if (start := _read_start_event(journal)) is not None:
            scenario = start.plan.scenario
            plans[scenario.id] = start.plan
            if has_upgrade(scenario) and scenario.id not in versions and (found := _read_versions(journal)):
                versions[scenario.id] = found
    return RecordedScenarios(
        file=started.file if started is not None else "",
        scenarios={name: plan.scenario for name, plan in plans.items()},
        environments={name: plan.environment for name, plan in plans.items()},
        whole=started is not None and not started.selection,
        default_environment=started is not None and started.options is not None and "--env" not in started.options,
        test=started.test if started is not None else {},
        directory=started.directory if started is not None else "",
        release_trees={name: one.release_trees for name, one in versions.items() if one.release_trees},
        repeat=started.repeat if started is not None else 0,
        spread=started.spread if started is not None else 0,
    )


def _read_start_event(journal: bytes) -> RunStarted | None:
    """Return the first event of a journal if it is the start of a run, or else None."""
    entries, _, _ = parse_lines(journal.partition(b"\n")[0] + b"\n")
    event = entries[0].event if entries else None
    return event if isinstance(event, RunStarted) else None


def _read_versions(journal: bytes) -> VersionsIdentified | None:
    events = (entry.event for entry in parse_lines(journal)[0])
    return next((event for event in events if isinstance(event, VersionsIdentified)), None)


DocumentRenderer = Callable[["Results"], Mapping[str, bytes]]


def no_documents(results: Results) -> Mapping[str, bytes]:
    """Return no files. This is the default report renderer, with which an import stores only the raw evidence."""
    del results
    return {}


@dataclass(frozen=True, slots=True, kw_only=True)
class EvaluatedBundle:
    """A bundle's bytes and files, with the record and the reports that were computed from them."""

    record: InvocationRecord
    data: bytes
    evidence: Evidence
    documents: Mapping[str, bytes]

    @property
    def bundle(self) -> str:
        return self.record.bundle

    @property
    def invocation(self) -> PastInvocation:
        return self.record.invocation

    @property
    def scenarios(self) -> tuple[PastScenario, ...]:
        return self.record.scenarios


def evaluate_evidence(
    evidence: Evidence, documents: DocumentRenderer = no_documents, *, out: Path | None = None
) -> EvaluatedBundle:
    """Evaluate and pack an invocation's log, journals and samples, which came from the directory ``out``.

    Raises JournalDamaged or HistoryProblem.
    """
    with tempfile.TemporaryDirectory(prefix="meshkit-chaos-") as folder:
        write_evidence(evidence, Path(folder))
        results = read_results(Path(folder))
        require_fault_plugins(results.records)
        _reject_leaked_secrets(results)
        restored, damage = restore_failures(results, read_invocation_log(Path(folder)), out)
        invocation, scenarios = to_history_values(restored)
        made = {} if damage else documents(results)  # they would contradict a restored failure
    _validate_results(invocation, scenarios)
    bundle, data = pack_bundle(evidence, invocation=invocation.invocation, wall_ns=invocation.at)
    record = InvocationRecord(
        bundle=bundle,
        size=sum(map(len, evidence.values())),
        damage=damage,
        invocation=invocation,
        scenarios=scenarios,
        definitions=msgspec.Raw(encode(read_recorded_scenarios(evidence))),
    )
    return EvaluatedBundle(record=record, data=data, evidence=evidence, documents=made)


def read_bundle(
    name: str, data: bytes, documents: DocumentRenderer = no_documents, *, stored: InvocationRecord | None = None
) -> EvaluatedBundle:
    """Unpack and evaluate a bundle. Its ``stored`` record stands if the evidence arrived damaged, because it knows more.

    Raises JournalDamaged or HistoryProblem.
    """
    evidence = unpack_bundle(name, data)
    if INVOCATION_LOG not in evidence:
        raise HistoryProblem(f"the bundle {name} contains no {INVOCATION_LOG}", hint=REPAIR_HINT)
    evaluated = evaluate_evidence(evidence, documents)
    if evaluated.bundle != name:
        raise HistoryProblem(f"the bundle {name} contains a different invocation; its name should be {evaluated.bundle}")
    return replace(evaluated, record=stored, documents={}) if stored and stored.damage else evaluated


def _validate_results(invocation: PastInvocation, scenarios: tuple[PastScenario, ...]) -> None:
    """Raise HistoryProblem for values that this program cannot have produced, because records are untrusted input."""
    for name in (invocation.invocation, *(run.run for one in scenarios for run in one.runs)):
        if not is_ulid(name):
            raise HistoryProblem(f"{name[:80]!r} is not a valid ULID", hint=_FOREIGN_HINT)
    if not 0 <= invocation.at < _MAX_TIME_NS:
        raise HistoryProblem(f"the invocation has an impossible start time: {invocation.at} ns", hint=_FOREIGN_HINT)
    if len({one.scenario for one in scenarios}) < len(scenarios):
        raise HistoryProblem("a scenario is listed twice", hint=_FOREIGN_HINT)
    for leaf in _leaves([to_plain_data(invocation), to_plain_data(scenarios)]):
        if isinstance(leaf, int) and abs(leaf) >= 2**63:
            raise HistoryProblem(f"the results contain a number that does not fit in 63 bits: {leaf:.3e}", hint=_FOREIGN_HINT)
        if isinstance(leaf, str) and "\0" in leaf:
            raise HistoryProblem(f"the results contain a string with a NUL character: {leaf[:80]!r}", hint=_FOREIGN_HINT)


_FOREIGN_HINT: Final = "these results were not written by meshkit-chaos"
_MAX_TIME_NS: Final = 253_402_300_800 * 10**9
"""The year 10000, because bundle names have four digits for the year."""


def _leaves(value: object) -> Iterator[object]:
    """Yield every key and scalar value in nested dicts, lists and tuples."""
    if isinstance(value, dict):
        yield from value
        value = list(value.values())
    if isinstance(value, list | tuple):
        for inner in value:
            yield from _leaves(inner)
    else:
        yield value


def _reject_leaked_secrets(results: Results) -> None:
    """Raise HistoryProblem if a secret leaked into a run's journal or samples."""
    for record in results.records:
        for _, leaked in record.of(ev.SecretLeaked) if record is not None else ():
            if leaked.file.partition("/")[0] in ("journal.jsonl", "samples"):
                raise HistoryProblem(
                    f"the secret {leaked.secret} leaked into {leaked.file}, so these results are not imported",
                    hint="rotate the secret, keep it out of metrics and labels, and delete that results directory",
                )
