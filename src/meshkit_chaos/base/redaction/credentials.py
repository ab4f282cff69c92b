"""The positions that mark a value as a credential, and the masks that replace such values."""

import fnmatch
import re
import shlex
from collections.abc import Callable, Iterable
from typing import Final

MASK: Final = re.compile(r"\[secret(?: [^\]\s]+)?\]")
REFERENCE: Final = re.compile(r"\$\{[a-z]+\.[\w.-]+\}")
"""A template such as ``${var.NAME}``, which names a value without containing it."""

_ENV_FILES: Final = (".env", ".env.*", "*.env", ".envrc")
_CREDENTIAL_FILES: Final = (
    *_ENV_FILES,
    *(".netrc", ".npmrc", ".pypirc", ".pgpass", ".git-credentials"),
    *("credentials", "credentials.json", "id_rsa", "id_ecdsa", "id_ed25519", "*.key", "*key.pem", "*.p12", "*.pfx"),
)
_SWITCHES: Final = frozenset({"", "true", "false", "yes", "no", "on", "off", "none", "null", "0", "1", "enabled", "disabled"})

_PORT: Final = r"(?:\d+|\$\{[^}]*\})[/?,]"
OUTPUT_POSITIONS: Final = (
    # Some programs accept an unescaped / or @ in a password, but a port that is followed by a path is not a password.
    re.compile(rf'://[^\s/:@"]{{0,256}}:(?P<value>[^\s/"]{{1,2048}}(?=@)|(?!{_PORT})(?:(?!://)[^\s"]){{1,2048}}(?=@))'),
    re.compile(r'(?<!ssh)://(?P<value>[^\s/:@"]{1,2048})(?=:?@)'),  # a user without a password may be a token
    re.compile(r'\w:(?P<value>[^\s:"]{1,256})(?=@\w{0,10}\()'),  # Go's user:password@tcp(host)
    re.compile(r'(?<!\S)(?:--user|-u)[ =][^\s:"]{0,256}:(?P<value>[^\s"]+)'),
    re.compile(r"(?i)authorization(?:\\?[\"'])?[:=] ?\[?(?:\\?[\"'])?(?:basic|bearer|token) (?P<value>[^\s\"'\\,;]+)"),
    re.compile(r"(?i)(?:password|(?<=;)\s?pwd|(?<=[?&])sig)=(?!>)(?P<value>\{[^}\n]{1,256}\}|[^\s\"'\\&;]+)"),
    re.compile(r"(?i)oracle:\w+:\w+/(?P<value>[^\s@]{1,256})(?=@)"),
)
"""The positions of credentials in any text: a URL's password or token, an authorization header, and a connection string."""
_POSITION_SIGNS: Final = ("@", "-u ", "-u=", "--user", "authorization", "password=", "pwd=", "sig=")
"""Every match of ``OUTPUT_POSITIONS`` has one of these."""

SETTING_POSITIONS: Final = tuple(
    re.compile(rf"{start}(?:\"(?P<double>(?:[^\"\\\n]|\\.)*)\"|'(?P<single>[^'\n]*)'|(?P<value>{unquoted}))", re.MULTILINE)
    for start, unquoted in (
        (r"(?<![\w.-])(?<!://)(?P<name>[\w.-]+)[\"']?[ \t]*(?:=[ \t]*|:[ \t]+(?![{\[])|(?<=[\"']):)", r"[^\s\"'&;]+"),
        (r"(?<!\S)(?P<name>--?[\w.-]+)[ \t]+", r"[^\s\"'-]\S*"),
        (r"^[ \t]*(?P<name>[\w.-]+)[ \t]+", r"[^\s\"'=]\S*(?=[ \t\r]*$)"),
    )
)
"""The ways in which commands, URLs and files give a name a value: ``name=value``, ``--name value`` and ``name value``."""


def is_env_file(name: str) -> bool:
    return any(fnmatch.fnmatchcase(name, pattern) for pattern in _ENV_FILES)


def is_credential_file(name: str) -> bool:
    return any(fnmatch.fnmatchcase(name, pattern) for pattern in _CREDENTIAL_FILES)


def is_literal(value: str) -> bool:
    """Return whether a value in the position of a credential is one, rather than a switch, a template or a mask."""
    return value.strip().lower() not in _SWITCHES and not REFERENCE.search(value) and "[secret" not in value


def mask(name: str = "") -> str:
    return f"[secret {name}]" if name else "[secret]"


def replace_group(found: re.Match[str], replace: Callable[[str], str]) -> str:
    """Return the text of a match with its last group, which holds the value, passed through ``replace``."""
    group = found.lastgroup or 0
    return (
        found.string[found.start() : found.start(group)] + replace(found[group]) + found.string[found.end(group) : found.end()]
    )


def mask_positions(text: str, replace: Callable[[str], str] = lambda value: mask() if is_literal(value) else value) -> str:
    """Mask the passwords in URLs, authorization headers and connection strings, whatever their length."""
    lowered = text.lower()
    if not any(sign in lowered for sign in _POSITION_SIGNS):  # substring searches are much faster than the patterns
        return text
    for pattern in OUTPUT_POSITIONS:
        text = pattern.sub(lambda found: replace_group(found, replace), text)
    return text


def without_password(text: str) -> str:
    """Mask a location's user name too, because git hosts accept a token there. Use this for locations and git's output."""
    text = re.sub(r"://(?:[^/:\s]*:\S*|[^/@\s]+)@", "://***@", text)
    return re.sub(r"(?<=password=)[^&\s]+", "***", text)


def format_command(words: Iterable[str]) -> str:
    """Join a command for a shell. A masked ``--var NAME=VALUE`` takes its value from the shell variable of that name."""

    def quote(word: str) -> str:
        found = re.match(r"(--var=)?([A-Za-z_]\w*)=", word)
        return f'{found[0]}"${{{found[2]}:?}}"' if found and MASK.search(word) else shlex.quote(word)

    return " ".join(map(quote, words))
