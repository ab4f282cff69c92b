"""Tests for `pipelines init`, which writes files but never overwrites them unasked, and for the exit codes of `pipelines
check`.
"""

import json
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest

from meshkit_chaos.ci.pipelines.generator import PINS
from meshkit_chaos.cli.app import run
from tests.support.ci.pipelines.shipped_pipelines import COMPOSITE_ACTION, parse_pipeline_yaml, read_own_pipelines
from tests.support.paths import ROOT

INIT = ("pipelines", "init", "github", "--env", "etcd-lab.yaml")


def test_own_pipelines_match_the_templates(tmp_path: Path) -> None:
    """Generating the checked-in files again reproduces them byte for byte."""
    written: dict[str, str] = {}
    for name in (
        "chaos-notify.yaml",
        "chaos-project.yaml",
        ".github/workflows/chaos-nightly.yml",
        "azure-pipelines/chaos-nightly.yml",
    ):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, tmp_path / name)
    for platform in ("github", "azure"):
        assert run(["pipelines", "init", platform, "--force", "--dir", str(tmp_path)]) == 0
    for path in sorted(tmp_path.rglob("*.yml")):
        written[path.relative_to(tmp_path).as_posix()] = path.read_text(encoding="utf-8")
    own = read_own_pipelines()
    del own[COMPOSITE_ACTION]
    assert written == own


def test_the_composite_action_has_the_same_pins() -> None:
    """The composite action is not generated, so it must use the same pinned commits as the templates."""
    used = re.findall(r"uses: (.*)", read_own_pipelines()[COMPOSITE_ACTION])
    assert used
    assert set(used) <= {str(pin) for pin in PINS.values()}


def test_init_prints_the_files_it_wrote(own_state: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Init prints the paths on stdout, as text or as JSON."""
    assert run(INIT) == 0
    places = capsys.readouterr().out.split()
    assert ".github/workflows/chaos-nightly.yml" in places
    assert all((own_state / place).is_file() for place in places)
    assert run([*INIT[:2], "azure", *INIT[3:], "--format", "json"]) == 0
    assert "azure-pipelines/chaos-nightly.yml" in json.loads(capsys.readouterr().out)


def test_init_reports_missing_yaml_files(own_state: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """A misspelt environment file or a missing policy is reported before a nightly run fails because of it."""
    assert run(["pipelines", "init", "github", "--env", "mish.yaml", "--env", "an-id-of-one-that-is-up"]) == 0
    missing = [line.split()[1] for line in capsys.readouterr().err.splitlines() if "does not exist yet" in line]
    assert missing == ["chaos-scenarios.yaml", "mish.yaml", "chaos-gate.yaml"]


ATTACHED_ENVIRONMENT = """\
version: 1
name: staging
kind: attached
members: [{name: a, host: a.mesh.internal}]
levers: {kill: {do: [ssh, a, kill], undo_with: start}, start: {do: [ssh, a, start]}}
observe: {up: {command: [ssh, a, up], prints: "yes"}}
ready: {command: [ssh, a, up], within: 3s}
"""
INSTALL_COMMAND = "python -m pip install 'meshkit-chaos{extra} @ git+https://forge.example/mesh/chaos@" + "5" * 40 + "'"


def test_init_warns_about_environments_that_cannot_run(own_state: Path, capsys: pytest.CaptureFixture[str], golden) -> None:
    """Init warns about disallowed commands, unreachable hosts and missing lab binaries, and each warning goes
    away once fixed.
    """
    (own_state / "staging.yaml").write_text(ATTACHED_ENVIRONMENT)
    (own_state / "etcd-lab.yaml").write_text((ROOT / "src/meshkit_chaos/demo/etcd-lab.yaml").read_text())
    words = ("pipelines", "init", "github", "--force", "--env", "staging.yaml", "--env", "etcd-lab.yaml", "--install")

    def init_notes(*more: str) -> list[str]:
        assert run([*words, *more]) == 0
        lines = capsys.readouterr().err.splitlines()
        return [line for line in lines if line.startswith(("note: staging.yaml: ", "note: etcd-lab.yaml: ", "note: nothing"))]

    commands, reach, lab = init_notes(INSTALL_COMMAND.format(extra=""))
    assert "--allow-commands" in commands
    assert "a.mesh.internal" in reach
    assert "--runs-on" in reach
    assert "meshkit-chaos[lab]" in lab
    (own_state / "staging.yaml").write_text(f"{ATTACHED_ENVIRONMENT}lease: staging\n")
    assert init_notes(INSTALL_COMMAND.format(extra="[lab]"))[2] == golden
    (own_state / "staging.yaml").write_text(ATTACHED_ENVIRONMENT)
    assert init_notes(INSTALL_COMMAND.format(extra="[lab]"), "--allow-commands", "--runs-on", "mesh") == []


@pytest.mark.parametrize(
    ("origin", "told"),
    [
        ("git@git.corp.example:mesh/mesh.git", True),
        ("https://kim@git.corp.example:8443/mesh/mesh.git", True),
        ("ssh://git@git.corp.example/mesh/mesh", True),
        ("git@github.com:acme/mesh.git", False),
        ("https://github.com/acme/mesh", False),
        ("https://acme.ghe.com/acme/mesh", False),
        ("https://mygithub.com/acme/mesh", True),
        ("../mesh.git", False),
        ("/srv/mesh.git", False),
    ],
)
def test_init_warns_about_github_enterprise_server(
    own_state: Path, capsys: pytest.CaptureFixture[str], origin: str, told: bool
) -> None:
    """Init warns about the limits of GitHub Enterprise Server before the first release runs into them."""
    subprocess.run(["git", "init", "--quiet"], check=True)
    subprocess.run(["git", "remote", "add", "origin", origin], check=True)
    assert run(INIT) == 0
    assert ("a GitHub Enterprise Server" in capsys.readouterr().err) is told
    assert run([*INIT[:2], "azure", *INIT[3:]]) == 0
    assert "Enterprise" not in capsys.readouterr().err


def test_check_requires_no_queue_on_enterprise_server(own_state: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Enterprise Server artifact actions in one file exempt all files, including the watch workflow, which
    has no such action.
    """
    (own_state / "chaos-notify.yaml").write_text((ROOT / "chaos-notify.yaml").read_text())
    assert run([*INIT, "--install", "pip install ./tool.whl", "--routes", "chaos-notify.yaml"]) == 0
    folder = own_state / ".github/workflows"
    for path in folder.iterdir():
        path.write_text(re.sub(r", queue: max", "", path.read_text()))
    assert run(["pipelines", "check"]) == 1
    assert "MP112" in capsys.readouterr().out
    for path in folder.iterdir():
        path.write_text(re.sub(r"(load-artifact@\w+) # v.*", r"\1 # v3.2.1-node20", path.read_text()))
    assert run(["pipelines", "check"]) == 0


EXAMPLE_REQUIREMENTS = {
    "examples/etcd/etcd-5.yaml": {"lab", "network"},
    "examples/etcd-load/etcd-load.yaml": {"lab", "--native"},
    "src/meshkit_chaos/packs/nats/nats.yaml": {"nats-server"},
    "src/meshkit_chaos/packs/redis-sentinel/redis-sentinel.yaml": {"redis-sentinel, redis-server"},
    "src/meshkit_chaos/packs/zookeeper/zookeeper.yaml": {"zkServer.sh (Debian's zookeeper)"},
    "examples/redis-keys/redis-keys.yaml": {"redis-server", "faketime"},
    "examples/etcd/simulated.yaml": set(),
}


@pytest.mark.parametrize("example", EXAMPLE_REQUIREMENTS)
def test_init_lists_requirements_of_each_example(own_state: Path, capsys: pytest.CaptureFixture[str], example: str) -> None:
    """Init lists what each example needs on a hosted runner, and following its advice removes all notes."""
    shutil.copytree((ROOT / example).parent, own_state, dirs_exist_ok=True)
    name = Path(example).name

    def init_notes(*more: str) -> list[str]:
        assert run(["pipelines", "init", "github", "--force", "--env", name, *more]) == 0
        notes = capsys.readouterr().err.splitlines()
        return [line for line in notes if line.startswith(f"note: {name}: ")]

    notes = init_notes("--install", INSTALL_COMMAND.format(extra=""))
    assert len(notes) == len(EXAMPLE_REQUIREMENTS[example])
    assert all(any(need in line for line in notes) for need in EXAMPLE_REQUIREMENTS[example]), notes
    fixed = [
        "--install",
        INSTALL_COMMAND.format(extra="[lab,network]"),
        *(["--native"] if "--native" in EXAMPLE_REQUIREMENTS[example] else []),
    ]
    programs = "sudo apt-get install --yes nats-server redis-server redis-sentinel zookeeper faketime"
    assert init_notes(*fixed, "--install", programs) == []


def test_environment_secrets_reach_only_run_and_rollback(own_state: Path, capsys: pytest.CaptureFixture[str], golden) -> None:
    """Only the run and rollback steps get the secrets of actions and of the metrics server.

    Pull requests get none, and a secret that is read from a file is not available to any nightly run.
    """
    server = "{url: 'https://prom.example', every: 1s, bearer: {env: PROM_TOKEN}, member_value: '${member.host}'}"
    more = f"secrets: {{TOKEN: {{env: MESH_TOKEN}}, KEY: {{file: key.txt}}}}\nmetrics: {{prometheus: {server}}}\n"
    (own_state / "staging.yaml").write_text(ATTACHED_ENVIRONMENT + more)
    words = ("--env", "staging.yaml", "--simulated", "mesh.yaml")
    assert run(["pipelines", "init", "github", *words]) == 0
    printed = capsys.readouterr().err
    assert printed == golden
    given = {
        (path.stem, job, step["run"].split()[3])
        for path in (own_state / ".github/workflows").glob("*.yml")
        for job, one in parse_pipeline_yaml(path.read_text())["jobs"].items()
        for step in one["steps"]
        if step.get("env", {}).get("MESH_TOKEN") == "${{ secrets.MESH_TOKEN }}" and "PROM_TOKEN" in step["env"]
    }
    runs = {"Run the scenarios", "Roll back any remaining faults"}
    later = ("chaos-recover", "recover", "recover")
    assert given == {
        later,
        *((name, "chaos", step) for name in ("chaos-nightly", "chaos-on-demand") for step in ("run", "recover")),
    }
    assert run(["pipelines", "init", "azure", *words]) == 0
    steps = parse_pipeline_yaml((own_state / "azure-pipelines/chaos-run-steps.yml").read_text())["steps"]
    assert {step["displayName"] for step in steps if "MESH_TOKEN" in step.get("env", {})} == runs
    assert "MESH_TOKEN" not in (own_state / "azure-pipelines/chaos-pull-request.yml").read_text()


def test_init_reports_an_invalid_environment(own_state: Path, capsys: pytest.CaptureFixture[str], golden) -> None:
    """The pipelines are still written."""
    (own_state / "staging.yaml").write_text(ATTACHED_ENVIRONMENT.replace("members:", "membres:"))
    assert run([*INIT, "--env", "staging.yaml", "--env", "an-id"]) == 0
    assert capsys.readouterr().err == golden


def test_setup_step_fails_without_install_command(own_state: Path, capsys: pytest.CaptureFixture[str], golden) -> None:
    """The step explains what to fill in, and never requests the unowned package name from an index."""
    for platform, place in (("github", ".github/actions/chaos-setup/action.yml"), ("azure", "azure-pipelines/chaos-setup.yml")):
        assert run([*INIT[:2], platform, *INIT[3:]]) == 0
        assert capsys.readouterr().err == golden
        document = parse_pipeline_yaml((own_state / place).read_text())
        steps = document["runs"]["steps"] if platform == "github" else document["steps"]
        script = steps[-1].get("run") or steps[-1]["bash"]
        done = subprocess.run(["bash", "-e", "-c", script], capture_output=True, text=True, timeout=300, check=False)
        assert (done.returncode, done.stdout) == (1, "")
        assert done.stderr == golden


def test_runs_on_applies_only_to_scenario_job(own_state: Path) -> None:
    """The jobs that evaluate and notify stay on hosted runners, because they need no access to the system under test."""
    assert run([*INIT, "--runs-on", "self-hosted", "--runs-on", "staging"]) == 0
    nightly = parse_pipeline_yaml((own_state / ".github/workflows/chaos-nightly.yml").read_text())["jobs"]
    assert {name for name, job in nightly.items() if job["runs-on"] != "ubuntu-24.04"} == {"chaos"}
    assert nightly["chaos"]["runs-on"] == ["self-hosted", "staging"]
    assert run(["pipelines", "init", "azure", *INIT[3:], "--runs-on", "Our pool"]) == 0
    jobs = parse_pipeline_yaml((own_state / "azure-pipelines/chaos-nightly.yml").read_text())["jobs"]
    assert [job["pool"] for job in jobs if job["pool"] != {"vmImage": "ubuntu-24.04"}] == [{"name": "Our pool"}]
    assert run(["pipelines", "init", "azure", *INIT[3:], "--force", "--runs-on", "a", "--runs-on", "b"]) == 4


def test_init_overwrites_nothing_without_force(own_state: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """If one file exists, none is written. With --force, all are."""
    mine = own_state / ".github" / "workflows" / "chaos-nightly.yml"
    mine.parent.mkdir(parents=True)
    mine.write_text("mine")
    assert run(INIT) == 4
    assert "chaos-nightly.yml" in capsys.readouterr().err
    assert [path.name for path in mine.parent.iterdir()] == ["chaos-nightly.yml"]
    assert run([*INIT, "--force"]) == 0
    assert mine.read_text() != "mine"


@pytest.mark.parametrize(
    "words",
    [
        ("--env", "../etcd-lab.yaml"),
        ("--env", "/etc/lab.yaml"),
        ("--env", "a b.yaml"),
        ("--env", "${{ github.event.x }}"),
        ("--env", "a.yaml", "--file", "x;rm"),
        ("--env", "a.yaml", "--spread", "10"),
        ("--env", "a.yaml", "--spread", "-3s"),
        ("--env", "a.yaml", "--cron", "daily"),
        ("--env", "a.yaml", "--history", "chaos-history"),
        ("--env", "a.yaml", "--history", "postgresql://db/chaos"),
        ("--env", "a.yaml", "--install", "pip install ${{ inputs.x }}"),
        ("--env", "a.yaml", "--install", "pip\ninstall"),
        ("--env", "a.yaml", "--runs-on", "a: b"),
        (),
    ],
)
def test_init_rejects_unsafe_arguments(own_state: Path, words: tuple[str, ...]) -> None:
    """No argument can become an expression, a path outside the repository, or a second command."""
    assert run(["pipelines", "init", "github", *words]) == 4
    assert list(own_state.iterdir()) == []


ROUTES = """\
version: 1
project: MeshKit
channels:
  - id: issues
    github: {repository: mesh/meshkit, token: {env: TOKEN}}
  - id: chat
    slack: {channel: C0123456789, token: {env: SLACK_TOKEN}}
routes:
  - {id: all, to: [issues, chat]}
"""


def test_route_secrets_reach_only_notify_steps(own_state: Path, capsys: pytest.CaptureFixture[str], golden) -> None:
    """Only notify steps get the routes' secrets. Issue write permission is requested only if GitHub's own token is used."""
    (own_state / "chaos-notify.yaml").write_text(ROUTES.replace("TOKEN}}", "GITHUB_TOKEN}}", 1))
    assert run([*INIT, "--routes", "chaos-notify.yaml"]) == 0
    assert capsys.readouterr().err == golden
    for name in ("nightly", "on-demand", "tell", "watch"):
        text = (own_state / f".github/workflows/chaos-{name}.yml").read_text()
        assert [place for place in list_steps(text) if "SLACK_TOKEN" in place[1].get("env", {})] == [
            (job, step) for job, step in list_steps(text) if re.search(r" ci (report|notify|watch) ", step.get("run", ""))
        ]
        writing = [job for job in parse_pipeline_yaml(text)["jobs"].values() if job["permissions"].get("issues")]
        assert len(writing) == 1
    (own_state / "chaos-notify.yaml").write_text(ROUTES)
    assert run([*INIT, "--routes", "chaos-notify.yaml", "--force"]) == 0
    assert "issues: write" not in (own_state / ".github/workflows/chaos-nightly.yml").read_text()


def list_steps(workflow: str) -> list[tuple[str, dict[str, Any]]]:
    """Return every step of a workflow with the id of its job."""
    return [(name, step) for name, job in parse_pipeline_yaml(workflow)["jobs"].items() for step in job["steps"]]


@pytest.mark.parametrize("text", [None, "version: 1\n", ROUTES.replace("{env: TOKEN}", "{env: GITHUB_PAT}")])
def test_init_with_invalid_routes_writes_nothing(own_state: Path, text: str | None) -> None:
    """Secret names come from the routes file, so it must exist, be valid and use only names that GitHub allows."""
    if text is not None:
        (own_state / "chaos-notify.yaml").write_text(text)
    assert run([*INIT, "--routes", "chaos-notify.yaml"]) == 4
    assert not (own_state / ".github").exists()


def test_allow_commands_never_applies_to_pull_requests(own_state: Path) -> None:
    """Nightly, on-demand and recovery workflows may run commands, but a pull request never may."""
    assert run([*INIT, "--simulated", "mesh.yaml", "--allow-commands"]) == 0
    folder = own_state / ".github/workflows"
    allowed = {path.stem for path in folder.glob("*.yml") if "--allow-commands" in path.read_text().partition("\njobs:")[2]}
    assert allowed == {"chaos-nightly", "chaos-on-demand", "chaos-recover"}


def test_init_deploys_to_pages_only_on_request(own_state: Path, capsys: pytest.CaptureFixture[str], golden) -> None:
    """A public page is opt-in. Only its job gets the deploy permission, and Azure rejects the option."""
    nightly = own_state / ".github/workflows/chaos-nightly.yml"
    assert run(INIT) == 0
    jobs = parse_pipeline_yaml(nightly.read_text())["jobs"]
    assert "dashboard" in jobs
    assert "pages" not in jobs
    assert "pages-artifact" not in nightly.read_text()
    assert run([*INIT, "--pages", "--force"]) == 0
    jobs = parse_pipeline_yaml(nightly.read_text())["jobs"]
    writing = {name: [right for right, may in job["permissions"].items() if may == "write"] for name, job in jobs.items()}
    assert {name: rights for name, rights in writing.items() if rights} == {
        "start": ["contents"],
        "report": ["contents"],
        "pages": ["pages", "id-token"],
    }
    capsys.readouterr()
    assert run(["pipelines", "init", "azure", *INIT[3:], "--pages"]) == 4
    assert capsys.readouterr().err == golden


def test_check_exit_codes_and_positions(own_state: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Check exits with 0 if clean, 1 on problems, 2 if nothing was checked and 4 if unreadable. Every format has positions."""
    assert run(["pipelines", "check"]) == 2
    assert run(INIT) == 0
    assert run(["pipelines", "check"]) == 0
    nightly = own_state / ".github" / "workflows" / "chaos-nightly.yml"
    nightly.write_text(
        nightly.read_text().replace("exec meshkit-chaos ci run --trusted-branch main", "meshkit-chaos ci run || true")
    )
    capsys.readouterr()
    assert run(["pipelines", "check"]) == 1
    assert "[MP115 not-plain-command]" in capsys.readouterr().out
    assert run(["pipelines", "check", "--format", "json", ".github/workflows"]) == 1
    problem, edited = json.loads(capsys.readouterr().out)
    assert edited["rule"] == "MP135 edited-pipeline"
    line = nightly.read_text().split("\n")[problem["line"] - 1]
    assert line[problem["column"] - 1 :].startswith("meshkit-chaos ci run")
    assert run(["pipelines", "check", "--format", "github"]) == 1
    assert capsys.readouterr().out.startswith("::error file=.github/workflows/chaos-nightly.yml,line=")
    nightly.write_text("jobs: [")
    assert run(["pipelines", "check"]) == 4
    assert run(["pipelines", "check", "nowhere.yml"]) == 4


@pytest.mark.parametrize(("options", "expected"), [([], "git:origin#chaos-history"), (["--history=s3://a/b"], "s3://a/b")])
def test_new_project_file_names_the_history(own_state, options, expected) -> None:
    """`history pull` then reads what the generated jobs store."""
    assert run([*INIT, *options]) == 0
    assert parse_pipeline_yaml((own_state / "chaos-project.yaml").read_text())["history"] == expected


def test_check_does_not_pass_without_meshkit_chaos(own_state: Path) -> None:
    """If no file calls meshkit-chaos, nothing was checked and the exit code is 2."""
    (own_state / "a.yml").write_text("jobs:\n  a:\n    steps:\n    - run: make\n")
    assert run(["pipelines", "check", "a.yml"]) == 2


@pytest.mark.parametrize(("program", "advice"), [("etcd", "meshkit-chaos[lab]"), ("/usr/bin/etcd", "etcd-server")])
def test_init_names_the_package_that_provides_the_members_program(own_state, capsys, program, advice):
    """The extra installs etcd into the virtual environment, so it does not help a command with a full path."""
    (own_state / "own.yaml").write_text(
        f"version: 1\nname: own\nkind: process\nmembers: {{count: 1, name: a}}\ncommand: [{program}]\n"
    )
    assert run([*INIT[:4], "own.yaml", "--install", "pip install meshkit-chaos@git+https://git.invalid/x@v1"]) == 0
    printed = capsys.readouterr().err
    assert [one for one in ("meshkit-chaos[lab]", "etcd-server") if one in printed] == [advice]


def test_init_warns_if_pull_requests_would_need_a_secret(own_state, capsys):
    """Every comparison would fail."""
    (own_state / "own.yaml").write_text(ATTACHED_ENVIRONMENT + "secrets: {TOKEN: {env: MESH_TOKEN}}\n")
    assert run([*INIT, "--compare=own.yaml"]) == 0
    assert "own.yaml reads MESH_TOKEN" in capsys.readouterr().err
