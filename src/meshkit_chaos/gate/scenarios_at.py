"""Whether a scenario is on a branch of git, in its old document or in another one, and how it stands there."""

from __future__ import annotations

from functools import cache
from pathlib import Path

from msgspec import Struct

from meshkit_chaos.errors import UsageError
from meshkit_chaos.gate.protected import AtRef, read_at, run_git
from meshkit_chaos.gate.standing import Committed
from meshkit_chaos.history.model import Recorded
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.model import Scenario


class _Found(Struct, frozen=True, kw_only=True):
    """A document at a ref. ``scenarios``: by id; None: it cannot be read as one of scenarios."""

    commit: str
    scenarios: dict[str, Scenario] | None


class ScenariosAt:
    """Looks at each document once, so it is for one decision. ``trusted``: the ref that the policy is read from."""

    def __init__(self, trusted: str) -> None:
        self._trusted = trusted
        self._document = cache(self._read)
        self._environment = cache(_environment)

    def holds(self, file: Path, scenario: str, ref: str) -> bool | None:
        """Whether a ref has a scenario that was run from ``file``. None: this repository never kept that document."""
        try:
            found = self._document(file, ref)
            if found is None or found.scenarios is None:
                return None
            return scenario in found.scenarios or any(scenario in ids for ids in _naming(found.commit, file.parent, scenario))
        except UsageError:
            return None

    def committed(self, ran: Recorded, scenario: str, ref: str) -> Committed | None:
        """A scenario that was run, and its environment, as a ref has them. None: it does not."""
        found = self._document(Path(ran.file), ref)
        if found is None or not found.scenarios or scenario not in found.scenarios:
            return None
        environment = self._environment(ran.environments[scenario].path, ref)
        return Committed(where=f"at {ref}, {found.commit[:12]}", scenario=found.scenarios[scenario], environment=environment)

    def _read(self, file: Path, ref: str) -> _Found | None:
        if (found := _file_at(file, ref)) is None:
            return None
        if found.data is not None:
            return _Found(commit=found.commit, scenarios=_scenarios(found.data, str(file)))
        kept = run_git(file.parent, "log", "-1", "--format=%H", ref, self._trusted, "--", file.name).stdout.strip()
        return _Found(commit=found.commit, scenarios={}) if kept else None


def _file_at(file: Path, ref: str) -> AtRef | None:
    if file.is_absolute() or not file.parent.is_dir():
        return None
    try:
        return read_at(ref, file, option="--policy-ref")
    except UsageError:
        return None


def _environment(path: str, ref: str) -> EnvironmentDescription | None:
    from meshkit_chaos.scenario.load import load_environment  # noqa: PLC0415  # only with a ref

    found = _file_at(Path(path), ref)
    return load_environment(found.data, path=path).value if found is not None and found.data is not None else None


def _scenarios(data: bytes, path: str) -> dict[str, Scenario] | None:
    from meshkit_chaos.scenario.load import load_scenarios  # noqa: PLC0415  # a gate without a ref reads no scenarios

    value = load_scenarios(data, path=path).value
    return None if value is None else {one.id: one for one in value.scenarios}


def _naming(commit: str, folder: Path, scenario: str) -> list[dict[str, Scenario]]:
    """What documents hold in which the id stands: a scenario may have moved."""
    pattern = ("--full-name", "-lzFw", "-e", scenario, commit, "--", ":/*.yaml", ":/*.yml", ":/*.json")
    names = run_git(folder, "grep", *pattern).stdout.decode("utf-8", "replace").split("\0")
    return [_scenarios(run_git(folder, "cat-file", "blob", name).stdout, name) or {} for name in names if name]
