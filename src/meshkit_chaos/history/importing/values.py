"""Conversion of an invocation's results into the values that the history stores.

The same results give the same values on every machine.
"""

import hashlib
from collections.abc import Mapping
from typing import Final

import msgspec
from msgspec import structs

from meshkit_chaos.history.model import PastInvocation, PastObjective, PastRun, PastScenario, RunContext, RunDetails
from meshkit_chaos.history.views.rerun_command import with_environment_file
from meshkit_chaos.plan import Plan, compile_steps
from meshkit_chaos.plan.planner import with_deadlines
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.json_codec import encode
from meshkit_chaos.verdict.failure_causes import best_possible_verdict, find_failure_causes, open_checks
from meshkit_chaos.verdict.invocation_log import InvocationStarted
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.executables import BinaryFacts
from meshkit_chaos.verdict.journal.record import Record
from meshkit_chaos.verdict.journal.tested_build import members_under_test
from meshkit_chaos.verdict.model import Finding, Measurement, Repetition, Verdict, VerdictName
from meshkit_chaos.verdict.repeats.excused_misses import has_excused_miss
from meshkit_chaos.verdict.repeats.invocation import worst_environment_state
from meshkit_chaos.verdict.repeats.scenario import objective_verdicts
from meshkit_chaos.verdict.results import Results
from meshkit_chaos.verdict.tested_files import INPUTS, SETTINGS, FileList, hash_list


def to_history_values(results: Results) -> tuple[PastInvocation, tuple[PastScenario, ...]]:
    """Convert an invocation's results into the values that the history stores for it and for each scenario.

    Scenarios are in planned order, and those without a result are included. Raises ValueError for a what-if verdict (one that
    was recomputed with other limits than the run used), which is never stored.
    """
    verdict, started = results.verdict, results.started
    if verdict.what_if:
        raise ValueError("a what-if verdict cannot be stored in the history")
    records = {run.run: record for run, record in zip(verdict.runs, results.records, strict=True)}
    verdicts = {run.run: run for run in verdict.runs}
    invocation = PastInvocation(
        invocation=started.invocation,
        at=started.wall_ns,
        subject=dict(started.subject),
        verdict=verdict.verdict,
        environment=verdict.environment,
        sentence=verdict.sentence,
        tool=started.tool,
        file_digest=started.file_digest,
        announced=tuple(scenario.id for scenario in started.scenarios),
    )
    scenarios = tuple(
        _to_past_scenario(one, results, invocation, [verdicts[run] for run in one.runs], records) for one in verdict.scenarios
    )
    return invocation, scenarios


def _to_past_scenario(
    repetition: Repetition,
    results: Results,
    invocation: PastInvocation,
    runs: list[Verdict],
    records: Mapping[str, Record | None],
) -> PastScenario:
    """Convert the combined verdict of a scenario's repeated runs into the result that the history stores."""
    announced = next((scenario for scenario in results.started.scenarios if scenario.id == repetition.scenario), None)
    known_class = next((run.environment_class for run in runs if run.environment_class), results.started.environment_class)
    context = _build_run_context(results.started, next((records[run.run] for run in runs), None))
    context = structs.replace(context, edited=context.edited or results.edited.get(repetition.scenario, ()))
    needs_recovery = worst_environment_state(runs) not in ("clean", "untouched")
    return PastScenario(
        invocation=invocation.invocation,
        scenario=repetition.scenario,
        title=repetition.title,
        verdict=repetition.verdict,
        sentence=_result_sentence(repetition, runs),
        at=invocation.at,
        subject=invocation.subject,
        environment=worst_environment_state(runs),
        environment_class=known_class,
        flaky=repetition.flaky,
        severity=repetition.severity,
        owner=repetition.owner,
        modules=next((run.modules for run in runs if run.modules), announced.modules if announced else ()),
        tags=next((run.tags for run in runs if run.tags), announced.tags if announced else ()),
        objectives=dict(repetition.objectives),
        was=announced.was if announced else "",
        context=structs.replace(context, out=results.started.out) if needs_recovery else context,
        runs=tuple(_to_past_run(run, record) for run in runs if (record := records[run.run]) is not None),
    )


def _build_run_context(started: InvocationStarted, record: Record | None) -> RunContext:
    """Return the command-line options, settings digest and CI details with which a scenario was started.

    If the invocation log has no options, ``--env`` is taken from the run's plan.
    """
    environment = record.started.plan.environment if record is not None and record.started is not None else None
    scenario = record.started.plan.scenario.id if record is not None and record.started is not None else ""
    options = started.options
    if options is None:
        options = ("--env", environment.path) if environment is not None and environment.path else ()
    context = RunContext(
        options=options,
        built_from=started.built_from,
        settings=plan_digest(record, binaries=False) if record is not None else "",
        unseeded_settings=_unseeded_settings(record) if record is not None else "",
        ci_run=started.ci_run,
        ci_attempt=started.ci_attempt,
        content=started.content,
        tree=started.tree,
        system=summarise_system(started.system, record),
        unconfirmed=started.unconfirmed,
        prebuilt=started.prebuilt.get(scenario, ()),
        checkout=started.checkout or started.scenario_checkouts.get(scenario, ""),
        edited=started.edited,
        edited_settings=started.edited_settings,
        edited_tests=started.edited_tests,
        outdated=started.outdated,
        directory=started.directory,
        default_environment=started.environment_file if started.directory and "--env" not in options else "",
        shard=next((one.removeprefix("shard:") for one in started.selection if one.startswith("shard:")), ""),
    ).with_file(started.file)
    if not context.names_running_environment or environment is None or not environment.path:
        return context
    rerun = RunContext(options=context.options, built_from=context.built_from)
    deployed = structs.replace(environment, path=started.environment_file or environment.path)
    return structs.replace(context, redeployed=with_environment_file(rerun, deployed))


def summarise_system(system: FileList, record: Record | None) -> FileList:
    """Reduce the list of a run's system to the four hashes that ``compare_builds`` needs."""
    if not system:
        return {}
    names = {one.name for one in record.started.plan.environment.members} if record and record.started else set()
    members = [one for one in (record and members_under_test(record)) or () if one.name in names]
    declared = {binary.digest for member in members for binary in member.executables}
    return {
        "settings": system[SETTINGS],
        "inputs": system[INPUTS],
        "files": hash_list({path: digest for path, digest in system.items() if path not in (SETTINGS, INPUTS)}),
        # An undeclared program may be an interpreter, which is the same for all builds.
        "programs": hash_list({one: one for one in (*declared, *(member.binary_digest for member in members))})
        if declared
        else "",
    }


def _result_sentence(repetition: Repetition, runs: list[Verdict]) -> str:
    """Return a scenario's summary, with the reason if it is invalid, because later readers do not have the record."""
    findings = (finding for run in runs for finding in run.findings)
    why = next(
        (repetition for repetition in findings if repetition.about != "objective" and repetition.verdict == "invalid"), None
    )
    if repetition.verdict != "invalid" or why is None:
        return repetition.sentence
    return f"{repetition.sentence}: {why.sentence}{f'; {why.hint}' if why.hint else ''}"


def _to_past_run(verdict: Verdict, record: Record) -> PastRun:
    """Convert a run's verdict and record into the value that the history stores for it."""
    begun, ended = run_time_span(record)
    return PastRun(
        run=verdict.run,
        number=verdict.repeat,
        verdict=verdict.verdict,
        outcome=verdict.outcome,
        environment=verdict.environment,
        started=begun,
        ended=ended,
        environment_class=verdict.environment_class,
        plan_digest=plan_digest(record),
        journal_digest=verdict.journal_digest,
        seed=verdict.seed,
        tool=verdict.tool,
        binaries=dict(verdict.binaries),
        executables=deployed_executables(record),
        faults=effective_faults(record),
        objectives=past_objectives(verdict),
        moment=verdict.moment,
        spread=None if verdict.aimed else verdict.spread,
        details=_run_details(verdict),
    )


def _run_details(verdict: Verdict) -> RunDetails:
    counted = [one for one in verdict.findings if not one.informational]
    checks = best_possible_verdict(verdict)
    missed = (finding.id for finding in counted if finding.about == "objective" and finding.verdict == "fail")
    return RunDetails(
        checks=checks,
        cause=next((finding.sentence for finding in open_checks(verdict) if finding.verdict == checks), ""),
        missed=(*missed, *find_failure_causes(verdict)),
        excused=tuple(one.id for one in counted if one.about == "objective" and has_excused_miss(verdict, one.id)),
        busy=bool(verdict.busy),
        anomalies={one.id: count for one in counted if one.history and (count := sum(one.history.anomalies.values()))},
    )


def run_time_span(record: Record) -> tuple[int, int]:
    """Return the times of a run's first and last event in ns since the epoch, or zeros if it never started."""
    if record.started is None:
        return 0, 0
    return record.started.wall_ns, record.started.wall_ns + record.entries[-1].t - record.entries[0].t


def plan_digest(record: Record, *, binaries: bool = True) -> str:
    """Return the SHA-256 of a run's plan without its seed and injection timing, or an empty string without a plan.

    Runs with the same digest did the same to the same kind of system. The timing is stored separately, so that older versions,
    which do not know it, compute the same digest. Without ``binaries``, two builds of one environment have the same digest.
    """
    return _hash_plan(record.started.plan, binaries=binaries) if record.started is not None else ""


def _unseeded_settings(record: Record) -> str:
    """Return the settings digest of a run's plan with the steps of the seed 0, or "" if its own seed gives the same steps."""
    if record.started is None or (plan := record.started.plan).control:
        return ""
    own, steps = (compile_steps(plan.scenario.steps, members=plan.capabilities.members, seed=one) for one in (plan.seed, 0))
    if own == steps:
        return ""
    return _hash_plan(structs.replace(plan, nodes=with_deadlines(steps, plan.scenario, plan.environment)), binaries=False)


def _hash_plan(original: Plan, *, binaries: bool) -> str:
    always = structs.replace(original.scenario, spread=Duration(0))
    encoded = encode(structs.replace(original, seed=0, moment=Duration(0), aimed=False, scenario=always))
    for absent in _UNSET_STEP_FIELDS:
        encoded = encoded.replace(absent, b"")
    plan = msgspec.json.decode(encoded)
    environment = plan["environment"]
    for binary in () if binaries else environment["binaries"].values():
        binary["digest"] = ""
    del plan["page_age"], plan["alerts_need_a_chance"]  # they follow from the environment and the release
    plan["capabilities"].pop("conditions", None)  # only a capability; the steps show what the run did
    for derived in ("lasting", "workloads"):  # they follow from the steady state and the objectives
        plan["scenario"]["rollback"].pop(derived, None)
    external = (environment["metrics"] or {}).get("external") or {}
    for section, added in (
        (plan, _PLAN_DEFAULTS),
        (plan["scenario"], _SCENARIO_DEFAULTS),
        (environment, _ENVIRONMENT_DEFAULTS),
        (environment["simulated"] or {}, _SIMULATED_DEFAULTS),
        ((environment["simulated"] or {}).get("lease") or {}, _LEASE_DEFAULTS),
        (environment["metrics"] or {}, _METRICS_DEFAULTS),
        (external, _EXTERNAL_DEFAULTS),
        (plan["scenario"]["steady_state"], _STEADY_STATE_DEFAULTS),
        *((one, _CLIENT_DEFAULTS) for one in environment["clients"]),
        *((one, _MEMBER_DEFAULTS) for one in environment["members"]),
        *((one, _INDICATOR_DEFAULTS) for one in plan["scenario"]["indicators"]),
        *((one["probe"] or {}, _PROBE_DEFAULTS) for one in plan["scenario"]["indicators"]),
    ):
        for key, default in added.items():
            if key in section and section[key] == default:
                del section[key]
    return hashlib.sha256(encode(plan)).hexdigest()


_UNSET_STEP_FIELDS: Final = (b',"dependency":null', b',"same":false', b',"between":null', b',"binary":false')
"""The encoded fields of steps that do not use them. User text cannot contain them, because its quotes are escaped."""
_PLAN_DEFAULTS: Final[dict[str, object]] = {"moment": "0s", "aimed": False}
_SCENARIO_DEFAULTS: Final[dict[str, object]] = {"spread": "0s", "workloads": []}
_ENVIRONMENT_DEFAULTS: Final[dict[str, object]] = {
    "settings": {},
    "lever_lag": "30s",
    "tls": None,
    "given": [],
    "lease": "",
    "dependencies": [],
    "certificates": None,
    "named_levers": {},
    "drain": None,
    "disk": 0,
    "clock": "",
}
_SIMULATED_DEFAULTS: Final[dict[str, object]] = {"lease": None}
_LEASE_DEFAULTS: Final[dict[str, object]] = {"store": ""}
_METRICS_DEFAULTS: Final[dict[str, object]] = {"job": ""}
_INDICATOR_DEFAULTS: Final[dict[str, object]] = {"alert": False}
_EXTERNAL_DEFAULTS: Final[dict[str, object]] = {"select": ""}
_STEADY_STATE_DEFAULTS: Final[dict[str, object]] = {"within": str(Duration(0))}
_MEMBER_DEFAULTS: Final[dict[str, object]] = {"user": ""}
_CLIENT_DEFAULTS: Final[dict[str, object]] = {"user": "", "once": False}
_PROBE_DEFAULTS: Final[dict[str, object]] = {"asked_from": ""}
"""The defaults of the fields that the oldest plans lack.

A field at its default is left out of the digest, so that stored digests stay valid. Add every new plan field to these tables.
"""


def deployed_executables(record: Record) -> tuple[BinaryFacts, ...]:
    """Return the environment's binaries as verified at deployment, each once, sorted by name."""
    if (members := members_under_test(record)) is not None:
        executables = [one for member in members for one in member.executables]
    else:
        executables = [one for _, taken in record.of(ev.FingerprintTaken) for one in taken.executables or ()]
    found = {one.name: one for one in executables}
    return tuple(found[name] for name in sorted(found))


def effective_faults(record: Record) -> tuple[str, ...]:
    """Return the kinds of faults that took effect on a member, in the order in which they were started."""
    effective = {observed.node for _, observed in record.of(ev.EffectObserved) if observed.bit}
    return tuple(dict.fromkeys(intent.fault for _, intent in record.of(ev.FaultIntended) if intent.node in effective))


def past_objectives(verdict: Verdict) -> tuple[PastObjective, ...]:
    """Convert a run's causes of failure and its objectives for the history. Informational objectives keep their own verdict."""
    joined = objective_verdicts(verdict)
    causes = (
        PastObjective(name=cause, verdict="fail", sentence=finding.sentence)
        for cause, finding in find_failure_causes(verdict).items()
    )
    objectives = (finding for finding in verdict.findings if finding.about == "objective")
    return (*causes, *(_to_past_objective(finding, joined.get(finding.id, finding.verdict)) for finding in objectives))


def _to_past_objective(finding: Finding, verdict: VerdictName) -> PastObjective:
    """Convert the evaluation of one objective in a run into the value that the history stores, with this verdict."""
    measured, history = finding.measured, finding.history
    if history and history.lost_for is not None:  # stored like a recovery time, so trends, limits and overrides apply to it
        measured = Measurement(lo=history.lost_for, hi=history.lost_for, limit=history.may_lose, resolution=0, window=(0, 0))
    return PastObjective(
        name=finding.id,
        verdict=verdict,
        sentence=finding.sentence,
        indicator=finding.indicator,
        informational=finding.informational,
        lo=measured.lo if measured else None,
        hi=measured.hi if measured else None,
        limit=measured.limit or None if measured else None,
        resolution=measured.resolution if measured else None,
    )
