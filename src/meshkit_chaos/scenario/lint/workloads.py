"""Lint how scenarios use workloads, and report risks that the environment has not accepted."""

from collections.abc import Collection, Iterable, Mapping
from typing import Final

from meshkit_chaos.scenario.builders.indicators import LintContext, find_workload
from meshkit_chaos.scenario.builders.scenarios import ScenarioDraft
from meshkit_chaos.scenario.environment.model import EnvironmentDescription, RiskName
from meshkit_chaos.scenario.model import FaultStep
from meshkit_chaos.scenario.yaml.problems import Location
from meshkit_chaos.slo.workload import Workload


def report_risk(
    at: Location, rule: str, message: str, *, hint: str, risk: RiskName, environment: EnvironmentDescription | None
) -> None:
    """Report an error, or a warning if the environment accepts the risk or is unknown."""
    if environment is None or risk in (environment.accepted_risks or ()):
        at.report(rule, message, hint=hint, severity="warning")
    else:
        at.report(rule, message, hint=f"{hint}; to run anyway, add `accept_risks: [{risk}]` to {environment.path}")


_DATA_LOSING_FAULTS: Final = ("power-loss", "corrupt-file", "upgrade")


def lint_workload_objectives(draft: ScenarioDraft, context: LintContext) -> None:
    """Report an objective on an unknown workload, and objectives whose models do not measure the loss in question."""
    models: dict[str, Location] = {}
    for objective, at in zip(draft.scenario.objectives, draft.objectives_at, strict=True):
        workload = find_workload(objective.indicator, context, at=at.child(objective.form)) if objective.on_workload else None
        if workload is not None and bool(workload.load) != (objective.type.measures == "requests"):
            message = f"`{objective.form}` cannot evaluate {workload.name}, whose model is {workload.model}"
            hint = f"write {_example_objective(workload)}"
            at.child(objective.form).report("MC144", message, hint=hint)
        elif workload is not None and objective.latency and objective.latency >= workload.timeout:
            message = f"a request times out after {workload.timeout}, so a latency of {objective.latency} cannot be measured"
            at.child("latency").report(
                "MC144", message, hint=f"raise the `timeout` of {workload.name} above {objective.latency}"
            )
        elif objective.failed_share and objective.failed_share.value >= 1:
            at.child("failed").report(
                "MC105", "every request may fail, so this limit has no effect", hint="use a smaller share"
            )
        elif workload is not None and objective.within and objective.within.ns and workload.model not in ("set", "queue"):
            message = f"the {workload.model} model does not count lost writes, so `lose` has no effect"
            at.child("lose").report("MC144", message, hint="remove `lose`, or use a workload with `model: set`", of_key=True)
        if workload is not None:
            models.setdefault(workload.model, at.child(objective.form))
    faults = [
        step.step.fault for step in draft.steps if isinstance(step.step, FaultStep) and step.step.fault in _DATA_LOSING_FAULTS
    ]
    if faults and "register" in models and models.keys().isdisjoint({"set", "queue"}):
        message = f"a register can pass although the {faults[0]} fault loses data, because the next write hides the loss"
        hint = "also check a workload of the set model"
        report_risk(models["register"], "MC147", message, hint=hint, risk="unseen-loss", environment=context.environment)


def _example_objective(workload: Workload) -> str:
    return f"{{{'serve' if workload.load else 'consistent'}: {workload.name}}}"


def lint_workload_names(
    drafts: Iterable[ScenarioDraft], workloads: Mapping[str, Workload], indicators: Collection[str], *, at: Location
) -> None:
    """Report a workload that has the name of an indicator, and warn about one that no scenario runs."""
    used = {name for draft in drafts for name in draft.scenario.named_workloads}
    for name, workload in workloads.items():
        if name in indicators:
            at.child(name).report("MC110", f"an indicator is also called {name!r}", hint="rename one of them", of_key=True)
        elif name not in used:
            hint = f"add the objective {_example_objective(workload)}, or delete the workload"
            at.child(name).report("MC114", f"no scenario uses the workload {name!r}", hint=hint, of_key=True)
