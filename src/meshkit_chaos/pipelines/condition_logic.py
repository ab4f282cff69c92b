"""Determine whether a job's condition, in GitHub's or Azure's syntax, can hold although the gate is closed."""

from __future__ import annotations

import re
from typing import Final

_MAX_DEPTH: Final = 20


def requires_open_gate(condition: str, gate: str) -> bool:
    """Return whether every way to satisfy the condition includes the success or the output ``open`` of the job ``gate``."""
    job = rf"(?:needs|dependencies)\.{re.escape(gate)}"
    forms = (
        rf"{job}\.result=='success'|'success'=={job}\.result",
        rf"{job}\.outputs\.open(?:=='true')?|'true'=={job}\.outputs\.open|fromJSON\({job}\.outputs\.open\)",
        rf"(?:eq|in)\({job}\.result(?:,'Succeeded\w*')+\)|succe(?:ss|eded)\(\)",
    )
    if is_always_true_text(condition) and "dependencies." not in condition:  # Azure expands `${{ }}` before it evaluates
        return False
    text = re.sub(r"\s+", "", condition).removeprefix("${{").removesuffix("}}")
    return _requires(text, re.compile("|".join(forms), re.IGNORECASE), _MAX_DEPTH)


def is_always_true_text(condition: str) -> bool:
    """Return whether there is anything around ``${{ }}``, even a line break. GitHub then builds a string, which is true."""
    return "${{" in condition and not (condition.startswith("${{") and condition.endswith("}}") and condition.count("${{") == 1)


def _requires(text: str, proof: re.Pattern[str], depth: int) -> bool:
    """Return whether an expression is true only if one of its parts that match ``proof`` is true."""
    if not depth:
        return False
    for operator, combine in (("||", all), ("&&", any)):
        if len(parts := _split(text, operator)) > 1:
            return combine(_requires(part, proof, depth - 1) for part in parts)
    if call := re.fullmatch(r"(and|or|)\((.*)\)", text):
        return (any if call[1] == "and" else all)(_requires(part, proof, depth - 1) for part in _split(call[2], ","))
    return proof.fullmatch(text) is not None


def _split(text: str, separator: str) -> list[str]:
    """Split an expression at each separator that is outside parentheses and quotes."""
    parts, start, depth = [], 0, 0
    for token in re.finditer(rf"'[^']*'|[()]|{re.escape(separator)}", text):
        depth += {"(": 1, ")": -1}.get(token[0], 0)
        if token[0] == separator and not depth:
            parts.append(text[start : token.start()])
            start = token.end()
    return [*parts, text[start:]]
