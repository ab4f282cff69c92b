"""Histories in which a release is ready or blocked, each for another reason."""

from meshkit_chaos.notify.decisions.causes import Cause
from meshkit_chaos.notify.messages.content import Message
from meshkit_chaos.notify.model import Delivery, NotifyAction, Receipt
from tests.support.dashboard.page_reading import make_sources
from tests.support.gate.gate_builders import HOUR, NOW, SECOND, make_overrides, make_policy, make_result, make_run

ALL = "version: 1\nmatch: commit\nrequirements: [{id: all, scenarios: ['*']}]\n"
SHADOW = ALL.replace("['*']}", "[leader-killed]}, {id: trial, scenarios: [new], mode: shadow}")
OVERRIDE = """version: 1
overrides:
  - {id: slow, subject: {commit: %s}, scenario: leader-killed, objective: converge-one-leader, accept: {within: 9s},
     reason: known, ticket: T-1, author: ann, approver: bo, created: "2026-11-24", expires: "2026-11-30"}
"""


def commit(age, branch="main"):
    return f"{'ab' if branch == 'main' else 'cd'}{age:05}".ljust(40, "0")


def night(age, verdict="pass", *, branch="main", labels=None, scenario="leader-killed", **run):
    """Return a result from ``age`` nights ago. Each night has its own commit."""
    subject = {"commit": commit(age, branch), "branch": branch, "version": "1.3"} | (labels or {})
    name = f"{branch}{age}{subject.get('cluster', '')}".replace("/", "")
    runs = (make_run(verdict, prefix=f"R{name}{scenario}", faults=("kill",), **run),)
    return make_result(
        verdict,
        hours=24 * age + 2,
        invocation=name,
        subject=subject,
        scenario=scenario,
        runs=runs,
        modules=("m",),
        owner="core",
    )


def delivery(occasion="first-failure", *, did="opened", hours=1, branch="main", environment_class="lab-1", **more):
    action = NotifyAction(
        key=f"{occasion}{hours}",
        channel="tracker",
        thread="t",
        occasion=occasion,
        message=Message(title="It fails", lead="", tone="bad"),
        reason="",
        at=NOW - hours * HOUR,
        causes=(Cause(kind="failed", scenario="leader-killed", environment_class=environment_class),),
        branch=branch,
        **more,
    )
    return Delivery(action=action, state="delivered", receipt=Receipt(did=did, reference="41", url="https://forge/41"))


SITUATIONS = {
    "green": lambda: make_sources(night(0), night(1), policy=make_policy(ALL)),
    "failed": lambda: make_sources(
        night(0, "fail"), night(1, "fail"), night(2), policy=make_policy(ALL), deliveries=[delivery()]
    ),
    "fixed but unconfirmed": lambda: make_sources(
        night(0, moment=1, spread=10 * SECOND),
        night(1, "fail", moment=2 * SECOND, spread=10 * SECOND),
        night(2),
        policy=make_policy(ALL),
    ),
    "overridden": lambda: make_sources(
        night(0, "fail"),
        night(1),
        policy=make_policy(ALL),
        overrides=make_overrides(OVERRIDE % commit(0)),
        deliveries=[delivery()],
    ),
    "missed night": lambda: make_sources(night(2), policy=make_policy(ALL + 'nightly: {cron: "0 2 * * *", grace: 1h}')),
    "failing shadow": lambda: make_sources(night(0), night(0, "fail", scenario="new"), policy=make_policy(SHADOW)),
    "no policy": lambda: make_sources(night(0, "fail"), night(1)),
    "no commit": lambda: make_sources(make_result("pass", subject={}), policy=make_policy(ALL)),
    "no results": lambda: make_sources(policy=make_policy(ALL)),
}


def drifting_nights():
    times = [int(SECOND * 1.03 ** max(0, 58 - age)) for age in range(85)]
    return [night(age, "fail" if time > 5 * SECOND else "pass", time=(time, time + 10**7)) for age, time in enumerate(times)]
