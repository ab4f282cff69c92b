"""A run that a guard rail aborts, and the delays until its rollback."""

from pathlib import Path

from meshkit_chaos.cli import app
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.reader import read_record
from meshkit_chaos.verdict.journal.record import Record
from tests.support.run.listening_lab import HEAD, INDICATORS, LISTENERS, OBJECTIVES
from tests.support.run.virtual_runs import scenario_text

STEPS = "[{fault: kill, id: it, target: {names: [node-2]}, hold: 20s}]"
GUARD = "guard_rails: [{indicator: all-there, bad_for: 300ms}]"


def aborted_run(folder: Path) -> Record:
    """Return the record of a real run on three processes, one of which is killed for longer than the guard rail allows."""
    scenario = scenario_text(steps=STEPS, objectives=OBJECTIVES, head=HEAD, more=GUARD)
    (folder / "lab.yaml").write_text(LISTENERS, encoding="utf-8")
    (folder / "chaos-scenarios.yaml").write_text(f"{INDICATORS.strip()}\nscenarios:\n{scenario}", encoding="utf-8")
    code = app.run(["run", "--file", str(folder / "chaos-scenarios.yaml"), "--out", str(folder / "out")])
    assert code == 2, "an aborted run is no pass"
    (journal,) = (folder / "out").glob("runs/*/001/journal.jsonl")
    return read_record(journal.parent)


def delays(record: Record) -> tuple[int, int]:
    """Return the ns from the end of the breaching round to the abort, and to the revert intent."""
    tripped, aborted, undone = (record.first(kind) for kind in (ev.GuardTripped, ev.AbortDecided, ev.RevertIntended))
    assert tripped is not None
    assert aborted is not None
    assert undone is not None
    assert "guard rail" in aborted[1].reason
    rounds = (one for several in record.samples.rounds.values() for one in several)
    seen = max(one.end for one in rounds if one.end <= tripped[0].t)
    return aborted[0].t - seen, undone[0].t - seen
