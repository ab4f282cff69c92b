"""The checks that concern a requirement or the whole policy, and not one scenario."""

from collections.abc import Iterator, Sequence

from msgspec import structs

from meshkit_chaos.base.clock import format_utc_minute
from meshkit_chaos.base.formatting import format_count, format_list
from meshkit_chaos.gate.decision.cases import Case
from meshkit_chaos.gate.decision.evidence import Build
from meshkit_chaos.gate.model import Item, ItemCode
from meshkit_chaos.gate.policy.model import Requirement
from meshkit_chaos.gate.policy.nightly import last_due_time, missing_clusters
from meshkit_chaos.gate.policy.selection import counts_as_exercise, selects_by_filter
from meshkit_chaos.scenario.owners import have_common_name
from meshkit_chaos.slo import Duration


def policy_item(code: ItemCode, rule: int, sentence: str, remedy: str, command: str = "") -> Item:
    """Build a blocking item that concerns the policy as a whole."""
    remedy, commands = (f"{remedy}: {command}", (command,)) if command else (remedy, ())
    return Item(
        requirement="", scenario="", mode="blocking", code=code, rule=rule, sentence=sentence, remedy=remedy, commands=commands
    )


def check_selection(requirement: Requirement, cases: Sequence[Case], build: Build) -> Iterator[Item]:
    """Yield an item if a requirement selects too few scenarios."""
    if (found := sum(bool(case.slots) for case in cases)) < requirement.at_least:
        sentence = f"{format_count(found, 'scenario')} found; at least {requirement.at_least} required"
        step = f"add the scenarios to {build.limits}" if build.required.defined else "import the missing results"
        why = build.limits.why
        item = policy_item("too-few-scenarios", 2, sentence, f"{step}, or correct the policy{f'; {why}' * bool(why)}")
        yield structs.replace(item, requirement=requirement.id, mode=requirement.mode)


def check_policy(cases: Sequence[Case], build: Build) -> Iterator[Item]:
    """Yield an item for each condition of the whole policy that is not met."""
    policy, subject = build.policy, build.subject
    if not subject.known(policy.match):
        option = "--subject commit=…" if policy.match == "commit" else "--digest FILE"
        yield policy_item("subject-unknown", 1, f"match: {policy.match} needs {option}", f"pass {option}")
    yield from _check_digests(cases, build)
    if not (blocking := [one for one in policy.requirements if one.mode == "blocking"]):
        sentence = "the policy has no requirement in blocking mode"
        yield policy_item("nothing-blocking", 2, sentence, "set `mode: blocking` on a requirement")
    obstacles = [build.obstacle] if build.obstacle else []
    is_undefined = (not build.required.variants(one.scenario) for one in cases if one.requirement in blocking)
    if any(map(selects_by_filter, blocking)) or any(is_undefined):
        obstacles += build.required.invalid_files
    yield from (policy_item("too-few-scenarios", 2, one.cause, one.remedy, one.command) for one in obstacles)
    if any(map(selects_by_filter, blocking)) and (lost := list(_find_lost_shards(build))):
        sentence = f"there is no result from {format_list(lost)}, and git cannot show which scenarios are missing"
        yield policy_item("too-few-scenarios", 4, sentence, "run that shard for this build, and import the results")
    yield from _check_nightly_run(build)
    yield from _check_exercised_modules(build)


def _check_digests(cases: Sequence[Case], build: Build) -> Iterator[Item]:
    """A result matches if all of its binaries belong to the build, so the build can still have untested ones."""
    decided = (one for case in cases for one in case.own if one.result.verdict in ("pass", "fail"))
    newest = (one for case in cases for slot in case.slots for one in case.within(slot)[:1])
    runs = [run for one in (*decided, *newest) for run in one.result.runs]
    deployed = {digest for run in runs for digest in (*run.binaries.values(), *(one.digest for one in run.executables))}
    if deployed and (never := [one[:12] for one in build.subject.all_digests if one not in deployed]):
        sentence = f"no run that counts for this build deployed the binary {format_list(never)}"
        yield policy_item("other-subject", 1, sentence, "test that binary, or remove its --digest")


def _find_lost_shards(build: Build) -> Iterator[str]:
    """Describe the CI shards that reported no result, for scenario files outside git. A run without shards makes up for one."""
    own = [one.context for one in build.candidates if build.subject.has_content_of(one)]
    for file in dict.fromkeys(one.file for one in own if one.file in build.untracked_files):
        shards = {one.shard for one in own if one.file == file}
        counts = sorted(int(count) for one in shards if (count := one.partition("/")[2]).isdecimal())
        missing = [[name for number in range(count) if (name := f"{number + 1}/{count}") not in shards] for count in counts]
        if "" not in shards and missing and all(missing):
            yield from (f"shard {name} of {file}" for name in missing[0])


def _check_nightly_run(build: Build) -> Iterator[Item]:
    """A delayed run, a manual one and the next night's are as good as the one that was due."""
    if (nightly := build.policy.nightly) is None:
        return
    due = last_due_time(nightly, now=build.now)
    arrived = [one for one in build.invocations_since_nightly if nightly.counts(one.subject)]
    if (silent := missing_clusters(nightly, arrived)) or not arrived:
        when = f"it was due at {format_utc_minute(due)}" if due else "the schedule has no past date"
        where, branch = f" in {format_list(silent)}" if silent else "", nightly.subject.get("branch", build.policy.own_branch)
        remedy = f"start the nightly pipeline on {branch or 'the default branch'}; if it did start, read the log of its jobs"
        sentence = f"the nightly run is missing{where}: {when}, and none has reported since"
        yield policy_item("nightly-missing", 9, sentence, remedy)


def _check_exercised_modules(build: Build) -> Iterator[Item]:
    policy, wanted = build.policy, build.policy.environment_class
    for module, within in policy.exercised_within.items():
        at = max((one.at for one in build.module_results[module] if counts_as_exercise(policy, one)), default=None)
        if at is not None and build.now - at <= within.ns:
            continue
        sentence = f"the module {module} has never been tested with a fault"
        if at is not None:
            ago = Duration((build.now - at) // 10**9 * 10**9)
            sentence = f"the module {module} was last tested with a fault {ago} ago; at most {within} is allowed"
        names = [one.scenario for one in build.required.on_trunk if have_common_name([module], one.modules)]
        what = names[0] if names else f"a scenario that lists {module} in its `modules`"
        where = f" in an environment of the class {wanted}" if wanted else ""
        yield policy_item("not-exercised", 9, sentence, f"run {what} for any build{where}, and import the results")
