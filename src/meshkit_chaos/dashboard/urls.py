"""The paths of the dashboard's pages, identical on a server and in an export, and relative links to them.

``encode_name`` turns a name into a file name that needs no quoting in a link and cannot escape its directory. ``decode_name``
reverses that.
"""

import hashlib
import re
from collections.abc import Iterable
from typing import Final

_SAFE_CHARACTERS: Final = frozenset("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.")
_ENCODED_BYTES: Final = re.compile(r"(?:~[0-9a-f]{2})+")
_MAX_STEM_LENGTH: Final = 255 - len(".svg")

READINESS: Final = "index.html"
BY_VERSION: Final = "by-version.html"
BY_BRANCH: Final = "by-branch.html"
GRID: Final = "grid.html"
COVERAGE: Final = "coverage.html"
COMPARE: Final = "compare.html"
GATE: Final = "gate.html"
DELIVERIES: Final = "deliveries.html"
BINARIES: Final = "binaries.html"
SEARCH: Final = "search.html"
LIVE: Final = "live.html"
LIVE_STREAM: Final = "live/stream"
EVIDENCE_FOLDER: Final = "evidence/"
NAVIGATION: Final = (
    (READINESS, "Readiness"),
    (GRID, "Grid"),
    (COVERAGE, "Coverage"),
    (COMPARE, "Compare"),
    (GATE, "Gate"),
    (DELIVERIES, "Deliveries"),
    (BINARIES, "Binaries"),
    (SEARCH, "Search"),
)
"""The pages in the navigation bar, in order."""
MAX_TIMESTAMP: Final = 2**63 - 1
"""The largest timestamp that a database can store, in nanoseconds."""


def grid_page(before: int | None = None, part: int = 1) -> str:
    """Return the path of the Grid page for the nightly runs before a timestamp, or for the newest ones.

    ``part`` selects a page of rows when there are very many scenarios.
    """
    if before is None:
        return GRID if part == 1 else f"grid/newest-{part}.html"
    return f"grid/before-{before}.html" if part == 1 else f"grid/before-{before}-{part}.html"


def parse_grid_name(file: str) -> tuple[int | None, int] | None:
    """Return the timestamp and part number in the file name of a Grid page, or None for any other name."""
    prefix, dash, rest = file.partition("-")
    before, _, part = rest.partition("-") if prefix == "before" else ("", "", rest)
    if prefix not in ("newest", "before") or not dash or not all(map(_is_short_number, filter(None, (before, part)))):
        return None
    parsed = (int(before) if before else None, int(part or 1))
    return parsed if max(parsed[0] or 0, parsed[1]) <= MAX_TIMESTAMP and grid_page(*parsed) == f"grid/{file}.html" else None


def _is_short_number(text: str) -> bool:
    """Return whether text from a URL consists of ASCII digits and is no longer than the largest timestamp."""
    return text.isascii() and text.isdigit() and len(text) <= len(str(MAX_TIMESTAMP))


def deliveries_page(part: int = 1) -> str:
    """Return the path of a page of deliveries. The first has the newest ones and those that need attention."""
    return DELIVERIES if part == 1 else f"deliveries/{part}.html"


def parse_deliveries_name(file: str) -> int | None:
    """Return the part number in the file name of a page of deliveries, or None for any other name."""
    part = int(file) if _is_short_number(file) else 1
    return part if part > 1 and deliveries_page(part) == f"deliveries/{file}.html" else None


def scenario_page(name: str) -> str:
    """Return the path of a scenario's page."""
    return f"scenario/{encode_name(name)}.html"


def older_results_page(scenario_name: str, before: int) -> str:
    """Return the path of the page that lists a scenario's results before a timestamp."""
    return f"older/{encode_name(scenario_name)}.{before}.html"


def parse_older_results_name(file: str) -> tuple[str, int] | None:
    """Return the scenario and timestamp in the decoded file name of a page of older results, or None if invalid."""
    name, dot, before = file.rpartition(".")
    if not (name and dot and _is_short_number(before) and int(before) <= MAX_TIMESTAMP):
        return None
    return name, int(before)


def run_page(name: str) -> str:
    """Return the path of a run's page."""
    return f"run/{encode_name(name)}.html"


def invocation_page(name: str) -> str:
    """Return the path of an invocation's page."""
    return f"invocation/{encode_name(name)}.html"


def what_if_url(run_name: str, *, page_path: str) -> str:
    """Return the relative URL of the API that re-evaluates a run. Empty if the run's id would need quoting."""
    url_safe = run_name.isascii() and run_name.isalnum()
    return "../" * page_path.count("/") + f"api/v1/runs/{run_name}/what-if" if url_safe else ""


def evidence_url(invocation_name: str, *, page_path: str) -> str:
    """Return the relative download URL of an invocation's evidence archive. Empty if its id would need quoting."""
    url_safe = invocation_name.isascii() and invocation_name.isalnum()
    return "../" * page_path.count("/") + f"{EVIDENCE_FOLDER}{invocation_name}.tar.gz" if url_safe else ""


def logs_url(invocation_name: str, *, page_path: str) -> str:
    """Return the relative download URL of an invocation's member logs. Empty if its id would need quoting."""
    return evidence_url(invocation_name, page_path=page_path).replace(".tar.gz", "/logs.tar.gz")


def relative(target: str, *, page_path: str) -> str:
    """Return the relative link from the dashboard page at ``page_path`` to the page at ``target``."""
    return "../" * page_path.count("/") + sanitize_link(target)


def scenario_anchor(scenario_name: str) -> str:
    """Return the HTML anchor of a scenario on the page of an invocation."""
    return "scenario-" + encode_name(scenario_name)


def answer_anchor(name: str) -> str:
    """Return the HTML anchor of a branch or release on the Readiness page."""
    return "build-" + encode_name(name)


def run_anchor(run: str) -> str:
    """Return the HTML anchor of a run on the page of its invocation."""
    return "run-" + encode_name(run)


def override_anchor(digest: str) -> str:
    """Return the HTML anchor of an override on the Gate page."""
    return f"override-{digest[:12]}"


def entry_anchor(seq: int) -> str:
    """Return the HTML anchor of a gate log entry on the Gate page."""
    return f"entry-{seq}"


def encode_name(name: str) -> str:
    """Encode any name as a safe file name, replacing each unsafe byte with ``~`` and its hex value.

    A name that consists only of dots is also encoded. A name that would be too long for a file system is truncated and ends in
    ``~~`` and a hash. ``resolve_name`` resolves such names.
    """
    quoted = "".join(one if one in _SAFE_CHARACTERS else _hex_escape(one) for one in name)
    if len(quoted) > _MAX_STEM_LENGTH:
        return f"{quoted[:180]}~~{hashlib.sha256(quoted.encode()).hexdigest()[:16]}"
    return quoted if quoted.strip(".") else "".join(_hex_escape(one) for one in quoted)


def decode_name(file: str) -> str:
    """Reverse ``encode_name`` for a file name. Other text may come back unchanged or with replacement characters."""
    return _ENCODED_BYTES.sub(lambda found: bytes.fromhex(found[0].replace("~", "")).decode(errors="replace"), file)


def resolve_name(file: str, names: Iterable[str]) -> str:
    """Return the name that ``encode_name`` turned into this file name, looking up truncated names in ``names``."""
    return next((name for name in names if encode_name(name) == file), decode_name(file))


def sanitize_link(path: str) -> str:
    """Remove every character from a path that is neither a slash nor valid in an encoded name."""
    return "".join(one for one in path if one in _SAFE_CHARACTERS or one in "/~")


def _hex_escape(text: str) -> str:
    """Encode each UTF-8 byte of the text as ``~`` followed by two hex digits."""
    return "".join(f"~{byte:02x}" for byte in text.encode("utf-8", "replace"))
