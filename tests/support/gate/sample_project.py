"""The files of a small simulated project, whose election time decides whether its scenarios pass. Times are in seconds."""

from pathlib import Path

from tests.support.gate.life_oracle import Scenario

FAST, SLOW, STRICT, LAX = 1, 3, 2, 5
POLICY = 'version: 1\nmatch: commit\nsimulated: accepted\nrequirements: [{id: all, scenarios: ["*"]}]\n'
ROUTES = """version: 1
project: %s
channels: [{id: chat, webhook: {url: {env: HOOK}, secret: {env: HOOK_SECRET}}}]
routes: [{id: all, to: [chat]}]
"""
MESH = """version: 1
name: sim
kind: simulated
members: {count: 3, name: "node-${index}"}
ports: [client]
roles:
  leader:
    http: {method: POST, url: "http://${member.host}:${member.port.client}/v3/maintenance/status", body: "{}", path: leader,
           equals_path: header.member_id}
metrics: {url: "http://${member.host}:${member.port.client}/metrics", every: 500ms}
simulated: {election: %ds, rejoin: 200ms}
"""
SCENARIOS = """version: 1
environment: mesh.yaml
indicators:
  one-leader: {promql: sum(etcd_server_is_leader), good: "== 1"}
scenarios:
"""
SCENARIO = """  - id: {one.id}
    title: A killed leader is replaced
    steady_state: {{for: 2s, indicators: [one-leader]}}
    steps: [{{fault: kill, id: dies, target: {{role: leader}}, hold: {one.hold}s}}]
    objectives: [{{converge: one-leader, within: {one.limit}s}}]
"""


def write_sample_project(policy=""):
    """Write a project that passes its scenario ``a``. ``policy`` is appended to its policy."""
    Path("chaos-gate.yaml").write_text(POLICY + policy)
    Path("mesh.yaml").write_text(MESH % FAST)
    write_scenarios("a")


def write_scenarios(*ids, limit=STRICT, file="chaos-scenarios.yaml", more=""):
    """Write a scenario file with the given ids. ``more`` is YAML that is appended to the last scenario."""
    Path(file).parent.mkdir(exist_ok=True)
    head = SCENARIOS.replace("mesh.yaml", "../" * file.count("/") + "mesh.yaml")
    Path(file).write_text(head + "".join(SCENARIO.format(one=Scenario(0, name, limit)) for name in ids) + more)


def edit_file(file, old, new):
    """Replace a text that the file must contain."""
    text = Path(file).read_text()
    assert old in text
    Path(file).write_text(text.replace(old, new))


def add_settings(lines):
    edit_file("chaos-project.yaml", "version: 1\n", f"version: 1\n{lines}\n")
