"""The types of values, and how a collection is kept in its entry (docs/internals/collections.md).

The value of an entry begins with the type and the layout, a byte each. Numbers are little-endian.

* Packed: the number of members (2 bytes), where each string ends (2 bytes each, from the start of the first), and the
  strings. A hash has two strings for each member: field and value. In a sorted set a string begins with the score.
* Large: 2 zero bytes, the bytes of the longest record (4), the records of each tree (8 each), the bytes of all records
  (8), and the sum of their digests (8).

A hash whose fields have deadlines is large. Its extra tree has these records, with big-endian times of 8 bytes:

| key | value |
|---|---|
| a deadline, which begins with a zero byte, and its field | |
| FIELD_BY_NAME, the hash of a field (4 bytes), and the field | its deadline |
| FIELD_OF_KEY | the deadline that clients have given to the key, if there is one |
"""

TYPE_NONE = 0
TYPE_STRING = 1
TYPE_HASH = 2
TYPE_SET = 3
TYPE_LIST = 4
TYPE_ZSET = 5
TYPE_STREAM = 6

LAYOUT_PACKED = 0
LAYOUT_INTEGERS = 1  # packed, and in ascending order: a set that has only ever had integers
LAYOUT_LARGE = 2

TREE_MAIN = 0  # the members in the order of their ranks; the entries of a stream
TREE_EXTRA = 1  # all else of a stream; the members of a sorted set in the order of their hashes; a hash's deadlines

FIELD_BY_NAME = 1
FIELD_OF_KEY = 2
FIELD_TIME_BYTES = 8
FIELD_DEADLINE_MAX = (1 << 46) - 1  # ms, as in Redis

PACKED_HEAD_BYTES = 4
PACKED_BYTES_MAX = 4096  # of the whole value
PACKED_MEMBERS_MAX = 128
PACKED_INTEGERS_MAX = 512

COLL_HEAD_BYTES = 40  # the value of a large collection
COLL_VERIFIED_BYTES = 16  # what a record counts for the scrubber, besides its bytes

# The memory of a large collection is counted from its records, so that it does not depend on the shape of a tree.
COLL_MEMORY_BASE = 160  # bytes
COLL_MEMORY_TIMED = 80  # more for a hash with deadlines: its second root, and its place among such hashes
COLL_MEMORY_SHARE = 6  # nodes and the allocator add about one byte to so many bytes in leaves
