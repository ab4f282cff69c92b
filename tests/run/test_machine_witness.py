"""The machine as a witness: a mesh is not blamed for what others did to its machine, and answers for what it did itself."""

from __future__ import annotations

from pathlib import Path

import httpx2
import pytest
from virtual_runs import Ran, Staged, document, run_virtual, scenario_text

from fake_machine import IDLE, FakeMachine, Load
from meshkit_chaos.journal import events as ev
from meshkit_chaos.judge.host_overload_exemption import MACHINE_RESOURCES_ID
from meshkit_chaos.report.host_load_plots import machine_plots
from meshkit_chaos.report.report_data import build_run_report
from meshkit_chaos.report.run_charts import build_time_axis, draw_run_charts

BY_OTHERS = Load(others=0.9, members=0.1)
BY_HOST = Load(stolen=0.3, others=0.1)
SWAPPING = Load(others=0.3, swapping=0.6, free=0.1)
READ_AGAIN = Load(others=0.3, swapping=0.4)
BY_MEMBERS = Load(others=0.1, members=0.9)
ALWAYS = (-99.0, 99.0)
NEVER = (99.0, 99.0)
LATE = (1.3, 12.0)
"""Nobody is seen to lead for so long after the strike that the limit of 5 s is missed."""


def run_on(folder: Path, load: Load, *, spell: tuple[float, float], bad: tuple[float, float], **machine: bool) -> Ran:
    """A leader is killed 1 s after the baseline began. ``bad``: when else nobody is seen to lead; ``spell``: of the load.

    Both in seconds from the beginning of the baseline.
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
    return run_virtual(folder, document(scenario_text(objectives="[{converge: one-leader, within: 5s}]")), staged=staged)


def test_an_idle_machine_leaves_a_failure_as_it_is(tmp_path: Path, golden) -> None:
    """The assumption is told by its name, and the mesh has failed."""
    ran = run_on(tmp_path / "run", IDLE, spell=ALWAYS, bad=LATE)
    assert ran.verdict.verdict == "fail"
    assert ran.said(MACHINE_RESOURCES_ID) == golden


def test_waiting_for_memory_where_there_is_plenty_excuses_nothing(tmp_path: Path) -> None:
    """As for a file that is read again: the kernel counts it, and no member is held up by it."""
    ran = run_on(tmp_path / "run", READ_AGAIN, spell=ALWAYS, bad=LATE)
    assert ran.verdict.verdict == "fail"


@pytest.mark.parametrize(
    ("load", "reason"),
    [
        (BY_OTHERS, "other processes used 90% of the CPU time, and the members 10%"),
        (BY_HOST, "the host took away 30% of the CPU time (steal time)"),
        (SWAPPING, "processes waited for memory 60% of the time"),
    ],
)
def test_what_others_do_to_the_machine_is_not_blamed_on_the_mesh(tmp_path: Path, load: Load, reason: str) -> None:
    """A failure while others took the machine is no decision, and the reason is named."""
    ran = run_on(tmp_path / "run", load, spell=ALWAYS, bad=LATE)
    assert ran.verdict.verdict == "inconclusive"
    assert reason in ran.said("converge-one-leader")
    assert reason in ran.said(MACHINE_RESOURCES_ID)


def test_what_the_members_do_to_the_machine_excuses_nothing(tmp_path: Path, golden) -> None:
    """Their own processor time tells that it was they."""
    ran = run_on(tmp_path / "run", BY_MEMBERS, spell=ALWAYS, bad=LATE)
    assert ran.verdict.verdict == "fail"
    assert ran.said(MACHINE_RESOURCES_ID) == golden


def test_a_short_spell_excuses_no_long_outage(tmp_path: Path, golden) -> None:
    """Once the mesh had all the time that it is granted, and a machine to itself, a failure is its own."""
    ran = run_on(tmp_path / "run", BY_OTHERS, spell=(2, 4), bad=(1.3, 14.0))
    assert ran.verdict.verdict == "fail"
    assert ran.said(MACHINE_RESOURCES_ID) == golden


def test_a_pass_on_a_busy_machine_is_a_pass(tmp_path: Path) -> None:
    """What was seen to work with little, works."""
    ran = run_on(tmp_path / "run", BY_OTHERS, spell=ALWAYS, bad=NEVER)
    assert ran.verdict.verdict == "pass"


def test_a_baseline_on_a_busy_machine_names_the_machine(tmp_path: Path) -> None:
    """A steady state that does not hold is no decision anyway; now it says why."""
    ran = run_on(tmp_path / "run", BY_OTHERS, spell=ALWAYS, bad=(0.3, 0.7))
    assert ran.verdict.verdict == "invalid"
    assert "steady-state-held-one-leader" in ran.said(MACHINE_RESOURCES_ID)


def test_what_the_kernel_does_not_tell_is_told(tmp_path: Path) -> None:
    """Without `/proc/pressure` a processor that was never idle must do, and its absence stands in the verdict."""
    assert run_on(tmp_path / "busy", BY_OTHERS, spell=ALWAYS, bad=LATE, has_pressure=False).verdict.verdict == "inconclusive"
    ran = run_on(tmp_path / "idle", IDLE, spell=ALWAYS, bad=LATE, has_pressure=False)
    assert "it does not report pressure on processor" in ran.said(MACHINE_RESOURCES_ID)


def test_of_a_mesh_that_others_run_only_the_host_is_known(tmp_path: Path) -> None:
    """Where nobody knows which processes are the mesh's, load is no excuse: it may be its own. What the host takes is."""
    assert run_on(tmp_path / "load", BY_OTHERS, spell=ALWAYS, bad=LATE, knows_members=False).verdict.verdict == "fail"
    assert run_on(tmp_path / "host", BY_HOST, spell=ALWAYS, bad=LATE, knows_members=False).verdict.verdict == "inconclusive"


def test_a_busy_machine_that_lets_the_members_through_excuses_nothing(tmp_path: Path) -> None:
    """Others use all that is left over, and no member waits for it: a failure is the mesh's own."""
    ran = run_on(tmp_path / "run", Load(others=0.9, members=0.1, held_up=0.05), spell=ALWAYS, bad=LATE)
    assert ran.verdict.verdict == "fail"


def test_the_report_draws_the_machine(tmp_path: Path) -> None:
    """What others took stands below the indicators, and what nobody waited for does not."""
    ran = run_on(tmp_path / "run", SWAPPING, spell=ALWAYS, bad=LATE)
    names = [plot.indicator for plot in machine_plots(ran.record)]
    assert names == ["machine: CPU", "machine: memory", "machine: disk"]
    page = draw_run_charts(build_run_report(ran.record, ran.verdict), axis=build_time_axis(ran.record))
    assert [plot.name for plot in page.plots] == ["one-leader", *names]
    idle = run_on(tmp_path / "idle", IDLE, spell=ALWAYS, bad=NEVER)
    assert [plot.indicator for plot in machine_plots(idle.record)] == names[:1]
