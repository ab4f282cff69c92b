"""Texts that try to inject a script, and a parser for the structure of a page."""

import json
from html.parser import HTMLParser

from tests.support.paths import SUPPORT

XSS_PAYLOADS: list[str] = json.loads((SUPPORT / "dashboard/attacks.json").read_text(encoding="utf-8"))
NO_ICON = "data:,"


class PageStructure(HTMLParser):
    """The elements, attributes, link targets, script count and visible text of an HTML page."""

    def __init__(self, text: str) -> None:
        super().__init__()
        self.elements: set[tuple[str, str]] = set()
        self.links: set[str] = set()
        self.scripts = 0
        self.words: list[str] = []
        self.feed(text)

    def handle_data(self, data: str) -> None:
        if not self.cdata_elem:
            self.words.append(data)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.elements |= {(tag, ""), *((tag, name) for name, _ in attrs)}
        self.scripts += tag == "script"
        links = {value or "" for name, value in attrs if name in ("href", "src", "action", "data-live", "data-ask")}
        self.links |= links - {NO_ICON}
