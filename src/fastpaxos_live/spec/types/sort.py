"""SORT."""

from ..outcomes import Outcome
from ..properties import *
from ..refusals import refusal
from ..rows import *

# With STORE, `arg` is the place of that option among the words. The last two have a GET, or a BY with a star.
OP_SORT = row(203, READS, WORDS, level=2, visits="sort")
OP_SORTSTORE = row(204, WRITES, WORDS, NEEDS_MEMORY, COPIES, level=2, keys=2, visits="sort")
OP_SORT_BY = row(201, READS, WORDS, ON_OTHER_KEYS, level=2, run="sort", visits="sort", handled="sort", cost="sort")
OP_SORTSTORE_BY = row(
    202, WRITES, WORDS, ON_OTHER_KEYS, NEEDS_MEMORY, COPIES, level=2, keys=2, run="sortstore", visits="sort",
    handled="sort", cost="sort")

SORT_GETS_FIRST = 1  # flag of the last two: the first such option is a GET

SORT_STEPS_MAX = 250_000  # members that one command sorts, plus their look-ups, plus results of GET
SORT_BYTES_MAX = 16 << 20  # of the members that one command sorts, and of the keys and values of its look-ups
SORT_STEP_VISITS = 4  # a step takes as long as a visit of so many members
SORT_COST = 6_000_000  # of the values that patterns may find, which are unknown before: see COST_MAX

ERR_SORT_SCORE = b"-ERR One or more scores can't be converted into double\r\n"
ERR_SORT_STEPS = refusal(
    "work", b"-ERR nothing was done: SORT may handle at most %d members, weights and results, of %d bytes in all\r\n",
    Outcome.UNDONE
) % (SORT_STEPS_MAX, SORT_BYTES_MAX)
ERR_SORT_BY_DENIED = b"-ERR BY option of SORT denied due to insufficient ACL permissions.\r\n"
ERR_SORT_GET_DENIED = b"-ERR GET option of SORT denied due to insufficient ACL permissions.\r\n"

_OPTIONS = "key [BY pattern] [LIMIT offset count:integer] [GET pattern]... [order=ASC|DESC] [sorting=ALPHA]"
_ACL = "@set @sortedset @list @dangerous"

COMMANDS = [
    Command(
        "sort", f"{_OPTIONS} [STORE destination:key]", "write denyoom movablekeys", "1.0.0",
        "Sorts the members of a list, set or sorted set, and returns or stores them.", Core("sort", OP_SORTSTORE),
        "O(M log M)", key_flags="RO access|OW update", acl=_ACL),
    Command(
        "sort_ro", _OPTIONS, "readonly movablekeys", "7.0.0", "Is SORT without STORE.", Core("sort", OP_SORT),
        "O(M log M)", key_flags="RO access", acl=_ACL),
]
