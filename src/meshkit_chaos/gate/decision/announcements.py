"""Whether the runs that pipelines announced have reached the history. One that has not may have been a failure (rule 4)."""

from collections.abc import Sequence

from meshkit_chaos.base.clock import format_utc_minute
from meshkit_chaos.gate.decision.cases import Case, Outcome, Slot
from meshkit_chaos.gate.decision.evidence import Announcement, place_of
from meshkit_chaos.gate.decision.voids import format_void_command
from meshkit_chaos.gate.policy.nightly import CLOCK_TOLERANCE
from meshkit_chaos.gate.policy.required import Place
from meshkit_chaos.history.model import PastScenario


def check_announcements(case: Case, slot: Slot) -> Outcome | None:
    """Return the outcome if an announced run of a slot has no result."""
    build, announcements = case.build, case.build.announcements
    results = (result for result in build.announced_results if _is_in_slot(case, slot, result))
    stored = {_find_own_announcement(result, announcements) for result in results}
    reported = {report.answers for report in announcements if report.answers}
    missing = [one for one in announcements if one.id not in {*stored, *build.voided} and _covers(case, slot, one)]
    if lost := next((one for one in missing if one.id not in reported), None):
        sentence = f"a result may be missing, because {lost.problem}" if lost.problem else f"{_describe(lost)} has not reported"
        if not lost.id:
            return Outcome(code="missing", rule=4, sentence=sentence, remedy="try again later")
        remedy = "wait for that pipeline, or run its report job again; if its results are lost, void it and merge that"
        return Outcome(code="missing", rule=4, sentence=sentence, remedy=remedy, commands=(format_void_command(lost.id),))
    # Another run must show as much as a cancelled one would have, although it may have built other binaries.
    others = (one for one in case.results if one.standing == "other-build" and build.subject.has_content_of(one.result))
    newest = max((one.result.at for one in (*case.own, *others) if slot.contains(one)), default=0)
    if empty := next((one for one in missing if one.at > newest and not one.problem), None):
        return Outcome(code="missing", rule=4, sentence=f"{_describe(empty)} ended without a result")
    return None


def _describe(announcement: Announcement) -> str:
    url = f" ({announcement.ci_run})" if announcement.ci_run else ""
    return f"the run that was announced at {format_utc_minute(announcement.at)}{url}"


def _find_own_announcement(result: PastScenario, announcements: Sequence[Announcement]) -> str | None:
    """Return the id of the announcement that a result's pipeline made last before it, even if the runner's clock is behind."""
    context = result.context
    if context.content and not context.ci_attempt:  # a local run
        return None
    own = [one for one in announcements if one.ci_run == context.ci_run and one.runs]
    ahead = (one.id for one in own[-1:] if one.ci_run and one.at <= result.at + CLOCK_TOLERANCE.ns)
    return next((one.id for one in own if one.at <= result.at), None) or next(ahead, None)


def _is_in_slot(case: Case, slot: Slot, result: PastScenario) -> bool:
    other_files = {defined.file for defined in case.variants if slot.is_own_file and defined != slot.defined}
    is_here = slot.place.contains(place_of(result, slot.defined))
    return is_here and result.scenario in case.ids and result.context.file not in other_files


def _covers(case: Case, slot: Slot, announcement: Announcement) -> bool:
    """Return whether an announcement covers a slot, under the scenario's required labels or those with which it ran."""
    variants = [slot.defined] if slot.is_own_file and slot.defined else case.variants
    labels = {(defined.file, defined.scenario.id, defined.scenario.tags) for defined in variants}
    labels |= {(found.result.context.file, found.result.scenario, found.result.tags) for found in case.within(slot)}
    named = slot.defined.environment if slot.defined else ""
    places = (place for runs in announcement.runs if any(runs.selects(*label) for label in labels) for place in runs.places)
    return bool(announcement.problem) or any(
        slot.place.contains(place if place.path else Place(cluster=place.cluster, path=named)) for place in places
    )
