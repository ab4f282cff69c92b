"""Tests that a bug in a plug-in is named as such, and that an unused plug-in is not imported."""

import json
import re
from pathlib import Path

import pytest

from tests.support.plugins.plugin_packages import (
    EXAMPLE,
    GROUPS,
    install_fake_package,
    project,
    run_with_plugins,
)

__all__ = ["project"]  # fixtures


@pytest.mark.sample(2)
@pytest.mark.parametrize("source", ["raise ImportError('no module named x')", "IT = 3", "import sys; sys.exit(0)", "def ("])
def test_a_broken_plugin_is_an_error_only_in_a_file_that_names_it(source):
    """Each error names the package and has a position."""
    site = [install_fake_package(source, **GROUPS)]
    Path("chaos-scenarios.yaml").write_text(Path("chaos-scenarios.yaml").read_text().replace("environment: web.yaml", ""))
    code, output = run_with_plugins(
        "lint", "--format=json", "-q", "web.yaml", "chaos-scenarios.yaml", "chaos-notify.yaml", site=site
    )
    problems = [problem for problem in json.loads(output) if problem["severity"] == "error"]
    assert (code, [problem["rule"] for problem in problems]) == (4, ["MC143"] * 3)
    assert all("broken 1.0" in problem["message"] and problem["line"] for problem in problems)


def test_unused_plugin_is_not_imported_and_cannot_override():
    """A plug-in is imported only if a file names it, and cannot replace a built-in. An import would leave a file behind."""
    source = "open('imported', 'w').close()"
    site = [
        install_fake_package(source, **GROUPS),
        install_fake_package(source, "usurper", faults="kill", environments="simulated", channels="webhook"),
    ]
    for file in Path().glob("*.yaml"):
        file.unlink()
    assert run_with_plugins("init", "--simulated")[0] == 0
    for words in (("run",), ("list", "faults"), ("notify", "init"), ("notify", "lint")):
        assert run_with_plugins(*words, site=site)[0] == 0
    assert not Path("imported").exists()


@pytest.mark.sample(2)
@pytest.mark.parametrize("field", ["pulls", "undone_by"])
def test_a_missing_comma_is_blamed_on_the_plugin(field):
    """A string would otherwise be read as one unsupported action per letter."""
    source = "from dataclasses import replace\nfrom meshkit_chaos.faults import CATALOGUE\n"
    source += f"IT = replace(CATALOGUE['pause'], kind='wedge', {field}=('pause'))"
    scenarios = Path("chaos-scenarios.yaml")
    scenarios.write_text(re.sub(r"fault: [\w-]+", "fault: wedge", scenarios.read_text()).replace("environment: web.yaml", ""))
    code, output = run_with_plugins("lint", site=[install_fake_package(source, faults="wedge")])
    assert code == 4
    assert f"`{field}` is the string 'pause'" in output


@pytest.mark.sample(2)
@pytest.mark.parametrize("name", ["count", "str"])
def test_an_unknown_parameter_type_is_blamed_on_the_plugin(name):
    """The message lists the types. Lint would otherwise crash on the first invalid value."""
    source = "from dataclasses import replace\nfrom meshkit_chaos.faults import CATALOGUE\nPAUSE = CATALOGUE['pause']\n"
    source += f"IT = replace(PAUSE, kind='wedge', parameters=(replace(PAUSE.parameters[0], type={name!r}),))"
    scenarios = Path("chaos-scenarios.yaml")
    scenarios.write_text(re.sub(r"fault: [\w-]+", "fault: wedge", scenarios.read_text()).replace("environment: web.yaml", ""))
    code, output = run_with_plugins("lint", site=[install_fake_package(source, faults="wedge")])
    assert (code, f"has the type {name!r}" in output) == (4, True), output


@pytest.mark.sample(3)
@pytest.mark.parametrize(
    ("function", "body", "verdict"),
    [
        ("inject", "None", "not-run"),
        ("inject", "1 / 0", "not-run"),
        ("revert", "()", "not-run"),
        ("revert", "('resume',)", "not-run"),
        ("inject", "__import__('sys').exit(0)", "not-run"),
        ("inject", "(Kill(_[0].targets[0]),)", "not-run"),
        ("inject", "tuple(map(Pause, _[0].members))", "not-run"),
        ("revert", "(Kill(_[0].targets[0]),)", "not-run"),
        ("revert", "tuple(map(Resume, set(_[0].members) - set(_[0].targets)))", "not-run"),
        ("effect", "__import__('sys').exit(0)", "invalid"),
        ("effect", "''", "invalid"),
        ("effect", "True", "invalid"),
        ("effect", "1 / 0", "invalid"),
    ],
)
def test_a_bug_in_a_plugin_fault_is_named_and_leaves_nothing(function, body, verdict):
    """A fault that cannot be reverted is never injected, and a broken effect check is no pass."""
    source = "from dataclasses import replace\nfrom meshkit_chaos.faults import CATALOGUE, Kill, Pause, Resume\n"
    source += f"IT = replace(CATALOGUE['pause'], kind='wedge', {function}=lambda *_: {body})"
    site = [install_fake_package(source, faults="wedge")]
    for file in Path().glob("*.yaml"):
        file.unlink()
    assert run_with_plugins("init", "--simulated")[0] == 0
    scenarios = Path("chaos-scenarios.yaml")
    scenarios.write_text(scenarios.read_text().replace("fault: kill", "fault: wedge"))
    code, output = run_with_plugins("run", "leader-killed", "--out", "out", site=site)
    assert code == 2, output
    assert f"the plug-in 'wedge' has a bug: its `{function}`" in " ".join(output.split())
    assert json.loads(Path("out/verdict.json").read_text())["scenarios"][0]["verdict"] == verdict


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("method", "bug", "code"),
    [
        ("send", "1 / 0", 5),
        ("send", "return None", 5),
        ("send", "raise SystemExit(0)", 5),
        ("send", "return channels.Delivered(receipt='ok')", 5),
        ("send", "return channels.Delivered(receipt=channels.Receipt(did='sent', reference=7))", 5),
        ("open", "1 / 0", 2),
        ("open", "return None", 2),
        ("settings", "raise SystemExit(0)", 2),
    ],
)
def test_a_bug_in_a_channel_fails_the_command_and_leaves_no_message_claimed(method, bug, code):
    """The exit code is never 0, and no message stays in the state of being sent."""
    source = re.sub(rf"(    def {method}\(.*\n)", rf"\1        {bug}\n", (EXAMPLE / "chaos_example/channel.py").read_text())
    site = [install_fake_package(f"{source}\nIT = LogFileKeys\n", channels="broken")]
    routes = Path("chaos-notify.yaml").read_text().replace("logfile:", "broken:")
    for file in Path().glob("*.yaml"):
        file.unlink()
    assert run_with_plugins("init", "--simulated")[0] == run_with_plugins("run", "leader-killed", "--out", "out")[0] == 0
    Path("chaos-notify.yaml").write_text(routes)
    found, output = run_with_plugins("notify", "send", "out", "--history", "h", "--wait", "0s", site=site)
    assert found == code, output
    assert " sending " not in run_with_plugins("notify", "status", "--history", "h", site=site)[1]


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    "field",
    [
        "did=TOKEN",
        "did='sent', details={'a': TOKEN}",
        "did='sent', note=__import__('urllib.parse').parse.quote_plus(TOKEN)",
        "did='sent', note=str(__import__('logging').getLogger('mine').warning('token %s', TOKEN))",
        "did='sent', note=str(__import__('logging').warning('token %d', TOKEN))",
    ],
)
def test_a_secret_that_a_channel_reads_as_documented_is_not_stored(monkeypatch, field):
    """No part of a receipt and no log message has the secret, plain or encoded."""
    source = (EXAMPLE / "chaos_example/channel.py").read_text().replace('did="written"', field)
    source = source.replace("    path: str\n", "    path: str\n    token: channels.SecretRef\n")
    source = source.replace("path=self.path)", "path=self.path, token=channels.to_secret_ref(self.token))")
    source = source.replace("    path: Line =", '    token: channels.Secret = required_key("A token.")\n    path: Line =')
    reading = "globals()['TOKEN'] = context.secrets.read(self.token, purpose='a token')"
    source = source.replace("        return LogFileSender(", f"        {reading}\n        return LogFileSender(")
    site = [install_fake_package(f"{source}\nIT = LogFileKeys\n", channels="secretive")]
    for file in Path().glob("*.yaml"):
        file.unlink()
    assert run_with_plugins("init", "--simulated")[0] == 0
    mesh = Path("simulated-mesh.yaml")
    mesh.write_text(re.sub(r"election: \w+", "election: 9s", mesh.read_text()))
    assert run_with_plugins("run", "leader-killed", "--out", "out")[0] == 1
    Path("chaos-notify.yaml").write_text(
        "{version: 1, project: a, routes: [{id: all, to: [own]}], channels: [{id: own, secretive: {path: a, token: {env: T}}}]}"
    )
    monkeypatch.setenv("T", "zebra/9911+secret==")
    code, output = run_with_plugins("notify", "send", "out", "--history", "h", "--wait", "0s", site=site)
    assert (code, Path("a").exists(), "zebra" in output) == (0, True, False), output
    assert not [path for path in Path("h").rglob("*") if path.is_file() and b"zebra" in path.read_bytes()]
