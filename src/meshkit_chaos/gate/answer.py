"""The steps from a history to a gate decision, shared by the gate command, the dashboard and the self-test."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from functools import cache

from meshkit_chaos.gate.belonging import branches_of, of_its_branch
from meshkit_chaos.gate.decide import decide
from meshkit_chaos.gate.decision import Decision
from meshkit_chaos.gate.evidence import gather, tested_branches
from meshkit_chaos.gate.moved_files import with_moved_files
from meshkit_chaos.gate.overrides import CheckedOverride, Overrides
from meshkit_chaos.gate.policy import Policy
from meshkit_chaos.gate.run_settings import with_run_settings
from meshkit_chaos.gate.same_build import with_same_builds
from meshkit_chaos.gate.standing import Forms, with_easings
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.model import HistoryReader


def answer(
    reader: HistoryReader,
    policy: Policy,
    subject: Subject,
    now: int,
    overrides: Overrides,
    *,
    checked: Iterable[CheckedOverride] = (),
    forms: Forms | None = None,
) -> Decision:
    """Gather the evidence about a build from the history and decide whether the build may be released.

    ``sources`` supplies the scenarios as they ran and as the protected branch defines them. It is None if only results are
    available, without their records.
    """
    evidence = gather(reader, policy, subject, now=now)
    subject = subject.on_its_branch(tested_branches(evidence))
    if forms is not None:
        forms = replace(forms, recorded=cache(forms.recorded))
        if (files := forms.files(next(iter(branches_of(evidence, policy, subject)), ""))) is not None:
            # The first pass found the build's branch.
            evidence = gather(reader, policy, subject, now=now, files=files, later_labels=forms.later_labels)
        evidence = with_run_settings(evidence, policy, forms)
        evidence = of_its_branch(evidence, reader, policy, subject, forms)
        evidence = with_moved_files(evidence, forms)
        evidence = with_easings(evidence, reader, policy, subject, forms)
        evidence = with_same_builds(evidence, reader, policy, subject, forms)
    return decide(policy, evidence, subject=subject, now=now, overrides=overrides, checked=checked)
