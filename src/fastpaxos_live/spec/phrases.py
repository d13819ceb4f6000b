"""The parts of error replies by which clients decide what to do next.

Released clients look for these phrases, and today's client meets the replicas of earlier releases. So an error that
has a phrase keeps it, whatever else changes in its text. Codes such as ERR are left out, since redis-py removes some.
"""

# --- what became of a request
NOTHING_DONE = "nothing was done"
IN_DOUBT = "whether this was done"
"""follows the code UNKNOWN"""
DONE = "this was done"
"""begins the errors of a session that can't repeat a reply"""
SESSION_ENDED = f"NOSESSION {NOTHING_DONE}"

# --- connections
CLIENTS_FULL = "max number of clients reached"
NEEDS_TLS = "this port needs TLS"
WRONG_PASSWORD = "invalid username-password"
UNKNOWN_COMMAND = "unknown command"
WITNESS = "this replica is a witness"
"""begins the refusal of a request about data, which another replica can execute"""
NO_MEMBER = "no member has this address"
NO_ROUTE = "can't connect there, either"
"""FPL.TUNNEL has failed for a member that may be down"""
BEHIND = "has not reached that position"
"""FPL.PROXY RESUME may succeed at this replica later"""

# --- sessions
WITHOUT_SESSION = (
    "too many sessions", "'fpl.session' command", "in a write of FPL.SESSION", "allowed in FPL.SESSION")
"""the cell refuses the session, but not the request in it"""

# --- requests that a MultiOp can't hold, although their commands may be right
NOT_INSIDE = "not allowed in FPL.MULTIOP"
WITHOUT_MULTIOP = (NOT_INSIDE, "'fpl.multiop' command", f"{UNKNOWN_COMMAND} 'FPL.")
"""a MultiOp is not for this command, this user or this server"""
WITHOUT_PIPELINED = ("syntax error", "needs a higher level")
"""the cell may not know the word PIPELINED"""
TOO_LARGE = "request too large"
"""of one argument, or of all together"""
TOO_LONG = (TOO_LARGE, "FPL.MULTIOP takes at most", "too many keys: a request")
"""one request can't carry so much"""
CROSS_SLOT = "hash to the same slot"
OUT_OF_TIME = "exceeded its budget"
OVERSHOOT = "far beyond 'maxmemory'"
TOO_MUCH = (
    CROSS_SLOT, OUT_OF_TIME, OVERSHOOT, "exceed its budget", "hold up the cell for too long",
    "a transaction may return and copy", "the writes of a request may have", "the reply to a request may have",
    "can't share a transaction", "the libraries takes longer")
"""the commands can't run at one moment, but perhaps one after the other"""
