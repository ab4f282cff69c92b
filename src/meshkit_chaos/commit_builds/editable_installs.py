"""Finds Python code that members import from the user's checkout instead of their build, after ``pip install -e``."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Iterator
from pathlib import Path

from meshkit_chaos.commit_builds.borrowed_files import find_build_scripts
from meshkit_chaos.commit_builds.build_cache import BuildRecipe
from meshkit_chaos.scenario.binary_references import BINARY_TEMPLATE, expand_variables


def find_editable_sources(recipe: BuildRecipe, root: Path) -> Iterator[Path]:
    """Yield the paths in the checkout ``root`` that a member's Python imports from, and that no build takes precedence over."""
    sources = {binary.name: str(root / binary.path) for binary in recipe.varied}

    def in_checkout(text: str) -> Path:
        return Path(os.path.normpath(BINARY_TEMPLATE.sub(lambda found: sources.get(found[1], ""), text)))

    yield from _find_sources_of_build_tools(recipe, root)
    for member in recipe.environment.members:
        words = [expand_variables(recipe.environment, word) for word in member.command]
        python = next((word for word in words if re.fullmatch(r"python[\d.]*", Path(word).name)), "")
        scripts = [in_checkout(word) for word in words if BINARY_TEMPLATE.match(word) and word.endswith(".py")]
        entries = [in_checkout(one) for one in member.env.get("PYTHONPATH", "").split(":") if BINARY_TEMPLATE.match(one)]
        searched = {*entries, *(script.parent for script in scripts[:1])}
        is_built = any(binary.build and root / binary.path in searched - {root} for binary in recipe.varied)
        if (python or scripts) and not is_built and (program := shutil.which(python or "python3")):
            for path in _installed_paths(Path(program).parent.parent, root):
                is_module = (path / "__init__.py").exists() or not path.is_dir()
                if (path.parent if is_module else path) not in searched:
                    yield path.relative_to(root)


def _find_sources_of_build_tools(recipe: BuildRecipe, root: Path) -> Iterator[Path]:
    """Yield the packages in the checkout that a build command or script imports, or runs with ``python -m``."""
    texts = [" ".join(binary.build) for binary in recipe.varied]
    scripts = (
        Path(recipe.files_root, path) for one in recipe.varied for path in find_build_scripts(one, Path(recipe.files_root))
    )
    texts += (script.read_text("utf-8", "replace") for script in scripts)
    names = set(re.findall(r"(?:\bimport|\bfrom|\s-m)\s+(\w+)", "\n".join(texts)))
    if names and (program := shutil.which("python3")):
        for path in _installed_paths(Path(program).parent.parent, root):
            yield from ((path if path.name == name else path / name).relative_to(root) for name in names)


def _installed_paths(prefix: Path, root: Path) -> Iterator[Path]:
    """Yield the paths below ``root`` in the path files and import hooks of a Python installation."""
    for pattern in ("*.pth", "__editable__*.py"):
        for file in prefix.glob(f"lib/python*/site-packages/{pattern}"):
            paths = map(Path, re.findall(rf"""{re.escape(str(root))}[^'"\n]*""", file.read_text("utf-8", "replace")))
            yield from (path for path in paths if path.is_relative_to(root))
