"""What identifies a system besides the digests of its programs: interpreted code, and the files that its settings name."""

from __future__ import annotations

import hashlib
import json
import os
import posixpath
import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from fnmatch import fnmatchcase
from itertools import pairwise
from pathlib import Path
from typing import Final

from msgspec import structs

from meshkit_chaos.gate.commit_name_resolution import tree_hash
from meshkit_chaos.git import git_output, read_committed_file, run_git
from meshkit_chaos.scenario.binary_references import binaries_used_by, expand_variables, launch_texts
from meshkit_chaos.scenario.environment_file_model import DependencyDescription, EnvironmentDescription, MemberDescription

_DIRECTORY: Final = "${environment.dir}"
_INTERPRETERS: Final = re.compile(r"(python|pypy|java|node|deno|bun|ruby|perl|php|lua|dotnet|mono|erl|beam|julia|pwsh)[\d.]*")
_SHELLS: Final = re.compile(r"(bash|dash|zsh|sh|busybox|env)[\d.]*")
_PARENT_WRAPPERS: Final = ("timeout", "time", "sudo", "su", "runuser", "flock", "tini", "dumb-init", "strace", "valgrind")
"""Programs that keep running beside the program that they start, so that the recorded digest is theirs."""
_REPLACED_WRAPPERS: Final = ("nice", "ionice", "chrt", "taskset", "numactl", "stdbuf", "nohup", "setsid", "prlimit")
_OWN_PROGRAM: Final = re.compile(r"(?!/usr/|/bin/).*/(node|beam|bun|mono)\d*")
"""Teams give these names to their own programs too."""
_CODE_SUFFIXES: Final = (".js", ".mjs", ".cjs", ".ts", ".exe", ".dll")
_COMMENT_LINE: Final = re.compile(r"(?m)^\s*#(?!!).*")
_SCRIPT_WORD: Final = re.compile(r"[\w./-]+")
_PATH_WORD: Final = re.compile(r"[\w./*][\w./*-]*")
_SHELL_VARIABLE: Final = re.compile(r"\$\w+|\$\{\w+\}")
_SOURCING: Final = re.compile(r"(^|[\s;&])(\.|source|sh|bash)\s")
_JOINED: Final = re.compile(r"\$\{joined\.([^}]+)\}")
_PORT: Final = re.compile(r"\$\{[^}]*\.port\.[^}]+\}")
_PLACEHOLDER: Final = re.compile(r"\$\{[^}]+\}")
_SEPARATORS: Final = re.compile(r"""[\s=,:'"]""")


def runs_interpreter(environment: EnvironmentDescription, read_script: Callable[[str], str]) -> bool:
    """Return whether a member's recorded digest may be that of an interpreter or wrapper, which does not identify a build."""
    for member in environment.members:
        if binaries_used_by(member) and not any(_DIRECTORY in text for text in launch_texts(member)):
            continue
        words = [expand_variables(environment, word) for word in member.command]
        if not words or _SHELLS.fullmatch(name := posixpath.basename(words[0])):
            return True
        if any(_hides_build(word, words) for word in (words if name in _REPLACED_WRAPPERS else words[:1])):
            return True
    launchers = _launcher_paths(structs.replace(environment, dependencies=(), clients=()), posixpath.dirname(environment.path))
    for words in filter(None, (_script_words(read_script(path)) for path in launchers)):
        if "exec" not in words or any(_is_interpreter(word, words) for word in words):
            return True
        if any(word == "exec" and _hides_build(program, words) for word, program in pairwise(words)):
            return True
    return False


def _hides_build(program: str, arguments: Sequence[str]) -> bool:
    return posixpath.basename(program) in _PARENT_WRAPPERS or _is_interpreter(program, arguments)


def _is_interpreter(program: str, arguments: Sequence[str]) -> bool:
    if not _INTERPRETERS.fullmatch(posixpath.basename(program)):
        return False
    return not _OWN_PROGRAM.fullmatch(program) or any(word.endswith(_CODE_SUFFIXES) for word in arguments)


def system_settings(environment: EnvironmentDescription) -> object:
    """Return a value that is equal for environments that start their programs with the same arguments, variables and files.

    The names of ports, variables and members are left out, and so are the programs' paths, because digests identify those.
    """
    settings = [(one.command[1:], one.env, one.files) for one in _programs(environment)]
    text = json.dumps([settings, environment.env], sort_keys=True)
    text = _JOINED.sub(lambda found: repr(environment.joined.get(found[1])), text)
    numbers: dict[str, str] = {}
    text = _PORT.sub(lambda found: numbers.setdefault(found[0], f"port {len(numbers)}"), expand_variables(environment, text))
    if all(member.command for member in environment.members):
        return text
    return text, environment.members, environment.vars  # something else starts them, and any variable may configure it


def named_files_digest(environment: EnvironmentDescription, revision: str) -> str:
    """Return a digest of the files in a commit or tree that the members' settings and launcher scripts name.

    Symbolic links are followed. The digest is empty if git does not know the revision.
    """
    if not (tree := tree_hash(revision, Path())):
        return ""
    top, tracked = _list_tree(tree)
    named = set(_find_named_paths(environment, tracked, top, tree))
    inside = tuple(f"{path}/".removeprefix("./") for path in named)
    links = {path for path, entry in tracked.items() if entry.startswith("120000") and path.startswith(inside)}
    queries = "".join(f"{tree}:{'' if path == '.' else path}\n" for path in named | links if not path.startswith(".."))
    answers = run_git(top, "cat-file", "--batch-check=%(objectname)", "--follow-symlinks", stdin=os.fsencode(queries)).stdout
    objects = set(re.findall(rb"(?m)^[0-9a-f]{40,}$", answers))
    submodules = ((path, entry) for path, entry in tracked.items() if entry.startswith("160000"))
    objects |= {entry.encode() for path, entry in submodules if any(one.startswith(f"{path}/") for one in inside)}
    return hashlib.sha256(b"\n".join(sorted(objects))).hexdigest()


def list_named_paths(environment: EnvironmentDescription, tree: str, *, untracked: Sequence[str] = ()) -> set[str]:
    """Return the paths that the members' settings and launcher scripts name, from the repository's root.

    Patterns are matched against the files in ``tree`` and those in ``untracked``.
    """
    top, tracked = _list_tree(tree)
    tracked |= dict.fromkeys(untracked, "")
    return {path for path in _find_named_paths(environment, tracked, top, tree) if not path.startswith("..")}


def _list_tree(tree: str) -> tuple[Path, dict[str, str]]:
    """Return the repository's root, and the mode, type and hash of each path in a tree."""
    top = Path(git_output(Path(), "rev-parse", "--show-toplevel"))
    entries = (line.partition("\t") for line in git_output(top, "ls-tree", "-rtz", tree).split("\0") if line)
    return top, {path: entry for entry, _, path in entries}


def _find_named_paths(environment: EnvironmentDescription, tracked: Mapping[str, str], top: Path, tree: str) -> Iterator[str]:
    """Yield the paths, from the repository's root ``top``, of the files and directories that members may read."""
    folder = _find_folder(environment, tracked, top)
    for word in _words_in_settings(environment):
        if word.startswith(_DIRECTORY):
            pattern = posixpath.normpath(folder + _PLACEHOLDER.sub("*", word.removeprefix(_DIRECTORY)))
            yield from (path for path in tracked if fnmatchcase(path, pattern)) if "*" in pattern else (pattern,)
        elif word.startswith("/") and not word.startswith("//"):  # the runner's checkout is not the gate's
            yield from match_by_ending(_PLACEHOLDER.sub("*", word), tracked)
    files = [path for path, entry in tracked.items() if not entry.startswith("040000")]
    pending = [(path, False) for path in _launcher_paths(environment, folder)]
    for path, is_shell_script in _script_arguments(environment, folder):
        if is_shell_script:
            pending.append((path, True))
        elif suffix := posixpath.splitext(path)[1]:  # interpreted code may import any module beside or below it
            yield from (
                one for one in files if one.endswith(suffix) and f"/{one}".startswith(f"/{path}".rpartition("/")[0] + "/")
            )
    for path, is_sourced in pending:  # the list grows, because a script may start or source another one
        yield path
        script = read_committed_file(top, tree, path) or b""
        if (is_sourced and b"\0" not in script) or script.startswith(b"#!"):
            pending += sorted(set(_find_script_inputs(path, script.decode(errors="replace"), files)).difference(pending))


def _find_folder(environment: EnvironmentDescription, tracked: Collection[str], top: Path) -> str:
    """Return the environment file's directory in a commit. The gate may know the file by the path that it was moved to."""
    file = Path(environment.path)
    path = os.path.relpath(file.parent.resolve() / file.name, top)
    moved = [one for one in tracked if one.endswith(f"/{path}") or path.endswith(f"/{one}")]
    return posixpath.dirname(moved[0] if moved and path not in tracked and not path.startswith("..") else path) or "."


def _script_arguments(environment: EnvironmentDescription, folder: str) -> Iterator[tuple[str, bool]]:
    """Yield the path of each file that a shell, a wrapper or an interpreter gets to run, and whether it is a shell script."""
    for program in _programs(environment):
        words = [word for text in program.command for word in _SEPARATORS.split(expand_variables(environment, text))]
        runner = ""
        for word in words:
            name = posixpath.basename(word)
            if _SHELLS.fullmatch(name) or _is_interpreter(word, words) or name in (*_PARENT_WRAPPERS, *_REPLACED_WRAPPERS):
                runner = name
            elif runner and word.startswith(_DIRECTORY):
                yield (
                    posixpath.normpath(folder + word.removeprefix(_DIRECTORY).rstrip(";")),
                    not _INTERPRETERS.fullmatch(runner),
                )
                runner = ""


def _find_script_inputs(path: str, script: str, files: Collection[str]) -> Iterator[tuple[str, bool]]:
    """Yield each tracked file that a script names, and whether the script sources it."""
    for line in _COMMENT_LINE.sub("", script).replace("\\\n", " ").splitlines():
        if line.startswith("#!"):
            continue
        for word in _PATH_WORD.findall(_SHELL_VARIABLE.sub("*", line.replace('"', ""))):
            directory, name = posixpath.split(word)
            beside = posixpath.join(posixpath.dirname(path), name)
            if "." in name.rstrip(".") and "*" not in name:
                found = match_by_ending(word, files)
                found = [beside] if beside in found else found
            elif posixpath.basename(directory).strip("*."):  # without a suffix, the name alone could be that of any command
                ending = f"*/{posixpath.basename(directory)}/{name}"
                found = match_by_ending(word, [one for one in files if fnmatchcase(f"/{one}", ending)])
            else:
                near = (beside, name, posixpath.normpath(posixpath.join(posixpath.dirname(path), word.lstrip("*/"))))
                found = [one for one in files if not name.startswith("*") and any(fnmatchcase(one, other) for other in near)]
            yield from ((one, bool(_SOURCING.search(line))) for one in found)


def match_by_ending(pattern: str, tracked: Collection[str]) -> list[str]:
    """Return the tracked paths that share the longest ending with a path whose start is unknown."""
    parts = pattern.strip("/").split("/")
    endings = ("/".join(parts[start:]) for start in range(len(parts)))
    matches = ([path for path in tracked if fnmatchcase(f"/{path}", f"*/{one}")] for one in endings if one.strip("*/"))
    return next(filter(None, matches), [])


def _programs(environment: EnvironmentDescription) -> list[MemberDescription | DependencyDescription]:
    """Return the members, their dependencies, and the commands that set them up."""
    setup = (MemberDescription(name=one.name, command=one.command, env=one.env) for one in environment.clients if one.once)
    return [*environment.members, *environment.dependencies, *setup]


def _words_in_settings(environment: EnvironmentDescription) -> set[str]:
    """Return the arguments, variables and generated files of members and dependencies, whole and split into words."""
    texts = list(environment.env.values())
    for program in _programs(environment):
        texts += (*program.command[1:], *program.env.values(), *program.files.values())
    texts = [expand_variables(environment, text) for text in texts]
    return {word for text in texts for word in (text, *_SEPARATORS.split(text)) if "\n" not in word}


def _launcher_paths(environment: EnvironmentDescription, folder: str) -> set[str]:
    """Return the paths of the programs below or beside ``folder``, which may be scripts that start something else."""
    programs = {expand_variables(environment, one.command[0]) for one in _programs(environment) if one.command}
    inside = (program.replace(_DIRECTORY, ".") for program in programs if "/" in program)
    return {posixpath.normpath(posixpath.join(folder, program)) for program in inside if not program.startswith("/")}


def _script_words(script: str) -> list[str]:
    return _SCRIPT_WORD.findall(_COMMENT_LINE.sub("", script))
