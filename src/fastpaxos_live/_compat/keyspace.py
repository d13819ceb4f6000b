"""What the `Keyspace` of `import` had while it implemented strings itself; `aliases.py` gives these their paths."""

import operator
from collections.abc import Callable
from functools import reduce
from inspect import Parameter, Signature
from typing import Any

TIMES = {b"ex": (1000, False), b"px": (1, False), b"exat": (1000, True), b"pxat": (1, True)}  # ms a unit; since 1970?
EXPIRES = {b"expire": b"ex", b"pexpire": b"px", b"expireat": b"exat", b"pexpireat": b"pxat"}
BIT_OPERATIONS: dict[bytes, Callable[[list[int]], int]] = {
    b"and": lambda numbers: reduce(operator.and_, numbers),
    b"or": lambda numbers: reduce(operator.or_, numbers),
    b"xor": lambda numbers: reduce(operator.xor, numbers),
    b"not": lambda numbers: ~numbers[0],
    b"diff": lambda numbers: numbers[0] & ~reduce(operator.or_, numbers[1:]),
    b"diff1": lambda numbers: ~numbers[0] & reduce(operator.or_, numbers[1:]),
    b"andor": lambda numbers: numbers[0] & reduce(operator.or_, numbers[1:]),
    b"one": lambda numbers: reduce(lambda had, new: (had[0] & ~new | new & ~had[1], had[1] | new), numbers, (0, 0))[0],
}


def _method(command: str, *names: str) -> Callable[..., None]:
    """Return a method that executes a command, and whose first arguments have these names."""
    named = [Parameter(name, Parameter.POSITIONAL_OR_KEYWORD) for name in ("self", *names)]
    signature = Signature([*named, Parameter("args", Parameter.VAR_POSITIONAL)])

    def run(*args: Any, **keywords: bytes) -> None:
        keyspace, *words = signature.bind(*args, **keywords).args
        keyspace._execute(command.encode(), words)

    vars(run)["__signature__"] = signature
    return run


run_append = _method("append", "key", "more")
run_bitfield = _method("bitfield", "key")
run_bitop = _method("bitop", "operation", "to")
run_copy = _method("copy", "key", "to")
run_decr = _method("decr", "key")
run_decrby = _method("decrby", "key", "step")
run_del = _method("del")
run_delex = _method("delex", "key")
run_getdel = _method("getdel")
run_getset = _method("getset", "key", "value")
run_hsetex = _method("hsetex", "key")
run_incr = _method("incr", "key")
run_incrby = _method("incrby", "key", "step")
run_incrbyfloat = _method("incrbyfloat", "key", "step")
run_move = _method("move", "key", "database")
run_mset = _method("mset")
run_msetex = _method("msetex", "count")
run_msetnx = _method("msetnx")
run_persist = _method("persist", "key")
run_psetex = _method("psetex", "key", "time", "value")
run_rename = _method("rename", "key", "to")
run_renamenx = _method("renamenx", "key", "to")
run_set = _method("set", "key", "value")
run_setbit = _method("setbit", "key", "offset", "bit")
run_setex = _method("setex", "key", "time", "value")
run_setnx = _method("setnx", "key", "value")
run_setrange = _method("setrange", "key", "offset", "part")
run_unlink = _method("unlink")
run_xadd = _method("xadd", "key")
