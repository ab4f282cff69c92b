"""Keeps a run's copy of a project from connecting to anything outside it, such as the team's real queue or database.

Docker's internal networks would also lose their published ports. So the copy's bridges get names that only this run has, and
one nftables table on the Engine's host rejects the connections that start there. It is installed before the first container,
holds through restarts, and matches nothing once the bridges are gone.
"""

import hashlib
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.commands.processes import MARKER_VARIABLE
from meshkit_chaos.environments.commands.tools import capture_output
from meshkit_chaos.environments.kinds.compose.engine.client import DockerEngine, build_docker_env
from meshkit_chaos.environments.kinds.compose.helper_containers import HELPER_LABEL, NETWORK_ADMIN_OPTIONS
from meshkit_chaos.environments.kinds.compose.project.model import ComposeModel
from meshkit_chaos.environments.kinds.compose.state import project_name_for_marker
from meshkit_chaos.environments.risks import Risk
from meshkit_chaos.environments.state import EnvironmentState
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.compose.kind import OUTBOUND_RISK, compose_settings_of, is_firewalled

TABLE_PREFIX: Final = "meshkit_chaos_outbound_"
# Name lookups stay possible, because the lookup of a stopped member must end as fast as it does under `compose up`.
# The helper has no /etc/protocols: 1 and 58 are ICMP, 2 is IGMP, 6 is TCP and 17 is UDP.
_RULES: Final = """
table inet {table} {{
  chain forward {{
    type filter hook forward priority -10
    iifname "{bridges}*" oifname != "{bridges}*" jump leaving
  }}
  chain input {{
    type filter hook input priority -10
    meta l4proto {{ 1, 2, 58 }} accept
    iifname "{bridges}*" meta l4proto {{ 6, 17 }} th dport {{ {ports} }} accept
    iifname "{bridges}*" jump leaving
  }}
  chain leaving {{
    ct direction reply accept
    ct state related accept
    meta l4proto {{ 6, 17 }} th dport 53 accept
    ct status dnat meta l4proto {{ 6, 17 }} ct original proto-dst {{ {ports} }} accept
    meta l4proto 6 reject with tcp reset
    reject
  }}
}}
"""


def _short_id(project: str) -> str:
    return hashlib.sha256(project.encode()).hexdigest()[:10]


def _bridge_prefix(project: str) -> str:
    """Return the start of the names of a project's bridges. Hosts' own firewalls know Docker's bridges by ``br-``."""
    return f"br-{_short_id(project)}"


def name_bridges(model: ComposeModel) -> None:
    """Give the bridges of a run's project the names that its firewall matches. Linux allows 15 characters."""
    for index, network in enumerate((model.get("networks") or {}).values()):
        if _is_own_bridge(network):
            name = f"{_bridge_prefix(model['name'])}{index:02x}"
            network["driver_opts"] = (network.get("driver_opts") or {}) | {"com.docker.network.bridge.name": name}


def _is_own_bridge(network: Mapping[str, Any]) -> bool:
    return not network.get("external") and network.get("driver", "bridge") == "bridge"


def find_unfiltered_routes(model: ComposeModel, existing: Sequence[Mapping[str, Any]]) -> Iterator[Risk]:
    """Yield a risk for each service that could reach the outside through a network that is not a bridge of the run."""
    internal = {network["Name"] for network in existing if network.get("Internal")}
    unfiltered = {
        key: network["name"] if network.get("external") else key
        for key, network in (model.get("networks") or {}).items()
        if not _is_own_bridge(network) and not (network["name"] in internal or network.get("internal"))
    }
    for name, service in model["services"].items():
        routes = [f"the network {unfiltered[key]}" for key in service.get("networks") or () if key in unfiltered]
        mode = service.get("network_mode", "none")
        if mode not in {"none", *internal} and not mode.startswith("service:"):
            routes.append(f"`network_mode: {mode}`")
        if routes:
            yield Risk(OUTBOUND_RISK, f"{name} can connect to other machines through {routes[0]}, which a run cannot block")


async def install_firewall(engine: DockerEngine, state: EnvironmentState) -> None:
    """Install or replace an environment's firewall, unless its file accepts the risk. Raises EnvironmentProblem."""
    description, project = state.description, project_name_for_marker(state.marker)
    if not is_firewalled(description):
        return
    proxy_ports = (int(state.members[0].values[f"proxy.{service}.port"]) for service in description.all_proxies)
    ports = sorted({53, *(compose_settings_of(description).host_ports or ()), *proxy_ports})
    rules = _RULES.format(
        table=TABLE_PREFIX + _short_id(project), bridges=_bridge_prefix(project), ports=", ".join(map(str, ports))
    )
    try:
        await _replace_table(engine, description, state.marker, rules)
    except EnvironmentProblem as error:
        raise explain_missing_firewall(error, description) from error


def explain_missing_firewall(error: EnvironmentProblem, description: EnvironmentDescription) -> EnvironmentProblem:
    way_out = f"to run with access to the outside, add `accept_risks: [{OUTBOUND_RISK}]` to {description.path}"
    return EnvironmentProblem(
        f"the project's outbound connections cannot be blocked: {error.message}",
        hint="; ".join(filter(None, (error.hint, way_out))),
    )


async def remove_firewall(engine: DockerEngine, description: EnvironmentDescription, marker: str) -> tuple[str, ...]:
    """Remove an environment's firewall, if it has one, and describe what remains. Its containers must be gone."""
    try:
        if is_firewalled(description) and await engine.get(f"/images/{compose_settings_of(description).helper_image}/json"):
            await _replace_table(engine, description, marker, "")
    except EnvironmentProblem as error:
        table = TABLE_PREFIX + _short_id(project_name_for_marker(marker))
        return (f"the nftables table {table} may still be on the Docker host: {error.message}",)
    return ()


async def _replace_table(engine: DockerEngine, description: EnvironmentDescription, marker: str, rules: str) -> None:
    """Replace the environment's table in one transaction. The teardown finds this process and its container by ``marker``."""
    project = project_name_for_marker(marker)
    table = f"table inet {TABLE_PREFIX}{_short_id(project)}"
    # A helper that cannot even list the tables has installed none, so there is nothing to remove.
    script = 'nft "$1"' if rules else 'if nft list tables >/dev/null; then nft "$1"; fi'
    options = ("--rm", "--network=host", "--userns=host", f"--label={HELPER_LABEL}={project}", *NETWORK_ADMIN_OPTIONS)
    image = compose_settings_of(description).helper_image
    await capture_output(
        ("docker", "run", *options, "--", image, "-c", script, "helper", f"add {table}\ndelete {table}\n{rules}"),
        what=f"the helper container ({image})",
        env=build_docker_env(engine.variables) | {MARKER_VARIABLE: marker},
        must_finish=True,
    )
