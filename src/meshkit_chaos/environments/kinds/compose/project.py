"""Runs the user's Compose program on the user's Compose files, under a project name that is unique to one run.

The project is passed to Compose on stdin, because it contains the values of variables, which must not be written to disk.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

from meshkit_chaos.environments.kinds.compose.engine import DockerEngine
from meshkit_chaos.environments.kinds.compose.programs import find_compose, variables_for
from meshkit_chaos.environments.kinds.compose.project_model import (
    Model,
    ServiceChanges,
    isolated,
    own_service,
    services_of,
    with_named_images,
)
from meshkit_chaos.environments.kinds.compose.resolving import engine_of, project_name
from meshkit_chaos.environments.processes import MARKER_VARIABLE
from meshkit_chaos.environments.secrets import Secrets
from meshkit_chaos.environments.state import EnvironmentState
from meshkit_chaos.environments.templates import render
from meshkit_chaos.environments.tool_output import output_of
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.scenario.kinds.compose.kind import settings_of

IMAGE_WITHIN_S: Final = 1800


class ComposeProject:
    """Runs Compose commands for one project, whose files are read once. Every method raises EnvironmentProblem."""

    def __init__(self, state: EnvironmentState) -> None:
        self._settings = settings_of(state.description)
        self._folder = Path(state.description.path).parent
        self._secrets = Secrets.of(state.description)
        self._engine, self._marker, self._values = engine_of(state), state.marker, state.members[0].values
        self._program: tuple[str, ...] = ()
        self._model: Model = {}

    async def model(self) -> Model:
        """Return the user's Compose files merged by Compose, with ``extends``, ``include``, profiles and variables resolved."""
        if not self._model:
            settings = self._settings
            options = (
                *(f"--file={self._folder / file}" for file in settings.files),
                *(f"--env-file={self._folder / file}" for file in settings.env_files),
                *(f"--profile={profile}" for profile in settings.profiles),
            )
            self._model = json.loads(await self._run(options, ("config", "--format=json")))
        return self._model

    async def fetch_images(self, engine: DockerEngine, say: Callable[[str], None]) -> None:
        """Build the images of services with a ``build`` section, and pull the images that the Engine lacks."""
        model = with_named_images(await self.model())
        built = {service["image"] for service in model["services"].values() if "build" in service}
        if built:
            say(f"building {', '.join(sorted(built))}")
            await self._run_on(model, "build", within_s=IMAGE_WITHIN_S)
        for name, service in model["services"].items():
            image, policy = service.get("image"), service.get("pull_policy")
            if image is None or image in built or policy == "never":
                continue
            if policy == "always" or await engine.get(f"/images/{image}/json") is None:
                say(f"pulling {image}")
                await self._run_on(model, "pull", "--quiet", name, within_s=IMAGE_WITHIN_S)

    async def up(self, members: Mapping[str, ServiceChanges], *, only: str = "") -> None:
        """Start all services in ``depends_on`` order, or ``only`` one member."""
        model = await self.model()
        which = ("--no-deps", own_service(only, services_of(model, members)[only])) if only else ()
        own = isolated(model, project_name(self._marker), members)
        await self._run_on(own, "up", "--detach", "--no-recreate", *which, within_s=self._settings.within.seconds)

    async def _run_on(self, model: Model, *command: str, within_s: float) -> None:
        """Run a Compose command with the project model on stdin."""
        options = ("--file=-", f"--project-directory={(self._folder / self._settings.files[0]).parent}")
        await self._run(options, command, given=json.dumps(model, ensure_ascii=False).encode(), within_s=within_s)

    async def _run(
        self, options: tuple[str, ...], command: tuple[str, ...], *, given: bytes = b"", within_s: float = 30
    ) -> bytes:
        """Run a Compose command and return its output.

        The process carries the environment's marker, so that it can be killed if it outlives its runner.
        """
        own = {name: self._secrets.reveal(render(text, self._values)) for name, text in self._settings.variables.items()}
        env = variables_for(self._engine) | own | self._engine | {MARKER_VARIABLE: self._marker}
        self._program = self._program or await find_compose(env)
        argv = (*self._program, "--ansi=never", f"--project-name={project_name(self._marker)}", *options, *command)
        try:
            return await output_of(argv, what=f"`compose {command[0]}`", env=env, given=given, within_s=within_s)
        except EnvironmentProblem as error:
            raise EnvironmentProblem(self._secrets.redactor.text(error.message), hint=error.hint) from None
