"""Users and their rights, as both cores read them. docs/internals/access.md has the reasons.

All users are one value of the replicated state, the *table*: a UsersHead, its LoginRecords, its RuleRecords, each with
its text behind it, and then names, password hashes and rules as `ACL` shows them, which no core reads. That part
also has the settings that the log holds.

A *login* is a number for one way to authenticate: a user with one of its passwords. A connection has a login, and each
of its requests gets the rights that the table has for that login at that moment, or none. One that has given a
password has two: that of the password, and that of its user's `nopass`, which any password fits. The valid one counts.
"""

from .formats import u32, u64

CATEGORIES = (
    "keyspace", "read", "write", "set", "sortedset", "list", "hash", "string", "bitmap", "hyperloglog", "geo", "stream",
    "pubsub", "admin", "fast", "slow", "blocking", "dangerous", "connection", "transaction", "scripting",
)  # fmt: skip
"""Those of Redis. A table has their positions as bits, so a new one comes last."""

CATEGORY_WRITE = 1 << CATEGORIES.index("write")

TWINS = {
    "fpl.changes": "scan",
    "fpl.cluster|call": "replicaof sync cluster|meet cluster|forget cluster|setslot cluster|reset",
    "fpl.config|get": "config|get",
    "fpl.config|reset": "config|set",
    "fpl.config|set": "config|set",
    "fpl.config|try": "config|set",
    "fpl.cursor": "scan",
    "fpl.follow": "replicaof",
    "fpl.member|cell": "config|get",
    "fpl.member|change": "replicaof sync failover cluster|meet cluster|forget",
    "fpl.member|list": "cluster|nodes or role",
    "fpl.proxy|master": "cluster|nodes or role",
    "fpl.proxy|resume": "subscribe or psubscribe or ssubscribe",
    "fpl.stopchanges": "config|set",
    "fpl.tunnel|open": "replicaof sync",
    "fpl.tunnel|send": "replicaof sync",
    "fpl.upgrade": "config|set",
}
"""For an own command, its twins: the commands that give the same power in Redis.

Rules that were written for Redis can't name an own command. So a category grants one only if the same selector allows
all of its twins, or all on one side of an "or". A rule that names the command needs no twin.
"""
VALUE_TWINS = "get or set"  # of the test IF VALUE in FPL.MULTIOP, by which a user can find out a value

LOGIN_UNNAMED = 0  # of a new stream
LOGIN_ANONYMOUS = 1  # of a connection without AUTH, and of the default user while it has `nopass`
LOGIN_CELL = 2  # of another cell of the cluster. It has no user, and no right that a rule could give
LOGIN_MASTER = 3  # of the master itself, when it ends a trial. It has all rights, and no password leads to it
LOGIN_PAIR = 4  # only in a STREAM_DATA, which then ends with the two logins of its connection
CELL_USER = b"fastpaxos cell"  # in its AUTH. The name of no user has a space
LOGIN_BITS = 62  # as many as a frame has for it
DEFAULT_USER = 1  # its id. Those of other users are never used again

# Kinds of rules. The rules of a user are one or more selectors; a request needs one selector that allows all of it.
RULE_SELECTOR = 0  # begins the next selector
RULE_ALLOW = 1  # the commands of the categories in `bits`, or the one in the text: "GET", "CONFIG|GET"
RULE_DENY = 2  # names commands as RULE_ALLOW does. The last rule that matches decides
RULE_KEYS = 3  # the keys or channels that match the text, for the uses in `bits`; with KEYS_ALL, all
RULE_NAME = 4  # the text is the user's name, up to DENIAL_BYTES_MAX, for errors. Only the first rule can be this

KEY_READ = 1  # the reply may show something of the value
KEY_WRITE = 2
KEYS_ALL = 4
KEY_VARIES = 8  # of a command: its options decide
KEY_CHANNEL = 16  # it is no key, but a channel
KEY_PATTERN = 32  # with KEY_CHANNEL: a pattern of channels, which a rule must have literally

# Why a request is refused. Among selectors, the highest one is reported.
DENIED_COMMAND = 1
DENIED_KEY = 2
DENIED_COST = 3  # to match its keys would take too long
DENIED_LOGIN = 4
DENIED_CHANNEL = 5

USERS_DELETE = 1  # flag of OP_USERS: it needs the right to ACL DELUSER, not to ACL SETUSER
USERS_SETTINGS = 2  # flag of OP_USERS: it needs the right to CONFIG SET; from LEVEL_SETTINGS on
USERS_BYTES_MAX = 512 << 10  # of the table: a few thousand users, which a replica reads in milliseconds

# A *stranger* is a connection whose login has no user.
STRANGER_ARGUMENTS_MAX = 10  # as in Redis
STRANGER_BULK_BYTES_MAX = 16 << 10  # as in Redis
STRANGER_OUTPUT_BYTES_MAX = 64 << 10  # of replies that it has not read
STRANGER_US = 10_000_000  # for its AUTH
STRANGERS_US = 1_000_000  # between two checks of all connections
DENIALS_MAX = 256  # that wait for the driver's ACL LOG; more replace the oldest
DENIAL_BYTES_MAX = 128  # of the key in one


class UsersHead:
    """The beginning of the table."""

    revision: u64
    """how many changes there have been"""
    logins: u32
    """number of LoginRecords"""
    rules: u32
    """number of RuleRecords"""


class LoginRecord:
    """A login that is valid; they are sorted."""

    login: u64
    """its number"""
    user: u32
    """the id of its user"""
    is_free: u32
    """1: the user may do everything"""
    first: u32
    """index of the user's first rule"""
    count: u32
    """number of its rules"""


class RuleRecord:
    """A rule; its text follows."""

    kind: u32
    """RULE_SELECTOR and so on"""
    bits: u32
    """categories, or uses of keys"""
    size: u64
    """of the text"""
