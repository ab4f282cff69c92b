"""A run reports what is still wrong with a persistent system whose faults are rolled back."""

from __future__ import annotations

import httpx2
import pytest
from virtual_runs import Staged, on_nth_event, run_virtual

from meshkit_chaos.run_journal import events as ev


@pytest.mark.parametrize(("deployed", "breaks", "noted"), [(False, True, True), (False, False, False), (True, True, False)])
def test_an_indicator_that_stays_bad_is_named(tmp_path, deployed, breaks, noted):
    """No member reports that it leads after the fault. A system that the run removes needs no repair."""
    injected = []

    def pages(_member, path, answer, _seconds):
        if path != "/metrics" or not (breaks and injected):
            return answer
        return httpx2.Response(200, text=answer.text.replace("etcd_server_is_leader 1", "etcd_server_is_leader 0"))

    staged = Staged(pages=pages, deployed=deployed, interfere=on_nth_event(ev.FaultInjected, injected.append))
    ran = run_virtual(tmp_path, staged=staged)
    assert ("indicator one-leader" in {one.where for _, one in ran.record.of(ev.ProblemNoted)}) == noted
