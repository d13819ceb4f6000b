"""The error replies that code shares or recognises, each with its limit and its outcome.

The compiled core has `REPLY_ERR_X` for each.
"""

from .limits import (
    CALL_ARGUMENTS_MAX,
    CALL_BYTES_MAX,
    LARGE_WORDS_MAX,
    LCS_WORK_MAX,
    LIBRARIES_BYTES_MAX,
    PATTERN_BYTES_MAX,
    REQUEST_KEYS_MAX,
    SESSION_REPLY_BYTES_MAX,
    SESSION_SHORT_BYTES_MAX,
    SESSIONS_MAX,
    USUAL_REQUEST_BYTES_MAX,
)
from .operations import (
    AFFORDED_MAX,
    BITOP_BYTES_MAX,
    CHANGED_MAX,
    HANDLED_BYTES_MAX,
    PARTS_BYTES_MAX,
    PARTS_MAX,
    REPLY_BYTES_MAX,
    SCRIPT_COST_MAX,
    VISITED_MAX,
)
from .outcomes import Outcome, error
from .pushes import SUBSCRIBE_ARGUMENTS_MAX, SUBSCRIBE_BYTES_MAX
from .refusals import refusal

_UNDONE = Outcome.UNDONE
_TOO_MUCH = Outcome.UNDONE | Outcome.TOO_MUCH
_OUT_OF_TIME = Outcome.TOO_MUCH | Outcome.OUT_OF_TIME

# The beginnings of errors.
ERR_NOTHING_DONE = error(b"-ERR nothing was done", Outcome.UNDONE)  # then a colon, and the reason
ERR_DISCARDED = b"-EXECABORT Transaction discarded because of: "  # then another error, without its dash

ERR_INTEGER = b"-ERR value is not an integer or out of range\r\n"
ERR_WITNESS = error(  # the address follows, or "unknown"
    b"-ERR this replica is a witness, and has no data: the master is ", Outcome.ELSEWHERE
)
ERR_OVERFLOW = b"-ERR increment or decrement would overflow\r\n"
ERR_TOO_LONG = refusal("value_size", b"-ERR string exceeds maximum allowed size (proto-max-bulk-len)\r\n")
ERR_REPLY_HEAD, ERR_REPLY_TAIL = b"-ERR reply too large: at most ", b" bytes of values\r\n"  # around the limit
ERR_REPLY = refusal("reply_size", ERR_REPLY_HEAD + b"%d" + ERR_REPLY_TAIL) % REPLY_BYTES_MAX
ERR_HANDLED = refusal(
    "transaction_size", b"-ERR nothing was done: a transaction may return and copy at most %d bytes of values\r\n",
    _TOO_MUCH
) % HANDLED_BYTES_MAX
ERR_VISITED = refusal(
    "work",
    b"-ERR nothing was done: a command may visit at most %d members (fewer with look-ups or scores), use a range, a "
    b"count or a SCAN form\r\n", _UNDONE
) % VISITED_MAX
ERR_LONG_READ = refusal(
    "work",
    b"-ERR nothing was done: a command may visit at most as many members as take a third of election_timeout_ms, use "
    b"a range, a count or a SCAN form\r\n", _UNDONE
)
ERR_SKIPPED = refusal(
    "work",
    b"-ERR nothing was done: a command may skip only so many fields that have expired, try again when the cell has "
    b"removed them\r\n", _UNDONE
)
ERR_CHANGED = refusal(
    "work",
    b"-ERR nothing was done: a command may add or remove at most %d members, divide it into smaller requests\r\n",
    _UNDONE
) % CHANGED_MAX
ERR_COMBINED = refusal(
    "work", b"-ERR nothing was done: a command may merge at most %d members, use a SCAN form on each key\r\n", _UNDONE
) % CHANGED_MAX
ERR_AFFORDED = refusal(
    "work", b"-ERR this command was not done: the earlier ones of its transaction have visited more than %d members\r\n"
) % AFFORDED_MAX
ERR_WRONGTYPE = b"-WRONGTYPE Operation against a key holding the wrong kind of value\r\n"
ERR_POSITIVE = b"-ERR value is out of range, must be positive\r\n"
ERR_NUMKEYS = b"-ERR numkeys should be greater than 0\r\n"
ERR_COUNT = b"-ERR count should be greater than 0\r\n"
ERR_TIMEOUT_REAL = b"-ERR timeout is not a float or out of range\r\n"
ERR_TIMEOUT_INTEGER = b"-ERR timeout is not an integer or out of range\r\n"
ERR_TIMEOUT_NEGATIVE = b"-ERR timeout is negative\r\n"
ERR_TIMEOUT_RANGE = b"-ERR timeout is out of range\r\n"
ERR_TIME = b"-ERR invalid expire time in 'getex' command\r\n"
ERR_SYNTAX = b"-ERR syntax error\r\n"
ERR_REAL = b"-ERR value is not a valid float\r\n"
ERR_INFINITE = b"-ERR increment would produce NaN or Infinity\r\n"
ERR_LCS = refusal(
    "work", b"-ERR values too long for LCS: the product of their lengths is at most %d\r\n"
) % LCS_WORK_MAX
ERR_BITOP = refusal("work", b"-ERR values too long for BITOP: at most %d bytes in all\r\n") % BITOP_BYTES_MAX
ERR_DIGEST = b"-ERR must be exactly 16 hexadecimal characters\r\n"
ERR_CONDITION = b"-ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE\r\n"
ERR_CONDITION_TYPE = b"-ERR Key should be of string type if conditions are specified\r\n"
ERR_MSETEX_COUNT = b"-ERR invalid numkeys value\r\n"
ERR_MSETEX_PAIRS = b"-ERR wrong number of key-value pairs\r\n"
ERR_INCREX_BOUNDS = b"-ERR LBOUND can't be greater than UBOUND\r\n"
ERR_INCREX_ENX = b"-ERR ENX flag requires an expiration\r\n"
ERR_INCREX_INCREMENT = b"-ERR BYFLOAT increment cannot be Infinity\r\n"
ERR_INCREX_VALUE = b"-ERR value cannot be Infinity\r\n"
ERR_INCREX_APPLIED = b"-ERR applied increment would overflow\r\n"
ERR_INCREX_APPLIED_REAL = b"-ERR applied increment would be Infinity\r\n"
ERR_NO_KEY = b"-ERR no such key\r\n"
ERR_OPERATION = b"-ERR unknown operation\r\n"
ERR_NO_TEXT = b"-ERR Not an sds encoded string.\r\n"
ERR_PATTERN = refusal("arguments", b"-ERR a pattern has at most %d bytes\r\n") % PATTERN_BYTES_MAX
ERR_WORK = refusal("work", b"-ERR this pattern takes too long: shorten the part between its stars\r\n")
ERR_TRIMMED = (
    b"-TRIMMED this replica no longer has all changes after the cursor: try another one, or take a new cursor and "
    b"read the keys again\r\n"
)
ERR_NO_HISTORY = (
    b"-NOHISTORY the cursor is of another cell, or from before a restore, a recovery or FPL.STOPCHANGES: take a new "
    b"cursor and read the keys again\r\n"
)
ERR_BEHIND = b"-TRYAGAIN this replica has not reached the cursor yet\r\n"
ERR_STRANDED = b"-TRYAGAIN this replica has lagged behind its master for wait_master_ms\r\n"
ERR_NO_LONG_STEP = refusal(
    "waiting", b"-TRYAGAIN the request got no long step within write_timeout_ms, nothing was done\r\n", _UNDONE
)
ERR_NO_TURN = refusal(
    "waiting", b"-TRYAGAIN the request got no turn within write_timeout_ms, nothing was done\r\n", _UNDONE
)
ERR_NOT_FREED = refusal(
    "memory", b"-TRYAGAIN too little memory was freed within write_timeout_ms, nothing was done\r\n", _UNDONE
)
ERR_STILL_MOVING = refusal(
    "waiting", b"-TRYAGAIN a move of slots did not end within write_timeout_ms, nothing was done\r\n", _UNDONE
)
ERR_NO_WATCHING = b"-NOPERM this user has no permissions to run the 'fpl.changes' command\r\n"
ERR_KEYS = refusal("reply_size", b"-ERR too many keys for KEYS, use SCAN\r\n")
ERR_RANDOM = refusal("work", b"-ERR too few keys are left for RANDOMKEY, use SCAN\r\n")
ERR_BUSY = b"-BUSYKEY Target key name already exists.\r\n"
ERR_TTL = b"-ERR Invalid TTL value, must be >= 0\r\n"
ERR_DUMP = b"-ERR DUMP payload version or checksum are wrong\r\n"
ERR_DATA = b"-ERR Bad data format\r\n"
ERR_IDLETIME = (
    b"-ERR An LFU maxmemory policy is selected, idle time not tracked. Please note that when switching between "
    b"policies at runtime LRU and LFU data will take some time to adjust.\r\n"
)
ERR_FREQ = (
    b"-ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching "
    b"between policies at runtime LRU and LFU data will take some time to adjust.\r\n"
)
ERR_NO_SESSION = error(
    b"-NOSESSION nothing was done: this session has expired, was closed, or never began\r\n", Outcome.SESSION_ENDED
)
ERR_SESSIONS = refusal("sessions", b"-ERR too many sessions: at most %d\r\n", Outcome.WITHOUT_SESSION) % SESSIONS_MAX
ERR_SESSION_EXEC = error(b"-TRYAGAIN nothing was done: only the master executes EXEC in a session\r\n", _UNDONE)
ERR_SESSION_LATE = error(b"-ERR nothing was done: in a session, a transaction can change only data\r\n", _UNDONE)
ERR_NOT_IN_SESSION = error(b"-ERR this command is not allowed in FPL.SESSION\r\n", Outcome.WITHOUT_SESSION)
ERR_IDLE_IN_SESSION = error(
    b"-ERR reads of idle times are not allowed in a write of FPL.SESSION that may block\r\n", Outcome.WITHOUT_SESSION
)
ERR_SETTLED = b"-NOTDONE "  # the reply of a number that SETTLE has used up begins so, and ends with its token
ERR_EARLIER = error(b"-ERR nothing was done: this session has had a later request\r\n", _UNDONE)
ERR_OTHER_RESP = error(b"-ERR this was done, but its reply is in another version of RESP\r\n", Outcome.DONE)
_NOT_KEPT = refusal(
    "sessions", b"-ERR this was done, but its reply is too long to be repeated: at most %d bytes\r\n", Outcome.DONE
)
ERR_NOT_KEPT, ERR_NOT_SHORT = _NOT_KEPT % SESSION_REPLY_BYTES_MAX, _NOT_KEPT % SESSION_SHORT_BYTES_MAX
ERR_REPLY_LOST = error(b"-ERR this was done, but a failover has lost its reply\r\n", Outcome.DONE)
ERR_CALL = refusal(
    "arguments", b"-ERR this command takes at most %d arguments of %d bytes in all\r\n"
) % (CALL_ARGUMENTS_MAX, CALL_BYTES_MAX)
ERR_SUBSCRIBE = refusal(
    "arguments", b"-ERR this command takes at most %d arguments of %d bytes in all; divide it\r\n"
) % (SUBSCRIBE_ARGUMENTS_MAX, SUBSCRIBE_BYTES_MAX)
ERR_STOPPED = b"-ERR not done: a limit has refused an earlier command\r\n"  # at most REPLY_SHORT bytes
ERR_INSIDE = error(b"-ERR this command is not allowed in FPL.MULTIOP\r\n", Outcome.WITHOUT_MULTIOP)
ERR_PARTS = refusal(
    "transaction_size",
    b"-ERR FPL.MULTIOP takes at most %d tests and commands of %d bytes in all, or a higher value_bytes_max; divide "
    b"it\r\n", Outcome.TOO_LONG
) % (PARTS_MAX, PARTS_BYTES_MAX)
ERR_NOT_LARGE = refusal(
    "arguments",
    b"-ERR only strings and the values of hashes may be large: a command of more than %d bytes must store these, with "
    b"at most %d arguments; divide it\r\n"
) % (USUAL_REQUEST_BYTES_MAX, LARGE_WORDS_MAX)
ERR_POSITION = refusal("arguments", b"-ERR the position is too long: at most 64 KiB\r\n")
ERR_REPLICA = b"-READONLY You can't write against a cell that follows a Redis: see `import --cutover`\r\n"
ERR_LEVEL = error(
    b"-ERR nothing was done: this command needs a higher level of the cell. When all replicas run the new version, "
    b"raise it with `fastpaxos-live upgrade finish`\r\n", _UNDONE
)
ERR_EXEC_LEVEL = ERR_DISCARDED + ERR_LEVEL[1:]
ERR_SCRIPT_BUDGET = refusal(
    "time",
    b"-ERR nothing was done: the commands of the script exceed its budget of about %d ms, divide it into smaller "
    b"requests\r\n", _TOO_MUCH
) % (SCRIPT_COST_MAX // 1000000)
ERR_OVERSHOOT = refusal(
    "memory", b"-OOM nothing was done: this would take the used memory far beyond 'maxmemory'\r\n", _TOO_MUCH
)
ERR_HUGE = refusal(
    "container_memory",
    b"-OOM nothing was done: the replica's container has too little memory left for so large a write\r\n", _UNDONE
)
ERR_SCRIPT_WRITES = refusal(
    "transaction_size",
    b"-ERR nothing was done: the writes of a request may have %d bytes in all, or a higher value_bytes_max for "
    b"strings and hashes; divide it\r\n", _TOO_MUCH
) % PARTS_BYTES_MAX
ERR_SCRIPT_REPLY = refusal(
    "reply_size", b"-ERR nothing was done: the reply to a request may have %d bytes; ask for it in pages\r\n", _TOO_MUCH
) % REPLY_BYTES_MAX
ERR_SCRIPT_UNKNOWN = b"-ERR Unknown Redis command called from script\r\n"
ERR_SCRIPT_ARITY = b"-ERR Wrong number of args calling Redis command from script\r\n"
ERR_SCRIPT_BARRED = b"-ERR This Redis command is not allowed from script\r\n"
ERR_SCRIPT_WRITE = b"-ERR Write commands are not allowed from read-only scripts.\r\n"
ERR_SCRIPT_ARGUMENT = refusal(
    "value_size",
    b"-ERR an argument of a command of the script is longer than value_bytes_max; raise that in [limits]\r\n"
)
ERR_SCRIPT_DENIED = b"-ERR ACL failure in script: "  # in a script this takes the place of -NOPERM
ERR_SCRIPT_COMMAND = ERR_SCRIPT_DENIED + b"%s has no permissions to run the '%s' command\r\n"  # the user, the command
ERR_SCRIPT_KEY = ERR_SCRIPT_DENIED + b"No permissions to access a key\r\n"
ERR_SCRIPT_CHANNEL = ERR_SCRIPT_DENIED + b"No permissions to access a channel\r\n"
ERR_NO_AUTH = b"-NOAUTH Authentication required.\r\n"
ERR_COMMAND_DENIED = b"-NOPERM %s has no permissions to run the '%s' command\r\n"
error(ERR_COMMAND_DENIED % (b"%s", b"fpl.session"), Outcome.WITHOUT_SESSION)
error(ERR_COMMAND_DENIED % (b"%s", b"fpl.multiop"), Outcome.WITHOUT_MULTIOP)
ERR_KEY_DENIED = b"-NOPERM No permissions to access a key\r\n"
ERR_CHANNEL_DENIED = b"-NOPERM No permissions to access a channel\r\n"
ERR_USERS_UNKNOWN = error(b"-TRYAGAIN this replica does not know the users yet, nothing was done\r\n", _UNDONE)
ERR_OFFSET = b"-ERR bit offset is not an integer or out of range\r\n"
ERR_INDEX = b"-ERR DB index is out of range\r\n"
ERR_SAME = b"-ERR source and destination objects are the same\r\n"

ERR_CROSSSLOT = error(b"-CROSSSLOT Keys in request don't hash to the same slot\r\n", Outcome.TOO_MUCH)
ERR_UNSERVED = b"-CLUSTERDOWN Hash slot not served\r\n"
ERR_SUSPENDED = b"-CLUSTERDOWN This cell was restored or recovered: run `fastpaxos-live cluster repair`\r\n"
ERR_SCRIPT_SLOT = b"-ERR Script attempted to access a non local key in a cluster node\r\n"
ERR_CLUSTER_SWAPDB = b"-ERR SWAPDB is not allowed in cluster mode\r\n"
ERR_CLUSTER_SORT = b"-ERR SORT with GET, or with a pattern in BY, is denied in cluster mode\r\n"
ERR_CLUSTER_FLUSH = error(
    b"-ERR nothing was done: slots are moving to this cell, try again when they have arrived\r\n", _UNDONE
)

# Refusals at admission.
ERR_PROXY_TOO_LARGE = refusal(
    "request_size", b"-ERR request too large: the proxy takes a quarter of its --memory, and at most 128 MiB\r\n",
    Outcome.TOO_LARGE | Outcome.TOO_LONG
)
ERR_TOO_LARGE = refusal(
    "request_size",
    b"-ERR request too large: at most %d bytes an argument and %d in all, which [limits] value_bytes_max and "
    b"request_bytes_max set\r\n", Outcome.TOO_LARGE | Outcome.TOO_LONG
)
ERR_MANY_KEYS = refusal(
    "arguments", b"-ERR too many keys: a request or a transaction has at most %d; divide it\r\n", Outcome.TOO_LONG
) % REQUEST_KEYS_MAX
ERR_MEMORY = refusal("memory", b"-OOM command not allowed when used memory > 'maxmemory'.\r\n", Outcome.NO_ROOM)
ERR_COST = refusal(
    "work", b"-ERR nothing was done: this would hold up the cell for too long, divide it into smaller requests\r\n",
    _TOO_MUCH
)
# For a transaction, this takes the place of an error's last two bytes: redis-py makes one of each pipeline by default.
ADVICE_PIPELINE = b"; or do without MULTI (in redis-py: pipeline(transaction=False))\r\n"
ERR_LONG_TRANSACTION = refusal(
    "transaction_size", b"-ERR a transaction has at most %d bytes, or a higher value_bytes_max; divide it"
) % PARTS_BYTES_MAX + ADVICE_PIPELINE
ERR_TRANSACTION_KEYS = ERR_MANY_KEYS[:-2] + ADVICE_PIPELINE
ERR_EXEC_MEMORY = ERR_DISCARDED + ERR_MEMORY[1:]

# Transactions.
ERR_NESTED = b"-ERR MULTI calls can not be nested\r\n"
ERR_WATCH = b"-ERR WATCH inside MULTI is not allowed\r\n"
ERR_ALONE = b"-ERR Command not allowed inside a transaction\r\n"
ERR_ABORTED = b"-EXECABORT Transaction discarded because of previous errors.\r\n"
ERR_EXEC = b"-ERR EXEC without MULTI\r\n"
ERR_EXEC_ARITY = ERR_DISCARDED + b"wrong number of arguments for 'exec' command\r\n"
ERR_DISCARD = b"-ERR DISCARD without MULTI\r\n"

# Outages. The reasons are in the order of their numbers in replica/replies.
_REASONS = (
    b"the master changed", b"no majority answered within write_timeout_ms", b"the connection to the master broke",
    b"the replies were not taken", b"the replica has closed this connection", b"this replica hears no majority",
    b"the log does not advance", b"the client hung up during an outage",
)  # fmt: skip
ERR_TRY_AGAIN = error(b"-TRYAGAIN %s, nothing was done\r\n", Outcome.UNDONE)
ERR_IN_DOUBT = error(b"-UNKNOWN %s, it is not known whether this was done\r\n", Outcome.IN_DOUBT)
ERR_NOT_DONE = tuple(ERR_TRY_AGAIN % reason for reason in _REASONS)
ERR_UNKNOWN = tuple(ERR_IN_DOUBT % reason for reason in _REASONS)
ERR_STOPPING = ERR_TRY_AGAIN % b"this replica is stopping"
ERR_NO_MASTER = b"-CLUSTERDOWN The cell has no master\r\n"
ERR_DISK_FULL = error(b"-ERR disk full, nothing was done\r\n", Outcome.NO_ROOM)
ERR_DISK_LOST = error(b"-ERR disk lost, nothing was done\r\n", Outcome.NO_ROOM)

# Connections.
ERR_NEEDS_TLS = b"-ERR this port needs TLS: use rediss://, or redis-cli --tls\r\n"
ERR_NOT_HERE = b"-ERR this command is not forwarded\r\n"
ERR_NO_MEMBER = b"-ERR no member has this address for clients or for admin HTTP\r\n"
ERR_NO_ROUTE = b"-ERR %s can't connect there, either: %s\r\n"  # FPL.TUNNEL has failed for a member that may be down
ERR_MESSAGES_BEHIND = b"-NOMESSAGES this replica has not reached that position yet\r\n"

# Refusals of scripts and libraries.
ERR_BUSY_MS = refusal(
    "time",
    b"-ERR nothing was done: the request exceeded its budget of %d ms, which [limits] busy_ms_max sets, up to a "
    b"quarter of write_timeout_ms\r\n", _UNDONE | _OUT_OF_TIME
)
ERR_SHORT_STEP = refusal(
    "time", b"-ERR nothing was done: the request exceeded its budget of about %d ms. A higher [limits] busy_ms_max "
    b"allows more\r\n", _UNDONE | _OUT_OF_TIME
)
ERR_RELOADING = refusal(
    "time",
    b"-ERR nothing was done: the top-level code of the libraries takes longer than [limits] busy_ms_max sets. Send "
    b"the request again: the master goes on where it has stopped\r\n", _TOO_MUCH
)
ERR_SCRIPT_HEAD = b"-ERR the script "
ERR_LIBRARY_HEAD = refusal("interpreter", b"-ERR FUNCTION LOAD timeout: the library ", _OUT_OF_TIME)  # in its place
_BUDGET = ERR_SCRIPT_HEAD + b"exceeded its budget of %s, and has changed nothing\r\n"
ERR_BUDGET_STEPS = refusal("time", _BUDGET % b"%d steps", _OUT_OF_TIME)
ERR_BUDGET_TIME = refusal("time", _BUDGET % b"%d ms", _OUT_OF_TIME)
ERR_BUDGET_MEMORY = refusal("interpreter", _BUDGET % b"%d MiB of memory", _OUT_OF_TIME)
ERR_BUDGET_CALLS = refusal("interpreter", _BUDGET % b"calls", _OUT_OF_TIME)
ERR_BUDGET_STACK = refusal("interpreter", _BUDGET % b"stack space", _OUT_OF_TIME)
ERR_BESIDE = error(
    b"-ERR nothing was done: FPL.CURSOR and FPL.STOPCHANGES can't share a transaction with a script\r\n", _TOO_MUCH
)
ERR_NO_INTERPRETER = ERR_NOTHING_DONE + b": the interpreter could not be started\r\n"
ERR_LIBRARIES = refusal(
    "stored_scripts", b"-ERR libraries may take %d bytes in all: FUNCTION DELETE removes one\r\n"
) % LIBRARIES_BYTES_MAX
ERR_PAYLOAD = refusal(
    "stored_scripts",
    b"-ERR the libraries of a payload have at most %d bytes; use FUNCTION LIST WITHCODE and FUNCTION LOAD\r\n"
)

# Refusals of the commands that Python answers.
ERR_ARGUMENTS = refusal("arguments", b"-ERR this command takes at most %d arguments; divide it\r\n")
ERR_RULES = refusal(
    "arguments",
    b"-ERR this command takes at most %d bytes, %d in a rule, and %d rules that are no patterns; divide it\r\n"
)
ERR_CLIENT_NAME = refusal("arguments", b"-ERR Client names have at most %d bytes\r\n")
ERR_ATTRIBUTE = refusal("arguments", b"-ERR %b has at most %d bytes\r\n")
ERR_NAME_PATTERN = refusal("arguments", b"-ERR a pattern has at most %d bytes\r\n")
ERR_PATTERNS = refusal("arguments", b"-ERR at most %d patterns in a request\r\n")
ERR_LISTED = refusal("reply_size", b"-ERR a script can't list more than %d channels; ask outside of it\r\n")
ERR_CHANNELS_REPLY = refusal("reply_size", b"-ERR reply too large: at most %d bytes; ask with a narrower pattern\r\n")
ERR_USERS_SIZE = refusal("users", b"-ERR nothing was done: all users together may take %d bytes\r\n", _UNDONE)
ERR_USERS_BUSY = refusal("users", b"-TRYAGAIN too many changes of users wait, nothing was done\r\n", _UNDONE)
ERR_CHANNEL_NAME = refusal("subscriptions", b"-ERR nothing was done: a %b has at most %d bytes\r\n", _UNDONE)
ERR_SUBSCRIPTIONS = refusal(
    "subscriptions", b"-ERR nothing was done: a connection has at most %d subscriptions; use another one\r\n", _UNDONE
)
ERR_SUBSCRIBED_BYTES = refusal(
    "subscriptions",
    b"-ERR nothing was done: the subscriptions of a connection have at most %d bytes; use another one\r\n", _UNDONE
)
ERR_ALL_SUBSCRIBED_BYTES = refusal(
    "subscriptions",
    b"-ERR nothing was done: the subscriptions at a replica take at most %d bytes; use another one\r\n", _UNDONE
)
ERR_PREFIXES = refusal(
    "subscriptions", b"-ERR a connection has at most %d prefixes; use shorter ones, which cover more\r\n"
)
ERR_ALL_PREFIXES = refusal("subscriptions", b"-ERR the prefixes at a replica take at most %d bytes\r\n")

# The ways around limits. From LEVEL_ADVICE on, one of them takes the place of the error's last two bytes.
ADVICE_PAGES = b"; ask for fewer at a time, or use a range, a count or a SCAN form\r\n"
ADVICE_STEPS = b"; store the result for some of the keys, and combine that with the others\r\n"
ADVICE_CLIENT = b"; read the data, and compute this in the client\r\n"
ADVICE_PENDING = b"; XAUTOCLAIM or XACK some of this consumer's entries first\r\n"
ADVICE_VALUE = b"; use several keys, or raise [limits] value_bytes_max\r\n"
ERR_VALUE = ERR_TOO_LONG[:-2] + ADVICE_VALUE  # for a request that does not get into the log, and that Redis would take
