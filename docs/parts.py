"""Parts of a page that a program makes, between two marks. The rest of the page is written by hand and left alone."""

from __future__ import annotations


def part(page: str, maker: str) -> str:
    """What ``maker``, such as ``bench/intermittent_failures.py``, made in this page."""
    return _around(page, maker)[1].strip("\n") + "\n"


def with_part(page: str, maker: str, made: str) -> str:
    """The page with this in the place of what ``maker`` made before."""
    before, _, after = _around(page, maker)
    return f"{before}\n{made}\n{after}"


def _around(page: str, maker: str) -> tuple[str, str, str]:
    opening, closing = f"<!-- Made by {maker}; a test holds it current. -->\n", f"<!-- The end of what {maker} made. -->\n"
    before, opened, rest = page.partition(opening)
    made, closed, after = rest.partition(closing)
    if not (opened and closed):
        raise ValueError(f"the page has no {(closing if opened else opening).strip()}")
    return before + opening, made, closing + after
