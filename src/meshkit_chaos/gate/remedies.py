"""What would open a gate, as a command to type: the override that accepts just what was measured. Pure."""

from __future__ import annotations

import shlex
from typing import Final

from meshkit_chaos.gate.cases import RequiredScenario
from meshkit_chaos.gate.comparing import objective_of
from meshkit_chaos.slo import Duration

_STEP: Final = 10**7
"""A time is accepted in hundredths of a second, rounded up."""
_USUAL: Final = 10**10
"""Ns: the window where a failure was found at a chosen moment and names none."""
_WHO: Final = "--reason … --ticket … --author … --approver …"


def override_command(about: RequiredScenario, objective: str) -> str:
    """Accept what all results say of an objective: its longest time, or, where one has no end, how many runs failed."""
    runs = (run for result in about.every for run in result.runs)
    bad = [one for run in runs if (one := objective_of(run, objective)) is not None and one.verdict != "pass"]
    times = [one.hi for one in bad if one.hi is not None]
    number = _within(max(times)) if times and len(times) == len(bad) else f"--failing-runs {max(1, len(bad))}"
    return _command(about, objective, number)


def measured_command(about: RequiredScenario, objective: str) -> str:
    """Accept the longest time that was measured, although it kept the limit that it was judged by."""
    found = (objective_of(run, objective) for result in about.own for run in result.runs)
    return _command(about, objective, _within(max((one.hi or 0 for one in found if one is not None), default=0)))


def _within(longest: int) -> str:
    return f"--within {-(-longest // _STEP) / 100:g}s"


def nights_command(about: RequiredScenario, objective: str, nights: int) -> str:
    """Accept in how many nights an objective failed."""
    return _command(about, objective, f"--failing-runs {nights}")


def moments_command(about: RequiredScenario, strikes: int, spread: int, *, cluster: str) -> str:
    """Run a scenario so often, each time at another moment of its window."""
    pairs = {**about.subject.pairs, **({"branch": about.branch} if about.branch else {})}
    pairs |= {"cluster": cluster} if cluster else {}
    subject = "".join(f" --subject {shlex.quote(f'{key}={value}')}" for key, value in pairs.items())
    return f"meshkit-chaos run {shlex.quote(about.scenario)} --repeat {strikes} --spread {Duration(spread or _USUAL)}{subject}"


def _command(about: RequiredScenario, objective: str, number: str) -> str:
    subject = about.subject
    digest = next(iter((*subject.digests, *subject.members.values())), "…")
    build = f"commit={subject.commit}" if subject.commit else f"digest={digest}"
    names = " ".join(map(shlex.quote, (about.scenario, objective)))
    branch = f" --subject {shlex.quote(f'branch={about.branch}')}" if about.branch else ""
    second = " --second-approver …" if objective in about.renewed else ""
    return f"meshkit-chaos gate override {names} {number} --subject {shlex.quote(build)}{branch} {_WHO}{second}"
