"""Measure the overhead of Compose environments, and compare their verdicts with those of local processes.

It needs Docker and the image of examples/etcd/compose.yaml. ``python bench/containers.py overhead`` deploys and removes that
project, alternating with plain Compose. ``kinds`` runs scenarios of the etcd pack on each kind of environment.
"""

import asyncio
import os
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

from msgspec import structs

from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.environments.commands.allowlist import NO_COMMANDS
from meshkit_chaos.environments.commands.tools import capture_output
from meshkit_chaos.environments.kinds.compose.driver import DRIVER
from meshkit_chaos.environments.kinds.compose.engine.client import find_compose
from meshkit_chaos.environments.kinds.driver import EnvironmentRequest
from meshkit_chaos.scenario.loading import load_environment
from meshkit_chaos.verdict.results import read_results

ROOT = Path(__file__).resolve().parents[1]
PACK, EXAMPLE = ROOT / "src/meshkit_chaos/packs/etcd", ROOT / "examples/etcd"
DOCUMENT = EXAMPLE / "etcd-compose.yaml"
SCENARIOS = {"chaos-scenarios.yaml": ("leader-killed", "leader-frozen"), "chaos-scenarios-network.yaml": ("leader-isolated",)}
CLOCK = SystemClock()
TIMES = 7


def now() -> float:
    return CLOCK.monotonic_ns() / 1e9


async def time_plain_compose() -> tuple[float, float]:
    """Return the seconds to deploy and to remove. Members are killed at once, as meshkit-chaos does."""
    compose = (*await find_compose(os.environ), "--project-name=chaos-bench", f"--file={EXAMPLE / 'compose.yaml'}")
    began = now()
    await capture_output((*compose, "up", "--detach"), what="up", env=os.environ)
    up = now()
    await capture_output((*compose, "down", "--volumes", "--timeout=0"), what="down", env=os.environ)
    return up - began, now() - up


async def time_meshkit_chaos(folder: Path) -> tuple[float, float]:
    """Return the same times, including reading the files and collecting logs. Neither waits for etcd's first election."""
    description = structs.replace(load_environment(DOCUMENT.read_bytes(), path=str(DOCUMENT)).value, ready=None)
    began = now()
    environment = await DRIVER.prepare(
        EnvironmentRequest(
            description=description, folder=folder, id="bench", marker=ulid(CLOCK), variables={}, may_run=NO_COMMANDS
        )
    )
    try:
        await environment.deploy()
        up = now()
        await DRIVER.collect_logs(environment, folder / "logs")
    finally:
        await environment.teardown()
        await environment.close()
    return up - began, now() - up


def overhead(folder: Path) -> None:
    pairs = [
        (asyncio.run(time_plain_compose()), asyncio.run(time_meshkit_chaos(folder / str(number)))) for number in range(TIMES)
    ]
    for name, times in zip(("Compose alone", "meshkit-chaos"), zip(*pairs, strict=True), strict=True):
        up, down = map(statistics.median, zip(*times, strict=True))
        print(f"| {name} | {up:.2f} s | {down:.2f} s |")
    print(f"medians of {TIMES}, at a load of {os.getloadavg()[0]:.1f} on {os.cpu_count()} cores")


def outcome(file: str, scenario: str, environment: Path, out: Path) -> str:
    """The verdict, and the interval of the first objective."""
    words = ("run", scenario, f"--file={PACK / file}", f"--env={environment}", f"--out={out}", "--seed=7")
    subprocess.run([sys.executable, "-m", "meshkit_chaos", *words], capture_output=True, check=False)
    (run,) = read_results(out).verdict.runs
    measured = next((finding.measured for finding in run.findings if finding.measured and finding.measured.hi), None)
    return f"{run.verdict}, {measured.lo / 1e9:.2f}-{measured.hi / 1e9:.2f} s" if measured else run.verdict


def kinds(folder: Path) -> None:
    simulated = folder / "simulated.yaml"
    simulated.write_text((EXAMPLE / "simulated.yaml").read_text("utf-8").replace("count: 5", "count: 3"), "utf-8")
    for file, scenarios in SCENARIOS.items():
        places = (PACK / file.replace("chaos-scenarios", "etcd"), simulated, DOCUMENT)
        for scenario in scenarios:
            cells = (outcome(file, scenario, place, folder / scenario / place.stem) for place in places)
            print(f"| `{scenario}` | {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        for part in sys.argv[1:] or ("overhead", "kinds"):
            {"overhead": overhead, "kinds": kinds}[part](Path(temporary))
