"""The fixtures of this folder, and a summary of the rollback times."""

import math
import statistics
from collections.abc import Callable, Iterator

import pytest

from tests.support.lab.disruptions import PROMISED_CLEANUP_S, DisruptionResult
from tests.support.lab.fixtures import etcd, etcd_lab, lab, network_support, networked, networked_etcd, sandbox
from tests.support.lab.lab_runs import PROMISED_S
from tests.support.lab.leftovers import LEFTOVERS_PROPERTY

__all__ = ["etcd", "etcd_lab", "lab", "network_support", "networked", "networked_etcd", "sandbox"]

TIME_PROPERTY = "lab time"
DISRUPTION_PROPERTY = "lab blow"


@pytest.fixture
def note_time(request: pytest.FixtureRequest) -> Callable[[str, float], None]:
    """Return a function that records how long a rollback took, for the summary at the end of the session."""

    def note(what: str, seconds: float) -> None:
        request.node.user_properties.append((TIME_PROPERTY, (what, seconds)))

    return note


@pytest.fixture
def note_blow(request: pytest.FixtureRequest) -> Callable[[DisruptionResult], None]:
    """Return a function that records the outcome of a disruption, for the table at the end of the session."""

    def note(of: DisruptionResult) -> None:
        request.node.user_properties.append((DISRUPTION_PROPERTY, (of.kind, of.took, of.late, of.verdict)))

    return note


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Print the measured times from each disruption until cleanup was complete."""
    reports = [*terminalreporter.getreports("passed"), *terminalreporter.getreports("failed")]
    noted = [given for report in reports if report.when == "call" for given in report.user_properties]
    times = [value for name, value in noted if name == TIME_PROPERTY]
    if times:
        terminalreporter.section(f"from the blow until it was undone (promised: {PROMISED_S:g} s)")
        for what, seconds in sorted(times, key=lambda pair: -pair[1]):
            terminalreporter.write_line(f"{seconds:8.3f} s  {what}")
        terminalreporter.write_line(f"{max(seconds for _, seconds in times):8.3f} s  at most, of {len(times)}")
    blows = [
        DisruptionResult(kind=kind, took=took, late=late, verdict=verdict)
        for name, value in noted
        if name == DISRUPTION_PROPERTY
        for kind, took, late, verdict in [value]
    ]
    if blows:
        terminalreporter.section("the storm: from the blow until nothing was left")
        for line in format_disruption_table(blows):
            terminalreporter.write_line(line)
    counts = [value for name, value in noted if name == LEFTOVERS_PROPERTY]
    if counts:
        terminalreporter.section("the whole machine, others' things included: before the first blow and after the last")
        for kind, number in counts[0][0].items():
            terminalreporter.write_line(f"{kind:24}{number:6}{counts[-1][1][kind]:6}")


def summarize_times(times: list[float]) -> tuple[float, float, float]:
    """Return the median, the 99th percentile (nearest rank) and the maximum."""
    ordered = sorted(times)
    return statistics.median(ordered), ordered[math.ceil(0.99 * len(ordered)) - 1], ordered[-1]


def format_disruption_table(blows: list[DisruptionResult]) -> Iterator[str]:
    """Yield one table row per kind of disruption. Only disruptions of a deployed mesh are timed."""
    yield f"{'':26}{'blows':>6}{'timed':>6}{'median':>9}{'p99':>9}{'max':>9}{'promised':>10}{'late':>6}{'passes':>8}"
    for kind, promised in PROMISED_CLEANUP_S.items():
        mine = [blow for blow in blows if blow.kind == kind]
        times = [blow.took for blow in mine if blow.took is not None]
        if mine:
            measured = "".join(f"{found:7.3f} s" for found in summarize_times(times)) if times else f"{'-':>9}" * 3
            passes = sum(blow.verdict == "pass" for blow in mine)
            late = sum(blow.late for blow in mine)
            yield f"{kind:26}{len(mine):6}{len(times):6}{measured}{promised:8.1f} s{late:6}{passes:8}"
    yield "late: the run had ended before its moment came; passes: the blow came behind all that the run had to do"
