"""What the row of an operation can say of it. The rows are in operations.py and types/."""

# The properties. Each is the set of the opcodes whose rows name it; in the compiled core it is an array of flags.
READS = set[int]()  # leaves the store unchanged, and enters the log only as a part of a write
WRITES = set[int]()

# The items. Without one of these three, an operation has exactly one item, with a key.
NO_ITEMS = set[int]()
KEYLESS = set[int]()  # the item holds something other than a key
SEVERAL_ITEMS = set[int]()
TO_DATABASE = set[int]()  # `arg` names a second database
ON_ALL_KEYS = set[int]()  # any key can affect the reply
ON_OTHER_KEYS = set[int]()  # also reads keys that its items do not name, so it needs the right to read all
ON_RANGE = set[int]()  # reads only the range of the value that its item names
WORDS = set[int]()  # the items are its keys, and the value of the first one has the request's other arguments

# Operations that contain others, their parts.
MULTIOPS = set[int]()  # a list of tests, and two lists of operations
SESSIONS = set[int]()  # opens or closes a session, or wraps one write, which may be a MultiOp
TESTS = set[int]()
SCRIPTS = set[int]()  # the master runs it, with all that contains it, and logs its writes instead

# The reply, and the time that the operation takes.
GIVES_VALUE = set[int]()  # the reply is as long as the stored value, as is that of SET with FLAG_GET
TAKES_LONG = set[int]()  # the reply is short, but the time grows with the value, if only for its checksum
DUE_TAKES_LONG = set[int]()  # finding out whether it reads an expired key takes as long as the read
VARYING = set[int]()  # replicas can reply differently: by table size, earlier reads, or a form that snapshots lack
SHOWS_IDLE = set[int]()  # a read whose reply depends on how long ago something happened
PUBLISHES = set[int]()  # sends a message, and does so only at the master that took the request
BLOCKS = set[int]()  # with FLAG_BLOCKS its client waits up to `arg` ms (0: for ever) for a reply that is not null

# Writes that the presence of their keys can show to be futile. The master answers these as reads (replica/futile.py).
NEEDS_SOURCE = set[int]()  # does nothing if all its keys are missing; with MOVES, if the first one is
NEEDS_ABSENCE = set[int]()  # does nothing if its key exists, as does SET with FLAG_NX and without FLAG_GET

# The effect on memory. As in Redis, a new deadline or name is allowed when the memory is full. So is a new session:
# clients need one to delete keys, and the number of sessions has a limit.
NEEDS_MEMORY = set[int]()  # refused when the memory is full
LENGTHENS = set[int]()  # can leave a long value under a key although the operation is short; implied by the next four
COPIES = set[int]()  # gives a key the value of other keys
MOVES = set[int]()  # takes one member from the collection of its first key to that of its second
REGROUPS = set[int]()  # changes which entries of its streams a group has yet to deliver, or has pending
FILLS = set[int]()  # pads the value with zeros up to the offset that it changes
APPENDS = set[int]()  # adds the value of its item to the stored one
KEEPS_LENGTH = set[int]()  # never shortens a value; implied by FILLS and APPENDS
EMPTIES = set[int]()  # can remove every key of a database

# The functions, by role and opcode. With `cost="lcs"` in a row, the operation's command group has `cost_lcs` in the
# reference core and `db_cost_lcs` in the compiled one. `run` defaults to the name of the operation. The other roles
# are optional: without them the properties decide. commands/call.pyx of the compiled core has the signatures.
FUNCTIONS: dict[str, dict[int, str]] = {
    "run": {},  # executes it
    "check": {},  # validates its flags, `arg` and item when it arrives from a peer
    "length": {},  # returns the least length of the value after it
    "handled": {},  # bounds the bytes that it returns and reads. Never change it within a level: MultiOps depend on it
    "bound": {},  # bounds a reply that does not depend on the values of its keys
    "cost": {},  # estimates its time
    "visits": {},  # bounds the members of collections that it returns or visits. The same holds as for "handled"
}

LEVELS: dict[int, int] = {}  # by opcode: the level that brought it (levels.py). A cell below that level refuses it
LEAST: dict[int, tuple[int, int]] = {}  # by opcode of WORDS: its least numbers of keys and of words


def row(
    opcode: int, *properties: set[int], level: int = 1, keys: int = 1, words: int = 0, **functions: str
) -> int:
    """Define an operation. `keys` and `words` are the least numbers that one of WORDS has."""
    LEVELS[opcode] = level
    if any(opcodes is WORDS for opcodes in properties):
        LEAST[opcode] = keys, words
    if keys > 1:
        SEVERAL_ITEMS.add(opcode)
    for opcodes in properties:
        opcodes.add(opcode)
    for role, name in functions.items():
        FUNCTIONS[role][opcode] = name
    return opcode


FLAG_BLOCKS = 128  # of an operation of BLOCKS
