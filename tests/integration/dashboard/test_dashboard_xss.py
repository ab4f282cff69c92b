"""Puts XSS payloads into every text that YAML files, members, people or servers control, and checks that none
becomes markup.
"""

import pytest

from meshkit_chaos.base.escaping import one_line
from tests.support.dashboard.hostile_history import assert_page_is_safe, cycle_payloads, render_all_pages
from tests.support.dashboard.script_injection import XSS_PAYLOADS
from tests.support.thoroughness import sample_cases


@pytest.mark.parametrize("turn", sample_cases(range(0, len(XSS_PAYLOADS), 5)))
def test_no_text_of_a_history_becomes_markup(turn: int) -> None:
    """With payloads, pages have no elements, attributes or scripts beyond the baseline, and no link leads elsewhere."""
    visible = one_line(" ".join(assert_page_is_safe(text, path) for path, text in render_all_pages(cycle_payloads(turn))))
    assert sum(one_line(attack) in visible for attack in XSS_PAYLOADS) >= 20
