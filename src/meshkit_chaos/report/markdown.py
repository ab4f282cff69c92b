"""An invocation's results as ``summary.md``, for a CI job page or a pull request comment.

The most important results come first. What does not fit the size limit is omitted from the end and counted, and is never cut
inside a Markdown construct. All text from YAML files is escaped.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from meshkit_chaos.judge.phrases import counted
from meshkit_chaos.judge.verdict import Finding, InvocationVerdict, Repetition, Verdict
from meshkit_chaos.report.decisive import decisive, reason
from meshkit_chaos.report.escape import clipped, markdown, markdown_code, one_line
from meshkit_chaos.report.wording import (
    MEANING,
    OUTCOME,
    SIMULATED,
    SYMBOL,
    URGENCY,
    WORD,
    counts,
    environment_words,
    exit_meaning,
    interval,
    judged,
    limit,
    repro,
    torn_down,
    was_simulated,
)

_CELL: Final = 240
_SENTENCE: Final = 600
_NOTE: Final = 200  # for the note about omitted parts
SMALLEST_BUDGET: Final = 4_000


def summary(
    invocation: InvocationVerdict,
    *,
    file: str = "chaos-scenarios.yaml",
    recover: str = "meshkit-chaos recover",
    budget: int = 60_000,
) -> str:
    """Render an invocation's results as Markdown of at most ``budget`` characters.

    ``file`` is the scenario file to name in commands, and ``recover`` is the command that restores a dirty environment. Raises
    ValueError if ``budget`` is below ``MIN_BUDGET``.
    """
    if budget < SMALLEST_BUDGET:
        raise ValueError(f"a budget of {budget} characters is too small for a summary; expected {SMALLEST_BUDGET} or more")
    head = "\n".join(_head(invocation, recover=recover))
    ordered = sorted(invocation.scenarios, key=lambda repetition: (URGENCY[repetition.verdict], not repetition.flaky))
    rows = [_row(repetition, _runs_of(invocation, repetition)) for repetition in ordered]
    sections = [text for repetition in ordered if (text := _details(repetition, invocation=invocation, file=file))]
    room = budget - len(head) - len(_TABLE_HEAD) - _NOTE
    table = _fit(rows, room=room, between=1)
    room -= sum(len(row) + 1 for row in table)
    body = _fit(sections, room=room, between=2) if len(table) == len(rows) else []
    note = _left_out(rows=len(rows) - len(table), sections=len(sections) - len(body))
    parts = [head, "\n".join((_TABLE_HEAD, *table)) if table else "", *body, note]
    return "\n\n".join(part for part in parts if part) + "\n"


def _runs_of(invocation: InvocationVerdict, repetition: Repetition) -> tuple[Verdict, ...]:
    """Return the invocation's runs that belong to one scenario."""
    return tuple(run for run in invocation.runs if run.scenario == repetition.scenario)


def _head(invocation: InvocationVerdict, *, recover: str) -> Iterable[str]:
    """Yield the top of the Markdown summary: the verdict, the exit code, the environment's state and the tested build."""
    yield f"## {SYMBOL[invocation.verdict]} {WORD[invocation.verdict]}: {_text(invocation.sentence, _SENTENCE)}"
    yield ""
    if invocation.environment == "dirty":
        yield f"> **Environment {markdown(environment_words('dirty', invocation.runs))}.**"
        if not torn_down(invocation.runs):
            yield f"> Run {markdown_code(recover)} first. Until then, new runs in this environment are rejected."
        yield ""
    tally = ", ".join(f"{number} {WORD[name].lower()}" for name, number in counts(r.verdict for r in invocation.scenarios))
    yield f"**{exit_meaning(invocation)}** · {counted(len(invocation.scenarios), 'scenario')}{f' ({tally})' if tally else ''}"
    yield f"· environment {markdown(environment_words(invocation.environment, invocation.runs))}"
    if was_simulated(invocation):
        yield f"· {markdown(SIMULATED)}"
    yield ""
    if invocation.what_if:
        yield "> **What-if.** Evaluated with different thresholds than the recorded ones. This result cannot open a gate."
        yield ""
    if invocation.subject:
        pairs = (f"{markdown(key)} {markdown_code(value)}" for key, value in invocation.subject.items())
        yield _clipped_list("Tested: " + " · ".join(pairs))
    else:
        yield "Tested: no build was specified (--subject)."


def _clipped_list(text: str) -> str:
    """Shorten a list of build labels to 1,000 characters by dropping whole items, so that no code span is left open."""
    items = text.split(" · ")
    while len(items) > 1 and len(" · ".join(items)) > 1_000:
        items.pop()
    kept = " · ".join(items)
    return kept if len(kept) <= 1_000 else "Tested: the build's labels are too long to show here."


_TABLE_HEAD: Final = "| scenario | verdict | recovery time | limit | reason |\n|---|---|---|---|---|"


def _row(repetition: Repetition, runs: tuple[Verdict, ...]) -> str:
    """Format a scenario as a row of the Markdown table: name, verdict, recovery time, limit and reason."""
    chosen = decisive(repetition, runs)
    flaky = ", flaky" if repetition.flaky else ""
    cells = (
        f"**{_text(repetition.title)}** {markdown_code(clipped(one_line(repetition.scenario), 80))}",
        f"{SYMBOL[repetition.verdict]} {WORD[repetition.verdict].lower()}{flaky}",
        (interval(chosen.measured) + (f" (worst of {chosen.of})" if chosen.of > 1 else "")) if chosen else "not measured",
        limit(chosen.measured) if chosen else "–",
        _text(reason(repetition, runs)),
    )
    return "| " + " | ".join(cells) + " |"


def _text(text: str, width: int = _CELL) -> str:
    """Shorten text to one line of at most ``width`` characters, and escape it for Markdown."""
    return markdown(clipped(one_line(text), width))


def _details(repetition: Repetition, *, invocation: InvocationVerdict, file: str) -> str:
    """Return the Markdown section with a scenario's runs and findings, or "" if it passed and is not flaky."""
    if repetition.verdict == "pass" and not repetition.flaky:
        return ""
    name = markdown_code(clipped(one_line(repetition.scenario), 80))
    runs = _runs_of(invocation, repetition)
    lines = [f"### {SYMBOL[repetition.verdict]} {_text(repetition.title)} {name}"]
    lines += ["", f"{WORD[repetition.verdict]}: {MEANING[repetition.verdict]}. {_text(reason(repetition, runs), _SENTENCE)}"]
    if repetition.flaky:
        lines += ["", "**Flaky:** some runs failed, but few enough for the scenario's `repeats` setting. All runs are listed."]
    if repetition.owner:
        lines += ["", f"Owner {_text(repetition.owner)}, severity {_text(repetition.severity)}."]
    missing = set(repetition.runs) - {run.run for run in runs}
    if missing:
        lines += ["", f"**{counted(len(missing), 'scheduled run')} without a result.**"]
    elif not runs:
        lines += ["", "**No run has a result.**"]
    for run in runs:
        lines += ["", *_run_lines(run, file=file)]
    return "\n".join(lines)


def _run_lines(run: Verdict, *, file: str) -> Iterable[str]:
    """Yield the Markdown lines for one run: its verdict, its reproduction command, and its non-passing findings."""
    yield (
        f"Run {markdown_code(run.run)}: **{WORD[run.verdict].lower()}**, {OUTCOME[run.outcome]}, "
        f"environment {run.environment}, {markdown_code(clipped(repro(file, run), 400))}"
    )
    yield ""
    findings = judged(run)
    for finding in findings:
        if finding.verdict != "pass":
            yield _finding_line(finding)
    passed = sum(finding.verdict == "pass" for finding in findings)
    if passed:
        yield f"- {SYMBOL['pass']} {counted(passed, 'other finding')} passed"
    if not findings:
        yield "- no findings, so there is nothing to base a verdict on"


def _finding_line(finding: Finding) -> str:
    """Format a finding as a Markdown bullet, with its hint and the journal entries that are its evidence."""
    hint = f" *{_text(finding.hint, _SENTENCE)}*" if finding.hint else ""
    evidence = f" (journal entries {', '.join(map(str, finding.evidence[:12]))})" if finding.evidence else ""
    name = f"{finding.about} {markdown_code(clipped(one_line(finding.id), 80))}"
    return f"- {SYMBOL[finding.verdict]} {name}: {_text(finding.sentence, _SENTENCE)}{hint}{evidence}"


def _fit(pieces: list[str], *, room: int, between: int) -> list[str]:
    """Return the leading pieces that fit into ``budget`` characters, with ``gap`` characters after each."""
    kept: list[str] = []
    for piece in pieces:
        room -= len(piece) + between
        if room < 0:
            break
        kept.append(piece)
    return kept


def _left_out(*, rows: int, sections: int) -> str:
    """Return the Markdown note on how many table rows and detail sections were omitted, or "" if none were."""
    parts = [f"{counted(rows, 'scenario')} of the table"] if rows else []
    parts += [f"the details of {counted(sections, 'scenario')}"] if sections else []
    if not parts:
        return ""
    return (
        f"*Omitted to fit the size limit, least urgent first: {' and '.join(parts)}. See report.html or verdict.json for "
        "everything.*"
    )
