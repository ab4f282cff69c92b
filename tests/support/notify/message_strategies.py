"""Hypothesis strategies for messages with hostile texts."""

from typing import Any

from hypothesis import settings
from hypothesis import strategies as st

from meshkit_chaos.notify.messages.content import Fact, Link, Message, Point, Section, Trend
from tests.support.notify.chat_harness import OWNERS
from tests.support.notify.hostile_message import HOSTILE
from tests.support.thoroughness import examples

texts = st.one_of(st.sampled_from(HOSTILE), st.text(max_size=60), st.text(alphabet=st.characters(), max_size=20))
urls = st.one_of(
    st.sampled_from(
        [
            "",
            "javascript:alert(1)",
            "https://x.example/a?b=c&d=%20#e",
            'https://x/"onclick="x',
            "http://u:p@x/",
            "//x",
            "https://x\n/",
        ]
    ),
    texts,
    st.sampled_from(["https://x.example/" + "a" * 3000, "https://x.example/" + "a" * 1900]),
)
tones = st.sampled_from(["good", "bad", "unsure", "neutral"])
numbers = st.one_of(st.none(), st.floats(allow_nan=True, allow_infinity=True), st.floats(0, 100))


def _few_or_many(one: st.SearchStrategy[Any], most: int) -> st.SearchStrategy[tuple[Any, ...]]:
    """Return a strategy for tuples of a few distinct values, or of one value repeated up to ``most`` times."""
    few = st.lists(one, max_size=4).map(tuple)
    return st.one_of(few, st.builds(lambda value, count: (value,) * count, one, st.integers(0, most)))


points = st.builds(Point, text=texts, tone=tones, url=urls)
messages = st.builds(
    Message,
    title=texts,
    lead=texts,
    tone=tones,
    facts=_few_or_many(st.builds(Fact, label=texts, value=texts), 100),
    sections=_few_or_many(st.builds(Section, heading=texts, points=_few_or_many(points, 60)), 8),
    trend=st.none() | st.builds(Trend, label=texts, values=_few_or_many(numbers, 300), limit=numbers, unit=texts),
    command=texts,
    links=_few_or_many(st.builds(Link, text=texts, url=urls), 100),
    cause=texts,
    mention=_few_or_many(texts | st.sampled_from([owner.name for owner in OWNERS]), 30),
)
HUGE_MESSAGE = Message(title="x" * 10_000_000, lead="<" * 10_000_000, tone="bad", cause="y" * 10_000_000)
property_settings = settings(max_examples=examples(15), deadline=None)
