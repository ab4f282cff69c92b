"""Find what an environment needs in CI that neither the pipeline settings nor the runner provide.

Each unmet requirement is described in a sentence, together with the option that fixes it.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from meshkit_chaos.environments.command_allowlist import environment_commands, scenario_commands
from meshkit_chaos.environments.install_hints import package_of
from meshkit_chaos.environments.kinds.driver import load_driver
from meshkit_chaos.pipelines.settings import PipelineSettings
from meshkit_chaos.pipelines.setup.secrets import files_of
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.load import load_scenarios

_OURS: Final = re.compile(r"(?<![\w/])meshkit[-_.]chaos(?:\[(?P<extras>[^\]]*)\]|(?!\w))", re.IGNORECASE)
_EVERYWHERE: Final = re.compile(r"sh|bash|env|python3?")
_NAMESPACES: Final = "sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0 && sudo chmod 666 /dev/net/tun"


def needs(found: EnvironmentDescription, name: str, settings: PipelineSettings, folder: Path) -> Iterator[str]:
    """Yield a sentence for each thing that an environment lacks to run in CI, prefixed with its file ``name``."""
    for need in (*_of_settings(found, settings, folder), *_of_the_machine(found, settings)):
        yield f"{name}: {need}"
    if found.lease:
        yield f"{name}: its lease {found.lease} works only if MESHKIT_CHAOS_HISTORY points to the same database on every runner"


def _of_settings(found: EnvironmentDescription, settings: PipelineSettings, folder: Path) -> Iterator[str]:
    """Yield a sentence for each pipeline option or secret file that would keep the environment from running in CI."""
    if not settings.allow_commands and (count := _commands(found, folder / settings.file)):
        yield f"its nightly runs need {count}, which are rejected unless you add --allow-commands"
    built = any(binary.build for binary in found.binaries.values())
    if built and not settings.native:
        yield "it has binaries that must be built first; add --native"
    if settings.native and not found.binaries:
        yield "it has no binaries, so its nightly runs would be rejected; generate its pipelines without --native"
    if missing := files_of(found):
        yield (
            f"a secret is read from the file {missing[0]}, which CI jobs do not have; use a variable (`env:`), which "
            "becomes a CI secret"
        )


def _of_the_machine(found: EnvironmentDescription, settings: PipelineSettings) -> Iterator[str]:
    """Yield a sentence for each package, program or permission that the environment needs and the CI runner lacks."""
    programs = _programs(found)
    wanted = [("lab", "etcd comes")] if "etcd" in programs else []  # the extra does not provide /usr/bin/etcd
    wanted += [("network", "its isolated network comes")] if found.network is not None else []
    for extra, comes in wanted:
        if _lacks(settings, extra):
            yield f"{comes} with the extra `{extra}`, which is missing from --install; install meshkit-chaos[{extra}] there"
    if settings.runs_on:
        return
    yield from load_driver(found).describe_ci_requirements(found)
    if found.network is not None and not any("userns" in line for line in settings.install):
        yield f"hosted runners do not allow creating a network unless --install also runs '{_NAMESPACES}'"
    if found.clock and not any("faketime" in line for line in settings.install):
        yield "clock faults do not work on hosted runners unless --install also runs 'sudo apt-get install --yes faketime'"
    names = sorted({Path(one).name for one in programs - {"etcd"}})
    if own := [_with_package(one) for one in names if not _is_installed(one, settings)]:
        yield (
            f"its members run {', '.join(own)}; install that with --install too, or use --runs-on to choose a runner that "
            "has it"
        )


def _commands(found: EnvironmentDescription, file: Path) -> str:
    """Return a phrase that counts the commands that require ``--allow-commands``, or "" if there are none."""
    uses = environment_commands(found)
    if file.is_file():
        scenarios = load_scenarios(file.read_bytes(), path=str(file), environment=found).value
        if scenarios is not None:
            uses = (*environment_commands(found, used_by=scenarios.scenarios), *scenario_commands(scenarios.scenarios))
    return f"{len(uses)} command{'s' if len(uses) > 1 else ''} from your YAML files" if uses else ""


def _programs(found: EnvironmentDescription) -> set[str]:
    """Return the programs that members and clients run and that must be installed on the machine.

    These are named without a directory or belong to a known package. Shells and Python are excluded.
    """
    commands = tuple(one.command for one in found.all_programs)
    first = [command[0] for command in commands if command]
    named = {found.vars.get(word.removeprefix("${var.").removesuffix("}"), word) for word in first}
    of_machine = {name for name in named if package_of(name) or not re.search(r"[/$]", name)}
    return {name for name in of_machine if not _EVERYWHERE.fullmatch(name)}


def _is_installed(program: str, settings: PipelineSettings) -> bool:
    """Return whether the install commands mention the program or its Debian package."""
    return any(word in line for line in settings.install for word in (program, package_of(program) or program))


def _with_package(program: str) -> str:
    """Return the program's name, followed by its Debian package if that has another name."""
    package = package_of(program)
    return f"{program} (Debian's {package})" if package not in {"", program} else program


def _lacks(settings: PipelineSettings, extra: str) -> bool:
    """Return whether the install commands install ``meshkit-chaos`` without this extra. Returns False if unclear."""
    ours = [found["extras"] or "" for line in settings.install for found in _OURS.finditer(line)]
    others = any(name in line for line in settings.install for name in {"lab": ["etcd"], "network": ["pyroute2"]}[extra])
    return bool(ours) and not others and not any(extra in extras for extras in ours)
