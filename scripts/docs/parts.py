"""Read and replace the generated part of a page, which lies between two markers."""


def part(page: str, maker: str) -> str:
    """Return the part of the page that the script ``maker``, such as ``bench/bias_table.py``, generated."""
    return _around(page, maker)[1].strip("\n") + "\n"


def with_part(page: str, maker: str, made: str) -> str:
    """Return the page with the part that ``maker`` generated replaced by ``made``."""
    before, _, after = _around(page, maker)
    return f"{before}\n{made}\n{after}"


def _around(page: str, maker: str) -> tuple[str, str, str]:
    opening, closing = f"<!-- Made by {maker}; a test holds it current. -->\n", f"<!-- The end of what {maker} made. -->\n"
    before, opened, rest = page.partition(opening)
    made, closed, after = rest.partition(closing)
    if not (opened and closed):
        raise ValueError(f"the page has no {(closing if opened else opening).strip()}")
    return before + opening, made, closing + after
