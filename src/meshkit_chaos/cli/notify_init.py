"""The ``notify init`` command, which creates an example routes file for a chat channel and an issue tracker."""

from __future__ import annotations

import importlib.resources
import json
from pathlib import Path

import click

from meshkit_chaos.cli.options import FORMAT, format_json
from meshkit_chaos.errors import UsageError
from meshkit_chaos.history.current_project import PLACEHOLDER_NAME, origin_repository
from meshkit_chaos.input_files import ROUTES
from meshkit_chaos.logs import logger


@click.command("init", epilog="Example: meshkit-chaos notify init && meshkit-chaos notify preview")
@click.argument("folder", metavar="[DIR]", required=False, type=click.Path(path_type=Path), default=Path())
@FORMAT
def init_command(folder: Path, form: str) -> int:
    """Create an example chaos-notify.yaml in DIR (default: the current directory). It sends all events to a chat channel, and
    opens tickets for failures.

    Exits with code 4 if the file already exists.
    """
    place = folder / ROUTES
    text = (importlib.resources.files("meshkit_chaos") / "starter" / ROUTES).read_text(encoding="utf-8")
    if repository := origin_repository(folder if folder.is_dir() else Path()):
        text = text.replace(f"project: {PLACEHOLDER_NAME}", f"project: {json.dumps('/'.join(repository.split('/')[-2:]))}")
    try:
        folder.mkdir(parents=True, exist_ok=True)
        with place.open("x", encoding="utf-8", newline="\n") as file:
            file.write(text)
    except FileExistsError as error:
        raise UsageError(
            f"nothing was written, because {place} already exists", hint="edit that file, or choose another directory"
        ) from error
    except OSError as error:
        raise UsageError(f"{place} cannot be written: {error.strerror}", hint="choose another directory") from error
    click.echo(format_json([str(place)]) if form == "json" else str(place))
    logger.info("next: configure your channels in this file; `meshkit-chaos notify preview RESULTS` shows what would be sent")
    return 0
