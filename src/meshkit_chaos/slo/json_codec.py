"""The JSON encoding and decoding of recorded values, shared by all packages.

Keys keep their declaration order and floats use their shortest exact form, so equal values give equal bytes.
"""

from functools import lru_cache
from typing import Any

import msgspec

from meshkit_chaos.slo.quantities import Duration, Ratio


def _encode_hook(value: object) -> str:
    """Encode a ``Duration`` or ``Ratio`` as a string for msgspec. Raises TypeError for other types."""
    if isinstance(value, Duration | Ratio):
        return str(value)
    raise TypeError(f"{type(value).__name__} has no recorded form")


def _decode_hook(target_type: type, value: Any) -> Any:
    """Parse a ``Duration`` or ``Ratio`` from a string for msgspec. Raises TypeError for other types."""
    if target_type is Duration or target_type is Ratio:
        if not isinstance(value, str):
            raise ValueError(f"expected text such as '5s' or '1%', got {value!r}")
        return target_type.parse(value)
    raise TypeError(f"{target_type.__name__} has no recorded form")


_ENCODER = msgspec.json.Encoder(enc_hook=_encode_hook, order=None)


def encode(value: object) -> bytes:
    return _ENCODER.encode(value)


def encode_pretty(value: object) -> bytes:
    """Encode a value as indented JSON with a final newline, for files that people read."""
    return msgspec.json.format(_ENCODER.encode(value), indent=2) + b"\n"


def decode[T](data: bytes | str, target_type: type[T]) -> T:
    """Decode JSON strictly into the given type.

    Raises msgspec.DecodeError or msgspec.ValidationError, which are both ``msgspec.MsgspecError``.
    """
    form: Any = target_type
    decoder: msgspec.json.Decoder[T] = _decoder_for(form)
    return decoder.decode(data)


def convert(data: object, target_type: Any) -> Any:
    """Convert already parsed JSON strictly into the given type, which may be a union."""
    try:
        return msgspec.convert({"value": data}, type=_wrapper_struct(target_type), dec_hook=_decode_hook).value
    except msgspec.ValidationError:  # retry without the wrapper, so that the error's path is correct
        return msgspec.convert(data, type=target_type, dec_hook=_decode_hook)


@lru_cache(maxsize=256)
def _decoder_for(target_type: Any) -> msgspec.json.Decoder[Any]:
    return msgspec.json.Decoder(target_type, dec_hook=_decode_hook)


@lru_cache(maxsize=256)
def _wrapper_struct(target_type: Any) -> Any:
    """Return a cached struct type with one ``value`` field of the given type.

    msgspec analyses a field's type only once, but would analyse a bare union on every call.
    """
    return msgspec.defstruct("Holding", [("value", target_type)])


def to_json_data(value: object) -> Any:
    """Convert a value to data that equals its copy from a record. ``to_plain_data`` keeps tuples, which JSON does not."""
    return msgspec.json.decode(msgspec.json.encode(to_plain_data(value)))


def to_plain_data(value: object) -> Any:
    """Convert a value to plain dicts, lists, strings and numbers."""
    return msgspec.to_builtins(value, enc_hook=_encode_hook)
