"""The jobs that check a pull request. They run its code, so they need no secret."""

from __future__ import annotations

from itertools import product
from pathlib import Path

from meshkit_chaos.campaign.scenario_selection import selection_filter
from meshkit_chaos.campaign.shards import Shard
from meshkit_chaos.ci.job_context import JobContext
from meshkit_chaos.ci.job_page import show_summary
from meshkit_chaos.ci.results_directory import finish_results, set_aside_earlier_results, start_results
from meshkit_chaos.ci.run_job import RunJobOptions, Target, select_by_file
from meshkit_chaos.ci.steps import Steps, options
from meshkit_chaos.ci.tested_binaries import build_and_keep
from meshkit_chaos.clock import SystemClock
from meshkit_chaos.errors import UsageError
from meshkit_chaos.gate.override_data_model import Overrides
from meshkit_chaos.gate.policy_and_override_reading import read_overrides_at, read_policy
from meshkit_chaos.input_files import build_document_error, load_scenarios_alone, load_scenarios_and_environment, read_document
from meshkit_chaos.logs import logger
from meshkit_chaos.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.pipelines.repository_checks import check_required_scenarios
from meshkit_chaos.pipelines.setup.existing_files import has_options_header
from meshkit_chaos.project.lookup import current_project
from meshkit_chaos.project.settings import PROJECT_FILE, ProjectSettings, is_file_name, require_shared_storage


def check_pull_request(steps: Steps, job: JobContext, *, native: bool) -> None:
    """Find what would break the nightly run or the gate after the merge."""
    form = options(format=PLATFORMS[job.platform].problem_format if job.platform in PLATFORMS else "")
    if steps.run("lint", *form):
        return
    project = current_project()
    if not project.found and any(has_options_header(Path(), platform) for platform in PLATFORMS.values()):
        raise UsageError(
            f"{PROJECT_FILE} is missing, but the generated pipelines take their settings from it", hint="restore it"
        )
    read_policy(project.policy_file, None)  # as the gate does, because `lint` guesses each file's type and skips unlisted files
    if problems := check_required_scenarios(project):
        raise build_document_error(problems, {str(project.policy_file): read_document(project.policy_file)})
    _warn_about_unknown_objectives(project, read_overrides_at(None, None))
    select_by_file(project, RunJobOptions(shard=Shard(project.shards, project.shards)))  # fails if a nightly job would be empty
    require_shared_storage(
        project.history, project.artifacts, source_branches=(job.trusted_branch or "main", *project.branches)
    )
    for file, environment in product(project.scenarios, filter(is_file_name, project.all_environments)):
        load_scenarios_and_environment(Path(file), Path(environment), selection_filter((), project.tags))
    if any(next(Path().glob(pattern), None) for platform in PLATFORMS.values() for pattern in platform.file_patterns):
        steps.run("pipelines", "check", *form, tolerate=2)  # 2: those files are for something else
    if any(map(Path.exists, project.test_files)):
        steps.run("test", "--strict")
    if project.simulated and not steps.stopped:
        set_aside_earlier_results(steps, job, allow_commands=False)
        out = start_results(job, "simulated")
        steps.run("run", *options(env=project.simulated, tag=project.tags, seed=1, out=out))
        finish_results(steps, job, out, allow_commands=False)
    if native:
        for environment in project.all_environments or dict.fromkeys(map(Target().environment_of, project.scenarios)):
            if not steps.stopped:
                build_and_keep(steps, environment)


def _warn_about_unknown_objectives(project: ProjectSettings, overrides: Overrides) -> None:
    """Warn about unexpired overrides that may be misspelt. They are no error, because they can be for an older commit."""
    scenarios = (one for name in project.scenarios for one in load_scenarios_alone(Path(name)).scenarios)
    known = {(one.id, objective.id) for one in scenarios for objective in one.objectives}
    for entry in overrides.entries:
        if entry.expires > SystemClock().wall_ns() and (entry.scenario, entry.objective) not in known:
            logger.warning(
                f"warning: the override {entry.id} is for {entry.objective} of {entry.scenario}, which no scenario file defines"
            )


def compare_with_base(steps: Steps, job: JobContext, *, base: str, environment: str | None, allow_commands: bool) -> None:
    """Run the scenarios that a pull request affects on its build and on that of ``base``, and show the comparison."""
    project = current_project()
    summary = Path("chaos-compare/compare.md")
    summary.unlink(missing_ok=True)
    limits = options(changed=True, for_="60m", tag=project.tags, spread=project.spread)
    steps.run("compare", base, "HEAD", *limits, *options(env=environment, allow_commands=allow_commands))
    if summary.exists():
        show_summary(steps, job, summary)
