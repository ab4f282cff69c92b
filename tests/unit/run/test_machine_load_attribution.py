"""Tests that a system is not blamed for machine load from others, but stays responsible for its own load."""

import json
import signal
from pathlib import Path

import pytest

from meshkit_chaos.report.charts.run import build_time_axis, draw_run_charts, machine_plots
from meshkit_chaos.report.data import build_run_report
from meshkit_chaos.report.labels import find_run_hint
from meshkit_chaos.run.campaign import may_be_retried
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.validity.machine_load import MACHINE_RESOURCES_ID
from tests.support.fake_machine import IDLE, FakeMachine, Load
from tests.support.run.staged_machine_load import ALWAYS, BY_OTHERS, LATE, NEVER, stage_load
from tests.support.run.virtual_runs import (
    FinishedRun,
    Staged,
    invoke,
    on_nth_event,
    run_virtual,
    scenario_file_text,
    scenario_text,
)

BY_HOST = Load(stolen=0.5, others=0.1)
SWAPPING = Load(others=0.3, swapping=0.6, free=0.1)
FILE_REREAD = Load(others=0.3, swapping=0.4)
BY_MEMBERS = Load(others=0.1, members=0.9)


SCENARIO = scenario_file_text(scenario_text())


def run_under_load(folder: Path, load: Load, *, text: str = SCENARIO, **options) -> FinishedRun:
    """Run a scenario that kills the leader 1 s after the baseline starts, on a fake machine."""
    return run_virtual(folder, text, staged=stage_load(load, **options))


def test_failure_on_an_idle_machine_stands(tmp_path: Path, golden) -> None:
    """The run fails, and the machine resources assumption is reported under its own id."""
    ran = run_under_load(tmp_path / "run", IDLE, spell=ALWAYS, bad=LATE)
    assert ran.verdict.verdict == "fail"
    assert ran.said(MACHINE_RESOURCES_ID) == golden


def test_memory_pressure_with_free_memory_excuses_nothing(tmp_path: Path) -> None:
    """The kernel also counts rereading a file as memory pressure, although that delays no member."""
    ran = run_under_load(tmp_path / "run", FILE_REREAD, spell=ALWAYS, bad=LATE)
    assert ran.verdict.verdict == "fail"


@pytest.mark.parametrize(
    ("load", "reason"),
    [
        (BY_OTHERS, "other processes used 90% of the CPU time, and the members 10%"),
        (BY_HOST, "the host took away 50% of the CPU time (steal time)"),
        (SWAPPING, "processes waited for memory 60% of the time"),
    ],
)
def test_external_load_makes_a_failure_inconclusive(tmp_path: Path, load: Load, reason: str) -> None:
    """A failure while other processes or the host overload the machine is inconclusive, and the reason is named."""
    ran = run_under_load(tmp_path / "run", load, spell=ALWAYS, bad=LATE)
    finding = next(one for one in ran.verdict.findings if one.id == "converge-one-leader")
    assert (ran.verdict.verdict, ran.verdict.busy) == ("inconclusive", True)
    assert finding.excused >= finding.measured.lo - finding.measured.limit > 0
    assert reason in ran.said(MACHINE_RESOURCES_ID)


@pytest.mark.parametrize("load", [BY_OTHERS, BY_HOST])
def test_members_that_answer_promptly_were_not_starved(tmp_path: Path, load: Load) -> None:
    """However long their threads waited, a miss of half a second stands."""
    ran = run_under_load(tmp_path / "run", load, spell=ALWAYS, bad=(1.3, 7.0), latency=0.03)
    assert (ran.verdict.verdict, ran.verdict.busy) == ("fail", True)


@pytest.mark.parametrize(("held_up", "verdict"), [(0.25, "fail"), (0.45, "inconclusive")])
def test_slow_answers_excuse_only_the_measured_wait(tmp_path: Path, held_up: float, verdict: str) -> None:
    """The outage of 8 s misses its limit by 3 s."""
    load = Load(others=0.9, members=0.1, held_up=held_up)
    assert run_under_load(tmp_path / "run", load, spell=ALWAYS, bad=LATE).verdict.verdict == verdict


def test_load_after_a_proven_miss_excuses_nothing(tmp_path: Path) -> None:
    """The machine is busy for most of the outage, but only after the limit has passed."""
    assert run_under_load(tmp_path / "run", BY_OTHERS, spell=(8, 99), bad=(1.3, 25)).verdict.verdict == "fail"


def test_load_during_the_hold_does_not_excuse_the_recovery_after_it(tmp_path: Path) -> None:
    """The revert comes after 11 s, and the indicator takes 4 s more."""
    steps = "[{fault: kill, target: {role: leader}, hold: 10s}]"
    text = scenario_file_text(scenario_text(steps=steps, objectives="[{recover: one-leader, within: 2s}]"))
    assert run_under_load(tmp_path / "run", BY_OTHERS, spell=(1, 7), bad=(1.3, 15), text=text).verdict.verdict == "fail"


@pytest.mark.parametrize(
    ("objective", "load", "bad", "verdict"),
    [
        ("converge: one-leader, within: 5s", BY_OTHERS, (7.2, 8.8), "inconclusive"),
        ("converge: one-leader, within: 5s", BY_OTHERS, (7.2, 12), "fail"),
        ("always: one-leader, tolerate: 2s", BY_OTHERS, (7.2, 9.8), "fail"),
        ("always: one-leader, tolerate: 2s", SWAPPING, (7.2, 9.8), "fail"),
        ("always: one-leader, tolerate: 2s", BY_OTHERS, (5, 7.8), "inconclusive"),
    ],
)
def test_a_stall_can_start_a_short_election(tmp_path: Path, objective: str, load: Load, bad, verdict: str) -> None:
    """The members are starved from 5 s to 7 s. That never excuses an invariant that they break afterwards."""
    steps = "[{fault: kill, target: {role: leader}, hold: 3s}, {wait: 12s}]"
    text = scenario_file_text(scenario_text(steps=steps, objectives=f"[{{{objective}}}]"))
    assert run_under_load(tmp_path / "run", load, spell=(5, 7), bad=bad, text=text).verdict.verdict == verdict


def test_an_excused_miss_is_retried_and_reported(tmp_path: Path) -> None:
    """Only the first run misses its limit. Three passes on the busy machine clear it, all at the offset of the miss."""
    unlucky, lucky = (stage_load(BY_OTHERS, spell=ALWAYS, bad=bad) for bad in ((9, 17), NEVER))
    staged = Staged()
    staged.execute = lambda plan, run: (unlucky if run.repeat == 1 else lucky).execute(plan, run)
    steps = "[{fault: kill, target: {role: leader}, hold: 20s}]"
    finished = invoke(tmp_path, scenario_file_text(scenario_text(steps=steps, more="spread: 5s")), staged=staged, retries=2)
    runs = json.loads(finished.printed)["runs"]
    assert (finished.code, [run["verdict"] for run in runs]) == (0, ["inconclusive", "pass", "pass", "pass"])
    assert len({(run["moment"], run["aimed"]) for run in runs}) == 1
    summary = (tmp_path / "summary.md").read_text()
    assert all(run["run"] in summary for run in runs)
    assert "<error" not in (tmp_path / "junit.xml").read_text()


def test_load_from_the_members_excuses_nothing(tmp_path: Path, golden) -> None:
    """The members' CPU time shows that they caused the load themselves, so the failure stands."""
    ran = run_under_load(tmp_path / "run", BY_MEMBERS, spell=ALWAYS, bad=LATE)
    assert ran.verdict.verdict == "fail"
    assert ran.said(MACHINE_RESOURCES_ID) == golden


def test_short_overload_does_not_excuse_a_long_outage(tmp_path: Path, golden) -> None:
    """The failure stands if it is larger than the stall and the election that the stall can start."""
    ran = run_under_load(tmp_path / "run", BY_OTHERS, spell=(2, 4), bad=(1.3, 14.0))
    assert ran.verdict.verdict == "fail"
    assert ran.said(MACHINE_RESOURCES_ID) == golden


def test_a_pass_on_a_busy_machine_is_a_pass(tmp_path: Path) -> None:
    """A system that meets its objectives despite scarce resources passes."""
    ran = run_under_load(tmp_path / "run", BY_OTHERS, spell=ALWAYS, bad=NEVER)
    assert ran.verdict.verdict == "pass"


def test_a_baseline_on_a_busy_machine_names_the_machine(tmp_path: Path) -> None:
    """A steady state that does not hold makes the run invalid, and the machine finding explains the likely cause."""
    ran = run_under_load(tmp_path / "run", BY_OTHERS, spell=ALWAYS, bad=(0.3, 0.7))
    assert ran.verdict.verdict == "invalid"
    assert "short of CPU" in find_run_hint(ran.verdict)
    assert may_be_retried(ran.verdict)


def test_missing_pressure_data_is_reported(tmp_path: Path) -> None:
    """Without ``/proc/pressure``, a CPU that was never idle counts as overloaded, and the verdict mentions the missing data."""
    assert (
        run_under_load(tmp_path / "busy", BY_OTHERS, spell=ALWAYS, bad=LATE, has_pressure=False).verdict.verdict
        == "inconclusive"
    )
    ran = run_under_load(tmp_path / "idle", IDLE, spell=ALWAYS, bad=LATE, has_pressure=False)
    assert "it does not report pressure on processor" in ran.said(MACHINE_RESOURCES_ID)


def test_only_steal_time_excuses_if_member_processes_are_unknown(tmp_path: Path) -> None:
    """If the members' processes are unknown, the load may be their own and excuses nothing. Steal time still does."""
    assert run_under_load(tmp_path / "load", BY_OTHERS, spell=ALWAYS, bad=LATE, knows_members=False).verdict.verdict == "fail"
    assert (
        run_under_load(tmp_path / "host", BY_HOST, spell=ALWAYS, bad=LATE, knows_members=False).verdict.verdict
        == "inconclusive"
    )


def test_load_that_does_not_delay_members_excuses_nothing(tmp_path: Path) -> None:
    """If other processes use only the spare CPU time and members do not wait for it, the failure stands."""
    ran = run_under_load(tmp_path / "run", Load(others=0.9, members=0.1, held_up=0.05), spell=ALWAYS, bad=LATE)
    assert ran.verdict.verdict == "fail"


def test_report_plots_machine_load(tmp_path: Path) -> None:
    """Machine plots appear below the indicators. Memory and disk are plotted only if processes waited for them."""
    ran = run_under_load(tmp_path / "run", SWAPPING, spell=ALWAYS, bad=LATE)
    names = [plot.indicator for plot in machine_plots(ran.record)]
    assert names == ["machine: CPU", "machine: memory", "machine: disk"]
    page = draw_run_charts(build_run_report(ran.record, ran.verdict), axis=build_time_axis(ran.record))
    assert [plot.name for plot in page.plots] == ["one-leader", *names]
    idle = run_under_load(tmp_path / "idle", IDLE, spell=ALWAYS, bad=NEVER)
    assert [plot.indicator for plot in machine_plots(idle.record)] == names[:1]


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_an_interruption_is_not_blamed_on_the_machine(tmp_path: Path, number: signal.Signals) -> None:
    """The hint to use a less busy machine would not help."""
    interrupt = on_nth_event(ev.FaultInjected, lambda _: signal.raise_signal(number))
    staged = Staged(interfere=interrupt, machine=lambda clock: FakeMachine(clock, lambda _: BY_OTHERS))
    text = scenario_file_text(scenario_text(steps="[{wait: 5s}, {fault: kill, target: {role: leader}, hold: 5s}]"))
    ran = run_virtual(tmp_path / "run", text, staged=staged)
    assert ran.verdict.verdict != "pass"
    assert "short of" in ran.said(MACHINE_RESOURCES_ID)
    assert "less busy" not in find_run_hint(ran.verdict)


@pytest.mark.parametrize(("bad", "is_blamed"), [((-99.0, 99.0), False), ((0.3, 0.7), True)])
def test_a_baseline_that_is_never_good_is_not_blamed_on_the_machine(tmp_path: Path, bad, is_blamed: bool) -> None:
    """Load can interrupt a steady state, but members that answer promptly and always wrongly have another problem."""
    ran = run_under_load(tmp_path / "run", BY_OTHERS, spell=ALWAYS, bad=bad)
    assert (ran.verdict.verdict, "less busy" in find_run_hint(ran.verdict)) == ("invalid", is_blamed)
