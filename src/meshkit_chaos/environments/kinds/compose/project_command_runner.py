"""Runs the user's Compose program on the user's Compose files, under a project name that is unique to one run.

The project is passed to Compose on stdin, because it contains the values of variables, which must not be written to disk.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

from meshkit_chaos.environments.external_tool_runner import capture_output
from meshkit_chaos.environments.kinds.compose.docker_installation_discovery import build_docker_env, find_compose
from meshkit_chaos.environments.kinds.compose.engine_client import DockerEngine
from meshkit_chaos.environments.kinds.compose.initial_state_builder import project_name_for_marker, saved_engine_variables
from meshkit_chaos.environments.kinds.compose.project_isolation import (
    ComposeModel,
    ServiceOverrides,
    isolate_project,
    map_members_to_services,
    run_service_name,
    with_named_images,
)
from meshkit_chaos.environments.process_lookup_by_marker import MARKER_VARIABLE
from meshkit_chaos.environments.secret_resolution_and_redaction import Secrets
from meshkit_chaos.environments.state_directory import EnvironmentState
from meshkit_chaos.environments.template_substitution import render
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.scenario.environment_kinds.compose.kind import compose_settings_of

IMAGE_TIMEOUT_S: Final = 1800


class ComposeProject:
    """A runner of Docker Compose commands for one project, whose files are read once.

    Every method raises EnvironmentProblem.
    """

    def __init__(self, state: EnvironmentState) -> None:
        self._settings = compose_settings_of(state.description)
        self._folder = Path(state.description.path).parent
        self._secrets = Secrets.from_description(state.description)
        self._engine, self._marker, self._values = saved_engine_variables(state), state.marker, state.members[0].values
        self._program: tuple[str, ...] = ()
        self._model: ComposeModel = {}

    async def load_model(self) -> ComposeModel:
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

    async def fetch_images(self, engine: DockerEngine, report: Callable[[str], None]) -> None:
        """Build the images of services with a ``build`` section, and pull the images that the Docker Engine lacks."""
        model = with_named_images(await self.load_model())
        built = {service["image"] for service in model["services"].values() if "build" in service}
        if built:
            report(f"building {', '.join(sorted(built))}")
            await self._run_with_model(model, "build", within_s=IMAGE_TIMEOUT_S)
        for name, service in model["services"].items():
            image, policy = service.get("image"), service.get("pull_policy")
            if image is None or image in built or policy == "never":
                continue
            if policy == "always" or await engine.get(f"/images/{image}/json") is None:
                report(f"pulling {image}")
                await self._run_with_model(model, "pull", "--quiet", name, within_s=IMAGE_TIMEOUT_S)

    async def up(self, members: Mapping[str, ServiceOverrides], *, only: str = "") -> None:
        """Run ``compose up`` for all services in ``depends_on`` order, or ``only`` for one member.

        ``members`` holds the changes to make to each member's service definition.
        """
        model = await self.load_model()
        selection = ("--no-deps", run_service_name(only, map_members_to_services(model, members)[only])) if only else ()
        run_model = isolate_project(model, project_name_for_marker(self._marker), members)
        await self._run_with_model(
            run_model, "up", "--detach", "--no-recreate", *selection, within_s=self._settings.within.seconds
        )

    async def _run_with_model(self, model: ComposeModel, *command: str, within_s: float) -> None:
        """Run a Compose command with the project model on stdin."""
        options = ("--file=-", f"--project-directory={(self._folder / self._settings.files[0]).parent}")
        await self._run(options, command, stdin=json.dumps(model, ensure_ascii=False).encode(), within_s=within_s)

    async def _run(
        self, options: tuple[str, ...], command: tuple[str, ...], *, stdin: bytes = b"", within_s: float = 30
    ) -> bytes:
        """Run a Docker Compose command and return its output.

        The process is tagged with the test environment's unique id (its marker), so that it can be killed if it outlives its
        runner.
        """
        variables = {name: self._secrets.reveal(render(text, self._values)) for name, text in self._settings.variables.items()}
        env = build_docker_env(self._engine) | variables | self._engine | {MARKER_VARIABLE: self._marker}
        self._program = self._program or await find_compose(env)
        argv = (*self._program, "--ansi=never", f"--project-name={project_name_for_marker(self._marker)}", *options, *command)
        try:
            return await capture_output(argv, what=f"`compose {command[0]}`", env=env, stdin=stdin, within_s=within_s)
        except EnvironmentProblem as error:
            raise EnvironmentProblem(self._secrets.redactor.text(error.message), hint=error.hint) from None
