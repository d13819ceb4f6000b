"""The table of users (spec/rights.py) is an entry of a database that no client can select.

So snapshots, checksums and the scrubber work as for keys. No request encodes OP_USERS: the driver makes it.
"""

from ...codec.reply import integer
from ...codec.users import table_revision
from ...spec.limits import USERS_AT
from ..store.databases import Databases
from .call import Call

KEY = b"users"


def stored_users(all: Databases) -> bytes:
    """Return the table, or nothing if the log has had none."""
    return all.has_keys(USERS_AT) and all.of(USERS_AT).whole(KEY) or b""


def run_users(call: Call) -> bytes:
    """Replace the table if it still has the revision from which the new one was made."""
    if table_revision(stored_users(call.all)) != call.arg:
        return integer(0)
    call.all.of(USERS_AT).put(KEY, call.items[0][1], 0)
    call.all.has_new_users = True
    return integer(1)
