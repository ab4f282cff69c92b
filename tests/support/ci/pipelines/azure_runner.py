"""A small runner that executes Azure pipelines step by step on this machine, because Azure offers no local one.

The shipped files, their parameters, variables, conditions and order are real. Every script runs in the shell and environment
that an agent would give it. The tasks (checkout, UsePythonVersion, PublishTestResults, secure files, artifacts) are short
stand-ins that keep the relevant part of their contract. Anything unsupported raises an error, so no step is skipped silently.
"""

import os
import re
import shutil
import subprocess
import sysconfig
import venv
import xml.etree.ElementTree as ET
from dataclasses import dataclass, field
from functools import reduce
from operator import and_, eq, getitem, ne, or_
from pathlib import Path
from typing import Any

from tests.support.ci.pipelines.shipped_pipelines import parse_pipeline_yaml

_PARAMETER = re.compile(r"\$\{\{ parameters\.([\w.]+) \}\}")
_EACH = re.compile(r"\$\{\{ each variable in parameters\.(\w+) \}\}")
_COUNTER = re.compile(r"\$\[counter\('\w+', 1\)\]")
_SECRETS = ("System.AccessToken", "GITHUB_TOKEN")
"""Secret variables, which scripts do not receive automatically."""
_VARIABLE = re.compile(r"\$\(([\w.]+)\)")


@dataclass
class AzureJobResult:
    """The outcome of a job: Succeeded or Failed, the steps that ran, the steps that failed, and the output."""

    result: str = "Succeeded"
    steps: list[str] = field(default_factory=list)
    failed: list[str] = field(default_factory=list)
    said: str = ""


@dataclass
class Agent:
    """Runs the jobs of a pipeline in order.

    ``repository`` is the git repository with the pipelines. Each job gets a new directory, unless it runs in a named pool.
    """

    repository: Path
    folder: Path
    variables: dict[str, str]
    environment: dict[str, str]
    groups: dict[str, dict[str, str]] = field(default_factory=dict)
    secure_files: dict[str, str] = field(default_factory=dict)
    runs: int = 0
    attempt: int = 1

    @property
    def run_folder(self) -> Path:
        return self.folder / str(self.runs)

    @property
    def artifacts(self) -> Path:
        """The directory with the artifacts of the last run."""
        return self.run_folder / "artifacts"

    def run(
        self, name: str, parameters: dict[str, str] | None = None, *, again: dict[str, AzureJobResult] | None = None
    ) -> dict[str, AzureJobResult]:
        """Run every job of a pipeline. Omitted parameters take their defaults.

        Pass the previous result as ``again`` to rerun only its failed jobs and the jobs that depend on them.
        """
        text = (self.repository / "azure-pipelines" / name).read_text(encoding="utf-8")
        pipeline = parse_pipeline_yaml(text)
        values = self._values(pipeline, parameters or {})
        self.variables |= {key: self._variables(value) for key, value in pipeline.get("variables", {}).items()}
        self.attempt = self.attempt + 1 if again else 1
        self.runs += not again
        self.artifacts.mkdir(parents=True, exist_ok=bool(again))
        jobs: dict[str, AzureJobResult] = {}
        for job in self._expanded(_substitute_parameters(pipeline["jobs"], values), "jobs"):
            needs = [job["dependsOn"]] if isinstance(job.get("dependsOn"), str) else job.get("dependsOn", [])
            failed = any(need not in jobs or jobs[need].result == "Failed" for need in needs)
            conditions = {"succeeded()": not failed, "failed()": failed, "always()": True, "not(canceled())": True}
            if not conditions[job.get("condition", "succeeded()")]:
                continue
            name = job["job"] if "job" in job else job["deployment"]
            if again and again[name].result == "Succeeded" and all(jobs[need] is again[need] for need in needs):
                jobs[name] = again[name]
                continue
            given = job.get("variables", {})
            if isinstance(given, list):
                given = {key: text for one in given for key, text in self.groups[one["group"]].items()}
            jobs[name] = self._job(name, job, given)
        return jobs

    def _values(self, document: dict[str, Any], given: dict[str, str]) -> dict[str, str]:
        declared = {item["name"]: item for item in document.get("parameters", [])}
        assert given.keys() <= declared.keys(), f"unknown parameters: {given.keys() - declared.keys()}"
        for name, value in given.items():
            assert value in declared[name].get("values", [value]), f"{name}: {value}"
        missing = [name for name, item in declared.items() if "default" not in item and name not in given]
        assert not missing, f"needed: {missing}"
        return {name: given.get(name, item.get("default")) for name, item in declared.items()}

    def _job(self, name: str, job: dict[str, Any], own: dict[str, str]) -> AzureJobResult:
        """Run one job with its own variables ``own``. A deployment job has its steps in its life cycle hooks.

        Approvals are ignored, because an agent runs whatever the server has let through.
        """
        ran = AzureJobResult()
        folder = self.run_folder / f"{name}-{self.attempt}"
        work = (self.folder / job["pool"]["name"] if "name" in job.get("pool", {}) else folder) / "s"
        if job.get("workspace", {}).get("clean") in ("resources", "all"):
            shutil.rmtree(work, ignore_errors=True)
        work.mkdir(parents=True, exist_ok=True)
        temporary = folder / "tmp"
        temporary.mkdir(parents=True)
        common = dict(self.variables)
        attempts = {"System.StageAttempt": str(self.attempt), "System.JobAttempt": str(self.attempt)}
        self.variables |= {"Pipeline.Workspace": str(work.parent), "Agent.TempDirectory": str(temporary), **attempts, **own}
        self.variables["System.DefaultWorkingDirectory"] = str(work)
        secret = {*_SECRETS, *(key for group in self.groups.values() for key in group)}
        environment = {
            "TF_BUILD": "True",
            "BUILD_BUILDID": str(self.runs),
            **self.environment,
            **{key.upper().replace(".", "_"): value for key, value in self.variables.items() if key not in secret},
            "TMPDIR": str(temporary),
        }
        steps = job["strategy"]["runOnce"]["deploy"]["steps"] if "deployment" in job else job["steps"]
        for step in self._expanded(steps, "steps"):
            if not self._is_due(step.get("condition", "succeeded()"), ran):
                continue
            name = step.get("displayName") or step.get("task") or next(iter(step))
            ran.steps.append(name)
            if not self._step(step, work, environment, ran) and not step.get("continueOnError"):
                ran.result = "Failed"
                ran.failed.append(name)
        self.variables = common
        return ran

    def _is_due(self, condition: str, ran: AzureJobResult) -> bool:
        assert condition in ("succeeded()", "always()"), condition
        return condition == "always()" or ran.result == "Succeeded"

    def _expanded(self, items: list[dict[str, Any]], kind: str) -> list[dict[str, Any]]:
        """Return the jobs or steps with their templates expanded."""
        found = []
        for item in items:
            if "template" not in item:
                found.append(item)
                continue
            template = parse_pipeline_yaml((self.repository / "azure-pipelines" / item["template"]).read_text(encoding="utf-8"))
            found += self._expanded(
                _substitute_parameters(template[kind], self._values(template, item.get("parameters", {}))), kind
            )
        return found

    def _variables(self, text: str) -> str:
        """Expand macros. An undefined macro stays as it is, as on a real agent, and a counter becomes the run number."""
        text = _COUNTER.sub(str(self.runs + 1), text)
        return _VARIABLE.sub(lambda found: self.variables.get(found[1], found[0]), text)

    def _step(self, step: dict[str, Any], work: Path, environment: dict[str, str], ran: AzureJobResult) -> bool:
        match step:
            case {"checkout": "self"}:
                return all(_run_command(["git", *words], work, environment, ran) for words in self._checkout(step))
            case {"download": "none"}:
                return True
            case {"bash": str(script)}:
                file = work.parent / "script.sh"
                file.write_text(self._variables(script))
                extra = {key: self._variables(str(value)) for key, value in step.get("env", {}).items()}
                return _run_command(["bash", "--noprofile", "--norc", str(file)], work, {**environment, **extra}, ran)
            case {"publish": str(path), "artifact": str(name)}:
                place = self.artifacts / self._variables(name)
                return not place.exists() and _copy_artifact(work / path, place)  # an artifact name is unique within a run
            case {"task": str(task), **rest}:
                inputs = {key: self._variables(str(value)) for key, value in rest.get("inputs", {}).items()}
                return self._task(task, inputs, work, environment)
        raise AssertionError(f"this runner does not know the step {step}")

    def _checkout(self, step: dict[str, Any]) -> list[list[str]]:
        """Return the git commands of a checkout, which keeps untracked files. Only a full checkout fetches the branches."""
        commit, depth = self.variables["Build.SourceVersion"], int(step["fetchDepth"])
        wanted = [f"--depth={depth}", commit] if depth else ["+refs/heads/*:refs/remotes/origin/*"]
        return [
            ["init", "--quiet"],
            ["config", "remote.origin.url", self.variables["Build.Repository.Uri"]],
            ["fetch", "--quiet", "origin", *wanted],
            ["checkout", "--quiet", "--force", "--detach", commit],
        ]

    def _task(self, task: str, inputs: dict[str, str], work: Path, environment: dict[str, str]) -> bool:
        match task:
            case "UsePythonVersion@0":
                environment["PATH"] = f"{_create_virtualenv(work.parent / 'python')}{os.pathsep}{environment['PATH']}"
                return True
            case "DownloadSecureFile@1":
                name = inputs["secureFile"]
                if name in self.secure_files:
                    Path(self.variables["Agent.TempDirectory"], name).write_text(self.secure_files[name])
                return name in self.secure_files
            case "PublishTestResults@2":
                return _publish_test_results(list(work.glob(inputs["testResultsFiles"])), inputs)
            case "DownloadPipelineArtifact@2":
                pattern = inputs["itemPattern"].removesuffix("/**")
                return all(
                    _copy_artifact(found, Path(inputs["targetPath"]) / found.name) for found in self.artifacts.glob(pattern)
                )
        raise AssertionError(f"this runner does not know the task {task}")


def _substitute_parameters(value: Any, parameters: dict[str, str]) -> Any:
    """Substitute ``${{ parameters.x }}`` in a YAML value, and keep the ``${{ if … }}`` blocks whose condition is true."""
    if isinstance(value, dict):
        filled: dict[str, Any] = {}
        for key, item in value.items():
            if not key.startswith("${{"):
                filled[key] = _substitute_parameters(item, parameters)
            elif each := _EACH.fullmatch(key):
                assert item == {"${{ variable.key }}": "${{ variable.value }}"}
                filled |= parameters[each[1]]
            elif _evaluate_expression(key, parameters):
                filled |= _substitute_parameters(item, parameters)
        return filled
    if isinstance(value, list):
        return [item for each in value for item in _expand_list_item(each, parameters)]
    return (
        _PARAMETER.sub(lambda found: reduce(getitem, found[1].split("."), parameters), value)
        if isinstance(value, str)
        else value
    )


def _expand_list_item(value: Any, parameters: dict[str, str]) -> list[Any]:
    """Return the item itself, or, for a ``${{ if … }}`` item, all or none of the items below it."""
    wrapped = next(iter(value)) if isinstance(value, dict) else ""
    if not wrapped.startswith("${{"):
        return [_substitute_parameters(value, parameters)]
    items: list[Any] = _substitute_parameters(value[wrapped], parameters) if _evaluate_expression(wrapped, parameters) else []
    return items


def _evaluate_expression(expression: str, parameters: dict[str, str]) -> bool:
    """Evaluate ``${{ if … }}`` by translating it to Python."""
    code = expression.removeprefix("${{ if ")[:-2]
    code = re.sub(r"parameters\.([\w.]+)", lambda found: repr(reduce(getitem, found[1].split("."), parameters)), code)
    functions = {"eq_": eq, "ne_": ne, "and_": and_, "or_": or_, "trim_": str.strip, "__builtins__": {}}
    functions["notIn"] = lambda value, *others: value not in others
    return eval(re.sub(r"\b(eq|ne|and|or|trim)\(", r"\1_(", code), functions)


def _run_command(command: list[str], work: Path, environment: dict[str, str], ran: AzureJobResult) -> bool:
    """Run a command as an agent does, and assert that it prints no logging command that could turn a failure green."""
    done = subprocess.run(
        command,
        cwd=work,
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    ran.said += done.stdout
    assert "##vso[task.complete" not in done.stdout
    return done.returncode == 0


def _publish_test_results(files: list[Path], inputs: dict[str, str]) -> bool:
    """Mimic PublishTestResults, which fails on a missing file or on failed tests only if its inputs say so."""
    if not files:
        return inputs.get("failTaskOnMissingResultsFile", "false").lower() != "true"
    cases = [case for file in files for case in ET.parse(file).iter("testcase")]
    bad = any(case.find(kind) is not None for case in cases for kind in ("failure", "error"))
    return not (bad and inputs.get("failTaskOnFailedTests", "false").lower() == "true")


def _copy_artifact(source: Path, target: Path) -> bool:
    if source.is_dir():
        shutil.copytree(source, target)
    elif source.is_file():
        target.mkdir(parents=True)
        shutil.copy2(source, target)
    return source.exists()


def _create_virtualenv(place: Path) -> Path:
    """Create a virtual environment that sees the tests' own packages, so that installs do not download them again."""
    venv.create(place, symlinks=True)
    site = next(place.glob("lib/python*/site-packages"))
    (site / "tests.pth").write_text(sysconfig.get_path("purelib") + "\n")
    return place / "bin"
