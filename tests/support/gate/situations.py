"""Builds the histories, policies and overrides that the rows of ``situations.txt`` describe."""

from dataclasses import dataclass
from typing import Any

from msgspec import structs

from meshkit_chaos.gate.overrides.model import Overrides
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.history.model import PastInvocation, PastScenario
from meshkit_chaos.verdict.model import VerdictName
from tests.support.gate.gate_builders import make_invocation, make_overrides, make_result, make_run
from tests.support.paths import SUPPORT

TABLE = SUPPORT / "gate/situations.txt"
HEAD = "version: 1\nmatch: commit\nrequirements:\n  - {id: leadership, scenarios: [leader-killed]"
POLICIES = {
    "blocking": HEAD + "}\n",
    "shadow": HEAD + ", mode: shadow}\n",
    "runs": HEAD + ", runs: 2}\n",
    "class": HEAD + ", environment_class: lab-1}\n",
    "objective": HEAD + ", objectives: [converge-one-leader]}\n",
}
ENTRY = {
    "id": "a",
    "subject": "{commit: c0ffee}",
    "scenario": "leader-killed",
    "objective": "converge-one-leader",
    "accept": "{within: 9s}",
    "reason": "because",
    "ticket": "M-1",
    "author": "ann",
    "approver": "bo",
    "created": '"2026-11-24"',
    "expires": '"2026-12-01"',
}
OVERRIDES: dict[str, dict[str, str]] = {
    "valid": {},
    "expired": {"expires": '"2026-11-25T08:00:00Z"'},
    "not-yet": {"created": '"2026-11-26"'},
    "other-commit": {"subject": "{commit: abad1dea}"},
    "any-build": {"subject": "{version: 1.4.2}"},
    "any-objective": {"objective": '"*"'},
    "any-scenario": {"scenario": '"leader-*"'},
    "half-a-year": {"expires": '"2027-05-24"'},
    "self-approved": {"approver": '"ANN "'},
    "tested-commit": {},
    "unprotected": {},
    "first-renewal": {},
    "second-renewal": {},
    "second-renewal-by-author": {"second_approver": "Ann"},
    "second-renewal-approved": {"second_approver": "cy"},
    "seven-seconds": {"accept": "{within: 7s}"},
    "other-objective": {"objective": "stay-writes"},
    "other-scenario": {"scenario": "leader-paused"},
    "one-failing-run": {"accept": "{failing_runs: 1}"},
}


@dataclass(frozen=True)
class Row:
    """One line of the table."""

    results: str
    policy: str
    override: str
    exit: int
    item: str
    use: str

    def __str__(self) -> str:
        return f"{self.results}, {self.policy}, override {self.override}"


def load_rows() -> list[Row]:
    lines = [line for line in TABLE.read_text("utf-8").splitlines() if line and not line.startswith("#")]
    cells = [[cell.strip() for cell in line.split("|")] for line in lines[1:]]
    return [Row(found[0], found[1], found[2], int(found[3]), found[4], found[5]) for found in cells]


def overrides_for_row(name: str) -> Overrides | None:
    """Return the override that a row names, preceded by any earlier ones for other builds that make it a renewal."""
    if name == "-":
        return None
    earlier = 2 if name.startswith("second-renewal") else 1 if name == "first-renewal" else 0
    entries = [{**ENTRY, "id": f"e{number}", "subject": "{commit: gone}"} for number in range(earlier)]
    entries.append({**ENTRY, **OVERRIDES[name]})
    text = "version: 1\noverrides:\n" + "".join(
        "  - " + "\n    ".join(f"{key}: {value}" for key, value in entry.items()) + "\n" for entry in entries
    )
    return make_overrides(text, commit="c0ffee" if name == "tested-commit" else "9999999", protected=name != "unprotected")


def history_for_row(text: str) -> MemoryHistory:
    held = MemoryHistory()
    for part in text.split(" + ") if text != "nothing" else []:
        held.add(*parse_invocation(part.split()))
    return held


def parse_invocation(words: list[str]) -> tuple[PastInvocation, list[PastScenario]]:
    """Build one invocation from words such as ``fail 2h other``."""
    verdict, age, *more = words
    if verdict in ("gone", "announced"):
        empty = make_result("inconclusive", hours=parse_hours(age), runs=())
        return make_invocation([empty]), [empty] if verdict == "announced" else []
    one = result_with_flags(verdict, parse_hours(age), more)  # type: ignore[arg-type]  # only verdicts reach this line
    return make_invocation([one]), [one]


def parse_hours(age: str) -> float:
    return float(age.removesuffix("h"))


def result_with_flags(verdict: VerdictName, age: float, more: list[str]) -> PastScenario:
    run: dict[str, Any] = {}
    if "dirty" in more:
        run["environment"] = "dirty"
    if "crashed" in more:
        run["outcome"] = "crashed"
    if "unmeasured" in more:
        run["time"] = (8 * 10**9, None)
    if "class-2" in more:
        run["environment_class"] = "lab-2"
    if "invalidated" in more:
        run["invalidated"] = "the host was broken"
    count = 2 if "twice" in more else 1
    runs = tuple(make_run(verdict, number, prefix=f"R{age}-", **run) for number in range(1, count + 1))
    one = make_result(verdict, hours=age, commit="abad1dea" if "other" in more else "c0ffee", runs=runs)
    one = structs.replace(one, environment_class="lab-2" if "class-2" in more else "lab-1")
    one = structs.replace(one, environment="dirty" if "dirty" in more else "clean")
    return structs.replace(one, objectives={}) if "no-objectives" in more else one
