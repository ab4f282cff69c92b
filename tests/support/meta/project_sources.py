"""The project's files as the code convention tests see them: paths, syntax trees and comments."""

import ast
import io
import tokenize
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property, lru_cache
from pathlib import Path

from tests.support.paths import ROOT

SRC = ROOT / "src"
PACKAGE = SRC / "meshkit_chaos"
TESTS = ROOT / "tests"
PACKS = PACKAGE / "packs"
"""The packs directory. Its programs are members of a system under test, not modules of the package."""
AnyFunction = ast.FunctionDef | ast.AsyncFunctionDef
_BLOCKS = ("body", "orelse", "finalbody", "handlers", "cases")


@dataclass(frozen=True)
class Source:
    """A Python file. ``name`` is its path relative to the project root, with forward slashes."""

    path: Path

    @property
    def name(self) -> str:
        return self.path.relative_to(ROOT).as_posix()

    @cached_property
    def text(self) -> str:
        return self.path.read_text(encoding="utf-8")

    @cached_property
    def tree(self) -> ast.Module:
        return ast.parse(self.text, filename=self.name)

    @cached_property
    def nodes(self) -> tuple[ast.AST, ...]:
        """All nodes of the syntax tree, cached because many rules scan them."""
        return tuple(ast.walk(self.tree))

    @cached_property
    def statements(self) -> tuple[ast.AST, ...]:
        """The statements at every depth, which are much quicker to list than all nodes."""
        found: list[ast.AST] = [self.tree]
        for node in found:
            found += (child for name in _BLOCKS if isinstance(block := getattr(node, name, None), list) for child in block)
        return tuple(found)

    @property
    def module(self) -> str:
        """The dotted module name, such as ``meshkit_chaos.slo.threshold``."""
        parts = self.path.relative_to(SRC).with_suffix("").parts
        return ".".join(parts[:-1] if parts[-1] == "__init__" else parts)

    def functions(self) -> Iterator[AnyFunction]:
        return (node for node in self.statements if isinstance(node, AnyFunction))

    def imports(self) -> Iterator[tuple[int, str]]:
        """Yield the line and full name of every import, at any depth. ``from a import b`` gives ``a.b``."""
        for node in self.statements:
            if isinstance(node, ast.Import):
                yield from ((node.lineno, alias.name) for alias in node.names)
            elif isinstance(node, ast.ImportFrom):
                yield from ((node.lineno, f"{node.module or ''}.{alias.name}") for alias in node.names)

    @cached_property
    def comments(self) -> tuple[tuple[int, str], ...]:
        """The line and text of every comment."""
        if "#" not in self.text:
            return ()
        tokens = tokenize.generate_tokens(io.StringIO(self.text).readline)
        return tuple((token.start[0], token.string) for token in tokens if token.type == tokenize.COMMENT)


@lru_cache
def shipped() -> tuple[Source, ...]:
    """Return every module of the shipped package."""
    return tuple(Source(path) for path in sorted(PACKAGE.rglob("*.py")) if PACKS not in path.parents)


@lru_cache
def checks() -> tuple[Source, ...]:
    """Return every test module, including fakes and builders, and the stand-ins of the packs."""
    return tuple(Source(path) for path in (*sorted(TESTS.rglob("*.py")), *sorted(PACKS.rglob("*.py"))))


BUILT = {"target", "native-build"}
"""The build output directories of the examples."""


def documents() -> Iterator[Path]:
    """Yield the project's non-Python files: documentation, examples, configuration and CI files."""
    for folder in ("docs", "scripts", "examples", ".github", ".ci"):
        yield from (path for path in sorted((ROOT / folder).rglob("*")) if path.is_file() and not BUILT & set(path.parts))
    yield from (path for path in sorted(ROOT.iterdir()) if path.is_file() and path.name != ".git")
    yield from (path for path in sorted(PACKAGE.rglob("*")) if path.suffix in {".md", ".yaml", ".json", ".j2", ".html", ".css"})
