"""Mutated inputs for fuzz tests, and the limits that a parser must keep: no hang and no unbounded memory.

``mutated_examples`` is a strategy of valid examples that were cut, repeated, corrupted and sprinkled with tokens that matter to
the parser. ``limit_cpu_time`` interrupts code that uses more than a second of CPU time.
"""

import contextlib
import resource
import signal
from collections.abc import Iterator, Sequence
from random import Random

from hypothesis import strategies as st

MAX_CPU_S = 1.0
MAX_MEMORY_GROWTH_MB = 400


def mutated_examples(examples: Sequence[bytes], tokens: Sequence[bytes]) -> st.SearchStrategy[bytes]:
    """Return a strategy of the examples after up to eight random edits."""
    return st.builds(
        mutate_bytes, st.sampled_from(list(examples)), st.just(tuple(tokens)), st.integers(0, 2**32), st.integers(0, 8)
    )


def mutate_bytes(example: bytes, tokens: tuple[bytes, ...], seed: int, edits: int) -> bytes:
    """Return an example after ``edits`` random edits, determined by the seed."""
    rng, data = Random(seed), bytearray(example)
    for _ in range(edits):
        at = rng.randrange(len(data) + 1)
        end = min(len(data), at + rng.choice([1, 1, 4, 30, 300]))
        match rng.randrange(7):
            case 0:
                del data[at:end]
            case 1:
                data[at:at] = rng.choice(tokens)
            case 2:
                data[at:end] = rng.choice(tokens)
            case 3:
                data[at:at] = data[at:end] * rng.choice([1, 2, 20])
            case 4 if data:
                data[at % len(data)] ^= 1 << rng.randrange(8)
            case 5:
                data[at:at] = rng.randbytes(rng.choice([1, 3, 20]))
            case _:
                data = data[: max(at, len(data) // 2)]
    return bytes(data)


class TookTooLong(Exception):
    """Raised when a parser is still running after a second of CPU time."""


@contextlib.contextmanager
def limit_cpu_time() -> Iterator[None]:
    """Raise TookTooLong after a second of CPU time. Wall time is not used, so a busy machine causes no failures."""

    def late(*_: object) -> None:
        raise TookTooLong

    before = signal.signal(signal.SIGVTALRM, late)
    signal.setitimer(signal.ITIMER_VIRTUAL, MAX_CPU_S)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)
        signal.signal(signal.SIGVTALRM, before)


def peak_mb() -> float:
    """Return this process's peak memory use in MB."""
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024
