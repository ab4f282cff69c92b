"""Tests signals that arrive between runs or during a rollback: results are written, and no new run starts."""

import signal
from pathlib import Path

import pytest

from meshkit_chaos.run.signals import latch_signals
from meshkit_chaos.verdict.journal import events as ev
from tests.support.run.virtual_runs import Staged, invoke, on_nth_event, scenario_file_text, scenario_text

TWO = scenario_file_text(scenario_text(), scenario_text().replace("leader-killed", "again"))


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP], ids=lambda number: number.name)
def test_signal_after_a_run_ends_only_the_invocation(
    tmp_path: Path, capfd: pytest.CaptureFixture[str], number: signal.Signals, golden
) -> None:
    """The finished run keeps its result, no further run starts, and every report is written."""
    before = [signal.getsignal(one) for one in signal.Signals]
    with latch_signals() as signals:
        staged = Staged(interfere=on_nth_event(ev.RunFinished, lambda run: signal.raise_signal(number)))
        ended = invoke(tmp_path / "out", TWO, staged=staged, stopped=signals.stop_reason)
    assert signals.stop_reason() == f"{number.name} received"
    assert ended.told == golden
    assert ended.code == 2
    assert {"junit.xml", "verdict.json", "summary.md", "report.html"} <= {path.name for path in ended.out.iterdir()}
    assert f"{number.name} received: no new run will start" in capfd.readouterr().err
    assert [signal.getsignal(one) for one in signal.Signals] == before


def test_a_signal_just_before_a_run_ends_it_at_once(tmp_path: Path, golden) -> None:
    """A signal that arrives while a run is being prepared aborts the run before any injection."""
    with latch_signals():
        signal.raise_signal(signal.SIGTERM)
        ended = invoke(tmp_path / "out")
    assert ended.told == golden
    assert "fault.intended" not in (ended.out / "runs" / "leader-killed" / "001" / "journal.jsonl").read_text(encoding="utf-8")
    assert ended.code == 2


def test_a_second_signal_does_not_end_the_rollback(tmp_path: Path) -> None:
    """The first signal aborts the run, and a second one during the rollback has no effect."""
    twice = on_nth_event(ev.FaultInjected, lambda run: signal.raise_signal(signal.SIGINT))
    again = on_nth_event(ev.RevertIntended, lambda run: signal.raise_signal(signal.SIGTERM))

    def interfere(run: Staged, entry: ev.Entry) -> None:
        twice(run, entry)
        again(run, entry)

    with latch_signals() as signals:
        ended = invoke(tmp_path / "out", staged=Staged(interfere=interfere))
    assert (ended.code, signals.stop_reason()) == (2, "")
    assert "environment.verified" in (ended.out / "runs" / "leader-killed" / "001" / "journal.jsonl").read_text(
        encoding="utf-8"
    )
