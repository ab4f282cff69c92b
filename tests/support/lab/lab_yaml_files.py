"""The lab's YAML files: three light nodes or etcd members, and scenarios short enough to interrupt often.

Scrapes are slow and limits are generous, so that a busy machine neither drops a sample nor misses a limit. An election may
therefore fit between two samples, so no objective requires one to be seen. This makes the verdicts predictable; other tests
measure how fast etcd is.
"""

import sys
from pathlib import Path


def write_light_lab(folder: Path) -> None:
    """Write the scenarios, and an environment of the nodes in ``light_node.py``."""
    (folder / "lab.yaml").write_text(LIGHT_NODES, encoding="utf-8")
    (folder / "chaos-scenarios.yaml").write_text(SCENARIOS.replace("etcd_server_", "node_"), encoding="utf-8")


def write_etcd_lab(folder: Path) -> None:
    """Write the scenarios, and an environment of etcd members with fast elections."""
    (folder / "lab.yaml").write_text(ETCD, encoding="utf-8")
    (folder / "chaos-scenarios.yaml").write_text(SCENARIOS, encoding="utf-8")


def isolate_network(folder: Path) -> None:
    """Give the members an isolated network, and add scenarios with network faults."""
    environment, scenarios = folder / "lab.yaml", folder / "chaos-scenarios.yaml"
    environment.write_text(environment.read_text(encoding="utf-8") + "network: isolated\n", encoding="utf-8")
    scenarios.write_text(scenarios.read_text(encoding="utf-8").rstrip() + NETWORK_SCENARIOS, encoding="utf-8")


def shorten_deadlines(folder: Path) -> None:
    """Make the deadlines as short as the YAML files allow: no readiness check, and one second for the rollback."""
    environment, scenarios = folder / "lab.yaml", folder / "chaos-scenarios.yaml"
    text = environment.read_text(encoding="utf-8")
    ready = text[text.index("ready:") : text.index("roles:")]
    environment.write_text(text.replace(ready, ""), encoding="utf-8")
    text = scenarios.read_text(encoding="utf-8").replace("within: 8s, verify", "within: 1s, verify")
    scenarios.write_text(text.replace("hold: 1500ms", "hold: 200ms"), encoding="utf-8")


def enable_mutual_tls(folder: Path) -> None:
    """Make members and clients use TLS and accept only certificates issued by the run."""
    environment = folder / "lab.yaml"
    text = environment.read_text(encoding="utf-8").replace("http://", "https://")
    own = [f"{{}}{flag}=${{{{certificate.{what}}}}}" for flag, what in _TLS_FLAGS.items()]
    flags = [*(one.format("--") for one in own), *(one.format("--peer-") for one in own), *_CLIENT_AUTH_FLAGS]
    flag_lines = "".join(f"  - {flag}\n" for flag in flags)
    text = text.replace(
        "command:\n  - ${var.etcd}\n", f"certificates: {{port: client}}\ncommand:\n  - ${{var.etcd}}\n{flag_lines}"
    )
    environment.write_text(text, encoding="utf-8")


_TLS_FLAGS = {"cert-file": "cert", "key-file": "key", "trusted-ca-file": "authority"}
_CLIENT_AUTH_FLAGS = ("--client-cert-auth", "--peer-client-cert-auth")


LIGHT_NODES = """\
version: 1
name: lab
kind: process
vars: {python: "%s", node: "%s", delay: "0"}
members: {count: 3, name: "node-${index}"}
ports: [http]
command: ["${var.python}", -IS, "${var.node}", "${member.host}", "${member.port.http}", "${var.delay}", "${joined.all}"]
joined:
  all: {item: "${member.host}:${member.port.http}"}
ready: {http: {url: "http://${member.host}:${member.port.http}/ready"}, within: 10s}
roles:
  leader: {http: {url: "http://${member.host}:${member.port.http}/leader", path: leads, equals: 1}}
metrics: {url: "http://${member.host}:${member.port.http}/metrics", every: 500ms, timeout: 500ms, page_age: 0s}
""" % (sys.executable, Path(__file__).with_name("light_node.py"))  # noqa: UP031  # the YAML is full of braces

ETCD = """\
version: 1
name: etcd-lab
kind: process
vars: {etcd: etcd}
members: {count: 3, name: "etcd-${index}"}
ports: [client, peer]
command:
  - ${var.etcd}
  - --name=${member.name}
  - --data-dir=${member.dir}/data
  - --listen-client-urls=http://${member.host}:${member.port.client}
  - --advertise-client-urls=http://${member.host}:${member.port.client}
  - --listen-peer-urls=http://${member.host}:${member.port.peer}
  - --initial-advertise-peer-urls=http://${member.host}:${member.port.peer}
  - --initial-cluster=${joined.cluster}
  - --heartbeat-interval=20
  - --election-timeout=200
  - --unsafe-no-fsync
  - --log-level=warn
joined:
  cluster: {item: "${member.name}=http://${member.host}:${member.port.peer}"}
ready:
  http: {url: "http://${member.host}:${member.port.client}/health", path: health, equals: "true"}
  within: 10s
roles:
  leader:
    http:
      method: POST
      url: http://${member.host}:${member.port.client}/v3/maintenance/status
      body: "{}"
      path: leader
      equals_path: header.member_id
metrics: {url: "http://${member.host}:${member.port.client}/metrics", every: 500ms, timeout: 500ms, page_age: 0s}
"""

SCENARIOS = """\
version: 1
environment: lab.yaml
defaults:
  steady_state: {for: 1200ms, indicators: [one-leader]}
  rollback: {within: 8s, verify: [one-leader]}
indicators:
  one-leader: {promql: sum(etcd_server_is_leader), good: "== 1"}
scenarios:
  - id: leader-paused
    title: A frozen leader is replaced within four seconds
    prerequisites: [{members: ">= 3"}, {indicator: one-leader, within: 5s}]
    timeout: 30s
    steps: [{fault: pause, id: freeze, target: {role: leader}, hold: 1500ms}]
    objectives: [{converge: one-leader, within: 4s, settle: 1s, disturbance: optional}]
  - id: leader-killed
    title: A killed leader is replaced within four seconds
    prerequisites: [{members: ">= 3"}, {indicator: one-leader, within: 5s}]
    timeout: 30s
    steps: [{fault: kill, id: strike, target: {role: leader}, hold: 1500ms}]
    objectives: [{converge: one-leader, within: 4s, settle: 1s, disturbance: optional}]
  - id: leader-paused-long
    title: A fault that is still in force when something else goes wrong
    timeout: 30s
    steps: [{fault: pause, id: freeze, target: {role: leader}, hold: 20s}]
    objectives: [{converge: one-leader, within: 4s, settle: 1s, disturbance: optional}]
  - id: leader-killed-long
    title: A member that is down when something else goes wrong
    timeout: 30s
    steps: [{fault: kill, id: strike, target: {role: leader}, hold: 20s}]
    objectives: [{converge: one-leader, within: 4s, settle: 1s, disturbance: optional}]
"""


NETWORK_SCENARIOS = """
  - id: leader-isolated
    title: A leader that is cut off is replaced within four seconds
    timeout: 30s
    steps: [{fault: partition, id: cut, target: {role: leader}, hold: 1500ms}]
    objectives: [{converge: one-leader, within: 4s, settle: 1s, disturbance: optional}]
  - id: leader-isolated-long
    title: A cut that is still in force when something else goes wrong
    timeout: 30s
    steps: [{fault: partition, id: cut, target: {role: leader}, hold: 20s}]
    objectives: [{converge: one-leader, within: 4s, settle: 1s, disturbance: optional}]
  - id: leader-slow
    title: A leader whose packets are late stays the leader
    timeout: 30s
    steps: [{fault: latency, id: slow, target: {role: leader}, with: {delay: 15ms, jitter: 3ms}, hold: 1500ms}]
    objectives: [{stay: one-leader, during: hold, tolerate: 2s}]
"""
