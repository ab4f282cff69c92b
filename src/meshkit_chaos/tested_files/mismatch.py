"""The explanation of why a run did not test the commit in its label. ``run`` and the gate use the same words."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from meshkit_chaos.project.settings import PROJECT_FILE
from meshkit_chaos.tested_files.lists import Unconfirmed
from meshkit_chaos.text_formatting import format_list


class Mismatch(NamedTuple):
    """What a run used instead of the commit's system, and how to avoid that."""

    cause: str
    hint: str


def describe_mismatch(edited: Sequence[str], checkout: str, unconfirmed: Unconfirmed, *, outdated: bool) -> Mismatch | None:
    """Explain the fields of ``TestedFiles``. Return None if the run tested the commit."""
    names, statement = format_list(map(repr, edited)), f"pass --deployed, or set `deployed: true` in {PROJECT_FILE}"
    if outdated:
        what = f"commit {checkout[:12]}" if checkout else f"another version of {names}"
        return Mismatch(f"an environment that runs {what}", "start the environment again in a clean checkout of the commit")
    if checkout:
        return Mismatch(f"the files or binaries of commit {checkout[:12]}", "test the commit with `run --build COMMIT`")
    if edited:
        return Mismatch(
            f"uncommitted changes in {names}",
            f"commit them or, if a job writes those files, list them under `stamps` in {PROJECT_FILE}",
        )
    if unconfirmed == "running-system":
        return Mismatch("a system that was already running", f"if the commit is deployed there, {statement}")
    if unconfirmed == "prebuilt-binary":
        return Mismatch(
            "binaries whose commit is unknown",
            f"build them with `ci run --native`, or with `native build` and --built; or, if they are the commit's, {statement}",
        )
    return None
