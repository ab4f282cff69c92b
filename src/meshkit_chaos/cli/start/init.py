"""The ``init`` command, which creates example scenario, test and environment files, or the files of a pack."""

import importlib.resources
import re
from pathlib import Path
from typing import Final

import click

from meshkit_chaos.authoring.from_compose import generator as compose_generator
from meshkit_chaos.authoring.from_compose.draft import Draft
from meshkit_chaos.authoring.from_kubernetes import cluster_reader
from meshkit_chaos.authoring.from_kubernetes import generator as kubernetes_generator
from meshkit_chaos.authoring.packs import Pack, find_pack, list_packs
from meshkit_chaos.authoring.schemas import link_schemas
from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.logs import logger
from meshkit_chaos.cli.options import FORMAT, format_json
from meshkit_chaos.environments.kinds.process.specs import lab_folder
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import PUBLIC_HELPER_IMAGE
from meshkit_chaos.scenario.input_files import POLICY
from meshkit_chaos.scenario.project.editor import EMPTY_PROJECT, set_keys
from meshkit_chaos.scenario.project.settings import DEFAULT_REMOTE, PROJECT_FILE, ProjectSettings

_KUBERNETES_OBJECT: Final = re.compile(
    r"(?i)(sts|deploy|ds|rs|po|svc|(statefulset|deployment|daemonset|replicaset|pod|service)s?)(\.apps)?/[^/]+"
)
_README: Final = "README.md"
_LAB_ENVIRONMENT: Final = "etcd-lab.yaml"
_SIMULATED_ENVIRONMENT: Final = "simulated-mesh.yaml"
_ENVIRONMENT_PLACEHOLDER: Final = "ENVIRONMENT"
_ACCEPT_SIMULATED: Final = "simulated: accepted # Remove this line before you gate a real release.\n"
_STARTER_FILES: Final = ("chaos-scenarios.yaml", "chaos-scenarios.test.yaml")


@click.command(
    "init",
    epilog="Example: meshkit-chaos init chaos && cd chaos && meshkit-chaos test\n\n"
    "Example: meshkit-chaos init chaos --from compose.yaml --mesh etcd\n\n"
    "Example: meshkit-chaos init chaos --from statefulset/etcd -n mesh --mesh etcd",
)
@click.argument("folder", metavar="[DIR]", required=False, type=click.Path(path_type=Path), default=Path())
@click.option(
    "--simulated", is_flag=True, help="Create an environment file for a simulated cluster, even if etcd is installed."
)
@click.option(
    "--mesh",
    metavar="NAME",
    is_flag=False,
    flag_value="",
    help="Create ready-made scenario and environment files for the named system, such as etcd. Without a name, list the "
    "supported systems.",
)
@click.option(
    "--from",
    "sources",
    metavar="FILE|KIND/NAME",
    multiple=True,
    type=click.Path(path_type=Path),
    help="Create the environment from this Docker Compose file, or from statefulset/NAME or deployment/NAME in a "
    "Kubernetes cluster. Can be repeated; later files override earlier ones, and further workloads add members.",
)
@click.option(
    "--member",
    "members",
    metavar="SERVICE",
    multiple=True,
    help="With --from, use this service or container as a member instead of guessing the members. Can be repeated.",
)
@click.option("-n", "--namespace", metavar="NAME", help="The namespace of the workload.  [default: that of the context]")
@click.option(
    "--context",
    metavar="NAME",
    help="The kubeconfig context of the workload, which the environment file pins.  [default: the current context]",
)
@click.option(
    "--helper-image", metavar="IMAGE", help=f"The image that injects faults into pods.  [default: {PUBLIC_HELPER_IMAGE}]"
)
@FORMAT
def init_command(
    *,
    folder: Path,
    simulated: bool,
    mesh: str | None,
    sources: tuple[Path, ...],
    members: tuple[str, ...],
    form: str,
    **cluster: str | None,
) -> int:
    """Create an example scenario file, its tests, an environment, a gate policy and a project file in DIR (default: the
    current directory).

    The environment is a three-member etcd cluster if the `lab` extra is installed, and a simulated cluster otherwise. With
    --mesh, the command writes a pack for a known system instead: its environment, scenarios, tests, a gate policy and a README.

    With --from, the environment describes the containers of your Compose file or the pods of your Kubernetes workload, and
    the command reports what it guessed. The cluster is only read. The scenarios are starter scenarios, or those of the pack
    that --mesh names.

    The directory .chaos-schemas gets the JSON Schemas that editors use to complete and check the files.

    No file is overwritten. If one already exists, the command names it and exits with code 4. An existing README or project
    file is kept, and so is a policy, unless the pack has its own.
    """
    if mesh == "":
        return _print_packs(form)
    if simulated and (mesh or sources):
        raise UsageError(
            f"--simulated and {'--mesh' if mesh else '--from'} cannot be used together", hint="use only one of them"
        )
    given = {option: value for option, value in cluster.items() if value is not None}
    if any(map(_is_kubernetes_object, sources)):
        return _create_from_cluster(sources, members, find_pack(mesh) if mesh else None, folder, form=form, options=given)
    if given:
        raise UsageError(
            f"--{next(iter(given)).replace('_', '-')} needs a Kubernetes workload",
            hint="use --from statefulset/NAME or --from deployment/NAME",
        )
    if sources:
        return _create_from_compose(sources, members, find_pack(mesh) if mesh else None, folder, form)
    if members:
        raise UsageError("--member needs a Compose file", hint="add --from compose.yaml")
    if mesh is not None:
        return _install_pack(find_pack(mesh), folder, form)
    lab = lab_folder() is not None and not simulated
    environment = _LAB_ENVIRONMENT if lab else _SIMULATED_ENVIRONMENT
    files = {
        name: _read_bundled_file("starter", name).replace(_ENVIRONMENT_PLACEHOLDER, environment) for name in _STARTER_FILES
    }
    files[environment] = _read_bundled_file("demo" if lab else "starter", environment)
    readme = _read_bundled_file("starter", _README).replace(_ENVIRONMENT_PLACEHOLDER, environment)
    files[_README] = readme
    if simulated:
        files[POLICY] = _read_bundled_file("starter", POLICY).replace("requirements:", f"{_ACCEPT_SIMULATED}requirements:")
    return _create_project_files(folder, files, form, "meshkit-chaos test && meshkit-chaos run")


def _print_packs(output_format: str) -> int:
    """Print the name and description of each available pack (a set of ready-made scenarios), and return 0."""
    known = list_packs()
    if output_format == "json":
        click.echo(format_json([{"name": pack.name, "about": pack.about} for pack in known]))
    else:
        width = max(len(pack.name) for pack in known)
        click.echo("\n".join(f"{pack.name:{width}}  {pack.about}" for pack in known))
    logger.info(f"next: meshkit-chaos init chaos --mesh {known[0].name}")
    return 0


def _install_pack(pack: Pack, folder: Path, output_format: str) -> int:
    """Write the files of a pack (a set of ready-made scenarios) into ``folder``, print their paths, and return 0."""
    return _create_project_files(folder, pack.read_files(), output_format, "meshkit-chaos run --tag smoke")


def _create_from_compose(
    compose_files: tuple[Path, ...], members: tuple[str, ...], pack: Pack | None, folder: Path, output_format: str
) -> int:
    """Write an environment and scenarios for a Compose project, print their paths and what was guessed, and return 0."""
    draft = compose_generator.generate_files(compose_files, folder, pack=pack, members=members)
    return _write_draft(draft, folder, output_format, "meshkit-chaos run --tag smoke")


def _is_kubernetes_object(source: Path) -> bool:
    """Return whether a value of --from is KIND/NAME. A path such as deploy/compose.yaml is a file, even if it is missing."""
    is_file = source.suffix in {".yaml", ".yml", ".json"} or source.is_file()
    return bool(_KUBERNETES_OBJECT.fullmatch(source.as_posix())) and not is_file


def _create_from_cluster(
    sources: tuple[Path, ...], members: tuple[str, ...], pack: Pack | None, folder: Path, *, form: str, options: dict[str, str]
) -> int:
    """Write an environment and scenarios for Kubernetes workloads, print their paths and what was guessed, and return 0."""
    if empty := [option for option, value in options.items() if not value.strip()]:
        raise UsageError(f"--{empty[0].replace('_', '-')} is empty", hint="give it a value, or omit it to use the default")
    snapshot = cluster_reader.read_cluster(
        [source.as_posix() for source in sources], namespace=options.get("namespace", ""), context=options.get("context", "")
    )
    image = options.get("helper_image", PUBLIC_HELPER_IMAGE)
    draft = kubernetes_generator.generate_files(snapshot, pack=pack, members=members, helper_image=image)
    return _write_draft(draft, folder, form, kubernetes_generator.first_command(draft))


def _write_draft(draft: Draft, folder: Path, output_format: str, next_command: str) -> int:
    written = _write_project(folder, draft.files)
    if output_format == "json":
        click.echo(format_json({"files": written, **compose_generator.guesses_as_json(draft)}))
    else:
        click.echo("\n".join(written))
        for line in compose_generator.describe_guesses(draft):
            logger.info(line)
    _suggest_command(folder, next_command)
    return 0


def _suggest_command(folder: Path, command: str) -> None:
    logger.info(f"next: {f'cd {folder} && ' if folder != Path() else ''}{command}")


def _create_project_files(folder: Path, files: dict[str, str], output_format: str, next_command: str) -> int:
    """Write the files into ``folder``, print their paths and the command to run next, and return 0."""
    written = _write_project(folder, files)
    click.echo(format_json(written) if output_format == "json" else "\n".join(written))
    _suggest_command(folder, next_command)
    return 0


def _write_project(folder: Path, files: dict[str, str]) -> list[str]:
    """Write the files into ``folder``, and return their paths. Their schemas for editors are written too, but not listed.

    A policy and a project file are added unless ``files`` has them. If these, a schema or the README exist, they are kept.
    Raises UsageError if any other file exists.
    """
    files.setdefault(POLICY, _read_bundled_file("starter", POLICY))
    files.setdefault(PROJECT_FILE, _format_project_file(files))
    kept = [name for name in (_README, POLICY, PROJECT_FILE) if (folder / name).exists()]
    files = {name: text for name, text in files.items() if name not in kept}
    _check_no_overwrite(folder, tuple(files))
    files, schemas = link_schemas(files)
    _write_new_files(folder, {name: text for name, text in schemas.items() if not (folder / name).exists()} | files)
    return [str(folder / name) for name in files]


def _format_project_file(files: dict[str, str]) -> str:
    """Return the text of a project file that lists the scenario and test files among ``files``."""
    # Upgrades need a second version, which a new project does not have yet.
    names = sorted((name for name in files if name.startswith("chaos-scenarios") and "-upgrade." not in name), key=len)
    tests = [name for name in names if name.endswith(".test.yaml")]
    keys = {"scenarios": [name for name in names if name not in tests], "tests": tests, "policy": POLICY}
    keys = {key: value for key, value in keys.items() if value}
    return set_keys(EMPTY_PROJECT, {**keys, "history": DEFAULT_REMOTE, "schedule": ProjectSettings().schedule, "jobs": "auto"})


def _read_bundled_file(folder: str, name: str) -> str:
    """Return the text of a data file that is shipped inside the ``meshkit_chaos`` package."""
    return (importlib.resources.files("meshkit_chaos") / folder / name).read_text(encoding="utf-8")


def _check_no_overwrite(folder: Path, names: tuple[str, ...]) -> None:
    """Raise UsageError if ``folder`` is a file, or already contains one of the named files."""
    if folder.exists() and not folder.is_dir():
        raise UsageError(f"{folder} is a file; expected a directory", hint="choose another path")
    existing = [str(folder / name) for name in names if (folder / name).exists() or (folder / name).is_symlink()]
    if existing:
        raise UsageError(
            f"nothing was written: {', '.join(existing)} would be overwritten",
            hint="choose another directory, or add a scenario with `meshkit-chaos new`",
        )


def _write_new_files(folder: Path, files: dict[str, str]) -> None:
    """Create the files in ``folder``, given their text by relative path. Raises UsageError if one cannot be created."""
    try:
        folder.mkdir(parents=True, exist_ok=True)
        for name, text in files.items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            with (folder / name).open("x", encoding="utf-8", newline="\n") as file:
                file.write(text)
    except OSError as error:
        raise UsageError(
            f"{error.filename or folder} cannot be written: {error.strerror}", hint="choose another directory"
        ) from error
