"""Count "disk full" and "too many open files" errors in a member's log, because the kernel counts neither."""

import contextlib
import os
import re
from pathlib import Path
from typing import Final

from meshkit_chaos.environments.kinds.process.impairments.cgroups import read_number
from meshkit_chaos.environments.kinds.process.impairments.handler import MemberContext

NO_SPACE: Final = re.compile(rb"no space left on device|ENOSPC|disk is full|not enough space on the disk", re.IGNORECASE)
NO_DESCRIPTORS: Final = re.compile(rb"too many open files|EMFILE|no file descriptors available", re.IGNORECASE)
_OFFSET: Final = "log-offset"
_WINDOW_BYTES: Final = 2**18
"""A member that fails in a loop logs megabytes a second, so only the first and the last part are searched."""


def save_log_offset(member: MemberContext) -> None:
    """Save the current size of a member's log, so that earlier errors are not counted. Raises OSError."""
    log = Path(member.spec.log)
    member.notes.mkdir(parents=True, exist_ok=True, mode=0o700)
    (member.notes / _OFFSET).write_text(str(log.stat().st_size if log.exists() else 0), encoding="ascii")


def count_logged_errors(member: MemberContext, pattern: re.Pattern[bytes]) -> int:
    """Return a lower bound on how often the member has logged ``pattern`` since ``save_log_offset``."""
    start = read_number(member.notes / _OFFSET)
    with contextlib.suppress(OSError):
        descriptor = os.open(member.spec.log, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC)
        try:
            offsets = (start, max(start + _WINDOW_BYTES, os.fstat(descriptor).st_size - _WINDOW_BYTES))
            return sum(len(pattern.findall(os.pread(descriptor, _WINDOW_BYTES, offset))) for offset in offsets)
        finally:
            os.close(descriptor)
    return 0
