"""Tests for the links in an exported dashboard."""

import re
from pathlib import Path
from urllib.parse import unquote


def test_export_has_no_broken_links(exported: Path) -> None:
    """Every link leads to an existing file and anchor in the export, or to the configured forge."""
    ids: dict[Path, set[str]] = {}
    seen = 0
    for file in exported.rglob("*.html"):
        text = file.read_text(encoding="utf-8")
        for link in set(re.findall(r'<a\b[^>]*\shref="([^"]*)"', text)):
            if link.startswith("https://forge.example/"):
                continue
            path, _, place = link.partition("#")
            target = (file.parent / unquote(path)).resolve() if path else file.resolve()
            assert target.is_relative_to(exported.resolve()), (file, link)
            assert target.is_file(), (file, link)
            if place and not place.startswith("filter="):
                known = ids.setdefault(target, set(re.findall(r'\sid="([^"]+)"', target.read_text(encoding="utf-8"))))
                assert place in known, (file, link)
            seen += 1
    assert seen > 500
