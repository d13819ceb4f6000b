"""Numbers and sizes as the tools say them."""

from datetime import UTC, datetime


def counted(number: int, thing: str) -> str:
    """Return "1 cell" or "2 cells"."""
    return f"{number:,} {thing}{'s' * (number != 1)}"


def counted_slots(number: int) -> str:
    """Return "1 slot" or "8192 slots": without a comma, which would look like those in a list of slots."""
    return f"{number} slot{'s' * (number != 1)}"


def size_text(size: float) -> str:
    """Return a number of bytes in binary units, with three digits."""
    power = max(0, min(3, (int(size).bit_length() - 1) // 10))
    number = size / 1024**power
    return f"{number:.{'3g' if number < 999 else '0f'}} {('B', 'KiB', 'MiB', 'GiB')[power]}"


TIME_MS_MAX = 253_402_300_799_000  # the end of the year 9999


def time_text(time_ms: int) -> str:
    """Return a time of the log for people, in UTC."""
    if not time_ms:
        return "the beginning"
    if time_ms > TIME_MS_MAX:  # in a program's log
        return str(time_ms)
    return datetime.fromtimestamp(time_ms / 1000, UTC).isoformat(sep=" ", timespec="milliseconds")


def number_text(number: int | None) -> str:
    """Format a sequence number as round.replica.incarnation."""
    if number is None:
        return "-"
    return f"{number >> 24}.{number >> 16 & 0xFF}.{number & 0xFFFF}"
