"""The options with which a team normally runs a scenario. Suggested commands use these, and not somebody's experiment."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence

from msgspec import structs

from meshkit_chaos.history.data_model import PastScenario, RunContext
from meshkit_chaos.history.result_grouping_by_cluster import cluster_of
from meshkit_chaos.text_formatting import PLACEHOLDER


def usual_environment_first(results: Sequence[PastScenario], earlier: Sequence[PastScenario]) -> list[PastScenario]:
    """Sort results so that those with their cluster's usual ``--env`` come first.

    That is the ``--env`` of the newest nightly run in ``earlier``. Without a nightly run, it is the most frequent one, and
    the scenario's own environment wins a tie.
    """
    counts = Counter((cluster_of(one), one.context.environment) for one in reversed(earlier))
    usual = dict(sorted(counts, key=lambda pair: (counts[pair], not pair[1])))
    usual |= {cluster_of(one): one.context.environment for one in reversed(earlier) if is_nightly(one)}
    return sorted(results, key=lambda one: usual.get(cluster_of(one)) not in (None, one.context.environment))


def usual_options(template: PastScenario, others: Iterable[PastScenario], *, same_build: bool) -> RunContext:
    """Return the options of ``template``, corrected by the ``others`` that ran in the same cluster and environment.

    Variables that the team does not usually set are left out. A variable may name the binary under test, so its value is
    kept only for the ``same_build``. If the template could not start, its options may be the cause, so the variables and the
    native build are those of runs that did start.
    """
    context, place = template.context, (cluster_of(template), template.context.environment)
    by_run = {(one.invocation, one.scenario): one for one in (template, *others)}
    alike = [one for one in by_run.values() if (cluster_of(one), one.context.environment) == place and _has_started(one)]
    alike.sort(key=lambda one: one.at, reverse=True)
    usual = _find_usual_variables([template] if not alike and template.verdict == "invalid" else alike)
    if _has_started(template):
        kept = {name: value if same_build else PLACEHOLDER for name, value in context.variables.items() if name in usual}
        return context.with_variables(kept)
    if alike and set(usual) == context.variables.keys():  # they did not work, so a variable may have become necessary
        usual = list(alike[0].context.variables)
    built_from = next(filter(None, (one.context.built_from for one in (template, *alike))), "")
    return structs.replace(context.with_variables(dict.fromkeys(usual, PLACEHOLDER)), built_from=built_from)


def _find_usual_variables(results: Sequence[PastScenario]) -> list[str]:
    """Return the names of the variables that the newest nightly run set, or else most runs. ``results`` are newest first."""
    reference = next(([one] for one in results if is_nightly(one)), results)
    counts = Counter(name for one in reference for name in one.context.variables)
    return [name for name, count in counts.items() if 2 * count > len(reference)]


def usual_window(results: Iterable[PastScenario]) -> int:
    """Return the injection window of the newest nightly run in ns, or 0 if it had none."""
    newest = max((one for one in results if is_nightly(one) and one.runs), key=lambda one: one.at, default=None)
    return (newest.runs[0].spread or 0) if newest else 0


def is_nightly(result: PastScenario) -> bool:
    """Return whether a result has the label of the generated nightly pipeline."""
    return result.subject.get("trigger") == "nightly"


def _has_started(result: PastScenario) -> bool:
    """Return whether a result's system was deployed and steady, which shows that its options work."""
    return bool(result.runs) and result.verdict not in ("invalid", "not-run")
