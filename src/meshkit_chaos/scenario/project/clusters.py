"""The clusters that get their own pipeline jobs, as listed in the project file or in ``clusters.yaml``.

Each cluster has an environment, a runner and secrets. The file contains the names of secrets, never their values.
"""

import re
from typing import Annotated, Final

from pydantic import Field

from meshkit_chaos.scenario.project.settings import Cluster, is_repository_path, is_runner_label
from meshkit_chaos.scenario.yaml.field_types import Identifier, Line, VariableName, Version, optional_key, required_key
from meshkit_chaos.scenario.yaml.parser import parse_yaml
from meshkit_chaos.scenario.yaml.problems import Location, ProblemCollector
from meshkit_chaos.scenario.yaml.strict_model import StrictModel
from meshkit_chaos.scenario.yaml.validation import (
    LoadResult,
    make_load_result,
    merge_with_yaml_problems,
    validate_against_model,
)

MAX_CLUSTERS: Final = 250
"""GitHub allows 256 jobs in a matrix and Azure 256 in a stage, and the nightly pipeline needs a few itself."""
_RESERVED_VARIABLES: Final = re.compile(
    r"GITHUB_.*|CLUSTER|ENVIRONMENT|NIGHT|PATH|REPEATS|SCENARIOS|SEED|SHARD|TRIGGER", re.IGNORECASE
)


class ClusterText(StrictModel):
    """One cluster on which the nightly pipeline runs scenarios: its environment, runner and secrets."""

    id: Identifier = required_key("The name of the cluster. Its results get the subject label `cluster=ID`.", examples=["eu-1"])
    environment: Line = required_key(
        "The cluster's environment file, relative to the root of the repository.", examples=["kubernetes.yaml"]
    )
    runs_on: list[Line] | None = optional_key(
        "The runner labels on GitHub, the runner tags on GitLab, or the pool on Azure. The default is the value of `--runs-on`."
    )
    secrets: list[VariableName] | None = optional_key(
        "Secret variables that the job needs, in addition to those named in the environment file."
    )
    secret_files: list[VariableName] | None = optional_key(
        "Variables whose value is the path of a secret file.", examples=[["KUBECONFIG"]]
    )


class MatrixText(StrictModel):
    """The YAML keys of ``clusters.yaml``, which lists the clusters on which the nightly pipeline runs scenarios."""

    version: Version = required_key("The version of the file format.", examples=[1])
    clusters: Annotated[list[ClusterText], Field(min_length=1, max_length=MAX_CLUSTERS)] = required_key(
        "The clusters. Each gets its own job."
    )


def load_matrix(data: bytes, *, path: str, single_runner_hint: str | None = None) -> LoadResult[tuple[Cluster, ...]]:
    """Parse and lint ``clusters.yaml``. With ``single_runner_hint``, a cluster may have only one runner label."""
    composed = parse_yaml(data, path=path)
    if composed.root is None:
        return make_load_result(None, composed.problems)
    text, problems = validate_against_model(MatrixText, composed.root.data, root=composed.root, path=path)
    findings = ProblemCollector(path, composed.root)
    clusters = None
    if text is not None:
        lint_clusters(text.clusters, single_runner_hint=single_runner_hint, at=Location(findings, ("clusters",)))
        clusters = tuple(map(build_cluster, text.clusters))
    return make_load_result(clusters, merge_with_yaml_problems(composed, (*problems, *findings.problems)))


def build_cluster(text: ClusterText) -> Cluster:
    """Convert one validated entry of ``clusters.yaml`` to the settings of that cluster's CI job."""
    return Cluster(
        id=text.id,
        environment=text.environment,
        runs_on=tuple(text.runs_on or ()),
        secrets=tuple(dict.fromkeys(text.secrets or ())),
        secret_files=tuple(dict.fromkeys(text.secret_files or ())),
    )


def lint_clusters(clusters: list[ClusterText], *, at: Location, single_runner_hint: str | None = None) -> None:
    """Report duplicate ids, and invalid environment paths, runner labels and secret names.

    ``at`` is the position of the list in the file.
    """
    files = {name for cluster in clusters for name in cluster.secret_files or ()}
    lines: dict[str, int] = {}
    for number, cluster in enumerate(clusters):
        location = at.child(number)
        if cluster.id in lines:
            location.child("id").report(
                "MC110", f"the cluster {cluster.id} is already defined on line {lines[cluster.id]}", hint="rename one"
            )
        lines.setdefault(cluster.id, location.line)
        if not is_repository_path(cluster.environment):
            message = f"{cluster.environment!r} is not a plain path inside the repository"
            location.child("environment").report("MC014", message, hint="use only letters, digits, `_`, `-`, `.` and `/`")
        _lint_runner(cluster.runs_on or [], single_runner_hint, at=location.child("runs_on"))
        _lint_secrets(cluster.secrets or [], files=files, at=location.child("secrets"))
        _lint_secrets(cluster.secret_files or [], files=set(), at=location.child("secret_files"))


def _lint_runner(labels: list[str], single_runner_hint: str | None, *, at: Location) -> None:
    """Report CI runner labels that are invalid, or more labels than the CI platform allows. ``at`` is their position."""
    if single_runner_hint and len(labels) > 1:
        at.report("MC014", f"{len(labels)} pools are listed", hint=single_runner_hint)
    for number, label in enumerate(labels):
        if not is_runner_label(label):
            message = f"{label!r} cannot be used in a pipeline"
            at.child(number).report("MC016", message, hint="use only letters, digits, `_`, `-` and `.`")


def _lint_secrets(names: list[str], *, files: set[str], at: Location) -> None:
    """Report secret names that the generated pipelines reserve, or that are also used for secret ``files``.

    ``at`` is the position of the list in the YAML file.
    """
    for number, name in enumerate(names):
        if _RESERVED_VARIABLES.fullmatch(name):
            at.child(number).report(
                "MC016", f"the variable {name} is reserved by the generated pipelines", hint="rename the secret"
            )
        elif name in files:
            at.child(number).report(
                "MC110", f"{name} is also listed in `secret_files`", hint="use the name in the same way in all clusters"
            )
