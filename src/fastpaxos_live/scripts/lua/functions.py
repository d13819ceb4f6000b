"""The subcommands of FUNCTION that need the stored libraries. Each returns a reply, or raises Refused."""

from collections.abc import Callable

from ...codec.glob import Glob
from ...codec.reply import OK, SHOWN_BYTES_MAX, array, bulk, integer, line, null, pairs
from ...spec.errors import ERR_MEMORY, ERR_NAME_PATTERN
from ...spec.limits import NAME_PATTERN_BYTES_MAX
from ..interface import View
from . import payload
from ._lua import Exceeded, Limit
from .compiled import Compiled, Library, Outlasted, Routine
from .limits import STEPS_MAX
from .shebang import FLAGS, Refused, parse_library

OUT_OF_MEMORY = ERR_MEMORY[1:-2]


def c_text(word: bytes) -> bytes:
    """Return a word up to a NUL, as Redis compares options and quotes them."""
    return word.partition(b"\0")[0]


def _check_count(args: list[bytes], most: int) -> None:
    if len(args) > most:
        name = c_text(args[1])[:SHOWN_BYTES_MAX]
        raise Refused(b"ERR unknown subcommand or wrong number of arguments for '%b'. Try FUNCTION HELP." % name)


def _check_functions(library: Library, others: list[Library]) -> None:
    for other in others:
        for key in library.functions:
            if key in other.functions:
                raise Refused(b"ERR Function %b already exists" % library.functions[key].name)


def _store(view: View, libraries: list[Library]) -> bytes:
    functions = sum(len(library.functions) for library in libraries)
    return view.store_libraries({library.name: library.code for library in libraries}, functions)


def _add(compiled: Compiled, view: View, codes: list[bytes], policy: bytes) -> bytes:
    """Store all of these libraries or none. Return the view's error, or nothing."""
    old = {} if policy == b"FLUSH" else compiled.libraries(view.libraries())
    new: dict[bytes, Library] = {}
    steps_max = compiled.interpreter.steps + (compiled.interpreter.steps_max if compiled.is_long else STEPS_MAX)
    compiled.interpreter.steps_max = min(compiled.interpreter.steps_max, STEPS_MAX)  # each new master runs them again
    try:
        for code in codes:
            name = parse_library(code)[0]
            if name in new or (name in old and policy == b"APPEND"):
                quote = b"'" if name in new else b""
                raise Refused(b"ERR Library %b already exists" % (quote + name + quote))
            if compiled.interpreter.steps > steps_max:
                raise Exceeded(Limit.STEPS)
            if new and compiled.is_long:  # each has the time that FUNCTION LOAD gave it, or a dump would be of no use
                if compiled.must_pause():
                    raise Outlasted
                compiled.interpreter.deadline = 0
            new[name] = compiled.load(code)
        libraries = [library for name, library in old.items() if name not in new]
        for library in new.values():
            _check_functions(library, libraries)
            libraries.append(library)
    except Refused:
        for library in new.values():
            compiled.release(library)
        raise
    refusal = _store(view, libraries)
    for library in new.values():
        (compiled.release if refusal else compiled.keep)(library)
    return refusal


def function_load(compiled: Compiled, args: list[bytes], view: View) -> bytes:
    if view.is_memory_full:
        raise Refused(OUT_OF_MEMORY)
    for word in args[2:-1]:
        if c_text(word).upper() != b"REPLACE":
            raise Refused(b"ERR Unknown option given: " + c_text(word))
    name = parse_library(args[-1])[0]
    if len(args) == 3 and name in view.libraries():
        raise Refused(b"ERR Library '%b' already exists" % name)
    return _add(compiled, view, args[-1:], b"REPLACE") or bulk(name)


def function_restore(compiled: Compiled, args: list[bytes], view: View) -> bytes:
    if view.is_memory_full:
        raise Refused(OUT_OF_MEMORY)
    _check_count(args, 4)
    policy = c_text(args[3]).upper() if len(args) == 4 else b"APPEND"
    if policy not in (b"FLUSH", b"APPEND", b"REPLACE"):
        raise Refused(b"ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.")
    return _add(compiled, view, payload.unpack(args[2]), policy) or OK


def function_dump(compiled: Compiled, args: list[bytes], view: View) -> bytes:
    stored = view.libraries()
    return bulk(payload.pack([stored[name] for name in sorted(stored)]))


def function_delete(compiled: Compiled, args: list[bytes], view: View) -> bytes:
    stored = view.libraries()
    if args[2] not in stored:
        raise Refused(b"ERR Library not found")
    others = compiled.libraries({name: code for name, code in stored.items() if name != args[2]})
    return _store(view, list(others.values())) or OK


def function_flush(compiled: Compiled, args: list[bytes], view: View) -> bytes:
    _check_count(args, 3)
    if len(args) == 3 and c_text(args[2]).upper() not in (b"ASYNC", b"SYNC"):
        raise Refused(b"ERR FUNCTION FLUSH only supports SYNC|ASYNC option")
    return view.store_libraries({}) or OK


def _map(resp: int, **fields: bytes) -> bytes:
    return pairs([part for name, value in fields.items() for part in (bulk(name.encode()), value)], resp)


def _describe(function: Routine, resp: int) -> bytes:
    flags = [line(name) for bit, name in enumerate(FLAGS) if (function.flags or 0) >> bit & 1]
    return _map(
        resp,
        name=bulk(function.name),
        description=null(resp) if function.description is None else bulk(function.description),
        flags=(b"~" if resp == 3 else b"*") + array(flags)[1:],
    )


def function_list(compiled: Compiled, args: list[bytes], view: View) -> bytes:
    pattern, with_code = None, False
    words = iter(args[2:])
    for word in words:
        if c_text(word).upper() == b"WITHCODE" and not with_code:
            with_code = True
        elif c_text(word).upper() != b"LIBRARYNAME" or pattern is not None:
            raise Refused(b"ERR Unknown argument " + c_text(word))
        elif (pattern := next(words, None)) is None:
            raise Refused(b"ERR library name argument was not given")
    if pattern is not None and len(pattern) > NAME_PATTERN_BYTES_MAX:
        raise Refused(ERR_NAME_PATTERN[1:-2] % NAME_PATTERN_BYTES_MAX)
    glob = Glob(b"*" if pattern is None else pattern.lower())
    return array([
        _map(
            view.resp,
            library_name=bulk(name),
            engine=bulk(b"LUA"),
            functions=array([_describe(function, view.resp) for function in library.functions.values()]),
            **({"library_code": bulk(library.code)} if with_code else {}),
        )
        for name, library in sorted(compiled.libraries(view.libraries()).items())
        if glob.matches(name.lower())
    ])  # fmt: skip


def function_stats(compiled: Compiled, args: list[bytes], view: View) -> bytes:
    libraries = compiled.libraries(view.libraries()).values()
    functions = sum(len(library.functions) for library in libraries)
    counts = _map(view.resp, libraries_count=integer(len(libraries)), functions_count=integer(functions))
    return _map(view.resp, running_script=null(view.resp), engines=_map(view.resp, LUA=counts))


SUBCOMMANDS: dict[bytes, Callable[[Compiled, list[bytes], View], bytes]] = {
    b"load": function_load,
    b"restore": function_restore,
    b"dump": function_dump,
    b"delete": function_delete,
    b"flush": function_flush,
    b"list": function_list,
    b"stats": function_stats,
}
