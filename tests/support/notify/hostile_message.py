"""A message whose texts contain the markup of every channel."""

from meshkit_chaos.notify.messages.content import Fact, Link, Message, Point, Section

HOSTILE = (
    "<!channel> <!here> <@U12345> <#C1|x> @everyone @channel",
    "<https://evil.example|click> *bold* _i_ ~s~ `c` ```x```",
    "<script>alert(1)</script><img src=x onerror=alert(1)>\"'&amp;",
    "</td></tr></table><h1>x",
    "[a](javascript:alert(1)) ![x](http://x) # h\n- l\n> q",
    "{{DATE(2026-01-01T00:00:00Z,SHORT)}} ${x} @{y} <at>jo</at>",
    "\u202egnp.exe \u2066\u2069 \u200f \ufeff\u200b",
    "\x00\x07\x1b[31m\x7f\x85",
    "\ud800 lone \udfff \uffff",
    "a\r\nBcc: x@y.z\r\n\r\n.\r\nQUIT\u2028\u2029\x0b\x0c",
    "👩‍👩‍👧‍👦 é 网格 Ω 𝔘𝔫𝔦",
    "",
    " ",
    "x" * 50_000,
    "𝔘" * 9_000,
    '"' * 9_000,
    "<" * 9_000,
    "\n" * 9_000,
)
HOSTILE_MESSAGE = Message(
    title=HOSTILE[0],
    lead="\n".join(HOSTILE),
    tone="bad",
    facts=tuple(Fact(label=one, value=one) for one in HOSTILE),
    sections=tuple(
        Section(heading=one, points=tuple(Point(text=two, tone="bad", url=two) for two in HOSTILE)) for one in HOSTILE
    ),
    command=HOSTILE[1],
    links=tuple(Link(text=one, url="https://x.example/" + "a" * 1900) for one in HOSTILE),
    cause=HOSTILE[2],
    mention=HOSTILE,
)
