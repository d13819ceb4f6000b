"""Levels: all that replicas must agree on, under one number of the replicated state (PML 7).

A level fixes operations, frames, the effects of log entries, and the formats of files. A program serves at the levels
from LEVEL_MIN to LEVEL_MAX. It reads and applies all levels, and a master raises an older cell before it serves.
docs/internals/protocol.md has the rules.

Nothing changes within a level that a release has had. A rule of a later level is a constant here, which the code
compares with the level in force; an operation names its level in its row.
"""

LEVEL_MAX = 9
LEVEL_MIN = LEVEL_MAX - 1  # that of the release before

RELEASES = {level: f"0.{level}.0" for level in range(1, LEVEL_MAX + 1)}
"""The first release that supports each level."""

# --- the rules that each level brought. Operations, such as those of clusters and FPL.FOLLOW, are in operations.py
LEVEL_LOG_END = 2
"""`meta.json` records where the log ended at the last clean stop"""
LEVEL_GENERATIONS = 2
"""a directory of level 1 never outranks a majority by its generation, since 0.1.0 may have restored it"""
LEVEL_CHANGES = 2
"""in a MultiOp and in a batch, only the first change in place of a long value counts all of it"""
LEVEL_FACTS = 2
"""replicas tell each other the facts about their health"""
LEVEL_MEMBERS = 2
"""members are changed on request: managed members entries, learners, ENLIST and ENLISTED"""
LEVEL_WATCHES = 2
"""a new epoch does not count as a change of all watched keys"""
LEVEL_XXH3 = 2
"""entries with operations have an XXH3 checksum, and their frames do not hash them again"""
LEVEL_FOUNDING = 3
"""a members entry ends with the founding of its cell"""
LEVEL_BACKLOGS = 3
"""XREADGROUP without COUNT delivers as much as a command may, and ZREMRANGEBY... removes up to VISITED_MAX members"""
LEVEL_SETTINGS = 3
"""CONFIG SET logs some settings, in the table of users"""
LEVEL_FIELDS = 3
"""the fields of a hash may have deadlines, HSCAN takes NOVALUES, and ZSCAN NOSCORES"""
LEVEL_REDIS_7_4 = 3
"""operations reply as Redis 7.4 does, not as 7.0: short scores, XREAD with +, cursors, and a stream that is gone"""
LEVEL_USER_NAMES = 3
"""the rules of a user begin with its name"""
LEVEL_AGGREGATE_COUNT = 3
"""unions and intersections of sorted sets take AGGREGATE COUNT"""
LEVEL_XNACK = 3
"""XPENDING shows an entry that XNACK has released with the idle time -1"""
LEVEL_POLYGONS = 3
"""GEOSEARCH takes BYPOLYGON"""
LEVEL_PRIMARY_ORDER = 4
"""a batch of another epoch, or the no-op for a gap, ends the epoch"""
LEVEL_REPLICA = 4
"""a cell that is a replica of Redis takes the time of an XCLAIM as it is"""
LEVEL_CLOCK_OFFSET = 4
"""the log time ignores the steps of wall clocks, and the state has an offset between the two"""
LEVEL_ORIGINS = 4
"""`meta.json` says from which backup its generation was restored, or when it was recovered"""
LEVEL_UNDO = 4
"""a directory has `undo.*` files, for which a program of a lower level would refuse it"""
LEVEL_STAMPS = 4
"""after a restore or a recovery, the stamp follows from the clock, whatever the number of earlier ones"""
LEVEL_ARRIVALS = 4
"""an expiry is reported by the cell that had the slot at the deadline"""
LEVEL_PAGES = 4
"""XREAD, XREADGROUP and XAUTOCLAIM return a part of what exceeds a limit, whatever their COUNT"""
LEVEL_ADVICE = 4
"""the error of a limit ends with the way around it. Sessions keep replies, so their texts are a part of the state"""
LEVEL_IDLE_SESSIONS = 4
"""at the limit of sessions, a new one ends the one that has been idle longest"""
LEVEL_RELEASED = 5
"""an entry that XNACK has released has no consumer that a command sees, and counts as idle for any time"""
LEVEL_ENTRIES_READ = 5
"""ENTRIESREAD of XGROUP is at most the number of entries that the stream has ever had"""
LEVEL_UNIONS = 5
"""a large SUNION does not copy its largest set, and the error of a read that merges too many members says so"""
LEVEL_LAG = 6
"""an epoch's entry says by how much its master's clock may lag, and the state keeps that until the next OP_CLOCK"""
LEVEL_VALKEY = 6
"""libraries of functions may use `server` as a second name for `redis`, and HSETEX takes NX and XX"""
LEVEL_PIECES = 6
"""a long string counts in the state checksum by a sum over its pieces, and in a MultiOp by the part that is read"""
LEVEL_TEMPLATES = 6
"""the entries of a stream share the names of their fields"""
LEVEL_LARGE_VALUES = 7
"""strings and values of hashes may exceed USUAL_VALUE_BYTES_MAX, and frames, write groups and chunks grow with them"""
LEVEL_CRASHES = 8
"""`meta.json` records a crash of the machine and the absent peers, and votes then name the replicas to wait for"""
LEVEL_UNDECLARED = 8
"""the master tells a tracked connection's replica which keys its scripts have read without declaring them"""
LEVEL_MANY_PARTS = 8
"""a MultiOp may have more than PARTS_MAX parts, so that only its bytes and keys limit a transaction"""
LEVEL_SETTLING = 8
"""each possible master settles the numbers of sessions, takes EXEC in one, and keeps long replies for a while"""
LEVEL_RECEIPTS = 8
"""PUBLISH waits for receipts, promises and epochs name the last message, and marks answer writes that publish"""
LEVEL_RUNS = 8
"""BUSY says whether the request of a long step has run"""
LEVEL_CONFIRM = 8
"""a master confirms its reads with CONFIRM frames and STREAM_BACKED, and not only with heartbeats"""
LEVEL_WITNESS = 8
"""each replica knows which peers are witnesses, and keeps a snapshot that only a witness could have confirmed"""
LEVEL_BUNDLES = 8
"""the values of an embedded log share entries and may name an epoch, and its members ask the master for barriers"""
LEVEL_PIPELINED = 9
"""a MultiOp may be PIPELINED: it stops at an error that is declared with `refusal`, so those of operations are fixed"""
LEVEL_KEPT_REPLIES = 9
"""while the sessions take more than SESSIONS_BYTES_MAX, they keep only short replies in the state"""
LEVEL_STEPS = 9
"""entries mark the steps of proxies, and each full replica keeps their replies"""
LEVEL_BARE = 9
"""a snapshot of an embedded log may lack the data, which its program keeps in its own files"""
