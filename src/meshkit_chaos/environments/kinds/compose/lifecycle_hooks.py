"""Runs a service's ``pre_stop`` and ``post_start`` hooks, as ``compose stop`` and ``compose start`` do.

The Engine does not know these hooks, so they are read from the Compose files. A running project's labels name its files.
"""

from __future__ import annotations

import contextlib
import re
from pathlib import Path
from typing import Final, Literal

from meshkit_chaos.environments.kinds.compose.compose_model import ComposeModel
from meshkit_chaos.environments.kinds.compose.containers import (
    HOOKS_LABEL,
    SERVICE_LABEL,
    Container,
    ProjectContainers,
)
from meshkit_chaos.environments.kinds.compose.project_command_runner import ComposeProject
from meshkit_chaos.environments.kinds.compose.undo_records import UndoRecords
from meshkit_chaos.errors import EnvironmentProblem

_LABEL_PREFIX: Final = "com.docker.compose.project."


class LifecycleHooks:
    """The hooks of a project's services. Every method raises EnvironmentProblem."""

    def __init__(self, containers: ProjectContainers, project: ComposeProject, folder: Path) -> None:
        self._containers, self._project = containers, project
        self._starts = UndoRecords(folder / "post-start", str)
        self._services: dict[str, ComposeModel] = {}

    async def before_stop(self, name: str, container: Container) -> None:
        if container.up and not container.paused:
            await self._run(name, container, "pre_stop")

    async def before_start(self, name: str, container: Container) -> None:
        """Record that hooks will be due, so that a rollback runs them if this process dies after the start."""
        with contextlib.suppress(EnvironmentProblem):  # nothing may prevent the start
            if (await self.service_of(container)).get("post_start"):
                self._starts.write(name, container.identity)

    async def after_start(self, name: str) -> None:
        if (earlier := self._starts.all().get(name)) is not None:
            if (container := await self._containers.require(name)).identity != earlier:
                await self._run(name, container, "post_start")
            self._starts.delete(name)

    async def service_of(self, container: Container) -> ComposeModel:
        """Return a container's service, or an empty one if its files are not on this machine or have no hooks."""
        files, name = container.labels.get(f"{_LABEL_PREFIX}config_files", ""), container.labels[SERVICE_LABEL]
        if files not in self._services:
            own = HOOKS_LABEL in container.labels
            if own and container.labels[HOOKS_LABEL] == "":
                return {}
            model = (await self._project.load_models())[0] if own else await self._read_project(container, files.split(","))
            self._services[files] = model.get("services", {})
        return dict(self._services[files].get(container.labels.get(HOOKS_LABEL, name), {}))

    async def _read_project(self, container: Container, files: list[str]) -> ComposeModel:
        try:
            text = "".join(Path(file).read_text("utf-8", "replace") for file in files)  # noqa: ASYNC240  # small files
        except OSError:
            return {}
        has_hooks = re.search(r"\b(pre_stop|post_start)\W?:", text)
        if not has_hooks and not re.search(r"\b(extends|include)\W?:", text):
            return {}
        options = (
            f"--project-name={self._containers.project}",
            f"--project-directory={container.labels.get(f'{_LABEL_PREFIX}working_dir', '')}",
            "--profile=*",
            *(f"--file={file}" for file in files),
            *(f"--env-file={file}" for file in container.labels.get(f"{_LABEL_PREFIX}environment_file", "").split(",") if file),
        )
        try:
            return await self._project.read_config(options)
        except EnvironmentProblem as error:
            if not has_hooks:
                return {}
            message = f"the hooks in {', '.join(files)} cannot be read: {error.message}"
            raise EnvironmentProblem(message, hint="export the variables with which the project was started") from error

    async def _run(self, name: str, container: Container, kind: Literal["pre_stop", "post_start"]) -> None:
        for hook in (await self.service_of(container)).get(kind) or ():
            variables = (f"{key}={text}" for key, text in (hook.get("environment") or {}).items() if text is not None)
            command = {
                "Cmd": [word.replace("$$", "$") for word in hook["command"]],
                "Env": [variable.replace("$$", "$") for variable in variables],
                "User": hook.get("user", ""),
                "Privileged": hook.get("privileged", False),
                "WorkingDir": hook.get("working_dir", ""),
            }
            if code := await self._containers.engine.execute(container.id, command, bytearray()):
                raise EnvironmentProblem(
                    f"a {kind} hook of {name} exited with code {code}", hint="run it with `docker exec` to see why"
                )
