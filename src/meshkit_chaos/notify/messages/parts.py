"""Builders for the parts of messages: facts, links, trends, and the commands that reproduce a failure.

Text from scenarios, targets and users is reduced to one printable line here. Markup is escaped later, by each channel.
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Final

from msgspec import structs

from meshkit_chaos.base.ci_run_url import artifacts_url
from meshkit_chaos.base.clock import format_utc_minute
from meshkit_chaos.base.escaping import abridge, one_line, truncate
from meshkit_chaos.base.formatting import format_count, format_list
from meshkit_chaos.base.redaction.credentials import format_command
from meshkit_chaos.history.model import PastObjective, PastRun, PastScenario
from meshkit_chaos.history.timeline import branch_of, commit_hash_of
from meshkit_chaos.history.views.clusters import cluster_of
from meshkit_chaos.history.views.rerun_command import format_run_command, subject_options
from meshkit_chaos.notify.decisions.causes import Cause
from meshkit_chaos.notify.decisions.recurrence import FailureOnset
from meshkit_chaos.notify.messages.content import Fact, Link, Point, Section, Tone, Trend
from meshkit_chaos.notify.routes.model import LinkTemplates
from meshkit_chaos.scenario.owners import first_spellings
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.model import VerdictName

TREND_LENGTH: Final = 14
_CLUSTERS_PER_LINE: Final = 5
_UNRESERVED: Final = frozenset(b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~")
VERDICT_TONES: Final[dict[VerdictName, Tone]] = {
    "pass": "good",
    "fail": "bad",
    "inconclusive": "unsure",
    "invalid": "unsure",
    "not-run": "unsure",
}


def clip_line(text: str, width: int = 300) -> str:
    """Return text as one printable line of at most ``width`` characters."""
    return truncate(one_line(text), width)


def list_clusters(heading: str, clusters: Sequence[str]) -> tuple[Section, ...]:
    """Return a section that counts and names all clusters, unless they are so few that ``format_list`` names them all."""
    if format_list(clusters) == ", ".join(clusters):
        return ()
    lines = (clusters[start : start + _CLUSTERS_PER_LINE] for start in range(0, len(clusters), _CLUSTERS_PER_LINE))
    points = tuple(Point(text=", ".join(line), count=len(line)) for line in lines)
    return (Section(heading=f"{heading} {format_count(len(clusters), 'cluster')}", points=points),)


def build_facts(pairs: Iterable[tuple[str, str]]) -> tuple[Fact, ...]:
    """Convert (label, value) pairs to the key facts that a notification lists, skipping empty values."""
    return tuple(Fact(label=label, value=clip_line(value, 200)) for label, value in pairs if value)


def commit_of(result: PastScenario | None) -> str:
    """Return the commit that a result tested, or "" if it is unknown."""
    return result.subject.get("commit", "") if result is not None else ""


def abbreviate_commit(commit: str) -> str:
    """Shorten a commit hash to ten characters. Return any other text unchanged."""
    return commit[:10] if re.fullmatch(r"[0-9a-f]{12,64}", commit) else commit


def describe_result(result: PastScenario | None, *, relative_to: PastScenario | None = None) -> str:
    """Return a result's time and commit as text, its cluster, and its branch unless ``relative_to`` has the same."""
    if result is None:
        return ""
    commit = abbreviate_commit(commit_of(result))
    branch = result.subject.get("branch", "")
    other = branch and relative_to is not None and branch != relative_to.subject.get("branch")
    where = (f" in {cluster}" if (cluster := cluster_of(result)) else "") + (f" (on {branch})" if other else "")
    return format_utc_minute(result.at) + (f", {commit}" if commit else "") + where


def describe_last_good(onset: FailureOnset, *, relative_to: PastScenario) -> str:
    """Describe the last good result before a failure, or state that none is known."""
    return describe_result(onset.last_good, relative_to=relative_to) or f"none before {format_count(onset.total, 'bad result')}"


def fill_url_template(template: str, **fields: str) -> str:
    """Fill a URL template's placeholders with URL-encoded values. Return "" if a required value is missing."""
    wanted = re.findall(r"\{([a-z]+)\}", template)
    if not template or not all(fields.get(name) for name in wanted):
        return ""
    return re.sub(r"\{([a-z]+)\}", lambda found: _percent_encode(fields[found[1]]), template)


def _percent_encode(text: str) -> str:
    """Percent-encode all but the unreserved URL characters of a text."""
    return "".join(chr(byte) if byte in _UNRESERVED else f"%{byte:02X}" for byte in text.encode("utf-8", "replace"))


def build_links(templates: LinkTemplates, *, result: PastScenario, onset: FailureOnset | None = None) -> tuple[Link, ...]:
    """Return the links for a notification about a result: report, CI run, commit range and dashboard, where known.

    ``onset`` gives the last good and first bad result of a failure. If a setting changed between them, the commit range is
    omitted, because it may not be to blame.
    """
    first = commit_of(onset.last_good) if onset and not onset.other_changes else ""
    last = commit_of(onset.first_bad) if onset and not onset.other_changes else ""
    run = result.runs[-1].run if result.runs else ""
    report = fill_url_template(templates.invocation, invocation=result.invocation, run=run, commit=commit_of(result))
    candidates = (
        ("report", report or artifacts_url(result.context.ci_run)),
        ("CI run", result.context.ci_run),
        ("what changed", fill_url_template(templates.compare, first=first, last=last) if first != last else ""),
        ("all runs", templates.dashboard),
    )
    return tuple(Link(text=text, url=url) for text, url in candidates if url)


def clearest_run(result: PastScenario, cause: Cause) -> PastRun | None:
    """Return the run of a scenario result that best illustrates a failure, or None if all runs passed.

    This is the slowest run that failed the cause's objective, or else the last run that did not pass.
    """
    missed = [(one, run) for run in result.runs if (one := find_objective(run, cause)) is not None and one.verdict == "fail"]
    failed = [run for _, run in sorted(missed, key=lambda pair: (pair[0].hi is None, pair[0].hi or pair[0].lo or 0))]
    others = [run for run in result.runs if run.verdict != "pass"]
    return next((runs[-1] for runs in (failed, others) if runs), None)


def find_objective(run: PastRun | None, cause: Cause) -> PastObjective | None:
    """Return a run's result for the objective of a failure cause, or None."""
    return next((one for one in run.objectives if one.name == cause.objective), None) if run is not None else None


def describe_failure(result: PastScenario, cause: Cause) -> str:
    """Return the one-line explanation of a failure, as stored in the scenario result in which it occurred."""
    missed = find_objective(clearest_run(result, cause), cause)
    return abridge(one_line(missed.sentence if missed is not None and missed.sentence else result.sentence), 1000)


def ci_links(url: str) -> tuple[Link, ...]:
    """Return a link to the CI run, or no links if the URL is empty."""
    return (Link(text="CI run", url=url),) if url else ()


def build_trend(results: Sequence[PastScenario], cause: Cause) -> Trend | None:
    """Return the sparkline data of a failing objective's recovery times over the newest results.

    Values are in seconds, oldest first. A result that measured no time, or never recovered, has no value. Returns None if fewer
    than two results have a time.
    """
    newest = [_slowest_objective(one, cause.objective) for one in results[:TREND_LENGTH]][::-1]
    values = tuple(one.hi / 10**9 if one is not None and one.hi is not None else None for one in newest)
    if not cause.objective or sum(value is not None for value in values) < 2:
        return None
    limit = next((one.limit for one in reversed(newest) if one is not None and one.limit is not None), None)
    return Trend(label=clip_line(cause.objective, 80), values=values, limit=limit / 10**9 if limit is not None else None)


def _slowest_objective(result: PastScenario, name: str) -> PastObjective | None:
    """Return the slowest measured recovery of the objective ``name`` among a scenario result's runs, or None.

    A run that never recovered counts as the slowest.
    """
    timed = [one for run in result.runs for one in run.objectives if one.name == name and one.lo is not None]
    return max(timed, key=lambda one: (one.hi is None, one.hi or 0), default=None)


def list_owners(results: Iterable[PastScenario]) -> tuple[str, ...]:
    """Return the distinct owners of the results' scenarios."""
    return tuple(first_spellings(one.owner for one in results if one.owner).values())


@dataclass(frozen=True, slots=True, kw_only=True)
class FreshClone:
    """What a fresh clone of the tested commit lacks: the shared history, or the scenario file that the run used."""

    lacks_history: bool = False
    lacks_scenarios: bool = False


COMPLETE_CLONE: Final = FreshClone()


def build_repro_command(result: PastScenario, cause: Cause, clone: FreshClone = COMPLETE_CLONE) -> str:
    """Return the command that reproduces a failure, with the same scenario, environment, seed and injection offset."""
    context, options = result.context.redeployed or result.context, []
    if (run := clearest_run(result, cause)) is not None:
        options += ["--seed", str(run.seed)]
        options += ["--repeat", "1"] if len(result.runs) > 1 else []  # the scenario's `repeats` may tolerate one failed run
        options += ["--offset", str(Duration(run.moment))] if run.moment is not None else []
    if clone.lacks_scenarios and (commit := commit_hash_of(result)):
        options += ["--allow-commands"] if context.built_from and "--allow-commands" not in context.options else []
        options += ["--build", commit, *subject_options({"branch": one_line(branch_of(result))} if branch_of(result) else {})]
        context = structs.replace(context, built_from="")
    return format_run_command(one_line(result.scenario), context, options)


def list_ticket_commands(result: PastScenario, cause: Cause, onset: FailureOnset, clone: FreshClone) -> list[str]:
    """Return the commands that check out a failing commit, reproduce its failure, and find the commit that caused it.

    A bisection needs a failure, a last good commit and an environment that deploys builds. ``run --build`` makes its own
    checkout.
    """
    commit = commit_hash_of(result)
    commands = [f"git checkout --detach {commit}"] if commit and not clone.lacks_scenarios else []
    commands.append(build_repro_command(result, cause, clone))
    good, bad = commit_hash_of(onset.last_good) if onset.last_good else "", commit_hash_of(onset.first_bad)
    can_deploy = not result.simulated and result.context.unconfirmed != "running-system"
    if result.verdict == "fail" and good and bad and can_deploy:
        commands += ["meshkit-chaos history pull"] if clone.lacks_history else []
        commands.append(_format_bisect(result, cause, good=good, bad=bad))
    return commands


def _format_bisect(result: PastScenario, cause: Cause, *, good: str, bad: str) -> str:
    """Return the ``bisect`` command. It takes the seeds and injection offsets of the failed runs from the history."""
    context = result.context.redeployed or result.context
    options = [word for pair in pairwise(context.options) if pair[0] in ("--file", "--env", "--var") for word in pair]
    options += ["--allow-commands"] if context.built_from or "--allow-commands" in context.options else []
    options += ["--objective", one_line(cause.objective)] if cause.objective else []
    return format_command(["meshkit-chaos", "bisect", one_line(result.scenario), *options, "--good", good, "--bad", bad])
