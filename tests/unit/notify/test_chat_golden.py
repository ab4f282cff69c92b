"""Golden-file tests of every occasion on every channel. Run ``make golden`` to regenerate the files."""

from collections.abc import Mapping
from typing import get_args

import pytest

from meshkit_chaos.notify.channels.mail.body import render_mail
from meshkit_chaos.notify.channels.protocol import Sender
from meshkit_chaos.notify.model import Occasion
from tests.support.golden_files import check_golden
from tests.support.notify.chat_harness import (
    HTTP_KINDS,
    OCCASIONS,
    channel_settings_for,
    mail_settings,
    make_action,
    open_test_sender,
)
from tests.support.paths import SUPPORT

GOLDEN = SUPPORT / "notify/golden"


@pytest.fixture(scope="module")
def senders(tmp_path_factory: pytest.TempPathFactory) -> Mapping[str, Sender]:
    folder = tmp_path_factory.mktemp("senders")
    found = {kind: open_test_sender(*channel_settings_for(kind, "http://127.0.0.1:9"), folder) for kind in HTTP_KINDS}
    return {**found, "email": open_test_sender(mail_settings(25), {}, folder)}


@pytest.mark.parametrize("occasion", get_args(Occasion))
@pytest.mark.parametrize("kind", [*HTTP_KINDS, "email"])
def test_message_matches_golden_file(kind: str, occasion: Occasion, senders: Mapping[str, Sender]) -> None:
    """The rendered request, with its size and budget, matches the golden file byte for byte."""
    found = senders[kind].render(make_action(occasion), ())
    head = f"{found.method} to {found.target}\n{found.size} of {found.budget} {found.unit}; left out: {list(found.dropped)}\n\n"
    check_golden(GOLDEN / f"{kind}/{occasion}.txt", f"{head}{found.body}\n".replace("\r\n", "\n"))


@pytest.mark.parametrize("occasion", get_args(Occasion))
def test_mail_html_matches_golden_file(occasion: Occasion) -> None:
    """The HTML body of a mail, which most recipients see, matches the golden file."""
    check_golden(GOLDEN / f"email/{occasion}.html", render_mail(OCCASIONS[occasion]).html)


def test_no_golden_file_is_left_over() -> None:
    """Every golden file belongs to a channel and occasion that is tested."""
    kinds = {f"{kind}/{occasion}.txt" for kind in (*HTTP_KINDS, "email") for occasion in get_args(Occasion)}
    expected = kinds | {f"email/{occasion}.html" for occasion in get_args(Occasion)}
    chat = {f"{path.parent.name}/{path.name}" for kind in (*HTTP_KINDS, "email") for path in (GOLDEN / kind).iterdir()}
    assert chat == expected
