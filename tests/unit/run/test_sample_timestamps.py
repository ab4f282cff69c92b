"""A sample's own timestamp affects only the indicators that read its series."""

from collections.abc import Callable
from pathlib import Path

import httpx2
import pytest

from meshkit_chaos.environments.kinds.simulated.virtual_time import VirtualClock
from meshkit_chaos.verdict.series import series_of
from tests.support.run.virtual_runs import INDICATORS, FinishedRun, Staged, run_virtual, scenario_file_text, scenario_text

Age = Callable[[float], float]
"""The age of the stamped sample, from the time since the run began; both in seconds."""


def run_with_stamped_samples(folder: Path, age: Age, indicator: str) -> FinishedRun:
    """Every member also exports ``errors_total`` twice: with a timestamp for kind "old", and without one for kind "new"."""
    staged = Staged()

    def pages(member: str, path: str, answer: httpx2.Response, seconds: float) -> httpx2.Response:
        del member
        assert staged.loop is not None
        stamp = round(VirtualClock(staged.loop).wall_ns() / 1e6 - age(seconds) * 1000)
        more = f'errors_total{{kind="old"}} 1 {stamp}\nerrors_total{{kind="new"}} 1\n'.encode()
        return httpx2.Response(200, content=answer.content + more) if path == "/metrics" else answer

    staged.pages = pages
    scenario = scenario_text(objectives="[{converge: one-leader, within: 5s}, {stay: it, during: hold}]")
    return run_virtual(folder, scenario_file_text(scenario, indicators=f"{INDICATORS}  it: {indicator}"), staged=staged)


def verdicts(ran: FinishedRun) -> list[str]:
    return [finding.verdict for finding in ran.verdict.findings if finding.about == "objective"]


ALL_KINDS = '{promql: sum(errors_total), good: "<= 10"}'


@pytest.mark.parametrize(
    ("age", "indicator", "verdict"),
    [
        pytest.param(lambda _: 0, ALL_KINDS, "pass", id="fresh"),
        pytest.param(lambda now: now % 0.5, ALL_KINDS, "pass", id="cached for a moment"),
        pytest.param(lambda _: -30, ALL_KINDS, "pass", id="clock ahead"),
        pytest.param(lambda now: now + 60, ALL_KINDS, "inconclusive", id="from before the run"),
        pytest.param(lambda _: 3600, ALL_KINDS, "inconclusive", id="clock an hour behind"),
        pytest.param(lambda now: max(0, now - 2), ALL_KINDS, "inconclusive", id="stuck since the baseline"),
        pytest.param(lambda _: 60, "{promql: errors_total, kind: event}", "inconclusive", id="event"),
        pytest.param(lambda _: 60, "{alert: errors_total > 10}", "inconclusive", id="alert"),
        pytest.param(lambda _: 60, '{promql: \'sum(errors_total{kind="new"})\', good: "<= 10"}', "pass", id="other series"),
        pytest.param(lambda _: 60, '{promql: max(time() - timestamp(errors_total)), good: "<= 5"}', "fail", id="timestamp()"),
    ],
)
def test_an_old_sample_affects_only_its_readers(tmp_path: Path, age: Age, indicator: str, verdict: str) -> None:
    """The leader's objective always gets a verdict. An objective that the timestamp makes inconclusive names the series."""
    ran = run_with_stamped_samples(tmp_path, age, indicator)
    assert verdicts(ran) == ["pass", verdict]
    if verdict == "inconclusive":
        (finding,) = (one for one in ran.verdict.findings if one.id.startswith("stay"))
        assert 'kind="old"' in finding.sentence + finding.hint


def test_a_cached_sample_widens_only_its_own_intervals(tmp_path: Path) -> None:
    """A point starts when its oldest sample was taken."""
    ran = run_with_stamped_samples(tmp_path, lambda _: 0.4, ALL_KINDS)
    unstamped, stamped = (series_of(ran.record, one)[-1] for one in ran.plan.scenario.indicators)
    assert unstamped.start == unstamped.tick
    assert stamped.tick - stamped.start == pytest.approx(400e6, abs=20e6)
