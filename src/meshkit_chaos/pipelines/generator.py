"""Generate the text of pipeline files from Jinja templates.

The templates use delimiters that do not conflict with GitHub (``${{ }}``), Azure (``$( )``, ``${{ }}``) or the shell. The
settings must already be validated.
"""

from __future__ import annotations

import importlib.resources
import json
from functools import cache
from typing import TYPE_CHECKING

from meshkit_chaos import __version__
from meshkit_chaos.pipelines.pinned_github_actions import PINS
from meshkit_chaos.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.pipelines.settings import PipelineSettings

if TYPE_CHECKING:
    from jinja2 import Environment


def render_pipeline_files(platform: str, settings: PipelineSettings) -> dict[str, str]:
    """Return the text of every generated file for a CI platform, by its path from the repository's root."""
    environment = _jinja_environment()
    ci = PLATFORMS[platform]
    paths = {
        **ci.templates,
        **(ci.notification_templates if settings.routes else {}),
        **(ci.comparison_templates if settings.compare else {}),
    }
    return {
        path: environment.get_template(f"{platform}/{name}").render(
            settings=settings, pin=PINS, install=settings.install or _install_placeholder(paths["setup.yml.j2"])
        )
        for name, path in paths.items()
    }


def _install_placeholder(setup_path: str) -> tuple[str, ...]:
    """Return shell lines for when no install command was given, which fail and explain what to add to the file."""
    return (
        (
            "# Add the command that installs meshkit-chaos. Do not install it by name: anyone could register that name on a "
            "public index."
        ),
        "#   a commit:          python -m pip install 'meshkit-chaos[lab] @ git+https://HOST/OWNER/REPOSITORY@COMMIT'",
        "#   a wheel:           python -m pip install 'meshkit-chaos[lab] @ https://HOST/NAME.whl#sha256=DIGEST'",
        f"#   your own index:    python -m pip install --index-url https://HOST/simple 'meshkit-chaos[lab]=={__version__}'",
        (
            f"echo 'No command to install meshkit-chaos is configured: add it to {setup_path}, or use "
            "pipelines init --install' "
            ">&2"
        ),
        "exit 1",
    )


@cache
def _jinja_environment() -> Environment:
    """Return the cached Jinja environment with the pipeline templates of all platforms."""
    from jinja2 import DictLoader, Environment, StrictUndefined  # noqa: PLC0415  # start-up time

    folder = importlib.resources.files("meshkit_chaos") / "pipelines" / "templates"
    texts = {
        f"{platform}/{file.name}": file.read_text(encoding="utf-8")
        for platform in PLATFORMS
        for file in (folder / platform).iterdir()
        if file.name.endswith(".j2")
    }
    environment = Environment(
        loader=DictLoader(texts),
        undefined=StrictUndefined,
        autoescape=False,  # noqa: S701  # the output is YAML; values are quoted or validated
        block_start_string="{%",
        block_end_string="%}",
        variable_start_string="{=",
        variable_end_string="=}",
        comment_start_string="{##",
        comment_end_string="##}",
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
    )
    environment.filters["quoted"] = _quote_yaml
    return environment


def _quote_yaml(value: object) -> str:
    """Format a value as one line of YAML, by writing it as JSON."""
    return json.dumps(value, ensure_ascii=False)
