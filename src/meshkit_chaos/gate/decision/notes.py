"""The remarks of a decision: what it is based on, and what it ignored. None of them changes the answer."""

from collections.abc import Iterator, Sequence

from meshkit_chaos.base.clock import format_utc_minute
from meshkit_chaos.base.formatting import format_count, format_list, format_share
from meshkit_chaos.gate.decision.cases import Case, Outcome
from meshkit_chaos.gate.decision.evidence import Build
from meshkit_chaos.gate.decision.known_failures import is_within_bounds
from meshkit_chaos.gate.decision.voids import format_void_command
from meshkit_chaos.gate.model import PASSING_CODES, Item
from meshkit_chaos.gate.policy.model import KnownFailure
from meshkit_chaos.gate.policy.selection import is_simulated_result
from meshkit_chaos.verdict.failure_causes import is_cause


def note_case(case: Case, outcome: Outcome) -> Iterator[str]:
    """Yield the remarks on one case."""
    about = outcome.about
    if outcome.code == "passed" and about and about.result.invocation in case.build.subject.same_content:
        yield f"it ran on commit {about.result.subject['commit'][:12]}, which has the same content"
    if outcome.code not in PASSING_CODES and about is not None:
        yield from filter(None, [about.hint])
        if about.standing == "other-class" and about.result.simulated:
            yield f"the simulated result: {about.result.verdict}, {about.result.sentence}"
        if about.standing == "weaker" and not case.build.is_reviewed:
            yield "if the less strict version is intended, merge it first"
        elif (about.standing == "weaker" or outcome.rule == 4) and _has_newer_test(case):
            yield "if the build is too old for this scenario, release it from a release branch, which keeps its own scenarios"
        if outcome.rule == 4 and sum(one.result.verdict == about.result.verdict for one in case.own) > 1:
            yield "it was undecided more than once, so another run may not help; `run` prints a hint on what to change"
        if about.is_failure and (failed := [run.run for run in about.result.runs if run.verdict == "fail"]):
            yield f"if something outside the system spoiled the run, two people can void it: {format_void_command(failed[0])}"
    if any(not one.result.counts and one.result.verdict != "pass" for one in case.results):
        yield "an invalidated run that did not pass still counts, because no approved entry in the overrides file voids it"
    if aside := [one for one in case.results if one.standing in ("set-aside", "dismissed") and not one.is_failure]:
        reasons = "; ".join(dict.fromkeys(one.why for one in aside))
        yield f"ignored {format_count(len(aside), 'result')} of this build: {reasons}"
    # A comparison with earlier releases uses every result, so there a pass replaces nothing.
    passed = [one for one in case.own if one.result.verdict == "pass" and not case.requirement.regression]
    for one in case.own:
        if one.result.verdict == "inconclusive" and any(other.result.at > one.result.at for other in passed):
            cause = next((f": {run.details.cause}" for run in one.result.runs if run.details and run.details.cause), "")
            yield f"a newer pass replaced the inconclusive result of {format_utc_minute(one.result.at)}{cause}"


def _has_newer_test(case: Case) -> bool:
    own = case.build.git.scenarios if case.build.git else None
    return own is not None and any(one.scenario not in own for one in case.variants)


def note_decision(cases: Sequence[Case], items: Sequence[Item], build: Build) -> Iterator[str]:
    """Yield the remarks on the whole decision."""
    limits, subject = build.limits, build.subject
    if build.policy_ref and build.required.defined and not build.obstacle:
        yield f"the limits come from {limits}" + (f": {limits.why}" if limits.why else "")
    if subject.inferred:
        yield f"the binaries ran at commit {subject.commit[:12]}"
    if skipped := build.required.skipped_places:
        yield f"not required, because the build is older than its environment file: {format_list(map(str, skipped))}"
    yield from _note_options(cases)
    yield from (note for case in cases for note in _note_known_failures(case))
    yield from _note_ignored_failures(cases, build)
    compared = {(item.scenario, one.objective) for item in items for one in item.comparisons}
    if compared and build.policy.regression is not None:
        rate = build.policy.regression.false_alarms.value
        yield (
            f"compared {format_count(len(compared), 'objective')} with earlier releases: the false alarm rate is at most "
            f"{format_share(rate)} for each, and at most {format_share(min(1.0, rate * len(compared)))} overall; these rates "
            "do not hold if the test environment drifts"
        )


def _note_options(cases: Sequence[Case]) -> Iterator[str]:
    """The gate takes ``--var`` and an unlisted ``--env`` as the user's statement that the run tested the build."""
    for case in cases:
        for slot in case.slots:
            for one in case.within(slot)[:1]:
                options = [f"--var {name}={value}" for name, value in one.result.context.variables.items()]
                if not str(slot.place) and one.defined and one.defined.environment not in ("", one.place.path):
                    options.append(f"{one.place.path} instead of {one.defined.environment}")
                yield from [f"{case.scenario} ran with {', '.join(options)}"] * bool(options)


def find_ignored_failures(case: Case) -> Iterator[KnownFailure]:
    """Yield the known failures that occurred in the build, and that do not count against it."""
    for known in case.build.policy.known_failures_of(case.scenario):
        results = (one.result for one in case.own if one.result.objectives.get(known.objective) != "fail")
        if any(run.details and known.objective in run.details.missed for result in results for run in result.runs):
            yield known


def _note_known_failures(case: Case) -> Iterator[str]:
    ignored, results = set(find_ignored_failures(case)), [one.result for one in case.own]
    for known in case.build.policy.known_failures_of(case.scenario):
        name = f"the known failure {known.scenario}, {known.objective}"
        if known in case.lapses:
            yield f"{name} no longer applies, because {case.lapses[known].why}"
        elif not all(is_within_bounds(result, known) for result in results):
            yield f"{name} does not apply, because a run is not within its bounds"
        elif known in ignored:
            yield f"ignored {name}: {known.reason}"
        elif is_cause(known.objective):  # a result lists a cause only if it occurred
            continue
        elif results and all(one.stored.objectives and known.objective not in one.stored.objectives for one in case.candidates):
            yield f"{name} has no effect, because the scenario has no such objective"


def _note_ignored_failures(cases: Sequence[Case], build: Build) -> Iterator[str]:
    blocking = (one for case in cases if case.requirement.mode == "blocking" for one in case.results if one.is_failure)
    counted = {(one.result.invocation, one.result.scenario, name) for one in blocking for name in one.result.objectives}
    for result in build.named_results:
        if is_simulated_result(result) and not build.policy.simulated:
            continue
        known = {entry.objective for entry in build.policy.known_failures_of(result.scenario)}
        failed = (name for name, verdict in result.objectives.items() if verdict == "fail" and name not in known)
        if ignored := [name for name in failed if (result.invocation, result.scenario, name) not in counted]:
            yield f"ignored a failure of {result.scenario}, because no blocking requirement checks {', '.join(ignored)}"
