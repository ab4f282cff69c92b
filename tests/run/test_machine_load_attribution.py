"""Tests that a system is not blamed for machine load from others, but stays responsible for its own load."""

from __future__ import annotations

import signal
from pathlib import Path

import httpx2
import pytest
from virtual_runs import FinishedRun, Staged, on_nth_event, run_virtual, scenario_file_text, scenario_text

from fake_machine import IDLE, FakeMachine, Load
from meshkit_chaos.judge.host_overload_exemption import MACHINE_RESOURCES_ID
from meshkit_chaos.report.host_load_plots import machine_plots
from meshkit_chaos.report.report_data import build_run_report
from meshkit_chaos.report.run_charts import build_time_axis, draw_run_charts
from meshkit_chaos.run_journal import events as ev

BY_OTHERS = Load(others=0.9, members=0.1)
BY_HOST = Load(stolen=0.3, others=0.1)
SWAPPING = Load(others=0.3, swapping=0.6, free=0.1)
FILE_REREAD = Load(others=0.3, swapping=0.4)
BY_MEMBERS = Load(others=0.1, members=0.9)
ALWAYS = (-99.0, 99.0)
NEVER = (99.0, 99.0)
LATE = (1.3, 12.0)
"""A period without a visible leader that lasts long enough after the injection to miss the 5 s limit."""


def run_under_load(
    folder: Path, load: Load, *, spell: tuple[float, float], bad: tuple[float, float], **machine: bool
) -> FinishedRun:
    """Run a scenario that kills the leader 1 s after the baseline starts, on a fake machine.

    ``spell`` is the period of the load, and ``bad`` is an extra period without a visible leader. Both are in seconds from the
    start of the baseline.
    """
    begun: list[float] = []

    def noted(run: Staged, entry: ev.Entry) -> None:
        if isinstance(entry.event, ev.PhaseEntered) and entry.event.phase == "baseline":
            begun.append(run.mesh_time)

    staged = Staged(interfere=noted)

    def pages(_member: str, path: str, answer: httpx2.Response, seconds: float) -> httpx2.Response:
        since = staged.began + seconds - begun[0] if begun else -1.0
        if path != "/metrics" or not bad[0] <= since < bad[1]:
            return answer
        return httpx2.Response(200, text=answer.text.replace("etcd_server_is_leader 1", "etcd_server_is_leader 0"))

    def of(now: float) -> Load:
        return load if spell[0] <= now - (begun[0] if begun else now) < spell[1] else IDLE

    staged.pages = pages
    staged.machine = lambda clock: FakeMachine(clock, of, **machine)
    return run_virtual(
        folder, scenario_file_text(scenario_text(objectives="[{converge: one-leader, within: 5s}]")), staged=staged
    )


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
        (BY_HOST, "the host took away 30% of the CPU time (steal time)"),
        (SWAPPING, "processes waited for memory 60% of the time"),
    ],
)
def test_external_load_makes_a_failure_inconclusive(tmp_path: Path, load: Load, reason: str) -> None:
    """A failure while other processes or the host overload the machine is inconclusive, and the reason is named."""
    ran = run_under_load(tmp_path / "run", load, spell=ALWAYS, bad=LATE)
    assert ran.verdict.verdict == "inconclusive"
    assert reason in ran.said("converge-one-leader")
    assert reason in ran.said(MACHINE_RESOURCES_ID)


def test_load_from_the_members_excuses_nothing(tmp_path: Path, golden) -> None:
    """The members' CPU time shows that they caused the load themselves, so the failure stands."""
    ran = run_under_load(tmp_path / "run", BY_MEMBERS, spell=ALWAYS, bad=LATE)
    assert ran.verdict.verdict == "fail"
    assert ran.said(MACHINE_RESOURCES_ID) == golden


def test_short_overload_does_not_excuse_a_long_outage(tmp_path: Path, golden) -> None:
    """The failure stands if the system had its full time limit on an unloaded machine."""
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
    assert "steady-state-held-one-leader" in ran.said(MACHINE_RESOURCES_ID)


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
    assert not any("less busy" in one.hint for one in ran.verdict.findings)
