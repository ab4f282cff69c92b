"""The dashboard guide agrees with the history that `demo --history` generates."""

from meshkit_chaos.authoring.demo_history.simulated_nights import (
    FLAKY_BUILD,
    GRADUAL_CHANGE_BUILD,
    MISSING_NIGHTS,
    NIGHT_COUNT,
    OVERRIDE_NIGHT,
    STEP_CHANGE_BUILD,
    fake_commit_hash,
)
from tests.support.docs.documentation import DOCS, Page

DASHBOARD_GUIDE = Page(DOCS / "follow-up/dashboard.md")


def test_guide_names_the_planted_nights() -> None:
    """The guide identifies the planted nightly runs by their age, and their builds by commit."""
    text = DASHBOARD_GUIDE.text
    for number in (STEP_CHANGE_BUILD, GRADUAL_CHANGE_BUILD, FLAKY_BUILD, OVERRIDE_NIGHT):
        assert f"{NIGHT_COUNT - 1 - number} nights before the newest" in text, number
        assert fake_commit_hash(number)[:7] in text, number
    assert f"{len(MISSING_NIGHTS)} nights" in text
