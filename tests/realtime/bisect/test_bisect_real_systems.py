"""Bisects real commits with real compilers and processes.

``MESHKIT_CHAOS_BISECTIONS=all`` adds twelve searches, which take about half an hour.
"""

import os
import random
import shlex
import shutil
import signal
import sys
import time
from contextlib import suppress
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest

import meshkit_chaos
from meshkit_chaos.environments.commands.processes import read_argv
from meshkit_chaos.verdict.journal.reader import read_record
from tests.support.bisect.made_up_repository import MadeUpRepository, election_timeout_header, retry_header
from tests.support.command_stopping import stop_command
from tests.support.thoroughness import examples

PACKS = Path(meshkit_chaos.__file__).with_name("packs")
HELPER_MODULES = {"meshkit_chaos.run.builds.worktree_cleanup", "meshkit_chaos.run.rollback.watchdog"}
BISECT = ("bisect", "--good", "good")
KILLS = int(os.environ.get("MESHKIT_CHAOS_BISECT_KILLS", examples(12)))


def get_outcome_and_suspects(result: Any) -> tuple[str, list[str]]:
    return result["outcome"], [commit["id"] for commit in result["suspects"]]


def find_test_processes(repository: MadeUpRepository) -> list[int]:
    """Return the pids of all processes in this test's directory: the tool, its helpers, compilers and members."""
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            place = f"{(process / 'cwd').readlink()}/ {' '.join(read_argv(int(process.name)))}"
            if f"{repository.folder.parent}/" in place and int(process.name) != os.getpid():
                found.append(int(process.name))
    return found


def assert_nothing_is_left(repository: MadeUpRepository) -> None:
    for _ in range(600):
        if not find_test_processes(repository):
            break
        time.sleep(0.1)
    assert [read_argv(pid) for pid in find_test_processes(repository)] == []
    assert len(repository.git("worktree", "list").splitlines()) == 1
    assert not [*repository.home.glob("meshkit-chaos/worktrees/*"), *repository.folder.glob(".git/**/*.lock")]
    assert repository.git("status", "--porcelain", "--untracked-files=no") == ""


def test_repeatedly_killed_search_still_finishes(repository: MadeUpRepository) -> None:
    """No trial is lost and nothing is left behind.

    Every third kill includes the sweeper and watchdog, so the next start cleans up.
    """
    repository.program = sys.executable, "-m", "meshkit_chaos"  # the test stops the process that it starts
    repository.edit("A slow build", "mesh.yaml", "[cc, -o, mesh, mesh.c]", "[sh, -c, 'sleep 0.5; cc -o mesh mesh.c']")
    repository.harmless(2)
    culprit = repository.commit("Wait longer", election_timeout_header(1400))
    repository.harmless(KILLS // 4)
    chance, trials = random.Random(24), set[Path]()
    for number in range(KILLS):
        with repository.start(*BISECT) as process:
            assert "commits from" in process.stderr.readline()
            time.sleep(chance.uniform(0, 4))
            stop_command(process.pid)
            helpers = [pid for pid in find_test_processes(repository) if HELPER_MODULES.intersection(read_argv(pid))]
            for pid in helpers if number % 3 == 2 else ():
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            process.kill()
        if number % 3 != 2:
            assert_nothing_is_left(repository)
        before, trials = trials, set(repository.folder.glob("chaos-bisect/trials/*/*.json"))
        assert before <= trials
    assert get_outcome_and_suspects(repository.result(*BISECT)) == ("found", [culprit])
    assert_nothing_is_left(repository)


def make_flaky_case(percent: int, seed: int) -> Any:
    def plant(folder: Path) -> tuple[MadeUpRepository, str, list[str]]:
        made, chance = MadeUpRepository(folder), random.Random(seed)
        made.harmless(chance.randint(3, 20))
        culprit = made.commit("Ask once more before taking over", retry_header(percent=percent))
        made.harmless(chance.randint(4, 20))
        return made, culprit, []

    return pytest.param(plant, id=f"{percent}-percent-{seed}")


def plant_in_tangled_history(folder: Path) -> tuple[MadeUpRepository, str, list[str]]:
    """Build a history with a reverted mistake, commits that do not build, and the bad commit on a branch."""
    made = MadeUpRepository(folder)
    mistake = made.commit("Wait longer", election_timeout_header(1400))
    made.harmless(5)
    made.git("revert", "--no-edit", mistake)
    made.commit("Half a thought", {"version.h": "#error not yet\n"})
    made.harmless(1)
    made.git("switch", "--quiet", "--create", "side")
    culprit = made.commit("Ask once more before taking over", retry_header(percent=100))
    made.git("switch", "--quiet", "main")
    made.harmless(2)
    made.git("merge", "--no-edit", "side")
    return made, culprit, []


def plant_in_two_steps(folder: Path) -> tuple[MadeUpRepository, str, list[str]]:
    made = MadeUpRepository(folder)
    made.harmless(3)
    made.commit("Wait longer", election_timeout_header(700))
    made.harmless(4)
    culprit = made.commit("Ask once more before taking over", retry_header(percent=100, milliseconds=700))
    made.harmless(3)
    return made, culprit, []


LAUNCHER = """#include <spawn.h>
#include <stdlib.h>
#include <sys/wait.h>
#include "version.h"
extern char **environ;
int main(int count, char **words) {
  pid_t etcd;
  setenv("ETCD_ELECTION_TIMEOUT", "1000", 1);
  return posix_spawnp(&etcd, words[1], 0, 0, words + 1, environ) || wait(0) < 0 ? 1 + VERSION : 0;
}
"""


def plant_in_etcd(folder: Path) -> tuple[MadeUpRepository, str, list[str]]:
    """Build a history of real etcd, behind a launcher with the election timeout compiled in."""
    made = MadeUpRepository(folder, like=PACKS / "etcd", files={"launch.c": LAUNCHER})
    binaries = 'binaries:\n  launch: {path: launch, build: [cc, -o, launch, launch.c]}\ncommand:\n  - "${binary.launch}"\n'
    made.edit("Start etcd by a launcher", "etcd.yaml", "command:\n", binaries)
    made.edit("The launcher has the election time", "etcd.yaml", "  - --election-timeout=1000\n", "")
    made.harmless(3)
    culprit = made.edit("Fewer elections on slow links", "launch.c", '"1000"', '"5000"')
    made.harmless(4)
    return made, culprit, ["leader-killed", f"--var=etcd={shutil.which('etcd')}"]


def plant_in_stand_in(folder: Path) -> tuple[MadeUpRepository, str, list[str]]:
    """Build a history of the MeshKit stand-in script, whose bad commit gossips with too few peers."""
    made, node = MadeUpRepository(folder, like=PACKS / "meshkit"), "meshkit_stand_in.py"
    old = 'command: ["${var.python}", "${environment.dir}/meshkit_stand_in.py"]'
    new = f'binaries:\n  node: {{path: {node}, native: any}}\ncommand: ["${{binary.node}}"]'
    (folder / node).chmod(0o755)
    made.edit("A node is a program", node, '"""A stand-in', f'#!{sys.executable}\n"""A stand-in')
    made.edit("Deploy it as one", "stand-in.yaml", old, new)
    made.edit("A shorter watch", "chaos-scenarios.yaml", "wait: 2m", "wait: 30s")
    made.git("tag", "--force", "good")
    for number in range(8):
        if number == 5:
            culprit = made.edit("Gossip less", node, '"stale-last-seen" in BUGS', "True")
        else:
            made.edit(f"Note {number}", node, "\nSCOPE =", f"\n# note {number}\nSCOPE =")
    return made, culprit, ["quiet"]


def plant_in_minimal_history(folder: Path) -> tuple[MadeUpRepository, str, list[str]]:
    """Build a minimal history whose YAML files are outside the repository, which ``--source`` names."""
    made = MadeUpRepository(folder)
    culprit = made.commit("Wait longer", election_timeout_header(1400))
    shutil.copy(folder / "chaos-scenarios.yaml", folder.parent)
    environment = (folder / "mesh.yaml").read_text().replace("path: mesh,", f"path: {folder.name}/mesh, folder: {folder.name},")
    (folder.parent / "mesh.yaml").write_text(environment)
    return made, culprit, ["--file", "../chaos-scenarios.yaml", "--source", ".", "--certainty", "70%"]


EXTENDED_CASES = [
    *(make_flaky_case(percent, seed) for seed, percent in enumerate((100, 100, 100, 50, 50, 50, 20, 20))),
    plant_in_tangled_history,
    plant_in_two_steps,
    plant_in_etcd,
    plant_in_stand_in,
]


@pytest.mark.timeout(1800)
@pytest.mark.parametrize(
    "plant", [plant_in_minimal_history, *(EXTENDED_CASES if os.environ.get("MESHKIT_CHAOS_BISECTIONS") == "all" else [])]
)
def test_the_planted_commit_is_found(plant: Any, tmp_path: Path) -> None:
    """The result names the bad commit and its author as git has them, and gives a command that reproduces the failure."""
    repository, culprit, words = plant(tmp_path / "mesh")
    result = repository.result(*BISECT, *words)
    assert get_outcome_and_suspects(result) == ("found", [culprit])
    assert repository.git("log", "-1", "--format=%an", culprit) in result["sentence"]
    assert plant is not plant_in_two_steps or "Wait longer" in [commit["subject"] for commit in result["steps"]]
    again = repository.result(*shlex.split(result["command"])[1:], "--runs", "1", code=2)
    assert (again["base"]["id"], again["head"]["id"]) == (repository.git("rev-parse", f"{culprit}^"), culprit)
    assert_nothing_is_left(repository)


def test_runs_side_by_side_find_the_planted_commit(tmp_path: Path) -> None:
    """Some runs begin before the previous one has ended."""
    repository, culprit, words = plant_in_minimal_history(tmp_path / "mesh")
    assert get_outcome_and_suspects(repository.result(*BISECT, *words, "--jobs=3")) == ("found", [culprit])
    records = map(read_record, repository.folder.glob("chaos-bisect/records/*/runs/*/001"))
    spans = sorted((record.entries[0].t, record.entries[-1].t) for record in records)
    assert any(later[0] < earlier[1] for earlier, later in pairwise(spans))
    assert_nothing_is_left(repository)
