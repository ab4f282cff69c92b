"""Change top-level keys in the text of a project file, and keep its other lines and its comments."""

import re
from collections.abc import Mapping
from typing import Final

import yaml

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.scenario.project.settings import PROJECT_FILE
from meshkit_chaos.scenario.yaml.parser import parse_yaml

EMPTY_PROJECT: Final = """\
# The defaults of all meshkit-chaos commands, and the settings of the CI jobs. `meshkit-chaos schema project` lists the keys.
version: 1
"""


def set_keys(text: str, values: Mapping[str, object]) -> str:
    """Return the text with these values. An empty value removes its key. Raises UsageError for an unusual layout."""
    newline = "\r\n" if "\r\n" in text else "\n"
    for key, value in values.items():
        expected = {name: one for name, one in (read_keys(text) | {key: value}).items() if one or name != key}
        if expected == read_keys(text):
            continue
        entry = _format_entry(key, value) if value else ""
        text = _replace_entry(text.replace("\r\n", "\n"), key, entry).replace("\n", newline)
        if read_keys(text) != expected:
            raise UsageError(
                f"`{key}` cannot be changed automatically in {PROJECT_FILE}", hint="edit the file, and omit the option"
            )
    return text


def read_keys(text: str) -> dict[str, object]:
    """Return the top-level keys of YAML text with their values, or nothing if it is not a mapping."""
    root = parse_yaml(text.encode(), path=PROJECT_FILE).root
    return dict(root.data) if root is not None and isinstance(root.data, dict) else {}


def _format_entry(key: str, value: object) -> str:
    """Format a key and its value as YAML, with lists of scalars on one line."""
    style = None if isinstance(value, list) else False
    return yaml.safe_dump({key: value}, default_flow_style=style, sort_keys=False, allow_unicode=True, width=10_000)


def _replace_entry(text: str, key: str, entry: str) -> str:
    """Replace the lines of a top-level key, or append the entry. A comment on the key's own line is kept."""
    text = text.removesuffix("\n") + "\n"
    found = re.search(rf"^{key}\s*:.*?(?P<comment> +#.*)?\n(?:(?:#.*\n|\n)*[ -].*\n)*", text, flags=re.MULTILINE)
    if found is None:
        return text + entry
    return text[: found.start()] + entry.replace("\n", f"{found['comment'] or ''}\n", 1) + text[found.end() :]
