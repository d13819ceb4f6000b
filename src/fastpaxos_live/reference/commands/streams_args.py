"""What the commands on streams share: IDs in requests, entries in replies, and errors that name an argument."""

import re

from ...codec.collection import Collection
from ...codec.integer import INTEGER_MAX
from ...codec.reply import SHOWN_BYTES_MAX, array, bulk
from ...codec.streams_fields import templates_of
from ...codec.streams_records import ID_BYTES, ID_MAX, SEQUENCES, entries_at
from ...spec.operations import REPLY_BYTES_MAX, VISITED_MAX
from ...spec.types.streams import ERR_STREAM_END, ERR_STREAM_ID, ERR_STREAM_START, STREAM_ID_BYTES_MAX
from .request import Refused

_ID = re.compile(rb"\s*\+?(\d+)(?:-\s*\+?(\d+))?")  # Redis reads the numbers with strtoull


def parse_id(text: bytes, missing: int = 0) -> int | None:
    """Return an ID, or None. `missing` is its sequence number if the text has none."""
    found = _ID.fullmatch(text) if len(text) <= STREAM_ID_BYTES_MAX else None
    if found is None:
        return None
    ms, seq = int(found[1]), int(found[2] or missing)
    return ms * SEQUENCES + seq if max(ms, seq) < SEQUENCES else None


def strict_id(text: bytes, missing: int = 0) -> int:
    """Return the same, or raise Refused."""
    id = parse_id(text, missing)
    if id is None:
        raise Refused(ERR_STREAM_ID)
    return id


def loose_id(text: bytes, missing: int = 0) -> int:
    """Return the same, where - and + are the lowest ID and the highest."""
    return 0 if text == b"-" else ID_MAX if text == b"+" else strict_id(text, missing)


def edge_id(text: bytes, is_end: bool) -> int:
    """Return the first or the last ID of a range; an ID after a ( is outside it. Raises Refused."""
    missing = SEQUENCES - 1 if is_end else 0
    if not text.startswith(b"("):
        return loose_id(text, missing)
    id = strict_id(text[1:], missing) + (-1 if is_end else 1)
    if not 0 <= id <= ID_MAX:
        raise Refused(ERR_STREAM_END if is_end else ERR_STREAM_START)
    return id


def id_text(id: int) -> bytes:
    """Return an ID as clients see it."""
    return b"%d-%d" % divmod(id, SEQUENCES)


def id_reply(id: int) -> bytes:
    """Return an ID as a reply."""
    return bulk(id_text(id))


def entry_reply(id: int, fields: bytes) -> bytes:
    """Return an entry as a reply."""
    return array([id_reply(id), fields])


def entry_replies(c: Collection, ranks: range) -> list[bytes]:
    """Return the entries of these ranks as replies."""
    return [entry_reply(*entry) for entry in entries_at(c, ranks)]


def entry_bytes(c: Collection, ranks: range) -> int:
    """Return an upper bound for the bytes of the keys and arrays of these ranks."""
    if not ranks:
        return 0
    return c.bytes_of(ranks.start, ranks.stop) + len(ranks) * max(map(len, templates_of(c).values()), default=0)


def afforded_bytes(c: Collection, ranks: range) -> int:
    """Return the same, but the exact number if only the bound might be too much for a reply."""
    bound = entry_bytes(c, ranks)
    return bound if bound <= REPLY_BYTES_MAX else exact_bytes(c, ranks)


def exact_bytes(c: Collection, ranks: range) -> int:
    """Return the exact number, or the bound if these entries are too much for a reply anyway."""
    if not ranks or len(ranks) > VISITED_MAX or c.bytes_of(ranks.start, ranks.stop) > REPLY_BYTES_MAX:
        return entry_bytes(c, ranks)
    return sum(ID_BYTES + len(fields) for _, fields in entries_at(c, ranks))


def limited(ranks: range, count: int) -> range:
    """Return the first `count` ranks, or all if that is not positive."""
    return ranks[:count] if count > 0 else ranks


def one_more(counter: int) -> int:
    """Return the next value of a counter, which a client may have set to the highest."""
    return min(counter + 1, INTEGER_MAX)


def naming(error: bytes, *names: bytes) -> Refused:
    """Return an error that shows arguments: up to a NUL, without line ends."""
    shown = (name.partition(b"\0")[0][:SHOWN_BYTES_MAX].replace(b"\r", b" ").replace(b"\n", b" ") for name in names)
    return Refused(error % tuple(shown))
