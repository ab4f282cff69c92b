"""Storage of the timestamps that a target puts on its own samples.

A sample is stored at the time of its scrape. If it carries a timestamp, a companion series stores its age at that time, in
seconds. The companion's labels have a prefix, so that no label matcher of a user's query selects it.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import lru_cache
from typing import Final

from meshkit_chaos.promql.evaluation_settings import EvaluationSettings
from meshkit_chaos.promql.series_and_storage_types import Labels, Storage, make_labels
from meshkit_chaos.promql.series_selection import latest_sample

_AGE_METRIC: Final = "__sample_age_seconds__"
_PREFIX: Final = "__of_"


@lru_cache(maxsize=65_536)
def age_labels(labels: Labels) -> Labels:
    """Return the labels of the helper series that stores how old a series' samples were when they were scraped."""
    return make_labels(_AGE_METRIC, {f"{_PREFIX}{name}": value for name, value in labels})


@lru_cache(maxsize=65_536)
def _original_labels(companion: Labels) -> Labels:
    """Return the labels of the original series, given those of the helper series that stores the age of its samples."""
    return tuple((name.removeprefix(_PREFIX), value) for name, value in companion if name.startswith(_PREFIX))


def exporter_timestamps(storage: Storage, at_ns: int, settings: EvaluationSettings) -> Iterator[tuple[Labels, int]]:
    """Yield each series whose newest sample at ``at_ns`` was timestamped by its exporter, with that timestamp.

    The timestamp is in ns on the storage's clock.
    """
    for companion in storage.named(_AGE_METRIC):
        if (newest := latest_sample(companion, at_ns, settings)) is not None:
            yield _original_labels(companion.labels), newest[0] - round(newest[1] * 10**9)
