"""Builds one binary with its configured command, and verifies the result.

Every failure is reported as a problem in the ``BuiltBinary``: the command could not be run, failed, timed out, printed
forbidden text, or produced no file or no native file. The command runs in its own session, and its whole process group is
killed when it exits or times out.
"""

import contextlib
import os
import re
import signal
import subprocess
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import IO, Final

from msgspec import Struct, field, structs

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.base.process_groups import killed_with_this_process
from meshkit_chaos.base.redaction.redactor import Redactor
from meshkit_chaos.environments.binaries.build_report import BuiltBinary
from meshkit_chaos.environments.binaries.verification import (
    NotReadable,
    digest_of,
    find_violations,
    host_platform,
    verify,
    verify_directory,
)
from meshkit_chaos.scenario.environment.model import BinaryDescription
from meshkit_chaos.verdict.journal.executables import BinaryFacts

INHERITED_VARIABLES: Final = (
    "PATH",
    "HOME",
    "USER",
    "LOGNAME",
    "LANG",
    "LC_ALL",
    "TZ",
    "TMPDIR",
    "CC",
    "CXX",
    "CFLAGS",
    "LDFLAGS",
)
INHERITED_PREFIXES: Final = ("DOTNET_", "NUGET_PACKAGES", "CARGO_", "RUSTUP_", "RUSTFLAGS", "GO", "CGO_", "SOURCE_DATE_EPOCH")
_CHUNK_BYTES: Final = 8 * 1024 * 1024
_MAX_LINE_BYTES: Final = 64 * 1024
_MAX_FORBIDDEN_BYTES: Final = 4096
_COLOUR: Final = re.compile(rb"\x1b\[[0-9;:]*[A-Za-z]")
"""The colour codes that compilers put inside ``warning:`` when colour is forced, as it is in many pipelines."""
_MAX_REPORTED: Final = 5
_TAIL_BYTES: Final = 400


class BuildContext(Struct, frozen=True, kw_only=True):
    """The surroundings in which a binary is built: base directory, log directory, environment variables and clock.

    Paths are relative to ``base``. ``seen`` holds this process's environment variables.
    """

    base: Path
    logs: Path
    seen: Mapping[str, str]
    clock: Clock
    redactor: Redactor = field(default_factory=Redactor)


def build(binary: BinaryDescription, *, path: str, context: BuildContext, programs: Sequence[str] = ()) -> BuiltBinary:
    """Build a binary if it has a build command, and verify the result. Build failures are returned, not raised.

    ``programs`` are the files that commands execute, if the binary is a directory.
    """
    file = context.base / path
    before = _digest_if_readable(file)
    started_ns = context.clock.monotonic_ns()
    log = context.logs / f"{binary.name}.log"
    problems = list(_run_build(binary, context, log)) if binary.build else []
    seconds = (context.clock.monotonic_ns() - started_ns) / 1e9
    facts: BinaryFacts | None = None
    try:
        if file.is_dir():
            found = verify_directory(
                file, programs=programs, is_source=not binary.build, include=binary.include or (), without=[context.logs]
            )
        else:
            found = (verify(file),)
        facts = structs.replace(found[0], sbom=digest_of(context.base / binary.sbom) if binary.sbom else "")
        wanted = binary.runtime or host_platform()
        problems += find_violations(*found, requirement=binary.native, runtime=wanted, digest=binary.digest)
    except NotReadable as error:
        problems.append(f"the build did not produce its output: {error.message}")
    return BuiltBinary(
        name=binary.name,
        ok=facts is not None and not problems,
        problems=tuple(problems),
        command=context.redactor.settings(binary).build,
        seconds=round(seconds, 3) if binary.build else 0.0,
        log=log.name if binary.build else "",
        unchanged=bool(binary.build and before and facts is not None and before == facts.digest),
        facts=facts,
    )


def _digest_if_readable(file: Path) -> str:
    """Return a file's SHA-256, or "" if the file cannot be read."""
    try:
        return digest_of(file)
    except NotReadable:
        return ""


def _run_build(binary: BinaryDescription, context: BuildContext, log: Path) -> Iterator[str]:
    """Run the build command with its output in ``log``, and yield each problem, including forbidden output."""
    log.parent.mkdir(parents=True, exist_ok=True)
    context.redactor.learn(({"env": build_variables(context.seen, ())}, binary))
    with log.open("wb+") as redacted, tempfile.TemporaryFile() as output:  # not even a killed build leaves a secret in the log
        try:
            failure = _run_command(binary, context, output)
        except OSError as error:
            yield f"the build cannot be run ({binary.build[0]}): {error.strerror}"
            return
        finally:
            output.seek(0)
            while lines := output.readlines(_CHUNK_BYTES):
                redacted.write(context.redactor.data(b"".join(lines)))
        if failure:
            yield f"{failure}; {_describe_last_output(redacted)}"
        yield from _find_forbidden_output(binary.forbid_output, output, context.redactor)


def _run_command(binary: BinaryDescription, context: BuildContext, file: IO[bytes]) -> str:
    """Run the build command with its output in ``file``. Return how it failed, or "". Raises OSError if it cannot start."""
    child = subprocess.Popen(
        binary.build,
        env=build_variables(context.seen, binary.pass_on),
        cwd=context.base / binary.folder,
        stdin=subprocess.DEVNULL,
        stdout=file,
        stderr=subprocess.STDOUT,
        start_new_session=True,
    )
    try:
        with killed_with_this_process(child.pid):
            status = child.wait(timeout=binary.timeout.seconds)
    except subprocess.TimeoutExpired:
        return f"the build did not finish within {binary.timeout} and was killed"
    finally:
        _kill_process_group(child)
    if not status:
        return ""
    return f"the build exited with code {status}" if status > 0 else f"the build was killed by signal {-status}"


def _kill_process_group(child: subprocess.Popen[bytes]) -> None:
    """Kill a build's whole process group, so that nothing outlives the build, even after an interrupt."""
    with contextlib.suppress(ProcessLookupError):
        os.killpg(child.pid, signal.SIGKILL)
    child.wait()


def build_variables(environ: Mapping[str, str], extra: tuple[str, ...]) -> dict[str, str]:
    """Return the environment variables for a build: those that compilers need, and the ``extra`` names.

    The user's tokens are not passed on.
    """
    names = [name for name in environ if name in INHERITED_VARIABLES or name.startswith(INHERITED_PREFIXES) or name in extra]
    return {"PATH": os.defpath, **{name: environ[name] for name in names}}


def _describe_last_output(file: IO[bytes]) -> str:
    size = file.seek(0, os.SEEK_END)
    file.seek(max(0, size - _TAIL_BYTES))
    tail = " / ".join(file.read().decode(errors="replace").strip().splitlines()[-3:])
    return f"last output: {tail}" if tail else "it printed nothing"


def _find_forbidden_output(texts: tuple[str, ...], file: IO[bytes], redactor: Redactor) -> Iterator[str]:
    """Yield a message for the first few log lines that contain a forbidden text, ignoring colour codes."""
    needles = [text.encode() for text in texts]
    found = 0
    file.seek(0)
    rest = b""
    while chunk := file.readline(_MAX_LINE_BYTES):
        line = _COLOUR.sub(b"", rest + chunk)
        rest = b"" if chunk.endswith(b"\n") else line[-_MAX_FORBIDDEN_BYTES:]  # a chunk of a long line may split a text
        if any(text in line for text in needles):
            found, rest = found + 1, b""
            if found <= _MAX_REPORTED:
                shown = redactor.data(line).decode(errors="replace").strip()[:300]
                yield f"the build's output contains forbidden text: {shown}"
    if found > _MAX_REPORTED:
        yield f"and {found - _MAX_REPORTED} more such lines"
