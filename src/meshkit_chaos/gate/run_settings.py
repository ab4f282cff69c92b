"""Check that the runs recorded for a build used the settings that the build has in its environment file.

The gate cannot verify ``--subject commit=…``, but a record holds the environment that was deployed. A pass with the settings of
another commit does not count. Any other difference, such as ``--var``, is the operator's choice, and the decision shows it.
"""

from __future__ import annotations

import os
from collections.abc import Iterator

from msgspec import structs

from meshkit_chaos.gate.environment_changes import METRIC_NAMES, changed_settings
from meshkit_chaos.gate.evidence import Evidence
from meshkit_chaos.gate.policy import Policy
from meshkit_chaos.gate.standing import Forms
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.judge.phrases import listed
from meshkit_chaos.scenario.environment import EnvironmentDescription


def with_run_settings(evidence: Evidence, policy: Policy, forms: Forms) -> Evidence:
    """Return the evidence without passes that tested another commit's settings, and with notes on other differences."""
    if policy.match != "commit" or evidence.files is None:
        return evidence
    tested, trail, misplaced = dict(evidence.tested), dict(evidence.trail), {}
    notes: dict[str, list[str]] = {}
    for name, results in evidence.tested.items():
        samples = {_settings_key(one): one for one in reversed(results) if one.runs and one.verdict != "fail"}
        for key, sample in samples.items():
            record = forms.recorded(sample.invocation)
            ran = record.environments.get(name) if record is not None else None
            if ran is None or (own := _own_environment(evidence, forms, ran)) is None:
                continue
            if sample.verdict == "pass" and (commit := _other_commit(evidence, forms, own, ran)):
                dropped = tuple(one for one in tested[name] if one.verdict == "pass" and _settings_key(one) == key)
                tested[name] = tuple(one for one in tested[name] if one not in dropped)
                trail[name] = tuple(sorted(_once((*dropped, *trail.get(name, ()))), key=lambda one: one.at, reverse=True))
                keys = listed(changed_settings(own, _without_options(ran, own)))
                used = f"{os.path.normpath(ran.path)} of commit {commit[:12]}"
                misplaced[name] = f"its passing run used {used}, which has other settings than this build: {keys}"
            else:
                for difference in _differences(own, ran):
                    notes.setdefault(difference, []).append(name)
    return structs.replace(
        evidence,
        tested={name: results for name, results in tested.items() if results},
        trail=trail,
        misplaced=misplaced,
        other_settings=tuple(f"{listed(dict.fromkeys(names))} ran with {how}" for how, names in notes.items()),
    )


def _settings_key(result: PastScenario) -> tuple[str, tuple[str, ...]]:
    """Results with the same key ran in the same environment, so one record speaks for all of them."""
    return result.context.settings or result.invocation, result.context.options


def _once(results: tuple[PastScenario, ...]) -> list[PastScenario]:
    return list({one.invocation: one for one in results}.values())


def _own_environment(evidence: Evidence, forms: Forms, ran: EnvironmentDescription) -> EnvironmentDescription | None:
    """Return the build's version of the file that a run used, even if the file has moved since."""
    path = os.path.normpath(ran.path)
    earlier = (one.own_environment for one in evidence.files.defined if one.environment == path) if evidence.files else ()
    return next(filter(None, map(forms.own_environment, (path, *earlier))), None)


def _other_commit(evidence: Evidence, forms: Forms, own: EnvironmentDescription, ran: EnvironmentDescription) -> str:
    """Return the commit whose settings a run used instead of the build's, if git has one."""
    if not changed_settings(own, _without_options(ran, own)):
        return ""
    defined = evidence.files.defined if evidence.files else ()
    if any({*one.lacks} - {METRIC_NAMES} for one in defined if one.own_environment == own.path):
        return ""  # the required edit, such as more members, may need the later settings
    versions = forms.versions(os.path.normpath(ran.path))
    return next((commit for commit, one in versions if not changed_settings(one, _without_options(ran, one))), "")


def _without_options(ran: EnvironmentDescription, file: EnvironmentDescription) -> EnvironmentDescription:
    return structs.replace(ran, vars=ran.vars | {name: file.vars[name] for name in ran.given if name in file.vars})


def _differences(own: EnvironmentDescription, ran: EnvironmentDescription) -> Iterator[str]:
    for name in ran.given:
        if own.vars.get(name, ran.vars[name]) != ran.vars[name]:
            yield f"--var {name}={ran.vars[name]}, but the build's {own.path} has {own.vars[name]!r}"
    if keys := changed_settings(own, _without_options(ran, own)):
        yield f"settings that are not in the build's {own.path}: {listed(keys)}"
