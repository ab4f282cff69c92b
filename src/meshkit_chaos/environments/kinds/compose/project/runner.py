"""Runs the user's Compose program on the user's Compose files, under a project name that is unique to one run.

The project is passed to Compose on stdin, because it contains declared secrets, which must not be written to disk.
"""

import contextlib
import copy
import json
import os
import re
import tempfile
from collections.abc import Callable, Collection, Iterator
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.commands.processes import MARKER_VARIABLE
from meshkit_chaos.environments.commands.tools import capture_output
from meshkit_chaos.environments.kinds.compose.engine.client import DockerEngine, build_docker_env, find_compose
from meshkit_chaos.environments.kinds.compose.project.images import with_named_images
from meshkit_chaos.environments.kinds.compose.project.model import ComposeModel, find_service_env_files, learn_project
from meshkit_chaos.environments.kinds.compose.state import project_name_for_marker, saved_engine_variables
from meshkit_chaos.environments.kinds.compose.survey.socket_users import find_socket_users
from meshkit_chaos.environments.secrets.env_files import learn_env_file
from meshkit_chaos.environments.secrets.resolution import Secrets
from meshkit_chaos.environments.state import EnvironmentState
from meshkit_chaos.environments.templates import render
from meshkit_chaos.scenario.environment_kinds.compose.kind import compose_settings_of

IMAGE_TIMEOUT_S: Final = 1800
_OTHER_FILES: Final = re.compile(rb"\b(extends|include)\W?:")
_BUILD_PROJECT: Final = "meshkit-chaos"
"""Compose labels an image with its project's name, so a run's own name would give every run a new image."""
_UP_HINT: Final = (
    "if a service waits for another one's health check, shorten that check's `interval` or increase `compose.within`"
)


class ComposeProject:
    """A runner of Docker Compose commands for one project, whose files are read once.

    Every method raises EnvironmentProblem. With ``dry_run``, no secret is read, and the environment file's variables are only
    interpolated. As variables of the process, they could make Compose run other programs.
    """

    def __init__(self, state: EnvironmentState, *, dry_run: bool = False) -> None:
        self._settings = compose_settings_of(state.description)
        self._folder = Path(state.description.path).parent
        self._directory = (self._folder / next(iter(self._settings.files), "")).parent
        self._secrets, self._dry_run = Secrets.from_description(state.description), dry_run
        self.redactor = self._secrets.redactor
        self._engine, self._marker, self._values = saved_engine_variables(state), state.marker, state.members[0].values
        self._name = project_name_for_marker(state.marker)
        self._program: tuple[str, ...] = ()
        self._models: tuple[ComposeModel, ComposeModel] | None = None

    async def load_models(self) -> tuple[ComposeModel, ComposeModel]:
        """Return the project for the run, and the project as ``compose up`` reads it.

        They differ only where ``${COMPOSE_PROJECT_NAME}`` selects containers: in labels, and in services that use the Docker
        API. Those get the run's name, so that they do not select the team's stack.
        """
        if self._models is None:
            original = await self.read_files()
            model = copy.deepcopy(original)
            with contextlib.suppress(EnvironmentProblem):  # the name may be part of an env file's path
                renamed = (await self._read_files_as(self._name))["services"]
                api_users = find_socket_users(original, self._engine.get("DOCKER_HOST", ""))
                for name, service in model["services"].items():
                    keys = {"labels", "environment", "command", "entrypoint"} if name in api_users else {"labels"}
                    service.update({key: value for key, value in renamed.get(name, {}).items() if key in keys})
            self._models = (model, original)
        return self._models

    async def read_files(self) -> ComposeModel:
        """Return the user's Compose files merged by Compose, with ``extends``, ``include``, profiles and variables resolved."""
        env_files = [self._folder / file for file in self._settings.env_files] or [self._directory / ".env"]
        env_files += (found for file in self._settings.files for found in find_service_env_files(self._folder / file))
        for file in dict.fromkeys(env_files):  # a service may get their values under any name
            learn_env_file(self.redactor, file)
        try:
            return await self._read_files_as(None)
        except EnvironmentProblem as error:
            if "project name" not in error.message:
                raise
            return await self._read_files_as(self._name)  # the directory's name is not a valid project name

    async def _read_files_as(self, project: str | None) -> ComposeModel:
        options = (
            *((f"--project-name={project}",) if project else ()),
            *(f"--file={self._folder / file}" for file in self._settings.files),
            *(f"--profile={profile}" for profile in self._settings.profiles),
        )
        model = await self.read_config(options)
        for name, image in self._settings.built_images.items():
            model["services"][name].pop("build", None)
            model["services"][name] |= {"image": image, "pull_policy": "never"}
        return model

    async def read_relocated_files(self, relocate: Callable[[str], str]) -> ComposeModel | None:
        """Return the project as another commit's files describe it, or None if those files are the same or missing."""

        def at_commit(file: Path) -> Path:
            return moved if (moved := Path(relocate(str(file.absolute())))).is_file() else file.absolute()

        files = [self._folder / file for file in self._settings.files]
        env_files = [self._folder / file for file in self._settings.env_files]
        env_files = env_files or list(filter(Path.is_file, [self._directory / ".env"]))
        is_nested = any(_OTHER_FILES.search(at_commit(file).read_bytes()) for file in files)
        if not is_nested and all(at_commit(file).read_bytes() == file.read_bytes() for file in (*files, *env_files)):
            return None
        options = (
            *(f"--file={at_commit(file)}" for file in files),
            *(f"--env-file={at_commit(file)}" for file in env_files),
            *(f"--profile={profile}" for profile in self._settings.profiles),
            f"--project-name={_BUILD_PROJECT}",
        )
        for flags in ((), ("--no-env-resolution",)) if is_nested else ():  # an env file may be untracked
            with contextlib.suppress(EnvironmentProblem):  # Compose looks for the other files in the project directory
                directory = relocate(str(self._directory.absolute()))
                return await self.read_config((*options, f"--project-directory={directory}"), *flags)
        try:
            return await self.read_config((*options, f"--project-directory={self._directory}"))  # it has the untracked files
        except EnvironmentProblem:
            return await self.read_config(options)

    async def read_config(self, options: tuple[str, ...], *flags: str) -> ComposeModel:
        model: ComposeModel = json.loads(await self._run(options, ("config", "--format=json", *flags)))
        learn_project(self.redactor, model, os.environ)
        return model

    async def fetch_images(self, engine: DockerEngine, report: Callable[[str], None]) -> None:
        """Build the images of services with a ``build`` section, and pull the images that the Docker Engine lacks."""
        model, original = await self.load_models()
        model = with_named_images(model, original["name"]) | {"name": _BUILD_PROJECT}
        built = {service["image"] for service in model["services"].values() if "build" in service}
        if built:
            report(f"building {', '.join(sorted(built))}")
            await self.build(model)
        await self.pull_images(model, engine, report)

    async def pull_images(self, model: ComposeModel, engine: DockerEngine, report: Callable[[str], None]) -> list[str]:
        """Pull the images that the project does not build, as their ``pull_policy`` says, and return their names."""
        built = {service["image"] for service in model["services"].values() if "build" in service}
        others = {name: service for name, service in model["services"].items() if service.get("image") not in (None, *built)}
        for name, service in others.items():
            image, policy = service["image"], service.get("pull_policy")
            if policy == "always" or (policy != "never" and await engine.get(f"/images/{image}/json") is None):
                report(f"pulling {image}")
                await self._run_with_model(model, "pull", "--quiet", name, within_s=IMAGE_TIMEOUT_S)
        return [service["image"] for service in others.values()]

    async def build(self, model: ComposeModel) -> None:
        await self._run_with_model(model | {"name": _BUILD_PROJECT}, "build", within_s=IMAGE_TIMEOUT_S)

    async def up(self, model: ComposeModel, *, only: str = "") -> None:
        """Run ``compose up`` for all services of the run's project in ``depends_on`` order, or ``only`` for one service."""
        selection = ("--no-deps", only) if only else ()
        await self._run_with_model(model, "up", "--detach", "--no-recreate", *selection, within_s=self._settings.within.seconds)

    async def create_networks(self, model: ComposeModel, services: Collection[str]) -> None:
        """Create the networks of some services. Compose does that only together with their containers, which stay stopped."""
        await self._run_with_model(model, "up", "--no-start", "--no-deps", *services, within_s=self._settings.within.seconds)

    async def recreate(self, model: ComposeModel, service: str) -> None:
        """Replace the stopped container of a service, keeping its volumes, without starting the new one."""
        command = ("up", "--no-start", "--force-recreate", "--no-deps", service)
        await self._run_with_model(model, *command, within_s=self._settings.within.seconds)

    async def _run_with_model(self, model: ComposeModel, *command: str, within_s: float) -> None:
        """Run a Compose command with the project model on stdin."""
        options = (f"--project-name={model['name']}", "--file=-", f"--project-directory={self._directory}")
        await self._run(options, command, stdin=json.dumps(model, ensure_ascii=False).encode(), within_s=within_s)

    async def _run(
        self, options: tuple[str, ...], command: tuple[str, ...], *, stdin: bytes = b"", within_s: float = 30
    ) -> bytes:
        """Run a Docker Compose command and return its output.

        The process is tagged with the test environment's unique id (its marker), so that it can be killed if it outlives its
        runner. Every command gets the env files, because Compose reads the values of secrets and configs only at ``up``.
        """
        with self._variables() as (variables, files):
            env = variables | self._engine | {MARKER_VARIABLE: self._marker}
            if command[0] == "build":  # in parallel, services with the same content get different image ids by chance
                env.setdefault("COMPOSE_PARALLEL_LIMIT", "1")
            self._program = self._program or await find_compose(env)
            argv = (*self._program, "--ansi=never", *(f"--env-file={file}" for file in files), *options, *command)
            hint = _UP_HINT if command[0] == "up" else ""
            try:
                return await capture_output(
                    argv, what=f"`compose {command[0]}`", env=env, stdin=stdin, within_s=within_s, timeout_hint=hint
                )
            except EnvironmentProblem as error:
                raise EnvironmentProblem(self.redactor.text(error.message), hint=error.hint) from None

    @contextlib.contextmanager
    def _variables(self) -> Iterator[tuple[dict[str, str], list[Path]]]:
        """Yield the process variables and the env files for a Compose command."""
        variables = {name: render(text, self._values) for name, text in self._settings.variables.items()}
        env, files = build_docker_env(self._engine), [self._folder / file for file in self._settings.env_files]
        if not (self._dry_run and variables):
            yield env | {name: self._secrets.reveal(text) for name, text in variables.items()}, files
            return
        with tempfile.NamedTemporaryFile("w", encoding="utf-8", suffix=".env") as extra:
            for name, text in variables.items():
                value = json.dumps(re.sub(r"\$\{secret\.\w+\}", "secret", text), ensure_ascii=False).replace("$", "\\$")
                print(f"{name}={value}", file=extra, flush=True)
            inherited = {name: text for name, text in env.items() if name not in variables or name in {"PATH", "HOME"}}
            if "PWD" in variables:  # an env file cannot override this one
                inherited["PWD"] = variables["PWD"]
            yield inherited, [*(files or filter(Path.is_file, [self._directory / ".env"])), Path(extra.name)]
