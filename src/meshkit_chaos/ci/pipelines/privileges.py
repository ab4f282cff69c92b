"""Record in the pipelines' header which privileges they were generated for, and find out when the scenarios need others.

The jobs alone do not show that: on GitLab, most privileges are a setting of the runner.
"""

import re
from collections.abc import Iterable, Iterator
from typing import Final

from meshkit_chaos.ci.pipelines.settings import PipelineSettings
from meshkit_chaos.environments.needs import describe_privileges, privileges_of

_LINE: Final = re.compile(r"# Needs: (?P<privilege>.+?), for (?P<causes>.+)")


def format_needs(settings: PipelineSettings) -> Iterator[str]:
    """Yield a comment line for each privilege that an environment needs."""
    nightly = dict(settings.for_nightly.needs)
    for name, needs in settings.needs:
        for privilege in sorted(privileges_of(needs)):
            causes = ", ".join(dict.fromkeys(need.what for need in needs if privilege in need.privileges))
            where = f" in {name}" * bool(name) + " on demand" * (privilege not in privileges_of(nightly.get(name, needs)))
            yield f"# Needs: {describe_privileges([privilege])}{where}, for {causes}"


def describe_changed_needs(recorded: Iterable[str], current: Iterable[str]) -> Iterator[str]:
    """Compare the lines of a pipeline file with those that would be generated now. Another cause alone is no change."""
    before, now = (
        {found["privilege"]: found["causes"] for line in lines if (found := _LINE.fullmatch(line.strip()))}
        for lines in (recorded, current)
    )
    for privilege, causes in now.items():
        if privilege not in before:
            yield f"the scenarios now need {privilege}, for {causes}"
    for privilege in before:
        if privilege not in now:
            yield f"the scenarios no longer need {privilege}"
