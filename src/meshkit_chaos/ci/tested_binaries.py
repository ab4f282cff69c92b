"""Build the binaries of a CI job, and keep copies for the release."""

from __future__ import annotations

import shutil
import tarfile
import tempfile
from collections.abc import Collection
from itertools import count
from pathlib import Path
from typing import Final

from meshkit_chaos.ci.steps import Steps
from meshkit_chaos.errors import CannotRun
from meshkit_chaos.execution.native_builds import BUILD_RESULT_FILE, build_binaries, read_build_report
from meshkit_chaos.gate.release_check_workflow import file_sha256
from meshkit_chaos.input_files import load_environment_file
from meshkit_chaos.logs import logger
from meshkit_chaos.native_binaries.directory_content import copy_content, hash_content, list_build, list_content
from meshkit_chaos.report.binary_verification_reports import format_build_report
from meshkit_chaos.run_journal.executable_info import BinaryFacts
from meshkit_chaos.scenario.environment_file_model import BinaryDescription

BINARIES: Final = Path("chaos-binaries")


def build_and_keep(
    steps: Steps, environment: str, *, taken: Collection[Path | None] = (), folder: Path = BINARIES
) -> Path | None:
    """Build an environment's binaries. Return the value for ``run --built``, or None if there is nothing to build.

    That directory gets the logs, a copy of each binary in ``bin``, and ``SHA256SUMS``. A failed build is returned too, so that
    the results report it to the gate. ``taken`` has the directories of this job's other environments.
    """
    stem = Path(environment).stem or "default"
    out = next(path for number in count(1) if (path := folder / (stem if number == 1 else f"{stem}-{number}")) not in taken)
    shutil.rmtree(out, ignore_errors=True)
    (out / "bin").mkdir(parents=True)
    (out / "SHA256SUMS").touch()
    if not Path(environment).is_file() or not (description := load_environment_file(Path(environment))).binaries:
        logger.info(f"{environment} has no binaries to build")
        return None

    def build() -> int:
        report = build_binaries(description, (), out=out, variables={}, allow_commands=True)
        steps.show(format_build_report(report))
        return 0 if report.ok else 1

    steps.run(["native", "build", f"--env={environment}"], build)
    if not (out / BUILD_RESULT_FILE).exists():
        return out
    sums = []
    for binary in read_build_report(out).binaries:
        if binary.ok and binary.facts is not None:
            copy = _keep_copy(binary.facts, out / "bin" / binary.name, description.binaries[binary.name])
            sums.append(f"{file_sha256(copy)}  bin/{copy.name}\n")
    (out / "SHA256SUMS").write_text("".join(sums), encoding="utf-8")
    return out


def _keep_copy(facts: BinaryFacts, copy: Path, binary: BinaryDescription) -> Path:
    """Copy a binary, and return the new file. A directory becomes an archive, because artifacts lose modes and links."""
    if facts.is_directory:
        entries, copy = (
            list_build(Path(facts.path), is_source=not binary.build, include=binary.include or ()),
            Path(f"{copy}.tar"),
        )
        with tempfile.TemporaryDirectory() as scratch, tarfile.open(copy, "w") as archive:
            copy_content(entries, tree := Path(scratch, copy.stem))
            archive.add(tree, arcname=tree.name)
            digest = hash_content(list_content(tree))
    else:
        digest = file_sha256(Path(shutil.copy(facts.path, copy)))
    if digest != facts.digest:
        raise CannotRun(f"{facts.path} changed after it was built", hint="give each binary its own path")
    return copy
