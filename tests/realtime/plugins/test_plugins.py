"""Tests for plug-ins, using the example package installed from its wheel, and broken packages."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml

from meshkit_chaos.faults import CATALOGUE, Join, Kill, Lift, Pause, Resume, Start, Stop, Unshape
from meshkit_chaos.faults.guards import guard_plugin_fault
from meshkit_chaos.verdict.journal.record import _open_window
from tests.support.paths import ROOT

EXAMPLE = ROOT / "examples/plugin"
GROUPS = {"faults": "hung-restart", "environments": "web-servers", "channels": "logfile"}


@pytest.fixture(scope="module")
def installed(tmp_path_factory):
    """A directory into which the example's wheel was installed."""
    folder = tmp_path_factory.mktemp("plugin")
    subprocess.run([sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", folder], cwd=EXAMPLE, check=True)
    (wheel,) = folder.glob("*.whl")
    subprocess.run(
        [sys.executable, "-m", "pip", "install", "-q", "--no-deps", "--no-index", "-t", folder / "site", wheel], check=True
    )
    return folder / "site"


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    shutil.copytree(EXAMPLE / "demo", tmp_path, dirs_exist_ok=True)


def start_with_plugins(*words, site=(), module="meshkit_chaos"):
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(map(str, site))}
    return subprocess.Popen(
        [sys.executable, "-m", module, *words], env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    )


def run_with_plugins(*words, **options):
    with start_with_plugins(*words, **options) as process:
        output = process.communicate()[0]
    return process.returncode, output


def install_fake_package(source, name="broken", **entries):
    """Install a package whose module is ``source``, with one entry point for each group in ``entries``."""
    info = Path(name, f"{name}-1.0.dist-info").absolute()
    info.mkdir(parents=True)
    (info / "METADATA").write_text(f"Metadata-Version: 2.1\nName: {name}\nVersion: 1.0\n")
    (info / "entry_points.txt").write_text(
        "".join(f"[meshkit_chaos.{group}]\n{key} = {name}:IT\n" for group, key in entries.items())
    )
    (info.parent / f"{name}.py").write_text(source)
    return info.parent


def list_server_pids():
    return subprocess.run(["pgrep", "-f", f"server.py .*{Path.cwd()}"], capture_output=True, check=False).stdout.split()


def test_the_example_is_linted_planned_and_listed(installed):
    """The plug-in's keys are checked like built-in ones. Without the package, its names are unknown."""
    files = ("chaos-scenarios.yaml", "chaos-notify.yaml")
    assert [run_with_plugins(*words, site=[installed])[0] for words in (("lint", *files), ("plan",))] == [0, 0]
    faults = json.loads(run_with_plugins("list", "faults", "--format=json", site=[installed])[1])
    assert [(fault["kind"], fault["plugin"]) for fault in faults if fault["plugin"]] == [
        ("hung-restart", "chaos-example-plugin 1.0.0")
    ]
    assert run_with_plugins("lint", *files)[0] == 4
    Path("chaos-notify.yaml").write_text(Path("chaos-notify.yaml").read_text().replace("path:", "pth:"))
    code, output = run_with_plugins("lint", "chaos-notify.yaml", site=[installed])
    assert code == 4
    assert "chaos-notify.yaml:5:15" in output


def test_the_example_runs_notifies_and_passes_the_conformance_kit(installed):
    """Its records name no module, and its verdict is not replaced where the plug-in is missing or broken."""
    for words in (("run", "--out", "out"), ("notify", "send", "out")):
        code, output = run_with_plugins(*words, site=[installed])
        assert code == 0, output
    assert json.loads(Path("messages.jsonl").read_text().splitlines()[0])["title"]
    assert not any("chaos_example" in journal.read_text() for journal in Path("out").rglob("*.jsonl"))
    verdict = Path("out/verdict.json").read_bytes()
    broken = install_fake_package("import no_such_module", faults=GROUPS["faults"])
    for words in (("report",), ("judge",), ("history", "import", "--history", "other")):
        for site in ([], [broken]):
            code, output = run_with_plugins(*words, "out", "--format=json", site=site)
            assert (code, GROUPS["faults"] in output) == (2, True), output
    assert Path("out/verdict.json").read_bytes() == verdict
    code, output = run_with_plugins("test_conformance.py", site=[installed], module="pytest")
    assert code == 0, output
    assert not list_server_pids()


def test_the_kit_notices_a_teardown_that_does_nothing(installed):
    """A kind need not have a data folder for its members to be checked."""
    Path("conftest.py").write_text(
        "from chaos_example.web_servers.driver import WebServers\n"
        "real = WebServers.teardown\n"
        "async def pretend(self): return ()\n"
        "WebServers.teardown, WebServers.close = pretend, real\n"
    )
    code, output = run_with_plugins("test_conformance.py", "-k", "teardown", site=[installed], module="pytest")
    assert (code, "after teardown no member is up" in output) == (1, True), output
    assert not list_server_pids()


def test_a_momentary_fault_may_leave_the_start_to_its_revert(installed):
    """The new process is the fault's doing, so the member is not reported to have died."""
    source = (
        "from dataclasses import replace\nfrom meshkit_chaos.faults import CATALOGUE\n"
        "IT = replace(CATALOGUE['kill'], kind='blink', momentary=True, instead=(), parameters=())"
    )
    site = [installed, install_fake_package(source, faults="blink")]
    file = Path("chaos-scenarios.yaml")
    file.write_text(file.read_text().replace("fault: hung-restart", "fault: blink").replace(", hold: 3s", ""))
    _, output = run_with_plugins("run", "--out", "out", site=site)
    (run,) = json.loads(Path("out/verdict.json").read_text())["runs"]
    not_passed = {finding["id"]: finding["verdict"] for finding in run["findings"] if finding["verdict"] != "pass"}
    assert not_passed in ({}, {"recover-answers": "inconclusive"}), output  # the outage may fall between two samples


def test_the_watchdog_rolls_back_a_plugin_fault(installed):
    """If the command is killed during a plug-in's fault in a persistent environment, the watchdog reverts it."""
    assert run_with_plugins("env", "up", "web.yaml", site=[installed])[0] == 0
    try:
        code, output = run_with_plugins("env", "status", "--format=json")  # without the plug-in, the members are unknown
        assert (code, [len(one["members"]) for one in json.loads(output)]) == (2, [3])
        Path("chaos-scenarios.yaml").write_text(Path("chaos-scenarios.yaml").read_text().replace("hold: 3s", "hold: 3m"))
        with start_with_plugins("run", "--env", "web", "--out", "out", site=[installed]) as process:
            for event in ("fault.injected", "environment.verified"):
                deadline = time.monotonic() + 90
                while not any(event in journal.read_text() for journal in Path("out").rglob("journal.jsonl")):
                    assert time.monotonic() < deadline, f"the journal has no {event}"
                    time.sleep(0.05)
                process.send_signal(signal.SIGKILL)
        states = [Path(f"/proc/{int(pid)}/stat").read_text().split()[2] for pid in list_server_pids()]
        assert len(states) == 3
        assert "T" not in states
        assert run_with_plugins("recover", "--wait", "1m", site=[installed])[0] == 0
    finally:
        assert run_with_plugins("env", "down", "web", site=[installed])[0] == 0
    assert not list_server_pids()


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


def test_an_environment_that_lacks_a_method_is_not_run(installed):
    """A missing method is rejected before the run, because the watchdog would otherwise need it only after an injection."""
    site = shutil.copytree(installed, Path("site").absolute())
    driver = site / "chaos_example/web_servers/driver.py"
    driver.write_text(driver.read_text().replace("def observe_each", "def forgotten"))
    code, output = run_with_plugins("run", site=[site])
    assert (code, list_server_pids()) == (2, [])
    assert "observe_each" in output


def test_a_resume_that_does_nothing_is_not_blamed_on_the_system(installed):
    """The member is still frozen, so the revert has failed and there is no recovery to measure."""
    site = shutil.copytree(installed, Path("site").absolute())
    driver, scenarios = site / "chaos_example/web_servers/driver.py", Path("chaos-scenarios.yaml")
    driver.write_text(driver.read_text().replace("Pause() | Resume() if", "Pause() if"))
    scenarios.write_text(scenarios.read_text().replace("within: 20s", "within: 3s"))
    run_with_plugins("run", "--out", "out", site=[site])
    (run,) = json.loads(Path("out/verdict.json").read_text())["runs"]
    verdicts = {finding["id"]: finding["verdict"] for finding in run["findings"]}
    assert (verdicts["recover-answers"], verdicts["verify-answers"], list_server_pids()) == ("inconclusive", "inconclusive", [])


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


def test_two_packages_cannot_provide_one_name(installed):
    """A name conflict is an error, because the winner would otherwise depend on the order of installation."""
    code, output = run_with_plugins("lint", "web.yaml", site=[installed, install_fake_package("", environments="web-servers")])
    assert code == 4
    assert "chaos-example-plugin 1.0.0 and broken 1.0" in output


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


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("inject", "revert", "accepted"),
    [
        ([Kill], [Resume], False),
        ([Pause], [Start], False),
        ([Stop], [Resume], False),
        ([Kill, Start, Pause], [Start], False),
        ([Kill, Start, Pause], [Resume, Start], True),
        ([Pause, Kill], [Start], True),
        ([Pause], [Resume, Start, Kill], False),
        ([Pause], [Resume, Stop], False),
        ([Kill], [Start, Pause], False),
        ([Pause], [Kill, Start], True),
    ],
)
def test_a_revert_must_undo_each_action(inject, revert, accepted):
    """Otherwise the system would be blamed for a member that the plug-in left down or frozen."""
    fault = replace(
        CATALOGUE["pause"],
        inject=lambda aim: [action(aim.targets[0]) for action in inject],
        revert=lambda aim: [action(aim.targets[0]) for action in revert],
        pulls=("kill", "stop", "start", "pause"),
        undone_by=("start", "resume", "kill", "stop", "pause"),
    )
    with nullcontext() if accepted else pytest.raises(ValueError, match="must be undone with"):
        assert guard_plugin_fault(fault).inject(SimpleNamespace(targets=("a",)))


def guarded_fault(inject, revert):
    fault = replace(
        CATALOGUE["pause"], inject=lambda _: [one("a") for one in inject], revert=lambda _: [one("a") for one in revert]
    )
    return guard_plugin_fault(replace(fault, pulls=("kill", "stop", "start", "pause", "resume"), undone_by=("start", "kill")))


@pytest.mark.sample(2)
@pytest.mark.parametrize("inject", [[Pause, Kill], [Pause, Resume, Stop], [Kill, Start, Pause, Kill]])
def test_a_revert_resumes_a_member_that_an_interrupted_injection_left_frozen(inject):
    """The action that ends the freeze may never run, and ``Start`` does nothing for a frozen member."""
    fault, aim = guarded_fault(inject, [Start]), SimpleNamespace(targets=("a",))
    assert len(fault.inject(aim)) == len(inject)
    assert (fault.revert(aim), "resume" in fault.undone_by) == ((Resume("a"), Start("a")), True)


def test_an_injection_that_cannot_be_completed_or_interrupted_is_rejected():
    """A frozen member cannot stop gracefully, and a revert must start a member even if the injection does so too."""
    aim = SimpleNamespace(targets=("a",))
    with pytest.raises(ValueError, match="a is paused, so it cannot react to Stop"):
        guarded_fault([Pause, Stop], [Start]).inject(aim)
    fault = replace(CATALOGUE["pause"], inject=lambda _: [Kill("a"), Start("a")], pulls=("kill", "start"))
    with pytest.raises(ValueError, match="Kill on a must be undone with Start in the revert"):
        guard_plugin_fault(fault).inject(aim)


def test_a_revert_must_not_harm_another_member():
    """Even a restart there would exceed the blast radius."""
    undo = [Resume("a"), Kill("b"), Start("b")]
    fault = replace(
        CATALOGUE["pause"], inject=lambda _: [Pause("a")], revert=lambda _: undo, undone_by=("resume", "kill", "start")
    )
    with pytest.raises(ValueError, match="not a target"):
        guard_plugin_fault(fault).inject(SimpleNamespace(targets=("a",)))


@pytest.mark.sample(2)
@pytest.mark.parametrize("waits", [Start("a"), Join("a")])
@pytest.mark.parametrize(
    "frees", [Resume("a"), Unshape(member="a", layer="x"), Lift(member="a", condition="limit-cpu", layer="x")]
)
def test_a_revert_frees_a_member_before_it_waits_for_it(waits, frees):
    """A frozen or impaired member may never become ready, and the rest of the revert would then never run."""
    fault = guard_plugin_fault(replace(CATALOGUE["kill"], revert=lambda _: [waits, frees]))
    assert fault.revert(SimpleNamespace(targets=("a",))) == (frees, waits)


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("actions", "only_restarts"),
    [
        ([Kill, Start], True),
        ([Kill, Start, Pause, Resume], True),
        ([Pause, Kill, Start], True),
        ([Kill, Start, Pause], False),
        ([Kill, Start, Stop], False),
    ],
)
def test_an_injection_is_a_restart_if_it_leaves_nothing_to_revert(actions, only_restarts):
    """This determines whether its recovery time counts from the new process or from the revert."""
    calls = tuple(action("a") for action in actions)
    intent = SimpleNamespace(node="n", fault="own", members=("a",), undo=(), deadline=9, calls=calls, may_exit=())
    assert _open_window(intent, 0).restarts == only_restarts


def test_recovery_from_a_restart_with_a_hold_counts_from_the_revert(installed):
    """The hold is longer than the limit, so a time that included it would fail."""
    file = yaml.safe_load(Path("chaos-scenarios.yaml").read_text())
    scenario = file["scenarios"][0]
    scenario["steps"][0]["hold"], scenario["objectives"][0]["within"] = "5s", "3s"
    Path("chaos-scenarios.yaml").write_text(yaml.safe_dump(file))
    code, output = run_with_plugins("run", "--out", "out", site=[installed])
    assert code == 0, output
