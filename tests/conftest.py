"""Configuration for all tests: deterministic seeds and property tests, golden files, and skips that count as failures in CI."""

import fcntl
import gc
import os
import random
import re
import sys
from collections.abc import Generator
from types import SimpleNamespace

import pytest
from hypothesis import settings
from hypothesis.internal.conjecture import providers
from syrupy.assertion import SnapshotAssertion

from meshkit_chaos.cli import reduce_gc_frequency
from meshkit_chaos.run import request as run_request
from tests.support.thoroughness import SAMPLE_PROBLEM, examples, omitted_cases, thorough

NO_SKIPS = "MESHKIT_CHAOS_NO_SKIPS"
FOREIGN_CGROUP_REASON = (
    "belongs to another program"  # a skip for another program's cgroup is allowed: no installation would help
)
# Tests of real systems load the machine for each other, but still expect verdicts.
os.environ["MESHKIT_CHAOS_MACHINE"] = "ignored"
os.environ["PATH"] = f"{sys.prefix}/programs/bin:{os.environ['PATH']}"  # the programs of .ci/install
for marker in ("CI", "GITHUB_RUN_ID"):  # a run in a CI job may have uncommitted settings; a test that needs one sets these
    os.environ.pop(marker, None)

settings.register_profile("chaos", derandomize=True, deadline=None, max_examples=examples(100))
settings.load_profile("chaos")


if not thorough():
    # Hypothesis would parse every imported module to use its constants as examples. It has no setting to turn that off.
    providers.is_local_module_file = lambda path: False


@pytest.fixture(scope="session", autouse=True)
def nested_pytest_root(tmp_path_factory: pytest.TempPathFactory) -> None:
    """Give each pytest that a test starts a private root. In the shared one, it would spend minutes deleting old sessions."""
    os.environ["PYTEST_DEBUG_TEMPROOT"] = str(tmp_path_factory.mktemp("n", numbered=False))


@pytest.fixture
def golden(snapshot: SnapshotAssertion, tmp_path_factory: pytest.TempPathFactory) -> SnapshotAssertion:
    """``assert text == golden`` compares with the wording in ``__snapshots__``, which ``make golden`` rewrites."""
    temporary = re.compile(re.escape(str(tmp_path_factory.getbasetemp())) + r"/[^/\s]*\d")
    return snapshot.with_defaults(matcher=lambda data, path: temporary.sub("<tmp>", data) if isinstance(data, str) else data)


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Generator[None, object, object]:
    """Collect each file in one worker at a time, so that the first compiles it and the others reuse the bytecode."""
    if not isinstance(collector, pytest.Module):
        return (yield)
    with collector.path.open("rb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        return (yield)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Reduce each matrix to its sample unless a case was named, and add the ``golden`` marker before ``-m`` selects tests."""
    if not thorough() and not any("[" in argument for argument in config.args):
        omitted = omitted_cases(items)
        config.hook.pytest_deselected(items=list(omitted))
        items[:] = [item for item in items if item not in omitted]
    for item in items:
        if "golden" in getattr(item, "fixturenames", ()) or hasattr(getattr(item, "module", None), "check_golden"):
            item.add_marker(pytest.mark.golden)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Disable garbage collection during test collection, and freeze the objects created, which live until the end."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()
        reduce_gc_frequency()  # as the CLI does


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Derive the seeds of in-process runs from the test's name. Random seeds sometimes repeat an injection offset."""
    if problem := item.stash.get(SAMPLE_PROBLEM, ""):  # xdist would bury an error during collection in tracebacks
        pytest.fail(problem, pytrace=False)
    run_request.secrets = SimpleNamespace(randbelow=random.Random(item.name).randrange)


def pytest_runtest_logfinish() -> None:
    """Collect a test's garbage while it is young and cheap to find, and freeze the objects that outlive the test."""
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
        if FOREIGN_CGROUP_REASON not in reason:
            report.outcome = "failed"
            report.longrepr = f"skipped where {NO_SKIPS} forbids it: {reason}"
    return report
