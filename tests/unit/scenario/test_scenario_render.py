"""Tests for rendering problems: nothing in a YAML file can manipulate a terminal or a CI log."""

from hypothesis import given
from hypothesis import strategies as st

from meshkit_chaos.base.errors import Problem
from meshkit_chaos.scenario.yaml.problem_formatting import github_annotations, render_problems

TEXTS = st.text(max_size=40)
PROBLEMS = st.builds(
    Problem,
    path=TEXTS,
    line=st.integers(0, 5),
    column=st.integers(0, 200),
    rule=st.just("MC101"),
    message=TEXTS,
    hint=TEXTS,
    severity=st.sampled_from(["error", "warning"]),
)


def make_problem(**more: object) -> Problem:
    fields = {"path": "a.yaml", "line": 1, "column": 4, "rule": "MC101", "message": "wrong", **more}
    return Problem(**fields)  # type: ignore[arg-type]  # untyped test input


def test_the_caret_stands_below_the_column() -> None:
    """The line is shown with a caret below the column and the hint after it."""
    text = render_problems([make_problem(hint="right")], {"a.yaml": "a: é😀\n".encode()})
    assert text == "a.yaml:1:4: error: wrong [MC101]\n     1 | a: é😀\n       |    ^\n  hint: right\n"


def test_a_problem_of_the_whole_file_has_no_line() -> None:
    """Without a line, or without the source, only the message is shown."""
    assert render_problems([make_problem(line=0)], {"a.yaml": b"a: 1"}) == "a.yaml: error: wrong [MC101]\n"
    assert render_problems([make_problem()], {}) == "a.yaml:1:4: error: wrong [MC101]\n"


def test_a_long_line_is_cut_around_the_column() -> None:
    """Only the part of a very long line around the column is shown, and the caret still points at it."""
    text = render_problems([make_problem(column=5_001)], {"a.yaml": b"x" * 5_000 + b"HERE" + b"y" * 5_000})
    _, line, caret = text.splitlines()
    assert len(line) < 200
    assert line[caret.index("^") :].startswith("HERE")


def test_annotations_are_workflow_commands() -> None:
    """A problem becomes one workflow command with its position, escaped as GitHub requires."""
    annotation = github_annotations([make_problem(path="a,b:c.yaml", message="50% of\nit", hint="x", severity="warning")])
    assert annotation == "::warning file=a%2Cb%3Ac.yaml,line=1,col=4::50%25 of%0Ait (hint: x) [MC101]\n"


@given(st.lists(PROBLEMS, max_size=5))
def test_no_message_holds_a_second_command(problems: list[Problem]) -> None:
    """Whatever the texts contain, each problem is one line that starts with its own severity (trap 29)."""
    lines = github_annotations(problems).split("\n")
    assert len(lines) == len(problems) + 1
    assert all(line.startswith(f"::{found.severity} file=") for line, found in zip(lines, problems, strict=False))
    assert "\r" not in github_annotations(problems)


@given(PROBLEMS, st.binary(max_size=80))
def test_no_source_reaches_the_terminal_unescaped(found: Problem, source: bytes) -> None:
    """Control characters in a file or a message are always escaped."""
    text = render_problems([found], {found.path: source})
    assert all(character == "\n" or character.isprintable() for character in text)
