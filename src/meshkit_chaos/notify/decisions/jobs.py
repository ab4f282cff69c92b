"""The jobs that a project runs every night, the job of a result, and the jobs that have no result."""

import posixpath
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.history.views.clusters import cluster_of
from meshkit_chaos.scenario.project.settings import is_file_name


class Job(NamedTuple):
    """One scenario file in one cluster or environment. A field is empty if it is unknown or does not apply."""

    cluster: str
    environment: str
    file: str

    @property
    def place(self) -> tuple[str, str]:
        """The cluster and the environment."""
        return self.cluster, self.environment


@dataclass(frozen=True, kw_only=True)
class ProjectJobs:
    """The lists in a project file. ``files`` maps each scenario file that runs nightly to the environment that it names."""

    files: Mapping[str, str] = field(default_factory=dict)
    scenarios: Mapping[str, frozenset[str]] = field(default_factory=dict)
    """By file, the ids of the scenarios that run nightly."""
    environments: tuple[str, ...] = ()
    clusters: tuple[str, ...] = ()
    cluster_files: Mapping[str, str] = field(default_factory=dict)
    directory: str = ""
    """The project file's directory, from the repository's root."""

    def job_of(self, result: PastScenario) -> Job:
        """Return a result's job, with paths spelled as in the project file."""
        context = result.context.seen_from(self.directory)
        file = _match_path(context.file, self.files)
        if cluster_of(result) and not self.environments and not self.is_misplaced_pass(result):
            return Job(cluster_of(result), "", file)
        environment = context.environment or (self.environments and context.default_environment) or self.files.get(file, "")
        if context.redeployed and environment not in self.environments:
            environment = context.redeployed.environment
        return Job("", environment and _match_path(environment, self.environments), file)

    def is_misplaced_pass(self, result: PastScenario) -> bool:
        """Return whether a pass has a cluster's label, but is known to have used another file than that cluster's."""
        context, wanted = result.context.seen_from(self.directory), self.cluster_files.get(cluster_of(result))
        if result.verdict != "pass" or not wanted or _match_path(context.file, self.files) not in self.files:
            return False
        used = (context.redeployed or context).environment or context.default_environment
        return is_file_name(used) and _match_path(used, self.cluster_files.values()) != wanted

    def scope_of(self, environment: str) -> tuple[str, ...]:
        """Return an environment followed by the other listed ones, or nothing unless it is one of several."""
        others = tuple(one for one in self.environments if one != environment)
        return (environment, *others) if others and environment in self.environments else ()

    def is_in_scope(self, environment: str, scope: Sequence[str]) -> bool:
        """Return whether an environment's results belong in a thread that recorded this value of ``scope_of``.

        If the thread's environment is no longer listed, a newly listed one takes its place, because the file may be renamed.
        """
        if not scope or environment == scope[0]:
            return True
        if (
            scope[0] in self.environments
            or environment in scope
            or (self.environments and environment not in self.environments)
        ):
            return False
        name, own, *others = map(posixpath.basename, (environment, *scope))
        return name == own or name not in others  # all files may have moved to another directory


NO_JOBS: Final = ProjectJobs()


def _match_path(recorded: str, listed: Collection[str]) -> str:
    """Return the listed path that a recorded one stands for. It may be absolute, or typed in a subdirectory."""
    path = posixpath.normpath(recorded)
    if path in listed:
        return path
    if posixpath.isabs(path):
        return max((one for one in listed if path.endswith(f"/{one}")), key=len, default=path)
    matches = [one for one in listed if f"/{one}".endswith(f"/{path.rpartition('../')[2]}")]
    return matches[0] if len(matches) == 1 else path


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
