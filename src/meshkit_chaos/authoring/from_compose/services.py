"""Read the user's Compose files with Compose itself, and describe each service's program, settings and ports."""

import asyncio
import contextlib
import json
import os
import posixpath
import re
import subprocess
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path
from typing import Any, Final

from meshkit_chaos.base.errors import EnvironmentProblem, UsageError
from meshkit_chaos.environments.kinds.compose.engine.client import find_compose
from meshkit_chaos.environments.kinds.compose.engine.containers import to_member_name
from meshkit_chaos.environments.kinds.compose.project.model import parse_duration, replica_count
from meshkit_chaos.environments.kinds.compose.survey.project import require_host_ports

_CONFIG_SUFFIXES: Final = (".conf", ".cfg", ".yml", ".yaml", ".properties", ".sh")
_MAX_CONFIG_CHARACTERS: Final = 256 * 1024
_MAX_PORT: Final = 65535
_VARIABLE: Final = re.compile(r"\$\{?(\w+)\}?")


@dataclass(frozen=True, slots=True, kw_only=True)
class Service:
    """One Compose service. ``settings`` is the text of its command, variables and configuration files, with any passwords."""

    name: str
    image: str
    replicas: int
    ports: tuple[int, ...]
    depends_on: tuple[str, ...]
    host_names: tuple[str, ...]
    is_awaited: bool
    """Whether another service waits for this one to complete."""
    restarts: bool
    is_sidecar: bool
    health_delay_s: int
    """How long Docker may take to report a healthy container, if its first check fails."""
    command: str = field(repr=False)
    health_check: str = field(repr=False)
    settings: str = field(repr=False)
    server: str = ""
    """The well-known server that was recognised before the service was renamed."""

    @property
    def member_names(self) -> list[str]:
        """The names that the service's containers have in an environment."""
        return [self.name] if self.replicas == 1 else [f"{self.name}-{index + 1}" for index in range(self.replicas)]

    @property
    def image_name(self) -> str:
        """The image without its registry, owner and tag."""
        return re.split("[:@]", posixpath.basename(self.image))[0]

    def setting(self, names: str) -> str:
        """Return the first value of an option, variable or configuration key that matches the pattern ``names``, or ""."""
        value = r"""(?:"([^"\n]*)"|'([^'\n]*)'|(?!--)([^\s"']+))"""
        found = re.search(rf"""(?<![\w.$-])-{{0,2}}(?:{names})(?:[ \t]*[=:][ \t]*|[ \t]+){value}""", self.settings)
        return "".join(found.groups("")) if found else ""

    def port_setting(self, names: str) -> int:
        """Return the port in a setting that is a number, an address or a URL, or 0 if there is none."""
        found = re.search(r"(?:^|:)(\d{1,5})(?![\w.\]])", self.setting(names))
        return int(found[1]) if found and int(found[1]) <= _MAX_PORT else 0

    def uses(self, other: Service) -> bool:
        """Return whether this service depends on another one, or has its address in a setting."""
        hosts = "|".join(map(re.escape, other.host_names))
        return other.name in self.depends_on or bool(re.search(rf"(?<![\w-])(?:{hosts}):\d", self.settings))

    def port_of(self, other: Service) -> int:
        """Return the port in this service's address of another one, or 0. A bare NAME:NUMBER may be a user and a password."""
        hosts = "|".join(map(re.escape, other.host_names))
        found = re.search(rf"(?:://|\bserver\s+|_pass\s+|_ADDR(?:ESS)?=)(?:{hosts}):(\d{{1,5}})(?!\w|\S*@)", self.settings)
        return int(found[1]) if found and int(found[1]) <= _MAX_PORT else 0


def read_service(name: str, model: dict[str, Any]) -> Service:
    """Describe a service of the project that ``compose config`` printed, and read the configuration files that it mounts."""
    service = model["services"][name]
    env = {key: str(text).replace("$$", "$") for key, text in (service.get("environment") or {}).items() if text}

    def expand(text: str) -> str:
        return _VARIABLE.sub(lambda found: env.get(found[1], found[0]), text.replace("$$", "$"))

    command = expand(" ".join(word or '""' for key in ("entrypoint", "command") for word in service.get(key) or ()))
    health = service.get("healthcheck") or {}
    start_period, interval = parse_duration(health.get("start_period", "")), parse_duration(health.get("interval", "30s"))
    ports = [str(port["target"]) for port in service.get("ports", ()) if port.get("protocol", "tcp") == "tcp"]
    ports += (str(port).removesuffix("/tcp") for port in service.get("expose", ()))
    conditions = (other.get("depends_on", {}).get(name, {}).get("condition") for other in model["services"].values())
    files = (expand(re.sub(r"(?m)^[ \t]*#.*", "", text)) for text in _read_configuration(service, model, command))
    return Service(
        name=to_member_name(name),
        image=service.get("image") or service.get("build", {}).get("context", ""),
        replicas=replica_count(service),
        ports=tuple(dict.fromkeys(int(port) for port in ports if port.isdecimal())),
        depends_on=tuple(map(to_member_name, service.get("depends_on", ()))),
        host_names=(name, *(service[key] for key in ("hostname", "container_name") if key in service)),
        is_awaited="service_completed_successfully" in conditions,
        is_sidecar=service.get("network_mode", "").startswith(("service:", "container:")),
        restarts=service.get("restart") in ("always", "unless-stopped"),
        health_delay_s=int(start_period.seconds + 2 * interval.seconds) if health else 0,
        command=command,
        health_check="" if health.get("disable") else expand(" ".join(health.get("test", ())[1:])),
        settings="\n".join((command, *(f"{key}={text}" for key, text in env.items()), *files)),
    )


def _read_configuration(service: dict[str, Any], model: dict[str, Any], command: str) -> Iterator[str]:
    """Yield the text of the configuration files and scripts that a service mounts, or that are in its build context."""
    named = [word for word in re.findall(r"[\w./-]+", command) if word.endswith(_CONFIG_SUFFIXES)]
    mounts = {one["target"]: Path(one["source"]) for one in service.get("volumes", ()) if one.get("type") == "bind"}
    paths = [
        source / word[len(target) + 1 :] for target, source in mounts.items() for word in named if word.startswith(f"{target}/")
    ]
    paths += (source for target, source in mounts.items() if target.endswith(_CONFIG_SUFFIXES))
    for used in service.get("configs", ()):
        config = model.get("configs", {}).get(used["source"], {})
        paths += [Path(config["file"])] if "file" in config else []
        yield config.get("content", "")
    if context := service.get("build", {}).get("context"):
        paths += [Path(context, posixpath.basename(word)) for word in named] or sorted(Path(context).glob("*.conf"))
    for path in paths:  # the list grows with included files
        with contextlib.suppress(OSError):
            if path.is_file():
                with path.open(encoding="utf-8", errors="replace") as file:
                    yield (text := file.read(_MAX_CONFIG_CHARACTERS))
                for name in re.findall(r"""(?m)^\s*include\s+["']?([\w./-]+)""", text):
                    mounted = (
                        source for target, source in mounts.items() if posixpath.basename(target) == posixpath.basename(name)
                    )
                    included = next(
                        mounted, path.parent / (posixpath.basename(name) if name.startswith("/") else name)
                    ).resolve()
                    paths += [] if included in paths else [included]


_DEFAULT_NAME: Final = re.compile(r"(docker-)?compose\.ya?ml")
_UNSET_VARIABLE: Final = re.compile(r"The \W*(\w+)\W* variable is not set")
_TIMEOUT_S: Final = 60


@dataclass(frozen=True, slots=True, kw_only=True)
class UserProject:
    """A Compose project with its enabled services and profiles, and notes for the user on how it was read."""

    name: str
    files: tuple[Path, ...]
    profiles: tuple[str, ...]
    services: tuple[Service, ...]
    notes: tuple[str, ...]
    uses_working_directory: bool


def read_project(given: Sequence[Path]) -> UserProject:
    """Read Compose files. Raises UsageError if they are invalid, and EnvironmentProblem if Compose cannot be run."""
    for file in given:
        if not file.is_file():
            raise UsageError(f"--from {file}: there is no such file", hint="pass the path of your Compose file")
    overrides = _find_override(given)
    files = (*given, *overrides)
    program = asyncio.run(find_compose(os.environ))
    output, unset = _run_config(program, files, "--format=json")
    model = json.loads(output)
    services = model.get("services") or {}
    used = {profile for service in services.values() for profile in service.get("profiles", ())}
    enabled = used & {name.strip() for name in os.environ.get("COMPOSE_PROFILES", "").split(",")} or used
    disabled = ", ".join(sorted(set(_run_config(program, files, "--profiles")[0].split()) - used))
    enable = f"to include the services of a profile ({disabled}), set COMPOSE_PROFILES when you run `init`"
    if not services:
        raise UsageError(f"{files[0]} has no enabled services", hint=enable if disabled else "pass another Compose file")
    notes = [f"{file} is included, as it is by `docker compose up`" for file in overrides]
    notes += [enable] if disabled else []
    notes += [f"these variables are not set, so they are empty: {unset}"] if unset else []
    notes += (f"{problem.message}: {problem.hint}" for problem in islice(require_host_ports(model, ()), 1))
    texts = (file.read_bytes() for file in (*files, files[0].with_name(".env")) if file.is_file())
    if uses_working_directory := any(re.search(rb"\$\{?PWD\b", text) for text in texts):
        notes.append("PWD is fixed to the current directory, so that runs work from anywhere")
    return UserProject(
        uses_working_directory=uses_working_directory,
        name=model.get("name", ""),
        files=files,
        profiles=tuple(sorted(enabled)),
        services=tuple(read_service(name, model) for name in sorted(services)),
        notes=tuple(notes),
    )


def _find_override(given: Sequence[Path]) -> list[Path]:
    """Return the override file that Compose would add to a single file with a default name."""
    if len(given) > 1 or not _DEFAULT_NAME.fullmatch(given[0].name):
        return []
    names = (f"{stem}.override.{suffix}" for stem in ("compose", "docker-compose") for suffix in ("yml", "yaml"))
    return list(filter(Path.is_file, map(given[0].with_name, names)))[:1]


def _run_config(program: Sequence[str], files: Sequence[Path], option: str) -> tuple[str, str]:
    """Return the output of ``compose config``, and the names of the unset variables that it warned about."""
    argv = (*program, "--ansi=never", *(f"--file={file}" for file in files), "config", option)
    try:
        done = subprocess.run(
            argv, input="", capture_output=True, encoding="utf-8", errors="replace", check=False, timeout=_TIMEOUT_S
        )
    except subprocess.TimeoutExpired:
        hint = "run `docker compose config` to see what it is waiting for"
        raise EnvironmentProblem(f"Compose did not read {files[0]} within {_TIMEOUT_S} s", hint=hint) from None
    unset = ", ".join(sorted(set(_UNSET_VARIABLE.findall(done.stderr))))
    if done.returncode:
        cause = " ".join(line.strip() for line in done.stderr.splitlines() if "level=warning" not in line).strip()
        hint = f"set {unset} in your shell or in .env" if unset else "fix the error, and check with `docker compose config`"
        raise UsageError(f"Compose cannot read {', '.join(map(str, files))}: {cause}", hint=hint)
    return done.stdout, unset
