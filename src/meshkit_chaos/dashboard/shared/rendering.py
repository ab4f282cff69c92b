"""Renders Jinja templates into self-contained HTML pages.

The template engine escapes all text. Styles and scripts are inlined, and the content security policy allows only these, by
their digests. A page therefore works from a server, from a disk and as a CI artifact.
"""

from __future__ import annotations

import base64
import functools
import hashlib
from collections.abc import Sequence
from typing import Any

from jinja2 import ChoiceLoader, Environment, PackageLoader, StrictUndefined
from markupsafe import Markup

from meshkit_chaos.dashboard.shared import paths
from meshkit_chaos.report.escape import visible
from meshkit_chaos.report.wording import MEANING, WORD


def page(
    template: str, *, here: str, title: str, project: str, made: str, more: Sequence[tuple[str, str]] = (), **values: Any
) -> str:
    """Render a template as a complete HTML page, with navigation, styles and scripts.

    ``here`` is the page's own path, ``generated_at`` the formatted time at which the data was read, and ``extra_pages`` holds
    additional navigation entries.
    """
    links = [(paths.relative(path, here=here), name, path == here) for path, name in (*paths.NAVIGATION, *more)]
    text = (
        _environment()
        .get_template(template)
        .render(
            here=here,
            title=title,
            project=project,
            made=made,
            links=links,
            home=paths.relative(paths.READINESS, here=here),
            words=WORD,
            meanings=MEANING,
            css=styles(),
            js=script(),
            closer_js=run_script(),
            policy=policy(),
            **values,
        )
    )
    return visible(text) + "\n"


@functools.cache
def policy() -> str:
    """Return the content security policy, which allows only the inlined styles and scripts, and same-origin data."""
    style, own = _digest(styles()), f"{_digest(script())}' '{_digest(run_script())}"
    return (
        f"default-src 'none'; style-src '{style}'; script-src '{own}'; connect-src 'self'; img-src 'self' data:; "
        "base-uri 'none'; form-action 'self'"
    )


def styles() -> Markup:
    """Return the CSS that is inlined into every page."""
    return _asset("shared.css") + _asset("report.css") + _asset("dashboard.css")


def script() -> Markup:
    """Return the JavaScript that is inlined into ordinary pages."""
    return _asset("dashboard.js") + _asset("report.js")


def run_script() -> Markup:
    """Return the JavaScript for pages with a run's chart, which adds zooming and log filtering."""
    return script() + _asset("zoom.js") + _asset("logs.js")


def _digest(text: str) -> str:
    """Return the SHA-256 hash of an inline style or script in the format of a content security policy."""
    return "sha256-" + base64.b64encode(hashlib.sha256(text.encode()).digest()).decode("ascii")


@functools.cache
def _environment() -> Environment:
    """Return the cached Jinja environment for the dashboard and report templates, with autoescaping on."""
    return Environment(
        loader=ChoiceLoader(
            [PackageLoader("meshkit_chaos.dashboard", "templates"), PackageLoader("meshkit_chaos.report", "templates")]
        ),
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
    )


@functools.cache
def _asset(name: str) -> Markup:
    """Load a CSS or JavaScript file that ships with the package, as markup that will not be escaped."""
    environment = _environment()
    assert environment.loader is not None
    source, _, _ = environment.loader.get_source(environment, name)
    return Markup(source)  # noqa: S704  # a packaged file, never user input
