"""Pipeline definitions as text.

Takes Settings and a platform; gives file texts by their place in a repository. Templates are Jinja with marks that neither
GitHub (``${{ }}``) nor Azure (``$( )``, ``${{ }}``) nor a shell uses. Refuses nothing: settings were checked before.
"""

from __future__ import annotations

import importlib.resources
import json
from functools import cache
from typing import TYPE_CHECKING

from meshkit_chaos import __version__
from meshkit_chaos.pipelines.pins import PINS
from meshkit_chaos.pipelines.platforms.table import PLATFORMS
from meshkit_chaos.pipelines.settings import PipelineSettings

if TYPE_CHECKING:
    from jinja2 import Environment


def definitions(platform: str, settings: PipelineSettings) -> dict[str, str]:
    """The text of every file of a platform, by its path from the repository's root."""
    environment = _environment()
    ci = PLATFORMS[platform]
    places = {
        **ci.templates,
        **(ci.notification_templates if settings.routes else {}),
        **(ci.comparison_templates if settings.compare else {}),
    }
    return {
        place: environment.get_template(f"{platform}/{name}").render(
            settings=settings, pin=PINS, install=settings.install or _to_fill_in(places["setup.yml.j2"])
        )
        for name, place in places.items()
    }


def _to_fill_in(place: str) -> tuple[str, ...]:
    """What stands where nobody said how to install: it fails, and says what to write."""
    return (
        (
            "# Add the command that installs meshkit-chaos. Do not install it by name: anyone could register that name on a "
            "public index."
        ),
        "#   a commit:          python -m pip install 'meshkit-chaos[lab] @ git+https://HOST/OWNER/REPOSITORY@COMMIT'",
        "#   a wheel:           python -m pip install 'meshkit-chaos[lab] @ https://HOST/NAME.whl#sha256=DIGEST'",
        f"#   your own index:    python -m pip install --index-url https://HOST/simple 'meshkit-chaos[lab]=={__version__}'",
        f"echo 'No command to install meshkit-chaos is configured: add it to {place}, or use pipelines init --install' >&2",
        "exit 1",
    )


@cache
def _environment() -> Environment:
    from jinja2 import DictLoader, Environment, StrictUndefined  # noqa: PLC0415  # only who writes pipelines pays for it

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
        autoescape=False,  # noqa: S701  # the output is YAML; texts go through `quoted`, and settings were checked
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
    environment.filters["quoted"] = _quoted
    return environment


def _quoted(value: object) -> str:
    """YAML that is exactly this value, in one line: JSON is YAML."""
    return json.dumps(value, ensure_ascii=False)
