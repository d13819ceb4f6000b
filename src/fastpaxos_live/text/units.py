"""Sizes and durations with their units."""

import re
from fractions import Fraction

from .messages import InputError, quoted

# As in redis.conf, 1k is 1000 bytes and 1kb is 1024. The forms of the IEC (KiB) and of Kubernetes (Ki) agree with that.
SIZE_UNITS = {"b": 1, "byte": 1, "bytes": 1} | {
    letter + ending: (1024 if ending else 1000) ** power
    for power, letter in enumerate("kmgt", 1)
    for ending in ("", "b", "i", "ib")
}
MICROSECONDS = {
    name: count
    for names, count in (
        ("us µs μs", 1),
        ("ms msec millisecond milliseconds", 1000),
        ("s sec secs second seconds", 10**6),
        ("m min mins minute minutes", 60 * 10**6),
        ("h hr hrs hour hours", 3600 * 10**6),
        ("d day days", 86_400 * 10**6),
        ("w week weeks", 7 * 86_400 * 10**6),
    )
    for name in names.split()
}

# No commas: 1,500 is one and a half in some countries.
_NUMBER = r"(?:[0-9]{1,20}(?:_[0-9]{1,20}){0,6}(?:\.[0-9]{1,20})?|\.[0-9]{1,20})"
_AMOUNT = rf"({_NUMBER})\s*([^\W\d_]+)\s*"


def parse_size(text: str, unit: str = "b", *, is_binary: bool = False) -> int:
    """Return the bytes of a size such as "64MB" or "1.5 GiB". Raises InputError.

    A number alone counts in `unit`. With `is_binary`, 1k is 1024 bytes as well.
    """
    found = re.fullmatch(_AMOUNT, _with_unit(text, unit))
    if found is None or found[2] not in SIZE_UNITS:
        raise InputError(f"{quoted(text)} is not a size: expected a form such as 512KB, 64MB or 1.5GB")
    size = Fraction(found[1]) * SIZE_UNITS[found[2] + "b" * (is_binary and found[2] in "kmgt")]
    if size.denominator > 1 and SIZE_UNITS[found[2]] == 1:
        raise InputError(f"{quoted(text)} is not a size: expected whole bytes")
    return int(size)


def parse_duration(text: str, unit: str = "s") -> float:
    """Return a duration such as "250ms", "1.5 h" or "1h30m" in `unit`, as is a number alone. Raises InputError."""
    if re.fullmatch(rf"\s*{_NUMBER}\s*M\s*", text):  # systemd means months
        raise InputError(f"{quoted(text)} may be minutes or months: expected a form such as 6m or 180d")
    whole = _with_unit(text, unit)
    amounts = re.findall(_AMOUNT, whole) if re.fullmatch(f"(?:{_AMOUNT}){{1,7}}", whole) else []
    if not amounts or any(name not in MICROSECONDS for _, name in amounts):
        raise InputError(f"{quoted(text)} is not a duration: expected a form such as 250ms, 30s, 5m, 1h30m or 7d")
    return float(sum(Fraction(number) * MICROSECONDS[name] for number, name in amounts) / MICROSECONDS[unit])


def _with_unit(text: str, unit: str) -> str:
    text = text.strip().lower()
    return text + unit if re.fullmatch(_NUMBER, text) else text
