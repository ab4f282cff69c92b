"""The gate's documents, from the working tree or from a ref of git."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Final

from meshkit_chaos.cli.reading import OVERRIDES, read_document, refused
from meshkit_chaos.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from meshkit_chaos.gate.log import LogEntry
    from meshkit_chaos.gate.overrides import Overrides
    from meshkit_chaos.gate.policy import Policy
    from meshkit_chaos.gate.standing import Committed, Forms
    from meshkit_chaos.history.index import History
    from meshkit_chaos.history.model import Recorded
    from meshkit_chaos.history.plain_reading import PlainHistory

_FIRST_POLICY: Final = '{version: 1, match: commit, requirements: [{id: all, scenarios: ["*"]}]}'


def read_policy(file: Path, ref: str | None) -> Policy:
    """Raises UsageError where there is none, DocumentError with every problem where it is wrong."""
    from msgspec import structs  # noqa: PLC0415  # start-up time

    from meshkit_chaos.gate.load import load_policy  # noqa: PLC0415  # start-up time

    if ref is None and not _is_there(file):
        raise UsageError(f"there is no policy {file}", hint=f"name one with --policy; a first one is {_FIRST_POLICY}")
    data, commit = _read(file, ref, option="--policy-ref")
    if data is None:
        raise UsageError(f"there is no {file} at {ref}", hint="a gate without a policy stays closed")
    loaded = load_policy(data, path=str(file))
    if loaded.value is None:
        raise refused(loaded.problems, {str(file): data})
    return structs.replace(loaded.value, path=f"{file} at {commit}") if commit else loaded.value


def read_file(file: Path | None, ref: str | None) -> Overrides:
    """The overrides; none where none were named and there is no file of the usual name. Raises as ``read_policy`` does."""
    from msgspec import structs  # noqa: PLC0415  # start-up time

    from meshkit_chaos.gate.load import read_overrides  # noqa: PLC0415  # start-up time
    from meshkit_chaos.gate.overrides import Overrides  # noqa: PLC0415  # start-up time

    place = file or Path(OVERRIDES)
    if file is None and ref is None and not place.is_file():
        return Overrides()
    data, commit = _read(place, ref, option="--overrides-ref")
    if data is None:
        if file is None:
            return Overrides()
        raise UsageError(f"there is no {place} at {ref}", hint="check the path")
    loaded = read_overrides(data, path=str(place))
    if loaded.value is None:
        raise refused(loaded.problems, {str(place): data})
    return structs.replace(loaded.value, commit=commit, protected=ref is not None)


def judged_file(
    file: Overrides, place: Path, ref: str, policy: Policy, policy_ref: str | None, log: Iterable[LogEntry]
) -> Overrides:
    """The overrides with what git and the gate's log tell of them: who could put them there, and what stood there before."""
    from msgspec import structs  # noqa: PLC0415  # start-up time

    from meshkit_chaos.gate.load import read_overrides  # noqa: PLC0415  # start-up time
    from meshkit_chaos.gate.reviewed import place_of  # noqa: PLC0415  # starts git

    found = place_of(ref, file.commit, place, policy=policy, policy_ref=policy_ref or "")
    beneath = _read(place, found.beneath, option="--overrides-ref")[0] if found.beneath else None
    standing = read_overrides(beneath, path=str(place)).value if beneath is not None else None
    return structs.replace(
        counted(file, place, (file.commit,), log, policy.protects),
        branch=found.branch,
        instead="" if found.beneath else found.instead,
        reviewed=frozenset(one.digest for one in standing.entries) if standing else frozenset() if found.beneath else None,
    )


def counted(
    file: Overrides, place: Path, commits: Iterable[str], log: Iterable[LogEntry], protects: Callable[[str], bool]
) -> Overrides:
    """The overrides, with how often each was renewed: by what the file held up to these commits, and what the log saw there."""
    from meshkit_chaos.gate.load import read_overrides  # noqa: PLC0415  # start-up time
    from meshkit_chaos.gate.renewals import logged_states, state_of, with_renewals  # noqa: PLC0415  # start-up time
    from meshkit_chaos.gate.reviewed import earlier_states  # noqa: PLC0415  # starts git

    pasts = []
    for commit in commits:
        found = (read_overrides(data, path=str(place)).value for data in earlier_states(commit, place))
        pasts.append([state_of(one) for one in found if one is not None])
    return with_renewals(file, *pasts, logged_states(log), protects=protects)


def forms(history: History | PlainHistory, policy: Policy | None, ref: str | None) -> Forms:
    """Scenarios as they were run, and as they stand at the ref that the policy is read from."""
    from meshkit_chaos.gate.scenarios_at import ScenariosAt  # noqa: PLC0415  # starts git
    from meshkit_chaos.gate.standing import Forms, not_committed, not_looked_up  # noqa: PLC0415  # start-up time
    from meshkit_chaos.history.recorded import recorded  # noqa: PLC0415  # start-up time

    there = ScenariosAt(ref or "")

    def committed(ran: Recorded, scenario: str, branch: str) -> Committed | None:
        return there.committed(ran, scenario, _ref_of(branch, ref or "", policy))

    def holds(file: str, scenario: str, branch: str) -> bool | None:
        return there.holds(Path(file), scenario, _ref_of(branch, ref or "", policy))

    return Forms(
        recorded=lambda invocation: recorded(history, history.store, invocation),
        committed=committed if ref else not_committed,
        holds=holds if ref else not_looked_up,
    )


def _ref_of(branch: str, ref: str, policy: Policy | None) -> str:
    """Another protected branch stands beside the one that was named: ``origin/release/1.1`` beside ``origin/main``."""
    trunk = next((one for one in (policy.trunks if policy is not None else ()) if ref == one or ref.endswith(f"/{one}")), "")
    return ref.removesuffix(trunk) + branch if branch and trunk else ref


def _is_there(file: Path) -> bool:
    """A place that nobody may look into counts as there: reading it tells what is wrong."""
    try:
        return file.exists()
    except OSError:
        return True


def _read(file: Path, ref: str | None, *, option: str) -> tuple[bytes | None, str]:
    if ref is None:
        return read_document(file), ""
    from meshkit_chaos.gate.protected import read_at  # noqa: PLC0415  # starts git

    found = read_at(ref, file, option=option)
    return found.data, found.commit
