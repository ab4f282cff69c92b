"""Renders Jinja templates into self-contained HTML pages.

The template engine escapes all text. Styles and scripts are inlined, and the content security policy allows only these, by
their digests. A page therefore works from a server, from a disk and as a CI artifact.
"""

import base64
import functools
import hashlib
from collections.abc import Sequence
from typing import Any

from jinja2 import ChoiceLoader, Environment, PackageLoader, StrictUndefined
from markupsafe import Markup

from meshkit_chaos.base.escaping import escape_unprintable
from meshkit_chaos.base.formatting import format_measured_time
from meshkit_chaos.dashboard import urls
from meshkit_chaos.history.trends.formats import format_minute, short_build_name
from meshkit_chaos.report.labels import VERDICT_LABELS, VERDICT_MEANINGS


def render_template(
    template: str,
    *,
    page_path: str,
    title: str,
    project: str,
    generated_at: str,
    extra_pages: Sequence[tuple[str, str]] = (),
    **values: Any,
) -> str:
    """Render a template as a complete HTML page, with navigation, styles and scripts.

    ``page_path`` is the page's own path, ``generated_at`` the formatted time at which the data was read, and ``extra_pages``
    holds additional navigation entries.
    """
    links = [
        (urls.relative(path, page_path=page_path), name, path == page_path) for path, name in (*urls.NAVIGATION, *extra_pages)
    ]
    text = (
        _jinja_environment()
        .get_template(template)
        .render(
            here=page_path,
            urls=urls,
            link=functools.partial(urls.relative, page_path=page_path),
            minute=format_minute,
            short_build=short_build_name,
            took=format_measured_time,
            title=title,
            project=project,
            made=generated_at,
            links=links,
            home=urls.relative(urls.READINESS, page_path=page_path),
            words=VERDICT_LABELS,
            meanings=VERDICT_MEANINGS,
            css=load_styles(),
            js=load_script(),
            closer_js=load_run_script(),
            policy=content_security_policy(),
            **values,
        )
    )
    return escape_unprintable(text) + "\n"


@functools.cache
def content_security_policy() -> str:
    """Return the content security policy, which allows only the inlined styles and scripts, and same-origin data."""
    style, scripts = _csp_hash(load_styles()), f"{_csp_hash(load_script())}' '{_csp_hash(load_run_script())}"
    return (
        f"default-src 'none'; style-src '{style}'; script-src '{scripts}'; connect-src 'self'; img-src 'self' data:; "
        "base-uri 'none'; form-action 'self'"
    )


def load_styles() -> Markup:
    """Return the CSS that is inlined into every page."""
    return _load_asset("shared.css") + _load_asset("report.css") + _load_asset("dashboard.css")


def load_script() -> Markup:
    """Return the JavaScript that is inlined into ordinary pages."""
    return _load_asset("dashboard.js") + _load_asset("report.js")


def load_run_script() -> Markup:
    """Return the JavaScript for pages with a run's chart, which adds zooming and log filtering."""
    return load_script() + _load_asset("zoom.js") + _load_asset("logs.js")


def _csp_hash(text: str) -> str:
    """Return the SHA-256 hash of an inline style or script in the format of a content security policy."""
    return "sha256-" + base64.b64encode(hashlib.sha256(text.encode()).digest()).decode("ascii")


@functools.cache
def _jinja_environment() -> Environment:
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
def _load_asset(name: str) -> Markup:
    """Load a CSS or JavaScript file that ships with the package, as markup that will not be escaped."""
    environment = _jinja_environment()
    assert environment.loader is not None
    source, _, _ = environment.loader.get_source(environment, name)
    return Markup(source)  # noqa: S704  # a packaged file, never user input
