"""The files of a project whose members use every resource that a fault can limit."""

import json
import sys
from collections.abc import Iterable, Mapping

from tests.support.conformance import fault_matrix
from tests.support.conformance.fault_matrix import Step, Variant

BUSY_MEMBER = fault_matrix.__file__.replace("fault_matrix", "busy_member")
ONE_MEMBER = "members: [node-1]\n"
NETWORK = "members: [node-1, node-2]\nnetwork: {backend: userspace}\n"
DISK = "disk: 32mb\n"
_ENVIRONMENT = f"""
version: 1
name: small
kind: process
ports: [client]
certificates: {{port: client}}
env: {{CERT: "${{certificate.cert}}", KEY: "${{certificate.key}}"}}
joined: {{peers: {{item: "${{member.host}}"}}}}
command: [{sys.executable}, -IS, {BUSY_MEMBER}, "${{member.host}}", "${{member.port.client}}", "${{joined.peers}}", RELEASE]
ready: {{tcp: {{address: "${{member.host}}:${{member.port.client}}"}}, within: 3m}}
"""
_LITTLE_MEMORY = Variant("memory-pressure", {"left": "512kb"})  # the guest reads less ahead into the page cache
_PROBE = {"tcp": {"address": "${member.host}:${member.port.client}"}, "every": "3s", "timeout": "3s"}


def environment_file(settings: str) -> str:
    """Return the file with more settings. An upgrade needs a ``release`` binary in the command, which the member ignores."""
    return _ENVIRONMENT.replace(", RELEASE", ', "${binary.release}"' if "upgrade:" in settings else "") + settings


def steps_of(faults: Iterable[Variant]) -> list[Step]:
    """Return one step for each fault, with a hold in which an emulated member runs into the fault."""
    faults = (_LITTLE_MEMORY if variant.kind == _LITTLE_MEMORY.kind else variant for variant in faults)
    return [
        variant.step(f"step-{number}", **({} if variant.fault.momentary else {"hold": "10s"}))
        for number, variant in enumerate(faults)
    ]


def scenario_file(scenarios: Mapping[str, list[Step]], environment: str = "small.yaml") -> str:
    """Return a scenario file with the given steps by scenario id. Its limits are far beyond what a slow machine needs."""
    common = {
        "owner": "mesh-team",
        "steady_state": {"for": "12s", "within": "3m", "indicators": ["up"]},
        "rollback": {"within": "3m"},
        "blast_radius": {"members": 2},
        "timeout": "30m",
        "objectives": [{"recover": "up", "within": "30s", "disturbance": "optional"}],
    }
    listed = [
        {"id": name, "title": f"The member survives {name}", **common, "steps": steps} for name, steps in scenarios.items()
    ]
    return json.dumps({"version": 1, "environment": environment, "indicators": {"up": {"probe": _PROBE}}, "scenarios": listed})
