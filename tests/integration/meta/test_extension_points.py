"""A forgotten step in adding an objective type, a container limit or a CI platform fails one of these tests, or mypy."""

import json
import re
from pathlib import Path
from typing import get_args

import pytest
import yaml

from meshkit_chaos.ci.pipelines.platforms.parser import read_definition
from meshkit_chaos.ci.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.cli.app import run
from meshkit_chaos.scenario.loading import load_scenarios
from meshkit_chaos.scenario.schema.objectives import ObjectiveText
from meshkit_chaos.scenario.to_yaml import scenario_to_yaml
from meshkit_chaos.slo import Form
from meshkit_chaos.slo.objective import OBJECTIVE_TYPES
from tests.support.paths import ROOT


@pytest.mark.parametrize("form", get_args(Form))
def test_every_objective_type_is_registered_parsed_evaluated_and_written_back(form, tmp_path, monkeypatch):
    """Its example gets a pass or a fail in the simulator, and the manual has its key."""
    monkeypatch.chdir(tmp_path)
    assert run(["init", "--simulated"]) == 0
    file = read_example_file()
    file["scenarios"][0]["objectives"] = [yaml.safe_load(OBJECTIVE_TYPES[form].example) | {"id": "it"}]
    Path("chaos-scenarios.yaml").write_text(yaml.safe_dump(file, sort_keys=False))
    assert run(["plan"]) == 0
    assert run(["run", "--out", "out"]) in {0, 1}
    (scenario,) = load_scenarios(Path("chaos-scenarios.yaml").read_bytes(), path="a").value.scenarios
    assert scenario.objectives[0].form == form
    assert json.loads(Path("out/verdict.json").read_text())["scenarios"][0]["objectives"]["it"] in {"pass", "fail"}
    rewritten = load_scenarios(scenario_to_yaml(scenario, environment=None).encode(), path="b").value
    assert rewritten.scenarios[0].objectives == scenario.objectives
    assert f"`{form}`" in (ROOT / "docs/background/glossary.md").read_text()
    finding = next(one for one in json.loads(Path("out/verdict.json").read_text())["runs"][0]["findings"] if one["id"] == "it")
    assert (finding["share"] is not None) == (OBJECTIVE_TYPES[form].measures == "share")
    assert run(["run", "--control", "--out", "control"]) in {0, 1}
    (control,) = (json.loads(file.read_text()) for file in Path("control").glob("runs/*/????*/verdict.json"))
    assert not any("crashed" in one["sentence"] for one in control["findings"])


@pytest.mark.parametrize("form", get_args(Form))
def test_the_example_of_an_objective_type_sets_every_key(form, tmp_path, monkeypatch):
    """No key has its default value, so the previous test notices one that is not written back."""
    monkeypatch.chdir(tmp_path)
    models = (get_args(option)[0] for option in get_args(get_args(ObjectiveText)[0]))
    (keys,) = (set(model.model_fields) for model in models if form in model.model_fields)
    example = yaml.safe_load(OBJECTIVE_TYPES[form].example)
    assert set(example) == keys - {"id", "informational"}
    assert run(["init", "--simulated"]) == 0
    whole = load_objective(example)
    assert [key for key in example if load_objective({k: v for k, v in example.items() if k != key}) == whole] == []


def load_objective(keys):
    """Return the objective that these keys describe in the example file, or None if they are invalid."""
    file = read_example_file()
    file["scenarios"][0]["objectives"] = [keys]
    loaded = load_scenarios(yaml.safe_dump(file, sort_keys=False).encode(), path="a").value
    return loaded and loaded.scenarios[0].objectives[0]


def read_example_file():
    """Return the scenario file that ``init`` wrote, with workloads and a proxy for the objectives that need one."""
    environment = Path(yaml.safe_load(Path("chaos-scenarios.yaml").read_text())["environment"])
    proxied = {"dependencies": [{"name": "api", "ports": ["http"]}], "proxies": {"api": {"protocol": "http"}}}
    environment.write_text(yaml.safe_dump(yaml.safe_load(environment.read_text()) | proxied))
    numbers = {"model": "set", "program": {"command": ["client"], "operations": ["add", "read"]}}
    traffic = {"model": "requests", "http": {"url": "http://${member.host}/"}}
    file = yaml.safe_load(Path("chaos-scenarios.yaml").read_text())
    file["indicators"]["one-leader"] = {"alert": "sum(etcd_server_is_leader) != 1"}  # only an alert can be `pending`
    return file | {"workloads": {"numbers": numbers, "traffic": traffic}}


def run_objectives(*objectives):
    """Run a harmless fault and then a leader kill in the simulator, and return the findings on the objectives by id."""
    file = read_example_file()
    steps = [
        {"fault": "cpu-pressure", "id": "harmless", "target": {"role": "leader"}, "with": {"share": "90%"}, "hold": "3s"},
        {"fault": "kill", "id": "kill", "target": {"role": "leader"}, "hold": "6s"},
    ]
    file["scenarios"] = [{"id": "both", "title": "Two faults", "steps": steps, "objectives": list(objectives)}]
    Path("both.yaml").write_text(yaml.safe_dump(file, sort_keys=False))
    assert run(["run", "--file", "both.yaml", "--out", "out", "--seed", "1"]) in {0, 1, 2}
    return {finding["id"]: finding for finding in json.loads(Path("out/verdict.json").read_text())["runs"][0]["findings"]}


@pytest.mark.parametrize("form", get_args(Form))
def test_only_a_recovery_objective_reports_or_takes_over_a_recovery(form, tmp_path, monkeypatch):
    """A type that measures something else must declare that, or the slow recovery after the kill would go unevaluated."""
    monkeypatch.chdir(tmp_path)
    assert run(["init", "--simulated"]) == 0
    kind = OBJECTIVE_TYPES[form]
    example = yaml.safe_load(kind.example) | {"id": "it"}
    example = {key: value for key, value in example.items() if key not in {"after", "onset_within"}}
    if kind.starts_at == "injection":
        example |= {"after": "kill", "within": "500ms"}
    found = run_objectives({"converge": "one-leader", "id": "slow", "within": "500ms", "disturbance": "optional"}, example)
    assert "fail" in {found["slow"]["verdict"], found["it"]["verdict"]}
    if kind.measures != "recovery":
        assert (found["slow"]["verdict"], found["it"]["measured"]) == ("fail", None)


@pytest.mark.parametrize("name", PLATFORMS)
def test_every_platform_recognises_and_accepts_its_own_pipelines(name, tmp_path, monkeypatch):
    """Every template is used, every generated file belongs to the platform, and the manual names the platform."""
    monkeypatch.chdir(tmp_path)
    platform = PLATFORMS[name]
    templates = {
        *platform.templates,
        *platform.user_templates,
        *platform.login_templates,
        *platform.notification_templates,
        *platform.comparison_templates,
    }
    folder = ROOT / "src/meshkit_chaos/ci/pipelines/templates" / name
    assert {file.name for file in folder.glob("[!_]*.j2")} == templates
    assert run(["init", "--simulated"]) == run(["pipelines", "init", name, "--env", "simulated-mesh.yaml"]) == 0
    files = [*platform.templates.values(), *platform.user_templates.values()]
    text = "".join(Path(file).read_text() for file in files)
    assert set(re.findall(r"meshkit-chaos ci (\w+)", text)) >= {"run", "recover", "report", "gate", "check", "dashboard"}
    assert f"# Options: meshkit-chaos pipelines init {name}" in text
    assert platform.user_templates, "there is no file for the user's setup steps"
    assert {read_definition(Path(file).read_bytes(), path=file).platform for file in files} == {name}
    assert run(["pipelines", "check", *files]) == 0
    assert set(map(Path, files)) <= {path for pattern in platform.file_patterns for path in Path().glob(pattern)}
    assert any(f"pipelines init {name}" in page.read_text() for page in ROOT.glob("docs/automate/ci*.md"))


@pytest.mark.parametrize("name", PLATFORMS)
@pytest.mark.parametrize(
    ("options", "expected"),
    [
        (["--tag", "smoke"], "smoke"),
        (["--shards", "2"], "2/2"),
        (["--control"], "control: true"),
        (["--allow-commands"], "--allow-commands"),
        (["--spread", "7s"], "7s"),
        (["--env", "other.yaml"], "other.yaml"),
        (["--file", "other-scenarios.yaml"], "other-scenarios.yaml"),
        (["--runs-on", "our-runner"], "our-runner"),
        (["--routes", "routes.yaml"], "routes.yaml"),
        (["--history-runs-on", "our-runner"], "our-runner"),
        (["--history", "s3://bucket/chaos"], "AWS_SECRET_ACCESS_KEY"),
        (["--native"], "chaos-binaries"),
        (["--branch", "trunk"], "trunk"),
        (["--install", "pip install ours"], "pip install ours"),
    ],
)
def test_every_platform_honours_or_rejects_an_option(name, options, expected, tmp_path, monkeypatch):
    """An option that the templates ignored would make the nightly run differ from what the user asked for."""
    monkeypatch.chdir(tmp_path)
    assert run(["init", "--simulated"]) == 0
    path = Path("chaos-scenarios.yaml")
    file = yaml.safe_load(path.read_text())
    file["scenarios"] = [file["scenarios"][0] | {"id": each, "tags": ["smoke"]} for each in ("one", "two")]
    path.write_text(yaml.safe_dump(file, sort_keys=False))
    Path("other-scenarios.yaml").write_text(path.read_text())
    Path("other.yaml").write_text(Path("simulated-mesh.yaml").read_text())
    channel = "{id: chat, webhook: {url: {env: HOOK}, secret: {env: HOOK_SECRET}}}"
    Path("routes.yaml").write_text(f"{{version: 1, project: p, channels: [{channel}], routes: [{{id: all, to: [chat]}}]}}")
    texts = []
    for words in ([], options):
        rejected = bool(words) and words[0] in PLATFORMS[name].unsupported_options
        assert run(["pipelines", "init", name, "--env", "simulated-mesh.yaml", "--force", *words]) == 4 * rejected
        if rejected:
            return
        files = ("chaos-project.yaml", *PLATFORMS[name].templates.values())
        lines = (line for file in files for line in Path(file).read_text().splitlines())
        texts.append("\n".join(line for line in lines if "pipelines init" not in line and not line.lstrip().startswith("#")))
    assert texts[1].count(expected) > texts[0].count(expected)
