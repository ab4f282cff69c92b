"""Compares the dependencies that two commits of an interpreted project declare."""

from __future__ import annotations

import json
import re
import tomllib
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from meshkit_chaos.commit_builds.commit_range import Commit
from meshkit_chaos.git import git_output

DEPENDENCY_HINT: Final = "install the packages into the build with a `build` command"
_LISTS: Final = re.compile(
    r"(?!docs?/|tests?/|chaos/)(.*/)?((requirements|constraints)([-_/](?!dev|test|doc|lint)[\w.-]+)?\.txt|pyproject\.toml"
    r"|setup\.(py|cfg)|package\.json|(uv|poetry|Pipfile|yarn|Gemfile)\.lock|(package|pnpm)-lock\.\w+)"
)


def find_replaced_dependencies(root: Path, first: Commit, second: Commit, changed: Iterable[str]) -> set[str]:
    """Return the changed files in which ``first`` declares a dependency or version that ``second`` does not."""
    lists = filter(_LISTS.fullmatch, changed)
    return {path for path in lists if _read_entries(root, first, path) - _read_entries(root, second, path)}


def _read_entries(root: Path, commit: Commit, path: str) -> set[str]:
    """Return the dependencies in a file, without the project's own version. In other formats, every line counts."""
    text = git_output(root, "cat-file", "blob", f"{commit.id}:{path}")
    with suppress(ValueError, AttributeError, KeyError, TypeError):
        match Path(path).name:
            case "pyproject.toml":
                manifest = tomllib.loads(text)
                poetry = manifest.get("tool", {}).get("poetry", {}).get("dependencies", {})
                return {*manifest.get("project", {}).get("dependencies", ()), *map(str, poetry.items())}
            case "uv.lock" | "poetry.lock":
                others = (
                    one for one in tomllib.loads(text)["package"] if not {"editable", "virtual"} & {*one.get("source", ())}
                )
                return {f"{one['name']} {one['version']} {one.get('source')}" for one in others}
            case "package.json":
                return set(map(str, json.loads(text).get("dependencies", {}).items()))
            case "package-lock.json":
                return {f"{name} {one}" for name, one in json.loads(text)["packages"].items() if name and not one.get("dev")}
            case "setup.py" | "setup.cfg":
                text = re.sub(r"\bversion\s*=\s*[^,\n]*", "", text)
            case _:
                pass
    return {re.sub(r"(^|\s)#.*", "", line).strip() for line in text.splitlines()} - {""}
