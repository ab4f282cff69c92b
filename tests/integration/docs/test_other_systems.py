"""The tool on imitations of macOS, where everything but real runs works, and of Windows, where every command is rejected."""

import socket
import sys
from pathlib import Path

import pytest

from meshkit_chaos.cli.app import cli
from tests.support.docs.console_blocks import RUNNABLE_PAGES, run_in_one_shell, run_page_commands
from tests.support.docs.documentation import Page
from tests.support.paths import SUPPORT

PAGES_WITHOUT_REAL_RUNS = ("scenarios", "verdicts", "history", "gate", "dashboard", "notifications", "python-api", "ci")
IMPORT_ALL = """
import importlib
from meshkit_chaos.cli.app import cli
for name in cli.list_commands(None):
    cli.get_command(None, name)
importlib.import_module("meshkit_chaos.api")
"""


@pytest.fixture
def imitate(monkeypatch: pytest.MonkeyPatch, tmp_path_factory: pytest.TempPathFactory):
    def start(platform: str) -> None:
        monkeypatch.setenv("PYTHONPATH", str(SUPPORT / "docs/other_systems"))
        monkeypatch.setenv("IMITATED_PLATFORM", platform)
        monkeypatch.setenv("HOME", str(tmp_path_factory.mktemp("home")))

    return start


def assert_all_succeed(commands: list[str], folder: Path) -> None:
    outputs = run_in_one_shell([f'{command}; echo "exit $?"' for command in commands], folder)
    for command, output in zip(commands, outputs, strict=True):
        assert output.split()[-2:] == ["exit", "0"], f"{command}\n{output}"


def test_the_imitation_hides_linux(imitate, tmp_path: Path) -> None:
    """Otherwise the other tests would prove nothing."""
    imitate("darwin")
    uses = ("open('/proc/stat')", "os.stat('/sys')", "os.fdatasync", "time.CLOCK_BOOTTIME", "ctypes.CDLL(None).prctl")
    outputs = run_in_one_shell([f'{sys.executable} -c "import ctypes, os, time; {use}"' for use in uses], tmp_path)
    assert [("FileNotFoundError" in output, "AttributeError" in output) for output in outputs] == [
        *[(True, False)] * 2,
        *[(False, True)] * 3,
    ]


def test_a_simulated_project_works_on_macos(imitate, tmp_path: Path) -> None:
    """Every command loads, and a run's results reach the history and the dashboard."""
    imitate("darwin")
    (tmp_path / "import_all.py").write_text(IMPORT_ALL)
    words = ("init --simulated", "lint", "test", "plan", "run --out night", "history import night", "dashboard export site")
    assert_all_succeed([f"{sys.executable} import_all.py", *(f"meshkit-chaos {command}" for command in words)], tmp_path)


def test_real_runs_are_rejected_on_macos(imitate, tmp_path: Path) -> None:
    """Each command names Linux, and none ends with an internal error."""
    imitate("darwin")
    commands = ("plan", "run", "doctor", "env up etcd-lab.yaml", "calibrate", "demo")
    assert_all_succeed(["meshkit-chaos init", "meshkit-chaos lint"], tmp_path)
    outputs = run_in_one_shell([f'meshkit-chaos {command}; echo "exit $?"' for command in commands], tmp_path)
    assert [output for output in outputs if "Linux" not in output or output.split()[-1] == "5"] == []


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    "page", [page for page in RUNNABLE_PAGES if page.path.stem in PAGES_WITHOUT_REAL_RUNS], ids=lambda page: page.name
)
def test_documented_commands_work_on_macos(imitate, page: Page, tmp_path: Path) -> None:
    """They print the same as on Linux."""
    imitate("darwin")
    run_page_commands(page, tmp_path, lab=False)


def test_a_client_certificate_loads_on_macos(imitate, tmp_path: Path) -> None:
    """`init --from` and `plan` read the cluster, and kind's kubeconfig has such a certificate. Nothing listens on the port."""
    imitate("darwin")
    user = "{client-certificate: cert.pem, client-key: key.pem}"
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        (tmp_path / "kubeconfig").write_text(
            "current-context: a\ncontexts: [{name: a, context: {cluster: a, user: a}}]\n"
            f"users: [{{name: a, user: {user}}}]\n"
            f"clusters: [{{name: a, cluster: {{server: 'https://127.0.0.1:{unused.getsockname()[1]}'}}}}]\n"
        )
        _, output = run_in_one_shell(
            [
                "openssl req -x509 -newkey ed25519 -nodes -subj /CN=a -keyout key.pem -out cert.pem",
                "KUBECONFIG=kubeconfig meshkit-chaos init chaos --from statefulset/etcd -n mesh",
            ],
            tmp_path,
        )
    assert "connect" in output.lower(), output
    assert "not implemented" not in output, output


def test_every_command_is_rejected_on_windows(imitate, tmp_path: Path) -> None:
    """The message names WSL, and the list of commands and the version still work."""
    imitate("win32")
    commands = cli.list_commands(None)
    script = f"from meshkit_chaos.cli.app import run; print([run([name]) for name in {commands!r}])"
    (output,) = run_in_one_shell([f'{sys.executable} -c "{script}"'], tmp_path)
    assert (output.count("WSL 2"), str([2] * len(commands)) in output) == (len(commands), True), output
    assert_all_succeed(["meshkit-chaos --help", "meshkit-chaos --version"], tmp_path)
