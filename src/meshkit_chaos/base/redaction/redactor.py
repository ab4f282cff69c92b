"""The filter that removes declared secrets and credentials from text and from settings. No ``repr`` contains a value."""

import re
from collections.abc import Container, Iterable, Mapping
from typing import Final

from meshkit_chaos.base.redaction.credentials import MASK, REFERENCE, is_literal, mask, mask_positions
from meshkit_chaos.base.redaction.encodings import MIN_SECRET_LENGTH, secret_forms
from meshkit_chaos.base.redaction.named_values import mask_named_values
from meshkit_chaos.base.redaction.names import is_counter, is_plain
from meshkit_chaos.base.redaction.settings import CredentialFinder

_NUMBER_START: Final = re.compile(rb'(?:":|[\[,])\s*[-0-9.]{0,40}\Z')
_NUMBER_END: Final = re.compile(rb"[-+0-9.e]{1,40}(?=\s*[,}\]])")
_LOOK_BACK_BYTES: Final = 100


class DeclaredSecrets:
    """The values of declared secrets, in all their usual encodings. They may not appear anywhere, not even in samples."""

    def __init__(self, values: Mapping[str, str]) -> None:
        names: dict[bytes, str] = {}
        for name, value in values.items():
            for form in secret_forms(value):
                names.setdefault(form.encode(errors="surrogatepass"), name)
        self._names = names
        longest_first = sorted(names, key=lambda form: (-len(form), form))
        self._pattern = re.compile(b"|".join(map(re.escape, longest_first))) if names else None
        self.longest = max(map(len, names), default=0)

    def __repr__(self) -> str:
        return f"DeclaredSecrets({', '.join(dict.fromkeys(self._names.values()))})"

    def __bool__(self) -> bool:
        return self._pattern is not None

    def data(self, data: bytes, *, keep_numbers: bool = False) -> bytes:
        """Replace every secret value in ``data`` with ``[secret NAME]``.

        Set ``keep_numbers`` for JSON that meshkit-chaos wrote. Its timestamps contain a secret made of digits only by chance.
        """
        if self._pattern is None or not self.find_secrets(data):  # substring searches are much faster than the regex
            return data

        def replace(found: re.Match[bytes]) -> bytes:
            return found[0] if keep_numbers and _is_in_json_number(found) else mask(self._names[found[0]]).encode()

        return self._pattern.sub(replace, data)

    def text(self, text: str) -> str:
        """Replace every secret value in ``text`` with ``[secret NAME]``."""
        if self._pattern is None:
            return text
        return self.data(text.encode(errors="surrogatepass")).decode(errors="surrogatepass")

    def find_secrets(self, data: bytes, *, skip_numbers: bool = False) -> tuple[str, ...]:
        """Return the sorted names of the secrets whose values occur in ``data``, optionally except in JSON numbers."""
        forms = [form for form in self._names if form in data]
        if skip_numbers:
            forms = [form for form in forms if not all(map(_is_in_json_number, re.finditer(re.escape(form), data)))]
        return tuple(sorted({self._names[form] for form in forms}))


def _is_in_json_number(found: re.Match[bytes]) -> bool:
    """Return whether a match lies inside a number that is an item of a JSON array or object."""
    data, start = found.string, found.start()
    rest = _NUMBER_END.match(data, start)
    return bool(rest and rest.end() >= found.end() and _NUMBER_START.search(data, max(0, start - _LOOK_BACK_BYTES), start))


NO_SECRETS: Final = DeclaredSecrets({})


class Redactor:
    """A filter for declared secrets, and for the credentials that it has been shown.

    ``names`` overrides whether a name marks a credential. A credential may be an ordinary word or number, so ``text`` and
    ``data`` are only for output that people read. Filter anything that decides a verdict with ``declared`` instead.
    """

    def __init__(self, declared: Mapping[str, str] | None = None, *, names: Mapping[str, bool] | None = None) -> None:
        self.declared = DeclaredSecrets(declared or {})
        self._names = names or {}
        self._finder = CredentialFinder(self._names)
        self._public: set[str] = set()
        self.subjects = {"pass"}
        """The verdict, members, scenarios and so on with which this tool's messages begin, and which name no credential."""
        self._forms: dict[str, str] | None = None

    def __repr__(self) -> str:
        return f"Redactor({self.declared!r})"

    @property
    def credentials(self) -> dict[str, str]:
        """The name of each credential by its value, without those that contain a declared secret."""
        return {value: name for value, name in self._finder.found.items() if self.declared.text(value) == value}

    @property
    def public_names(self) -> frozenset[str]:
        return frozenset(self._public)

    @property
    def longest(self) -> int:
        """The length in bytes of the longest text that is replaced."""
        return max(self.declared.longest, *(len(form.encode(errors="replace")) for form in ("", *self._replacements())))

    def add(self, credentials: Mapping[str, str], *, public_names: Iterable[str] = ()) -> None:
        """Add credentials, given as names by value, and the names of members, images and metrics, which must stay readable."""
        self._finder.found |= {value: name for value, name in credentials.items() if is_literal(value)}
        self._public.update(public_names)
        self._forms = None

    def include(self, other: Redactor) -> None:
        """Add everything that another redactor has learned."""
        self._finder.variables |= other._finder.variables
        self.subjects |= other.subjects
        self.add(other._finder.found, public_names=other._public)

    def learn_secret(self, name: str, value: str) -> None:
        """Add a value that a platform marks as a secret, whatever its name, and the credentials inside it."""
        if self._names.get(name, True):
            self.learn({"body": value})
            self.add({value.strip(): name})

    def learn_private(self, variables: Mapping[str, str]) -> None:
        """Add the values of a file that is kept out of git, except plain words, numbers and host names under harmless names."""
        self.learn({"env": dict(variables)})
        for name, value in variables.items():
            if not is_plain(value, name):
                self.learn_secret(name, value)

    def learn(self, settings: object) -> None:
        """Add the credentials in nested structs or plain data, such as an environment, or ``{"env": variables}``."""
        known = None
        while known != self._finder.variables:  # a variable may be used as a credential after its own definition
            known = set(self._finder.variables)
            self._finder.settings(settings)
        self._forms = None

    def settings[T](self, settings: T) -> T:
        """Learn the credentials in settings, and return the settings with those masked."""
        self.learn(settings)
        finder = CredentialFinder(self._names, self._replace_credentials)
        finder.variables = self._finder.variables
        return finder.settings(settings)

    def variables(self, variables: Mapping[str, str]) -> dict[str, str]:
        """Return the values of ``--var`` without secrets or credentials."""
        return {name: self.declared.text(text) for name, text in self.settings({"vars": dict(variables)})["vars"].items()}

    def text(self, text: str) -> str:
        """Return free text, such as a log or a message, without secrets or credentials."""
        return self._mask_output(self.declared.text(text), self.subjects)

    def data(self, data: bytes) -> bytes:
        """Return free text in UTF-8 without secrets or credentials. Other bytes are kept."""
        text = self.declared.data(data).decode(errors="surrogateescape")
        return self._mask_output(text, ()).encode(errors="surrogateescape")

    def is_credential_at(self, path: str, value: str) -> bool:
        """Return whether the keys of a JSON path, such as ``secret.value`` or ``tokens.0``, mark its value as a credential."""
        keys = re.findall(r"[^\W\d][\w-]*", path)
        overridden = next((key for key in reversed(keys) if key in self._names), None)
        return self._marks_credential(overridden or ".".join(keys), value)

    def label(self, name: str, value: str) -> str:
        """Return the value of a metric label without secrets or credentials."""
        if self._marks_credential(name, value):
            return mask()
        return self.declared.text(value) if self._names.get(name) is False else self.text(value)

    def _marks_credential(self, name: str, value: str) -> bool:
        is_harmless = not is_literal(value) or (is_counter(name, value) and name not in self._names)
        return self._finder.is_credential(name, value) and not is_harmless

    def _mask_output(self, text: str, subjects: Container[str]) -> str:
        return mask_positions(mask_named_values(self._replace_credentials(text), self._names, subjects=subjects))

    def _replacements(self) -> dict[str, str]:
        """Return the mask for each form of each credential that can be distinguished from ordinary text."""
        if self._forms is None:
            public = " ".join(self._public)
            self._forms = {
                form: mask(name)
                for value, name in self._finder.found.items()
                if len(value) >= MIN_SECRET_LENGTH and not re.search(rf"(?<![^\W_]){re.escape(value)}(?![^\W_])", public)
                for form in secret_forms(value)
            }
        return self._forms

    def _replace_credentials(self, text: str) -> str:
        masks = self._replacements()
        present = sorted((form for form in masks if form in text), key=lambda form: (-len(form), form))
        if not present:  # substring searches are much faster than the regex
            return text
        # Masks and templates are matched first, so that they stay whole. Digits inside a longer number match only by chance.
        forms = (rf"(?<!\d)(?<!\d\.){form}(?!\d)" if form.isdecimal() else re.escape(form) for form in present)
        pattern = "|".join((MASK.pattern, REFERENCE.pattern, *forms))
        return re.sub(pattern, lambda found: masks.get(found[0], found[0]), text)
