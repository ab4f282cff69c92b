"""Access to what the history's index lacks: the scenarios as they ran, and the samples of their runs."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path
from tempfile import TemporaryDirectory

from meshkit_chaos.base.clock import format_utc_minute
from meshkit_chaos.base.errors import ChaosError, HistoryProblem
from meshkit_chaos.gate.policy.required import DefinedScenario
from meshkit_chaos.history.files.bundles import month_of, unpack_bundle, write_evidence
from meshkit_chaos.history.files.inventory import StoredFiles
from meshkit_chaos.history.importing.evaluation import read_recorded_scenarios
from meshkit_chaos.history.index.reader import IndexReader
from meshkit_chaos.history.model import HistoryReader, PastScenario, RecordedScenarios, ResultQuery
from meshkit_chaos.history.stores.folder import Store
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.verdict.model import Verdict
lazy from meshkit_chaos.verdict.evaluation import judge
lazy from meshkit_chaos.verdict.results import Results, read_results

_MAX_SEARCHED = 30
"""The number of a branch's newest invocations that are searched for one that ran a whole scenario file."""


@dataclass(frozen=True)
class Records:
    """Lookups by invocation. They find nothing if its records are unreadable."""

    recorded: Callable[[str], RecordedScenarios | None] = lambda _: None
    verdicts: Callable[[str, Scenario], Mapping[str, Verdict]] = lambda _invocation, _scenario: {}
    """The verdicts by run id, under another version of one scenario."""


def open_records(index: IndexReader, store: Store) -> Records:
    """Return the lookups for a history."""
    list_month = cache(partial(StoredFiles.list_results, store))

    @cache
    def read_definitions(invocation: str) -> RecordedScenarios | None:
        if (bundle := index.bundle_of(invocation)) is None:
            return None
        try:
            record = list_month(month_of(bundle)).read_record(bundle)
            return (record and record.read_definitions()) or read_recorded_scenarios(unpack_bundle(bundle, store.read(bundle)))
        except HistoryProblem:
            return None

    return Records(read_definitions, partial(_evaluate_records, index, store))


def _evaluate_records(index: IndexReader, store: Store, invocation: str, scenario: Scenario) -> Mapping[str, Verdict]:
    with _stored_results(index, store, invocation) as results:
        runs = zip(results.verdict.runs, results.records, strict=True) if results else ()
        return {run.run: judge(record, scenario=scenario) for run, record in runs if record and run.scenario == scenario.id}


@contextmanager
def _stored_results(index: IndexReader, store: Store, invocation: str) -> Iterator[Results | None]:
    name, results = index.bundle_of(invocation), None
    with ExitStack() as stack:
        with suppress(ChaosError, OSError):
            if name is not None:
                folder = Path(stack.enter_context(TemporaryDirectory(prefix="meshkit-chaos-")))
                write_evidence(unpack_bundle(name, store.read(name)), folder)
                results = read_results(folder)
        yield results


class RecordedBranch:
    """A branch's scenarios as its newest runs had them. This stands in for git where git lacks a scenario file."""

    def __init__(self, reader: HistoryReader, records: Records, names: tuple[str, ...]) -> None:
        """``names`` are the branch's possible names. The first one with results applies."""
        self._reader, self._records = reader, records
        queries = (ResultQuery(subject={"branch": name}, newest=1, invalidated=True) for name in names)
        self.newest = {one.scenario: one for one in next(filter(None, map(reader.results, queries)), ())}
        self.name = next((one.subject["branch"] for one in self.newest.values()), "")

    def has_dropped(self, result: PastScenario) -> bool:
        """Return whether the branch has run a result's whole scenario file without that scenario, and not with it since."""
        last = self.newest.get(result.scenario)
        since = self._reader.invocations(since=last.at + 1 if last else None) if self.name else ()
        for invocation in [one for one in since if one.subject.get("branch") == self.name][:_MAX_SEARCHED]:
            ran = self._records.recorded(invocation.invocation) if result.scenario not in invocation.announced else None
            if ran is not None and ran.whole and ran.file == self._file_of(last or result):
                return True
        return False

    def find_definition(self, scenario: str) -> DefinedScenario | None:
        """Return a scenario as the branch last ran it from committed files."""
        query = ResultQuery(scenarios=(scenario,), subject={"branch": self.name}, newest=5, invalidated=True)
        for result in self._reader.results(query) if scenario in self.newest else ():
            ran = None if result.context.is_experiment else self._records.recorded(result.invocation)
            if ran is not None and scenario in ran.scenarios:
                return DefinedScenario(
                    scenario=ran.without_options(scenario),
                    file=result.context.file,
                    commit="",
                    where=f"on {self.name}, as of {format_utc_minute(result.at)}",
                    recorded_environment=ran.environments.get(scenario),
                )
        return None

    def _file_of(self, result: PastScenario) -> str:
        ran = self._records.recorded(result.invocation)
        return ran.file if ran is not None else result.context.file
