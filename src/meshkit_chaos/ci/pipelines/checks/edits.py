"""Compare generated pipeline files with what ``pipelines init`` writes, and warn about every unsupported edit.

The other checks list known mistakes. This check lists the edits that are allowed, so it also finds unforeseen mistakes.
"""

import json
import re
from collections.abc import Iterator
from difflib import SequenceMatcher
from typing import Final, NamedTuple

from meshkit_chaos.base.errors import Problem
from meshkit_chaos.ci.pipelines.checks.jobs import as_warning, node_position, problem_at
from meshkit_chaos.ci.pipelines.platforms.gitlab_yaml import entries
from meshkit_chaos.ci.pipelines.platforms.model import PipelineDefinition, list_items, scalar_text
from meshkit_chaos.scenario.yaml.parser import YamlNode

_FREE_KEY: Final = re.compile(
    r"\.(?:runs-on|runner|pool|workspace|container|image|services|tags|displayName|description|retention-days"
    r"|expire_in|timeout|timeout-minutes|(?:t|cancelT)imeoutInMinutes|RUNNER_\w+_TIMEOUT|CHAOS_TIME_LIMIT|concurrency\.queue)$"
)
"""The ends of the key paths that may be added, changed or removed. Another rule checks ``queue``."""
_FREE_ADDITION: Final = re.compile(
    r"(?:^\.jobs\.[\w-]+|(?<!\.with)\.name|\.permissions\.id-token|\.(?:env|variables)\.(?!(?:MESHKIT_)?CHAOS_|chaos)\w+)$"
)
_INTERFERING_STEP: Final = re.compile(r"(?i)chaos[-_]|meshkit.chaos|checkout|\bgit\b.*\b(?:switch|reset|pull|merge|restore)\b")
_ITEM_KEYS: Final = ("job", "deployment", "template", "uses", "task", "publish", "run", "bash", "name")
_EMPTY: Final = YamlNode({}, 0, 0, {})


class _Edit(NamedTuple):
    """One difference. ``path`` is the keys and list items that lead to it, each after a dot or in brackets."""

    path: str
    position: tuple[int, int]
    change: str
    fix: str


def find_unsupported_edits(definition: PipelineDefinition, expected: PipelineDefinition) -> Iterator[Problem]:
    """Find the keys and steps in which a file differs from the ``expected`` one. Comments and layout do not count."""
    own_jobs = {f".{job.id}" for job in definition.jobs if expected.root.child(job.id) is None}
    for edit in _compare(expected.root, definition.root, "", node_position(definition.root)):
        if edit.path not in own_jobs:
            message = f"this generated file differs from what `pipelines init` writes: {edit.path[1:]} {edit.change}"
            hint = (
                f"{edit.fix}, or run `meshkit-chaos pipelines init {definition.platform} --force`; "
                "to keep the edit, add `# meshkit-chaos: ignore[MP135]`"
            )
            yield as_warning(problem_at(definition, edit.position, "edited-pipeline", message, hint))


def _compare(expected: YamlNode | None, actual: YamlNode | None, path: str, position: tuple[int, int]) -> Iterator[_Edit]:
    """Yield the differences between two nodes. ``position`` is that of the nearest key or item that the file has."""
    if _FREE_KEY.search(path) or (expected is None and _FREE_ADDITION.search(path)):
        return
    if expected is None and actual is not None and entries(actual) and path.endswith((".env", ".variables")):
        expected = _EMPTY
    if expected is None:
        yield _Edit(path, position, "was added", "remove it")
    elif actual is None:
        yield _Edit(path, position, "is missing", _restore(expected))
    elif isinstance(expected.data, dict) and isinstance(actual.data, dict):
        for key in {**entries(expected), **entries(actual)}:
            yield from _compare(expected.child(key), actual.child(key), f"{path}.{key}", (actual.keys or {}).get(key, position))
    elif any(map(entries, list_items(expected))) and list_items(actual):
        yield from _compare_items(list_items(expected), list_items(actual), path, position)
    elif _value(expected, path) != _value(actual, path):
        yield _Edit(path, position, "was changed", _restore(expected))


def _compare_items(
    expected: tuple[YamlNode, ...], actual: tuple[YamlNode, ...], path: str, position: tuple[int, int]
) -> Iterator[_Edit]:
    """Pair the items of two lists by name and order, and yield their differences."""
    wanted, found = list(map(_item_name, expected)), list(map(_item_name, actual))
    blocks = SequenceMatcher(None, wanted, found, autojunk=False).get_matching_blocks()
    pairs = {block.b + offset: block.a + offset for block in blocks for offset in range(block.size)}
    for index in sorted(set(range(len(expected))) - set(pairs.values())):
        yield from _compare(expected[index], None, f"{path}[{wanted[index]}]", position)
    for index, item in enumerate(actual):
        own = path.endswith(".jobs") or (path.endswith(".steps") and not _INTERFERING_STEP.search(str(item.data)))
        if index in pairs or not own:
            original = expected[pairs[index]] if index in pairs else None
            yield from _compare(original, item, f"{path}[{found[index]}]", node_position(item))


def _item_name(item: YamlNode) -> str:
    """Return what identifies a list item: its ``ci`` command, id, action or first line, or else its first key."""
    text = next(filter(None, (scalar_text(item.child(key)) for key in _ITEM_KEYS)), min(entries(item), default=""))
    command = re.search(r"meshkit-chaos (ci \w+)", text)
    return command[1] if command else re.split(r"[@\n]", text)[0]


def _value(node: YamlNode, path: str) -> list[object]:
    """Return a value in a form that ignores quotes, the version of an action, and a list around a single item."""
    if path.endswith((".uses", ".task")):
        return [scalar_text(node).partition("@")[0]]
    return [scalar_text(one).strip() or one.data for one in list_items(node) or (node,)]


def _restore(expected: YamlNode) -> str:
    """Return the start of a hint, with the generated value if that is a single line."""
    text = scalar_text(expected)
    return f"set it to `{json.dumps(expected.data, ensure_ascii=False)}`" if text and "\n" not in text else "restore it"
