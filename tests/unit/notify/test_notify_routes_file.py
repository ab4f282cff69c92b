"""Tests of routes files: valid ones load, invalid ones are reported with a position and no secrets, and the schema agrees."""

from pathlib import Path
from typing import Any

import pytest
from jsonschema import Draft7Validator

from meshkit_chaos.notify.channels.alertmanager.sender import Alertmanager
from meshkit_chaos.notify.channels.mail.sender import Email
from meshkit_chaos.notify.channels.slack.sender import SlackBot
from meshkit_chaos.notify.routes.loader import load_routing
from meshkit_chaos.notify.routes.schema import notify_reference, notify_schema
from meshkit_chaos.notify.routes.settings import NotifyRules
from meshkit_chaos.scenario.lint.similar_names import ScenarioLabels
from meshkit_chaos.scenario.yaml.parser import parse_yaml
from meshkit_chaos.scenario.yaml.problem_formatting import github_annotations, render_problems
from meshkit_chaos.scenario.yaml.rules import RULES
from tests.support.golden_files import check_golden
from tests.support.paths import ROOT, SUPPORT

HERE = SUPPORT / "notify"
GOOD = sorted((HERE / "good").glob("*-notify.yaml"))
BAD = sorted((HERE / "bad").glob("*-notify.yaml"))


def schema_problems(file: Path) -> list[Any]:
    root = parse_yaml(file.read_bytes(), path=file.name).root
    assert root is not None
    return list(Draft7Validator(notify_schema()).iter_errors(root.data))


@pytest.mark.parametrize("file", GOOD, ids=lambda file: file.stem)
def test_valid_routes_file_loads_without_problems(file: Path) -> None:
    """A valid routes file loads without errors or warnings, and matches the JSON Schema."""
    loaded = load_routing(file.read_bytes(), path=file.name)
    assert render_problems(loaded.problems, {file.name: file.read_bytes()}) == ""
    assert schema_problems(file) == []
    assert loaded.value is not None


@pytest.mark.parametrize("file", BAD, ids=lambda file: file.stem)
def test_invalid_routes_file_is_reported_with_its_position(file: Path) -> None:
    """An invalid routes file gives the problems in its golden file, with line, column, caret and hint."""
    loaded = load_routing(file.read_bytes(), path=file.name)
    check_golden(file.with_suffix(".txt"), render_problems(loaded.problems, {file.name: file.read_bytes()}))
    assert (loaded.value is not None) == ("warning" in file.name)
    assert file.name.split("-")[0].upper() in {problem.rule for problem in loaded.problems}


def test_name_similar_to_a_scenario_label_causes_a_warning() -> None:
    """An owner, module or tag that no scenario has, but that resembles one that exists, is flagged as a likely typo."""
    text = """version: 1
project: MeshKit
channels: [{id: chat, slack_webhook: {url: {env: A}}}]
owners: {Joerg Weiss: {slack: U1}, mesh-team: {slack: S1}}
routes: [{id: all, to: [chat]}, {id: some, to: [chat], modules: [leader-ship, Leadership, other], tags: ["night*"]}]
"""
    labels = ScenarioLabels(owners=("Jörg Weiß", "Mesh-Team"), modules=("leadership",), tags=("nightly",))
    problems = load_routing(text.encode(), path="chaos-notify.yaml", labels=labels).problems
    assert [(one.rule, one.severity, one.line, one.message.split("'")[1]) for one in problems] == [
        ("MC017", "warning", 4, "Joerg Weiss"),
        ("MC017", "warning", 5, "leader-ship"),
    ]


def test_every_routes_rule_has_an_invalid_example() -> None:
    """Each lint rule about routes and channels is triggered by one of the invalid example files."""
    reported = {problem.rule for file in BAD for problem in load_routing(file.read_bytes(), path=file.name).problems}
    assert {rule for rule in RULES if rule.startswith("MC4")} <= reported


@pytest.mark.parametrize(
    "file", [file for file in BAD if file.stem[:5] in ("mc011", "mc012", "mc014")], ids=lambda file: file.stem
)
def test_schema_rejects_structural_errors(file: Path) -> None:
    """The JSON Schema also rejects unknown keys, missing keys, and wrong types or values."""
    assert schema_problems(file)


def test_every_key_is_described() -> None:
    """The schema is valid draft 7, every key has a description, and all examples and defaults validate."""
    schema = notify_schema()
    Draft7Validator.check_schema(schema)
    for name, definition in {"document": schema, **schema["definitions"]}.items():
        assert definition.get("description"), name
        for key, found in definition["properties"].items():
            assert found.get("description", "").endswith("."), (name, key)
            one_key = {"definitions": schema["definitions"], **found}
            for example in (*found.get("examples", ()), *([found["default"]] if "default" in found else ())):
                assert list(Draft7Validator(one_key).iter_errors(example)) == [], (key, example)


def test_the_committed_reference_is_current() -> None:
    """The checked-in ``docs/reference/notify.md`` matches the reference that is generated from the grammar."""
    assert (ROOT / "docs" / "reference" / "notify.md").read_text("utf-8") == notify_reference()


@pytest.mark.parametrize(
    "line",
    [
        "slack: {channel: C0, token: SECRET-OF-OURS}",
        "slack: SECRET-OF-OURS",
        "teams: {url: SECRET-OF-OURS}",
        "teams: {url: SECRET-OF-OURS, tiemout: 4}",
        "webhook: {url: {env: A}, secret: SECRET-OF-OURS}",
        "webhok: {url: {env: A}, secret: SECRET-OF-OURS}",
        "slack: {channel: C0, token: {env: A}, tokn: SECRET-OF-OURS}",
        "email: {sender: a@b, to: [c@d], server: localhost, passwords: [SECRET-OF-OURS]}",
        "email: {sender: a@b, to: [c@d], server: localhost, user: a, password: SECRET-OF-OURS, port: many}",
        "alertmanager: {url: 'https://a:SECRET-OF-OURS@b', bearer: 7}",
        "github: {repository: a/b, token: SECRET-OF-OURS, api: 'https://x:SECRET-OF-OURS@y'}",
    ],
)
def test_inline_secret_is_rejected_and_never_printed(line: str) -> None:
    """A secret in the routes file is an error and appears in no output format, whatever else is wrong on its line."""
    data = f"version: 1\nproject: M\nchannels:\n  - {{id: a, {line}}}\nroutes: [{{id: r, to: [a]}}]\n".encode()
    loaded = load_routing(data, path="chaos-notify.yaml")
    assert loaded.value is None
    assert "MC405" in {problem.rule for problem in loaded.problems}
    shown = render_problems(loaded.problems, {"chaos-notify.yaml": data}) + github_annotations(loaded.problems)
    assert "OF-OURS" not in shown + str(loaded.problems)


def test_defaults_are_filled_in() -> None:
    """Omitted ports and rules get their documented defaults, and URLs lose their trailing slash."""
    loaded = load_routing((HERE / "good" / "everything-notify.yaml").read_bytes(), path="chaos-notify.yaml").value
    minimal = load_routing((HERE / "good" / "minimal-notify.yaml").read_bytes(), path="chaos-notify.yaml").value
    assert loaded is not None
    assert minimal is not None
    chat, mail, alerts = loaded.channel("mesh-chat"), loaded.channel("mail"), loaded.channel("alerts")
    assert isinstance(chat, SlackBot)
    assert chat.api == "https://slack.example.com/api"
    assert isinstance(mail, Email)
    assert mail.port == 465
    assert isinstance(alerts, Alertmanager)
    assert alerts.url == "http://[::1]:9093"
    assert minimal.rules == NotifyRules()
