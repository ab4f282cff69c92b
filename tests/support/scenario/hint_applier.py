"""Applies a lint hint literally to a YAML text, as a user who reads nothing else would.

The text after ``write``, ``did you mean`` or ``quote it`` goes to the problem's position: it replaces the value or the wrong
word there, or is added under its own key. A hint that leaves a decision to the reader gives None.
"""

import difflib
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any, Final

import yaml

from meshkit_chaos.base.errors import Problem

_WORD = re.compile(r"\$\{[^}]*\}?|[\w.-]+")
_QUOTED = re.compile(r"""'([^']*)'|"([^"]*)"|(\$\{[^}]*\}?)|(?<= )([\w.]+)(?= |$|,)""")
_REST = re.compile(r"(?:, or [a-z`].*|; (?:punctuation|in|free|without|inside|its) .*|,? here or .*| or .*| selects all)$")
Edit = Callable[["_Place", str], bool]


def apply_hint(text: str, problem: Problem) -> str | None:
    """Return the text after the change that the hint proposes, or None if it proposes none."""
    if (plain := _fix_syntax(text, problem)) is not None:
        return plain
    try:
        root = yaml.compose(text)
    except yaml.YAMLError:
        return None
    sites = [site for site in _sites(root, ()) if site.stands_at(problem)]
    for form, edit in _FORMS.items():
        matched = re.fullmatch(form, problem.hint)
        if matched is None or "…" in (matched[1] or "") or not sites:
            continue
        done = edit(_Place(sites, problem, root), matched[1] or "")
        return yaml.serialize(root, allow_unicode=True, width=10_000) if done else None
    return None


def _fix_syntax(text: str, problem: Problem) -> str | None:
    """Fix a YAML syntax problem directly in its line, or return None if the hint is not about syntax."""
    lines = text.split("\n")
    number, column = min(problem.line, len(lines)) - 1, problem.column - 1
    if problem.hint.startswith("' #'"):  # the truncation is reported on a later line
        number = max(place for place in range(number + 1) if " #" in lines[place])
    line = lines[number]
    match problem.hint.partition(":")[0].partition(";")[0]:
        case "replace each tab with a space":
            line = line.replace("\t", "    ")
        case "replace each no-break space (U+00A0) with a space":
            line = line.replace("\N{NO-BREAK SPACE}", " ")
        case "if you mean a string, quote it" if problem.rule == "MC003":
            line = re.sub(r"\*\w+", r'"\g<0>"', line)
        case "delete it":
            line = line[:column] + line[column + 1 :]
        case hint if hint.startswith(("' #' starts a comment", "inside { }, quote a string")):
            line = re.sub(r"(?<=: )(?![{\['\"])((?:\$\{[^}]*\}|[^,}])+)(?=[,}]|$)", r'"\1"', line)
        case hint if hint.startswith("quote a string that starts with"):
            line = re.sub(r"(?<=: )([>|@%`][^,}]*)", r'"\1"', line)
        case hint if hint.startswith("write >- after the key"):
            lines = [one.replace("|", ">-") if place < problem.line else one for place, one in enumerate(lines)]
            return "\n".join(lines)
        case _:
            return None
    lines[number] = line
    return "\n".join(lines)


@dataclass(frozen=True, slots=True)
class _Site:
    """A key with its value, or a list item (``key`` is None). ``above`` holds its containers, outermost first."""

    above: tuple[Any, ...]
    number: int
    key: Any
    value: Any

    def stands_at(self, problem: Problem) -> bool:
        return self.is_key_of(problem) or _mark(self.value) == (problem.line, problem.column)

    def is_key_of(self, problem: Problem) -> bool:
        return self.key is not None and _mark(self.key) == (problem.line, problem.column)

    def put(self, value: Any) -> None:
        self.above[-1].value[self.number] = value if self.key is None else (self.key, value)


def _mark(node: Any) -> tuple[int, int]:
    return node.start_mark.line + 1, node.start_mark.column + 1


def _sites(node: Any, above: tuple[Any, ...]) -> Iterator[_Site]:
    pairs = node.value if isinstance(node, yaml.MappingNode) else [(None, one) for one in node.value]
    for number, (key, value) in enumerate(pairs):
        yield _Site((*above, node), number, key, value)
        if isinstance(value, yaml.CollectionNode):
            yield from _sites(value, (*above, node))


@dataclass(frozen=True, slots=True)
class _Place:
    """A problem's position. A block mapping starts at its first key, so there may be several ``sites``, outermost first."""

    sites: list[_Site]
    problem: Problem
    root: Any

    @property
    def site(self) -> _Site:
        return self.sites[-1]

    def scalars(self) -> Iterator[Any]:
        """Yield the scalars at this position, keys first, and then all others, since a hint may be about a referenced item."""
        for one in (self.site, *_sites(self.root, ())):
            inner = _sites(one.value, ()) if isinstance(one.value, yaml.CollectionNode) else ()
            nodes = [one.key, one.value, *(node for site in inner for node in (site.key, site.value))]
            yield from (node for node in nodes if isinstance(node, yaml.ScalarNode))

    def mapping(self, key: str) -> Any:
        """Return the nearest mapping that already has ``key``, or else the mapping that the problem is about."""
        around = [node for node in (*self.site.above, self.site.value) if isinstance(node, yaml.MappingNode)]
        has = [node for node in around if any(one.value == key for one, _ in node.value)]
        return (has or around)[-1]


def _respell(place: _Place, word: str) -> bool:
    """Replace the wrong word, which the message quotes, with the suggested one."""
    wrong = [next(filter(None, found)) for found in _QUOTED.findall(place.problem.message)]
    wrong.sort(key=lambda one: -difflib.SequenceMatcher(None, one, word).ratio())
    for one in wrong:
        for node in place.scalars():
            if node.value == one or one in _WORD.findall(node.value):
                node.value = node.value.replace(one, word)
                return True
    return False


def _remove(place: _Place, name: str) -> bool:
    named = re.search(r"`(\w+)", name)
    if "this step" in name:
        inner = next(node for node in reversed(place.site.above) if isinstance(node, yaml.SequenceNode))
        inner.value.remove(place.site.above[-1])
    elif named:
        home = place.mapping(named[1])
        home.value[:] = [(key, value) for key, value in home.value if key.value != named[1]]
    else:
        del place.site.above[-1].value[place.site.number]
    return True


def _write(place: _Place, text: str) -> bool:
    """Insert the hint's YAML: keys go where they belong, and a value replaces the one at the position."""
    in_scenario = " in the scenario" in text
    try:
        new = yaml.compose(_REST.sub("", text).replace(" in the scenario", ""))
    except yaml.YAMLError:
        return False
    if isinstance(new, yaml.SequenceNode) and not new.flow_style:
        new = new.value[0]
    if new is None:
        return False
    if isinstance(new, yaml.MappingNode) and not new.flow_style:
        for key, value in new.value:
            home = place.site.above[2] if in_scenario else place.mapping(key.value)
            home.value[:] = [pair for pair in home.value if pair[0].value != key.value] + [(key, value)]
        return True
    same = [node for node in place.scalars() if node is not place.site.key and node.value == new.value]
    if place.site.is_key_of(place.problem) and new.tag.endswith("str"):
        place.site.key.value, place.site.key.style = new.value, "'"
    elif isinstance(place.site.value, yaml.SequenceNode) and same:
        same[0].style, same[0].tag = '"', new.tag
    else:
        place.site.put(new)
    return True


def _move(place: _Place, below: str) -> bool:
    """Move the key and its value into the sibling mapping ``below``."""
    home = place.site.above[-1]
    pair = home.value.pop(place.site.number)
    next(value for key, value in home.value if key.value == below).value.append(pair)
    return True


def _leave_to_reader(place: _Place, text: str) -> bool:
    del place, text
    return False


def _aggregate(place: _Place, query: str) -> bool:
    """Replace the query where the indicator is defined, wherever the problem was reported."""
    inner = query.removeprefix("sum(").removesuffix(")")
    found = next((node for node in place.scalars() if node.value == inner), None)
    if found is not None:
        found.value = query
    return found is not None


def _shorten(place: _Place, window: str) -> bool:
    for node in place.scalars():
        if re.search(r"\[\w+\]", node.value):
            node.value = re.sub(r"\[\w+\]", f"[{window}]", node.value)
    return True


_FORMS: Final[dict[str, Edit]] = {
    r"did you mean '?(.+?)'?\?": _respell,
    r"did you mean \S+ If not, add (.*)": _write,
    r"aggregate it: (.+)": _aggregate,
    r"use a range of at most (\S+)": _shorten,
    r"write at (?:least|most) (\S+)": _write,
    r"write .*such as (\S+)": _write,
    r"write (\w+-\w+), .* or .*": _write,
    r"write names, (.*)": _leave_to_reader,
    r"write the keys out, (.*)": _leave_to_reader,
    r"move it under `(\w+)`": _move,
    r"((?:remove|delete) (?:it\b|this step|`\w+).*|leave `\w+` out, .*)": _remove,
    r"write less( than .*)?": _leave_to_reader,
    r"(?:write|quote it:|quote the string:|such as) (.+)": _write,
    r"add `([\w ]+: [^`]+)`": _write,
    r"set (blast_radius: .+)": _write,
    r"(?:for example,|if you mean a string, quote it:|to select all of them, write|use a (?:relative )?path .*, such as) "
    "(.+)": _write,
    r"((?!known|held|probes|roles|members|there|fault steps)[\w ]+: .+)": _write,
}
