"""Follows the examples of CONTRIBUTING.md and of "Extend the project" in a copy of the package."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.docs.documentation import DOCS, Page
from tests.support.paths import ROOT

ROUTES = """
version: 1
project: mesh
channels:
  - {id: phones, ntfy: {topic: nights, server: "%s"}}
routes:
  - {id: all, to: [phones]}
"""
NTFY_SEND_PROGRAM = f"""
from pathlib import Path

from tests.support.notify.chat_harness import make_action, open_test_sender
from tests.support.notify.threaded_server import FaultyHandler, serve_in_thread
from meshkit_chaos.notify.routes.loader import load_routing
from meshkit_chaos.environments.network.loopback_server import HttpResponse

async def taken(request):
    return HttpResponse()

ntfy = FaultyHandler(taken)
with serve_in_thread(ntfy) as url:
    routing = load_routing(({ROUTES!r} % url).encode(), path="chaos-notify.yaml")
    print(routing.problems, open_test_sender(routing.value.channels[0], {{}}, Path()).send(make_action("recovered"), ()))
print(ntfy.requests[0].body.decode())
"""


def apply_diff(text: str, change: str) -> str:
    """Return the text with a diff applied. The diff's old lines must occur exactly once."""
    lines = change.splitlines()
    before = "\n".join(line[1:] for line in lines if line.startswith((" ", "-")))
    assert text.count(before) == 1, f"not there, or more than once: {before}"
    return text.replace(before, "\n".join(line[1:] for line in lines if not line.startswith("-")))


@pytest.fixture(scope="module")
def walked(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A copy of the package with every file and diff of the tutorials applied."""
    copy = tmp_path_factory.mktemp("walked")
    shutil.copytree(ROOT / "src", copy / "src", ignore=shutil.ignore_patterns("__pycache__"))
    for block in (*Page(ROOT / "CONTRIBUTING.md").blocks(), *Page(DOCS / "development/extending.md").blocks()):
        if block.file:
            file = copy / block.file
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(
                apply_diff(file.read_text(encoding="utf-8"), block.text) if block.language == "diff" else block.text
            )
    return copy


def run_against_copy(program: str, *, walked: Path) -> str:
    """Run a program against the copy, and return its stdout."""
    done = subprocess.run(
        [sys.executable, "-c", program],
        env={**os.environ, "PYTHONPATH": str(walked / "src")},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_page_tutorial_adds_a_working_page(walked: Path) -> None:
    """The test that the example prints passes."""
    test = (walked / "tests/unit/dashboard/test_owners_page.py").read_text()
    run_against_copy(f"{test}\ntest_owners_page_counts_scenarios()", walked=walked)


def test_channel_tutorial_adds_a_working_channel(walked: Path) -> None:
    """Routes that use the new channel load without problems, and its server receives the message."""
    answer, body = run_against_copy(NTFY_SEND_PROGRAM, walked=walked).splitlines()
    assert answer == "() Delivered(receipt=Receipt(did='sent', reference='', url='', shown=True, note='', details={}))"
    assert json.loads(body) == {
        "topic": "nights",
        "title": "Recovered: meshkit: leader-killed, new leader within 5s",
        "message": "3 passes in a row since 2026-01-01 02:10Z; first reported on 2025-12-25 02:10Z.",
    }
