"""Tests that listed environments of the same class have separate tickets."""

import pytest

from meshkit_chaos.notify.decisions.jobs import ProjectJobs
from tests.support.notify.notification_simulator import NotifySimulator, ScenarioSpec, make_routing

OPENED, CLOSED, DIRTY = "first-failure", "recovered", "environment-dirty"


def listing(*names):
    return ProjectJobs(environments=tuple(f"{name}.yaml" for name in names))


def make_world(*names, close_after=1):
    return NotifySimulator(make_routing(f"{{close_after: {close_after}}}"), jobs=listing(*names))


def play(world, nights, *, start=0, ids="a"):
    """Run one sign per night and environment (pass ., fail x, dirty d, lost -), and return when tickets open and close."""
    events = []
    for day, signs in enumerate(zip(*nights.values(), strict=True), start):
        for number, (name, sign) in enumerate(zip(nights, signs, strict=True)):
            verdict, state = "fail" if sign == "x" else "pass", "dirty" if sign == "d" else "clean"
            specs = [ScenarioSpec(one, verdict, env=f"{name}.yaml", environment=state) for one in ids]
            sent = world.night(day + number / 1000, *specs, commit=f"c{day}") if sign != "-" else ()
            events += [(day, name, one.occasion) for one in sent if one.channel == "issues" and one.occasion != "still-failing"]
    return events


@pytest.mark.parametrize("ids", ["a", "abc"])
@pytest.mark.parametrize("close_after", [1, 3])
@pytest.mark.parametrize("order", [("big", "small", "unlisted"), ("unlisted", "small", "big")])
def test_only_passes_where_it_failed_close_a_ticket(order, close_after, ids):
    """The failing environment's job is lost for ten nights."""
    nights = {name: ".xx----------..." if name == "big" else "." * 16 for name in order}
    world = make_world("small", "big", close_after=close_after)
    assert play(world, nights, ids=ids) == [(1, "big", OPENED), (12 + close_after, "big", CLOSED)]


@pytest.mark.parametrize(("sign", "opened"), [("x", OPENED), ("d", DIRTY)])
def test_each_environment_has_its_own_ticket_and_title(sign, opened):
    """A failure that returns uses its own environment's thread again."""
    world = make_world("small", "big")
    events = play(world, {"small": "xx..".replace("x", sign), "big": "x..x".replace("x", sign)})
    assert events == [(0, "small", opened), (0, "big", opened), (1, "big", CLOSED), (2, "small", CLOSED), (3, "big", opened)]
    small, big, again = world.sent("issues", opened)
    assert small.thread != big.thread == again.thread == big.message.cause
    assert ("in small.yaml" in small.message.title, "in big.yaml" in big.message.title) == (True, True)


@pytest.mark.parametrize(
    ("before", "small", "big", "closed"),
    [
        (".x", "....", "xx..", (3, "big")),
        (".x", "....", "---.", (4, "big")),
        ("xx", "xx..", "x...", (3, "small")),
        ("xx", "--..", "....", (3, "small")),
        (".d", "....", "-d..", (3, "big")),
    ],
)
def test_a_shared_ticket_carries_on(before, small, big, closed):
    """A ticket that records no environment, like those of released versions, gets no duplicate and does not close early."""
    world = make_world()
    assert len(play(world, {"small": before[0], "big": before[1]})) == 1
    world.jobs = listing("small", "big")
    assert play(world, {"small": small, "big": big}, start=1) == [(*closed, CLOSED)]


@pytest.mark.parametrize(
    ("nights", "events"),
    [
        ({"small": "..", "large": "x."}, [(2, "large", CLOSED)]),
        ({"lab/small": "..", "lab/big": "x."}, [(2, "lab/big", CLOSED)]),
        ({"big": "x."}, [(2, "big", CLOSED)]),
        ({"small": ".."}, []),
    ],
)
def test_a_ticket_follows_changes_of_the_list(nights, events):
    """A renamed environment keeps its ticket, and a removed one is not reported as recovered."""
    world = make_world("small", "big")
    play(world, {"small": ".", "big": "x"})
    world.jobs = listing(*nights)
    assert play(world, nights, start=1) == events


@pytest.mark.parametrize(("day", "cluster", "file"), [(1, "eu", "eu.yaml"), (30, "eu", "eu.yaml"), (1, "us", "eu.yaml")])
def test_only_a_listed_clusters_own_pass_closes_its_ticket(day, cluster, file):
    """Another cluster passes for the first time, or a run has the right label but the wrong file."""
    files = {"eu": "eu.yaml", "us": "us.yaml"}
    jobs = ProjectJobs(files={"chaos-scenarios.yaml": ""}, clusters=tuple(files), cluster_files=files)
    world = NotifySimulator(make_routing("{close_after: 1}"), jobs=jobs)
    world.night(0, ScenarioSpec("a", "fail", env="us.yaml"), cluster="us", commit="c0")
    world.night(day, ScenarioSpec("a", env=file), cluster=cluster, commit="c1")
    assert not world.sent("issues", CLOSED)
    world.night(day + 1, ScenarioSpec("a", env="us.yaml"), cluster="us", commit="c1")
    assert len(world.sent("issues", CLOSED)) == 1


def test_a_cleaned_environment_does_not_claim_passes():
    """One clean run closes its ticket, whatever `close_after` is."""
    world = make_world("small", close_after=3)
    play(world, {"small": "d."})
    assert [one.ticket.resolution for one in world.sent("issues", CLOSED)] == ["the environment is clean again"]


@pytest.mark.parametrize(("commit", "tickets"), [("bad", 1), ("fixed", 0)])
def test_a_passing_retry_in_the_same_report_does_not_hide_a_failure(commit, tickets):
    """Both results are stored before either is decided."""
    world = make_world(close_after=3)
    for attempt in [world.came(0, ScenarioSpec("a", "fail"), commit="bad"), world.came(0.01, ScenarioSpec("a"), commit=commit)]:
        world.decided(*attempt)
    assert len(world.sent("issues", OPENED)) == tickets
