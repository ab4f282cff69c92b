"""An invocation's report as one self-contained file, ``report.html``.

The page loads no external resources. Its styles and script are inline, and are allowed by digest in a Content-Security-Policy
that forbids everything else. The template engine escapes all text, and an undefined name in a template is an error.
"""

from __future__ import annotations

import base64
import functools
import hashlib

from jinja2 import Environment, PackageLoader, StrictUndefined, Template
from markupsafe import Markup

from meshkit_chaos.judge.phrases import counted
from meshkit_chaos.report.escape import one_line, visible
from meshkit_chaos.report.model import InvocationReport
from meshkit_chaos.report.view import run_views, scenario_rows
from meshkit_chaos.report.wording import (
    MEANING,
    SIMULATED,
    WORD,
    counts,
    environment_words,
    exit_meaning,
    torn_down,
    was_simulated,
)


def html_report(report: InvocationReport) -> str:
    """Render an invocation's report as a self-contained HTML page."""
    invocation = report.invocation
    tested = [(one_line(key), one_line(value)) for key, value in invocation.subject.items()]
    classes = dict.fromkeys(run.environment_class for run in invocation.runs if run.environment_class)
    text = template().render(
        invocation=invocation,
        sentence=one_line(invocation.sentence),
        identity=one_line(invocation.invocation),
        exit_meaning=exit_meaning(invocation),
        environment=environment_words(invocation.environment, invocation.runs),
        environment_classes=", ".join(one_line(name) for name in classes) or "not recorded",
        simulated=SIMULATED if was_simulated(invocation) else "",
        counts=counts(repetition.verdict for repetition in invocation.scenarios),
        run_count=counted(len(invocation.runs), "run"),
        scenario_count=counted(len(invocation.scenarios), "scenario"),
        subject=tested,
        scenarios=scenario_rows(report),
        runs=run_views(report),
        recover="" if torn_down(invocation.runs) else one_line(report.recover),
        words=WORD,
        meanings=MEANING,
        css=_styles(),
        js=_script(),
        policy=content_security_policy(),
    )
    return visible(text) + "\n"


def content_security_policy() -> str:
    """Return the report's Content-Security-Policy, which allows only our inline style and script, by their digests."""
    style, script = _digest(_styles()), _digest(_script())
    return f"default-src 'none'; style-src '{style}'; script-src '{script}'; base-uri 'none'; form-action 'none'"


def _digest(text: str) -> str:
    """Return the ``sha256-…`` source expression that allows an inline style or script in a Content-Security-Policy."""
    return "sha256-" + base64.b64encode(hashlib.sha256(text.encode()).digest()).decode("ascii")


@functools.cache
def _environment() -> Environment:
    """Return the cached Jinja environment for the report templates, with autoescaping and strict undefined names."""
    return Environment(
        loader=PackageLoader("meshkit_chaos.report", "templates"),
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
    )


def template() -> Template:
    """Return the Jinja template of the HTML report, which is compiled on the first call."""
    return _environment().get_template("report.html.j2")


@functools.cache
def _asset(name: str) -> Markup:
    """Return the contents of a CSS or JavaScript file in the templates directory, marked as safe."""
    environment = _environment()
    assert environment.loader is not None
    source, _, _ = environment.loader.get_source(environment, name)
    return Markup(source)  # noqa: S704  # our own file, never user text


def _styles() -> Markup:
    """Return the report's CSS: the styles that it shares with the dashboard, followed by its own."""
    return _asset("shared.css") + _asset("report.css")


def _script() -> Markup:
    """Return the report's JavaScript, which it shares with the dashboard's run page."""
    return _asset("report.js") + _asset("zoom.js")
