"""The logger for progress, warnings and errors, and the redaction of secrets in its messages.

The library only logs. The command line prints the messages on stderr; other programs configure ``logging`` as they like.
"""

import logging
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final

logger: Final = logging.getLogger("meshkit_chaos")
"""The only logger of the package. A filter does not apply to child loggers, so their messages would not be redacted."""

_redactors: list[Callable[[str], str]] = []


def add_redactor(redactor: Callable[[str], str]) -> None:
    """Pass every later message through ``redactor``. Call this as soon as a secret has been read."""
    if redactor not in _redactors:
        _redactors.append(redactor)


def redact(text: str) -> str:
    """Return the text without the secrets that this process has read."""
    for redactor in _redactors:
        text = redactor(text)
    return text


def clear_redactors() -> None:
    """Remove all registered functions that redact secrets from log messages."""
    _redactors.clear()


def _redact_record(record: logging.LogRecord) -> bool:
    """Remove secrets from a log record's message and traceback, in place. This logging filter keeps every record."""
    text = record.getMessage()
    if record.exc_info and record.exc_info[1] is not None:
        text += "\n" + "".join(traceback.format_exception(record.exc_info[1]))
    record.msg, record.args, record.exc_info = redact(text), None, None
    return True


@contextmanager
def redacting_all_loggers() -> Iterator[None]:
    """Inside the block, also redact the messages of plug-ins and libraries. This changes ``logging`` for the whole process."""
    create = logging.getLogRecordFactory()

    def create_redacted(*arguments: Any, **keywords: Any) -> logging.LogRecord:
        record = create(*arguments, **keywords)
        if _redactors and record.name != logger.name:
            try:
                _redact_record(record)
            except TypeError, ValueError, KeyError:  # the arguments do not fit the format, and logging would print them
                record.msg, record.args = redact(f"{record.msg} {record.args}"), None
        return record

    logging.setLogRecordFactory(create_redacted)
    try:
        yield
    finally:
        logging.setLogRecordFactory(create)


logger.addFilter(_redact_record)
