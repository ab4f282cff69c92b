"""Types for durations and ratios, so that the unit of a number never has to be guessed."""

import re
from functools import lru_cache, total_ordering
from typing import Final

_NS_PER_UNIT: Final = {"ns": 1, "us": 10**3, "ms": 10**6, "s": 10**9, "m": 60 * 10**9, "h": 3600 * 10**9, "d": 86400 * 10**9}
_DURATION_PART: Final = re.compile(r"(\d+(?:\.\d+)?)(ns|us|ms|s|m|h|d)")
_MAX_DURATION_NS: Final = 366 * 86400 * 10**9


@lru_cache(maxsize=1024)
def _parse_nanoseconds(text: str) -> int:
    """Parse a duration such as ``1m30s`` into nanoseconds. Raises ValueError if it is invalid or over a year."""
    stripped = text.strip()
    ns, position = 0.0, 0
    for part in _DURATION_PART.finditer(stripped):
        if part.start() != position:
            break
        ns += float(part[1]) * _NS_PER_UNIT[part[2]]
        position = part.end()
    if not stripped or position != len(stripped):
        raise ValueError(f"{text!r} is not a duration; expected a number with a unit, such as 200ms, 5s or 1m30s")
    if ns > _MAX_DURATION_NS:
        raise ValueError(f"{text!r} is longer than a year")
    return round(ns)


@total_ordering
class Duration:
    """An immutable duration in whole nanoseconds, written as ``200ms``, ``5s`` or ``1m30s``."""

    __slots__ = ("ns",)
    ns: int

    def __init__(self, ns: int) -> None:
        object.__setattr__(self, "ns", int(ns))

    def __reduce__(self) -> tuple[type[Duration], tuple[int]]:
        return Duration, (self.ns,)

    def __setattr__(self, name: str, value: object) -> None:
        raise AttributeError(f"Duration is frozen: cannot set {name} to {value!r}")

    @classmethod
    def parse(cls, text: str) -> Duration:
        """Parse a duration such as ``1m30s``. Raises ValueError with the value and the expected form."""
        return cls(_parse_nanoseconds(text))

    @classmethod
    def of_seconds(cls, seconds: float) -> Duration:
        return cls(round(seconds * 10**9))

    @property
    def seconds(self) -> float:
        return self.ns / 10**9

    def __add__(self, other: Duration) -> Duration:
        return Duration(self.ns + other.ns)

    def __sub__(self, other: Duration) -> Duration:
        return Duration(self.ns - other.ns)

    def __mul__(self, factor: float) -> Duration:
        return Duration(round(self.ns * factor))

    def __lt__(self, other: Duration) -> bool:
        return self.ns < other.ns

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Duration) and self.ns == other.ns

    def __hash__(self) -> int:
        return hash(("Duration", self.ns))

    def __repr__(self) -> str:
        return f"Duration({self.ns})"

    def __str__(self) -> str:
        """Format the duration exactly, in the largest units that need no fraction: ``1m30s``, ``1500ms``."""
        if self.ns == 0:
            return "0s"
        sign, rest, out = ("-" if self.ns < 0 else ""), abs(self.ns), ""
        if rest % 10**9 == 0:
            for unit in ("d", "h", "m", "s"):
                count, rest = divmod(rest, _NS_PER_UNIT[unit])
                out += f"{count}{unit}" if count else ""
            return sign + out
        for unit in ("ms", "us", "ns"):
            if rest % _NS_PER_UNIT[unit] == 0:
                return f"{sign}{rest // _NS_PER_UNIT[unit]}{unit}"
        raise AssertionError(self.ns)


@total_ordering
class Ratio:
    """An immutable share from 0 to 1, written as ``1%`` or ``0.01``."""

    __slots__ = ("value",)
    value: float

    def __init__(self, value: float) -> None:
        object.__setattr__(self, "value", float(value))

    def __setattr__(self, name: str, value: object) -> None:
        raise AttributeError(f"Ratio is frozen: cannot set {name} to {value!r}")

    @classmethod
    def parse(cls, text: str) -> Ratio:
        """Parse ``5%`` or ``0.05``. Raises ValueError if the text is invalid or outside 0 to 1."""
        found = re.fullmatch(r"\s*(\d+(?:\.\d+)?)\s*(%?)\s*", text)
        if not found:
            raise ValueError(f"{text!r} is not a share; expected a percentage such as 5% or a number from 0 to 1")
        value = float(found[1]) / (100 if found[2] else 1)
        if value > 1:
            raise ValueError(f"{text!r} is more than 100%; expected 0% to 100%")
        return cls(value)

    def __lt__(self, other: Ratio) -> bool:
        return self.value < other.value

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Ratio) and self.value == other.value

    def __hash__(self) -> int:
        return hash(("Ratio", self.value))

    def __repr__(self) -> str:
        return f"Ratio({self.value})"

    def __str__(self) -> str:
        return f"{self.value * 100:.10g}%"
