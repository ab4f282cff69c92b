"""Evaluates the gate for one build: ``evidence`` gathers plain values, and ``decision`` applies the rules to them."""

from collections.abc import Iterable
from dataclasses import replace

from msgspec import structs

from meshkit_chaos.gate.decision.evaluate import build_decision, decide_cases, review_overrides
from meshkit_chaos.gate.evidence.gathering import gather_evidence
from meshkit_chaos.gate.evidence.sources import Sources
from meshkit_chaos.gate.evidence.trails import with_trail
from meshkit_chaos.gate.model import Decision
from meshkit_chaos.gate.overrides.model import Overrides, SignatureCheck


def evaluate_gate(sources: Sources, overrides: Overrides, *, checked: Iterable[SignatureCheck] = ()) -> Decision:
    """Decide whether a build may be released. ``checked`` holds the results of verifying the overrides' signatures."""
    build, cases = gather_evidence(sources)
    reviewed = review_overrides(build, overrides, checked)
    # Trails only serve the advice, so they are loaded after the outcomes are known.
    rulings = [replace(one, outcome=with_trail(sources, one.case, one.outcome)) for one in decide_cases(cases, reviewed)]
    return build_decision(structs.replace(build, voided=frozenset(sources.voids_used)), rulings, reviewed)
