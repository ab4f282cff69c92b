"""Checks of the code conventions. Each test states its reason, and a failure names the location and the fix."""

import ast
import re
from collections.abc import Iterable, Iterator

import pytest

from tests.support.meta.project_sources import AnyFunction, Source, checks, documents, shipped

LONGEST_FUNCTION = 70
LONG_FUNCTIONS: dict[str, int] = {}
"""Allowed exceptions, as ``path::function`` → lines. The numbers may only decrease, and no entry may be added."""

VAGUE = {"utils", "util", "helpers", "helper", "common", "manager", "core", "models", "misc"}
MOCKS = {"unittest.mock", "mock", "pytest_mock"}
CLOCKS = {
    "time": {"time", "time_ns", "monotonic", "monotonic_ns", "perf_counter", "perf_counter_ns", "gmtime", "localtime"},
    "datetime": {"now", "utcnow", "today"},
    "date": {"today"},
}
PURE = """
base/escaping.py base/redaction/ bisect/ ci/pipelines/annotations.py ci/pipelines/approvals.py ci/pipelines/generator.py
ci/pipelines/settings.py ci/pipelines/checks/ ci/pipelines/platforms/model.py ci/pipelines/platforms/parser.py dashboard/
environments/binaries/ environments/network/isolated/links.py environments/network/isolated/messages.py
environments/network/isolated/netem_settings.py environments/network/isolated/packets.py
environments/sampling/guard_rails.py environments/sampling/scrape/parser.py environments/sampling/servers/buffers.py
environments/sampling/servers/matrix.py environments/sampling/servers/rounds.py faults/ gate/model.py gate/subject.py
gate/decision/ gate/output/ gate/overrides/model.py gate/overrides/validation.py gate/policy/ gate/regression/
gate/selftest/ history/in_memory.py history/model.py history/trends/ history/views/cells.py notify/ plan/ report/
run/builds/commit_range.py run/engine/state_machine.py run/engine/unexpected_exits.py run/scenario_tests/output.py
run/searches/reductions.py run/searches/shrink_algorithm.py scenario/ slo/ verdict/
""".split()  # noqa: SIM905  # a list would have one line for each path
"""The folders and modules that touch nothing outside the program."""
IMPURE = """
bisect/comments.py bisect/commit_runner.py bisect/compare.py bisect/search.py bisect/search_loop.py
bisect/untested_changes.py ci/pipelines/checks/policy.py ci/pipelines/checks/project.py ci/pipelines/checks/release_jobs.py
ci/pipelines/checks/repository.py dashboard/cache.py dashboard/export.py dashboard/live_runs.py dashboard/live_sources.py
dashboard/server/startup.py environments/binaries/build.py environments/binaries/directories.py
environments/binaries/installed.py environments/binaries/verification.py environments/binaries/verified_copy.py
environments/binaries/version_overrides.py gate/policy/environments.py
notify/operations.py notify/triggers.py
notify/channels/context.py notify/channels/http.py notify/channels/protocol.py notify/channels/send_only.py
notify/channels/transport.py notify/channels/alertmanager/sender.py notify/channels/github/issue_tracker.py
notify/channels/jira/issue_tracker.py notify/channels/mail/sender.py notify/channels/mail/smtp.py
notify/channels/slack/sender.py notify/channels/slack_webhook/sender.py notify/channels/teams/sender.py
notify/channels/webhook/sender.py notify/decisions/branches.py notify/decisions/grouping.py notify/outbox/
notify/routes/file.py notify/routes/settings.py notify/tickets/sender.py report/files.py report/live_view.py
scenario/input_files.py scenario/selection.py scenario/project/ slo/json_codec.py verdict/invocation_log.py
verdict/results.py verdict/tested_files.py verdict/journal/files.py verdict/journal/reader.py
verdict/journal/tested_build.py
""".split()  # noqa: SIM905  # as for the pure paths
"""The exceptions inside them. The longest matching path of either list counts."""
SHELL_IMPORTS = {
    "asyncio",
    "http",
    "httpx2",
    "io",
    "logging",
    "os",
    "pathlib",
    "random",
    "secrets",
    "shutil",
    "signal",
    "socket",
    "subprocess",
    "tempfile",
    "threading",
    "time",
    "urllib",
}
LONGEST_OBVIOUS = 15
"""The longest public function or class, in lines, that needs no docstring."""


def listed(offenders: Iterable[str]) -> str:
    return "\n".join(offenders)


def lines_of(node: ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef) -> int:
    assert node.end_lineno is not None
    return node.end_lineno - node.lineno + 1


def long_functions() -> dict[str, int]:
    return {
        f"{source.name}::{function.name}": lines_of(function)
        for source in (*shipped(), *checks())
        for function in source.functions()
        if lines_of(function) > LONGEST_FUNCTION
    }


def test_functions_only_get_shorter() -> None:
    """An overlong function must be listed, must not grow, and must leave the list once it is short enough."""
    now, known = long_functions(), LONG_FUNCTIONS
    grown = [
        f"{name}: {lines} lines, {known.get(name, 'new here')}" for name, lines in now.items() if lines > known.get(name, 0)
    ]
    assert not grown, f"too long; split along what a reader would name:\n{listed(grown)}"
    assert not (known.keys() - now.keys()), "short enough now: take it off the list"


def test_names_say_what_is_inside() -> None:
    """No module or directory has a vague name, because such places attract unrelated code."""
    vague = [source.name for source in (*shipped(), *checks()) if VAGUE & set(source.name.removesuffix(".py").split("/"))]
    assert not vague, f"name it for what it does:\n{listed(vague)}"


def test_nothing_is_mocked() -> None:
    """Tests use fakes that implement a protocol, because a mock agrees with whatever the test assumes."""
    mocked = [
        f"{source.name}:{line}: {name}"
        for source in (*shipped(), *checks())
        for line, name in source.imports()
        if name in MOCKS or name.rpartition(".")[0] in MOCKS
    ]
    assert not mocked, f"write the fake beside its protocol instead:\n{listed(mocked)}"


def clock_readings(source: Source) -> Iterator[str]:
    """Yield the places that read a clock, by attribute (``time.time``) or by import (``from time import time``)."""
    for node in source.nodes if re.search(r"(time|date)\s*\.", source.text) else ():
        if isinstance(node, ast.Attribute):
            owner = node.value
            name = owner.attr if isinstance(owner, ast.Attribute) else owner.id if isinstance(owner, ast.Name) else ""
            if node.attr in CLOCKS.get(name, ()):
                yield f"{source.name}:{node.lineno}: {name}.{node.attr}"
    for line, name in source.imports():
        module, _, what = name.rpartition(".")
        if module == "time" and what in CLOCKS["time"]:
            yield f"{source.name}:{line}: from time import {what}"


def test_time_enters_at_one_place() -> None:
    """Only ``clock`` reads clocks. All other code is given one, so that it can run in virtual time."""
    read = [
        place for source in shipped() if source.name != "src/meshkit_chaos/base/clock.py" for place in clock_readings(source)
    ]
    assert not read, f"take a Clock from meshkit_chaos.base.clock:\n{listed(read)}"


def sleeps(source: Source) -> Iterator[int]:
    """Yield the lines of a test that sleep outside a polling loop."""
    if "time.sleep" not in source.text:
        return
    looking = {
        below for node in source.nodes if isinstance(node, ast.While | ast.For) for below in ast.walk(node) if below is not node
    }
    for node in source.nodes:
        if isinstance(node, ast.Call) and ast.unparse(node.func) == "time.sleep" and node not in looking:
            yield node.lineno


def test_nothing_sleeps_for_luck() -> None:
    """A test polls for what it needs. Any other sleep must have a comment that gives the reason."""
    lucky = [
        f"{source.name}:{line}"
        for source in checks()
        for line in sleeps(source)
        if line not in {explained for explained, _ in source.comments}
    ]
    assert not lucky, f"look until it is there, or say beside it why time must go by:\n{listed(lucky)}"


def test_every_module_says_what_it_is_for() -> None:
    """Every module has a docstring."""
    silent = [source.name for source in (*shipped(), *checks()) if source.text.strip() and not ast.get_docstring(source.tree)]
    assert not silent, f"a module docstring is missing:\n{listed(silent)}"


def test_every_test_says_what_it_expects() -> None:
    """Every test has a docstring that states the expected behaviour."""
    silent = [
        f"{source.name}:{function.lineno}: {function.name}"
        for source in checks()
        for function in source.functions()
        if function.name.startswith("test_") and not ast.get_docstring(function)
    ]
    assert not silent, f"say in a sentence what is expected:\n{listed(silent)}"


def public(source: Source) -> Iterator[AnyFunction | ast.ClassDef]:
    """Yield the public functions and classes. Methods are described by their class or protocol."""
    for node in source.tree.body:
        if isinstance(node, AnyFunction | ast.ClassDef) and not node.name.startswith("_"):
            yield node


def test_what_is_public_and_not_obvious_is_described() -> None:
    """Every public function or class that is too long to read at a glance has a docstring."""
    silent = [
        f"{source.name}:{node.lineno}: {node.name} ({lines_of(node)} lines)"
        for source in shipped()
        for node in public(source)
        if lines_of(node) > LONGEST_OBVIOUS and not ast.get_docstring(node)
    ]
    assert not silent, f"describe what it takes, gives and refuses:\n{listed(silent)}"


def test_nothing_is_left_for_later_in_a_comment() -> None:
    """Open work belongs in an issue, because a comment about it gets forgotten."""
    promise = re.compile(r"\b(TODO|FIXME|XXX|HACK)\b")
    left = [
        f"{source.name}:{line}: {comment}"
        for source in (*shipped(), *checks())
        if promise.search(source.text)
        for line, comment in source.comments
        if promise.search(comment)
    ]
    assert not left, f"do it or open an issue:\n{listed(left)}"


EXEMPTION = re.compile(r"#\s*(?:noqa|type:\s*ignore|pragma:\s*no cover)")
CODED = r"noqa:\s*[A-Z]+\d+(?:,\s*[A-Z]+\d+)*|type:\s*ignore\[[a-z-]+(?:,\s*[a-z-]+)*\]|pragma:\s*no cover"
REASONED = re.compile(rf"#\s*(?:{CODED})\s*(?:#|-|—)\s*\w.{{7,}}")


def test_every_exemption_has_its_code_and_reason() -> None:
    """Every lint or type suppression names a code and gives a reason."""
    bare = [
        f"{source.name}:{line}: {comment}"
        for source in (*shipped(), *checks())
        if EXEMPTION.search(source.text)
        for line, comment in source.comments
        if EXEMPTION.match(comment) and not REASONED.match(comment)
    ]
    assert not bare, f"write `# noqa: CODE  # reason` or `# type: ignore[code]  # reason`:\n{listed(bare)}"


MACHINE_PATH = re.compile(r"(?<![\w.$}])/(?:work|root|home/[a-z]\w*|Users/[A-Za-z]\w*|tmp/[\w.-]+)/[\w.-]+")


def test_nothing_names_somebodys_machine() -> None:
    """No project file contains a path that exists on only one machine."""
    texts = {source.name: source.text for source in (*shipped(), *checks())}
    for path in documents():
        try:
            texts[path.name] = path.read_text(encoding="utf-8")
        except UnicodeDecodeError:
            continue
    named = [
        f"{name}:{text.count(chr(10), 0, found.start()) + 1}: {found[0]}"
        for name, text in texts.items()
        for found in MACHINE_PATH.finditer(text)
    ]
    assert not named, f"make it relative or take it from the caller:\n{listed(named)}"


def is_pure(source: Source) -> bool:
    inside = source.name.removeprefix("src/meshkit_chaos/")
    return max((path for path in (*PURE, *IMPURE) if inside.startswith(path)), key=len, default="") in PURE


def test_pure_modules_touch_nothing() -> None:
    """Pure modules import nothing that uses a disk, a network, a clock, a process or randomness."""
    reached = [
        f"{source.name}:{line}: {name}"
        for source in shipped()
        if is_pure(source)
        for line, name in source.imports()
        if name.split(".")[0] in SHELL_IMPORTS and not name.startswith("urllib.parse.")  # only parses text
    ]
    assert not reached, f"hand the value in from a module that may touch it:\n{listed(reached)}"


def test_the_list_of_pure_places_is_true() -> None:
    """Every listed pure package and module exists, so that a rename cannot escape the rule."""
    present = {source.name.removeprefix("src/meshkit_chaos/") for source in shipped()}
    assert [path for path in (*PURE, *IMPURE) if not any(name.startswith(path) for name in present)] == []


@pytest.mark.parametrize(
    ("comment", "reasoned"),
    [
        ("# noqa: S603  # the operator configured this command", True),
        ("# noqa: S603,S607  # the operator configured this command", True),
        ("# type: ignore[arg-type]  # the pattern admits only six", True),
        ("# noqa", False),
        ("# noqa: S603", False),
        ("# type: ignore  # because it is so", False),
        ("# type: ignore[arg-type]", False),
        ("# noqa: S603  # x", False),
    ],
)
def test_the_exemption_rule_sees_what_it_should(comment: str, reasoned: bool) -> None:
    """The suppression rule accepts good comments and rejects bad ones."""
    assert EXEMPTION.match(comment)
    assert bool(REASONED.match(comment)) is reasoned


def test_the_machine_path_rule_sees_what_it_should() -> None:
    """The path rule matches machine-specific paths and no others."""
    bad = ["/".join(("", *parts)) for parts in (("home", "jo", "x"), ("root", "src"), ("work", "x"), ("Users", "Jo", "x"))]
    assert all(MACHINE_PATH.search(f"open({path!r})") for path in bad)
    good = ["/control/peers", "/proc/self/stat", "docs/work/x", "${OUT}/work/x", "https://example.org/work/x"]
    assert not any(MACHINE_PATH.search(path) for path in good)
