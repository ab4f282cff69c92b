"""An invocation's report as one self-contained file, ``report.html``.

The page loads no external resources. Its styles and script are inline, and are allowed by digest in a Content-Security-Policy
that forbids everything else. The template engine escapes all text, and an undefined name in a template is an error.
"""

import base64
import functools
import hashlib

from jinja2 import Environment, PackageLoader, StrictUndefined, Template
from markupsafe import Markup

from meshkit_chaos.base.escaping import escape_unprintable, one_line
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.report.data import InvocationReport
from meshkit_chaos.report.html.views import build_run_views, build_scenario_rows
from meshkit_chaos.report.labels import (
    SIMULATED_NOTE,
    VERDICT_LABELS,
    VERDICT_MEANINGS,
    count_verdicts,
    describe_environment_state,
    describe_exit_code,
    was_simulated,
    was_torn_down,
)


def render_html_report(report: InvocationReport) -> str:
    """Render an invocation's report as a self-contained HTML page."""
    invocation = report.invocation
    tested = [(one_line(key), one_line(value)) for key, value in invocation.subject.items()]
    classes = dict.fromkeys(run.environment_class for run in invocation.runs if run.environment_class)
    text = load_report_template().render(
        invocation=invocation,
        sentence=one_line(invocation.sentence),
        identity=one_line(invocation.invocation),
        exit_meaning=describe_exit_code(invocation),
        environment=describe_environment_state(invocation.environment, invocation.runs),
        environment_classes=", ".join(one_line(name) for name in classes) or "not recorded",
        simulated=SIMULATED_NOTE if was_simulated(invocation) else "",
        counts=count_verdicts(repetition.verdict for repetition in invocation.scenarios),
        run_count=format_count(len(invocation.runs), "run"),
        scenario_count=format_count(len(invocation.scenarios), "scenario"),
        subject=tested,
        scenarios=build_scenario_rows(report),
        runs=build_run_views(report),
        recover="" if was_torn_down(invocation.runs) else one_line(report.recover),
        words=VERDICT_LABELS,
        meanings=VERDICT_MEANINGS,
        css=_load_styles(),
        js=_load_script(),
        policy=content_security_policy(),
    )
    return escape_unprintable(text) + "\n"


def content_security_policy() -> str:
    """Return the report's Content-Security-Policy, which allows only our inline style and script, by their digests."""
    style, script = _csp_hash(_load_styles()), _csp_hash(_load_script())
    return f"default-src 'none'; style-src '{style}'; script-src '{script}'; base-uri 'none'; form-action 'none'"


def _csp_hash(text: str) -> str:
    """Return the ``sha256-…`` source expression that allows an inline style or script in a Content-Security-Policy."""
    return "sha256-" + base64.b64encode(hashlib.sha256(text.encode()).digest()).decode("ascii")


@functools.cache
def _jinja_environment() -> Environment:
    """Return the cached Jinja environment for the report templates, with autoescaping and strict undefined names."""
    return Environment(
        loader=PackageLoader("meshkit_chaos.report", "templates"),
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
    )


def load_report_template() -> Template:
    return _jinja_environment().get_template("report.html.j2")


@functools.cache
def _load_asset(name: str) -> Markup:
    """Return the contents of a CSS or JavaScript file in the templates directory, marked as safe."""
    environment = _jinja_environment()
    assert environment.loader is not None
    source, _, _ = environment.loader.get_source(environment, name)
    return Markup(source)  # noqa: S704  # our own file, never user text


def _load_styles() -> Markup:
    """Return the report's CSS: the styles that it shares with the dashboard, followed by its own."""
    return _load_asset("shared.css") + _load_asset("report.css")


def _load_script() -> Markup:
    """Return the report's JavaScript, which it shares with the dashboard's run page."""
    return _load_asset("report.js") + _load_asset("zoom.js")
