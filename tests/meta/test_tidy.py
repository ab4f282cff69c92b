"""Checks of the code conventions. Each test states its reason, and a failure names the location and the fix."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterable, Iterator
from fnmatch import fnmatch

import pytest
from project_sources import AnyFunction, Source, checks, documents, shipped

LONGEST_FUNCTION = 70
LONG_FUNCTIONS: dict[str, int] = {}
"""Allowed exceptions, as ``path::function`` → lines. The numbers may only decrease, and no entry may be added."""

VAGUE = {"utils", "util", "helpers", "helper", "common", "manager", "base", "core", "models", "misc"}
MOCKS = {"unittest.mock", "mock", "pytest_mock"}
CLOCKS = {
    "time": {"time", "time_ns", "monotonic", "monotonic_ns", "perf_counter", "perf_counter_ns", "gmtime", "localtime"},
    "datetime": {"now", "utcnow", "today"},
    "date": {"today"},
}
PURE_ROOMS = {
    "redaction",
    "slo",
    "promql",
    "consistency",
    "faults",
    "yaml_loading",
    "scenario",
    "plan",
    "indicators",
    "judge",
    "report",
    "trends",
    "dashboard",
    "pipelines",
}
PURE_MODULES = {
    "campaign/scenario_reductions.py",
    "campaign/failure_rate_statistics.py",
    "campaign/scenario_shrinker.py",
    "bisect/culprit_probabilities.py",
    "bisect/affected_scenarios.py",
    "commit_builds/commit_range.py",
    "bisect/paired_build_statistics.py",
    "bisect/build_comparison_text.py",
    "bisect/search_report.py",
    "bisect/inputs_from_history.py",
    "bisect/result_json_types.py",
    "bisect/search_algorithm.py",
    "bisect/commit_run_results.py",
    "notify/delivery_types.py",
    "notify/message_truncation.py",
    "notify/failure_signature.py",
    "notify/recurring_failure_history.py",
    "notify/channels/settings_base_class.py",
    "notify/channels/github/issue_markdown.py",
    "notify/channels/jira/atlassian_document.py",
    "notify/channels/common_yaml_keys.py",
    "notify/channels/mail/body_rendering.py",
    "notify/channels/mail_address.py",
    "notify/channels/owner_accounts.py",
    "notify/channels/slack/block_kit.py",
    "notify/channels/registry.py",
    "notify/channels/teams/adaptive_card.py",
    "notify/all_clusters_recovered_check.py",
    "notify/result_notification_decisions.py",
    "notify/failure_decisions.py",
    "notify/gate_notification_decisions.py",
    "notify/missing_nightly_notifications.py",
    "notify/route_matching.py",
    "notify/routes_file_yaml_keys.py",
    "notify/routes_loader.py",
    "notify/sparkline.py",
    "notify/message_part_builders.py",
    "notify/failure_messages.py",
    "notify/gate_messages.py",
    "notify/nightly_and_environment_messages.py",
    "notify/routing_config_model.py",
    "notify/signing.py",
    "notify/message_threads.py",
    "notify/missing_jobs.py",
    "notify/ticket_lifecycle.py",
    "notify/ticket_text.py",
    "gate/release_comparison.py",
    "gate/decision_data_model.py",
    "gate/scenario_strictness.py",
    "gate/grouped_baseline_comparison.py",
    "gate/exact_statistics.py",
    "gate/policy_overrides_yaml_schema.py",
    "gate/policy_loader.py",
    "gate/override_data_model.py",
    "gate/selftest_evasion_cases.py",
    "gate/synthetic_passing_history.py",
    "gate/policy_selftest.py",
    "gate/policy_data_model.py",
    "gate/nightly_due_times.py",
    "gate/scenario_selection.py",
    "gate/candidate_build_matching.py",
    "gate/override_validation.py",
    "history/overview_table_cells.py",
    "history/in_memory.py",
    "history/data_model.py",
    "run_journal/executable_info.py",
    "run_journal/sample_block_codec.py",
    "run_journal/events.py",
    "run_journal/completed_run_data.py",
    "run_journal/in_memory_sample_store.py",
    "run_journal/sample_rows.py",
    "metric_collection/prometheus_sample_grouping.py",
    "metric_collection/exposition_parser.py",
    "metric_collection/prometheus_matrix.py",
    "metric_collection/sample_deduplication_buffer.py",
    "metric_collection/guard_rail_state.py",
    "native_binaries/toolchain_signatures.py",
    "native_binaries/native_code_detection.py",
    "native_binaries/build_differences.py",
    "native_binaries/elf.py",
    "native_binaries/bounds_checked_reader.py",
    "native_binaries/macho.py",
    "native_binaries/pe.py",
    "network/control_socket_messages.py",
    "network/userspace_link_shaping.py",
    "network/netem_settings.py",
    "network/per_packet_impairment.py",
    "run/unexpected_exits.py",
    "run/state_machine.py",
}
PURE_PATTERN = "notify/channels/*/settings.py"
"""The channel settings modules, which interpret keys without contacting the channel."""
IMPURE_MODULES = {
    "dashboard/cache.py",
    "dashboard/static_export.py",
    "dashboard/data_source_assembly.py",
    "dashboard/shared/runs_in_progress.py",
    "dashboard/server/startup.py",
    "pipelines/artifact_secret_scrubbing.py",
    "pipelines/policy_fit_checks.py",
    "pipelines/project_fit_checks.py",
    "pipelines/release_jobs.py",
    "pipelines/repository_checks.py",
    "pipelines/setup/existing_files.py",
    "pipelines/setup/project_options.py",
    "pipelines/setup/repository_settings.py",
    "pipelines/setup/unmet_environment_requirements.py",
    "report/live_view.py",
}
"""The modules in pure packages that need threads, files or a terminal."""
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
    for node in source.nodes:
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
    read = [place for source in shipped() if source.name != "src/meshkit_chaos/clock.py" for place in clock_readings(source)]
    assert not read, f"take a Clock from meshkit_chaos.clock:\n{listed(read)}"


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
    pure = inside.split("/")[0] in PURE_ROOMS or inside in PURE_MODULES or fnmatch(inside, PURE_PATTERN)
    return pure and inside not in IMPURE_MODULES and not inside.startswith("pipelines/platforms/")


def test_pure_rooms_touch_nothing() -> None:
    """Pure modules import nothing that uses a disk, a network, a clock, a process or randomness."""
    reached = [
        f"{source.name}:{line}: {name}"
        for source in shipped()
        if is_pure(source)
        for line, name in source.imports()
        if name.split(".")[0] in SHELL_IMPORTS and not name.startswith("urllib.parse.")  # only parses text
    ]
    assert not reached, f"hand the value in from a room that may touch it:\n{listed(reached)}"


def test_the_list_of_pure_places_is_true() -> None:
    """Every listed pure package and module exists, so that a rename cannot escape the rule."""
    present = {source.name.removeprefix("src/meshkit_chaos/") for source in shipped()}
    assert not PURE_ROOMS - {name.split("/")[0] for name in present}
    assert not (PURE_MODULES | IMPURE_MODULES) - present
    assert any(fnmatch(name, PURE_PATTERN) for name in present)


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
