"""Generate the files of ``init --from``, and summarise the guesses behind them."""

from collections.abc import Iterator, Sequence
from pathlib import Path

from meshkit_chaos.authoring.from_compose.draft import ENVIRONMENT_FILE, Draft, format_environment
from meshkit_chaos.authoring.from_compose.layout import guess_layout, server_of
from meshkit_chaos.authoring.from_compose.pack_adaptation import ADAPTERS, add_pack
from meshkit_chaos.authoring.from_compose.services import Service, read_project
from meshkit_chaos.authoring.from_compose.starter_scenarios import add_starter_scenarios, mark_incomplete_probes
from meshkit_chaos.authoring.packs import Pack
from meshkit_chaos.base.errors import UsageError


def generate_files(compose_files: Sequence[Path], folder: Path, *, pack: Pack | None, members: Sequence[str]) -> Draft:
    """Return the files for ``folder`` without writing them. ``members`` names services, and replaces the guess."""
    if pack is not None and pack.name not in ADAPTERS:
        raise UsageError(
            f"--from cannot adapt the pack {pack.name}; expected one of {', '.join(ADAPTERS)}",
            hint="omit --mesh to get an environment with starter scenarios",
        )
    project = read_project(compose_files)
    layout = guess_layout(project.services, servers=ADAPTERS[pack.name].servers if pack else (), chosen=members)
    draft = Draft(layout, [*project.notes, *layout.notes])
    if pack is not None:
        add_pack(draft, pack)
    else:
        add_starter_scenarios(draft)
        mark_incomplete_probes(draft)
        fitting = find_fitting_packs(layout.members)
        draft.notes += (f"for ready-made scenarios, run `init` in another directory with --mesh {name}" for name in fitting)
    draft.files = {ENVIRONMENT_FILE: format_environment(draft, project, folder), **draft.files}
    return draft


def find_fitting_packs(members: Sequence[Service]) -> list[str]:
    """Return the packs for the cluster that these members form. A single server or a Redis without cluster mode has none."""
    servers = set(map(server_of, members))
    plain_redis = servers == {"redis"} and not any("cluster" in f"{one.image_name} {one.settings}".lower() for one in members)
    if plain_redis or sum(member.replicas for member in members) == 1:
        return []
    return [name for name, adapter in ADAPTERS.items() if servers == set(adapter.servers)]


def guesses_as_json(draft: Draft) -> dict[str, object]:
    layout = draft.layout
    return {
        "members": [
            {"name": name, "ports": draft.ports[member.name]} for member in layout.members for name in member.member_names
        ],
        "dependencies": [dependency.name for dependency in layout.dependencies],
        "jobs": [job.name for job in layout.jobs],
        "other_services": [one.name for one in layout.others],
        "secrets": list(draft.keys.get("secrets", ())),
        "notes": draft.notes,
    }


def describe_guesses(draft: Draft) -> Iterator[str]:
    layout = draft.layout
    by_ports: dict[str, list[str]] = {}
    for member in layout.members:
        ports = ", ".join(f"{name} port {number}" for name, number in draft.ports[member.name].items())
        by_ports.setdefault(ports, []).extend(member.member_names)
    yield from (f"members: {', '.join(names)} ({ports})" for ports, names in by_ports.items())
    parts = {"dependencies": layout.dependencies, "one-off jobs": layout.jobs, "other services": layout.others}
    yield from (f"{part}: {', '.join(service.name for service in services)}" for part, services in parts.items() if services)
    yield from (f"note: {note}" for note in draft.notes)
