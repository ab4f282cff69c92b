"""What a Compose project shows about one service: its program, settings, ports and health check."""

from __future__ import annotations

import contextlib
import posixpath
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from meshkit_chaos.environments.kinds.compose.compose_model import parse_duration, replica_count
from meshkit_chaos.environments.kinds.compose.containers import to_member_name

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
