"""Runs the commands in the manual, and checks that they print what the manual shows.

In a ``console`` block, commands start with ``$ `` and are followed by fragments that their output must contain in order. The
tutorial shows whole outputs. ``…`` marks an omission. A data block with ``file=NAME`` is saved first. All blocks of a page
share a directory. ``console lab`` blocks need a real etcd. ``console slow`` blocks take long, and are run by
``test_dashboard_walk.py``.
"""

from pathlib import Path

import pytest

from meshkit_chaos.environments.kinds.process.specs import lab_folder
from tests.support.docs.console_blocks import PROJECT_PAGES, RUNNABLE_PAGES, run_page_commands
from tests.support.docs.documentation import Page

LAB_PAGES = [page for page in RUNNABLE_PAGES if any(block.lab for block in page.blocks())]


@pytest.mark.parametrize("page", RUNNABLE_PAGES, ids=lambda page: page.name)
def test_documented_commands_print_documented_output(page: Page, tmp_path: Path) -> None:
    """Every console block that needs no real system prints what the page shows."""
    run_page_commands(page, tmp_path, lab=False)


@pytest.mark.sample("README.md")
@pytest.mark.skipif(lab_folder() is None, reason="no etcd binaries: the extra 'lab' is not installed")
@pytest.mark.parametrize("page", LAB_PAGES, ids=lambda page: page.name)
def test_documented_lab_commands_print_documented_output(page: Page, tmp_path: Path) -> None:
    """Every console block marked ``lab`` prints what the page shows, on real etcd processes."""
    run_page_commands(page, tmp_path, lab=True)


def test_a_new_user_gets_to_a_gate_that_blocks_a_regression(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The pages of the new user's path work one after the other in one repository, on real processes."""
    for role in ("AUTHOR", "COMMITTER"):
        monkeypatch.setenv(f"GIT_{role}_NAME", "Ann")
        monkeypatch.setenv(f"GIT_{role}_EMAIL", "ann@example.org")
    for page in PROJECT_PAGES:
        run_page_commands(page, tmp_path, lab=False)


def test_the_tutorial_is_run() -> None:
    """The runnable pages include the tutorial, because an empty list would prove nothing."""
    assert {"docs/start/first-verdict.md", "docs/systems/environments.md"} <= {page.name for page in RUNNABLE_PAGES}


def test_a_wrong_page_is_noticed(tmp_path: Path) -> None:
    """The runner fails if a command's output differs from the page."""
    wrong = tmp_path / "wrong.md"
    wrong.write_text("```console\n$ echo one\ntwo\n```\n", encoding="utf-8")
    page = ExternalPage(wrong)
    with pytest.raises(AssertionError, match="did not say 'two'"):
        run_page_commands(page, tmp_path, lab=False)


class ExternalPage(Page):
    """A page that is not part of the project."""

    @property
    def name(self) -> str:
        return self.path.name
