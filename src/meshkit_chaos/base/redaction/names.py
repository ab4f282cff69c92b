"""Decides from a name and its value whether the value is a credential."""

import re
from functools import lru_cache
from typing import Final

STEMS: Final = ("pass", "pw", "secret", "token", "credential", "auth", "key", "cookie", "webhook", "sk")
"""Every name of a credential contains one of these, which are much faster to search for than the rules below."""
_LAST_WORD: Final = re.compile(
    r"(password|passwd|passphrase|secret|token|credentials?|authorization|apikey|masterauth|(?<!by)pass"
    r"|(^|_)(pw|auth|cookie)|_pwd|_key|_key_base)[_\d]*$"
)
_PASSWORD_WORD: Final = re.compile(r"(password|passwd|passphrase|secret|credential|(api|access|private)_?key)s?\d*(_|$)")
_TOKEN_WORD: Final = re.compile(r"(token|authorization)\d*(_|$)")
_AMBIGUOUS_WORD: Final = re.compile(r"(^|_)(pass|pw|auth|cookies?|webhook|sk|tokens)\d*(_|$)|(^|_)(key|pwd)\d*_|_keys(_|$)")
"""Words that also name ordinary things, such as a service called ``auth``."""
_PROPERTY: Final = re.compile(r"_(file|path|dir|name|type|mode|method|count|total|length|size|ttl|timeout)$")
"""The last word of a name that describes a credential without holding it."""

_QUANTITY: Final = r"[-+]?\d+(?:[.:]\d+)*+(?:%|[nuµm]?s|[mhd]|[kKmMgG]i?[bB]?)?"
_WORD: Final = r"(?:[A-Za-z][a-z]{0,13}|[A-Z]{1,14})"
_HOST: Final = r"(?:(?:[a-z\d-]{1,30}\.){1,8}[a-z]{2,14}|\d+(?:\.\d+){3}|[a-z]{1,14})(?::\d{1,5})?"
_SHORT_HOST: Final = r"[a-z][a-z\d-]{0,62}"
_PLAIN_ITEM: Final = re.compile(
    rf"{_QUANTITY}|{_WORD}|{_HOST}|{_SHORT_HOST}:\d{{1,5}}|[a-z]+://(?:{_HOST}|{_SHORT_HOST}:\d+)/?"
)
_HOST_NAME: Final = re.compile(r"(^|_)(host|hostname|server)s?$")
_LOOKUP_NAME: Final = re.compile(r"(?i)((primary|foreign|sort|partition|shard|cache|routing)[_.-]?key|unexpected token)\Z")
_IDENTIFIER: Final = re.compile(rf"(?:(?:{_WORD}|\d{{1,10}})(?:[_.:/-]|\Z)){{1,6}}|\W{{1,3}}")
_PATH: Final = re.compile(r"\.{0,2}(/[a-z\d._-]{1,30})+/?")
_MAX_SETTING_DIGITS: Final = 5


@lru_cache(maxsize=4096)
def _words(name: str) -> str:
    """Return a name in lower case, with underscores between its words."""
    return re.sub(r"(?<=[a-z\d])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])|[.-]", "_", name).strip("_").lower()


def is_credential_name(name: str) -> bool:
    """Return whether a name ends in a word for a credential, so that any value of it is one."""
    return _LAST_WORD.search(_words(name)) is not None


@lru_cache(maxsize=4096)
def may_name_credential(name: str) -> bool:
    """Return whether any word of a name, in any spelling, is a word for a credential."""
    words = _words(name)
    has_word = any(pattern.search(words) for pattern in (_PASSWORD_WORD, _TOKEN_WORD, _AMBIGUOUS_WORD))
    return is_credential_name(name) or (has_word and not _PROPERTY.search(words))


def is_password_name(name: str) -> bool:
    """Return whether a name is one under which even a number is a credential. Tokens and keys are often counters."""
    words = _words(name)
    return bool(_PASSWORD_WORD.search(words) or re.search(r"(^|_)(pw|pwd)$|.pass$", words))


def is_unambiguous_name(name: str) -> bool:
    return any(pattern.search(_words(name)) for pattern in (_PASSWORD_WORD, _TOKEN_WORD))


def is_credential(name: str, value: str) -> bool:
    """Return whether the value of a variable, header, option or label is a credential, judging by its name.

    Other words may follow the word for a credential, as in ``SECRET_KEY_PROD``. Such a name may also hold a setting, as
    ``TOKEN_LIFETIME`` and ``AUTH_BACKEND`` do, which the value shows.
    """
    if not may_name_credential(name):
        return False
    if is_credential_name(name):
        return True
    if _PATH.fullmatch(value):
        return False
    if is_number(value):
        return is_password_name(name) and value.isdecimal() and len(value) > _MAX_SETTING_DIGITS
    return is_unambiguous_name(name) or not is_plain(value, name)


def is_counter(name: str, value: str) -> bool:
    return is_number(value) and not is_password_name(name)


def is_identifier(name: str, value: str) -> bool:
    """Return whether a key or token only identifies something, as in ``sort_key=created_at``.

    The value must agree, because Azure's primary key and PagerDuty's routing key are credentials.
    """
    return bool(_IDENTIFIER.fullmatch(value) and _LOOKUP_NAME.search(name))


def is_number(value: str) -> bool:
    """Return whether a value is a number, a version, a duration or a size."""
    return re.fullmatch(_QUANTITY, value) is not None


def is_plain(value: str, name: str = "") -> bool:
    """Return whether a value consists of plain words, numbers and host names.

    A word with hyphens or digits could be anything, so it counts as a host only if ``name`` calls it one.
    """
    is_host = _HOST_NAME.search(_words(name))
    items = re.split(r"[\s,]+", value.strip())
    return all(not item or _PLAIN_ITEM.fullmatch(item) or (is_host and re.fullmatch(_SHORT_HOST, item)) for item in items)
