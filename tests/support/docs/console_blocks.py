"""Runs the ``console`` blocks of the manual's pages, and compares their output with the page."""

import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from tests.support.docs.documentation import DOCS, Block, Page, list_doc_pages
from tests.support.preloaded.commands import search_path

PROJECT_PAGES = [Page(DOCS / "start" / name) for name in ("own-system.md", "nightly.md", "gate.md")]
"""The pages that build one project together, in their order."""

RUNNABLE_PAGES = [
    page
    for page in list_doc_pages()
    if page not in PROJECT_PAGES and any(block.language == "console" and not block.slow for block in page.blocks())
]

EXACT_OUTPUT_PAGES = {"docs/start/first-verdict.md"}
"""The pages whose output readers compare with their screen line by line."""

OUTPUT_SEPARATOR = "@@next@@"


@dataclass(frozen=True)
class ConsoleCommand:
    """A command and the output fragments that the page shows below it."""

    command: str
    expected: tuple[str, ...]


def parse_console_block(block: Block) -> Iterator[ConsoleCommand]:
    for part in re.split(r"^\$ ", block.text, flags=re.MULTILINE)[1:]:
        command, *expected = part.rstrip("\n").split("\n")
        yield ConsoleCommand(command, tuple(expected))


def run_page_commands(page: Page, folder: Path, *, lab: bool, slow: bool = False) -> None:
    """Save a page's files, run its commands in one shell, and check the output of each.

    For an example or a pack, the files next to the page are copied first, because its reader has them too.
    """
    if page.name.startswith(("examples/", "src/")):
        shutil.copytree(page.path.parent, folder, dirs_exist_ok=True, ignore=shutil.ignore_patterns("target"))
    steps: list[ConsoleCommand] = []
    for block in page.blocks():
        if block.language in ("yaml", "json", "clojure", "python") and block.file:
            (folder / block.file).write_text(block.text, encoding="utf-8")
        if block.language == "console" and block.lab is lab and block.slow is slow:
            steps += parse_console_block(block)
    outputs = run_in_one_shell([step.command for step in steps], folder, timeout=900 if slow else 300)
    for step, output in zip(steps, outputs, strict=True):
        if page.name in EXACT_OUTPUT_PAGES:
            shown = "\n".join(step.expected)
            assert compile_output_pattern(shown).fullmatch(output.strip("\n")), (
                f"{page.name}: `{step.command}` did not say\n{shown}\nbut\n{output}"
            )
            continue
        position = 0
        for fragment in (part.strip() for line in step.expected for part in line.split("…")):
            found = output.find(fragment, position)
            assert found >= 0, f"{page.name}: `{step.command}` did not say {fragment!r} (in this place):\n{output}"
            position = found + len(fragment)


def compile_output_pattern(shown: str) -> re.Pattern[str]:
    """Return a pattern for the exact output that a page shows, in which ``…`` matches anything."""
    return re.compile(".*".join(re.escape(part) for part in shown.split("…")), re.DOTALL)


def run_in_one_shell(commands: list[str], folder: Path, *, timeout: int = 300) -> list[str]:
    """Run commands in order in one shell, and return the combined stdout and stderr of each.

    ``$?`` is preserved between them.
    """
    script = "".join(f"{command}\nstatus=$?; echo; echo '{OUTPUT_SEPARATOR}'; (exit $status)\n" for command in commands)
    environment = {
        **os.environ,
        "PATH": search_path(),
        "MESHKIT_CHAOS_STATE": str(folder / "chaos-state"),
        "LC_ALL": "C",
        "PYTHONIOENCODING": "utf-8",
        "COLUMNS": "140",
    }
    done = subprocess.run(
        ["bash"], input=script, cwd=folder, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
        encoding="utf-8", timeout=timeout, check=False,
    )  # fmt: skip
    return done.stdout.split(OUTPUT_SEPARATOR)[: len(commands)]
