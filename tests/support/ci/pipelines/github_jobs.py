"""Simulates which jobs of a workflow GitHub runs or skips. The local runner `act` does not implement these rules.

* A condition without `always()`, `cancelled()`, `failure()` or `success()` has an implicit `success() &&` in front.
* `success()` is true if every upstream job succeeded: direct and indirect needs, and the jobs of called workflows. A skipped
  job did not succeed.
* Rerunning failed jobs also reruns all downstream jobs. The other jobs keep their results and outputs.

The test supplies the outcome of each job's steps. Every `if`, `needs` and `outputs` comes from the real workflow.
"""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import cache
from typing import Any

from tests.support.ci.pipelines.shipped_pipelines import parse_pipeline_yaml

StepOutputs = Mapping[str, Mapping[str, str]]
"""The outputs of steps, by step id."""
JobBehaviour = Callable[[str], StepOutputs | None]
"""A function from a job id to the outputs of its steps, or to None if they fail."""
_STATUS = re.compile(r"\b(always|cancelled|failure|success)\(\)")


@dataclass(frozen=True)
class GitHubJobResult:
    """A job's result: success, failure or skipped. ``inside`` holds the jobs of the workflow that it called."""

    result: str
    outputs: Mapping[str, str] = field(default_factory=dict)
    inside: Mapping[str, GitHubJobResult] = field(default_factory=dict)

    def every(self) -> list[str]:
        """Return this job's result and those of its nested jobs."""
        return [self.result, *(result for one in self.inside.values() for result in one.every())]


@dataclass(frozen=True)
class WorkflowSimulator:
    """Simulates workflow runs. ``files`` maps paths to called workflows, and ``works`` gives the outcome of a job's steps."""

    files: Mapping[str, str]
    works: JobBehaviour

    def run(
        self, text: str, *, inputs: Mapping[str, str] | None = None, before: Mapping[str, GitHubJobResult] | None = None
    ) -> dict[str, GitHubJobResult]:
        """Return the result of each job. Pass an earlier attempt as ``before`` to rerun its failed jobs."""
        jobs: dict[str, Any] = parse_workflow_cached(text)["jobs"]
        ended: dict[str, GitHubJobResult] = {}
        while left := [name for name in jobs if name not in ended]:
            name = next(name for name in left if all(one in ended for one in list_needs(jobs[name])))
            earlier = (before or {}).get(name)
            anew = (
                earlier is None
                or "failure" in earlier.every()
                or any(find_upstream_jobs(jobs, name) & _find_rerun_jobs(ended, before))
            )
            ended[name] = self._job(name, jobs, ended, inputs or {}, earlier) if anew else earlier
        return ended

    def _job(
        self,
        name: str,
        jobs: dict[str, Any],
        ended: Mapping[str, GitHubJobResult],
        inputs: Mapping[str, str],
        earlier: GitHubJobResult | None,
    ) -> GitHubJobResult:
        job = jobs[name]
        known: dict[str, Any] = {
            "inputs": inputs,
            "needs": {one: {"result": ended[one].result, "outputs": ended[one].outputs} for one in list_needs(job)},
        }
        all_before = [result for one in find_upstream_jobs(jobs, name) for result in ended[one].every()]
        if not should_run(str(job.get("if", "success()")), known, all_before):
            return GitHubJobResult("skipped")
        if "uses" in job:
            return self._called(job, earlier)
        done = self.works(name)
        if done is None:
            return GitHubJobResult("failure")
        steps = {step: {"outputs": outputs} for step, outputs in done.items()}
        return GitHubJobResult("success", _outputs(job.get("outputs", {}), {**known, "steps": steps}))

    def _called(self, job: dict[str, Any], earlier: GitHubJobResult | None) -> GitHubJobResult:
        text = self.files[job["uses"].removeprefix("./")]
        entry = parse_workflow_cached(text)[True]["workflow_call"]  # YAML reads `on` as true
        given = {name: str(one.get("default", "")) for name, one in entry.get("inputs", {}).items()} | job.get("with", {})
        inside = self.run(text, inputs=given, before=earlier.inside if earlier else None)
        results = {one.result for one in inside.values()}
        result = "failure" if "failure" in results else "success" if "success" in results else "skipped"
        own = {name: {"outputs": one.outputs, "result": one.result} for name, one in inside.items()}
        outputs = {name: one["value"] for name, one in entry.get("outputs", {}).items()}
        return GitHubJobResult(result, _outputs(outputs, {"jobs": own}), inside)


@cache
def parse_workflow_cached(text: str) -> dict[Any, Any]:
    """Parse a workflow with caching. Callers must not modify the result."""
    document: dict[Any, Any] = parse_pipeline_yaml(text)
    return document


def list_needs(job: dict[str, Any]) -> list[str]:
    """Return a job's needs as a list, for both ``needs: a`` and ``needs: [a, b]``."""
    named = job.get("needs", [])
    return [named] if isinstance(named, str) else named


def find_upstream_jobs(jobs: dict[str, Any], name: str) -> set[str]:
    """Return all jobs that a job depends on, directly or indirectly."""
    return {found for one in list_needs(jobs[name]) for found in (one, *find_upstream_jobs(jobs, one))}


def _find_rerun_jobs(ended: Mapping[str, GitHubJobResult], before: Mapping[str, GitHubJobResult] | None) -> set[str]:
    return {name for name, one in ended.items() if one is not (before or {}).get(name)}


def should_run(condition: str, known: Mapping[str, Any], before: list[str]) -> bool:
    """Return whether a job with this condition runs."""
    text = condition.strip().removeprefix("${{").removesuffix("}}").strip()
    if not _STATUS.search(text):
        text = f"success() && {text}"
    status = {"always()": True, "cancelled()": False, "failure()": "failure" in before, "success()": {*before} <= {"success"}}
    return any(all(_holds(part.strip(), known, status) for part in way.split("&&")) for way in text.split("||"))


def _holds(text: str, known: Mapping[str, Any], status: Mapping[str, bool]) -> bool:
    if text.startswith("!"):
        return not _holds(text[1:], known, status)
    if text in status:
        return status[text]
    left, sign, right = text.partition(" == ") if " == " in text else text.partition(" != ")
    assert sign, f"these rules do not know the condition {text}"
    return (_value(left.strip(), known) == right.strip().strip("'")) is (sign == " == ")


def _value(path: str, known: Mapping[str, Any]) -> str:
    found: Any = known
    for part in path.split("."):
        found = found.get(part, {})
    return found if isinstance(found, str) else ""


def _outputs(outputs: Mapping[str, str], known: Mapping[str, Any]) -> dict[str, str]:
    return {name: re.sub(r"\$\{\{ (.*?) \}\}", lambda found: _value(found[1], known), text) for name, text in outputs.items()}
