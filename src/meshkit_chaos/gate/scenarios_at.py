"""Whether a scenario is on a branch of git, in its old document or in another one."""

from __future__ import annotations

from functools import cache
from pathlib import Path

from msgspec import Struct

from meshkit_chaos.errors import UsageError
from meshkit_chaos.gate.protected import read_at, run_git


class _Found(Struct, frozen=True, kw_only=True):
    """A document at a ref. ``ids`` None: it cannot be read as one of scenarios."""

    commit: str
    ids: frozenset[str] | None


class ScenariosAt:
    """Looks at each document once, so it is for one decision. ``trusted``: the ref that the policy is read from."""

    def __init__(self, trusted: str) -> None:
        self._trusted = trusted
        self._document = cache(self._read)

    def holds(self, file: Path, scenario: str, ref: str) -> bool | None:
        """Whether a ref has a scenario that was run from ``file``. None: this repository never kept that document."""
        if file.is_absolute() or not file.parent.is_dir():
            return None
        try:
            found = self._document(file, ref)
            if found is None or found.ids is None:
                return None
            return scenario in found.ids or any(scenario in ids for ids in _naming(found.commit, file.parent, scenario))
        except UsageError:
            return None

    def _read(self, file: Path, ref: str) -> _Found | None:
        found = read_at(ref, file, option="--policy-ref")
        if found.data is not None:
            return _Found(commit=found.commit, ids=_ids(found.data, str(file)))
        kept = run_git(file.parent, "log", "-1", "--format=%H", ref, self._trusted, "--", file.name).stdout.strip()
        return _Found(commit=found.commit, ids=frozenset()) if kept else None


def _ids(data: bytes, path: str) -> frozenset[str] | None:
    from meshkit_chaos.scenario.load import load_scenarios  # noqa: PLC0415  # a gate without a ref reads no scenarios

    value = load_scenarios(data, path=path).value
    return None if value is None else frozenset(one.id for one in value.scenarios)


def _naming(commit: str, folder: Path, scenario: str) -> list[frozenset[str]]:
    """What documents hold in which the id stands: a scenario may have moved."""
    pattern = ("--full-name", "-lzFw", "-e", scenario, commit, "--", ":/*.yaml", ":/*.yml", ":/*.json")
    names = run_git(folder, "grep", *pattern).stdout.decode("utf-8", "replace").split("\0")
    return [_ids(run_git(folder, "cat-file", "blob", name).stdout, name) or frozenset() for name in names if name]
