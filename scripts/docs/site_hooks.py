"""MkDocs hooks that turn the Markdown files, which are written for browsing the repository, into a self-contained site."""

import posixpath
import re
from pathlib import Path
from typing import Any, Final

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page

ROOT: Final = Path(__file__).resolve().parents[2]
OUTSIDE: Final = "project/"
"""Where the site has the files from outside ``docs``, such as the READMEs of the packs."""

_LINK: Final = re.compile(r"(?<=\]\()(?![a-z]+:|#)([^)#\s]+)")
_TEST_MARKERS: Final = re.compile(r"^(```\w+) .+$", re.MULTILINE)


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Add every file outside ``docs`` that a page links to, directly or through other pages."""
    waiting = [f"docs/{file.src_uri}" for file in files.documentation_pages()]
    while waiting:
        page = waiting.pop()
        for link in _LINK.findall((ROOT / page).read_text(encoding="utf-8")):
            target = _resolve(page, link)
            if files.get_file_from_path(_site_path(target)) is None and (ROOT / target).is_file():
                source = str(ROOT / target)
                files.append(
                    File.generated(config, _site_path(target), abs_src_path=source, inclusion=InclusionLevel.NOT_IN_NAV)
                )
                if target.endswith(".md"):
                    waiting.append(target)
    return files


def on_page_markdown(markdown: str, page: Page, **_: Any) -> str:
    """Point links at the site's layout, and remove the markers for tests (``file=…``, ``lab``) from code fences."""
    here = page.file.src_uri
    source = here.removeprefix(OUTSIDE) if here.startswith(OUTSIDE) else f"docs/{here}"

    def moved(link: re.Match[str]) -> str:
        return posixpath.relpath(_site_path(_resolve(source, link[1])), posixpath.dirname(here) or ".")

    return _TEST_MARKERS.sub(r"\1", _LINK.sub(moved, markdown))


def _resolve(page: str, link: str) -> str:
    return posixpath.normpath(posixpath.join(posixpath.dirname(page), link))


def _site_path(path: str) -> str:
    return path.removeprefix("docs/") if path.startswith("docs/") else OUTSIDE + path
