"""The proxies of local processes. Each has the address, the network namespace and the certificate of its service."""

from collections.abc import Mapping, Sequence
from pathlib import Path

from meshkit_chaos.environments.commands.processes import MarkedProcess
from meshkit_chaos.environments.kinds.process.certificates import CertificateStore
from meshkit_chaos.environments.kinds.process.procfs import open_files
from meshkit_chaos.environments.proxy.bypass import DirectSockets, TcpSocket, is_same_host, read_sockets
from meshkit_chaos.environments.proxy.control import ProxyLaunch
from meshkit_chaos.environments.state import EnvironmentState, MemberSpec, ports_of


def build_launch(spec: MemberSpec, state: EnvironmentState) -> ProxyLaunch:
    """Return the settings of the proxy in front of a member or dependency."""
    settings, certificates, host = (
        state.description.all_proxies[spec.name],
        state.description.certificates,
        spec.values["member.host"],
    )
    has_tls = settings.protocol == "https" and certificates is not None
    return ProxyLaunch(
        service=spec.name,
        protocol=settings.protocol,
        listen=(f"{host}/0",),  # only this machine, or the isolated network, can reach that address
        port=int(spec.values[f"proxy.{spec.name}.port"]),
        service_host=host,
        service_port=ports_of(spec)[settings.port],
        folder=state.data,
        tls=CertificateStore(Path(state.data), certificates).tls_files_of(spec.name) if certificates and has_tls else None,
    )


def find_direct_sockets(
    spec: MemberSpec, state: EnvironmentState, running: Mapping[str, Sequence[MarkedProcess]]
) -> DirectSockets:
    """Return the open sockets of the callers that are connected to the port behind a proxy."""
    host, port = spec.values["member.host"], ports_of(spec)[state.description.all_proxies[spec.name].port]
    found: list[tuple[str, TcpSocket]] = []
    table: dict[str, TcpSocket] | None = None
    for caller in state.description.callers_of(spec.name):
        if not (processes := running.get(caller.name)):
            continue
        if table is None or state.description.network is not None:  # on loopback, all programs have the same table
            table = {
                f"socket:[{connected.inode}]": connected
                for connected in read_sockets(processes[0].pid, port)
                if connected.remote[1] == port and is_same_host(connected.remote[0], host)
            }
        files = {name for process in processes for name in open_files(process.pid).values()} if table else set()
        found += ((caller.name, table[name]) for name in files & table.keys())
    return found


def name_caller(state: EnvironmentState, service: str, host: str) -> str:
    """Return who bypassed a proxy with a connection from ``host`` that has ended, or "" if it may have been allowed to."""
    description = state.description
    callers = [caller.name for caller in description.callers_of(service)]
    if description.network is not None:
        return next((spec.name for spec in state.members if spec.name in callers and spec.values["member.host"] == host), "")
    # On loopback, all programs have the same address, and a closed socket has no owner.
    return "" if description.all_proxies[service].direct or not callers else "a program"
