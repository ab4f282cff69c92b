"""Tests that report.html is self-contained, safe and complete."""

import base64
import hashlib
import re
from dataclasses import dataclass, field, replace
from html.parser import HTMLParser

import pytest
from hypothesis import given, settings
from jinja2 import UndefinedError
from msgspec import structs

from meshkit_chaos.report.data import InvocationReport, build_run_report
from meshkit_chaos.report.html import page as html_module
from meshkit_chaos.report.html.page import render_html_report
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Record
from meshkit_chaos.verdict.model import InvocationVerdict
from tests.support.report import report_builder as build
from tests.support.report.report_strategies import HOSTILE, invocations
from tests.support.thoroughness import examples

_VOID = frozenset({"meta", "br", "img", "input", "link", "hr"})


@dataclass
class ParsedPage(HTMLParser):
    """A parsed page: its elements with their attributes in order, its text, and its unclosed tags."""

    elements: list[tuple[str, dict[str, str]]] = field(default_factory=list)
    words: list[str] = field(default_factory=list)
    unclosed: list[str] = field(default_factory=list)

    def __post_init__(self) -> None:
        super().__init__(convert_charrefs=True)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.elements.append((tag, {name: value or "" for name, value in attrs}))
        if tag not in _VOID:
            self.unclosed.append(tag)

    def handle_startendtag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.elements.append((tag, {name: value or "" for name, value in attrs}))

    def handle_endtag(self, tag: str) -> None:
        assert self.unclosed.pop() == tag

    def handle_data(self, data: str) -> None:
        self.words.append(data)


def parse_html(document: str) -> ParsedPage:
    page = ParsedPage()
    page.feed(document)
    page.close()
    return page


def list_tags(page: ParsedPage) -> list[str]:
    return [tag for tag, _ in page.elements]


def test_every_element_is_closed_and_every_link_leads_somewhere() -> None:
    """Ids are unique and each reference within the page has its target."""
    page = parse_html(render_html_report(build.mixed_invocation()))
    assert page.unclosed == []
    ids = [attributes["id"] for _, attributes in page.elements if "id" in attributes]
    assert len(ids) == len(set(ids))
    links = [attributes["href"] for _, attributes in page.elements if "href" in attributes]
    assert links
    assert {link.removeprefix("#") for link in links} <= set(ids)


def test_nothing_is_loaded_from_anywhere() -> None:
    """No element refers to anything outside the page, and the styles load nothing."""
    document = render_html_report(build.mixed_invocation())
    for tag, attributes in parse_html(document).elements:
        assert "src" not in attributes
        assert tag not in {"link", "img", "iframe", "object", "embed", "base", "form"}
        assert not any(name.startswith("on") or name == "style" for name in attributes)
    assert not re.search(r"@import|url\((?!#)", document)


def test_the_policy_allows_exactly_what_is_inside() -> None:
    """The digests in the Content-Security-Policy are those of the page's own style and script."""
    document = render_html_report(build.mixed_invocation())
    policy = next(a["content"] for _, a in parse_html(document).elements if a.get("http-equiv") == "Content-Security-Policy")
    assert policy.startswith("default-src 'none';")
    for tag, directive in (("style", "style-src"), ("script", "script-src")):
        inside = re.findall(rf"<{tag}>(.*?)</{tag}>", document, re.DOTALL)
        assert len(inside) == 1
        digest = base64.b64encode(hashlib.sha256(inside[0].encode()).digest()).decode()
        assert f"{directive} 'sha256-{digest}'" in policy


def test_page_contains_all_key_facts() -> None:
    """The page shows the verdict, build, class, seed, digests and queries, and the commands to repeat the run
    and to recover.
    """
    document = " ".join(" ".join(parse_html(render_html_report(build.mixed_invocation())).words).split())
    for expected in (
        "1 of 4 scenarios failed",
        "The environment is dirty.",
        "meshkit-chaos recover out",
        "9f2c1e7a",
        "etcd-3",
        "4711",
        "9b1e" * 16,
        "sum(etcd_server_is_leader)",
        "meshkit-chaos run leader-killed-under-load --file chaos-scenarios.yaml --seed 4711",
        "6.93–7.19 s",
        "2026-11-23 17:23:13 UTC",
        "kill etcd-2 (leader)",
    ):
        assert expected in document, expected


def test_verdicts_have_a_word_and_a_symbol() -> None:
    """Each verdict is shown with its word and its own symbol."""
    document = render_html_report(build.mixed_invocation())
    for verdict, word in (("pass", "Pass"), ("fail", "Fail"), ("inconclusive", "Inconclusive"), ("not-run", "Not run")):
        assert f'href="#sign-{verdict}"/></svg>{word}</span>' in document


def test_empty_invocation_is_not_a_pass() -> None:
    """The page of an invocation without scenarios says that nothing was evaluated."""
    empty = InvocationVerdict(
        invocation="x",
        verdict="inconclusive",
        environment="untouched",
        sentence="nothing was judged",
        subject={},
        scenarios=(),
        runs=(),
    )
    assert "No scenario was evaluated, so this invocation does not count as a pass." in render_html_report(
        InvocationReport(invocation=empty)
    )


def test_run_without_record_is_shown_without_charts() -> None:
    """A verdict whose record is unavailable is still shown, without charts."""
    report = replace(build.mixed_invocation(), runs=())
    document = render_html_report(report)
    assert "The record of this run is not available" in document
    assert 'class="plot"' not in document


@pytest.mark.parametrize("length", range(1, 28))
def test_a_record_cut_anywhere_gives_a_page(length: int) -> None:
    """The record of a crashed run renders, whichever event it was cut after."""
    report = build.passing_invocation()
    run = report.runs[0]
    cut = replace(run, record=Record(entries=run.record.entries[:length], damage=("the last line is incomplete",)))
    assert "the last line is incomplete" in render_html_report(replace(report, runs=(cut,)))


def test_short_recovery_in_long_run_gets_a_close_up() -> None:
    """In a long run, each short convergence has a close-up; in a short run none is needed."""
    report = build.passing_invocation()
    run = report.runs[0]
    last = run.record.entries[-1]
    settle = ev.Entry(seq=last.seq, t=build.instant_at(300), event=ev.PhaseEntered(phase="teardown"))
    longer = (
        *(e for e in run.record.entries[:-1] if not isinstance(e.event, ev.PhaseEntered) or e.event.phase != "teardown"),
        settle,
    )
    stretched = replace(run, record=replace(run.record, entries=longer))
    assert render_html_report(replace(report, runs=(stretched,))).count("plot close-up") == 2
    assert "plot close-up" not in render_html_report(report)


def test_an_event_of_a_newer_version_is_shown_as_it_is() -> None:
    """Unknown event kinds are listed, not dropped."""
    report = build.passing_invocation()
    run = report.runs[0]
    newer = ev.Entry(seq=len(run.record.entries), t=run.record.entries[-1].t, event=ev.Unknown(kind="moon.phase", data={}))
    extended = replace(run, record=replace(run.record, entries=(*run.record.entries, newer)))
    assert "moon.phase" in render_html_report(replace(report, runs=(extended,)))


def test_a_record_and_a_verdict_make_a_report_with_every_indicator() -> None:
    """The series come from the evaluator. Without samples, each plot is still present and says that it has no data."""
    run = build.passing_run()
    made = build_run_report(run.record, run.verdict)
    assert [plot.indicator for plot in made.plots] == ["leaders", "failed-proposals", "probe-latency"]
    assert "no data in this period" in render_html_report(replace(build.passing_invocation(), runs=(made,)))


@pytest.mark.parametrize("hostile", HOSTILE)
def test_a_hostile_text_adds_no_element(hostile: str) -> None:
    """The page has the same elements whether its texts are hostile or plain."""

    def with_text(content: str) -> InvocationReport:
        report = build.passing_invocation()
        invocation, run = report.invocation, report.runs[0]
        finding = structs.replace(run.verdict.findings[0], sentence=content, hint=content, id=content)
        verdict = structs.replace(
            run.verdict,
            title=content,
            owner=content,
            findings=(finding,),
            subject={content: content},
            binaries={content: content},
        )
        plots = tuple(replace(plot, indicator=content, query=content, description=content) for plot in run.plots)
        entries = tuple(
            structs.replace(entry, event=ev.ProblemNoted(where=content, message=content)) if index == 4 else entry
            for index, entry in enumerate(run.record.entries)
        )
        changed = replace(run, verdict=verdict, plots=plots, record=replace(run.record, entries=entries, damage=(content,)))
        scenario = structs.replace(invocation.scenarios[0], title=content, sentence=content, owner=content)
        return replace(
            report,
            invocation=structs.replace(
                invocation, sentence=content, subject={content: content}, scenarios=(scenario,), runs=(verdict,)
            ),
            runs=(changed,),
            file=content,
            recover=content,
        )

    document = render_html_report(with_text(hostile))
    assert list_tags(parse_html(document)) == list_tags(parse_html(render_html_report(with_text("plain"))))
    document.encode()
    assert not re.search("[\x00-\x08\x0b-\x1f\x7f\u202a-\u202e\ud800-\udfff]", document)


@settings(deadline=None, max_examples=examples(40))
@given(invocations())
def test_any_invocation_gives_a_whole_page(invocation: InvocationVerdict) -> None:
    """Whatever the verdicts and texts are, the page is well-formed and can be written as UTF-8."""
    document = render_html_report(InvocationReport(invocation=invocation))
    document.encode()
    assert parse_html(document).unclosed == []


def test_an_undefined_name_in_the_template_is_an_error() -> None:
    """The template engine raises an error for an undefined variable."""
    with pytest.raises(UndefinedError):
        html_module._jinja_environment().from_string("{{ nobody_gave_this }}").render()
