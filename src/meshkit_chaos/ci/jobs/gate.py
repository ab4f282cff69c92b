"""The job that decides on a release, with an approved override if one is requested, and reports which build it opened for."""

import os
import re
import shutil
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from msgspec import structs

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import CannotRun, UsageError
from meshkit_chaos.base.logs import logger
from meshkit_chaos.ci.jobs.steps import NOT_STORED, set_outputs, show_summary
from meshkit_chaos.ci.jobs.trusted import TrustedJob, run_git_step
from meshkit_chaos.ci.pipelines.approvals import Approval
from meshkit_chaos.ci.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.environments.sampling.servers.requests import SourceSecrets
from meshkit_chaos.gate.check import TESTED, Gate, check_release, deployed_digests
from meshkit_chaos.gate.evidence.commits import full_hash, pin_subject
from meshkit_chaos.gate.log.audit import verify_log
from meshkit_chaos.gate.model import Decision
from meshkit_chaos.gate.output.data import decision_junit
from meshkit_chaos.gate.output.markdown import decision_markdown
from meshkit_chaos.gate.output.text import decision_text
from meshkit_chaos.gate.overrides.draft import AcceptedResult, OverrideDraft, add_override, split_objectives
from meshkit_chaos.gate.reading import read_decision_file, read_policy
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.model import PastScenario, ResultQuery
from meshkit_chaos.history.projects.identity import detect_project
from meshkit_chaos.notify.channels.http import Reply, open_http_client
from meshkit_chaos.notify.channels.transport import ServerReach
from meshkit_chaos.scenario.environment.settings import SecretRef
from meshkit_chaos.scenario.project.lookup import existing_overrides, reading_project_at


def look_up_approval(platform: str) -> Approval:
    """Return the approval of this pipeline run. Raises CannotRun unless someone other than the requester approved it."""
    query = PLATFORMS[platform].query_approval if platform in PLATFORMS else None
    if query is None:
        raise UsageError(
            "this CI system does not record who approved an override for one pipeline run",
            hint="create the override with `meshkit-chaos gate override`, and merge it",
        )
    return query(os.environ, _get)


def _get(url: str, variable: str) -> bytes:
    """Return the body of an API response, using the token in ``variable``. Raises CannotRun."""
    secrets = SourceSecrets(folder=Path())
    token = secrets.read(SecretRef(env=variable), purpose="the token for the approval")
    headers = {"Authorization": f"Bearer {token}", "Accept": "application/json"}
    client = open_http_client(ServerReach(), secrets=secrets, folder=Path(), clock=SystemClock(), headers=headers)
    response = client.request("GET", url)
    if not isinstance(response, Reply):
        hint = "the job's token must be able to read this pipeline run (on GitHub, `actions: read`)"
        raise CannotRun(f"the approver cannot be looked up: {response.why}", hint=hint)
    return response.body


GATE: Final = Path("chaos-gate")
GATE_LOG: Final = GATE / "chaos-gate-log.jsonl"
RECENT_RESULTS: Final = GATE / "recent-results"
_SUMMARY, _JUNIT, _OUTPUTS = GATE / "decision.md", GATE / "junit.xml", GATE / "outputs.env"
_HEAD: Final = re.compile(r"^(HEAD|@)(?=$|[~^])")
_PLAIN_VALUE: Final = re.compile(r"[\w.,/+@:-]*")


@dataclass(frozen=True, kw_only=True)
class OverrideRequest:
    """An override for one pipeline run. ``accept`` is a duration, a number of failing runs, or "N nights"."""

    scenario: str
    objective: str
    accept: str
    reason: str
    ticket: str


@dataclass(frozen=True, kw_only=True)
class GateRequest:
    """The build to release. Without labels, it is the commit of the pipeline run."""

    subject: Subject
    tested: bool = False
    """Whether the binaries are those that were last tested on the commit."""
    override: OverrideRequest | None = None
    is_pipeline_input: bool = False
    """Whether the labels come from a variable of the job, and not from its command line."""


def remove_earlier_decision() -> None:
    """Delete the files of an earlier decision from a reused workspace, before anything can fail."""
    for file in (GATE_LOG, _SUMMARY, _JUNIT, _OUTPUTS, NOT_STORED):
        file.unlink(missing_ok=True)
    shutil.rmtree(RECENT_RESULTS, ignore_errors=True)


def gate_release(job: TrustedJob, request: GateRequest) -> dict[str, str]:
    """Decide on a release. Return the outputs, which are set only after the gate has opened and its decision is stored."""
    subject = request.subject
    if subject.pairs and "commit" not in subject.pairs and not subject.all_digests:
        raise UsageError("the subject names no commit", hint="add commit=HASH or commit=TAG, or pass no subject")
    given = _requested_commit(job, request)
    commit = full_hash(given, job.workspace) or full_hash(f"refs/remotes/origin/{given}", job.workspace)
    labels = subject.pairs | {"commit": commit or given}
    _check_digest_option(job, request)
    if request.override is not None and not _commit_override(job, request.override, labels["commit"]):
        return {}
    job.pull(commit=labels["commit"], tolerate_damage=True)
    decision = decide(
        job,
        structs.replace(subject, pairs=labels),
        tested=request.tested,
        overrides_ref="HEAD" if request.override else job.ref,
    )
    if decision is None or not job.push() or not decision.open:
        return {}
    outputs = {"open": "true", "commit": labels["commit"], **_describe_binaries(job, decision)}
    if unsafe := [value for value in outputs.values() if not _PLAIN_VALUE.fullmatch(value)]:
        raise UsageError(f"{unsafe[0]!r} cannot be passed to the release job", hint="identify the build by its commit hash")
    lines = (f"CHAOS_GATE_{name.upper()}={value}\n" for name, value in outputs.items() if value)
    (job.workspace / _OUTPUTS).write_text("".join(lines), encoding="utf-8")
    set_outputs(job.steps, job.context, outputs)
    logger.info("outputs: " + " ".join(f"{name}={value}" for name, value in outputs.items() if value))
    return outputs


def _requested_commit(job: TrustedJob, request: GateRequest) -> str:
    """Return the name of the commit to release.

    In the input of a generated workflow, ``HEAD`` means the pipeline's commit, although the job checks out the trusted branch.
    """
    given = request.subject.pairs.get("commit", job.context.commit)
    return _HEAD.sub(job.context.commit, given) if request.is_pipeline_input else given


def decide(job: TrustedJob, subject: Subject, *, tested: bool, overrides_ref: str) -> Decision | None:
    """Check the gate, and write the decision into ``chaos-gate``. Return None if no decision was reached."""
    log = job.workspace / GATE_LOG
    log.parent.mkdir(exist_ok=True)
    gate = Gate(policy_ref=job.ref, overrides=existing_overrides(job.project), overrides_ref=overrides_ref, log=log)

    def check() -> int:
        with reading_project_at(job.ref):
            policy = read_policy(job.project.policy_file, job.ref)
            made = check_release(
                gate,
                policy,
                subject,
                history=job.history,
                artifacts=job.artifacts,
                remote=job.remote,
                is_pulled=True,
                tested=tested,
            )
            job.steps.show(decision_text(made, colour=job.steps.console.colour))
        return made.exit_code

    code = job.steps.run(["gate", "check", *(f"--subject={key}={value}" for key, value in subject.pairs.items())], check)
    # The log has the decision even if a later part of the check failed.
    if not log.exists():
        return None
    decision = structs.replace(read_decision_file(log, detect_project()), log_head=verify_log(log.read_bytes()).head)
    (job.workspace / _SUMMARY).write_text(decision_markdown(decision), encoding="utf-8")
    (job.workspace / _JUNIT).write_bytes(decision_junit(decision))
    show_summary(job.steps, job.context, job.workspace / _SUMMARY)
    if code == CannotRun.exit_code and job.remote:
        logger.info("hint: if you run a scenario on your own machine, follow `history import` with `history push`")
    return decision if code == decision.exit_code else None


def matches_by_digest(job: TrustedJob) -> bool:
    """Return whether the policy identifies a build by its binaries."""
    return read_policy(job.project.policy_file, job.ref).match == "digest"


def _check_digest_option(job: TrustedJob, request: GateRequest) -> None:
    if matches_by_digest(job) and not request.tested and not request.subject.all_digests:
        raise UsageError(
            "the policy has `match: digest`, but no digest was given",
            hint=f"set the input `digest` (--digest) to the SHA-256 of each binary to release, or to `{TESTED}` if the release "
            "job downloads the tested binaries",
        )


def _commit_override(job: TrustedJob, request: OverrideRequest, commit: str) -> bool:
    """Add an approved override in a commit on top of the trusted branch, which is never pushed. Return whether it is valid."""
    approval = look_up_approval(job.context.platform)

    def add() -> int:
        draft = OverrideDraft(
            subject=pin_subject({"commit": commit}, Path()),
            scenario=request.scenario,
            objectives=split_objectives([request.objective]),
            accept=_parse_accepted(request.accept),
            reason=request.reason,
            ticket=request.ticket,
            author=approval.author,
            approver=approval.approver,
            approval_record=approval.record or None,
        )
        add_override(job.project.overrides_file, draft, job.own_gate_log)
        return 0

    if job.steps.run(["gate", "override", request.scenario, request.objective], add):
        return False
    run_git_step("add", "--force", "--", str(job.project.overrides_file))
    run_git_step("commit", "--quiet", "--no-gpg-sign", "--message", "Add the override approved in this run")
    return True


def _parse_accepted(text: str) -> AcceptedResult:
    if nights := re.fullmatch(r"(\d+) ?nights?", text):
        return AcceptedResult(failing_nights=int(nights[1]))
    return AcceptedResult(failing_runs=int(text)) if text.isdecimal() else AcceptedResult(within=text)


def _describe_binaries(job: TrustedJob, decision: Decision) -> dict[str, str]:
    """Return the digests of the binaries whose results opened the gate, and the id of the newest CI run that built them all."""
    used = {item.invocation for item in decision.items}
    with job.open_history() as history:
        commits = {
            invocation.subject.get("commit", "") for invocation in history.invocations() if invocation.invocation in used
        }
        results = [result for commit in commits for result in history.results(ResultQuery(subject={"commit": commit}))]
    results = sorted((result for result in results if not result.simulated), key=lambda result: result.at, reverse=True)
    passed = (deployed_digests(result) for result in results if result.verdict == "pass" or result.invocation in used)
    digests = set(decision.digests.values()) if decision.digests else set[str]().union(*passed)
    return {"digest": ",".join(sorted(digests)), "run": _find_building_run(results, digests)}


def _find_building_run(results: list[PastScenario], digests: set[str]) -> str:
    """Return the id of the first CI run in ``results`` that has accepted binaries for every environment, or else ""."""
    environments: dict[str, set[str]] = {}
    for result in results:
        run = re.search(r"(\d+)/?$", result.context.ci_run)
        if run and result.context.built_from and set() < deployed_digests(result) <= digests:
            environments.setdefault(run[1], set()).add(result.context.built_from)
    needed = set[str]().union(*environments.values())
    found = next((run for run, built in environments.items() if built == needed), "")
    if environments and not found:
        logger.warning(
            "warning: no single pipeline run has all tested binaries; to download them, run the nightly pipeline again"
        )
    return found
