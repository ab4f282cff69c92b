"""Selects the scenarios that a code change affects, using a table that maps paths to modules.

A path that is not in the table affects every scenario, and a scenario without modules is affected by any module. An omission
therefore costs time, but never hides a failure.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from fnmatch import fnmatchcase

from meshkit_chaos.base.errors import DocumentError, Problem
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.scenario.yaml.parser import YamlNode, parse_yaml

ModuleTable = Mapping[str, Sequence[str]]
_EXAMPLE = 'for example, "src/election/": [leadership]'


def parse_module_table(data: bytes, *, path: str, modules: Collection[str] | None) -> ModuleTable:
    """Parse the YAML table that maps source path patterns to modules of the system under test.

    ``modules`` holds the module names that scenarios use, or None if they are unknown. Raises DocumentError with every problem
    found.
    """
    composed = parse_yaml(data, path=path)
    problems = [problem for problem in composed.problems if problem.severity == "error"]
    if composed.root is not None:
        problems += [
            Problem(path=path, line=node.line, column=node.column, rule="module-table", message=message, hint=hint)
            for node, message, hint in _find_table_problems(composed.root, modules)
        ]
    if problems or composed.root is None:
        raise DocumentError(tuple(problems))
    return dict(composed.root.data)


def _find_table_problems(root: YamlNode, modules: Collection[str] | None) -> Iterator[tuple[YamlNode, str, str]]:
    """Yield the YAML node, message and hint for each error in the table that maps source paths to modules.

    An error is a malformed row, or a module that is not in ``modules``.
    """
    if not isinstance(root.children, dict):
        yield root, "expected a mapping from paths to lists of modules", _EXAMPLE
        return
    for pattern, row in root.children.items():
        if not isinstance(row.children, list):
            yield row, f"{pattern} has {row.data!r}; expected a list of modules", f"{_EXAMPLE}, or [] for none"
            continue
        for name in row.children:
            if modules is not None and (not isinstance(name.data, str) or name.data not in modules):
                yield name, f"no scenario has the module {name.data!r}", f"available: {', '.join(sorted(modules)) or 'none'}"


def select_affected_scenarios(scenarios: Sequence[Scenario], table: ModuleTable, paths: Sequence[str]) -> tuple[Scenario, ...]:
    """Return the scenarios that test the modules to which the changed source ``paths`` belong.

    ``table`` maps path patterns to modules. If a path is not in the table, all scenarios are returned.
    """
    touched: set[str] = set()
    for path in paths:
        rows = [modules for pattern, modules in table.items() if _matches_path(pattern, path)]
        if not rows:
            return tuple(scenarios)
        touched.update(*rows)
    return tuple(scenario for scenario in scenarios if touched.intersection(scenario.modules or touched))


def _matches_path(pattern: str, path: str) -> bool:
    """Return whether a glob pattern matches a path or one of its parent directories."""
    pattern = pattern.removeprefix("./").strip("/")
    return fnmatchcase(path, pattern) or fnmatchcase(path, f"{pattern}/*")
