"""The keys of the project file, with its JSON Schema and its Markdown reference."""

from typing import Annotated, Any, Final

from pydantic import Field

from meshkit_chaos.scenario.json_schema import model_schema
from meshkit_chaos.scenario.project.clusters import MAX_CLUSTERS, ClusterText
from meshkit_chaos.scenario.project.settings import DEFAULT_REMOTE, MAX_JOBS, MAX_SHARDS, Jobs, ProjectSettings, parse_jobs
from meshkit_chaos.scenario.reference import render_schema_tables
from meshkit_chaos.scenario.yaml.bindings import as_list_field
from meshkit_chaos.scenario.yaml.field_types import (
    DurationOrZero,
    Line,
    PositiveDuration,
    Version,
    json_schema_type,
    optional_key,
    required_key,
    validate_with,
)
from meshkit_chaos.scenario.yaml.strict_model import StrictModel

JobsText = Annotated[
    Jobs,
    validate_with(parse_jobs),
    json_schema_type("number or auto", anyOf=[{"type": "integer", "minimum": 1, "maximum": MAX_JOBS}, {"const": "auto"}]),
]


class ReleaseJobText(StrictModel):
    """A CI job that publishes a release."""

    file: Line = required_key("The pipeline file that defines the job.", examples=[".github/workflows/release.yml"])
    job: Line = required_key("The job's id in that file, not its display name.", examples=["release"])


class ProjectText(StrictModel):
    """The settings that all commands and CI jobs of a project share. Paths are relative to this file."""

    version: Version = required_key("The version of the file format.", examples=[1])
    name: Line | None = optional_key(
        "The project's name in messages, on the dashboard and in a shared history.", ProjectSettings.name, examples=["MeshKit"]
    )
    scenarios: Annotated[list[Line], Field(min_length=1)] | None = optional_key(
        "The scenario files. CI runs them all. Commands that take one file use chaos-scenarios.yaml if it is listed, and "
        "otherwise the first.",
        as_list_field(ProjectSettings.scenarios),
    )
    tests: list[Line] | None = optional_key(
        "The test files. Without this key, chaos-scenarios.test.yaml is used.", as_list_field(ProjectSettings.tests)
    )
    environments: list[Line] | None = optional_key(
        "The environments in which CI runs every scenario file, as files or ids. Without this key, each scenario file runs in "
        "the environment that it names. Outside CI, the first one is used for a scenario file that names none.",
        as_list_field(ProjectSettings.environments),
    )
    clusters: Annotated[list[ClusterText], Field(max_length=MAX_CLUSTERS)] | None = optional_key(
        "The clusters on which CI runs the scenarios, each with its own runner and secrets. Use this key instead of "
        "`environments`."
    )
    inputs: list[Line] | None = optional_key(
        "Files, directories or globs that belong to the system but would be left out, such as Markdown files that it "
        "serves. With `match: digest`, list the files that the `binaries` read. A change to one of them makes a new build.",
        as_list_field(ProjectSettings.inputs),
        examples=[["conf"]],
    )
    test_inputs: list[Line] | None = optional_key(
        "Files, directories or globs that belong to the test, such as the modules that a probe's script imports. The gate "
        "requires the protected branch's version of them.",
        as_list_field(ProjectSettings.test_inputs),
        examples=[["chaos/lib"]],
    )
    stamps: list[Line] | None = optional_key(
        "Files, directories or globs that a job writes before it runs, such as a version file. A pass counts although they "
        "differ from the commit, and a commit that changes only them clears no failure.",
        as_list_field(ProjectSettings.stamps),
        examples=[["src/_version.py"]],
    )
    third_party: list[Line] | None = optional_key(
        "Images that a run does not build, and paths that git does not have, which do not come from this repository's source. "
        "Globs are allowed, and an image needs no tag.",
        as_list_field(ProjectSettings.third_party),
        examples=[["postgres", ".venv"]],
    )
    built_from_commit: list[Line] | None = optional_key(
        "Like `third_party`, for the images and paths that your pipeline builds from the checked-out commit before each run.",
        as_list_field(ProjectSettings.built_from_commit),
        examples=[["shop", "dist"]],
    )
    deployed: bool | None = optional_key(
        "Set this if your pipeline deploys or builds the commit itself before `ci run`. It is the default of --deployed.",
        ProjectSettings.deployed,
    )
    history: Line | None = optional_key(
        "Where results are stored: git:REMOTE#BRANCH, s3://bucket/prefix, postgresql://… or a directory. Without this key, CI "
        f"uses {DEFAULT_REMOTE}.",
        ProjectSettings.history,
    )
    artifacts: Line | None = optional_key(
        "Where a history in PostgreSQL stores the raw data of runs: s3://bucket/prefix or a directory.",
        ProjectSettings.artifacts,
    )
    keep_bundles: PositiveDuration | None = optional_key(
        "How long the shared history keeps the raw data and logs of runs. `ci report` drops older ones. Verdicts, measurements "
        "and gate decisions are kept for ever. Without this key, nothing is dropped.",
        ProjectSettings.keep_bundles,
        examples=["90d"],
    )
    policy: Line | None = optional_key("The gate policy. Without this key, chaos-gate.yaml is used.", ProjectSettings.policy)
    routes: Line | None = optional_key(
        "The notification routes. CI sends notifications only if this key is set.",
        ProjectSettings.routes,
        examples=["chaos-notify.yaml"],
    )
    branches: list[Line] | None = optional_key(
        "The protected branches, as names or globs. This is the default of the policy's `branches`.",
        as_list_field(ProjectSettings.branches),
        examples=[["main", "release/*"]],
    )
    schedule: Line | None = optional_key(
        "The cron schedule of the nightly run, in UTC. This is also the default of the policy's `nightly.cron`.",
        ProjectSettings.schedule,
    )
    tags: list[Line] | None = optional_key(
        "In CI, run only the scenarios with these tags, except in on-demand runs.", as_list_field(ProjectSettings.tags)
    )
    shards: Annotated[int, Field(ge=1, le=MAX_SHARDS)] | None = optional_key(
        "The number of parallel CI jobs that share the scenarios of each environment.", ProjectSettings.shards
    )
    jobs: JobsText | None = optional_key(
        "How many scenarios run side by side on one machine, or `auto` for as many as it has room for. It is the default of "
        "--jobs.",
        ProjectSettings.jobs,
        examples=["auto"],
    )
    spread: DurationOrZero | None = optional_key(
        "In CI, delay the first fault by up to this duration, unless the scenario has its own `spread` above zero.",
        ProjectSettings.spread,
    )
    control: bool | None = optional_key(
        "In nightly runs, also run each scenario without its faults, as a control.", ProjectSettings.control
    )
    simulated: Line | None = optional_key(
        "A simulated environment in which each pull request runs the default scenario file.", ProjectSettings.simulated
    )
    release_jobs: list[ReleaseJobText] | None = optional_key(
        "The CI jobs that publish a release. `pipelines check` verifies that a closed gate stops each of them. An empty list "
        "states that no job releases."
    )


_OPENING: Final = """<!-- Generated by meshkit_chaos.scenario.project.schema; a test keeps it current. -->
# Project file reference

This page lists every key of `chaos-project.yaml`. See [the project file](../automate/project-file.md) for an example, and for
how commands find the file.

## Keys
"""


def project_schema() -> dict[str, Any]:
    return model_schema(ProjectText, title="meshkit-chaos project")


def project_reference() -> str:
    """Render ``docs/reference/project.md``: every key, with its type, default and meaning."""
    return "\n".join((_OPENING, *render_schema_tables(project_schema(), set()))).rstrip("\n") + "\n"
