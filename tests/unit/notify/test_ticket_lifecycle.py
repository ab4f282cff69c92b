"""Table and property tests of the ticket lifecycle, under any sequence of failures, fixes and manual edits."""

from dataclasses import dataclass, field

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import structs

from meshkit_chaos.notify.model import FailureStatus, Ticket
from meshkit_chaos.notify.routes.settings import NotifyRules
from meshkit_chaos.notify.tickets.lifecycle import TicketOperation, TicketStep, TrackerTicket, choose_ticket_step, newest_closed
from meshkit_chaos.slo import Duration
from tests.support.thoroughness import examples

DAY = 86_400 * 10**9
RULES = NotifyRules(close_after=3, reopen_within=Duration(14 * DAY))
OPEN = TrackerTicket(reference="1", order=1, open=True, author="bot")
DONE = structs.replace(OPEN, open=False, closed_at=100 * DAY)
WONT_FIX = structs.replace(DONE, refused=True)
DUPLICATE = structs.replace(DONE, duplicate=True)


def make_ticket_request(kind: FailureStatus, *, day: float = 101, clean: int = 0, flapping: bool = False) -> Ticket:
    return Ticket(wish=kind, failed_at=round(day * DAY), clean=clean, flapping=flapping)


SITUATIONS: tuple[tuple[str, Ticket, tuple[TrackerTicket, ...], TicketOperation, str], ...] = (
    ("nothing there", make_ticket_request("failing"), (), "open", "no ticket"),
    ("nothing there, changed", make_ticket_request("changed"), (), "open", "no ticket"),
    ("nothing there, clean", make_ticket_request("clean", clean=9), (), "leave", "no ticket"),
    ("open, still failing", make_ticket_request("failing"), (OPEN,), "comment", "still fails"),
    ("open, fails differently", make_ticket_request("changed"), (OPEN,), "comment", "changed"),
    ("open, clean once", make_ticket_request("clean", clean=1), (OPEN,), "leave", "1 of the 3"),
    ("open, clean twice", make_ticket_request("clean", clean=2), (OPEN,), "leave", "2 of the 3"),
    ("open, clean often enough", make_ticket_request("clean", clean=3), (OPEN,), "close", "3 consecutive passes"),
    (
        "open, clean, flapping",
        make_ticket_request("clean", clean=3, flapping=True),
        (OPEN,),
        "comment",
        "you must close the ticket yourself",
    ),
    ("closed, clean", make_ticket_request("clean", clean=4), (DONE,), "leave", "closed"),
    ("closed, failing again soon", make_ticket_request("failing", day=103), (DONE,), "reopen", "but failed again at"),
    ("closed, failing at the window's end", make_ticket_request("failing", day=114), (DONE,), "reopen", "but failed again at"),
    ("closed, failing after the window", make_ticket_request("failing", day=114.1), (DONE,), "open", "more than 14d"),
    (
        "closed after the failure",
        make_ticket_request("failing", day=99),
        (DONE,),
        "leave",
        "happened before the ticket was closed",
    ),
    (
        "closed at the failure",
        make_ticket_request("failing", day=100),
        (DONE,),
        "leave",
        "happened before the ticket was closed",
    ),
    ("closed, nobody knows when", make_ticket_request("failing"), (structs.replace(DONE, closed_at=None),), "reopen", "fails"),
    ("won't fix, failing", make_ticket_request("failing"), (WONT_FIX,), "leave", "unless an override accepts"),
    ("won't fix, long ago", make_ticket_request("failing", day=400), (WONT_FIX,), "leave", "unless an override accepts"),
    ("closed as a duplicate", make_ticket_request("failing"), (DUPLICATE,), "leave", "unless an override accepts"),
    (
        "ours was the duplicate, the proper one was solved",
        make_ticket_request("failing"),
        (structs.replace(DUPLICATE, order=2), DONE),
        "reopen",
        "but failed again at",
    ),
    (
        "an old one solved, a new one open",
        make_ticket_request("failing"),
        (DONE, structs.replace(OPEN, order=2)),
        "comment",
        "still",
    ),
)


@pytest.mark.parametrize(
    ("asked", "shown", "doing", "reason"), [one[1:] for one in SITUATIONS], ids=[one[0] for one in SITUATIONS]
)
def test_every_situation_has_one_step(
    asked: Ticket, shown: tuple[TrackerTicket, ...], doing: TicketOperation, reason: str
) -> None:
    """The operation and its reason follow from the requested state and the tickets in the tracker."""
    step = choose_ticket_step(asked, shown, rules=RULES)
    assert (step.do, reason in step.reason) == (doing, True), step


def test_new_ticket_refers_to_the_resolved_one() -> None:
    """After the reopening window has passed, a new ticket is opened that refers to the old one."""
    assert choose_ticket_step(make_ticket_request("failing", day=200), (DONE,), rules=RULES).earlier == DONE


def test_of_two_open_tickets_the_oldest_is_kept() -> None:
    """Only our own marked ticket counts as a duplicate. A person's copy and a ticket without our marker stay open."""
    twin = structs.replace(OPEN, reference="4", order=4)
    copy = structs.replace(OPEN, reference="3", order=3, author="mona")
    bare = structs.replace(OPEN, reference="2", order=2, marked=False)
    step = choose_ticket_step(make_ticket_request("failing"), (twin, copy, OPEN, bare), rules=RULES)
    assert (step.on, step.doubles) == (OPEN, (twin,))


@dataclass
class ModelTracker:
    """An in-memory issue tracker that applies ticket steps and manual edits."""

    tickets: list[TrackerTicket] = field(default_factory=list)
    refused: set[str] = field(default_factory=set)

    def take(self, step: TicketStep, *, day: float) -> None:
        for double in step.doubles:
            self._set(double.reference, open=False, duplicate=True, closed_at=round(day * DAY))
        match step.do:
            case "open":
                number = len(self.tickets) + 1
                self.tickets.append(TrackerTicket(reference=str(number), order=number, open=True, author="bot"))
            case "close":
                assert step.on is not None
                self._set(step.on.reference, open=False, closed_at=round(day * DAY))
            case "reopen":
                assert step.on is not None
                assert step.on.reference not in self.refused, "what a person refused is never reopened"
                self._set(step.on.reference, open=True, closed_at=None)

    def person(self, what: str, *, day: float) -> None:
        """Apply a manual edit: close or copy the open ticket, or reopen the latest closed one."""
        open_ticket = next((one for one in self.tickets if one.open), None)
        if what == "copies" and open_ticket is not None:
            number = len(self.tickets) + 1
            self.tickets.append(structs.replace(open_ticket, reference=str(number), order=number, author="mona"))
        elif what == "reopens" and open_ticket is None and (last := newest_closed(self.tickets)) is not None:
            self.refused.discard(last.reference)
            self._set(last.reference, open=True, refused=False, duplicate=False, closed_at=None)
        elif what in {"done", "refuses"} and open_ticket is not None:
            self._set(open_ticket.reference, open=False, refused=what == "refuses", closed_at=round(day * DAY))
            if what == "refuses":
                self.refused.add(open_ticket.reference)

    def _set(self, reference: str, **changes: object) -> None:
        place = next(place for place, one in enumerate(self.tickets) if one.reference == reference)
        self.tickets[place] = structs.replace(self.tickets[place], **changes)


NIGHTS = st.lists(
    st.tuples(st.sampled_from(["fails", "changes", "clean"]), st.sampled_from(["", "", "", "done", "refuses", "reopens"])),
    max_size=60,
)


@settings(max_examples=examples(150), deadline=None)
@given(nights=NIGHTS, close_after=st.integers(1, 5), window=st.integers(0, 20), flapping_after=st.integers(1, 5))
def test_ticket_invariants_hold_for_any_history(
    nights: list[tuple[str, str]], close_after: int, window: int, flapping_after: int
) -> None:
    """At most one ticket is open, a declined one is never reopened or replaced, and none closes without
    enough passes in a row.
    """
    rules = NotifyRules(close_after=close_after, reopen_within=Duration(window * DAY))
    tracker, clean, reopened, failed_at = ModelTracker(), 0, 0, 0
    for day, (night, manual_edit) in enumerate(nights, start=1):
        clean = clean + 1 if night == "clean" else 0
        failed_at = failed_at if night == "clean" else day * DAY
        kind: FailureStatus = {"fails": "failing", "changes": "changed", "clean": "clean"}[night]  # type: ignore[assignment]  # the values are valid statuses
        request = Ticket(wish=kind, failed_at=failed_at, clean=clean, flapping=reopened >= flapping_after)
        step = choose_ticket_step(request, tracker.tickets, rules=rules)
        reopened += step.do == "reopen"
        assert step.do != "close" or (clean >= close_after and not request.flapping)
        last = newest_closed(tracker.tickets)
        open_tickets = [one for one in tracker.tickets if one.open]
        if not open_tickets and last is not None and last.reference in tracker.refused:
            assert step.do == "leave"
        tracker.take(step, day=day)
        assert sum(one.open for one in tracker.tickets) <= 1
        if night != "clean" and not (last is not None and last.reference in tracker.refused and not open_tickets):
            assert any(one.open for one in tracker.tickets), "what fails has an open ticket, unless a person refused it"
        tracker.person(manual_edit, day=day + 0.5)


@given(nights=st.lists(st.sampled_from(["fails", "copies", "twin"]), max_size=20))
def test_next_delivery_closes_all_our_duplicates(nights: list[str]) -> None:
    """However many duplicates a lagging tracker caused, only one of our tickets is open after the next delivery."""
    tracker = ModelTracker()
    for day, what in enumerate(nights, start=1):
        if what == "twin":
            number = len(tracker.tickets) + 1
            tracker.tickets.append(TrackerTicket(reference=str(number), order=number, open=True, author="bot"))
        elif what == "copies":
            tracker.person("copies", day=day)
        else:
            tracker.take(choose_ticket_step(make_ticket_request("failing", day=day), tracker.tickets, rules=RULES), day=day)
            assert sum(one.open and one.author == "bot" for one in tracker.tickets) == 1


@given(
    asked=st.builds(
        make_ticket_request, st.sampled_from(["failing", "changed", "clean"]), clean=st.integers(0, 9), flapping=st.booleans()
    ),
    shown=st.lists(
        st.builds(
            TrackerTicket,
            reference=st.uuids().map(str),
            order=st.integers(1, 9),
            open=st.booleans(),
            closed_at=st.none() | st.integers(0, 200 * DAY),
            refused=st.booleans(),
            duplicate=st.booleans(),
            marked=st.booleans(),
        ),
        max_size=5,
    ),
    seed=st.randoms(use_true_random=False),
)
def test_the_order_of_a_listing_does_not_matter(asked: Ticket, shown: list[TrackerTicket], seed: object) -> None:
    """The chosen step is the same whatever order the tracker lists its tickets in."""
    unique = list({one.order: one for one in shown}.values())
    mixed = list(unique)
    seed.shuffle(mixed)  # type: ignore[attr-defined]  # a random.Random
    one, other = (choose_ticket_step(asked, listed, rules=RULES) for listed in (unique, mixed))
    assert (one.do, one.on, one.reason, set(one.doubles)) == (other.do, other.on, other.reason, set(other.doubles))
