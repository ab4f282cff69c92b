"""Generated jobs get the privileges and credentials that their scenarios need, and no others."""

import re
import subprocess
from pathlib import Path

import pytest

from meshkit_chaos.ci.jobs.context import JobContext
from meshkit_chaos.ci.jobs.run import RunJobOptions, list_job_needs
from meshkit_chaos.cli.app import run
from meshkit_chaos.environments.needs import privileges_of
from meshkit_chaos.run.request import Shard
from meshkit_chaos.scenario.project.lookup import project_or_defaults
from tests.support.ci.pipelines.shipped_pipelines import parse_pipeline_yaml

PROCESSES = """\
version: 1
name: web
kind: process
members: {count: 2, name: "node-${index}"}
ports: [http]
command: [python3, -m, http.server, "${member.port.http}"]
"""
COMPOSE = "version: 1\nname: web\nkind: compose\ncompose: {files: [compose.yaml]}\nmembers: {service: node, replicas: 2}\n"
FAULTS = {
    "kill": "",
    "cpu-pressure": ", with: {share: 5%}",
    "io-pressure": ", with: {rate: 1mb}",
    "power-loss": "",
    "partition": "",
}


def write_project(environment, *faults, folder=Path()):
    scenarios = "".join(
        f"  - {{id: {fault}, title: Recovers, steady_state: {{for: 1s, indicators: [up]}}, "
        f"objectives: [{{recover: up, within: 9s}}], "
        f"steps: [{{fault: {fault}, target: {{count: 1}}, hold: 3s{FAULTS[fault]}}}]}}\n"
        for fault in faults
    )
    indicators = 'indicators: {up: {probe: {tcp: {address: "${member.host}:80"}, need: all}}}'
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "web.yaml").write_text(environment)
    (folder / "chaos-scenarios.yaml").write_text(f"version: 1\nenvironment: web.yaml\n{indicators}\nscenarios:\n{scenarios}")


def generate(platform, *options):
    assert run(["pipelines", "init", platform, "--install=true", "--force", *options]) == 0
    return {path.as_posix(): path.read_text() for path in Path().rglob("*.yml")}


@pytest.mark.parametrize("platform", ["github", "azure", "gitlab"])
@pytest.mark.parametrize(
    ("environment", "fault", "expected"),
    [
        (PROCESSES, "kill", set()),
        (PROCESSES, "cpu-pressure", {"--sudo"}),
        (PROCESSES + "disk: 64mb\n", "power-loss", {"--sudo"}),
        (PROCESSES + "network: isolated\n", "partition", {"userns"}),
        (COMPOSE, "cpu-pressure", {"dind"}),
    ],
)
def test_jobs_ask_only_for_what_the_scenarios_need(own_state, capsys, platform, environment, fault, expected):
    """GitLab's jobs cannot change the runner, so a note names its setting. Pull request jobs ask for nothing."""
    write_project(environment, "kill", *([fault] if fault != "kill" else []))
    files = generate(platform)
    asked = {word for word in ("--sudo", "userns", "dind") if word in "".join(files.values())}
    assert asked == expected - {"userns" if platform == "gitlab" else "dind"}
    assert not any("sudo" in text for name, text in files.items() if "pull-request" in name)
    assert ("privileged = true" in capsys.readouterr().err) == (platform == "gitlab" and bool(expected))


@pytest.mark.parametrize("platform", ["github", "azure"])
def test_the_settings_of_own_runners_are_not_changed(own_state, capsys, platform):
    """They would outlast the job. A note says what such a runner must provide."""
    write_project(PROCESSES + "network: isolated\n", "partition")
    for text in generate(platform, "--runs-on=lab").values():
        assert text.count("sysctl") == text.count("runner.environment == 'github-hosted'")
    assert "your own runners must provide network namespaces" in capsys.readouterr().err


@pytest.mark.parametrize("platform", ["github", "azure", "gitlab"])
@pytest.mark.parametrize(
    ("environment", "fault", "cause"),
    [
        (PROCESSES, "cpu-pressure", "the fault cpu-pressure"),
        (PROCESSES + "network: isolated\n", "partition", "isolated network"),
    ],
)
def test_the_check_names_a_changed_need(own_state, capsys, platform, environment, fault, cause):
    """Nobody has edited the pipelines, and on GitLab their jobs may not even differ."""
    write_project(PROCESSES, "kill")
    Path("chaos-project.yaml").write_text("version: 1\nrelease_jobs: []\n")

    def check():
        capsys.readouterr()
        assert run(["pipelines", "check"]) == 0
        return " ".join("".join(capsys.readouterr()).split())

    generate(platform)
    write_project(environment, "kill", fault)
    output = check()
    assert ("MP132" in output, cause in output, "MP135" in output) == (True, True, False)
    assert ("privileged = true" in output) == (platform == "gitlab")
    generate(platform)
    assert "MP13" not in check()
    write_project(PROCESSES, "kill")
    assert "no longer need" in check()


def test_only_the_jobs_of_an_environment_get_its_privileges(own_state):
    """A job without an environment runs in all of them, so the conditions list the environments to skip."""
    write_project(PROCESSES, "kill")
    Path("net.yaml").write_text(PROCESSES + "network: isolated\n")
    Path("boxes.yaml").write_text(COMPOSE)
    options = ("--env=web.yaml", "--env=net.yaml", "--env=boxes.yaml")
    jobs = parse_pipeline_yaml(generate("github", *options)[".github/workflows/chaos-nightly.yml"])["jobs"]
    (step,) = (step for step in jobs["chaos"]["steps"] if "sysctl" in step.get("run", ""))
    assert step["if"].endswith("""&& !contains(fromJSON('["web.yaml", "boxes.yaml"]'), matrix.environment)""")
    steps = parse_pipeline_yaml(generate("azure", *options)["azure-pipelines/chaos-run-steps.yml"])["steps"]
    (step,) = (step for step in steps if "sysctl" in str(step))
    assert list(step) == ["${{ if notIn(parameters.environment, 'web.yaml', 'boxes.yaml') }}"]
    extended = re.findall(r"^chaos-run-\d:\n  extends: (.*)", generate("gitlab", *options)[".gitlab/chaos.yml"], re.MULTILINE)
    assert [".chaos-docker" in names for names in extended] == [False, False, True]


def write_tagged_project(environment, fault):
    """Write a smoke scenario that needs no privilege, and a second file whose untagged scenario needs one."""
    write_project(environment, fault, folder=Path("more"))
    write_project(PROCESSES, "kill")
    file = Path("chaos-scenarios.yaml")
    file.write_text(file.read_text().replace("title:", "tags: [smoke], title:"))
    return "--file=chaos-scenarios.yaml", "--file=more/chaos-scenarios.yaml", "--tag=smoke"


@pytest.mark.parametrize(
    ("environment", "fault", "word"),
    [(PROCESSES + "network: isolated\n", "partition", "userns"), (PROCESSES, "cpu-pressure", "--sudo")],
)
def test_the_nightly_job_gets_only_what_its_tags_select_on_github(own_state, capsys, environment, fault, word):
    """The on-demand job can run any scenario. The check notices when a scenario joins the nightly run."""
    Path("chaos-project.yaml").write_text("version: 1\nrelease_jobs: []\n")
    files = generate("github", *write_tagged_project(environment, fault))
    assert [word in files[f".github/workflows/chaos-{name}.yml"] for name in ("nightly", "on-demand")] == [False, True]
    assert (run(["pipelines", "check"]), "MP13" in "".join(capsys.readouterr())) == (0, False)
    file = Path("more/chaos-scenarios.yaml")
    file.write_text(file.read_text().replace("title:", "tags: [smoke], title:"))
    assert (run(["pipelines", "check"]), "MP132" in "".join(capsys.readouterr())) == (0, True)
    assert word in generate("github")[".github/workflows/chaos-nightly.yml"]


def test_the_nightly_job_gets_only_what_its_tags_select_on_azure(own_state):
    """The two kinds of job share their steps, so the step has a condition."""
    files = generate("azure", *write_tagged_project(PROCESSES + "network: isolated\n", "partition"))
    (step,) = (
        step for step in parse_pipeline_yaml(files["azure-pipelines/chaos-run-steps.yml"])["steps"] if "sysctl" in str(step)
    )
    assert list(step) == ["${{ if ne(parameters.trigger, 'nightly') }}"]


def test_the_nightly_job_gets_only_what_its_tags_select_on_gitlab(own_state):
    """Only the on-demand job gets the Docker Engine."""
    text = generate("gitlab", *write_tagged_project(COMPOSE, "kill"))[".gitlab/chaos.yml"]
    extended = dict(re.findall(r"^chaos-(run|on-demand):\n  extends: (.*)", text, re.MULTILINE))
    assert {job: ".chaos-docker" in names for job, names in extended.items()} == {"run": False, "on-demand": True}


@pytest.mark.parametrize(
    ("line", "code"),
    [
        ("pip install git+https://ci:hunter2@git.invalid/x", 4),
        ("pip install git+https://hunter2@git.invalid/x", 4),
        ('pip install "https://files.invalid/x.whl?private_token=hunter2"', 4),
        ('curl -H "Authorization: Bearer hunter2" -O https://files.invalid/x.whl', 4),
        ('curl -H "Authorization: Bearer $TOKEN" -O https://files.invalid/x.whl', 0),
        ('pip install "meshkit-chaos[lab] @ git+https://ci:${TOKEN}@git.invalid/x@1a2b3c"', 0),
        ("pip install --user git+https://git.invalid:8443/x@v1", 0),
        ("pip install 'meshkit-chaos @ https://files.invalid/x.whl#sha256=1a2b3c'", 0),
        ("pip install git+ssh://git@git.invalid/x", 0),
    ],
)
def test_a_credential_in_the_install_command_is_rejected(own_state, capsys, line, code):
    """It is neither written nor printed."""
    write_project(PROCESSES, "kill")
    assert run(["pipelines", "init", "github", f"--install={line}", "--install-secret=TOKEN"]) == code
    assert "hunter2" not in "".join((*capsys.readouterr(), *(path.read_text() for path in Path().rglob("*.yml"))))


def test_a_credential_in_recorded_options_is_not_printed(own_state, capsys):
    """An earlier version may have written it into the header."""
    write_project(PROCESSES, "kill")
    generate("github", "--install=pip install https://ci:$TOKEN@files.invalid/x.whl")
    nightly = Path(".github/workflows/chaos-nightly.yml")
    nightly.write_text(nightly.read_text().replace("$TOKEN", "hunter2"))
    assert run(["pipelines", "init", "github", "--force"]) == 4
    assert "hunter2" not in "".join(capsys.readouterr())


def test_a_hosted_cluster_is_prepared_beside_one_with_its_own_agents(own_state):
    """On Azure, the run and recovery jobs change only a hosted agent, and only if its cluster needs that."""
    write_project(PROCESSES, "kill")
    Path("net.yaml").write_text(PROCESSES + "network: isolated\n")
    clusters = "{id: hosted, environment: net.yaml}, {id: own, environment: net.yaml, runs_on: [lab]}"
    Path("clusters.yaml").write_text(f"{{version: 1, clusters: [{clusters}, {{id: plain, environment: web.yaml}}]}}")
    files = {Path(name).stem: parse_pipeline_yaml(text) for name, text in generate("azure", "--matrix=clusters.yaml").items()}
    (step,) = (step for step in files["chaos-run-steps"]["steps"] if "sysctl" in str(step))
    assert list(step) == ["${{ if notIn(parameters.cluster.CLUSTER, 'plain', 'own') }}"]
    assert ["sysctl" in str(job) for job in files["chaos-recover"]["jobs"]] == [True, False, False]


def test_an_invalid_scenario_file_does_not_remove_privileges(own_state, capsys):
    """Its needs are unknown, so nothing is generated, and the check does not advise that."""
    write_project(PROCESSES, "cpu-pressure")
    before, file = generate("github", "--env=web.yaml"), Path("chaos-scenarios.yaml")
    file.write_text(file.read_text().replace("fault: cpu-pressure", "fault: cpupressure"))
    assert run(["pipelines", "init", "github", "--force"]) == 4
    assert {name: Path(name).read_text() for name in before} == before
    run(["pipelines", "check"])
    assert "no longer need" not in "".join(capsys.readouterr())


def test_gitlab_replaces_the_shell_that_held_the_secrets(own_state):
    """/proc would still show the variables that the shell has unset."""
    write_project(PROCESSES, "kill")
    text = generate("gitlab", "--login-secret=REGISTRY", "--native", "--bisect=1h")[".gitlab/chaos.yml"]
    calls = re.findall(r"(\S+) meshkit-chaos ci (run|check|bisect|recover --persistent)", text)
    assert set(calls) == {("exec", command) for command in ("run", "check", "bisect", "recover --persistent")}


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        (RunJobOptions(), {"cgroup"}),
        (RunJobOptions(scenarios=("kill",)), set()),
        (RunJobOptions(shard=Shard(1, 2)), set()),
        (RunJobOptions(shard=Shard(2, 2)), {"cgroup"}),
    ],
)
def test_a_job_obtains_only_what_its_own_scenarios_need(own_state, options, expected):
    """A shard or an on-demand run without resource faults does not use sudo."""
    write_project(PROCESSES, "kill", "cpu-pressure")
    assert privileges_of(list_job_needs(JobContext(), project_or_defaults(), options, None, None, None)) == expected


def test_credentials_reach_only_their_steps_on_github(own_state):
    """Every job installs. Only jobs that run scenarios for a branch log in."""
    write_project(PROCESSES, "kill")
    options = ("--install-secret=INDEX", "--login-secret=REGISTRY", "--login-secret=GITHUB_TOKEN", "--oidc")
    files = generate("github", *options, "--compare=web.yaml")
    logging_in = set()
    for name, text in files.items():
        for job_id, job in parse_pipeline_yaml(text).get("jobs", {}).items():
            readers = {
                secret: {step.get("uses") for step in job["steps"] if f"secrets.{secret}" in str(step)}
                for secret in ("INDEX", "REGISTRY")
            }
            assert readers["INDEX"] == ({"./.github/actions/chaos-setup"} if job_id != "override" else set())
            assert readers["REGISTRY"] <= {"./.github/actions/chaos-login"}
            assert ({"id-token", "packages"} <= job.get("permissions", {}).keys()) == bool(readers["REGISTRY"])
            logging_in |= {Path(name).stem} if readers["REGISTRY"] else set()
    assert logging_in == {"chaos-nightly", "chaos-on-demand", "chaos-recover"}
    assert "INDEX: {required: false}" in files[".github/workflows/chaos-release-gate.yml"]
    assert "--holds-secrets" in files[".github/workflows/chaos-nightly.yml"]


@pytest.mark.parametrize("platform", ["github", "azure", "gitlab"])
def test_the_login_steps_are_kept_and_pass_the_check(own_state, platform):
    """The options are remembered, and the user's file is never overwritten."""
    write_project(COMPOSE, "kill")
    Path("chaos-project.yaml").write_text("version: 1\nrelease_jobs: []\n")
    before = generate(platform, "--install-secret=INDEX", "--login-secret=REGISTRY", "--oidc")
    login = next(name for name in before if "chaos-login" in name)
    Path(login).write_text(edited := before[login].replace('"true"', '"docker login"'))
    assert generate(platform) == before | {login: edited}
    assert run(["pipelines", "check"]) == 0
    changed = "".join(text for name, text in generate(platform, "--login-secret=OTHER", "--no-oidc").items() if name != login)
    assert "OTHER" in changed.replace("--login-secret=OTHER", "")
    assert ("unset OTHER CHAOS_ID_TOKEN" in changed) == (platform == "gitlab")


@pytest.mark.parametrize(
    "option",
    ["--login-secret=CHAOS_GIT_TOKEN", "--install-secret=GITHUB_TOKEN", "--install-secret=A B", "--login-secret=GITHUB_X"],
)
def test_unsafe_secrets_are_rejected(own_state, option):
    """Nothing is written for a name that is invalid, or whose secret may write."""
    write_project(PROCESSES, "kill")
    assert run(["pipelines", "init", "github", option]) == 4
    assert not list(Path().rglob("*.yml"))


def test_a_project_in_a_subdirectory_gets_pipelines_in_the_root(own_state, monkeypatch):
    """The project file moves there with all its paths, and the jobs find the scenarios."""
    subprocess.run(["git", "init", "-q"], check=True)
    (store := own_state / "services/store").mkdir(parents=True)
    monkeypatch.chdir(store)
    assert run(["init", "--simulated"]) == 0
    with Path("chaos-project.yaml").open("a") as file:
        file.write("inputs: [conf, ../shared]  # ours\n")
    Path("chaos-overrides.yaml").write_text("version: 1\noverrides: []\n")
    for _ in range(2):
        assert run(["pipelines", "init", "github", "--force", "--simulated=simulated-mesh.yaml"]) == 0
        assert run(["lint"]) == 0
    assert run(["pipelines", "check"]) == 0
    project = parse_pipeline_yaml((own_state / "chaos-project.yaml").read_text())
    assert project["inputs"] == ["services/store/conf", "services/shared"]
    assert project["simulated"] == "services/store/simulated-mesh.yaml"
    assert (own_state / ".github/workflows/chaos-nightly.yml").exists()
    assert (own_state / "chaos-overrides.yaml").exists()
    assert not (store / "chaos-project.yaml").exists()
    monkeypatch.chdir(own_state)
    assert run(["ci", "run"]) == 0


def test_a_second_project_in_the_repository_is_rejected(own_state, capsys):
    """Its pipelines would replace those of the first. The hint names the key that makes both run."""
    subprocess.run(["git", "init", "-q"], check=True)
    for name in ("a", "b"):
        write_project(PROCESSES, "kill", folder=Path(name))
    before = generate("github", "--dir=a")
    assert run(["pipelines", "init", "github", "--force", "--dir=b"]) == 4
    assert "add b/chaos-scenarios.yaml to `scenarios`" in capsys.readouterr().err
    assert generate("github") == before
