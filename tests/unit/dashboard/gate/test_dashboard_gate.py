"""Tests that the dashboard decides as the gate does.

``check_with_dashboard`` compares them with a real repository, records and log.
"""

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.dashboard.answers import answer_default_branch
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources, GateFiles
from meshkit_chaos.gate.overrides.model import Overrides
from meshkit_chaos.gate.subject import Subject
from tests.support.gate.gate_builders import NOW, make_decision, make_policy
from tests.support.gate.situations import POLICIES, history_for_row, load_rows, overrides_for_row


def test_dashboard_agrees_with_gate_in_every_situation() -> None:
    """For the newest build, both reach the same decision for the same reasons, and use and reject the same overrides."""
    compared = set()
    for row in load_rows():
        reader, rules, file = (
            history_for_row(row.results),
            make_policy(POLICIES[row.policy]),
            overrides_for_row(row.override) or Overrides(),
        )
        settings = DashboardSettings(project="mesh", policy=rules)
        files = GateFiles(overrides=lambda file=file: file)  # type: ignore[misc]  # binds the loop variable
        sources = DataSources(reader=reader, settings=settings, clock=ManualClock(wall_ns=NOW), gate_files=files)
        pages = (answer := answer_default_branch(sources)) and answer.decision
        if pages is None:
            assert row.exit != 0, row
            continue
        assert pages == make_decision(reader, rules, file, subject=Subject(pairs=pages.subject)), row
        if pages.subject["commit"] == "c0ffee":
            compared.add(pages.exit_code)
    assert compared == {0, 1, 2}
