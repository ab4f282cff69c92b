"""Compare newly generated pipelines with those in a repository, so that an upgrade loses nothing silently."""

import difflib
import re
import shlex
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

from meshkit_chaos.base.encodings import plain_utf8
from meshkit_chaos.base.errors import DocumentError, UsageError
from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.ci.pipelines.platforms.interface import CiPlatform
from meshkit_chaos.ci.pipelines.platforms.parser import read_definition
from meshkit_chaos.scenario.input_files import read_document

_HEADER: Final = re.compile(r"^# Options: meshkit-chaos pipelines init (\w+.*)$", re.MULTILINE)
_SECRET: Final = re.compile(r"\$\{\{\s*secrets\.(\w+)")
_COMMENT: Final = re.compile(r"(?m)(?:^|\s)#.*")


def recorded_arguments(folder: Path, platform: CiPlatform) -> list[str]:
    """Return the arguments of ``pipelines init`` from the header of an existing file, or nothing if there is none."""
    for name in platform.templates.values():
        if found := _HEADER.search(_read_text(folder / name)):
            try:
                return shlex.split(found[1])
            except ValueError as error:
                hint = "correct that line, or delete it and pass all options"
                raise UsageError(f"the command in the header of {folder / name} is invalid: {error}", hint=hint) from error
    return []


def has_options_header(folder: Path, platform: CiPlatform) -> bool:
    """Return whether the pipelines were generated, which their ``# Options:`` line shows."""
    header = f"# Options: meshkit-chaos pipelines init {platform.name}"
    return any(header in _read_text(folder / name) for name in platform.templates.values())


def format_difference(folder: Path, texts: Mapping[str, str]) -> str:
    """Return a unified diff from the files in ``folder`` to the new texts."""
    changes = (
        difflib.unified_diff(_read_text(folder / name).splitlines(), text.splitlines(), f"a/{name}", f"b/{name}", lineterm="")
        for name, text in texts.items()
    )
    return "".join(f"{line}\n" for lines in changes for line in lines)


def describe_losses(folder: Path, platform: CiPlatform, texts: Mapping[str, str]) -> Iterator[str]:
    """Yield a sentence for each file that loses jobs or secrets, and for each file that is no longer generated."""
    for name, text in texts.items():
        before = _read_text(folder / name)
        kept = _job_ids(name, text)
        for job in _job_ids(name, before):
            if job not in kept:
                yield f"{name}: the new file has no job `{job}`; if you still need it, move it to a file of your own"
        if unused := sorted(set(_SECRET.findall(_COMMENT.sub("", before))).difference(_SECRET.findall(text))):
            yield f"{name}: the new file does not use the secrets {format_list(unused)}"
    if any(_read_text(folder / name) not in ("", text) for name, text in texts.items()):
        for name in platform.user_templates.values():
            if not (folder / name).exists():
                yield f"steps that you added to generated files are not kept; move your setup steps to {name}"
    for name in (*platform.notification_templates.values(), *platform.comparison_templates.values()):
        if name not in texts and (folder / name).exists():
            needs = "--compare" if name in platform.comparison_templates.values() else "--routes, so nothing is notified"
            yield f"{name} is not generated without {needs}; delete the file, or add that option"


def _job_ids(name: str, text: str) -> list[str]:
    """Return the jobs of a pipeline file, or nothing if the text is not one."""
    try:
        return [job.id for job in read_definition(text.encode(), path=name).jobs if job.id]
    except DocumentError:
        return []


def _read_text(path: Path) -> str:
    """Return a file's text with Unix line endings, or an empty string if there is no such file."""
    return plain_utf8(read_document(path)).decode(errors="replace").replace("\r\n", "\n") if path.is_file() else ""
