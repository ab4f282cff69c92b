"""Runs that two people have voided. They count for no build, and start no series (rule 8)."""

from collections.abc import Collection, Iterator

from msgspec import structs

from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.gate.decision.limits import combine_verdicts
from meshkit_chaos.gate.overrides.model import Overrides, is_same_person
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.verdict.model import VerdictName


def find_voided(file: Overrides) -> frozenset[str]:
    """Return the ids in the entries that a second person approved, if the file comes from a protected branch."""
    approved = (void.run for void in file.voids if not is_same_person(void.author, void.approver))
    return frozenset(approved if file.protected and not file.instead else ())


def without_voided(result: PastScenario, voided: Collection[str]) -> PastScenario | None:
    """Return a result as its other runs make it, or None if nothing is left of it."""
    runs = tuple(run for run in result.runs if run.run not in voided)
    if result.invocation in voided or (result.runs and not runs):
        return None
    if len(runs) == len(result.runs) or result.verdict == "pass":
        return structs.replace(result, runs=runs)
    seen: dict[str, list[VerdictName]] = {}
    for objective in (objective for run in runs for objective in run.objectives if not objective.informational):
        seen.setdefault(objective.name, []).append(objective.verdict)
    verdict = combine_verdicts([run.verdict for run in runs])
    return structs.replace(
        result,
        runs=runs,
        verdict=verdict,
        objectives={name: combine_verdicts(verdicts) for name, verdicts in seen.items()},
        environment=next((run.environment for run in runs if run.environment != "clean"), "clean"),
        sentence=f"without its voided runs, the result is {verdict}",
    )


def note_voids(file: Overrides, used: Collection[str]) -> Iterator[str]:
    """Yield a remark on each entry that was ``used``, and one on all that have no effect."""
    for void in (void for void in file.voids if void.run in used):
        yield f"{void.author} voided {void.run}, approved by {void.approver}: {void.reason}"
    voided = find_voided(file)
    if rejected := [void.run for void in file.voids if void.run not in voided]:
        yield f"not voided, which needs a second person and a protected branch as --overrides-ref: {format_list(rejected)}"


def format_void_command(run: str) -> str:
    return f"meshkit-chaos history invalidate {run} --reason … --by … --approver …"
