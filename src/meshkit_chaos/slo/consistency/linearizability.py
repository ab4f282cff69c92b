"""The search for an order in which the reads, writes and compare-and-sets of one register could have taken effect.

It is the depth-first search of Wing and Gong (1993), with Lowe's cache of visited states (2017). A state consists of the
operations that have taken effect, and the register's value. Four rules remove choices that cannot matter:

* A read that matches the current value takes effect at once.
* A write whose value is never read takes effect just before another write, or at the latest possible point. It may
  also take effect if an operation with an unknown outcome could then restore the current value.
* An operation with an unknown outcome takes effect only just before another one needs its value.
* A value that is written only once is not overwritten until all of its readers have seen it.
"""

from collections import Counter
from collections.abc import Hashable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from meshkit_chaos.slo.consistency.operations import NEVER, Operation, hashable

DEFAULT_BUDGET: Final = 2_000_000
_NONE: Final = -1
_INITIAL: Final = 0
"""The number of the register's initial value."""


@dataclass(slots=True)
class SearchBudget:
    """The number of states that searches may still visit. It counts no time, so a verdict is reproducible."""

    left: int = DEFAULT_BUDGET


class _Step(NamedTuple):
    """An operation with numbered values. ``needs`` is the value that it observed, and ``writes`` the one that it leaves."""

    end: int
    start: int
    needs: int
    writes: int


_State = tuple[int, int, int, int]
"""The first acknowledged step that has not taken effect, the later ones that have, the value, and the unknown steps used.

The two sets are bit masks.
"""


def is_linearizable(operations: Sequence[Operation], budget: SearchBudget, initial: Any = None) -> bool | None:
    """Return whether the history of one register is linearizable, or None if the budget ran out."""
    return search_order(operations, budget, initial).is_linearizable


class SearchResult(NamedTuple):
    """The answer of a search, and where it got stuck. The counts are of acknowledged operations, in the order of their ends.

    The first ``ordered`` have an order. The search could not go on if it had to satisfy the first ``awaited``.
    """

    is_linearizable: bool | None
    ordered: int
    awaited: int


def search_order(operations: Sequence[Operation], budget: SearchBudget, initial: Any) -> SearchResult:
    search = _Search(_number_values(operations, initial))
    return SearchResult(search.run(budget), search.furthest, search.awaited)


def _number_values(operations: Sequence[Operation], initial: Any) -> list[_Step]:
    """Convert the operations that may have had an effect or observed a value."""
    numbers: dict[Hashable, int] = {hashable(initial): _INITIAL}
    steps = []
    for one in operations:
        if one.outcome == "fail" or (one.outcome == "unknown" and one.f == "read"):
            continue
        if one.f == "cas":
            needs, writes = (numbers.setdefault(hashable(value), len(numbers)) for value in one.value)
        else:
            number = numbers.setdefault(hashable(one.value), len(numbers))
            needs, writes = (number, _NONE) if one.f == "read" else (_NONE, number)
        steps.append(_Step(one.end, one.start, needs, writes))
    return steps


class _Search:
    """The tables for searching one history. Acknowledged steps are numbered in the order of their ends."""

    def __init__(self, steps: Sequence[_Step]) -> None:
        self._steps = sorted(step for step in steps if step.end != NEVER)
        self._observed = {step.needs for step in steps}
        self._unknown: dict[int, dict[int, list[tuple[int, int]]]] = {}
        """By the value written and then by the value needed: the start and the bit of each unknown step, earliest first."""
        useful = sorted(step for step in steps if step.end == NEVER and step.writes in self._observed)
        for number, step in enumerate(useful):
            self._unknown.setdefault(step.writes, {}).setdefault(step.needs, []).append((step.start, number))
        writers = Counter(step.writes for step in steps) + Counter([_INITIAL])
        self._restorable = {value for value in self._unknown if writers[value] > 1}
        self._readers: dict[int, list[int]] = {}
        """For each value that is written only once, the acknowledged steps that observe it."""
        for index, step in enumerate(self._steps):
            if step.needs != _NONE and writers[step.needs] == 1:
                self._readers.setdefault(step.needs, []).append(index)
        self._by_start = sorted(range(len(self._steps)), key=lambda index: self._steps[index].start, reverse=True)
        self._concurrent: list[list[int]] = []
        self.furthest = self.awaited = 0

    def run(self, budget: SearchBudget) -> bool | None:
        """Search until an order is found, none is left, or the budget runs out."""
        visited: dict[tuple[int, int, int], list[int]] = {}
        stack: list[_State] = [(0, 0, _INITIAL, 0)]
        while stack:
            first, done, value, used = stack.pop()
            first, done = self._apply_reads(first, done, value)
            if first == len(self._steps):
                return True
            self.furthest = max(self.furthest, first)
            earlier = visited.setdefault((first, done, value), [])
            budget.left -= 1 + len(earlier) // 16 + used.bit_length() // 1024
            if budget.left < 0:
                return None
            if all(other & ~used for other in earlier):  # a visit that used fewer unknown steps had all of these choices
                earlier.append(used)
                if self._may_overwrite(first, done, value):
                    stack += self._successors(first, done, value, used)
        return False

    def _candidates(self, first: int) -> list[int]:
        """Return the steps from ``first`` on that began before it ended, and so may take effect next."""
        while len(self._concurrent) <= first:
            index = len(self._concurrent)
            current = self._concurrent[-1][1:] if index else []
            while self._by_start and self._steps[self._by_start[-1]].start < self._steps[index].end:
                current.append(self._by_start.pop())
            self._concurrent.append(sorted(current))
        return self._concurrent[first]

    def _apply_reads(self, first: int, done: int, value: int) -> tuple[int, int]:
        """Let every read of the current value take effect, and skip the steps that have."""
        steps = self._steps
        while first < len(steps):
            for index in self._candidates(first):
                if steps[index].needs == value and steps[index].writes in (_NONE, value):
                    done |= 1 << index - first
            if not done & 1:
                break
            while done & 1:
                first, done = first + 1, done >> 1
        return first, done

    def _may_overwrite(self, first: int, done: int, value: int) -> bool:
        """Return whether the value may change next: it can be written again, or only one compare-and-set still needs it."""
        waiting = 0
        for index in reversed(self._readers.get(value, ())):
            if index < first:
                break
            if not done >> index - first & 1:
                waiting += 1
                if waiting > 1 or self._steps[index].writes == _NONE:
                    self.awaited = index + 1 if first == self.furthest else self.awaited
                    return False
        return True

    def _successors(self, first: int, done: int, value: int, used: int) -> Iterator[_State]:
        """Yield the states after each step that may change the value next. The last one is tried first."""
        waiting = [(self._steps[index], 1 << index - first) for index in self._candidates(first)]
        waiting = [(step, bit) for step, bit in waiting if not done & bit]
        unobserved = sum(bit for step, bit in waiting if step.needs == _NONE and step.writes not in self._observed)
        wanted = [needs for needs in dict.fromkeys(step.needs for step, _ in waiting) if needs not in (_NONE, value)]
        deadline = self._steps[first].end
        for target in wanted:  # the list grows with the values that a chain of unknown compare-and-sets needs
            for needs, alike in self._unknown.get(target, {}).items():
                number = next((number for start, number in alike if start < deadline and not used >> number & 1), None)
                if number is not None and needs in (_NONE, value):
                    yield first, done | (unobserved if needs == _NONE else 0), target, used | 1 << number
                elif number is not None and needs not in wanted:
                    wanted.append(needs)
        alone = 1 | (unobserved & -unobserved if value in self._restorable else 0)  # any one of them stands for all
        for step, bit in reversed(waiting):
            if step.needs == value:
                yield first, done | bit, step.writes, used
            elif step.needs == _NONE and (bit & alone or not bit & unobserved):
                yield first, done | bit | unobserved, step.writes, used
