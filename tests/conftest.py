"""What holds for every test: laws are tried with the same examples each time; in CI, a skip that the machine could have
satisfied is a failure."""

from __future__ import annotations

import fcntl
import gc
import os
import re
from collections.abc import Generator

import pytest
from hypothesis import settings
from hypothesis.internal.conjecture import providers
from syrupy.assertion import SnapshotAssertion

import ci_selection
from meshkit_chaos.cli import reduce_gc_frequency as collect_rarely
from thoroughness import examples, thorough

NO_SKIPS = "MESHKIT_CHAOS_NO_SKIPS"
OF_OTHERS = "belongs to another program"  # a control group that others made is left alone: nothing that one could install helps
os.environ["MESHKIT_CHAOS_MACHINE"] = "ignored"  # tests of real meshes keep each other busy, and expect verdicts all the same

settings.register_profile("chaos", derandomize=True, deadline=None, max_examples=examples(100))
settings.load_profile("chaos")


if not thorough():
    # Hypothesis would parse every module that is imported, to draw its constants too. It has no setting for that.
    providers.is_local_module_file = lambda path: False


@pytest.fixture
def golden(
    snapshot: SnapshotAssertion, tmp_path_factory: pytest.TempPathFactory, request: pytest.FixtureRequest
) -> SnapshotAssertion:
    """``assert text == golden`` compares with the wording in ``__snapshots__``, which ``make golden`` rewrites."""
    assert not request.node.get_closest_marker("slow"), "`make golden` runs only the quick tests"
    temporary = re.compile(re.escape(str(tmp_path_factory.getbasetemp())) + r"/[^/\s]*\d")
    return snapshot.with_defaults(matcher=lambda data, path: temporary.sub("<tmp>", data) if isinstance(data, str) else data)


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Generator[None, object, object]:
    """Workers take turns at each file, so that one compiles it and its imports, and the others find the bytecode."""
    if not isinstance(collector, pytest.Module):
        return (yield)
    with collector.path.open("rb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        return (yield)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Before ``-m`` selects by the markers."""
    ci_selection.mark(items)
    for item in items:
        if "golden" in getattr(item, "fixturenames", ()) or hasattr(getattr(item, "module", None), "check_golden"):
            item.add_marker(pytest.mark.golden)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Whatever collecting makes stays to the end: garbage collection need not look through it again and again."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()
        collect_rarely()  # as the command does


def pytest_runtest_logfinish() -> None:
    """A test's garbage is collected while it is young and cheap to find. What outlives the test is not looked at again."""
    gc.collect(1)
    gc.freeze()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Turn skips into failures where skipping is not allowed. An expected failure is not a skip."""
    del item, call
    report = yield
    if report.skipped and os.environ.get(NO_SKIPS) and not hasattr(report, "wasxfail"):
        reason = report.longrepr[2] if isinstance(report.longrepr, tuple) else str(report.longrepr)
        if OF_OTHERS not in reason:
            report.outcome = "failed"
            report.longrepr = f"skipped where {NO_SKIPS} forbids it: {reason}"
    return report
