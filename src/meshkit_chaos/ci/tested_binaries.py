"""Build the binaries of a CI job, and keep copies for the release."""

from __future__ import annotations

import shutil
from collections.abc import Collection
from itertools import count
from pathlib import Path
from typing import Final

from meshkit_chaos.ci.steps import Steps, options
from meshkit_chaos.errors import CannotRun
from meshkit_chaos.execution.native_builds import BUILD_RESULT_FILE, read_build_report
from meshkit_chaos.gate.release_check_workflow import file_sha256
from meshkit_chaos.input_files import load_environment_file
from meshkit_chaos.logs import logger

BINARIES: Final = Path("chaos-binaries")


def build_and_keep(steps: Steps, environment: str, *, taken: Collection[Path | None] = ()) -> Path | None:
    """Build an environment's binaries. Return the value for ``run --built``, or None if there is nothing to build.

    That directory gets the logs, a copy of each binary in ``bin``, and ``SHA256SUMS``. A failed build is returned too, so that
    the results report it to the gate. ``taken`` has the directories of this job's other environments.
    """
    stem = Path(environment).stem or "default"
    out = next(path for number in count(1) if (path := BINARIES / (stem if number == 1 else f"{stem}-{number}")) not in taken)
    shutil.rmtree(out, ignore_errors=True)
    (out / "bin").mkdir(parents=True)
    (out / "SHA256SUMS").touch()
    if not Path(environment).is_file() or not load_environment_file(Path(environment)).binaries:
        logger.info(f"{environment} has no binaries to build")
        return None
    steps.run("native", "build", *options(env=environment, out=out, allow_commands=True))
    if not (out / BUILD_RESULT_FILE).exists():
        return out
    sums = []
    for binary in read_build_report(out).binaries:
        if binary.ok and binary.facts is not None:
            copy = out / "bin" / binary.name
            shutil.copy(binary.facts.path, copy)
            if file_sha256(copy) != binary.facts.digest:
                raise CannotRun(f"{binary.facts.path} changed after it was built", hint="give each binary its own path")
            sums.append(f"{binary.facts.digest}  bin/{binary.name}\n")
    (out / "SHA256SUMS").write_text("".join(sums), encoding="utf-8")
    return out
