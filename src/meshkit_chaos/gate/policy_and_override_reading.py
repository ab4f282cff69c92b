"""Read the gate's policy, overrides, scenarios and decisions, from the working tree or from a git ref."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from meshkit_chaos.errors import UsageError
from meshkit_chaos.git import git_output
from meshkit_chaos.history.project_identity_and_namespaces import Project, area_of
from meshkit_chaos.input_files import OVERRIDES, build_document_error, read_document
from meshkit_chaos.logs import logger
from meshkit_chaos.project.lookup import find_project_of_policy

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from meshkit_chaos.gate.decision_data_model import Decision
    from meshkit_chaos.gate.override_data_model import Overrides
    from meshkit_chaos.gate.override_renewals import OverridesSnapshot
    from meshkit_chaos.gate.policy_data_model import Policy
    from meshkit_chaos.gate.relaxed_scenarios import ScenarioSources
    from meshkit_chaos.history.result_import_and_storage import History
    from meshkit_chaos.history.sqlite_reader import ReadOnlyHistory

_MINIMAL_POLICY: Final = '{version: 1, match: commit, requirements: [{id: all, scenarios: ["*"]}]}'


_RECENT_COMMITS = 30
"""How many of the newest tested commits are looked up to determine whether builds come from this repository."""


def read_policy(file: Path, ref: str | None) -> Policy:
    """Load the gate policy from the working tree, or from a git ``ref`` if one is given.

    Raises UsageError if the file is missing, and DocumentError with all problems if it is invalid.
    """
    from msgspec import structs  # noqa: PLC0415  # start-up time

    from meshkit_chaos.gate.policy_loader import load_policy  # noqa: PLC0415  # start-up time
    from meshkit_chaos.gate.trusted_scenario_commit import find_policy_branch  # noqa: PLC0415  # starts git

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
    """Load the overrides from the working tree, or from a git ``ref`` if one is given.

    If ``file`` is None and the default file does not exist, there are no overrides. Raises the same errors as ``read_policy``.
    """
    from msgspec import structs  # noqa: PLC0415  # start-up time

    from meshkit_chaos.gate.override_data_model import Overrides  # noqa: PLC0415  # start-up time
    from meshkit_chaos.gate.policy_loader import parse_overrides  # noqa: PLC0415  # start-up time

    path = file or Path(OVERRIDES)
    if file is None and ref is None and not path.is_file():
        return Overrides()
    data, commit = _read_file_at(path, ref, option="--overrides-ref")
    if data is None:
        if file is None:
            return Overrides(commit=commit, protected=True)  # deleted overrides count as renewals
        raise UsageError(f"{path} does not exist at {ref}", hint="check the path")
    loaded = parse_overrides(data, path=str(path))
    if loaded.value is None:
        raise build_document_error(loaded.problems, {str(path): data})
    return structs.replace(loaded.value, commit=commit, protected=ref is not None)


def with_review_status(
    overrides: Overrides, path: Path, ref: str, policy: Policy, past: Sequence[Sequence[OverridesSnapshot]]
) -> Overrides:
    """Return the gate overrides with their branch, review status, revocations and renewal counts filled in from git.

    ``past`` holds the earlier contents of the overrides file that the gate log and the history recorded.
    """
    from msgspec import structs  # noqa: PLC0415  # start-up time

    from meshkit_chaos.gate.overrides_file_provenance import locate_commit, may_miss_revocations  # noqa: PLC0415  # starts git
    from meshkit_chaos.gate.policy_loader import parse_overrides  # noqa: PLC0415  # start-up time

    location = locate_commit(ref, overrides.commit, path, policy=policy)
    if not overrides.entries:
        return structs.replace(
            with_renewal_counts(overrides, path, (overrides.commit,), past, policy.reviews), branch=location.branch
        )
    reviewed_data = _read_file_at(path, location.beneath, option="--overrides-ref")[0] if location.beneath else None
    reviewed = parse_overrides(reviewed_data, path=str(path)).value if reviewed_data is not None else None
    return structs.replace(
        with_renewal_counts(overrides, path, (overrides.commit,), past, policy.reviews),
        revoked=_find_revocations_elsewhere(overrides, path, policy) | overrides.revoked,
        partial_clone=may_miss_revocations(path.parent, policy),
        branch=location.branch,
        instead="" if location.beneath else location.instead,
        reviewed=frozenset(entry.digest for entry in reviewed.entries)
        if reviewed
        else frozenset()
        if location.beneath
        else None,
    )


def _find_revocations_elsewhere(overrides: Overrides, path: Path, policy: Policy) -> dict[str, str]:
    """Return the revocations of these overrides on any reviewed branch, by override id.

    Such a revocation ends an override, whichever branch or older commit the override is read from.
    """
    from meshkit_chaos.gate.overrides_file_provenance import versions_with_revocations  # noqa: PLC0415  # starts git

    return _find_revocations(overrides, path, versions_with_revocations(path, policy))


def find_reverted_revocations(overrides: Overrides, path: Path) -> dict[str, str]:
    """Return the revocations of these overrides in the history of the checked-out commit, by override id."""
    from meshkit_chaos.gate.overrides_file_provenance import earlier_versions  # noqa: PLC0415  # starts git

    return _find_revocations(overrides, path, earlier_versions("HEAD", path))


def _find_revocations(overrides: Overrides, path: Path, versions: Iterable[bytes]) -> dict[str, str]:
    """Return the revocations of these overrides in other versions of their file, by override id."""
    from meshkit_chaos.gate.policy_loader import parse_overrides  # noqa: PLC0415  # start-up time

    others = filter(None, (parse_overrides(data, path=str(path)).value for data in versions))
    ended = {entry.digest: other.revoked[entry.id] for other in others for entry in other.entries if entry.id in other.revoked}
    return {entry.id: ended[entry.digest] for entry in overrides.entries if entry.digest in ended}


def with_renewal_counts(
    overrides: Overrides,
    path: Path,
    commits: Iterable[str],
    past: Sequence[Sequence[OverridesSnapshot]],
    is_protected: Callable[[str], bool],
) -> Overrides:
    """Return the overrides with the number of times that each was renewed.

    The counts come from the file's git history up to ``commits`` and from the recorded states in ``past``.
    """
    from meshkit_chaos.gate.override_renewals import snapshot_overrides, with_renewals  # noqa: PLC0415  # start-up time
    from meshkit_chaos.gate.overrides_file_provenance import earlier_versions  # noqa: PLC0415  # starts git
    from meshkit_chaos.gate.policy_loader import parse_overrides  # noqa: PLC0415  # start-up time

    histories = []
    for commit in commits:
        found = (parse_overrides(data, path=str(path)).value for data in earlier_versions(commit, path))
        histories.append([snapshot_overrides(version) for version in found if version is not None])
    return with_renewals(overrides, *histories, used=past, protects=is_protected)


def build_scenario_sources(
    history: History | ReadOnlyHistory, policy: Policy | None, ref: str | None, *, commit: str = "", given_commit: str = ""
) -> ScenarioSources:
    """Return the lookups for scenario definitions, both as they were run and as they are in git.

    ``commit`` is the full hash of the build if git knows it, and ``stated`` is the commit as the user gave it. Without a
    ``ref``, the build's own commit determines which scenarios are required, and the history determines their objectives.
    """
    from meshkit_chaos.gate.binary_sources import committed_digest  # noqa: PLC0415  # starts git
    from meshkit_chaos.gate.git_scenario_loader import GitScenarios  # noqa: PLC0415  # starts git
    from meshkit_chaos.gate.recorded_run_details import load_findings, reevaluate_records  # noqa: PLC0415  # start-up time
    from meshkit_chaos.gate.relaxed_scenarios import ScenarioSources  # noqa: PLC0415  # start-up time
    from meshkit_chaos.gate.squash_detection import find_squash  # noqa: PLC0415  # starts git
    from meshkit_chaos.gate.system_inputs import named_files_digest  # noqa: PLC0415  # starts git
    from meshkit_chaos.gate.trusted_scenario_commit import unfetched_commit  # noqa: PLC0415  # starts git
    from meshkit_chaos.history.recorded_scenarios import load_recorded_scenarios  # noqa: PLC0415  # start-up time

    as_run = partial(load_recorded_scenarios, history, history.store)
    findings = partial(load_findings, history, history.store)
    if policy is None or not (ref or commit):
        return ScenarioSources(as_run, findings=findings)
    if commit and not git_output(Path(policy.folder), "cat-file", "-t", commit):  # the policy is outside the build's repository
        if ref is None:
            policy = policy.with_location(folder=".", own_branch=policy.own_branch)
        else:
            logger.warning(
                "warning: the policy is in another repository, so the gate does not read this repository's scenario files; "
                "name each required scenario in the policy"
            )
    unfetched = None
    if ref and given_commit and not commit:
        tested = dict.fromkeys(invocation.subject.get("commit", "") for invocation in history.invocations())
        unfetched = unfetched_commit(given_commit, ref, Path(policy.folder), tested=list(tested)[:_RECENT_COMMITS])
    in_git = GitScenarios(policy, ref or commit, commit=commit, unfetched=unfetched)
    of_build = ScenarioSources(
        lambda invocation: in_git.paths.resolve(as_run(invocation)),
        files=lambda _: in_git.files(""),
        environments=lambda _: in_git.project_environments(""),
        directory=in_git.paths.directory,
        later_commits=in_git.later_commits,
        earlier_releases=in_git.earlier_releases,
        commit_dates=in_git.commit_dates,
        path_in_build=in_git.path_in_build,
        in_build=in_git.build_has_file,
        changed_files=in_git.changed_files,
        committed_digest=cache(committed_digest),
        named_environments=in_git.named_environments,
        own_environment=in_git.own_environment,
        versions=in_git.environment_versions,
        text_in_build=cache(in_git.script_in_build),
        named_files=named_files_digest,
        environment_changes=in_git.environment_changes,
        with_env_option=in_git.with_env_option,
        deleted=in_git.find_deleted,
        findings=findings,
        find_squash=lambda failed, build, later: find_squash(failed, build, Path(), with_later_commits=later),
    )
    if ref is None:
        return of_build
    return replace(
        of_build,
        committed=in_git.find_committed,
        reevaluated=partial(reevaluate_records, history, history.store),
        environments=in_git.project_environments,
        holds=in_git.branch_has_scenario,
        files=in_git.files,
        later_labels=in_git.later_labels,
    )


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
    import msgspec  # noqa: PLC0415  # start-up time

    from meshkit_chaos.gate.audit_log import verify_log  # noqa: PLC0415  # start-up time
    from meshkit_chaos.gate.decision_data_model import Decision  # noqa: PLC0415  # start-up time
    from meshkit_chaos.json_codec import convert, decode  # noqa: PLC0415  # start-up time

    hint = "pass the output of `gate check --format json`, or its --log file"
    try:
        data = file.read_bytes()
    except OSError as error:
        raise UsageError(f"{file} cannot be read: {error.strerror}", hint=hint) from error
    try:
        yield decode(data, Decision)
    except (msgspec.MsgspecError, UnicodeDecodeError):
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
    """Return whether a file exists. An inaccessible path counts as existing, so that reading it reports the error."""
    try:
        return file.exists()
    except OSError:
        return True


def _read_file_at(file: Path, ref: str | None, *, option: str) -> tuple[bytes | None, str]:
    """Return a file's content and commit at a git ``ref``, or its content in the working tree if ``ref`` is None.

    The content is None if the file does not exist at the ref. ``option`` names the command-line option for error messages.
    """
    if ref is None:
        return read_document(file), ""
    from meshkit_chaos.gate.git_access import read_file_at_ref  # noqa: PLC0415  # starts git

    found = read_file_at_ref(ref, file, option=option)
    return found.data, found.commit
