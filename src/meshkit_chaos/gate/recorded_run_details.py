"""Details for the gate's messages that the history's index lacks, read from the records of the runs."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from msgspec import structs

from meshkit_chaos.errors import ChaosError
from meshkit_chaos.gate.evidence_collection import Evidence
from meshkit_chaos.gate.relaxed_scenarios import ScenarioSources
from meshkit_chaos.history.data_model import PastObjective, PastRun, PastScenario
from meshkit_chaos.history.rerun_command_line import with_environment_file
from meshkit_chaos.history.result_grouping_by_cluster import cluster_of, group_by_cluster
from meshkit_chaos.judge.verdict_and_finding_types import Finding, Verdict
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.scenario.model import Scenario

if TYPE_CHECKING:
    from meshkit_chaos.campaign.result_loader import Results
    from meshkit_chaos.history.file_store import Store
    from meshkit_chaos.history.index_reader import IndexReader


def with_environment_files(evidence: Evidence, sources: ScenarioSources) -> Evidence:
    """Replace each ``--env ID`` in the results' options with the file that ``env up`` deployed.

    Suggested commands copy these options. By then, that environment may be gone, or may be running another build.
    """
    deployed: dict[tuple[str, str, str], EnvironmentDescription | None] = {}

    def resolve(result: PastScenario) -> PastScenario:
        if not result.context.names_running_environment:
            return result
        key = (result.context.environment, cluster_of(result), result.context.settings)
        if deployed.get(key) is None and (record := sources.recorded(result.invocation)):
            deployed[key] = record.environments.get(result.scenario)
        if (environment := deployed.get(key)) and (redeployed := result.context.redeployed):
            environment = structs.replace(environment, path=redeployed.environment)  # `env up` may have used another checkout
        return structs.replace(result, context=with_environment_file(result.context, environment))

    return _map_results(evidence, resolve)


def without_unknown_variables(evidence: Evidence, sources: ScenarioSources) -> Evidence:
    """Remove from other builds' results the ``--var`` options that this build's environment file would reject."""
    own = {result.invocation for results in evidence.tested.values() for result in results}

    def restrict(result: PastScenario) -> PastScenario:
        if result.invocation in own or not result.context.variables or evidence.files is None:
            return result
        defined = evidence.files.find(evidence.stands_for.get(result.scenario, result.scenario))
        path = result.context.with_paths(evidence.environment_paths).environment or (defined and defined.built_environment)
        if not path or (environment := sources.own_environment(path)) is None:
            return result
        known = {name: value for name, value in result.context.variables.items() if name in environment.vars}
        return structs.replace(result, context=result.context.with_variables(known))

    return _map_results(evidence, restrict)


def with_verdict_reasons(evidence: Evidence, sources: ScenarioSources) -> Evidence:
    """Make the sentence of each objective that the gate may quote explain that objective's verdict.

    The index lowers an objective's verdict if another check of the run did not pass, but keeps the objective's own sentence.
    """
    newest = (group[0] for results in evidence.tested.values() for group in group_by_cluster(results).values())
    undecided = {(one.invocation, one.scenario) for one in newest if one.verdict in ("inconclusive", "invalid")}
    dirty = (one for results in evidence.tested.values() for one in results if one.environment == "dirty")
    undecided.update((one.invocation, one.scenario) for one in dirty if one.verdict == "inconclusive")
    own = {result.invocation for results in evidence.tested.values() for result in results}

    def explain(result: PastScenario) -> PastScenario:
        misleading = any(one.verdict == result.verdict and _met_limit(one) for run in result.runs for one in run.objectives)
        if result.verdict == "pass" or result.invocation not in own:
            return result
        if not misleading and (result.invocation, result.scenario) not in undecided:  # evaluating a record takes time
            return result
        runs = (_with_reasons(run, sources.findings(result.invocation).get(run.run, ())) for run in result.runs)
        return structs.replace(result, runs=tuple(runs))

    return _map_results(evidence, explain)


def _with_reasons(run: PastRun, findings: tuple[Finding, ...]) -> PastRun:
    """Give each objective of a run the sentence of the finding that caused its verdict."""

    def reason(objective: PastObjective) -> str:
        causes = [one for one in findings if one.verdict == objective.verdict and not one.informational]
        if objective.verdict == "pass" or any((one.about, one.id) == ("objective", objective.name) for one in causes):
            return objective.sentence
        fallback = "" if findings or _met_limit(objective) else objective.sentence
        return next((one.sentence for one in causes if one.about != "objective"), fallback)

    return structs.replace(run, objectives=tuple(structs.replace(one, sentence=reason(one)) for one in run.objectives))


def _met_limit(objective: PastObjective) -> bool:
    return objective.hi is not None and objective.limit is not None and objective.hi <= objective.limit


def load_findings(index: IndexReader, store: Store, invocation: str) -> Mapping[str, tuple[Finding, ...]]:
    """Evaluate the records of a past invocation, and return the findings by run id. Empty if the records are unreadable."""
    with _stored_results(index, store, invocation) as results:
        return {run.run: run.findings for run in results.verdict.runs} if results else {}


def reevaluate_records(index: IndexReader, store: Store, invocation: str, scenario: Scenario) -> Mapping[str, Verdict]:
    """Evaluate a past invocation's runs of a scenario with another version of it, and return the verdicts by run id."""
    from meshkit_chaos.judge.run_evaluation import judge  # noqa: PLC0415  # start-up time

    with _stored_results(index, store, invocation) as results:
        runs = zip(results.verdict.runs, results.records, strict=True) if results else ()
        return {run.run: judge(record, scenario=scenario) for run, record in runs if record and run.scenario == scenario.id}


@contextmanager
def _stored_results(index: IndexReader, store: Store, invocation: str) -> Iterator[Results | None]:
    """Unpack and evaluate the records of a past invocation. Yields None if they are unreadable."""
    from meshkit_chaos.campaign.result_loader import read_results  # noqa: PLC0415  # start-up time
    from meshkit_chaos.history.evidence_archives import unpack_bundle, write_evidence  # noqa: PLC0415  # start-up time

    name, results = index.bundle_of(invocation), None
    with ExitStack() as stack:
        with suppress(ChaosError, OSError):
            if name is not None:
                folder = Path(stack.enter_context(TemporaryDirectory(prefix="meshkit-chaos-")))
                write_evidence(unpack_bundle(name, store.read(name)), folder)
                results = read_results(folder)
        yield results


def _map_results(evidence: Evidence, change: Callable[[PastScenario], PastScenario]) -> Evidence:
    """Apply a change to the build's results, and to the earlier results that the gate reports with them."""
    tested, trail = (
        {name: tuple(map(change, results)) for name, results in held.items()} for held in (evidence.tested, evidence.trail)
    )
    return structs.replace(evidence, tested=tested, trail=trail)
