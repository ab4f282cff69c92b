"""A project without a build step, whose member uses two source directories."""

from pathlib import Path

ENVIRONMENT = """\
version: 1
name: lab
kind: process
members: [a]
binaries: {app: {path: app, native: any}, conf: {path: conf, native: any}}
env: {CONF: "${binary.conf}"}
command: [sh, "${binary.app}/main.sh"]
"""
SCENARIOS = """\
version: 1
environment: lab.yaml
indicators: {up: {probe: {command: [test, "!", -e, "${member.dir}/broken"], every: 1s}}}
scenarios:
  - id: killed
    title: A member is killed
    steady_state: {for: 3s, indicators: [up]}
    steps: [{fault: kill, target: {names: [a]}, hold: 1s}, {wait: 4s}]
    objectives: [{recover: up, within: 3s, disturbance: optional}]
"""
MAIN = '. "$CONF/main.sh"; touch started; exec sleep 600\n'
BUG = "test -e started && touch broken\n"
RUN = "run --allow-commands --subject=commit="


def write_project(*, broken):
    Path("lab.yaml").write_text(ENVIRONMENT)
    Path("chaos-scenarios.yaml").write_text(SCENARIOS)
    for name, text in {"app": MAIN, "conf": ""}.items():
        Path(name).mkdir(exist_ok=True)
        Path(name, "main.sh").write_text(BUG * (name == broken) + text)
