"""Pipeline checks that apply only to GitHub Actions: skipped releases, dropped runs and unpinned actions."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from meshkit_chaos.config.yaml_nodes import YamlNode
from meshkit_chaos.errors import Problem
from meshkit_chaos.pipelines.action_pins import FORMER, PINS
from meshkit_chaos.pipelines.definition import Definition, Job, below, text_of
from meshkit_chaos.pipelines.job_roles import (
    DEPLOYS,
    always_runs,
    called,
    does,
    for_enterprise,
    is_gate,
    only_shows,
    only_tells,
    place_of,
    problem_at,
)

_OWN_STATUS: Final = re.compile(r"\b(?:always|cancelled|failure)\(\)")
"""A condition with one of these functions is always evaluated. Others are evaluated only after success."""


def github_problems(definition: Definition) -> Iterator[Problem]:
    """Run all pipeline checks that are specific to GitHub Actions."""
    yield from _skipped_releases(definition)
    yield from _silent_gates(definition)
    yield from _unpinned(definition)
    if not for_enterprise(definition):
        yield from _dropped(definition)


def release_condition(job: Job, gates: Mapping[str, Job]) -> str:
    """Return the ``if:`` line that runs a job only if all jobs that it needs succeeded and their gates opened."""
    asked = ["!cancelled()"]
    for name in job.needs:
        asked.append(f"needs.{name}.result == 'success'")
        if name in gates and called(gates[name]):
            asked.append(f"needs.{name}.outputs.open == 'true'")
    own = text_of(job.condition).strip().removeprefix("${{").removesuffix("}}").strip()
    if own and not _OWN_STATUS.search(own) and own != "success()":
        asked.append(f"({own})" if "||" in own else own)
    return f"if: ${{{{ {' && '.join(asked)} }}}}"


def _skipped_releases(definition: Definition) -> Iterator[Problem]:
    """Find jobs after a gate that GitHub can skip even though the gate opened.

    GitHub skips a job without a status function if any direct or indirect dependency was skipped. The decision of a gate that
    always runs would then have no effect.
    """
    gates = {job.id: job for job in definition.jobs if is_gate(job)}
    for job in definition.jobs:
        shows = only_shows(job) or any(step.text("uses").startswith(DEPLOYS) for step in job.steps)
        if is_gate(job) or only_tells(job) or shows or _OWN_STATUS.search(text_of(job.condition)):
            continue
        passed = [name for name in _before(definition, job) if name in gates and _can_open_behind_a_skip(gates[name])]
        if passed:
            place = job.place if job.condition is None else place_of(job.condition)
            told = f"{job.id} is skipped even if {passed[0]} opens, whenever an earlier or nested job was skipped"
            yield problem_at(definition, place, "release-skipped", told, release_condition(job, gates))


def _can_open_behind_a_skip(gate: Job) -> bool:
    """Return whether a gate job can succeed although a job before it, or inside its workflow, was skipped."""
    return bool(called(gate)) or (bool(gate.needs) and gate.condition is not None and always_runs(gate.condition))


def _before(definition: Definition, job: Job) -> tuple[str, ...]:
    """Return the ids of all jobs that a job depends on directly or indirectly, the nearest first."""
    needs = {one.id: one.needs for one in definition.jobs}
    found: dict[str, None] = {}
    left = list(job.needs)
    while left:
        name = left.pop(0)
        if name not in found:
            found[name] = None
            left += needs.get(name, ())
    return tuple(found)


def _silent_gates(definition: Definition) -> Iterator[Problem]:
    """Find a reusable gate workflow that lacks the output ``open``, which a release job needs to check."""
    entry = below(definition.root, "on", "workflow_call")
    gate = next((job for job in definition.jobs if is_gate(job)), None)
    if entry is None or gate is None or below(entry, "outputs", "open") is not None:
        return
    handed = f'below `workflow_call:` write `outputs: {{open: {{value: "${{{{ jobs.{gate.id}.outputs.open }}}}"}}}}`'
    own = (
        f', add `outputs: {{open: "${{{{ steps.decision.outputs.open }}}}"}}` to {gate.id}, `id: decision` to its step, and '
        '`echo open=true >> "$GITHUB_OUTPUT"` after `gate check`'
    )
    told = "the gate has no output that shows that it opened, so a release job cannot check it"
    yield problem_at(definition, place_of(entry), "release-skipped", told, handed if called(gate) else handed + own)


def _dropped(definition: Definition) -> Iterator[Problem]:
    """Find run and notification jobs that their concurrency group can cancel while they are waiting."""
    for job in definition.jobs:
        group = job.node.child("concurrency")
        if group is None or not does(job, "run", "notify send", "notify watch"):
            continue
        if text_of(group.child("cancel-in-progress")) != "true" and text_of(group.child("queue")) != "max":
            told = f"if two {job.id} jobs are waiting for a third, the first of them is cancelled"
            yield problem_at(definition, place_of(group), "waiting-run-dropped", told, "concurrency: queue: max")


_COMMIT: Final = re.compile(r"[0-9a-f]{40}|sha256:[0-9a-f]{64}")
_CHANGED: Final = {
    "d3f86a106a0bac45b974a628896c90dbdf5c8093": ", which extracts a single artifact directly into `path`, without a "
    "subdirectory; `pipelines init --force` writes "
    "steps that handle both layouts"
}
"""Behaviour changes to mention when recommending an upgrade, by the action's old commit."""


def _unpinned(definition: Definition) -> Iterator[Problem]:
    """Find actions that are not pinned to a commit, or are pinned to one with a deprecated Node.js version."""
    nodes: Iterable[YamlNode | None] = [
        *(below(job.node, "uses") for job in definition.jobs),
        *(step.child("uses") for step in definition.steps()),
    ]
    for node in nodes:
        name, _, version = text_of(node).rpartition("@")
        if node is not None and version in FORMER:
            now = PINS[name.partition("/")[2].replace("-", "_")]
            told = f"{name} at this commit needs a Node.js version that GitHub has deprecated"
            yield problem_at(definition, place_of(node), "old-runtime", told, f"uses: {now}{_CHANGED.get(version, '')}")
        if node is not None and text_of(node) and not text_of(node).startswith(("./", "$")) and not _COMMIT.fullmatch(version):
            yield problem_at(
                definition,
                place_of(node),
                "unpinned-action",
                f"{text_of(node)} is not pinned to a commit",
                f"write {name or text_of(node)}@ followed by the full commit hash, with the version as a comment",
            )
