"""RESTORE of collections. The log has their members as plain words, so it does not depend on Redis's encodings.

The words are the members of a list or a set, the fields and values of a hash, or the members of a sorted set, each
followed by its score in 8 bytes. A stream has records: a word with a tag and little-endian numbers of 8 bytes, and then
the words of its texts.
"""

from ..properties import *
from ..refusals import refusal
from ..rows import *

# `arg` is the deadline, or with FLAG_RELATIVE the time to live. FLAG_NX: the key must be missing.
OP_RESTORE_WORDS = row(205, WRITES, WORDS, NEEDS_MEMORY, level=2, check="restore_words")
# The same for a hash with a third word for each field: its deadline in 8 bytes, or 0.
OP_RESTORE_FIELDS = row(206, WRITES, WORDS, NEEDS_MEMORY, level=3, check="restore_words", run="restore_words")
RESTORE_TYPE_AT = 1  # the flags have the type from this bit on
RESTORE_TYPE_MASK = 7  # the bits of the type, after the shift

# The tags. An id is two numbers.
RESTORE_MESSAGE = 0  # id, number of texts; the fields and values
RESTORE_STATE = 1  # last id, highest deleted id, entries added
RESTORE_GROUP = 2  # last id, entries read; name
RESTORE_CONSUMER = 3  # when it was seen, when it was active; group, name
RESTORE_PENDING = 4  # id, when it was delivered, how often; group, consumer
RESTORE_NUMBERS_MAX = 5

ERR_RESTORE_FIELDS = b"-ERR Bad data format: hashes with fields that expire are not supported\r\n"  # up to 0.2.0
ERR_RESTORE_MODULE = b"-ERR Bad data format: the data of modules is not supported\r\n"
ERR_RESTORE_ARRAY = b"-ERR Bad data format: arrays are not supported\r\n"
ERR_RESTORE_LARGE = refusal(
    "value_size",
    b"-ERR the payload expands to more than 300000 members, or to more bytes than a request may have "
    b"(proto-max-bulk-len and 1 MiB): `fastpaxos-live import` copies a collection of any size\r\n"
)

COMMANDS: list[Command] = []
