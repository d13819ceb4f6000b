"""The frames that replicas exchange and keep in their logs: types and layouts.

The text below a constant describes its content. A class is a layout: fields in order, little-endian, without gaps. The
build makes C code from this module (`smc/tables.py`), and the tables in docs/internals/formats.md come from it as well.
"""

from struct import Struct
from typing import Annotated

# The types of fields, each with its format in the struct module.
u8 = Annotated[int, "B"]
u16 = Annotated[int, "H"]
u32 = Annotated[int, "I"]
u64 = Annotated[int, "Q"]
i64 = Annotated[int, "q"]


def packing(layout: type) -> Struct:
    """Return the Struct that packs and unpacks a layout."""
    return Struct("<" + "".join(kind.__metadata__[0] for kind in layout.__annotations__.values()))


# --- types of frames, on channel 0 for the protocol
ACCEPT = 1
"""number, instance, commit, sent, extra = the sender's lease in us (0: unknown), flags 1 = a full disk accepts it too;
payload = value. Also a log record"""
ACK = 2
"""number, instance (cumulative), sent (echo; 0: no lease was granted), extra = bytes by which the sender's log may
still grow, 0: no limit. With instance 0 and sent 0: a long ACCEPT is arriving. After a crash, payload = the u16 of a
PROMISE"""
HEARTBEAT = 3
"""number, instance = last proposed, commit, sent, extra = as in ACCEPT, flags = how many instances up to that one are
not on the sender's disk yet, 255: as many or more; payload = a HashRecord"""
HEARTBEAT_ACK = 4
"""number, sent (echo), extra = as in ACK, instance = all up to it is chosen and on the sender's disk, 0: unknown,
commit = `sent` of the last HEARTBEAT with this number if it had the state of the sender, else 0; payload as in ACK"""
NACK = 5
"""number, instance = next one wanted, extra = as in ACK"""
PREVOTE = 6
"""number"""
PREVOTE_REPLY = 7
"""number, flags 1 = would promise, commit, extra = promised, sent = after a no, the time (us) until it may be a yes, 0:
unknown. From level 8 on payload = the u16 of a PROMISE after a crash"""
PROPOSE = 8
"""number, flags 1 = wait, and do not answer: a long ENTRY is arriving"""
ENTRY = 9
"""number and commit of the PROMISE it belongs to, instance, extra = number it was accepted at; payload = value"""
PROMISE = 10
"""number, commit, instance = highest accepted, extra = wall clock ms, sent = as extra in ACK. Entries
commit+1..instance go before it. From level 8 on, after a crash of the sender's machine, payload = a u16 with a bit for
each id that may know what it has forgotten. If the sender has had a PUBLISHED with a PublishedRecord since its start,
payload = that u16, perhaps 0, and a SerialRecord"""
REJECT = 11
"""number (refused), extra = promised"""
RELEASE = 27
"""number of a reign that is over, commit, extra = the successor, which passes the frame on"""
BUSY = 42
"""number, sent = how long (us) the master or its followers may be silent for a long step, 0: it has ended,
flags 1 = its request has run"""
GONE = 43
"""number of a reign whose process has died, extra = how long (us) a sub-lease of it may still last"""
REJOIN = 22
"""from a non-voting replica: number, commit, instance = the commit index of the heartbeat that it answers"""
BORROW = 29
"""number, instance = the last one seen. flags 1 = it asks for a sub-lease, and sent = its clock; else
it uses none that it asked for before `sent`"""
LEND = 30
"""number, commit, flags 0 = all sub-leases are recalled. extra = a sub-lease in us, 0: none; with one,
sent (echo), instance = last proposed, payload = u64 ms that the master's clock does not pass meanwhile"""
ENLIST = 33
"""number: a master asks for a promise without entries, before it changes the voters"""
ENLISTED = 36
"""number: the sender has durably promised it, or a higher one; also from a non-voting replica"""

# On channel 1 for catch-up and forwarding, so that a heartbeat never waits for them.
FETCH = 12
"""instance = first one wanted, extra = 2^32 + the log hash before that instance (as in HashRecord), 0:
unknown"""
LEARN = 13
"""instance, number; payload = value (chosen). Also a log record"""
FETCHED = 14
"""instance = next one to fetch, commit, flags = 0, or why none is sent: 1 the logs have diverged, 2 it is
compacted, 3: the reply is still to come, and begins with a read of `extra` bytes"""
STREAM_DATA = 15
"""extra = stream, number = requests before, flags = RESP version + 16 * the database, payload = whole requests,
instance = their count. They may come in parts: sent = bytes of the parts before, and instance = 0 in all but the last.
flags also has 4 * the try of a blocking request, and is 2 less if the writes are to be marked; a StreamRecord then
follows the last request. The database is that of the first request, and `FPL.ECHO` has one word: a byte for the
database after it, and its reply. commit = the login of the connection, or 4: the payload ends with a LoginPair.
A marked stream's instance may also have STREAM_BACKED"""
STREAM_REPLIES = 16
"""number = requests answered before, sent = bytes before, instance = requests whose replies end here, flags = 0, or
1 + the reason why the stream ends, plus 128 if it is marked and no later request has begun, payload = replies
or a part of one, at most 1 MiB, commit = the sender's last applied instance after a try other than the first, else 0"""
STREAM_RESET = 17
"""extra = stream: its client has gone"""
STREAM_WINDOW = 19
"""extra = stream, sent = bytes of its replies that its client has taken. With extra = 0: clients wait
at the sender, so announce commits at once"""
STREAM_WATCHES = 35
"""extra = stream, flags 1 = the origin asks for the tests of its watched keys; in the answer number = requests
answered, payload = a MultiOp of these tests, or nothing if they are too long"""
PUBLISHED = 40
"""number = the epoch of the master that publishes them, instance = counts these frames, payload = operations that
publish. The count begins at 1 in each epoch, extra = the revision of the master's
users, and a frame without operations repeats the last count. sent = the master's sequence number,
commit = its last instance applied, flags 1 = the next frame may go on with the same entry, and a PublishedRecord ends
the payload"""
RECEIPT = 48
"""number and instance = the epoch and `awaited` of a PUBLISHED, sent = the number that the sender has
durably promised, 0: none; after a crash, extra = the u16 of a PROMISE"""
AUDIENCE = 41
"""instance = names a report of the sender's subscriptions, extra = the number of this part of it, sent
= 0 a part, 1 it was taken, 2 begin again; payload = counts by channel or pattern, as a MessagePack array"""
CLIENT_CONTROL = 45
"""instance = numbers the sender's requests, extra = the id of a connection, sent = 1 unblock it, 2
with an error, 3 kill it; in the answer 4 = that was not done, 5 = it was. sent = 0 only asks for a TCP ACK,
or has in extra bit 0 and a bit for each peer that is absent at the sender, a master.
sent = 6 asks for the named connections after the id in extra; 7 answers with some lines of CLIENT LIST, and with
extra = the id after which to go on, or 0. For WAIT, 16 asks the master; 17 answers with extra = its last instance
applied, payload = the last one on the disk of each voter that it hears, in 8 bytes. For
SYNC, 21 asks the master with extra = a round of confirmation, or 0; 22 answers with the round to ask for, and 23,
once that is confirmed, with its last instance applied"""
PAUSE = 28
"""number of a master that hands over, sent = when it first asked, extra = how long to pause (us), flags = 0 pause, 1 go
on; in the answer 2 = no request is under way, 3 = and the sender can be master"""
CONFIRM = 50
"""from level 8 on: number of a master, instance = its round"""
CONFIRMED = 51
"""number and instance of a CONFIRM: the sender has accepted nothing at a higher number; payload as in ACK"""
SNAPSHOT_FETCH = 23
"""instance = the snapshot wanted, 0: the newest, extra = bytes of it that are here"""
SNAPSHOT_PART = 24
"""instance = of the snapshot, 0: there is no snapshot, extra = bytes before this part, sent = bytes of the snapshot,
payload = the part"""
COMPARE = 25
"""instance, extra = hash over the sender's state after that instance (as in HashRecord), flags 1 = the receiver
answers with that over its state"""
SNAPSHOT_TURN = 26
"""extra = 1 while the sender writes a snapshot, 0 when that is over"""
FACTS = 31
"""instance = the sender's stamp, extra = the last stamp that it got from the receiver, 0: none, sent =
the time (us) since it got that, payload = what it knows of its health and its peers, as a MessagePack map"""

# On both, when a connection begins.
HELLO = 18
"""handshake: extra = cell id, commit = the id of the sender's disk, sent = 1 once that disk has accepted something,
payload = name and settings, then a proof; the caller's has number = replica called, instance = connection counter,
flags = channel"""
CHALLENGE = 20
"""handshake: payload = 32 random bytes; sender and all other fields are 0"""
PROOF = 21
"""handshake: payload = a proof; sender and all other fields are 0"""
TOKEN = 44
"""in place of TLS and the handshake: payload = the token of a dead process; sender and all other fields are 0"""

# On neither.
PROMISED = 32
"""log record only: number promised"""

FRAMES = {type: name for name, type in [*globals().items()] if name.isupper()}
"""The name of each type."""

CHANNELS = {
    "0": {ACCEPT, ACK, HEARTBEAT, HEARTBEAT_ACK, NACK, PREVOTE, PREVOTE_REPLY, PROPOSE, ENTRY, PROMISE, REJECT, RELEASE,
          REJOIN, ENLIST, ENLISTED, BORROW, LEND, BUSY, GONE},
    "1": {FETCH, LEARN, FETCHED, SNAPSHOT_FETCH, SNAPSHOT_PART, SNAPSHOT_TURN, COMPARE, STREAM_DATA, STREAM_REPLIES,
          STREAM_RESET, STREAM_WINDOW, STREAM_WATCHES, PUBLISHED, RECEIPT, AUDIENCE, PAUSE, FACTS, CLIENT_CONTROL,
          CONFIRM, CONFIRMED},
    "both": {HELLO, CHALLENGE, PROOF, TOKEN},
    "disk": {PROMISED},
}

OF_MACHINES = {*CHANNELS["0"], LEARN, CONFIRM, CONFIRMED}
"""Types that are messages of the specification, with the same name."""
OF_DRIVER = {SNAPSHOT_FETCH, SNAPSHOT_PART, SNAPSHOT_TURN, AUDIENCE, FACTS, CLIENT_CONTROL}
"""Types that the log passes on to its driver, which has the files of snapshots and the subscriptions, and judges the
cell's health."""

# --- rules for a frame that a replica of the cell has sent
OF_SENDER = {PREVOTE, PROPOSE, ACCEPT, HEARTBEAT, ENLIST, LEND, BUSY, CONFIRM}
"""Types whose number belongs to the sender."""
OF_RECEIVER = {PREVOTE_REPLY, PROMISE, ENTRY, REJECT, ACK, HEARTBEAT_ACK, NACK, REJOIN, ENLISTED, BORROW, CONFIRMED}
"""Types whose number belongs to the replica that the frame answers."""
OF_VOTERS = OF_RECEIVER - {REJOIN, ENLISTED}
"""Types that count only if the sender is a voter, with that incarnation."""
WITH_VALUE = {ACCEPT, LEARN, ENTRY}
"""Types whose payload is a value for an instance."""
WITH_NUMBER = {PREVOTE_REPLY, REJECT, ENTRY}
"""Types with a second number, in `extra`."""
WITH_PARTNERS = {PREVOTE_REPLY, PROMISE, ACK, HEARTBEAT_ACK, CONFIRMED}
"""Types whose payload, if they have one, begins with a set of replicas."""
WITH_LEASE = {ACCEPT, HEARTBEAT, LEND, GONE}
"""Types with a lease, in `extra`."""

# --- flags of STREAM_DATA
STREAM_UNMARKED = 2
"""the master does not mark the writes; without this bit it still belongs to the RESP version"""
STREAM_TRACKED = 12
"""in place of the first try: the connection is tracked, so the origin wants STREAM_UNDECLARED"""

# --- a bit of its instance
STREAM_BACKED = 1 << 30
"""after these requests had arrived, the sender would have answered a CONFIRM of the stream's master"""

# --- flags of STREAM_REPLIES
STREAM_REFUSED = 128
"""the requests without a reply have done nothing"""
STREAM_UNDECLARED = 64
"""alone: the payload is no reply, but an EXISTS of the keys that a script has read without declaring them. One without
keys stands for all. commit = an instance up to which the script has seen all writes"""

# --- flags of FETCHED
FETCHED_ALL = 0
"""all that there is, perhaps nothing"""
FETCHED_DIVERGED = 1
"""the log hash before it differs"""
FETCHED_COMPACTED = 2
"""only a snapshot has it"""
FETCHED_READING = 3
"""not the end: a long entry is being read"""

# --- flags of PAUSE and STREAM_WATCHES
PAUSE_BEGIN = 0
"""hold back new requests"""
PAUSE_END = 1
"""the master stays"""
PAUSE_QUIET = 2
"""no request is under way"""
PAUSE_ABLE = 3
"""no request is under way, and the sender can be master"""
WATCHES_ASKED = 1
"""the origin asks"""

# --- kinds of log entries
OPERATIONS = 0
"""operations"""
EPOCH = 1
"""epoch (payload: u64 number of the master that opens, then u64 FEATURES; values of earlier versions lack them. From
level 6 on a u64 follows if the master's clock may lag: by at most that many ms. From level 8 on that u64,
perhaps 0, may precede the u64 epoch and count of a PUBLISHED that no confirmed message came after)"""
NOOP = 2
"""no-op"""
MEMBERS = 3
"""members (payload: a MemberRecord for each replica; from level 3 on then the u64 founding of the cell)"""

# --- standings of a replica in a members entry
VOTER = 0
"""a member: it votes, and majorities are counted among these"""
RETURNING = 1
"""it does not vote until the master admits its new disk, which needs no request"""
LEARNER = 2
"""it follows the log and forwards clients, but votes only once a change says so; only in a managed entry"""
REMOVED = 3
"""nobody connects to it, and its id is free; only in a managed entry"""

# --- flags of a members entry, in its `count`
MEMBERS_MANAGED = 1 << 16
"""the members were changed on request, so configuration files no longer count; from level 2 on"""

# --- why a change of members does not begin
CHANGE_NOT_MASTER = 1
"""this replica is not the serving master"""
CHANGE_BUSY = 3
"""another change, or a boost, is under way"""
CHANGE_OWN = 4
"""the master itself would no longer vote"""
CHANGE_STALE = 5
"""the entry is not made from the present one: it lacks a record, has another incarnation, or a new RETURNING"""
CHANGE_ABSENT = 6
"""a new voter is not a connected learner or returning replica"""

# --- checksums of log entries
HASH_XXH64 = 0
"""XXH64"""
HASH_XXH3 = 1
"""XXH3 with 64 bits; only for operations, from level 2 on"""

# --- features that all replicas have from the first epoch on that names them
FEATURE_VERSIONS = 1
"""the versions of keys are counted"""
FEATURE_WATCHES = 2
"""the creation of keys is noted, and each epoch resets these notes"""
FEATURES = FEATURE_VERSIONS | FEATURE_WATCHES

# --- the effects of log entries on the state
RULES = 1
"""those of level 1; a change of the effects needs a level (spec/levels.py)"""

# --- generations and foundings of a cell (peers/lineage.py)
FIRST_GENERATION = 1
"""that of a cell which was neither restored nor recovered"""
FIRST_FOUNDING = 1
"""that of a cell which began below level 3; its members entries state 0"""

FRAME_MAGIC = 0x4C505846
GROUP_MAGIC = 0x474C5046
SEGMENT_MAGIC = 0x534C5046
SNAPSHOT_MAGIC = 0x4E4C5046
VERSION = 1
VERSION_CHAINED = 2  # of a frame whose checksum covers the header of its value, whose checksum covers the rest
SEGMENT_VERSION = 1
SNAPSHOT_VERSION = 2  # at level 1; each level adds one
HEADER_BYTES = 64
SEGMENT_HEADER_BYTES = 4096
VALUE_BYTES = 32
OP_BYTES = 20
ITEM_BYTES = 8
FIELD_BYTES = 24  # so that no result in a reply is longer than its step
MEMBER_BYTES = 16
STREAM_RECORD_BYTES = 16
LOGIN_PAIR_BYTES = 16
MARK_BYTES = 32
PROXY_RECORD_BYTES = 40
STEPS_TAG = 0x9D5E_7F3A_C1B8_2646  # the value of the last item of marks that have a ProxyRecord: no walk must find them
MARKED_WRITES, MARKED_READ, MARKED_REPLIES = range(3)  # the kinds of a ProxyRecord
FOUNDING_BYTES = 8
HASH_RECORD_BYTES = 16
HORIZON_BYTES = 8
PARTNERS_BYTES = 2
SERIAL_RECORD_BYTES = 24
PUBLISHED_RECORD_BYTES = 24
HASH_KNOWN = 1 << 32
SNAPSHOT_BYTES = 80
CHUNK_BYTES = 24
STATE_BYTES = 8
CREATED_BYTES = 16
ENTRY_BYTES = 24
SESSION_BYTES = 16
ENTRIES_VERSION = 3  # of the section with keys; version 2 has no forms, which are 0 there
ENTRY_BYTES_1 = 16  # in version 1 of it, which lacks `changed`
ENTRY_FORM_AT = 62  # where the form begins in `changed`
FORM_COLLECTION = 3  # the value is no string, and begins with its type (collections.py); from level 2 on
PIECE_HEAD_BYTES = 2  # of the value of a piece: 0, and the type of its collection
RAW_BYTES = 8
RAW_TREE_AT = 31  # where the tree begins in `key_size`

# --- what a step of a snapshot reports
SNAPSHOT_MORE = 0
"""it is not complete yet"""
SNAPSHOT_LAST = 1
"""that was the last chunk"""
SNAPSHOT_GIVEN_UP = 2
"""too much has changed meanwhile"""

# --- faults that a replica finds in its memory
FAULT_VALUE = 1
"""a value is corrupt"""
FAULT_KEY = 2
"""a key is corrupt"""
FAULT_DEADLINE = 3
"""an expiry time is corrupt"""
FAULT_SUM = 4
"""the entries of a database do not add up to its sum"""
FAULT_STATE = 5
"""state divergence from a majority, after the state had matched that of a peer"""
FAULT_START = 6
"""state divergence from a majority, and no peer has matched since this process started"""

# --- sections of a snapshot
SECTION_END = 0
"""the last chunk (payload: u64 digest, XXH64 of the checksums of all chunks before it, seed = cell id)"""
SECTION_ENTRIES = 1
"""keys of a database (payload: an EntryRecord for each, in the order of their hashes with the bits
reversed; the pieces of a large collection come before its key); the databases are in the order of their numbers"""
SECTION_MEMBERS = 2
"""the current members, the first chunk (payload: a value of kind 3)"""
SECTION_DATA = 3
"""the state of a program that uses the log without the database (payload: the next bytes)"""
SECTION_STATE = 4
"""what belongs to no single key, before all keys (payload: a StateRecord, then a u64 for each database: its keys,
without sessions, then CreatedRecords, which version 1 lacks); snapshots of earlier versions lack all of it"""


class Head:
    """A frame's header."""

    checksum: u64
    """XXH64 of bytes 8..length, seed = cell id; in version 2 of bytes 8..96"""
    magic: u32
    """0x4C505846 ("FXPL")"""
    version: u8
    """1; 2 if the payload is a value with an XXH3 checksum, which must be right as well"""
    type: u8
    """below"""
    sender: u8
    """replica id"""
    flags: u8
    """per type"""
    length: u32
    """of the whole frame, 64..frame_bytes_max"""
    incarnation: u16
    """of the sender"""
    check: u16
    """low bits of XXH64 of bytes 8..64 with this field 0, same seed: detects a damaged length before the replica waits
    for that many bytes"""
    number: u64
    """sequence number that the frame refers to"""
    instance: u64
    """of the log entry that the frame refers to"""
    commit: u64
    """the sender's commit index"""
    sent: u64
    """send or seal time of the proposer, echoed by the answer"""
    extra: u64
    """per type"""


class ValueHead:
    """The header of the value of a log entry; operations follow."""

    checksum: u64
    """of bytes 8.., seed = cell id"""
    time_ms: u64
    """from the log's clock"""
    epoch: u64
    """epoch in which it was proposed; for kind 3 the least epoch from then on; for kind 2 it is 0 in a gap, and
    otherwise the number at which its master opened"""
    count: u32
    """of operations; for kind 3 the level from then on, 0: level 1, plus 65536 if the members are managed"""
    kind: u16
    """0 operations, 1 epoch (payload: u64 number of the master that opens, u64 features, and from level 6 on, if its
    clock may lag, the u64 bound of that in ms; from level 8 on perhaps that and two u64 for the last
    message), 2 no-op, 3 members (payload:
    a MemberRecord for each replica; from level 3 on then the u64 founding of the cell)"""
    hash: u16
    """of the checksum: 0 XXH64, 1 XXH3 with 64 bits (only for operations, from level 2 on)"""


class MemberRecord:
    """One replica in a members entry (kind 3)."""

    replica: u8
    """id"""
    out: u8
    """its standing: 0 voter, 1 returning, 2 learner, 3 removed"""
    incarnation: u16
    """from 1; it rises whenever the replica begins to vote anew, with whichever disk"""
    text: u32
    """bytes of text that follow: the name and the addresses of the replica, with spaces between them; from level 3 on,
    if it was added on request, then the instance after which that happened"""
    disk_id: u64
    """of its data directory, 0: any"""


class HashRecord:
    """The hashes of a master's log and state, within a HEARTBEAT."""

    instance: u64
    """the last one applied"""
    hash: u32
    """the log hash: over the checksums of all entries up to there, in order"""
    state: u32
    """hash over the state after it, 0: unknown"""


class StreamRecord:
    """What ends the requests of a marked stream, in a STREAM_DATA."""

    number: u64
    """of the receiver's last ACCEPT or HEARTBEAT: only an epoch that began at this number or below may admit them"""
    origin: u64
    """names the sender's process"""


class LoginPair:
    """What ends a STREAM_DATA of a connection that has given a password."""

    login: u64
    """the one that counts at the sender"""
    other: u64
    """the one that may count under other users"""


class MarkRecord:
    """Whose writes are in a log entry: the key of an item of the operation MARKS."""

    origin: u64
    """as in StreamRecord"""
    stream: u64
    """as in STREAM_DATA"""
    request: u64
    """how many requests of the stream come before"""
    at: u32
    """offset of its first operation in the value"""
    writes: u32
    """that many requests follow each other, with one operation each; 0: it is a script, and the value of the item is
    its reply, or empty if that is too long or, below level 8, the script has published"""


class ProxyRecord:
    """Which requests of a proxy's step a log entry has: the key of an item of the operation MARKS, from level 9 on."""

    id: u64
    """of the connection, from FPL.PROXY BIND"""
    id_rest: u64
    """its other 8 bytes"""
    step: u64
    """from FPL.PROXY STEP"""
    position: u32
    """how many requests of the step come before"""
    at: u32
    """offset of the operation in the value that is its first one, or follows it"""
    count: u32
    """of requests"""
    kind: u16
    """0 writes, with one operation each; 1 a read, which is the value of the item; 2 requests whose replies are that
    value"""
    resp: u16
    """the version of the replies"""


class PositionRecord:
    """A place in the order of the messages, which is the same at all replicas."""

    epoch: u64
    """of the master that has sent them"""
    serial: u64
    """of its last frame"""
    logged: u64
    """as in PublishedRecord"""


class PublishedRecord:
    """What ends a PUBLISHED. All of it is about the frames of that epoch up to this one."""

    awaited: u64
    """the count of the last one with a message that is in no log entry, 0: none"""
    logged: u64
    """they have all messages of the entries up to this instance"""
    relays: u64
    """how many of their messages the other cells of a cluster want"""


class SerialRecord:
    """The newest PUBLISHED that a replica has had, within a PROMISE."""

    epoch: u64
    """of that frame"""
    awaited: u64
    """as in its PublishedRecord"""
    applied: u64
    """its master's last instance applied"""


class GroupHead:
    """A write group's header; frames follow."""

    checksum: u64
    """XXH64 of bytes 8..64, seed = cell id"""
    magic: u32
    """0x474C5046 ("FPLG")"""
    version: u8
    """1"""
    zeros_high: u8
    """high byte of `zeros`"""
    replica: u8
    """replica that owns the log"""
    sparse: u8
    """1: a sector's part of the group has a single bit set, so damage can make it zero"""
    length: u32
    """of the group with header and padding"""
    incarnation: u16
    """of the replica, 0: it is non-voting"""
    zeros: u16
    """sectors of 512 bytes whose part of the group is zero"""
    position: u64
    """of this header"""
    size: u64
    """bytes of frames (without header and padding)"""
    promised: u64
    """the highest number promised"""
    durable: u64
    """position known to be durable when this group was cut"""
    chosen: u64
    """the commit index"""


class SegmentHead:
    """The header of a log file, which takes 4096 bytes."""

    checksum: u64
    """XXH64 of bytes 8..4096, seed 0 (so that a foreign file can be named)"""
    magic: u32
    """0x534C5046 ("FPLS")"""
    version: u8
    """1"""
    zero: u8
    """0"""
    replica: u8
    """replica that owns the log"""
    flags: u8
    """0"""
    cell_id: u64
    """of the cell"""
    disk_id: u64
    """of the data directory"""
    number: u64
    """of the file"""
    segment_bytes: u64
    """bytes of the log in each file"""


class SnapshotHead:
    """The header of a snapshot; chunks follow. Equal states give equal bytes on all replicas."""

    checksum: u64
    """XXH64 of bytes 8..80, seed = cell id"""
    magic: u32
    """0x4E4C5046 ("FPLN")"""
    version: u32
    """1 + the level of its members entry"""
    cell_id: u64
    """of the cell"""
    instance: u64
    """the last one applied"""
    history: u64
    """the log hash: over the checksums of all entries up to there, in order; HashRecord has its low half"""
    time_ms: u64
    """the log time"""
    epoch: u64
    """grows with each mastership"""
    opened: u64
    """number at which the last of them began"""
    keys: u64
    """number of keys, also of those that have expired and are not removed yet, and of sessions"""
    state_sum: u64
    """sum over the state, as replicas compare it"""


class ChunkHead:
    """The header of a part of a snapshot."""

    checksum: u64
    """XXH64 of the rest, seed = cell id"""
    length: u32
    """bytes of payload"""
    section: u16
    """what the payload is"""
    version: u8
    """of the section"""
    database: u8
    """of the keys"""
    number: u32
    """of the chunk, from 0"""
    count: u32
    """of records"""


class StateRecord:
    """What a snapshot has besides keys."""

    stamp: u64
    """writes since versions are counted: the version of a key that the last one changed; 0: they are not counted yet"""


class CreatedRecord:
    """When keys were created in one place, or databases swapped."""

    place: u64
    """0: all places, since the epoch began; from 1 on the databases, and then the places of keys by their hashes"""
    stamp: u64
    """of the last write that did so"""


class EntryRecord:
    """A key in a snapshot; the key and the value follow."""

    key_size: u32
    """of the key"""
    value_size: u32
    """of the value"""
    deadline: u64
    """ms, 0: none"""
    changed: u64
    """`stamp` of the write that changed it last, 0: older; the two highest bits are the form of the value: how Redis
    would have stored a string after the write that made it, or 3 for a collection"""


class RawRecord:
    """A member in a piece of a large collection; its key and its value follow."""

    key_size: u32
    """of the member, field or key in a stream; the highest bit is set for the second map of a stream"""
    value_size: u32
    """of its value; 8 for a score, 0 in sets and lists"""


class SessionRecord:
    """The last request of a client's session; its reply follows."""

    number: u64
    """of the request, 0: there was none"""
    resp: u64
    """version of the reply: 2 or 3"""


class OperationHead:
    """An operation's header; items follow."""

    size: u32
    """of the whole operation"""
    count: u32
    """of items"""
    arg: i64
    """increment, time to live, deadline, offset, or another database; for APPEND the longest value allowed, 0: 8 MiB;
    for MULTIOP the lengths of its lists; for SESSION the number of the request"""
    opcode: u8
    """which operation"""
    flags: u8
    """flags of the operation"""
    database: u8
    """of its keys"""
    zero: u8
    """0"""


class RangeRecord:
    """A part of a value, in a read."""

    first: i64
    """index of its first byte or bit; a negative one counts from the end"""
    last: i64
    """index of its last one"""


class FieldRecord:
    """A step of BITFIELD; the value of its item has one after the other."""

    number: i64
    """to set or to add"""
    offset: u64
    """of the first bit"""
    action: u8
    """0 get, 1 set, 2 add"""
    is_signed: u8
    """1: the field is a signed integer"""
    bits: u8
    """of the field, 1..64"""
    overflow: u8
    """if the number does not fit: 0 wrap, 1 saturate, 2 fail"""
    zero: u32
    """0"""


class ItemHead:
    """An item's header; the key and the value follow."""

    key_size: u32
    """of the key"""
    value_size: u32
    """of the value"""
