"""``clusters.yaml``: the clusters that pipelines fan out to, each with its environment, its runner and its secrets.

Takes the bytes of the document; gives the clusters, or every problem with its line. It holds names of secrets, never their
values. Pure.
"""

from __future__ import annotations

import re
from typing import Annotated, Final

from meshkit_chaos.pipelines.platforms.table import PLATFORMS
from meshkit_chaos.pipelines.settings import Cluster, is_path, is_runner
from meshkit_chaos.scenario.admission import Loaded, admitted, loaded, without_echoes
from meshkit_chaos.scenario.findings import At, Findings
from meshkit_chaos.scenario.grammar_marks import Field
from meshkit_chaos.scenario.grammar_model import Strict
from meshkit_chaos.scenario.grammar_values import Identifier, Line, VariableName, Version, key, needed
from meshkit_chaos.scenario.yaml_positions import compose

MOST_CLUSTERS: Final = 250
"""GitHub allows 256 jobs in a matrix, and Azure 256 in a stage, of which the night needs a few for itself."""
_RESERVED: Final = re.compile(r"GITHUB_.*|CLUSTER|ENVIRONMENT|NIGHT|PATH|REPEATS|SCENARIOS|SEED|SHARD|TRIGGER", re.IGNORECASE)


class ClusterText(Strict):
    """One cluster."""

    id: Identifier = needed("The name of the cluster. Its results get the subject label `cluster=ID`.", examples=["eu-1"])
    environment: Line = needed(
        "The cluster's environment file, relative to the root of the repository.", examples=["kubernetes.yaml"]
    )
    runs_on: list[Line] | None = key(
        "The runner labels on GitHub, or the pool on Azure. The default is the value of `--runs-on`."
    )
    secrets: list[VariableName] | None = key(
        "Secret variables that the job needs, in addition to those named in the environment file."
    )
    secret_files: list[VariableName] | None = key(
        "Variables whose value is the path of a secret file.", examples=[["KUBECONFIG"]]
    )


class MatrixText(Strict):
    """The clusters of a night."""

    version: Version = needed("The version of the file format.", examples=[1])
    clusters: Annotated[list[ClusterText], Field(min_length=1, max_length=MOST_CLUSTERS)] = needed(
        "The clusters. Each gets its own job."
    )


def load_matrix(data: bytes, *, path: str, platform: str | None = None) -> Loaded[tuple[Cluster, ...]]:
    """Read and lint the clusters. ``platform``: where they are to run, if that is known."""
    composed = compose(data, path=path)
    if composed.root is None:
        return loaded(None, composed.problems)
    text, problems = admitted(MatrixText, composed.root.data, root=composed.root, path=path)
    findings = Findings(path, composed.root)
    clusters = None
    if text is not None:
        _lint(text.clusters, platform, at=At(findings, ("clusters",)))
        clusters = tuple(map(_cluster, text.clusters))
    return loaded(clusters, without_echoes(composed, (*problems, *findings.problems)))


def _cluster(text: ClusterText) -> Cluster:
    return Cluster(
        id=text.id,
        environment=text.environment,
        runs_on=tuple(text.runs_on or ()),
        secrets=tuple(dict.fromkeys(text.secrets or ())),
        secret_files=tuple(dict.fromkeys(text.secret_files or ())),
    )


def _lint(clusters: list[ClusterText], platform: str | None, *, at: At) -> None:
    files = {name for one in clusters for name in one.secret_files or ()}
    lines: dict[str, int] = {}
    for number, one in enumerate(clusters):
        here = at.below(number)
        if one.id in lines:
            here.below("id").say("MC110", f"the cluster {one.id} is already defined on line {lines[one.id]}", hint="rename one")
        lines.setdefault(one.id, here.line)
        if not is_path(one.environment):
            message = f"{one.environment!r} is not a plain path inside the repository"
            here.below("environment").say("MC014", message, hint="use only letters, digits, `_`, `-`, `.` and `/`")
        _lint_runner(one.runs_on or [], platform, at=here.below("runs_on"))
        _lint_secrets(one.secrets or [], files=files, at=here.below("secrets"))
        _lint_secrets(one.secret_files or [], files=set(), at=here.below("secret_files"))


def _lint_runner(labels: list[str], platform: str | None, *, at: At) -> None:
    if platform and len(labels) > 1 and (hint := PLATFORMS[platform].single_runner_hint):
        at.say("MC014", f"{len(labels)} pools are listed", hint=hint)
    for number, label in enumerate(labels):
        if not is_runner(label):
            message = f"{label!r} cannot be used in a pipeline"
            at.below(number).say("MC016", message, hint="use only letters, digits, `_`, `-` and `.`")


def _lint_secrets(names: list[str], *, files: set[str], at: At) -> None:
    for number, name in enumerate(names):
        if _RESERVED.fullmatch(name):
            at.below(number).say(
                "MC016", f"the variable {name} is reserved by the generated pipelines", hint="rename the secret"
            )
        elif name in files:
            at.below(number).say(
                "MC110", f"{name} is also listed in `secret_files`", hint="use the name in the same way in all clusters"
            )
