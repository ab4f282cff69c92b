"""Records of sent and pending notifications, stored as small files that are pushed and pulled with bundles.

A record is one state of one outbox row, named ``deliveries/2026/11/<key digest>-<revision>-<digest>.json``. For each key, the
state with the highest ``rank`` wins: delivered first, then the higher revision. So records can be added in any order, and a
notification that was delivered anywhere is never sent again. This package treats the action as opaque text. Reading raises
HistoryProblem for a record that does not match its name, or that does not fit in a row.
"""

import re
from collections.abc import Iterable
from typing import Any, Final, Literal, get_args

import msgspec
from msgspec import Struct, structs

from meshkit_chaos.base.clock import format_iso
from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.history.files.bundles import digest
from meshkit_chaos.slo.json_codec import decode, encode

_NAME: Final = re.compile(r"deliveries/\d{4}/\d{2}/(?:\d{2}/)?([0-9a-f]{16})-(\d{4,10})-([0-9a-f]{16})\.json")
_MAX_BYTES: Final = 32 * 2**20
"""The size limit of a record. A storm of five thousand scenarios takes one or two MiB."""
_FOREIGN_HINT: Final = "it was not written by meshkit-chaos"
_MAX_TIME_NS: Final = 253_402_300_800 * 10**9
"""The year 10000."""
DeliveryState = Literal["pending", "dead", "sending", "ambiguous", "superseded", "delivered"]
"""The states of a delivery, from lowest to highest precedence within one revision."""
_PRECEDENCE: Final = {state: strength for strength, state in enumerate(get_args(DeliveryState))}


class DeliveryRecord(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """One row of the notification outbox, without the worker that has claimed it.

    ``action`` and ``receipt`` are JSON. ``receipt`` is empty if there is none.
    """

    key: str
    channel: str
    thread: str
    occasion: str
    position: int
    state: DeliveryState
    action: str
    at: int
    not_before: int
    attempts: int
    tried_at: int | None = None
    settled_at: int | None = None
    error: str = ""
    receipt: str = ""
    claimed_until: int = 0
    revision: int = 0

    @property
    def rank(self) -> tuple[bool, int, int]:
        """The sort key that decides which of one notification's records wins: delivered first, then by revision, then state."""
        return self.state == "delivered", self.revision, _PRECEDENCE[self.state]


COLUMNS: Final = DeliveryRecord.__struct_fields__


def is_delivery(name: str) -> bool:
    """Return whether a file name in the history's store is that of a notification delivery record."""
    return _NAME.fullmatch(name) is not None


def encode_delivery(delivery: DeliveryRecord) -> tuple[str, bytes]:
    """Return the file name and bytes of a notification delivery record. The same state always gives the same file."""
    data = encode(delivery)
    folder = format_iso(delivery.at)[: 10 if delivery.occasion == "summary" else 7].replace("-", "/")
    name = f"{_short_digest(delivery.key)}-{delivery.revision:04d}-{digest(data)[:16]}.json"
    return f"deliveries/{folder}/{name}", data


def select_deliveries(names: Iterable[str], *, since: int) -> list[str]:
    """Return the delivery records among these files, except for the summaries from before the day of ``since`` (ns).

    No later night needs those. Only summaries have a directory for their day. All states of one are left out together.
    """
    found, day = list(filter(None, map(_NAME.fullmatch, names))), format_iso(since)[:10].split("-")
    old = {one[1] for one in found if len(folder := one[0].split("/")[1:-1]) == len(day) and folder < day}
    return [one[0] for one in found if one[1] not in old]


def read_delivery(name: str, data: bytes) -> DeliveryRecord:
    """Decode and validate a stored file that records a notification's delivery state. Raises HistoryProblem."""
    found = _NAME.fullmatch(name)
    if len(data) > _MAX_BYTES:
        raise HistoryProblem(f"the delivery record {name[:200]!r} is larger than {_MAX_BYTES} bytes", hint=_FOREIGN_HINT)
    if found is None or digest(data)[:16] != found[3]:
        raise HistoryProblem(
            f"the delivery record {name[:200]!r} was altered: its digest differs",
            hint="run `meshkit-chaos history repair`",
        )
    try:
        delivery = decode(data, DeliveryRecord)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise HistoryProblem(
            f"the delivery record {name} cannot be read: {error}",
            hint="upgrade meshkit-chaos, because a newer version may have written the record",
        ) from error
    numbers = [value for value in structs.astuple(delivery) if isinstance(value, int)]
    texts = [value for value in structs.astuple(delivery) if isinstance(value, str)]
    if _short_digest(delivery.key) != found[1] or delivery.revision != int(found[2]):
        raise HistoryProblem(
            f"the content of the delivery record {name} does not match its name",
            hint="run `meshkit-chaos history repair`",
        )
    if (
        any(abs(number) >= 2**63 for number in numbers)
        or not 0 <= delivery.at < _MAX_TIME_NS
        or any("\0" in text for text in texts)
    ):
        raise HistoryProblem(f"the delivery record {name} contains invalid values", hint=_FOREIGN_HINT)
    return delivery


def latest_by_key(deliveries: Iterable[DeliveryRecord]) -> dict[str, DeliveryRecord]:
    """Return the winning delivery record of each notification, by its key: a delivered one, or else the latest."""
    found: dict[str, DeliveryRecord] = {}
    for record in deliveries:
        if record.key not in found or record.rank > found[record.key].rank:
            found[record.key] = record
    return found


def _short_digest(key: str) -> str:
    """Return the first 16 hex digits of the SHA-256 of a notification's key, for use in a file name."""
    return digest(key.encode())[:16]


def delivery_from_row(row: Any) -> DeliveryRecord:
    """Convert a row of the outbox table into a delivery record."""
    return DeliveryRecord(**{name: row[name] for name in COLUMNS})
