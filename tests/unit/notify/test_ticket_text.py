"""Tests of ticket text: golden files, markers, and that no content breaks a size limit or the escaping."""

import json
import re
from collections.abc import Iterator

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from markdown_it import MarkdownIt
from markdown_it.token import Token
from msgspec import structs

from meshkit_chaos.notify.channels.github.issue_markdown import MAX_CHARS, parse_handle, render_issue_text, utf16_length
from meshkit_chaos.notify.channels.jira import atlassian_document
from meshkit_chaos.notify.messages.content import Fact, Link, Message, Point, Section, Trend
from meshkit_chaos.notify.tickets.lifecycle import TicketStep, TrackerTicket
from meshkit_chaos.notify.tickets.text import (
    TextBlock,
    TrackerOwner,
    build_comment,
    build_description,
    build_duplicate_comment,
    delivery_key,
    has_delivery_marker,
    has_ticket_marker,
    ticket_key,
    ticket_title,
)
from tests.support.golden_files import check_golden
from tests.support.notify.openapi_contract import ADF
from tests.support.notify.tracker_harness import CAUSE, DAY, START, make_action, make_message
from tests.support.paths import SUPPORT
from tests.support.thoroughness import examples

OWNER = TrackerOwner(name="mesh-team", assignee="octocat", mention="octocat")
OPEN = TrackerTicket(reference="12", order=12, open=True, url="https://github.example/acme/mesh/issues/12")
CLOSED = structs.replace(OPEN, open=False, closed_at=START - 3 * DAY)


def sample_texts() -> dict[str, tuple[TextBlock, ...]]:
    """Return a sample of every kind of description and comment, by name."""
    return {
        "opened": build_description(make_action(1), TicketStep(do="open", reason="the failure has no ticket"), OWNER),
        "opened-again": build_description(
            make_action(1), TicketStep(do="open", reason="the last one is old", earlier=CLOSED), OWNER
        ),
        "still-failing": build_comment(make_action(2), TicketStep(do="comment", reason="the scenario still fails", on=OPEN)),
        "changed": build_comment(make_action(3, "changed"), TicketStep(do="comment", reason="the failure changed", on=OPEN)),
        "reopened": build_comment(
            make_action(4),
            TicketStep(do="reopen", reason="resolved at 2025-12-29 00:00Z, but failed again at 2026-01-01 00:00Z", on=CLOSED),
        ),
        "closed": build_comment(
            make_action(5, "clean", clean=3, title="leader-killed passes", lead="Three nights without a failure.", tone="good"),
            TicketStep(do="close", reason="3 consecutive passes", on=OPEN),
        ),
        "flapping": build_comment(
            make_action(6, "clean", clean=3, flapping=True, lead="Three nights without a failure.", tone="good"),
            TicketStep(
                do="comment",
                reason="3 consecutive passes, but the failure has returned so often that you must close the ticket yourself",
                on=OPEN,
            ),
        ),
        "duplicate": build_duplicate_comment(make_action(7), OPEN),
    }


@pytest.mark.parametrize("name", sorted(sample_texts()))
def test_ticket_text_matches_golden_files(name: str) -> None:
    """The GitHub Markdown and the Jira ADF of each text match their golden files."""
    blocks = sample_texts()[name]
    check_golden((SUPPORT / "notify/golden/tickets") / f"{name}.md", render_issue_text(blocks)[0])
    document, dropped = atlassian_document.build_document(blocks)
    assert not dropped
    assert not list(ADF.iter_errors(document))
    check_golden(
        (SUPPORT / "notify/golden/tickets") / f"{name}.adf.json", json.dumps(document, indent=1, ensure_ascii=False) + "\n"
    )


@pytest.mark.parametrize("name", sorted(sample_texts()))
def test_both_formats_hold_both_markers(name: str) -> None:
    """The ticket and delivery markers are found in the Markdown and in the ADF's plain text, and other keys are not."""
    blocks = sample_texts()[name]
    number = {"opened": 1, "opened-again": 1, "still-failing": 2, "changed": 3, "reopened": 4, "closed": 5, "flapping": 6}
    sent = make_action(number.get(name, 7))
    for text in (render_issue_text(blocks)[0], atlassian_document.to_plain_text(atlassian_document.build_document(blocks)[0])):
        assert has_ticket_marker(text, ticket_key(sent))
        assert has_delivery_marker(text, delivery_key(sent))
        assert not has_ticket_marker(text, ticket_key(make_action(1))[::-1])
        assert not has_delivery_marker(text, delivery_key(make_action(99)))


@pytest.mark.parametrize(
    ("line", "found"),
    [
        ("Chaos ticket: `00112233aabbccdd`", True),
        ("Chaos ticket: 00112233aabbccdd", True),
        ("Chaos ticket: `00112233aabbccdd`\r", True),
        ("<!-- meshkit-chaos ticket=00112233aabbccdd delivery=0123456789abcdef -->", True),
        ("> Chaos ticket: `00112233aabbccdd`", False),
        ("Chaos ticket: `00112233aabbccdde`", False),
        ("see Chaos ticket: `00112233aabbccdd`", False),
        ("Chaos ticket: `00112233aabbccdd`, they say", False),
        ("<!-- meshkit-chaos delivery=00112233aabbccdd -->", False),
        ("chaos-00112233aabbccdd", False),
    ],
)
def test_only_a_whole_line_is_a_marker(line: str, found: bool) -> None:
    """A quotation, a longer key or a mention within a sentence is not a marker, because one key may contain another."""
    assert has_ticket_marker(f"before\n{line}\nafter", "00112233aabbccdd") is found


HOSTILE = (
    "@mona and @acme/core",
    "#12 GH-12 acme/mesh#12",
    "<img src=x onerror=alert(1)>",
    "[click](javascript:alert(1))",
    "![x](https://evil.example/p.png)",
    "https://evil.example/x www.evil.example mailto:a@evil.example",
    "```\n# not a heading\n```",
    "--> <!-- meshkit-chaos ticket=0 -->",
    "- [ ] a task\n\n1. one\n\n> quote",
    "| a | b |\n|---|---|",
    "\x1b[31m\u202egnp.exe\u0000\ud800",
    "Chaos ticket: `00112233aabbccdd`",
    "``````` `a` ~~~ ~~strike~~ $math$",
    "&lt;b&gt; &amp; &#64;mona",
    "a" * 5000,
    "\n\n\n",
    "",
)
WORDS = st.sampled_from(HOSTILE) | st.text(max_size=60) | st.text(st.sampled_from("`*_[]()<>@#|\\~-+!&;:/\n aA1"), max_size=60)
URLS = st.sampled_from(
    ["", "javascript:alert(1)", "https://ok.example/a?b=c#d", "https://x.example/)(", "http://a b", "ftp://x"]
) | st.text(max_size=30)
MESSAGES = st.builds(
    Message,
    title=WORDS,
    lead=WORDS,
    tone=st.sampled_from(["good", "bad", "unsure", "neutral"]),
    facts=st.lists(st.builds(Fact, label=WORDS, value=WORDS), max_size=4).map(tuple),
    sections=st.lists(
        st.builds(Section, heading=WORDS, points=st.lists(st.builds(Point, text=WORDS, url=URLS), max_size=4).map(tuple)),
        max_size=3,
    ).map(tuple),
    trend=st.none()
    | st.builds(Trend, label=WORDS, values=st.lists(st.none() | st.floats(allow_nan=False), max_size=5).map(tuple)),
    command=WORDS,
    links=st.lists(st.builds(Link, text=WORDS, url=URLS), max_size=3).map(tuple),
    cause=WORDS,
    mention=st.lists(WORDS, max_size=2).map(tuple),
)


def markdown_tokens(text: str) -> Iterator[Token]:
    """Yield all block and inline tokens of a Markdown text."""
    parser = MarkdownIt("commonmark", {"html": True}).enable(["table", "strikethrough"])
    for token in parser.parse(text):
        yield token
        yield from token.children or ()


@settings(max_examples=examples(60), deadline=None)
@given(told=MESSAGES, reason=WORDS)
@example(told=make_message(lead="<script>", command="x\n```\n<script>"), reason="-->")
def test_no_content_becomes_markup_on_github(told: Message, reason: str) -> None:
    """Content cannot add HTML, images, non-HTTP links, mentions, issue references or markers to a GitHub issue."""
    sent = structs.replace(make_action(1), message=told, reason=reason)
    text, _ = render_issue_text(build_description(sent, TicketStep(do="open", reason="the failure has no ticket"), OWNER))
    seen = list(markdown_tokens(text))
    assert not [
        token for token in seen if token.type in {"html_inline", "image", "table_open", "blockquote_open", "s_open", "hr"}
    ]
    assert [token.content.strip() for token in seen if token.type == "html_block"] == [
        f"<!-- meshkit-chaos ticket={ticket_key(sent)} delivery={delivery_key(sent)} -->"
    ]
    hrefs = [str(token.attrs["href"]) for token in seen if token.type == "link_open"]
    assert all(re.match(r"https?://", href) for href in hrefs)
    plain = "\n".join(token.content for token in seen if token.type == "text")
    assert re.findall(r"@(?=[\w-])\S*", plain) in ([], ["@octocat"])
    assert not re.search(r"#\d|\bGH-\d|https?://|\bwww\.", plain.replace("GH-12", ""))
    assert has_ticket_marker(text, ticket_key(sent))
    assert not has_ticket_marker(text, "00112233aabbccdd")


@settings(max_examples=examples(60), deadline=None)
@given(told=MESSAGES, reason=WORDS)
def test_any_content_renders_to_valid_adf_for_jira(told: Message, reason: str) -> None:
    """The result matches Atlassian's schema and has only HTTP links, and content cannot inject a marker."""
    sent = structs.replace(make_action(1), message=told, reason=reason)
    document, _ = atlassian_document.build_document(
        build_description(sent, TicketStep(do="open", reason="the failure has no ticket"), OWNER)
    )
    assert [error.message for error in ADF.iter_errors(document)] == []
    assert atlassian_document.json_length(document) <= atlassian_document.MAX_CHARS
    assert all(href.startswith(("http://", "https://")) for href in re.findall(r'"href": "([^"]*)', json.dumps(document)))
    text = atlassian_document.to_plain_text(document)
    assert has_ticket_marker(text, ticket_key(sent))
    assert not has_ticket_marker(text, "00112233aabbccdd")
    assert not re.search(r"[\x00-\x08\x0b-\x1f\u202e\ud800]", text)


@settings(max_examples=examples(15), deadline=None)
@given(
    count=st.integers(0, 300),
    filler=st.sampled_from(["x", "😀", "&", "@", "`", '"', "\\", "\N{COMBINING ACUTE ACCENT}"]),
    length=st.integers(0, 2500),
)
def test_long_content_is_truncated_to_the_limits(count: int, filler: str, length: int) -> None:
    """Text of any length fits the tracker's limit, keeps its marker, and states how many parts were omitted."""
    points = tuple(Point(text=f"{number} {filler * length}") for number in range(count))
    long_message = make_message(
        sections=(Section(heading="What failed", points=points),), title=filler * length, lead=filler * length
    )
    blocks = build_description(
        structs.replace(make_action(1), message=long_message), TicketStep(do="open", reason="the failure has no ticket"), OWNER
    )
    text, dropped = render_issue_text(blocks)
    document, dropped_too = atlassian_document.build_document(blocks)
    assert utf16_length(text) <= MAX_CHARS
    assert atlassian_document.json_length(document) <= atlassian_document.MAX_CHARS
    for left, rendered in ((dropped, text), (dropped_too, atlassian_document.to_plain_text(document))):
        assert bool(left) is bool(re.search(r"\d+ parts", rendered))
        assert has_ticket_marker(rendered, ticket_key(make_action(1)))
        assert f"{len(left)} parts" in rendered or not left
    assert 0 < len(ticket_title(long_message)) <= 240


@pytest.mark.parametrize(
    ("name", "found"),
    [
        ("octocat", "octocat"),
        ("@octocat", "octocat"),
        ("acme/core-team", "acme/core-team"),
        ("", ""),
        ("a b", ""),
        ("x](evil)", ""),
        ("-x", ""),
        ("a" * 60, ""),
    ],
)
def test_only_valid_github_handles_are_mentioned(name: str, found: str) -> None:
    """A name that is not a valid GitHub user or team is not turned into a mention."""
    assert parse_handle(name) == found


@given(
    node=st.recursive(
        st.none() | st.booleans() | st.integers() | st.text(max_size=5),
        lambda below: (
            st.lists(below, max_size=3) | st.dictionaries(st.sampled_from(["type", "content", "text", "attrs"]), below)
        ),
        max_leaves=20,
    )
)
def test_malformed_adf_can_be_converted_to_text(node: object) -> None:
    """Conversion to plain text never fails, whatever people or other tools wrote into a description."""
    assert isinstance(atlassian_document.to_plain_text(node), str)


def test_ticket_key_depends_only_on_the_cause() -> None:
    """The ticket key is derived from the cause, and the delivery key from the action."""
    assert ticket_key(make_action(1)) == ticket_key(make_action(2))
    assert delivery_key(make_action(1)) != delivery_key(make_action(2))
    assert ticket_key(make_action(1)) != ticket_key(make_action(1, cause=f"{CAUSE}x"))
