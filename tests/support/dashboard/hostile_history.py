"""A history in which every text tries to become markup, and the checks of its pages."""

import itertools
import json
import re
from collections.abc import Iterator
from functools import cache
from typing import Any, get_args

import msgspec

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.dashboard.router import Site
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources, GateFiles
from meshkit_chaos.gate.log.audit import GENESIS_HASH, LogEntry, seal_entry
from meshkit_chaos.gate.overrides.model import Accepted, Override
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.history.model import PastInvocation, PastScenario
from meshkit_chaos.notify.decisions.causes import Cause
from meshkit_chaos.notify.messages.content import Message
from meshkit_chaos.notify.model import Delivery, DeliveryState, NotifyAction, Receipt
from meshkit_chaos.slo.json_codec import encode
from meshkit_chaos.verdict.journal.executables import BinaryClass, BinaryFacts
from meshkit_chaos.verdict.model import EnvironmentName, OutcomeName, VerdictName
from tests.support.dashboard.script_injection import XSS_PAYLOADS, PageStructure
from tests.support.gate.gate_builders import (
    NOW,
    SECOND,
    make_decision,
    make_overrides,
    make_policy,
    make_result,
    make_run,
)

OVERRIDES = """version: 1
overrides:
  - {id: slower, subject: {commit: c0ffee}, scenario: leader-killed, objective: converge-one-leader, accept: {within: 9s},
     reason: on purpose, ticket: MESH-1, author: ann, approver: bo, created: 2026-11-20, expires: 2026-12-01}
"""
ENUM_VALUES = {*get_args(VerdictName), *get_args(EnvironmentName), *get_args(OutcomeName), *get_args(BinaryClass)}
"""The fixed values that the history itself defines. They are not user-controlled, so they get no payload."""


def inject_payloads(value: Any, attacks: Iterator[str]) -> Any:
    """Return the value with every free-text string, including mapping keys, replaced by the next payload."""
    match value:
        case str():
            return value if value in ENUM_VALUES else next(attacks)
        case msgspec.Struct():
            changed = {name: inject_payloads(getattr(value, name), attacks) for name in value.__struct_fields__}
            return type(value)(**changed)
        case tuple():
            return tuple(inject_payloads(one, attacks) for one in value)
        case dict():
            return {inject_payloads(key, attacks): inject_payloads(one, attacks) for key, one in value.items()}
        case _:
            return value


def render_all_pages(attacks: Iterator[str] | None) -> Iterator[tuple[str, str]]:
    """Render every page of a history that uses all features. If ``attacks`` is given, every text holds a payload."""

    def put(value: Any) -> Any:
        return value if attacks is None else inject_payloads(value, attacks)

    binary = BinaryFacts(path="p", name="node", digest="d", size=10, format="elf", binary_class="native")
    runs = (make_run("fail", 1, executables=(binary,), faults=("kill",)), make_run("pass", 2, invalidated="wrong build"))
    left = {"environment": "dirty", "runs": runs}
    one = put(make_result("fail", modules=("m",), tags=("t",), owner="o", invocation="I2", **left))
    older = put(
        make_result("pass", modules=("m",), hours=30, invocation="I1", commit="bbb", subject={"version": "1", "commit": "bbb"})
    )
    older = msgspec.structs.replace(older, invocation="I1")
    before = make_changing_results(put)
    held = MemoryHistory([make_invocation_for(put, past) for past in (one, older, *before)], [one, older, *before])
    message = Message(title="t", lead="l", tone="bad")
    action = NotifyAction(
        key="k", channel="c", thread="t", occasion="first-failure", message=put(message), reason=put("r"), at=NOW,
        causes=(Cause(kind="missed", scenario="leader-killed"),),
    )  # fmt: skip
    states: tuple[DeliveryState, ...] = ("delivered", "dead")
    sent = tuple(
        Delivery(action=action, state=state, error=put("e"), receipt=put(Receipt(did="d", url="https://forge/1")))
        for state in states
    )
    people = put(make_overrides(OVERRIDES))
    accepted = Override(
        id="o", subject={"commit": "c"}, scenario="*", objective="x", accept=Accepted(failing_runs=1), reason="why", ticket="T",
        author="ann", approver="bo", created=NOW - SECOND, expires=NOW + SECOND,
    )  # fmt: skip
    of_all = msgspec.structs.replace(put(accepted), scenario="*")
    fields = {name: put("s") for name in ("sentence", "mode", "code")}
    items = [{"scenario": name, **fields} for name in {past.scenario for past in (one, older, *before)}]
    log = (
        build_one_entry_log(json.loads(encode(put(make_decision(held, file=people)))), kind=put("decision"))
        + build_one_entry_log(put({"sentence": "s", "items": [], "kind": "k"}))
        + build_one_entry_log({"items": items})
    )
    people = msgspec.structs.replace(people, entries=(*people.entries, of_all))
    settings = DashboardSettings(project=put("mesh"), policy=make_policy(), compare="https://forge/{last}/{first}", served=True)
    files = GateFiles(overrides=lambda: people, log=lambda: log)
    clock = ManualClock(wall_ns=NOW)
    made_of = DataSources(reader=held, settings=settings, clock=clock, deliveries=lambda count: sent[:count], gate_files=files)
    return Site(made_of).every()


def make_changing_results(put: Any) -> list[PastScenario]:
    """Return results of one scenario whose times doubled and which began to fail, so that its page shows every section.

    The ten oldest results belong to eight other branches.
    """
    names = {name: put(name) for name in ("changed", "title", "objective", "1", "2")}
    found = []
    for number in range(50):
        late = number < 20
        time = (4 * SECOND, 4 * SECOND + number) if late else (SECOND, SECOND + number)
        run = make_run("fail" if late and number % 2 else "pass", prefix=f"E{number}x", time=time)
        renamed = tuple(msgspec.structs.replace(one, name=names["objective"]) for one in run.objectives)
        past = make_result(
            run.verdict,
            scenario=names["changed"],
            hours=40 + number,
            invocation=f"E{number}",
            subject={"version": names["2" if late else "1"], "commit": put("c")}
            | ({"branch": put(f"topic-{number % 8}")} if number >= 40 else {}),
            runs=(msgspec.structs.replace(run, objectives=renamed),),
        )
        found.append(msgspec.structs.replace(past, title=names["title"]))
    return found


def make_invocation_for(put: Any, one: PastScenario) -> PastInvocation:
    past = PastInvocation(
        invocation="i", at=one.at, subject={}, verdict="fail", environment="clean", sentence="s", tool="0", file_digest="f",
        announced=(one.scenario, put("lost")),
    )  # fmt: skip
    return msgspec.structs.replace(put(past), invocation=one.invocation, subject=one.subject, announced=past.announced)


def build_one_entry_log(body: dict[str, Any], *, kind: str = "decision") -> bytes:
    """Return a valid gate log with a single entry."""
    return encode(seal_entry(LogEntry(seq=0, at=NOW, kind=kind, body=body, before=GENESIS_HASH))) + b"\n"


@cache
def baseline_elements() -> frozenset[tuple[str, str]]:
    """Return the elements and attributes of the pages without payloads."""
    return frozenset().union(*(PageStructure(text).elements for _, text in render_all_pages(None)))


def cycle_payloads(turn: int) -> Iterator[str]:
    """Cycle through the payloads from an offset, so that each offset pairs them with different fields."""
    return itertools.cycle(XSS_PAYLOADS[turn:] + XSS_PAYLOADS[:turn])


def assert_page_is_safe(text: str, path: str) -> str:
    """Assert that no payload became markup, and return the page's visible text."""
    shape = PageStructure(text)
    assert shape.elements <= baseline_elements(), (path, shape.elements - baseline_elements())
    assert shape.scripts == 1, path
    for link in shape.links:
        assert re.fullmatch(
            r"(?:https://forge/|[\w./~-]*(?:#(?:filter=)?[\w.~%-]*|\?before=run:\w*&after=run:\w*)?$).*", link
        ), (path, link)
    assert not re.search("[\\x00-\\x08\\x0b-\\x1f\\x7f\u2028\u2029\u202e\ufeff]", text), path
    return "".join(shape.words)
