"""Builders for the parts of notification messages: facts, links, trends and reproduction commands.

Text from scenarios, targets and users is reduced to one printable line here. Markup is escaped later, by each channel.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Final

from meshkit_chaos.campaign.ci_run import artifacts_url
from meshkit_chaos.clock import minute
from meshkit_chaos.deliver.cause import Cause
from meshkit_chaos.deliver.cause_history import Since
from meshkit_chaos.deliver.message import Fact, Link, Tone, Trend
from meshkit_chaos.deliver.settings import Links
from meshkit_chaos.history.commands import run_command
from meshkit_chaos.history.model import PastObjective, PastRun, PastScenario
from meshkit_chaos.judge.phrases import counted
from meshkit_chaos.judge.verdict import VerdictName
from meshkit_chaos.report.escape import clipped, one_line
from meshkit_chaos.scenario.names import one_spelling
from meshkit_chaos.slo import Duration

TREND: Final = 14
_UNRESERVED: Final = frozenset(b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~")
TONES: Final[dict[VerdictName, Tone]] = {
    "pass": "good",
    "fail": "bad",
    "inconclusive": "unsure",
    "invalid": "unsure",
    "not-run": "unsure",
}


def line(text: str, width: int = 300) -> str:
    """Return text as one printable line of at most ``width`` characters."""
    return clipped(one_line(text), width)


def facts(pairs: Iterable[tuple[str, str]]) -> tuple[Fact, ...]:
    """Convert label and value pairs to message facts, skipping empty values."""
    return tuple(Fact(label=label, value=line(value, 200)) for label, value in pairs if value)


def commit_of(result: PastScenario | None) -> str:
    """Return the commit that a result tested, or "" if it is unknown."""
    return result.subject.get("commit", "") if result is not None else ""


def short(commit: str) -> str:
    """Shorten a commit hash to ten characters. Return any other text unchanged."""
    return commit[:10] if re.fullmatch(r"[0-9a-f]{12,64}", commit) else commit


def seen(result: PastScenario | None, *, beside: PastScenario | None = None) -> str:
    """Return a result's time and commit as text, and its branch if that differs from the branch of ``relative_to``."""
    if result is None:
        return ""
    commit = short(commit_of(result))
    branch = result.subject.get("branch", "")
    other = branch and beside is not None and branch != beside.subject.get("branch")
    return minute(result.at) + (f", {commit}" if commit else "") + (f" (on {branch})" if other else "")


def last_good(found: Since, *, beside: PastScenario) -> str:
    """Describe the last good result before a failure, or state that none is known."""
    return seen(found.last_good, beside=beside) or f"none in the last {counted(found.looked, 'result')}"


def filled(template: str, **fields: str) -> str:
    """Fill a URL template's placeholders with URL-encoded values. Return "" if a required value is missing."""
    wanted = re.findall(r"\{([a-z]+)\}", template)
    if not template or not all(fields.get(name) for name in wanted):
        return ""
    return re.sub(r"\{([a-z]+)\}", lambda found: _encoded(fields[found[1]]), template)


def _encoded(text: str) -> str:
    """Percent-encode all but the unreserved URL characters of a text."""
    return "".join(chr(byte) if byte in _UNRESERVED else f"%{byte:02X}" for byte in text.encode("utf-8", "replace"))


def links(of: Links, *, result: PastScenario, found: Since | None = None) -> tuple[Link, ...]:
    """Return a result's links to the report, the CI run, the commit range and the dashboard, where they are known.

    If a setting changed when the failure started, the commit range is omitted, because it may not be to blame.
    """
    first = commit_of(found.last_good) if found and not found.besides else ""
    last = commit_of(found.first_bad) if found and not found.besides else ""
    run = result.runs[-1].run if result.runs else ""
    report = filled(of.invocation, invocation=result.invocation, run=run, commit=commit_of(result))
    every = (
        ("report", report or artifacts_url(result.context.ci_run)),
        ("CI run", result.context.ci_run),
        ("what changed", filled(of.compare, first=first, last=last) if first != last else ""),
        ("all runs", of.dashboard),
    )
    return tuple(Link(text=text, url=url) for text, url in every if url)


def clearest_run(result: PastScenario, cause: Cause) -> PastRun | None:
    """Return the run that best shows a cause: the slowest that failed its objective, else the last non-passing one."""
    missed = [(one, run) for run in result.runs if (one := objective(run, cause)) is not None and one.verdict == "fail"]
    failed = [run for _, run in sorted(missed, key=lambda pair: (pair[0].hi is None, pair[0].hi or pair[0].lo or 0))]
    others = [run for run in result.runs if run.verdict != "pass"]
    return next((runs[-1] for runs in (failed, others) if runs), None)


def objective(run: PastRun | None, cause: Cause) -> PastObjective | None:
    """Return a run's result for the objective of a failure cause, or None."""
    return next((one for one in run.objectives if one.name == cause.objective), None) if run is not None else None


def why(result: PastScenario, cause: Cause) -> str:
    """Return the evaluator's sentence that explains a failure cause in a result."""
    found = objective(clearest_run(result, cause), cause)
    return line(found.sentence if found is not None and found.sentence else result.sentence)


def command(result: PastScenario, cause: Cause) -> str:
    """Return the command that reproduces a failure, with the same scenario, environment, seed and injection offset."""
    words = []
    if (run := clearest_run(result, cause)) is not None:
        words += ["--seed", str(run.seed)]
        words += ["--moment", str(Duration(run.moment))] if run.moment is not None else []
    return run_command(one_line(result.scenario), result.context, words)


def ci_links(url: str) -> tuple[Link, ...]:
    """Return a link to the CI run, or no links if the URL is empty."""
    return (Link(text="CI run", url=url),) if url else ()


def trend(results: Sequence[PastScenario], cause: Cause) -> Trend | None:
    """Return the trend of an objective's times over the newest results, or None if fewer than two have a time.

    Values are in seconds, oldest first. A result that measured no time, or never recovered, has no value.
    """
    newest = [_slowest(one, cause.objective) for one in results[:TREND]][::-1]
    values = tuple(one.hi / 10**9 if one is not None and one.hi is not None else None for one in newest)
    if not cause.objective or sum(value is not None for value in values) < 2:
        return None
    limit = next((one.limit for one in reversed(newest) if one is not None and one.limit is not None), None)
    return Trend(label=line(cause.objective, 80), values=values, limit=limit / 10**9 if limit is not None else None)


def _slowest(result: PastScenario, name: str) -> PastObjective | None:
    """Return the slowest measurement of an objective among a result's runs. One that never recovered is slowest."""
    timed = [one for run in result.runs for one in run.objectives if one.name == name and one.lo is not None]
    return max(timed, key=lambda one: (one.hi is None, one.hi or 0), default=None)


def owners(results: Iterable[PastScenario]) -> tuple[str, ...]:
    """Return the distinct owners of the results' scenarios."""
    return tuple(one_spelling(one.owner for one in results if one.owner).values())
