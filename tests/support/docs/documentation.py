"""Helpers for the documentation tests: pages, links and fenced code blocks."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from tests.support.paths import ROOT

DOCS = ROOT / "docs"
TOP_LEVEL_PAGES = ("README.md", "ARCHITECTURE.md", "CONTRIBUTING.md")
_FENCE = re.compile(r"^```([^\n]*)\n(.*?)^```\s*$", re.MULTILINE | re.DOTALL)
_LINK = re.compile(r"!?\[[^\]]*\]\(([^)\s]+)\)")


@dataclass(frozen=True)
class Block:
    """A fenced code block: its language, the options after it (``file=mesh.yaml``, ``lab``), its text and its first line."""

    language: str
    words: tuple[str, ...]
    text: str
    line: int

    @property
    def file(self) -> str | None:
        """The name of the file that the reader should save the block as."""
        return next((word.removeprefix("file=") for word in self.words if word.startswith("file=")), None)

    @property
    def lab(self) -> bool:
        """Whether the block needs a real etcd."""
        return "lab" in self.words

    @property
    def slow(self) -> bool:
        """Whether the block takes a minute or more to run."""
        return "slow" in self.words

    @property
    def quoted(self) -> str | None:
        """The exported dashboard page that the block quotes line by line."""
        return next((word.removeprefix("page=") for word in self.words if word.startswith("page=")), None)


@dataclass(frozen=True)
class Page:
    """One Markdown file."""

    path: Path

    @property
    def name(self) -> str:
        return self.path.relative_to(ROOT).as_posix()

    @property
    def text(self) -> str:
        return self.path.read_text(encoding="utf-8")

    def blocks(self) -> Iterator[Block]:
        text = self.text
        for found in _FENCE.finditer(text):
            language, *words = found[1].split() or [""]
            yield Block(language, tuple(words), found[2], text.count("\n", 0, found.start()) + 2)

    def links(self) -> Iterator[str]:
        """Return the targets of the links and images outside code."""
        prose = re.sub(r"`[^`\n]*`", "", _FENCE.sub("", self.text))
        return (found[1] for found in _LINK.finditer(prose))

    def anchors(self) -> set[str]:
        """Return the page's heading anchors, as GitHub generates them."""
        headings = re.findall(r"^#+ (.+)$", _FENCE.sub("", self.text), re.MULTILINE)
        return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def list_doc_pages() -> tuple[Page, ...]:
    """Return all Markdown pages that are written for readers."""
    folders = [*sorted(DOCS.rglob("*.md")), *sorted((ROOT / "bench").glob("*.md"))]
    examples = sorted((ROOT / "examples").glob("*/README.md"))
    packs = sorted((ROOT / "src/meshkit_chaos/packs").glob("*/README.md"))
    return tuple(Page(path) for path in (*(ROOT / name for name in TOP_LEVEL_PAGES), *folders, *examples, *packs))
