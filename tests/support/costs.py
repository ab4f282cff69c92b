"""A pytest plugin (``-p tests.support.costs``) that reports test time by directory and for the most expensive files.

CPU time covers the worker and every process that was waited for. It excludes containers and orphans, such as the members of a
killed runner.
"""

import os
from collections import defaultdict
from collections.abc import Generator
from dataclasses import dataclass

import pytest

_USED = pytest.StashKey[float]()
_ROWS = 8


@dataclass
class Cost:
    """The wall-clock and CPU seconds that a group of tests took, including fixtures."""

    tests: int = 0
    clock: float = 0.0
    processor: float = 0.0


def cpu_seconds_used() -> float:
    times = os.times()
    return times.user + times.system + times.children_user + times.children_system


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item) -> None:
    item.stash[_USED] = cpu_seconds_used()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Attach the CPU time of each phase to its report, which carries it out of the worker."""
    report = yield
    before, item.stash[_USED] = item.stash[_USED], cpu_seconds_used()
    report.processor = item.stash[_USED] - before
    return report


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    whole, folders, files = Cost(), defaultdict(Cost), defaultdict(Cost)
    for report in (one for alike in terminalreporter.stats.values() for one in alike if hasattr(one, "processor")):
        file = report.fspath.removeprefix("tests/")
        for cost in (whole, folders["/".join(file.split("/")[:-1][:2]) + "/"], files[file]):
            cost.tests += report.when == "setup"
            cost.clock += report.duration
            cost.processor += report.processor
    terminalreporter.section("costs")
    terminalreporter.write_line("   clock  processor  tests")
    for name, cost in [("all", whole), *most_expensive(folders), *most_expensive(files)]:
        terminalreporter.write_line(f"{cost.clock:6.0f} s {cost.processor:8.0f} s {cost.tests:6}  {name}")


def most_expensive(costs: dict[str, Cost]) -> list[tuple[str, Cost]]:
    return sorted(costs.items(), key=lambda named: -named[1].processor)[:_ROWS]
