"""Tests how the second pod of a member counts while a Deployment replaces that member."""

import pytest

from meshkit_chaos.slo import Band, Indicator
from meshkit_chaos.slo.promql import make_labels
from meshkit_chaos.verdict.indicators import IndicatorTracker, JournalFacts
from meshkit_chaos.verdict.journal.record import FaultWindow
from meshkit_chaos.verdict.journal.sample_store import Recorder
from meshkit_chaos.verdict.journal.samples import OverlappingPod, Round
from tests.support.verdict.synthetic_run import S

LABELS = make_labels("x", {"member": "m"})


def states(query: str, good: str, member: str, second: str, *, kind: str = "state", outgoing: bool = True) -> str:
    """Return the initials of the states from the third round on.

    Each character is one round of a pod: a digit is its value, ``.`` no pod, ``-`` no response and ``?`` a stalled runner.
    """
    tracker = IndicatorTracker(Indicator(name="i", query=query, band=Band.parse(good), kind=kind), {})
    recorder, facts, points = Recorder(), JournalFacts(), []
    facts.windows = (FaultWindow(node="f", fault="rolling-restart", members=("m",), undo=(), deadline=0, intended=2 * S),)
    for number, (own, other) in enumerate(zip(member, second, strict=True), 1):
        samples, tick = ((LABELS, float(other)),) if other.isdigit() else (), number * S
        pod = OverlappingPod(
            name="p", member="m", member_pod="q", outgoing=outgoing, samples=samples, doubt="stalled" * (other == "?")
        )
        a_round = Round(source="scrape", tick=tick, start=tick, end=tick, overlapping=(pod,) * (other != "."))
        recorder.add(
            a_round, {"m": [(make_labels("up", {"member": "m"}), 1), *([(LABELS, float(own))] if own.isdigit() else [])]}
        )
        points.append(tracker.at(recorder, a_round, facts))
    return "".join(point.state[0] for point in points[2:])


@pytest.mark.parametrize(("query", "kind"), [("x", "event"), ("sum(increase(x[1500ms]))", "state")])
@pytest.mark.parametrize(
    ("member", "second", "outgoing", "expected"),
    [
        ("000000", "..011.", True, "gbgg"),
        ("770000", "..777.", True, "gggg"),
        ("770000", "..888.", True, "bggg"),
        ("777000", "..-88.", True, "gbgg"),
        ("113333", "..11..", True, "bggg"),
        ("111111", "..11..", True, "bggg"),
        ("000011", "..01..", False, "gbgg"),
        ("000012", "..11..", False, "bggb"),
        ("0000000", "..1-0..", False, "bgggg"),
        ("0000011", "..2-1..", False, "bgbgg"),
    ],
)
def test_each_error_counts_once(query, kind, member, second, outgoing, expected):
    """An old pod continues from its count as the member, and a new pod's errors count even if it crashes afterwards."""
    assert states(query, "== 0", member, second, kind=kind, outgoing=outgoing) == expected


@pytest.mark.parametrize("outgoing", [True, False])
@pytest.mark.parametrize(
    ("query", "good", "member", "second", "expected"),
    [
        ("sum(x)", "<= 1", "1111111", "..10-?.", "bggug"),
        ("sum(x)", "== 1", "110001", "..10?.", "gbug"),
        ("min(x)", ">= 1", "11111", "..0?.", "ggg"),
        ("x", "<= 5", "11111", "..92.", "bgg"),
        ("sum(x)", "== 3", "33333", "..10.", "ugg"),
    ],
)
def test_a_second_pod_can_only_raise_a_gauge(query, good, member, second, expected, outgoing):
    """It may be the only leader or a second one, but it need not be ready."""
    assert states(query, good, member, second, outgoing=outgoing) == expected


def test_a_counter_that_only_the_new_pod_has_counts_once():
    """The series appears a second time when the pod becomes the member."""
    assert states("sum(increase(x[1500ms])) or vector(0)", "== 0", "-----11", "..111..", outgoing=False) == "bgggg"
