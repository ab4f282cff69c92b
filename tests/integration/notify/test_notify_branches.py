"""Tests that each branch gets its own notifications and recovers by its own passes, also across renames and upgrades."""

from collections.abc import Iterator

from meshkit_chaos.notify.model import NotifyAction
from tests.support.notify.notification_simulator import (
    DAY,
    START,
    NotifySimulator,
    ScenarioSpec,
    make_routing,
)

NIGHTLY = "nightly: {trigger: nightly}"


def run_nightly(
    world: NotifySimulator, day: float, *shown: ScenarioSpec, branch: str = "main", **subject: str
) -> tuple[NotifyAction, ...]:
    return world.night(day, *shown, branch=branch, trigger="nightly", **subject)


BROKEN_PERIODS = (
    ("main", "leader-killed", 10, 24),
    ("release/1.1", "leader-killed", 12, 50),
    ("main", "shard-lost", 48, 60),
    ("release/1.2", "shard-lost", 50, 55),
    ("main", "leader-killed", 80, 84),
)
"""The branch, the scenario, and the first and last day on which it fails."""
FIRST_DAY = {"main": 0, "release/1.1": 0, "release/1.2": 45}
UNTESTED_DAYS = {("release/1.1", day) for day in range(30, 41)}
RENAME_DAY = 54
"""The day on which main renames ``shard-lost`` to ``shard-gone``."""
CHANGED_SETTING_DAYS = range(80, 85)
"""The days on which main runs with a different variable, which is what makes it fail."""
COMPARE_LINKS = "links: {compare: 'https://forge/{first}...{last}'}"


def simulate_quarter(world: NotifySimulator) -> Iterator[tuple[int, str, tuple[NotifyAction, ...]]]:
    """Run ninety nights on three branches, with a backport, a gap in testing, a rename and a recurring failure."""
    for day in range(90):
        for number, (branch, begins) in enumerate(FIRST_DAY.items()):
            if day < begins or (branch, day) in UNTESTED_DAYS:
                continue
            broken = {name for where, name, first, last in BROKEN_PERIODS if where == branch and first <= day <= last}
            shown = []
            for name, module in (("leader-killed", "leadership"), ("shard-lost", "shards")):
                new = name == "shard-lost" and branch == "main" and day >= RENAME_DAY
                called, was = ("shard-gone", "shard-lost") if new else (name, "")
                plan = "other" if branch == "main" and day in CHANGED_SETTING_DAYS else "p"
                shown.append(ScenarioSpec(called, "fail" if name in broken else "pass", module=module, was=was, plan=plan))
            yield day, branch, run_nightly(world, day + number / 24, *shown, branch=branch)


def blames_commits(action: NotifyAction) -> bool:
    """Return whether a message links to a commit range. If it does not, assert that it names what else changed."""
    linked = any(link.text == "what changed" for link in action.message.links)
    named = [fact.value for fact in action.message.facts if fact.label == "changed since"]
    assert named == ([] if linked else ["the scenario, its environment or a variable"])
    return linked


def test_ninety_nights_on_three_branches_report_each_failure_once() -> None:
    """Each failure is reported once, to the channel of its branch.

    No ticket closes while its branch is broken, and no commit is blamed for a changed setting.
    """
    channels = """
  - {id: main, slack: {channel: C1, token: {env: A}}}
  - {id: releases, slack: {channel: C2, token: {env: A}}}
  - {id: issues, github: {repository: mesh/meshkit, token: {env: B}}}
"""
    route_list = """
  - {id: main, to: [main], subject: {branch: main}}
  - {id: releases, to: [releases], subject: {branch: "release/*"}}
  - {id: tickets, to: [issues]}"""
    world = NotifySimulator(make_routing(channels=channels, routes=route_list, more=f"{NIGHTLY}\n{COMPARE_LINKS}"))
    begun: list[tuple[str, str, int]] = []
    ended: list[tuple[str, str, int]] = []
    tickets: dict[str, tuple[str, str]] = {}
    for day, branch, actions in simulate_quarter(world):
        for one in actions:
            name = one.causes[0].scenario.replace("shard-gone", "shard-lost") if one.causes else ""
            if one.occasion == "first-failure":
                assert one.channel in ("issues", "main" if branch == "main" else "releases")
                assert blames_commits(one) == (branch != "main" or day not in CHANGED_SETTING_DAYS)
                begun += [(branch, name, day)] if one.channel != "issues" else []
                tickets |= {one.thread: (branch, name)} if one.channel == "issues" else {}
            elif one.occasion == "recovered" and one.channel == "issues":
                assert tickets[one.thread] == (branch, name)
                ended.append((branch, name, day))
    assert sorted(begun) == sorted((branch, name, first) for branch, name, first, _ in BROKEN_PERIODS)
    assert sorted(ended) == sorted((branch, name, last + 3) for branch, name, _, last in BROKEN_PERIODS)
    assert len(tickets) == 4, "what main broke again is the ticket that it had"
    assert world.count == 90 + 90 - len(UNTESTED_DAYS) + 45
    assert max(one.at for one in world.sent()) >= START + 89 * DAY
