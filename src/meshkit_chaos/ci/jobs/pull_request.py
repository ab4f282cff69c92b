"""The jobs that check a pull request. They run its code, so they need no secret."""

from functools import partial
from itertools import product
from pathlib import Path
from typing import Final

from meshkit_chaos.authoring.lint import lint_files, summarize_lint
from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import Problem, UsageError
from meshkit_chaos.base.logs import logger
from meshkit_chaos.bisect.compare import CompareOptions, run_comparison
from meshkit_chaos.bisect.compare_report import format_comparison_text
from meshkit_chaos.ci.jobs.bisect import commit_options
from meshkit_chaos.ci.jobs.context import JobContext
from meshkit_chaos.ci.jobs.run import RunJobOptions, Target, run_file, select_by_file
from meshkit_chaos.ci.jobs.steps import Steps, show_summary
from meshkit_chaos.ci.jobs.workspace import build_and_keep, job_locking, set_aside_earlier_results
from meshkit_chaos.ci.pipelines.check_files import NOTHING_CHECKED, check_pipeline_files
from meshkit_chaos.ci.pipelines.checks.repository import Regenerate, check_required_scenarios
from meshkit_chaos.ci.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.ci.pipelines.setup.existing_files import has_options_header
from meshkit_chaos.gate.overrides.model import Overrides
from meshkit_chaos.gate.reading import read_overrides_at, read_policy
from meshkit_chaos.run.request import RunRequest, Selection, Shard, TargetOptions, Timing, choose_seed
from meshkit_chaos.run.scenario_tests.files import load_test_file, run_test_file
from meshkit_chaos.run.scenario_tests.output import format_test_results
from meshkit_chaos.scenario.input_files import (
    build_document_error,
    load_scenarios_alone,
    load_scenarios_and_environment,
    read_document,
)
from meshkit_chaos.scenario.project.lookup import current_project
from meshkit_chaos.scenario.project.settings import PROJECT_FILE, ProjectSettings, is_file_name, require_shared_storage
from meshkit_chaos.scenario.selection import selection_filter
from meshkit_chaos.scenario.yaml.problem_formatting import github_annotations, render_problems
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.failure_causes import possible_causes

_COMPARE: Final = Path("chaos-compare")
_COMPARE_BUDGET: Final = Duration.parse("60m")


def check_pull_request(steps: Steps, job: JobContext, *, native: bool, regenerate: Regenerate) -> None:
    """Find what would break the nightly run or the gate after the merge."""
    show = partial(_show_problems, steps, job)

    def lint() -> int:
        problems, sources = lint_files((), environment=None, exposition=None, live=None, target=False)
        show(problems, sources)
        return summarize_lint(problems, sources)

    if steps.run(["lint"], lint):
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
        # The files may be for something else.
        steps.run(["pipelines", "check"], partial(check_pipeline_files, (), regenerate, show=show), tolerate=NOTHING_CHECKED)
    if any(map(Path.exists, project.test_files)):
        steps.run(["test", "--strict"], partial(_run_scenario_tests, steps, project))
    if project.simulated and not steps.stopped:
        set_aside_earlier_results(steps, job, allow_commands=False)
        target = TargetOptions(file=project.scenario_file, environment=project.simulated, locking=job_locking())
        request = RunRequest(target=target, selection=Selection(tags=project.tags), timing=Timing(seed=1))
        run_file(steps, job, Target(environment=project.simulated), request)
    if native:
        for environment in project.all_environments or dict.fromkeys(map(Target().environment_of, project.scenarios)):
            if not steps.stopped:
                build_and_keep(steps, environment)


def _show_problems(steps: Steps, job: JobContext, problems: list[Problem], sources: dict[str, bytes]) -> None:
    if job.platform in PLATFORMS and PLATFORMS[job.platform].problem_format == "github":
        steps.console.send_to_agent(github_annotations(problems))
    else:
        steps.show(render_problems(problems, sources))


def _run_scenario_tests(steps: Steps, project: ProjectSettings) -> int:
    files = [load_test_file(path) for path in project.test_files]
    reports = [run_test_file(file, strict=True) for file in files]
    steps.show("\n".join(map(format_test_results, reports)))
    return 0 if all(report.ok for report in reports) else 1


def _warn_about_unknown_objectives(project: ProjectSettings, overrides: Overrides) -> None:
    """Warn about unexpired overrides that may be misspelt. They are no error, because they can be for an older commit."""
    scenarios = (scenario for name in project.scenarios for scenario in load_scenarios_alone(Path(name)).scenarios)
    known = {
        (scenario.id, name)
        for scenario in scenarios
        for name in (*(objective.id for objective in scenario.objectives), *possible_causes(scenario))
    }
    for entry in overrides.entries:
        if entry.expires > SystemClock().wall_ns() and (entry.scenario, entry.objective) not in known:
            logger.warning(
                f"warning: the override {entry.id} is for {entry.objective} of {entry.scenario}, which no scenario file defines"
            )


def compare_with_base(steps: Steps, job: JobContext, *, base: str, environment: str | None, allow_commands: bool) -> None:
    """Run the scenarios that a pull request affects on its build and on that of ``base``, and show the comparison."""
    project = current_project()
    summary = _COMPARE / "compare.md"
    summary.unlink(missing_ok=True)

    def compare() -> int:
        options = commit_options(project.scenario_file, environment, out=_COMPARE, allow_commands=allow_commands)
        repository = options.repository()
        comparison = CompareOptions(
            base=repository.commit(base),
            head=repository.commit("HEAD"),
            runs=None,
            time_budget=_COMPARE_BUDGET,
            seed=choose_seed(None, None),
            moment=None,
            spread=project.spread,
        )
        result = run_comparison(options, comparison, files_from="HEAD", selection=(), tags=project.tags, changed=True)
        steps.show(f"\n{format_comparison_text(result)}")
        return result.exit_code

    steps.run(["compare", base, "HEAD"], compare)
    if summary.exists():
        show_summary(steps, job, summary)
