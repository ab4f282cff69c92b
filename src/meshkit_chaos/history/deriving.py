"""Conversion of an invocation's results into the values that the history stores.

The same results give the same values on every machine.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from typing import Final

import msgspec
from msgspec import structs

from meshkit_chaos.campaign.log import InvocationStarted
from meshkit_chaos.campaign.results import Results
from meshkit_chaos.history.model import PastInvocation, PastObjective, PastRun, PastScenario, RunContext
from meshkit_chaos.journal import events as ev
from meshkit_chaos.journal.binaries import BinaryFacts
from meshkit_chaos.journal.record import Record
from meshkit_chaos.judge.invocation import worst_environment
from meshkit_chaos.judge.repeats import objective_verdicts
from meshkit_chaos.judge.verdict import Finding, Repetition, Verdict, VerdictName
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.codec import encode


def past(results: Results) -> tuple[PastInvocation, tuple[PastScenario, ...]]:
    """Convert results into the history's record of the invocation and of each scenario, in announced order.

    Scenarios without a result are included. Raises ValueError for a what-if verdict, which is never stored.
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
        _scenario(one, results, invocation, [verdicts[run] for run in one.runs], records) for one in verdict.scenarios
    )
    return invocation, scenarios


def _scenario(
    one: Repetition, results: Results, invocation: PastInvocation, runs: list[Verdict], records: Mapping[str, Record | None]
) -> PastScenario:
    announced = next((told for told in results.started.scenarios if told.id == one.scenario), None)
    known_class = next((run.environment_class for run in runs if run.environment_class), results.started.environment_class)
    return PastScenario(
        invocation=invocation.invocation,
        scenario=one.scenario,
        title=one.title,
        verdict=one.verdict,
        sentence=_sentence(one, runs),
        at=invocation.at,
        subject=invocation.subject,
        environment=worst_environment(runs),
        environment_class=known_class,
        flaky=one.flaky,
        severity=one.severity,
        owner=one.owner,
        modules=next((run.modules for run in runs if run.modules), announced.modules if announced else ()),
        tags=next((run.tags for run in runs if run.tags), announced.tags if announced else ()),
        objectives=dict(one.objectives),
        was=announced.was if announced else "",
        context=_context(results.started, next((records[run.run] for run in runs), None)),
        runs=tuple(_run(run, record) for run in runs if (record := records[run.run]) is not None),
    )


def _context(started: InvocationStarted, record: Record | None) -> RunContext:
    """Return how a scenario was started. For records without options, ``--env`` is taken from the plan."""
    environment = record.started.plan.environment if record is not None and record.started is not None else None
    options = started.options
    if options is None:
        options = ("--env", environment.path) if environment is not None and environment.path else ()
    context = RunContext(
        options=options,
        built_from=started.built_from,
        settings=plan_digest(record, binaries=False) if record is not None else "",
        ci_run=started.ci_run,
        shard=next((one.removeprefix("shard:") for one in started.selection if one.startswith("shard:")), ""),
    )
    return context.with_file(started.file)


def _sentence(one: Repetition, runs: list[Verdict]) -> str:
    """Return a scenario's summary, with the reason if it is invalid, because later readers do not have the record."""
    findings = (finding for run in runs for finding in run.findings)
    why = next((one for one in findings if one.about != "objective" and one.verdict == "invalid"), None)
    if one.verdict != "invalid" or why is None:
        return one.sentence
    return f"{one.sentence}: {why.sentence}{f'; {why.hint}' if why.hint else ''}"


def _run(verdict: Verdict, record: Record) -> PastRun:
    begun, ended = instants(record)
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
        executables=executables(record),
        faults=faults(record),
        objectives=past_objectives(verdict),
        moment=verdict.moment,
        spread=None if verdict.aimed else verdict.spread,
    )


def instants(record: Record) -> tuple[int, int]:
    """Return the times of a run's first and last event in ns since the epoch, or zeros if it never started."""
    if record.started is None:
        return 0, 0
    return record.started.wall_ns, record.started.wall_ns + record.entries[-1].t - record.entries[0].t


def plan_digest(record: Record, *, binaries: bool = True) -> str:
    """Return the SHA-256 of a run's plan without its seed and injection timing, or an empty string without a plan.

    Runs with the same digest did the same to the same kind of system. The timing is stored separately, so that older versions,
    which do not know it, compute the same digest. Without ``binaries``, two builds of one environment have the same digest.
    """
    if record.started is None:
        return ""
    told = record.started.plan
    always = structs.replace(told.scenario, spread=Duration(0))
    encoded = encode(structs.replace(told, seed=0, moment=Duration(0), aimed=False, scenario=always))
    for absent in _ABSENT:
        encoded = encoded.replace(absent, b"")
    plan = msgspec.json.decode(encoded)
    environment = plan["environment"]
    for binary in () if binaries else environment["binaries"].values():
        binary["digest"] = ""
    plan["capabilities"].pop("conditions", None)  # only a capability; the steps show what the run did
    external = (environment["metrics"] or {}).get("external") or {}
    for place, added in (
        (plan, _PLAN),
        (plan["scenario"], _SCENARIO),
        (environment, _ENVIRONMENT),
        (environment["simulated"] or {}, _SIMULATED),
        ((environment["simulated"] or {}).get("lease") or {}, _LEASE),
        (environment["metrics"] or {}, _METRICS),
        (external, _EXTERNAL),
        (plan["scenario"]["steady_state"], _STEADY_STATE),
        *((one, _CLIENT) for one in environment["clients"]),
        *((one, _MEMBER) for one in environment["members"]),
        *((one, _INDICATOR) for one in plan["scenario"]["indicators"]),
        *((one["probe"] or {}, _PROBE) for one in plan["scenario"]["indicators"]),
    ):
        for key, usual in added.items():
            if key in place and place[key] == usual:
                del place[key]
    return hashlib.sha256(encode(plan)).hexdigest()


_ABSENT: Final = (b',"dependency":null', b',"same":false', b',"between":null', b',"binary":false')
"""The encoded fields of steps that do not use them. User text cannot contain them, because its quotes are escaped."""
_PLAN: Final[dict[str, object]] = {"moment": "0s", "aimed": False}
_SCENARIO: Final[dict[str, object]] = {"spread": "0s"}
_ENVIRONMENT: Final[dict[str, object]] = {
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
_SIMULATED: Final[dict[str, object]] = {"lease": None}
_LEASE: Final[dict[str, object]] = {"store": ""}
_METRICS: Final[dict[str, object]] = {"job": ""}
_INDICATOR: Final[dict[str, object]] = {"alert": False}
_EXTERNAL: Final[dict[str, object]] = {"select": ""}
_STEADY_STATE: Final[dict[str, object]] = {"within": str(Duration(0))}
_MEMBER: Final[dict[str, object]] = {"user": ""}
_CLIENT: Final[dict[str, object]] = {"user": "", "once": False}
_PROBE: Final[dict[str, object]] = {"asked_from": ""}
"""The defaults of the fields that the oldest plans lack.

A field at its default is left out of the digest, so that stored digests stay valid. Add every new plan field to these tables.
"""


def executables(record: Record) -> tuple[BinaryFacts, ...]:
    """Return the environment's binaries as verified at deployment, each once, sorted by name."""
    deployed = record.last(ev.DeployDone)
    members = deployed[1].members if deployed is not None else ()
    found = {member.executable.name: member.executable for member in members if member.executable is not None}
    return tuple(found[name] for name in sorted(found))


def faults(record: Record) -> tuple[str, ...]:
    """Return the kinds of faults that took effect on a member, in the order in which they were started."""
    bit = {observed.node for _, observed in record.of(ev.EffectObserved) if observed.bit}
    return tuple(dict.fromkeys(intent.fault for _, intent in record.of(ev.FaultIntended) if intent.node in bit))


def past_objectives(verdict: Verdict) -> tuple[PastObjective, ...]:
    """Convert every objective of a run for the history. Informational objectives keep their own verdict."""
    joined = objective_verdicts(verdict)
    return tuple(
        _objective(finding, joined.get(finding.id, finding.verdict))
        for finding in verdict.findings
        if finding.about == "objective"
    )


def _objective(finding: Finding, verdict: VerdictName) -> PastObjective:
    measured = finding.measured
    return PastObjective(
        name=finding.id,
        verdict=verdict,
        sentence=finding.sentence,
        indicator=finding.indicator,
        informational=finding.informational,
        lo=measured.lo if measured else None,
        hi=measured.hi if measured else None,
        limit=measured.limit if measured else None,
        resolution=measured.resolution if measured else None,
    )
