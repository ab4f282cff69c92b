"""The jobs and shards of a nightly run that have no result, which keep its summary from reporting success."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from meshkit_chaos.history.data_model import PastScenario
from meshkit_chaos.history.result_grouping_by_cluster import cluster_of
from meshkit_chaos.notify.project_jobs import Job, ProjectJobs
from meshkit_chaos.text_formatting import format_list


def find_missing_jobs(project: ProjectJobs, results: Sequence[PastScenario], earlier: Sequence[PastScenario]) -> set[Job]:
    """Return the jobs without a result. ``earlier``: the previous night's results, used if the project has no lists."""
    if results and all(one.subject.get("trigger") in ("on-demand", "pull-request") for one in results):
        return set()  # these runs select their own scenarios
    reported = set(map(project.job_of, results))
    places = [(one, "") for one in project.clusters] or [("", one) for one in project.environments]
    if places:
        files = project.files or {job.file for job in reported}
        return {Job(*place, file) for place in places for file in files} - _find_complete_jobs(project, results)
    missing = {job for job in _find_lost_jobs(project, results, earlier) if not project.files or job.file in project.files}
    return missing | {Job("", "", file) for file in project.files.keys() - {job.file for job in reported | missing}}


def _find_complete_jobs(project: ProjectJobs, results: Sequence[PastScenario]) -> set[Job]:
    """Return the jobs that reported, except those that ran only part of what another job ran from the same file and commit."""
    ran: dict[tuple[Job, str], set[str]] = {}
    for result in results:
        ran.setdefault((project.job_of(result), result.subject.get("commit", "")), set()).add(result.scenario)
    expected: dict[tuple[str, str], set[str]] = {}
    for (job, commit), names in ran.items():
        expected.setdefault((job.file, commit), set()).update(names)
    sharded = {project.job_of(one) for one in results if one.context.shard}  # a missing shard is named separately
    return sharded | {job for (job, commit), names in ran.items() if names == expected[job.file, commit]}


def _find_lost_jobs(project: ProjectJobs, results: Sequence[PastScenario], earlier: Sequence[PastScenario]) -> Iterator[Job]:
    """Yield the previous night's jobs that have not reported, unless a new job runs their scenarios, as after a rename."""
    reported, before = set(map(project.job_of, results)), set(map(project.job_of, earlier))
    moved = {name for one in results if project.job_of(one) not in before for name in (one.scenario, one.was)}
    replaced = {project.job_of(one) for one in earlier if one.scenario in moved}
    yield from before - reported - replaced
    names, tested = {one.scenario for one in results}, {(one.scenario, cluster_of(one)) for one in results}
    for one in earlier:
        if (
            one.verdict != "pass"
            and cluster_of(one)
            and one.scenario in names
            and (one.scenario, cluster_of(one)) not in tested
        ):
            yield project.job_of(one)


def describe_missing(project: ProjectJobs, results: Sequence[PastScenario], missing: set[Job]) -> str:
    """Name the missing shards and jobs, such as "shard 2/3 or environment big.yaml", or return an empty string."""
    reported = set(map(project.job_of, results))
    places, files = {job.place for job in reported}, {job.file for job in reported}
    names = {"shard": list(_find_missing_shards(project, results)), "cluster": [], "environment": [], "scenario file": []}
    for job in sorted(missing):
        place = job.cluster or job.environment
        if job.file not in files:
            names["scenario file"].append(job.file)
        elif place and (job.place not in places or job in reported):
            names["cluster" if job.cluster else "environment"].append(place)
        else:
            names["scenario file"].append(f"{job.file} in {place or 'its own environment'}")
    if not any(names.values()):
        names["scenario"] = _find_missing_scenarios(project, results)
    return " or ".join(f"{noun} {format_list(dict.fromkeys(found))}" for noun, found in names.items() if found)


def _find_missing_scenarios(project: ProjectJobs, results: Sequence[PastScenario]) -> list[str]:
    """Return the project's nightly scenarios that a nightly run left out of a file."""
    files = {project.job_of(one).file for one in results if one.subject.get("trigger") == "nightly"}
    ran = {name for one in results for name in (one.scenario, one.was)}
    return sorted({name for file in files for name in project.scenarios.get(file, ())} - ran)


def _find_missing_shards(project: ProjectJobs, results: Sequence[PastScenario]) -> Iterator[str]:
    """Yield the shards, such as ``2/3``, that have no result although other shards of their job do.

    A run without shards makes up for them, if it has the other shards' scenarios and more.
    """
    jobs: dict[Job, list[PastScenario]] = {}
    for result in results:
        job = project.job_of(result)
        jobs.setdefault(Job(cluster_of(result), job.environment or result.context.environment, job.file), []).append(result)
    several_files = len({job.file for job in jobs}) > 1
    several_environments = len({*project.environments, *(job.environment for job in jobs)}) > 1
    for job, every in jobs.items():
        newest = max(every, key=lambda one: (bool(one.context.shard), one.at))  # shards that ran earlier code do not count
        own = [one for one in every if one.at > newest.at or one.context.tree == newest.context.tree]
        sharded, whole = ({one.scenario for one in own if bool(one.context.shard) == flag} for flag in (True, False))
        shards = {one.context.shard for one in own} if not sharded < whole else set()
        counts = sorted({int(count) for shard in shards if (count := shard.partition("/")[2]).isdecimal()})
        place = job.cluster or (job.environment if several_environments else "")
        suffix = (f" of {job.file}" if several_files else "") + (f" in {place}" if place else "")
        expected = (f"{number + 1}/{count}" for count in counts for number in range(count))
        yield from (shard + suffix for shard in expected if shard not in shards)
