"""Select the scenarios of a file by id, glob pattern or tag."""

import difflib
import logging
from collections.abc import Sequence
from fnmatch import fnmatchcase

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.scenario.model import Scenario, ScenarioFilter
from meshkit_chaos.scenario.owners import have_common_name

logger = logging.getLogger(__name__)


def select_scenarios(
    scenarios: Sequence[Scenario], *, patterns: Sequence[str], tags: Sequence[str], from_all_files: bool = False
) -> tuple[Scenario, ...]:
    """Return the scenarios that match any of the patterns and have any of the tags, in file order.

    An empty list of patterns or tags does not restrict the selection. Raises UsageError for an unknown plain id, whereas a glob
    or tag without a match just selects nothing.
    """
    ids = [scenario.id for scenario in scenarios]
    for pattern in patterns:
        if pattern not in ids and not set(pattern) & set("*?["):
            near = difflib.get_close_matches(pattern, ids, n=1)
            available = f"available: {', '.join(ids) or 'none'}"
            available += "" if from_all_files else "; for another scenario file, pass --file"
            raise UsageError(f"there is no scenario {pattern!r}", hint=f"did you mean {near[0]!r}?" if near else available)
    return tuple(filter(selection_filter(patterns, tags), scenarios))


def warn_of_unknown_tags(scenarios: Sequence[Scenario], tags: Sequence[str]) -> None:
    """Warn of each tag that no scenario has, if other tags hide the mistake by selecting some.

    This is no error, because a project applies one list of tags to all its files.
    """
    known = sorted({tag for scenario in scenarios for tag in scenario.tags})
    if have_common_name(tags, known):
        for tag in dict.fromkeys(tags):
            if not have_common_name([tag], known):
                logger.warning(f"warning: none of these scenarios has the tag {tag!r}; their tags: {', '.join(known)}")


def selection_filter(patterns: Sequence[str], tags: Sequence[str] = ()) -> ScenarioFilter:
    return lambda scenario: (
        (not patterns or any(fnmatchcase(scenario.id, pattern) for pattern in patterns))
        and (not tags or have_common_name(tags, scenario.tags))
    )
