"""Tests over sixty simulated nights that each person gets the promised notifications, and far fewer than one per failure."""

import pytest

from scripts.docs.noise import NIGHTS, Team, lived


@pytest.fixture(scope="module")
def team() -> Team:
    return lived()


def test_far_fewer_messages_than_failures_are_sent(team: Team) -> None:
    """Apart from one summary per nightly run, the chat gets fewer than a fifth as many messages as there are failures."""
    chat = team.sent("chat")
    messages = [one for one in chat if one.occasion != "summary"]
    assert len(messages) * 5 < len(team.failures)
    assert len({one.thread for one in chat if one.occasion == "summary"}) == NIGHTS - 1
    for name in ("ann", "bo"):
        mine = [one for one in messages if name in one.message.mention]
        assert 0 < len(mine) * 5 < sum(one.owner == name for one in team.failures)


def test_every_cause_is_reported_once(team: Team) -> None:
    """Every failed scenario is named in a first-failure message, and each lasting failure or storm starts only one thread."""
    begun = [one for one in team.sent("chat") if one.occasion == "first-failure"]
    named = {cause.scenario for one in begun for cause in one.causes if cause.scenario}
    assert {one.scenario for one in team.failures if one.verdict == "fail"} <= named
    titles = [one.message.title for one in begun]
    for words in ("8 scenarios, indicator ", "24 scenarios, environment lab-3"):
        assert sum(words in title for title in titles) == 1
    assert sum("leadership-3, recover" in title for title in titles) == 1
    assert sum("replication-1, recover" in title for title in titles) == 1


def test_all_tickets_end_up_closed(team: Team) -> None:
    """Fixed tickets are closed, the ticket that a person declined stays closed, and no other ticket is left open."""
    assert [one for shown in team.tickets.values() for one in shown if one.open] == []
    declined = [one for shown in team.tickets.values() for one in shown if one.refused]
    assert len(declined) == 1
    assert max(sum(one.open for one in shown) for shown in team.tickets.values()) <= 1


def test_rare_events_reach_the_right_person(team: Team) -> None:
    """Cy is notified when the override is used and before it expires, and Dee of the dirty lab and the missing nightly run."""
    cy = [one.occasion for one in team.sent("cy")]
    assert (cy.count("override-used"), cy.count("override-expiring")) == (1, 1)
    dee = [one.occasion for one in team.sent("dee")]
    assert (dee.count("environment-dirty"), dee.count("nightly-missing"), dee.count("recovered")) == (1, 1, 2)
