"""Decides whether a busy machine can explain why a run did not pass."""

from collections.abc import Sequence
from typing import Final

from msgspec import structs

from meshkit_chaos.slo import Indicator
from meshkit_chaos.slo.probe import WorkloadCheck
from meshkit_chaos.slo.promql import label
from meshkit_chaos.verdict.indicators import probes_by_name
from meshkit_chaos.verdict.indicators.incomplete_probes import PROBE_DURATION
from meshkit_chaos.verdict.journal.record import Record
from meshkit_chaos.verdict.model import Finding, worst_verdict
from meshkit_chaos.verdict.series import series_of
from meshkit_chaos.verdict.validity.checks import STEADY_STATE_ID
from meshkit_chaos.verdict.validity.machine_load import MACHINE_RESOURCES_ID

_TIMEOUT_SHARE: Final = 0.99


def withdraw_implausible_blame(record: Record, findings: Sequence[Finding]) -> tuple[Finding, ...]:
    """Remove the advice to use a quieter machine, unless load can explain one of the findings that decided the run."""
    counted = [finding for finding in findings if not finding.informational]
    verdict = worst_verdict(finding.verdict for finding in counted)
    if verdict == "pass" or any(finding.verdict == verdict and _load_can_explain(record, finding) for finding in counted):
        return tuple(findings)
    return tuple(structs.replace(finding, hint="") if finding.id == MACHINE_RESOURCES_ID else finding for finding in findings)


def _load_can_explain(record: Record, finding: Finding) -> bool:
    """Load makes things late. It loses evidence and spoils a baseline, but it causes no wrong answer and no idle fault."""
    if finding.verdict == "inconclusive":
        return bool(finding.excused or finding.lacks_evidence or finding.measured or finding.share)
    indicators = record.started.plan.scenario.indicators if record.started is not None else ()
    steady = next((known for known in indicators if finding.id == f"{STEADY_STATE_ID}-{known.name}"), None)
    if steady is None:
        return False
    if any(point.state != "bad" for point in series_of(record, steady)):
        return True
    return _depends_on_timing(record, steady, indicators)


def _depends_on_timing(record: Record, indicator: Indicator, indicators: Sequence[Indicator]) -> bool:
    """Return whether an indicator measures latency or throughput, or its probe ran into its timeout."""
    probe = probes_by_name(indicators).get(indicator.source)
    if indicator.kind == "event" or "[" in indicator.query or PROBE_DURATION in indicator.query:
        return True
    if probe is None or isinstance(probe.check, WorkloadCheck):
        return probe is not None
    durations = (series for series in record.samples.named(PROBE_DURATION) if label(series.labels, "probe") == probe.name)
    return any(took > _TIMEOUT_SHARE * probe.timeout.seconds for series in durations for took in series.values)
