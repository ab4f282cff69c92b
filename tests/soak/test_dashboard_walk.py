"""Runs the `demo --history` walkthrough in the dashboard guide, and checks that every quoted line is on its page.

All ninety nightly runs are generated once, by the guide's own commands.
"""

import re
from html.parser import HTMLParser
from pathlib import Path

import pytest

from meshkit_chaos.authoring.demo_history.simulated_nights import (
    MISSING_NIGHTS,
    REJECTION_NIGHT,
    SPLIT_BRAINS,
    fake_commit_hash,
    list_nights,
)
from meshkit_chaos.dashboard import urls
from meshkit_chaos.history.model import PastInvocation
from meshkit_chaos.history.opening import open_history
from meshkit_chaos.notify.outbox.table import Outbox
from tests.support.docs.console_blocks import run_page_commands
from tests.support.docs.documentation import DOCS, Page

pytestmark = pytest.mark.timeout(1200)

DASHBOARD_GUIDE = Page(DOCS / "follow-up/dashboard.md")


class VisibleText(HTMLParser):
    """The visible text of a page, without markup or scripts and with whitespace collapsed."""

    def __init__(self, page: str) -> None:
        super().__init__()
        self._said: list[str] = []
        self._hidden = 0
        self.feed(page)

    def __str__(self) -> str:
        return " ".join(" ".join(self._said).split())

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self._hidden += tag in ("script", "style")

    def handle_endtag(self, tag: str) -> None:
        self._hidden -= tag in ("script", "style")

    def handle_data(self, data: str) -> None:
        if not self._hidden:
            self._said.append(data)


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directory in which the guide's commands were run."""
    made = tmp_path_factory.mktemp("walk")
    run_page_commands(DASHBOARD_GUIDE, made, lab=False, slow=True)
    return made


@pytest.fixture(scope="module")
def site(folder: Path) -> Path:
    return folder / "nights" / "site"


@pytest.fixture(scope="module")
def invocations(folder: Path) -> tuple[PastInvocation, ...]:
    with open_history(str(folder / "nights" / "chaos-history")) as history:
        return history.invocations()


def read_page_text(site: Path, page: str) -> str:
    return str(VisibleText((site / page).read_text(encoding="utf-8")))


def test_every_line_that_is_quoted_is_on_its_page(site: Path) -> None:
    """Quoted lines appear on their page in order, because an outdated quotation misleads the reader."""
    quotations = [block for block in DASHBOARD_GUIDE.blocks() if block.quoted]
    assert len(quotations) >= 5
    for block in quotations:
        text, position = read_page_text(site, str(block.quoted)), 0
        for line in block.text.splitlines():
            found = text.find(line.strip(), position)
            assert found >= 0, (
                f"{DASHBOARD_GUIDE.name}:{block.line}: {block.quoted} does not say {line.strip()!r} (in this place)"
            )
            position = found + len(line.strip())


def test_every_night_has_a_page_except_missed_ones(site: Path, invocations: tuple[PastInvocation, ...]) -> None:
    """Each nightly run of both branches has one page, and missed nights have none."""
    assert len(invocations) == len(list_nights())
    assert all((site / urls.invocation_page(one.invocation)).is_file() for one in invocations)
    commits = {one.subject["commit"] for one in invocations}
    assert commits == {night.commit for night in list_nights()}
    assert not commits & {fake_commit_hash(number) for number in MISSING_NIGHTS}


def test_the_planted_events_are_on_their_pages(folder: Path, site: Path, invocations: tuple[PastInvocation, ...]) -> None:
    """The grid shows a missed night, flaky passes and a waiver, the gate its override, and a night its split brain."""
    text = read_page_text(site, urls.GRID)
    assert "did not run" in text
    assert "flaky" in text
    assert text.count("overridden") >= 1

    text = read_page_text(site, urls.GATE)
    assert "slower-rebalancing" in (folder / "nights" / "chaos-overrides.yaml").read_text(encoding="utf-8")
    assert "5 required scenarios: 4 passed, 1 accepted by override" in text
    assert "MESH-214" in text
    assert re.search(r"\bann\b.*\bbo\b", text)

    ((number, scenario),) = SPLIT_BRAINS.items()
    (night,) = [one for one in invocations if one.subject["commit"] == fake_commit_hash(number)]
    text = read_page_text(site, urls.invocation_page(night.invocation))
    assert "Invalid" in text
    assert scenario in text


def test_demo_has_messages_in_each_delivery_state(folder: Path) -> None:
    """Messages are delivered, superseded or delivered after a retry, and one is rejected by its receiver."""
    with open_history(str(folder / "nights" / "chaos-history")) as history:
        deliveries = Outbox(history.database).newest(1000)
        dead = [one for one in deliveries if one.state == "dead"]
        assert {"delivered", "superseded", "dead"} == {one.state for one in deliveries if one.state != "pending"}
    assert [(one.action.channel, one.action.occasion) for one in dead] == [("on-call", "nightly-missing")]
    assert "this on-call schedule is empty" in dead[0].error
    assert REJECTION_NIGHT in MISSING_NIGHTS
    assert any(one.attempts > 1 and one.state == "delivered" for one in deliveries)
