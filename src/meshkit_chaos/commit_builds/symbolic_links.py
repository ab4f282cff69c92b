"""Finds the files that a program reaches through symbolic links. Git reports a change only under the target's own path."""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path

from meshkit_chaos.git import git_output


def with_link_targets(paths: Iterable[Path]) -> list[Path]:
    """Return the real paths, the links that lead to them, and the same for the tracked links in those directories."""
    found: dict[Path, None] = {}
    pending = [path.absolute() for path in paths]
    for path in pending:  # the list grows
        for link in (real_location(one) for one in (path, *path.parents) if one.is_symlink()):
            if link not in found:
                found[link] = None
                if link == real_location(path):  # otherwise only a part of the linked directory is used
                    pending.append(link.parent / link.readlink())
        if (real := Path(os.path.realpath(path))) not in found:
            found[real] = None
            pending += _list_tracked_links(real) if real.is_dir() else ()
    return list(found)


def real_location(path: Path) -> Path:
    """Return the absolute path under which git knows a file. If the file itself is a link, it is not followed."""
    return Path(os.path.realpath(path.parent), path.name) if path.is_symlink() else Path(os.path.realpath(path))


def _list_tracked_links(directory: Path) -> list[Path]:
    rows = git_output(directory, "ls-files", "--stage", "-z").split("\0")
    return [directory / row.partition("\t")[2] for row in rows if row.startswith("120000")]
