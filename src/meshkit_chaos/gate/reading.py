"""Read the gate's policy, overrides, scenarios and decisions, from the working tree or from a git ref."""

from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Final

lazy import msgspec
lazy from msgspec import structs

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.git import find_origin_default, read_committed_file, run_git, safe_directory_hint
from meshkit_chaos.history.projects.identity import Project, area_of
from meshkit_chaos.scenario.input_files import OVERRIDES, build_document_error, read_document
from meshkit_chaos.scenario.project.lookup import find_project, find_project_of_policy
lazy from meshkit_chaos.gate.evidence.branches import find_policy_branch
lazy from meshkit_chaos.gate.log.audit import verify_log
lazy from meshkit_chaos.gate.model import Decision
lazy from meshkit_chaos.gate.overrides.model import Overrides
lazy from meshkit_chaos.gate.overrides.provenance import (
    earlier_versions,
    locate_commit,
    may_miss_revocations,
    versions_with_revocations,
)
lazy from meshkit_chaos.gate.overrides.renewals import Timeline, with_history
lazy from meshkit_chaos.gate.policy.loader import load_overrides, load_policy, parse_versions
lazy from meshkit_chaos.gate.policy.model import Policy
lazy from meshkit_chaos.slo.json_codec import convert, decode

_MINIMAL_POLICY: Final = '{version: 1, match: commit, requirements: [{id: all, scenarios: ["*"]}]}'


def find_trusted_ref(file: Path | None) -> str | None:
    """Return the default branch of ``origin`` if it has a file, which by default is the policy of the project there."""
    if not (ref := find_origin_default(file.parent if file else Path())):
        return None
    file = file or find_project(Path(), ref).policy_file
    return ref if read_committed_file(file.parent, ref, f"./{file.name}") is not None else None


def read_policy(file: Path, ref: str | None) -> Policy:
    """Load the policy from a git ``ref``, or else from the working tree. Raises UsageError and DocumentError."""
    if ref is None and not _may_exist(file):
        raise UsageError(
            f"the policy file {file} does not exist",
            hint=f"pass its path with --policy, or create it; a minimal policy is {_MINIMAL_POLICY}",
        )
    data, commit = _read_file_at(file, ref, option="--policy-ref")
    if data is None:
        raise UsageError(
            f"{file} does not exist at {ref}", hint="commit the policy to that branch; without a policy, the gate stays closed"
        )
    loaded = load_policy(data, path=str(file), project=find_project_of_policy(file, commit or None))
    if loaded.value is None:
        raise build_document_error(loaded.problems, {str(file): data})
    policy = loaded.value.with_location(folder=str(file.parent), own_branch=find_policy_branch(ref, file.parent))
    return structs.replace(policy, path=f"{file} at {commit}") if commit else policy


def read_overrides_at(file: Path | None, ref: str | None) -> Overrides:
    """Load the overrides as ``read_policy`` does. Without ``file``, a missing default file counts as empty."""
    path = file or Path(OVERRIDES)
    if file is None and ref is None and not path.is_file():
        return Overrides()
    data, commit = _read_file_at(path, ref, option="--overrides-ref")
    if data is None:
        if file is None:
            return Overrides(commit=commit, protected=True)  # deleted overrides count as renewals
        raise UsageError(f"{path} does not exist at {ref}", hint="check the path")
    loaded = load_overrides(data, path=str(path), lints=False)
    if loaded.value is None:
        raise build_document_error(loaded.problems, {str(path): data})
    return structs.replace(loaded.value, commit=commit, protected=ref is not None)


def with_review_status(overrides: Overrides, path: Path, ref: str, policy: Policy, used: Sequence[Timeline]) -> Overrides:
    """Return the overrides with their branch, review status, revocations and predecessors from git and past decisions."""
    location = locate_commit(ref, overrides.commit, path, policy=policy)
    overrides = with_history(overrides, [read_timeline(overrides.commit, path)], used, policy.reviews)
    overrides = structs.replace(overrides, branch=location.branch, instead="" if location.beneath else location.instead)
    if location.beneath:
        data = _read_file_at(path, location.beneath, option="--overrides-ref")[0]
        reviewed = (data and load_overrides(data, path=str(path), lints=False).value) or Overrides()
        overrides = structs.replace(overrides, reviewed=frozenset(one.digest for one in reviewed.entries), voids=reviewed.voids)
    if not overrides.entries:
        return overrides
    # A revocation on any reviewed branch ends an override, whichever branch or older commit the override is read from.
    revoked = _find_revocations(overrides, versions_with_revocations(path, policy)) | overrides.revoked
    return structs.replace(overrides, revoked=revoked, partial_clone=may_miss_revocations(path.parent, policy))


def find_reverted_revocations(overrides: Overrides, path: Path) -> dict[str, str]:
    """Return the revocations of these overrides in the history of the checked-out commit, by override id."""
    return _find_revocations(overrides, earlier_versions("HEAD", path))


def _find_revocations(overrides: Overrides, versions: Iterable[bytes]) -> dict[str, str]:
    """Return the revocations of these overrides in other versions of their file, by override id."""
    others = parse_versions(versions)
    ended = {entry.digest: other.revoked[entry.id] for other in others for entry in other.entries if entry.id in other.revoked}
    return {entry.id: ended[entry.digest] for entry in overrides.entries if entry.digest in ended}


def read_timeline(commit: str, path: Path) -> Timeline:
    return (version.entries for version in parse_versions(earlier_versions(commit, path)))


def read_decision_file(file: Path, project: Project) -> Decision:
    """Read the project's gate decision from a JSON file, or its newest one from a gate log. Raises UsageError."""
    owners = []
    for decision in _read_decisions_newest_first(file):
        if area_of(project, [decision.project]) is not None:
            return decision
        owners.append(decision.project)
    raise UsageError(
        f"{file} has a decision for project {owners[0]}, but none for this project, {project}",
        hint="run the command in that project's repository",
    )


def read_override_decisions(files: Iterable[Path], project: Project) -> list[Decision]:
    """Read all of the project's decisions in which an override opened the gate, oldest first. Raises UsageError."""
    found = (one for file in files for one in _read_decisions_newest_first(file) if one.open and one.accepted)
    return sorted((one for one in found if area_of(project, [one.project]) is not None), key=lambda one: one.at)


def _read_decisions_newest_first(file: Path) -> Iterator[Decision]:
    """Yield the decisions in a JSON file or a gate log. Raises UsageError if there is none."""
    hint = "pass the output of `gate check --format json`, or its --log file"
    try:
        data = file.read_bytes()
    except OSError as error:
        raise UsageError(f"{file} cannot be read: {error.strerror}", hint=hint) from error
    try:
        yield decode(data, Decision)
    except msgspec.MsgspecError, UnicodeDecodeError:
        chain = verify_log(data)
    else:
        return
    decisions = [entry for entry in chain.entries if entry.kind == "decision"]
    if not decisions or chain.problems:
        raise UsageError(f"{file} contains no decision: {'; '.join(chain.problems[:2]) or 'none was logged'}", hint=hint)
    for entry in reversed(decisions):
        try:
            found = convert(entry.body, Decision)
        except msgspec.MsgspecError as error:
            raise UsageError(f"{file}: one of its decisions cannot be read: {error}", hint=hint) from error
        assert isinstance(found, Decision)
        yield found


def _may_exist(file: Path) -> bool:
    """An inaccessible path counts as existing, so that reading it reports the error."""
    try:
        return file.exists()
    except OSError:
        return True


def _read_file_at(file: Path, ref: str | None, *, option: str) -> tuple[bytes | None, str]:
    """Return a file's content and commit at a ref, or in the working tree. The content is None if the commit lacks the file."""
    if ref is None:
        return read_document(file), ""
    resolved = run_git(file.parent, "rev-parse", "--verify", "--quiet", "--end-of-options", f"{ref}^{{commit}}")
    if resolved.returncode != 0:
        stderr = resolved.stderr.decode("utf-8", "replace").strip()
        why = stderr.partition("\n")[0]
        hint = safe_directory_hint(stderr) or "fetch it first, because a shallow checkout contains only one commit"
        raise UsageError(f"{option} {ref!r} is not a commit in this repository{f': {why}' if why else ''}", hint=hint)
    commit = resolved.stdout.decode("ascii").strip()
    return read_committed_file(file.parent, commit, f"./{file.name}"), commit
