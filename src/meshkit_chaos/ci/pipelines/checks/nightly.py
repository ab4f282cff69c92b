"""Read from pipeline files when the nightly run starts, and which environments, clusters and shards it covers."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from cronsim import CronSim, CronSimError

from meshkit_chaos.base.errors import ChaosError
from meshkit_chaos.ci.pipelines.checks.jobs import (
    RUN_COMMANDS,
    ToolCall,
    calls_of,
    file_name,
    nested_entries,
)
from meshkit_chaos.ci.pipelines.platforms.model import (
    PipelineDefinition,
    list_items,
    node_at,
    scalar_text,
)
from meshkit_chaos.ci.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.gate.policy.nightly import load_time_zone


@dataclass(frozen=True, slots=True)
class Schedule:
    """A cron expression and its time zone."""

    cron: str
    timezone: str = "UTC"

    def next_start(self, moment: datetime) -> datetime | None:
        """Return the first start at or after a time, in UTC, or None if the schedule is invalid or never starts."""
        try:
            found = next(CronSim(self.cron, (moment - timedelta(seconds=1)).astimezone(load_time_zone(self.timezone))), None)
        except CronSimError, ValueError, ChaosError:
            return None
        return found.astimezone(UTC) if found else None

    def __str__(self) -> str:
        return f'"{self.cron}" ({self.timezone})'


@dataclass(frozen=True, slots=True)
class NightlyPipelines:
    """The files that start nightly runs, and their ``run`` and ``ci run`` calls, including those in files that they call."""

    files: tuple[PipelineDefinition, ...]
    calls: tuple[ToolCall, ...]

    @property
    def follows_project(self) -> bool:
        """Whether the project file determines what all nightly jobs run."""
        return bool(self.calls) and all(call.is_command("ci run") for call in self.calls)

    @property
    def schedules(self) -> list[Schedule]:
        return [schedule for file in self.files for schedule in read_schedules(file)]

    def values(self, name: str) -> set[str]:
        """Return the literal values that the jobs get for ``environment``, ``cluster`` or ``shard``."""
        found = {
            value for call in self.calls for value in call.option_values("--env" if name == "environment" else f"--{name}")
        }
        found |= self.labels().get(name, set())
        for job in (job for file in self.files for job in file.jobs):
            deployment = job.node.child("environment")  # the CI platform's environment is not ours
            entries = nested_entries(job.node)
            found |= {
                scalar_text(node)
                for key, node in entries
                if key.lower().removeprefix("chaos_") == name and node is not deployment
            }
        return {value for value in found if value and "$" not in value}

    def labels(self) -> dict[str, set[str]]:
        """Return the values of each ``--subject`` label. Keys and values may contain variables."""
        found: dict[str, set[str]] = {}
        for call in self.calls:
            pairs = call.option_values("--subject")
            if call.is_command("ci run"):
                pairs = ["commit=$COMMIT", "branch=$BRANCH", f"trigger={(call.option_values('--trigger') or ['nightly'])[-1]}"]
            for pair in pairs:
                key, _, value = pair.partition("=")
                found.setdefault("branch" if "REF_TYPE" in key else key, set()).add(value)
        return found


def read_schedules(definition: PipelineDefinition) -> list[Schedule]:
    """Return the schedules that a pipeline file declares."""
    items = list_items(node_at(definition.root, "on", "schedule") or definition.root.child("schedules"))
    return [
        Schedule(" ".join(scalar_text(one.child("cron")).split()), scalar_text(one.child("timezone")) or "UTC") for one in items
    ]


def find_nightly_pipelines(definitions: Sequence[PipelineDefinition]) -> NightlyPipelines:
    """Return the scheduled pipelines that run scenarios, or else those that an external scheduler can start."""
    running = [(one, calls) for one in definitions if (calls := _run_calls(one, definitions))]
    nightly = [(one, calls) for one, calls in running if read_schedules(one)] or [
        (one, calls) for one, calls in running if "nightly" in file_name(one.path) or PLATFORMS[one.platform].single_pipeline
    ]
    return NightlyPipelines(tuple(one for one, _ in nightly), tuple(call for _, calls in nightly for call in calls))


def _run_calls(definition: PipelineDefinition, definitions: Sequence[PipelineDefinition]) -> list[ToolCall]:
    """Return the calls that run scenarios in a file, and in the workflows and templates that it calls."""
    called = {file_name(scalar_text(node)) for key, node in nested_entries(definition.root) if key in ("uses", "template")}
    others = [one for one in definitions if one is not definition and one.platform == definition.platform]
    calls = [call for job in definition.jobs for _, call in calls_of(job, *RUN_COMMANDS)]
    return calls + [call for one in others if file_name(one.path) in called for call in _run_calls(one, others)]
