"""A project whose environment declares a binary to build."""

import json
import sys
import textwrap
from pathlib import Path
from typing import Any

import pytest

from meshkit_chaos.cli.app import run
from tests.support.environments.binaries.synthetic_executables import elf

GOOD_BUILD = "import shutil; shutil.copy('made', 'mesh')"


class Project:
    """A directory with an environment file and the executable that its build produces."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        (folder / "made").write_bytes(elf())

    def write(self, script: str, more: str = "") -> Path:
        file = self.folder / "mesh.yaml"
        build = json.dumps([sys.executable, "-c", script])
        file.write_text(
            textwrap.dedent("""\
            version: 1
            name: mesh
            kind: process
            members: {count: 1, name: "mesh-${index}"}
            command: ["${binary.mesh}"]
            binaries:
              mesh:
                path: mesh
            """)
            + f"    build: {build}\n"
            + textwrap.indent(more, "    ")
        )
        return file

    def build(self, script: str, more: str = "", *, allow: bool = True) -> tuple[int, dict[str, Any]]:
        file = self.write(script, more)
        out = self.folder / "built"
        command = ["native", "build", "--env", str(file), "--out", str(out), "--junit", str(self.folder / "junit.xml")]
        code = run([*command, *(["--allow-commands"] if allow else [])])
        result = out / "native-build.json"
        return code, json.loads(result.read_bytes()) if result.exists() else {}


@pytest.fixture
def project(tmp_path: Path) -> Project:
    return Project(tmp_path)
