"""An invocation's results as ``summary.md``, for a CI job page or a pull request comment.

The most important results come first. What does not fit the size limit is omitted from the end and counted, and is never cut
inside a Markdown construct. All text from YAML files is escaped.
"""

from collections.abc import Iterable
from typing import Final

from meshkit_chaos.base.escaping import abridge, escape_markdown, markdown_code, one_line, truncate
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.report.labels import (
    OUTCOME_LABELS,
    SIMULATED_NOTE,
    URGENCY,
    VERDICT_LABELS,
    VERDICT_MEANINGS,
    VERDICT_SYMBOLS,
    count_verdicts,
    counting_findings,
    describe_environment_state,
    describe_exit_code,
    explain_scenario_verdict,
    find_key_measurement,
    find_scenario_hint,
    format_limit,
    format_measurement,
    format_repro_command,
    list_attempts,
    list_noted_problems,
    list_tolerated_violations,
    was_simulated,
    was_torn_down,
)
from meshkit_chaos.verdict.model import Finding, InvocationVerdict, Repetition, Verdict

_MAX_CELL_LENGTH: Final = 240
_MAX_SENTENCE_LENGTH: Final = 600
_NOTE_RESERVE: Final = 200  # for the note about omitted parts
MIN_BUDGET: Final = 4_000


def render_summary(
    invocation: InvocationVerdict,
    *,
    file: str = "chaos-scenarios.yaml",
    target_options: tuple[str, ...] = (),
    recover: str = "meshkit-chaos recover",
    budget: int = 60_000,
) -> str:
    """Render an invocation's results as Markdown of at most ``budget`` characters.

    ``file`` and ``target_options`` are repeated in commands, and ``recover`` is the command that restores a dirty
    environment. Raises ValueError if ``budget`` is below ``MIN_BUDGET``.
    """
    if budget < MIN_BUDGET:
        raise ValueError(f"a budget of {budget} characters is too small for a summary; expected {MIN_BUDGET} or more")
    head = "\n".join(_header_lines(invocation, recover=recover))
    ordered = sorted(invocation.scenarios, key=lambda repetition: (URGENCY[repetition.verdict], not repetition.flaky))
    rows = [_table_row(repetition, _runs_of(invocation, repetition)) for repetition in ordered]
    sections = [
        text
        for repetition in ordered
        if (text := _details_section(repetition, invocation=invocation, file=file, target_options=target_options))
    ]
    sections += (
        f"Note on {markdown_code(truncate(one_line(repetition.scenario), 80))}: {_escape_cell(problem, _MAX_SENTENCE_LENGTH)}"
        for repetition in ordered
        for problem in _list_notes(repetition, _runs_of(invocation, repetition))
    )
    remaining = budget - len(head) - len(_TABLE_HEAD) - _NOTE_RESERVE
    table = _take_fitting(rows, budget=remaining, gap=1)
    remaining -= sum(len(row) + 1 for row in table)
    body = _take_fitting(sections, budget=remaining, gap=2) if len(table) == len(rows) else []
    note = _omission_note(rows=len(rows) - len(table), sections=len(sections) - len(body))
    parts = [head, "\n".join((_TABLE_HEAD, *table)) if table else "", *body, note]
    return "\n\n".join(part for part in parts if part) + "\n"


def _list_notes(repetition: Repetition, runs: tuple[Verdict, ...]) -> list[str]:
    """Return a scenario's noted problems and tolerated violations, and the hint of a pass, which has no section of its own."""
    hint = find_scenario_hint(repetition, runs) if repetition.verdict == "pass" else ""
    return [note for note in (hint, *list_tolerated_violations(runs), *list_noted_problems(runs)) if note]


def _runs_of(invocation: InvocationVerdict, repetition: Repetition) -> tuple[Verdict, ...]:
    return tuple(run for run in invocation.runs if run.scenario == repetition.scenario)


def _header_lines(invocation: InvocationVerdict, *, recover: str) -> Iterable[str]:
    """Yield the top of the Markdown summary: the verdict, the exit code, the environment's state and the tested build."""
    yield (
        f"## {VERDICT_SYMBOLS[invocation.verdict]} {VERDICT_LABELS[invocation.verdict]}: "
        f"{_escape_cell(invocation.sentence, _MAX_SENTENCE_LENGTH)}"
    )
    yield ""
    if invocation.environment == "dirty":
        yield f"> **Environment {escape_markdown(describe_environment_state('dirty', invocation.runs))}.**"
        if not was_torn_down(invocation.runs):
            yield f"> Run {markdown_code(recover)} first. Until then, new runs in this environment are rejected."
        yield ""
    tally = ", ".join(
        f"{number} {VERDICT_LABELS[name].lower()}" for name, number in count_verdicts(r.verdict for r in invocation.scenarios)
    )
    yield (
        f"**{describe_exit_code(invocation)}** · "
        f"{format_count(len(invocation.scenarios), 'scenario')}{f' ({tally})' if tally else ''}"
    )
    yield f"· environment {escape_markdown(describe_environment_state(invocation.environment, invocation.runs))}"
    if was_simulated(invocation):
        yield f"· {escape_markdown(SIMULATED_NOTE)}"
    yield ""
    if invocation.what_if:
        yield "> **What-if.** Evaluated with different thresholds than the recorded ones. This result cannot open a gate."
        yield ""
    if invocation.subject:
        labels = (f"{escape_markdown(key)} {markdown_code(value)}" for key, value in invocation.subject.items())
        yield _truncate_label_list("Tested: " + " · ".join(labels))
    else:
        yield "Tested: no build was specified (--subject)."


def _truncate_label_list(text: str) -> str:
    """Shorten a list of build labels to 1,000 characters by dropping whole items, so that no code span is left open."""
    items = text.split(" · ")
    while len(items) > 1 and len(" · ".join(items)) > 1_000:
        items.pop()
    kept = " · ".join(items)
    return kept if len(kept) <= 1_000 else "Tested: the build's labels are too long to show here."


_TABLE_HEAD: Final = "| scenario | verdict | recovery time | limit | reason |\n|---|---|---|---|---|"


def _table_row(repetition: Repetition, runs: tuple[Verdict, ...]) -> str:
    """Format a scenario as a row of the Markdown table: name, verdict, recovery time, limit and reason."""
    chosen = find_key_measurement(repetition, runs)
    flaky = ", flaky" if repetition.flaky else ""
    cells = (
        f"**{_escape_cell(repetition.title)}** {markdown_code(truncate(one_line(repetition.scenario), 80))}",
        f"{VERDICT_SYMBOLS[repetition.verdict]} {VERDICT_LABELS[repetition.verdict].lower()}{flaky}",
        (format_measurement(chosen.measured) + (f" (worst of {chosen.of})" if chosen.of > 1 else ""))
        if chosen
        else "not measured",
        format_limit(chosen.measured) if chosen else "–",
        _escape_cell(explain_scenario_verdict(repetition, runs) + _describe_workload_caveat(repetition, runs)),
    )
    return "| " + " | ".join(cells) + " |"


def _describe_workload_caveat(repetition: Repetition, runs: tuple[Verdict, ...]) -> str:
    """Return a clause about the largest loss of writes in a scenario that passed, or else what it did not test, or ""."""
    findings = (finding for run in runs for finding in run.findings if finding.verdict == "pass")
    caveats = [
        (one.history.anomalies.get("lost", 0), one.sentence)
        for one in findings
        if one.history and (one.history.anomalies or one.history.untested)
    ]
    return f"; {max(caveats)[1]}" if caveats and repetition.verdict == "pass" else ""


def _escape_cell(text: str, width: int = _MAX_CELL_LENGTH) -> str:
    """Shorten text to one line of at most ``width`` characters, and escape it for Markdown."""
    return escape_markdown(abridge(one_line(text), width))


def _details_section(
    repetition: Repetition, *, invocation: InvocationVerdict, file: str, target_options: tuple[str, ...]
) -> str:
    """Return the Markdown section with a scenario's runs and findings, or "" if all of them passed."""
    runs = _runs_of(invocation, repetition)
    if repetition.verdict == "pass" and not repetition.flaky and not list_attempts(runs):
        return ""
    name = markdown_code(truncate(one_line(repetition.scenario), 80))
    lines = [f"### {VERDICT_SYMBOLS[repetition.verdict]} {_escape_cell(repetition.title)} {name}"]
    lines += [
        "",
        (
            f"{VERDICT_LABELS[repetition.verdict]}: {VERDICT_MEANINGS[repetition.verdict]}. "
            f"{_escape_cell(explain_scenario_verdict(repetition, runs), _MAX_SENTENCE_LENGTH)}"
        ),
    ]
    if repetition.flaky:
        lines += ["", "**Flaky:** some runs failed, but few enough for the scenario's `repeats` setting. All runs are listed."]
    if repetition.owner:
        lines += ["", f"Owner {_escape_cell(repetition.owner)}, severity {_escape_cell(repetition.severity)}."]
    missing = set(repetition.runs) - {run.run for run in runs}
    if missing:
        lines += ["", f"**{format_count(len(missing), 'scheduled run')} without a result.**"]
    elif not runs:
        lines += ["", "**No run has a result.**"]
    for run in runs:
        lines += ["", *_run_lines(run, file=file, target_options=target_options)]
    return "\n".join(lines)


def _run_lines(run: Verdict, *, file: str, target_options: tuple[str, ...]) -> Iterable[str]:
    """Yield the Markdown lines for one run: its verdict, its reproduction command, and its non-passing findings."""
    yield (
        f"Run {markdown_code(run.run)}: **{VERDICT_LABELS[run.verdict].lower()}**, {OUTCOME_LABELS[run.outcome]}, "
        f"environment {run.environment}, {markdown_code(truncate(format_repro_command(file, run, target_options), 400))}"
    )
    yield ""
    findings = counting_findings(run)
    for finding in findings:
        if finding.verdict != "pass":
            yield _finding_line(finding)
    passed = sum(finding.verdict == "pass" for finding in findings)
    if passed:
        yield f"- {VERDICT_SYMBOLS['pass']} {format_count(passed, 'other finding')} passed"
    if not findings:
        yield "- no findings, so there is nothing to base a verdict on"


def _finding_line(finding: Finding) -> str:
    """Format a finding as a Markdown bullet, with its hint and the journal entries that are its evidence."""
    hint = f" *{_escape_cell(finding.hint, _MAX_SENTENCE_LENGTH)}*" if finding.hint else ""
    evidence = f" (journal entries {', '.join(map(str, finding.evidence[:12]))})" if finding.evidence else ""
    name = f"{finding.about} {markdown_code(truncate(one_line(finding.id), 80))}"
    return (
        f"- {VERDICT_SYMBOLS[finding.verdict]} {name}: {_escape_cell(finding.sentence, _MAX_SENTENCE_LENGTH)}{hint}{evidence}"
    )


def _take_fitting(pieces: list[str], *, budget: int, gap: int) -> list[str]:
    """Return the leading pieces that fit into ``budget`` characters, with ``gap`` characters after each."""
    kept: list[str] = []
    for piece in pieces:
        budget -= len(piece) + gap
        if budget < 0:
            break
        kept.append(piece)
    return kept


def _omission_note(*, rows: int, sections: int) -> str:
    """Return the Markdown note on how many table rows and detail sections were omitted, or "" if none were."""
    parts = [f"{format_count(rows, 'scenario')} of the table"] if rows else []
    parts += [f"the details of {format_count(sections, 'scenario')}"] if sections else []
    if not parts:
        return ""
    return (
        f"*Omitted to fit the size limit, least urgent first: {' and '.join(parts)}. See report.html or verdict.json for "
        "everything.*"
    )
