"""Tests indicators that read another indicator's probe, or both probes and scrapes, whose samples differ in age."""

from collections.abc import Callable
from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import structs

from meshkit_chaos.slo import Band, Duration, Indicator, Probe, TcpCheck
from meshkit_chaos.slo.promql import make_labels
from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.journal.sample_store import Recorder
from meshkit_chaos.verdict.journal.samples import Round
from meshkit_chaos.verdict.model import Finding
from tests.support.thoroughness import examples
from tests.support.verdict.synthetic_run import CONVERGE, MS, T0, S, SyntheticRun

PROBE = Probe(name="writes", check=TcpCheck(address="x:1"), every=Duration(2 * S), timeout=Duration(S))
WRITES = 'max(probe_success{probe="writes"})'
GOOD = Band.parse("== 1")
OWN = Indicator(name="own", query=WRITES, band=GOOD, source="writes", probe=PROBE)
READING = {
    "its own probe": WRITES,
    "the scrapes as well": f"max(x) * {WRITES}",
    "the scrapes, or the probe": f"min(x) + {WRITES} - 1",
}
KILLED = 3 * S
SETTLED = 30 * S


def evaluate_outage(
    query: str, *, ends: int, limit: int, lasting: int = 50 * MS, silent: Callable[[int], bool] = lambda _: False
) -> Finding:
    """Return the finding for an outage until ``ends``, sampled by scrapes and by a probe every two seconds."""
    asked = Indicator(name="asked", query=query, band=GOOD)
    objective = structs.replace(CONVERGE, indicator="asked", within=Duration(limit))
    staged = SyntheticRun(indicators=(asked, OWN), objectives=(objective,), verify=(), settle_end=SETTLED)
    recorder = Recorder()
    looks = [("scrape", at, 5 * MS) for at in range(S // 2, SETTLED, 200 * MS)]
    looks += [("writes", at, lasting) for at in range(S // 2 + 30 * MS, SETTLED, 2 * S) if not silent(at)]
    for source, at, took in sorted(looks, key=lambda look: look[1] + look[2]):
        labels = {"member": "m2", **({"probe": source} if source == "writes" else {})}
        name = "probe_success" if source == "writes" else "x"
        value = 0.0 if KILLED + 5 * MS <= at + took // 2 < ends else 1.0
        a_round = Round(source=source, tick=T0 + at, start=T0 + at, end=T0 + at + took, failed={})
        recorder.add(a_round, {"m2": [(make_labels(name, labels), value)]})
    verdict = judge(replace(staged.record(), samples=recorder.samples()))
    return next(finding for finding in verdict.findings if finding.id == objective.id)


@settings(deadline=None, max_examples=examples(60))
@given(
    query=st.sampled_from(sorted(READING.values())),
    lasts=st.integers(5 * S, 16 * S),
    limit=st.integers(5 * S, 16 * S),
    lasting=st.sampled_from([MS, 50 * MS, 900 * MS]),
)
def test_interval_contains_the_truth_for_any_mix_of_sources(query: str, lasts: int, limit: int, lasting: int) -> None:
    """A value from another source is as old as that source's last sample, so no verdict contradicts what happened."""
    finding = evaluate_outage(query, ends=KILLED + lasts, limit=limit, lasting=lasting)
    assert finding.measured is not None, finding.sentence
    assert finding.measured.hi is not None, finding.sentence
    assert finding.measured.lo <= lasts <= finding.measured.hi
    assert finding.verdict != ("fail" if lasts <= limit else "pass")


@pytest.mark.parametrize("name", READING)
def test_source_that_stopped_sampling_is_no_evidence(name: str) -> None:
    """A probe that was good once and then produced no more samples does not show that the system stayed healthy."""
    finding = evaluate_outage(READING[name], ends=KILLED + 5 * S, limit=9 * S, silent=lambda at: at > 9 * S)
    assert finding.verdict == "inconclusive", finding.sentence
    heard = evaluate_outage(READING[name], ends=KILLED + 2 * S, limit=9 * S)
    assert heard.verdict == "pass", heard.sentence
