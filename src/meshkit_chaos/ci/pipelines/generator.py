"""Generate pipeline files from Jinja templates, with every GitHub action pinned to a commit.

The templates use delimiters that do not conflict with GitHub (``${{ }}``), Azure (``$( )``, ``${{ }}``) or the shell. The
settings must already be validated.
"""

import importlib.resources
import json
import re
from dataclasses import dataclass
from functools import cache
from types import MappingProxyType
from typing import Final

import yaml
from jinja2 import DictLoader, Environment, StrictUndefined

from meshkit_chaos import __version__
from meshkit_chaos.ci.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.ci.pipelines.privileges import format_needs
from meshkit_chaos.ci.pipelines.settings import PipelineSettings
from meshkit_chaos.environments.needs import SUDO_PRIVILEGES
from meshkit_chaos.scenario.project.settings import is_database

# The GitHub actions that the generated workflows use, each pinned to a commit.
#
# An action's owner can move a tag, but not a commit. The version is kept as a comment, for readers and for update bots.


@dataclass(frozen=True, slots=True)
class Pin:
    """A GitHub action pinned to a commit, with the version that the commit belongs to."""

    action: str
    version: str
    commit: str

    def __str__(self) -> str:
        return f"{self.action}@{self.commit} # {self.version}"


_TABLE: Final = (
    Pin("actions/checkout", "v7.0.1", "3d3c42e5aac5ba805825da76410c181273ba90b1"),
    Pin("actions/setup-python", "v7.0.0", "5fda3b95a4ea91299a34e894583c3862153e4b97"),
    Pin("actions/upload-artifact", "v7.0.1", "043fb46d1a93c77aae656e7c1c64a875d1fc6a0a"),
    Pin("actions/download-artifact", "v8.0.1", "3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c"),
    Pin("actions/upload-pages-artifact", "v5.0.0", "fc324d3547104276b827a68afc52ff2a11cc49c9"),
    Pin("actions/deploy-pages", "v5.0.0", "cd2ce8fcbc39b97be8ca5fce6e763baed58fa128"),
)
PINS: Final = MappingProxyType({pin.action.partition("/")[2].replace("-", "_"): pin for pin in _TABLE})
"""The pinned actions by the name that templates use, such as ``checkout`` or ``setup_python``."""


CONSTRAINTS: Final = "chaos-constraints.txt"
_ALLOW_NAMESPACES: Final = "sudo sysctl --ignore kernel.apparmor_restrict_unprivileged_userns=0 && sudo chmod 666 /dev/net/tun"
"""What Ubuntu needs for an isolated network without root. It lasts until the machine restarts."""
_DRIVERS: Final = {"s3": "obstore", "postgres": "'psycopg[binary]'"}
_INSTALL_PLACEHOLDER: Final = (
    "# Do not install meshkit-chaos by name: anyone could register that name on a public index. Use one of these sources:",
    "#   a commit:          python -m pip install 'meshkit-chaos[lab] @ git+https://HOST/OWNER/REPOSITORY@COMMIT'",
    "#   a wheel:           python -m pip install 'meshkit-chaos[lab] @ https://HOST/NAME.whl#sha256=DIGEST'",
    f"#   your own index:    python -m pip install --index-url https://HOST/simple 'meshkit-chaos[lab]=={__version__}'",
    "echo 'No command to install meshkit-chaos is configured: use pipelines init --install' >&2",
    "exit 1",
)


def render_pipeline_files(platform: str, settings: PipelineSettings) -> dict[str, str]:
    """Return the text of every generated file for a CI platform, by its path from the repository's root."""
    environment = _jinja_environment()
    ci = PLATFORMS[platform]
    paths = {
        **ci.templates,
        **ci.user_templates,
        **(ci.login_templates if settings.logs_in else {}),
        **(ci.notification_templates if settings.project.routes else {}),
        **(ci.comparison_templates if settings.compare else {}),
    }
    values = {"settings": settings, "project": settings.project, "pin": PINS, "install": _install_lines(settings)}
    values["needs"] = list(format_needs(settings))
    texts = {path: environment.get_template(f"{platform}/{name}").render(values) for name, path in paths.items()}
    if settings.pins_dependencies:
        pinned = (importlib.resources.files("meshkit_chaos.ci.pipelines") / "constraints.txt").read_text(encoding="utf-8")
        texts[CONSTRAINTS] = f"# The versions of the dependencies of meshkit-chaos {__version__} that CI installs.\n{pinned}"
    return texts


def _install_lines(settings: PipelineSettings) -> tuple[str, ...]:
    """Return the shell lines that install the tool and its history drivers, from pinned versions of all dependencies."""
    if not settings.install:
        return _INSTALL_PLACEHOLDER
    if not settings.pins_dependencies:
        return settings.install
    tools = ("PIP", "UV") if any(re.search(r"\buv\b", line) for line in settings.install) else ("PIP",)
    isolated = not any("--no-build-isolation" in line for line in settings.install)  # otherwise pip rejects build constraints
    kinds = ("CONSTRAINT", "BUILD_CONSTRAINT") if isolated else ("CONSTRAINT",)
    pinning = ["export " + " ".join(f'{tool}_{kind}="$PWD/{CONSTRAINTS}"' for kind in kinds) for tool in tools]
    needed = {"s3": settings.uses_s3, "postgres": is_database(settings.project.history)}
    drivers = [
        package
        for extra, package in _DRIVERS.items()
        if needed[extra] and not any(re.search(rf"\[[^\]]*\b{extra}\b", line) for line in settings.install)
    ]
    return (*pinning, *settings.install, *([f"python -m pip install {' '.join(drivers)}"] if drivers else ()))


@cache
def _jinja_environment() -> Environment:
    """Return the cached Jinja environment with the pipeline templates of all platforms."""
    folder = importlib.resources.files("meshkit_chaos.ci.pipelines") / "templates"
    texts = {
        f"{platform}/{file.name}": file.read_text(encoding="utf-8")
        for platform in PLATFORMS
        for file in (folder / platform).iterdir()
        if file.name.endswith(".j2")
    }
    environment = Environment(
        loader=DictLoader(texts),
        undefined=StrictUndefined,
        extensions=["jinja2.ext.do"],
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
    environment.filters["sudo"] = lambda privileges: " --sudo" if SUDO_PRIVILEGES & privileges else ""
    environment.globals["allow_namespaces"] = _ALLOW_NAMESPACES
    environment.filters["quoted"] = _quote_yaml
    environment.filters["flow"] = _flow_yaml
    return environment


def _quote_yaml(value: object) -> str:
    """Format a value as one line of YAML, by writing it as JSON."""
    return json.dumps(value, ensure_ascii=False)


def _flow_yaml(value: object) -> str:
    """Format a value as one line of YAML, with quotes only where they are needed."""
    return yaml.safe_dump([value], default_flow_style=True, sort_keys=False, width=1_000_000).strip()[1:-1]
