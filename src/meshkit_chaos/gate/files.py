"""The gate's documents, from the working tree or from a ref of git."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from meshkit_chaos.errors import UsageError
from meshkit_chaos.input_files import OVERRIDES, read_document, refused

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from meshkit_chaos.gate.decision import Decision
    from meshkit_chaos.gate.overrides import Overrides
    from meshkit_chaos.gate.policy import Policy
    from meshkit_chaos.gate.renewals import State
    from meshkit_chaos.gate.standing import Forms
    from meshkit_chaos.history.index import History
    from meshkit_chaos.history.plain_reading import PlainHistory

_FIRST_POLICY: Final = '{version: 1, match: commit, requirements: [{id: all, scenarios: ["*"]}]}'


_RECENT_COMMITS = 30
"""The number of tested commits, the newest, that are looked up to learn whether builds come from this repository."""


def read_policy(file: Path, ref: str | None) -> Policy:
    """Raises UsageError where there is none, DocumentError with every problem where it is wrong."""
    from msgspec import structs  # noqa: PLC0415  # start-up time

    from meshkit_chaos.gate.limit_source import own_branch  # noqa: PLC0415  # starts git
    from meshkit_chaos.gate.load import load_policy  # noqa: PLC0415  # start-up time

    if ref is None and not _is_there(file):
        raise UsageError(
            f"the policy file {file} does not exist",
            hint=f"pass its path with --policy, or create it; a minimal policy is {_FIRST_POLICY}",
        )
    data, commit = _read(file, ref, option="--policy-ref")
    if data is None:
        raise UsageError(
            f"{file} does not exist at {ref}", hint="commit the policy to that branch; without a policy, the gate stays closed"
        )
    loaded = load_policy(data, path=str(file))
    if loaded.value is None:
        raise refused(loaded.problems, {str(file): data})
    policy = loaded.value.located(folder=str(file.parent), own_branch=own_branch(ref, file.parent))
    return structs.replace(policy, path=f"{file} at {commit}") if commit else policy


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
            return Overrides(commit=commit, protected=True)  # deleted overrides count as renewals
        raise UsageError(f"{place} does not exist at {ref}", hint="check the path")
    loaded = read_overrides(data, path=str(place))
    if loaded.value is None:
        raise refused(loaded.problems, {str(place): data})
    return structs.replace(loaded.value, commit=commit, protected=ref is not None)


def judged_file(file: Overrides, place: Path, ref: str, policy: Policy, past: Sequence[Sequence[State]]) -> Overrides:
    """The overrides with who could put them there, and what stood there before. ``past``: what logs and history know."""
    from msgspec import structs  # noqa: PLC0415  # start-up time

    from meshkit_chaos.gate.load import read_overrides  # noqa: PLC0415  # start-up time
    from meshkit_chaos.gate.reviewed import hides_revocations, place_of  # noqa: PLC0415  # starts git

    found = place_of(ref, file.commit, place, policy=policy)
    if not file.entries:
        return structs.replace(counted(file, place, (file.commit,), past, policy.reviews), branch=found.branch)
    beneath = _read(place, found.beneath, option="--overrides-ref")[0] if found.beneath else None
    standing = read_overrides(beneath, path=str(place)).value if beneath is not None else None
    return structs.replace(
        counted(file, place, (file.commit,), past, policy.reviews),
        revoked=_revoked_elsewhere(file, place, policy) | file.revoked,
        partial_clone=hides_revocations(place.parent, policy),
        branch=found.branch,
        instead="" if found.beneath else found.instead,
        reviewed=frozenset(one.digest for one in standing.entries) if standing else frozenset() if found.beneath else None,
    )


def _revoked_elsewhere(file: Overrides, place: Path, policy: Policy) -> dict[str, str]:
    """A revocation on any reviewed branch ends an override, whichever branch or older commit the entry is read from."""
    from meshkit_chaos.gate.load import read_overrides  # noqa: PLC0415  # start-up time
    from meshkit_chaos.gate.reviewed import revoking_states  # noqa: PLC0415  # starts git

    others = filter(None, (read_overrides(data, path=str(place)).value for data in revoking_states(place, policy)))
    ended = {one.digest: other.revoked[one.id] for other in others for one in other.entries if one.id in other.revoked}
    return {one.id: ended[one.digest] for one in file.entries if one.digest in ended}


def counted(
    file: Overrides, place: Path, commits: Iterable[str], past: Sequence[Sequence[State]], protects: Callable[[str], bool]
) -> Overrides:
    """The overrides, with how often each was renewed: by what the file held up to these commits, and by ``past``."""
    from meshkit_chaos.gate.load import read_overrides  # noqa: PLC0415  # start-up time
    from meshkit_chaos.gate.renewals import state_of, with_renewals  # noqa: PLC0415  # start-up time
    from meshkit_chaos.gate.reviewed import earlier_states  # noqa: PLC0415  # starts git

    pasts = []
    for commit in commits:
        found = (read_overrides(data, path=str(place)).value for data in earlier_states(commit, place))
        pasts.append([state_of(one) for one in found if one is not None])
    return with_renewals(file, *pasts, used=past, protects=protects)


def forms(
    history: History | PlainHistory, policy: Policy | None, ref: str | None, *, commit: str = "", stated: str = ""
) -> Forms:
    """Scenarios as they were run, and as git has them. ``commit``: the full hash of the build, if git knows it.

    ``stated``: the commit as the user gave it.
    Without a ref, the build's own commit says which scenarios are required, and history says what they demand.
    """
    from meshkit_chaos.gate.limit_source import unfetched_commit  # noqa: PLC0415  # starts git
    from meshkit_chaos.gate.scenarios_at import ScenariosAt  # noqa: PLC0415  # starts git
    from meshkit_chaos.gate.standing import Forms  # noqa: PLC0415  # start-up time
    from meshkit_chaos.history.recorded import recorded  # noqa: PLC0415  # start-up time

    as_run = partial(recorded, history, history.store)
    if policy is None or not (ref or commit):
        return Forms(as_run)
    unfetched = None
    if ref and stated and not commit:
        tested = dict.fromkeys(invocation.subject.get("commit", "") for invocation in history.invocations())
        unfetched = unfetched_commit(stated, ref, Path(policy.folder), tested=list(tested)[:_RECENT_COMMITS])
    there = ScenariosAt(policy, ref or commit, commit=commit, unfetched=unfetched)
    of_build = Forms(
        as_run,
        files=lambda _: there.files(""),
        in_build=there.in_build,
        changed_files=there.changed_files,
        own_environment=there.own_environment,
        versions=there.versions,
        with_env_option=there.with_env_option,
    )
    if ref is None:
        return of_build
    return replace(of_build, committed=there.committed, holds=there.holds, files=there.files, later_labels=there.later_labels)


def decision_in(file: Path) -> Decision:
    """The decision in a file: JSON of one, or the newest in a log. Raises UsageError."""
    import msgspec  # noqa: PLC0415  # start-up time

    from meshkit_chaos.gate.decision import Decision  # noqa: PLC0415  # start-up time
    from meshkit_chaos.gate.log import verify  # noqa: PLC0415  # start-up time
    from meshkit_chaos.slo.codec import convert, decode  # noqa: PLC0415  # start-up time

    hint = "pass the output of `gate check --format json`, or its --log file"
    try:
        data = file.read_bytes()
    except OSError as error:
        raise UsageError(f"{file} cannot be read: {error.strerror}", hint=hint) from error
    try:
        return decode(data, Decision)
    except (msgspec.MsgspecError, UnicodeDecodeError):
        chain = verify(data)
    made = [entry for entry in chain.entries if entry.kind == "decision"]
    if not made or chain.problems:
        raise UsageError(f"{file} contains no decision: {'; '.join(chain.problems[:2]) or 'none was logged'}", hint=hint)
    try:
        found = convert(made[-1].body, Decision)
    except msgspec.MsgspecError as error:
        raise UsageError(f"{file}: its last decision cannot be read: {error}", hint=hint) from error
    assert isinstance(found, Decision)
    return found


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
