"""The contents of the result files ``bisect.json`` and ``compare.json``, in schema version 1."""

from typing import Literal

import msgspec
from msgspec import Struct

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.bisect.algorithm import SearchOutcome
from meshkit_chaos.bisect.compare_statistics import BuildDifference
from meshkit_chaos.bisect.trials import ObjectiveResult
from meshkit_chaos.run.builds.commit_range import Commit
from meshkit_chaos.slo.json_codec import convert


class TriedCommit(Struct, frozen=True, kw_only=True):
    """A commit that a bisect search tried, with the results of its runs.

    ``position`` is its index in the range, where the oldest commit is 0. ``after`` is true if it contains every commit that
    is still suspected of causing the failure.
    """

    commit: Commit
    position: int
    after: bool
    runs: tuple[ObjectiveResult, ...]
    problem: str = ""
    runs_without_verdict: int = 0


class BisectResult(Struct, frozen=True, kw_only=True, tag_field="document", tag="bisect"):
    """The result of a bisect search.

    ``suspects`` holds the culprit or the remaining candidates, and ``certainty`` is the certainty of ``sentence``. ``steps``
    holds other commits that also made the scenario worse. ``tried`` lists the commits that were run or could not be run, oldest
    first. ``command`` reproduces the failure. With ``seeks_fix``, the suspects ended the failure instead of causing it.
    ``runs`` includes the ``runs_without_verdict``, whose most common reason is ``most_common_problem``.
    """

    schema: Literal[1] = 1
    scenario: str
    objective: str
    environment_class: str
    branch: str
    good: Commit
    bad: Commit
    commits: int
    outcome: SearchOutcome
    sentence: str
    suspects: tuple[Commit, ...]
    certainty: float | None
    steps: tuple[Commit, ...]
    notes: tuple[str, ...]
    command: str
    runs: int
    builds: int
    seconds: float
    tried: tuple[TriedCommit, ...]
    seeks_fix: bool = False
    runs_without_verdict: int = 0
    most_common_problem: str = ""

    @property
    def exit_code(self) -> int:
        return 0 if self.is_conclusive else 2

    @property
    def is_conclusive(self) -> bool:
        """Whether the search reached a conclusion, rather than being unfinished or unable to reproduce the failure."""
        return self.outcome not in ("unfinished", "not-reproduced", "not-compared")


class CompareResult(Struct, frozen=True, kw_only=True, tag_field="document", tag="compare"):
    """The result of comparing a head commit with a base commit.

    ``verdict`` is ``fail`` if the head is slower or fails more often, and ``inconclusive`` if something could not be
    determined.
    """

    schema: Literal[1] = 1
    base: Commit
    head: Commit
    verdict: Literal["pass", "fail", "inconclusive"]
    sentence: str
    differences: tuple[BuildDifference, ...] = ()
    notes: tuple[str, ...] = ()

    @property
    def exit_code(self) -> int:
        return {"pass": 0, "fail": 1, "inconclusive": 2}[self.verdict]


def parse_result_file(data: bytes, *, path: str) -> BisectResult | CompareResult:
    """Parse the content of ``bisect.json`` or ``compare.json``. Raise UsageError for anything else."""
    try:
        result: BisectResult | CompareResult = convert(msgspec.json.decode(data), BisectResult | CompareResult)
    except (msgspec.MsgspecError, ValueError, RecursionError) as error:
        hint = "pass the bisect.json or compare.json that the command wrote"
        raise UsageError(f"{path} is not a result of `bisect` or `compare`: {error}", hint=hint) from error
    return result
