"""Stages the load of the machine during a run in virtual time."""

import httpx2

from meshkit_chaos.verdict.journal import events as ev
from tests.support.fake_machine import IDLE, FakeMachine, Load
from tests.support.run.virtual_runs import Staged

BY_OTHERS = Load(others=0.9, members=0.1, held_up=1.0)
ALWAYS = (-99.0, 99.0)
NEVER = (99.0, 99.0)
LATE = (1.3, 9.0)
"""A period without a visible leader that lasts long enough after the injection to miss the 5 s limit."""


def stage_load(
    load: Load, *, spell: tuple[float, float], bad: tuple[float, float], latency: float = 0.15, **machine: bool
) -> Staged:
    """Return the setup of a run under load, during which the members take ``latency`` seconds to answer.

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
    staged.delay = lambda seconds: 0 if of(staged.began + seconds) is IDLE else latency
    return staged
