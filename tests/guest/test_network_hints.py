"""Follows the hints that a user gets on a machine that allows no isolated network."""

import re
from pathlib import Path

from tests.support.guest.hosted_runner import HostedRunner
from tests.support.guest.small_project import NETWORK, environment_file, scenario_file

PLAN = "meshkit-chaos plan --format json"


def test_commands_of_the_hints_enable_the_network(runner: HostedRunner) -> None:
    """The first hint allows user namespaces, and the second one the TUN device."""
    runner.write("small.yaml", environment_file(NETWORK))
    runner.write("chaos-scenarios.yaml", scenario_file({"cut": [{"fault": "partition", "target": {"count": 1}, "hold": "9s"}]}))
    runner.step("sudo sysctl user.max_user_namespaces=0 kernel.unprivileged_userns_clone=0")
    assert not Path("/proc/sys/kernel/apparmor_restrict_unprivileged_userns").exists()  # only Ubuntu has it
    for missing in ("user namespaces", "/dev/net/tun"):
        hint = runner.step(PLAN, codes=(2,))
        assert missing in hint
        runner.step("\n".join(f"sudo {command}" for command in re.findall("`(.+?)`", hint) if "apparmor" not in command))
    runner.step(PLAN)
