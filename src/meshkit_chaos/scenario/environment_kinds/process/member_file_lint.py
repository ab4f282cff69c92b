"""Lint of the file paths and contents that an environment writes into a member's directory."""

from __future__ import annotations

import re
from typing import Final

from meshkit_chaos.scenario.health_check_lint import lint_template
from meshkit_chaos.scenario.placeholder_validation import TemplateNames
from meshkit_chaos.yaml_loading.problem_collector import Location

UNSAFE_PATH: Final = re.compile(r"^[/\\~]|^[A-Za-z]:|(^|[/\\])\.\.?([/\\]|$)|[/\\]$|\\|\$\{")
"""Matches paths that may lead outside their directory."""


def lint_files(files: dict[str, str] | None, *, at: Location, known: TemplateNames) -> None:
    """Report ``files`` entries whose path may leave the member's directory, or whose content has invalid templates."""
    for path, content in (files or {}).items():
        place = at.child("files", path)
        if UNSAFE_PATH.search(path):
            hint = "use a path inside the member's directory, such as conf/mesh.conf"
            place.report("MC121", f"{path!r} may be outside the member's directory", hint=hint, of_key=True)
        lint_template(content, at=place, known=known)
