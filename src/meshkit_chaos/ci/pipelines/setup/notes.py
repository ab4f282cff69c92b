"""Find and describe whatever would keep the generated pipelines from running.

Each unmet requirement is described in a sentence, together with the option that fixes it.
"""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from msgspec import structs

from meshkit_chaos.base.git import git_output
from meshkit_chaos.ci.pipelines.checks.policy import find_policy_mismatches, read_project_policy, unrequired_clusters
from meshkit_chaos.ci.pipelines.generator import render_pipeline_files
from meshkit_chaos.ci.pipelines.platforms.parser import read_definition
from meshkit_chaos.ci.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.ci.pipelines.settings import PipelineSettings
from meshkit_chaos.ci.pipelines.setup.repository import find_secret_files, load_environment_secrets, nightly_environments
from meshkit_chaos.environments.commands.allowlist import environment_commands, scenario_commands
from meshkit_chaos.environments.commands.tools import package_of
from meshkit_chaos.environments.kinds.driver import load_driver
from meshkit_chaos.environments.needs import SUDO_PRIVILEGES, describe_privileges
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.input_files import load_environment_if_valid, parse_scenarios
from meshkit_chaos.scenario.project.settings import ProjectSettings

_OWN_PACKAGE: Final = re.compile(r"(?<![\w/])meshkit[-_.]chaos(?:\[(?P<extras>[^\]]*)\]|(?!\w))", re.IGNORECASE)
_STANDARD_PROGRAMS: Final = re.compile(r"sh|bash|env|python3?")


def describe_unmet_needs(
    environment: EnvironmentDescription, name: str, settings: PipelineSettings, platform: str
) -> Iterator[str]:
    """Yield a sentence for each thing that an environment lacks to run in CI, prefixed with its file ``name``."""
    for need in (*_unmet_by_settings(environment, settings), *_unmet_by_runner(environment, settings, platform)):
        yield f"{name}: {need}"
    if environment.lease:
        yield (
            f"{name}: its lease {environment.lease} works only if MESHKIT_CHAOS_HISTORY points to the same database on "
            "every runner"
        )


def _unmet_by_settings(environment: EnvironmentDescription, settings: PipelineSettings) -> Iterator[str]:
    """Yield a sentence for each pipeline option or secret file that would keep the environment from running in CI."""
    if not settings.allow_commands and (count := describe_command_count(environment, settings.project)):
        yield f"its nightly runs need {count}, which are rejected unless you add --allow-commands"
    built = any(binary.build for binary in environment.binaries.values())
    if built and not settings.native:
        yield "it has binaries that must be built first; add --native"
    if settings.native and not environment.binaries:
        yield "it has no binaries, so --native builds nothing for it"
    if missing := find_secret_files(environment):
        yield (
            f"a secret is read from the file {missing[0]}, which CI jobs do not have; use a variable (`env:`), which "
            "becomes a CI secret"
        )


def _unmet_by_runner(environment: EnvironmentDescription, settings: PipelineSettings, platform: str) -> Iterator[str]:
    """Yield a sentence for each package, program or permission that the environment needs and the CI runner lacks."""
    programs = _required_programs(environment)
    wanted = [("lab", "etcd comes")] if "etcd" in programs else []  # the extra does not provide /usr/bin/etcd
    wanted += [("network", "its isolated network comes")] if environment.network is not None else []
    for extra, prefix in wanted:
        if _lacks_extra(settings, extra):
            yield f"{prefix} with the extra `{extra}`, which is missing from --install; install meshkit-chaos[{extra}] there"
    if settings.runs_on:
        return
    yield from load_driver(environment).describe_ci_requirements(environment)
    if environment.clock and not any("faketime" in line for line in settings.install):
        install = PLATFORMS[platform].install_package
        yield f"clock faults do not work on hosted runners unless chaos-prepare runs '{install} faketime'"
    names = sorted({Path(program).name for program in programs - {"etcd"}})
    if missing := [_format_with_package(program) for program in names if not _is_installed(program, settings)]:
        yield (
            f"its members run {', '.join(missing)}; install that in chaos-prepare, or use --runs-on to choose a runner that "
            "has it"
        )


def describe_command_count(environment: EnvironmentDescription, project: ProjectSettings) -> str:
    """Return a phrase such as "2 commands from your YAML files", or "" if there are none.

    It counts the external commands in the environment and the scenarios that need ``--allow-commands``.
    """
    paths = filter(Path.is_file, (project.folder / name for name in project.scenarios))
    files = (parse_scenarios(path.read_bytes(), path=str(path), environment=environment).value for path in paths)
    uses = environment_commands(environment)
    if scenarios := [one for file in files if file is not None for one in file.scenarios]:
        uses = (*environment_commands(environment, used_by=scenarios), *scenario_commands(scenarios))
    return f"{len(uses)} command{'s' if len(uses) > 1 else ''} from your YAML files" if uses else ""


def _required_programs(environment: EnvironmentDescription) -> set[str]:
    """Return the programs that members and clients run and that must be installed on the machine.

    These are named without a directory or belong to a known package. Shells and Python are excluded.
    """
    commands = tuple(member.command for member in environment.all_programs)
    first = [command[0] for command in commands if command]
    named = {environment.vars.get(word.removeprefix("${var.").removesuffix("}"), word) for word in first}
    installed = {name for name in named if package_of(name) or not re.search(r"[/$]", name)}
    return {name for name in installed if not _STANDARD_PROGRAMS.fullmatch(name)}


def _is_installed(program: str, settings: PipelineSettings) -> bool:
    """Return whether the install commands mention the program or its Debian package."""
    return any(word in line for line in settings.install for word in (program, package_of(program) or program))


def _format_with_package(program: str) -> str:
    """Return the program's name, followed by its Debian package if that has another name."""
    package = package_of(program)
    return f"{program} (Debian's {package})" if package not in {"", program} else program


def _lacks_extra(settings: PipelineSettings, extra: str) -> bool:
    """Return whether the pipeline's install commands install ``meshkit-chaos`` without this optional pip extra.

    The result is False if that is unclear.
    """
    installs = [found["extras"] or "" for line in settings.install for found in _OWN_PACKAGE.finditer(line)]
    installed_separately = any(
        name in line for line in settings.install for name in {"lab": ["etcd"], "network": ["pyroute2"]}[extra]
    )
    return bool(installs) and not installed_separately and not any(extra in extras for extras in installs)


# Notes that ``pipelines init`` prints about anything that would keep the generated pipelines from running.
#
# Missing or invalid YAML files are only mentioned, because `lint` reports the details.

_MAX_CLUSTERS_IN_GIT: Final = 20
"""The size up to which docs/automate/operating.md recommends a history in git."""


def list_setup_notes(platform: str, settings: PipelineSettings) -> Iterator[str]:
    """Yield a sentence for each thing that the user must still set up for the pipelines, the most general first."""
    project, folder = settings.project, settings.project.folder
    if not settings.install:
        yield "no command to install meshkit-chaos was given, so every job will fail; use --install"
    branches = git_output(folder, "for-each-ref", "--format=%(refname)", "refs/heads", "refs/remotes").split()
    if branches and not any(name.endswith(f"/{settings.branch}") for name in branches):
        yield f"this repository has no branch {settings.branch}; name your protected branch with --branch"
    yield from PLATFORMS[platform].repository_notes(folder)
    for file in dict.fromkeys((*project.listed_files, project.policy_file)):
        if not file.exists():
            yield f"{file.relative_to(folder)} does not exist yet; jobs that need it will fail until you add it"
    own_steps = (folder / name for name in PLATFORMS[platform].user_templates.values())
    own_lines = (line for file in own_steps if file.is_file() for line in file.read_text(errors="replace").splitlines())
    prepared = structs.replace(settings, install=(*settings.install, *(line.partition("#")[0] for line in own_lines)))
    for name in nightly_environments(project):
        path = folder / name
        # May be an environment id.
        environment = load_environment_if_valid(path)
        if environment is not None:
            yield from describe_unmet_needs(environment, name, _with_cluster_runners(prepared, name), platform)
        elif path.is_file():
            yield (
                f"{name} has errors, so no nightly run can use it; fix them (`meshkit-chaos lint {name}`), and generate the "
                "pipelines again"
            )
    if settings.history_in_git and len(project.clusters) > _MAX_CLUSTERS_IN_GIT:
        yield (
            f"a history in git grows quickly with more than {_MAX_CLUSTERS_IN_GIT} clusters; use PostgreSQL and S3 (`history` "
            "and `artifacts` in the project file), or at least set `keep_bundles` there"
        )
    if settings.privileges and settings.has_own_runners:
        yield (
            f"your own runners must provide {describe_privileges(settings.privileges)}; check that with `meshkit-chaos plan`, "
            "as the runner's user"
            + (". For a cgroup or root, the jobs use passwordless sudo" if SUDO_PRIVILEGES & settings.privileges else "")
        )
    yield from _secret_notes(platform, settings)
    yield from PLATFORMS[platform].setup_notes(settings)
    yield from _policy_notes(platform, settings)
    if project.routes:
        yield f"{PLATFORMS[platform].schedule_warning}; also run `ci watch` from another scheduler"
    elif project.routes_file.exists():
        yield f"the pipelines send no notifications; to use {project.routes_file.name}, add --routes {project.routes_file.name}"


def _with_cluster_runners(settings: PipelineSettings, environment: str) -> PipelineSettings:
    """Return the pipeline settings with ``runs_on`` set, if every cluster of an environment has its own CI runner.

    The software that hosted runners lack is then irrelevant, and is not reported.
    """
    runners = [cluster.runs_on for cluster in settings.project.clusters if cluster.environment == environment]
    return structs.replace(settings, runs_on=runners[0]) if runners and all(runners) else settings


def _secret_notes(platform: str, settings: PipelineSettings) -> Iterator[str]:
    """Yield instructions on which secrets to create, and where."""
    for cluster in settings.project.clusters:
        yield from PLATFORMS[platform].cluster_secret_notes(cluster)
    for readers, names in (
        ("the scenario runs read", () if settings.project.clusters else settings.run_secrets),
        ("the notification jobs read", settings.secrets),
        ("the history needs", settings.history_secrets),
        ("the installation reads", settings.install_secrets),
        ("the login reads", [name for name in settings.login_secrets if name != PLATFORMS[platform].job_token]),
    ):
        if names:
            yield f"{readers} {', '.join(names)}: create secrets with these names in {PLATFORMS[platform].secrets_place}"
    if settings.logs_in:
        yield f"put your login commands in {', '.join(PLATFORMS[platform].login_templates.values())}"
    for name in filter(None, (settings.compare, settings.project.simulated)):
        if needed := load_environment_secrets((settings.project.folder / name,), platform):
            yield f"{name} reads {', '.join(needed)}, but pull request jobs get no secrets; use a copy with test values there"
    if settings.uses_s3:
        yield "set the CI variable AWS_REGION; for another S3 server, also AWS_ENDPOINT, and without TLS, AWS_ALLOW_HTTP=true"


def _policy_notes(platform: str, settings: PipelineSettings) -> Iterator[str]:
    """Yield a sentence for each way in which the gate policy does not fit the pipelines."""
    project = settings.project
    policy = read_project_policy(project)
    if policy is None:
        yield from (f"{message}: {hint}" for message, hint in unrequired_clusters([one.id for one in project.clusters], ()))
        return
    texts = render_pipeline_files(platform, settings)
    definitions = [read_definition(text.encode(), path=path) for path, text in texts.items() if path.endswith(".yml")]
    yield from (f"{problem.message}: {problem.hint}" for problem in find_policy_mismatches(definitions, project, policy))
    if policy.match == "digest":
        yield "the policy has `match: digest`, so your release pipeline must pass the input `digest` to the gate"
