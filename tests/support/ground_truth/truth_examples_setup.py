"""Builders, fixtures and sample values for ``test_truth_examples.py`` and the tests that build on it."""

from dataclasses import replace
from typing import Any

from tests.support.ground_truth.truth_cases import MEMBERS, Case, Outage

PLAIN = Case(
    seed=0,
    source="probe",
    need="majority",
    counter="",
    interval=0.2,
    timeout=0.2,
    latency=0.004,
    stop_time=0,
    boot_time=0.7,
    steps=(),
    objectives=(),
    outages=(),
    troubles=(),
)


def fault(kind: str, name: str = "a", member: str = "node-1", **more: Any) -> dict[str, Any]:
    return {"fault": kind, "id": name, "target": {"names": [member]}, **more}


def within(form: str, limit: float, **more: Any) -> dict[str, Any]:
    return {form: "ok", "id": form, "within": limit, **more}


def outage(number: int, delay: float, length: float, anchor: Any = "injection") -> Outage:
    return Outage(anchor=anchor, number=number, delay=delay, length=length, members=MEMBERS, hangs=False)


def case(steps: list[Any], objective: dict[str, Any], *outages: Outage, **more: Any) -> Case:
    return replace(PLAIN, steps=tuple(steps), objectives=(objective,), outages=outages, **more)


STAY = {"stay": "ok", "id": "stay", "during": "hold", "tolerate": 3}
