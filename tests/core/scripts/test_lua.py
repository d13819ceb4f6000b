"""The interpreter alone: no script evades its limits, ends the process, or changes what the next one finds."""

import time
from collections.abc import Mapping
from itertools import count
from pathlib import Path
from resource import getpagesize

import pytest

from fastpaxos_live.codec.rdb import seal
from fastpaxos_live.scripts.lua import compiled, engine
from fastpaxos_live.scripts.lua.engine import LuaEngine


class View:
    """Answers every call with `reply`, and stores only libraries."""

    resp, time_ms, is_memory_full = 2, 1, False

    def __init__(self, reply: bytes | None = b"+OK\r\n") -> None:
        self.reply = reply
        self.stored: Mapping[bytes, bytes] = {}

    def begin(self, read_only: bool, may_exceed_memory: bool) -> None:
        pass

    def call(self, args: list[bytes], resp: int) -> bytes | None:
        return self.reply

    def store_script(self, sha: bytes, source: bytes, is_loaded: bool) -> bytes:
        return b""

    def libraries(self) -> Mapping[bytes, bytes]:
        return self.stored

    def store_libraries(self, libraries: Mapping[bytes, bytes], functions: int = 0) -> bytes:
        self.stored = libraries
        return b""


def run(lua: LuaEngine, source: str, view: View | None = None) -> bytes:
    return lua.run([b"EVAL", source.encode(), b"0"], view or View()).reply


@pytest.fixture(params=[False, pytest.param(True, marks=pytest.mark.long)], ids=["small", "real"])
def lua(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> LuaEngine:
    """Return an engine with a twentieth of the steps, or with all."""
    if not request.param:
        monkeypatch.setattr(engine, "STEPS_MAX", engine.STEPS_MAX // 20)
    return LuaEngine()


SPIN = "function() while true do end end"
ENDLESS = [
    "while true do end",
    f"while true do pcall({SPIN}) end",
    f"while true do xpcall({SPIN}, {SPIN}) end",
    f"xpcall(error, {SPIN})",
    f"while true do coroutine.resume(coroutine.create({SPIN})) end",
    "while true do coroutine.wrap(function() for i = 1, 100 do end end)() end",
    "local function f() return f() end f()",
    "while true do redis.call('ping') end",
    "while true do redis.log(3, 'x') end",
    "while true do collectgarbage() end",
    "while true do pcall(error, 'x') end",
    "load(math.random)",
    "while true do loadstring('return 1 + 2') end",
    "return ('a'):rep(40):find(('a?'):rep(40) .. ('a'):rep(40) .. 'b')",
    "return ('a'):rep(1e5):find('.-.-.-b')",
    "return ('('):rep(1e5):gsub('%b()', '')",
    "local s = ('a'):rep(1e5) while true do s:find('b', 1, true) end",
    "local s = ('a'):rep(1e5) while true do s:upper() end",
    "while true do (''):rep(2^31 - 1) end",
    "table.insert({}, -2^31 + 1, 1)",
    "local t = {} while true do table.insert(t, 1, 1) end",
    "local t = {} for i = 1, 1e4 do t[i] = '' end while true do table.concat(t) end",
    "local t = {} for i = 1, 1e4 do t[i] = i end while true do table.sort(t) end",
    "local t = {} for i = 1, 7000 do t[i] = i end while true do unpack(t) end",
    "local t = {} while true do t = {t} end",
    "local t = {} t[1], t[2] = t, t return t",
    "local t = {} for i = 1, 9 do t[i] = t end cmsgpack.pack(t)",
    "local t = {} for i = 1, 99 do t = {t, t} end cjson.encode(t)",
    "cjson.encode_sparse_array(false, 0) cjson.encode{[2^31 - 1] = 1}",
    "local s = cjson.encode{1.5, {a = 'b'}, 3} while true do cjson.decode(s) end",
    "while true do tostring(0.1) end",
]


@pytest.mark.parametrize("source", ENDLESS)
def test_steps(lua: LuaEngine, source: str) -> None:
    reply, stands, _ = lua.run([b"EVAL", source.encode(), b"0"], View())
    assert reply.startswith(b"-ERR the script exceeded its budget of") and b"steps" in reply and not stands
    assert run(lua, "return 1") == b":1\r\n"


@pytest.mark.parametrize("source", [
    "pcall(string.rep, 'x', 2^30) return 1",
    pytest.param("local s = 'x' while true do pcall(function() s = s .. s end) end", marks=pytest.mark.long),
    pytest.param("local s, t = ('x'):rep(2^20), {} for i = 1, 999 do t[i] = s end return t", marks=pytest.mark.long),
    pytest.param(
        "local s, t = ('x'):rep(2^20), {} for i = 1, 999 do t[i] = s end redis.pcall(unpack(t))", marks=pytest.mark.long
    ),
])  # fmt: skip
def test_memory(source: str) -> None:
    lua = LuaEngine()
    assert run(lua, source) == b"-ERR the script exceeded its budget of 128 MiB of memory, and has changed nothing\r\n"
    assert run(lua, "return 1") == b":1\r\n"


def test_small_blocks_keep_their_contents_within_their_region_and_beyond() -> None:
    # The tables take twice the region. Then half of them go, and some grow through all classes, or shrink.
    source = """
        local all, sum = {}, 0
        for i = 1, 60000 do all[i] = {i, tostring(i)} end
        for i = 1, 60000, 2 do all[i] = false end
        collectgarbage()
        for i = 2, 60000, 100 do for j = 3, 40 do all[i][j] = j end end
        for i = 2, 60000, 200 do for j = 3, 40 do all[i][j] = nil end all[i].shrinks = true end
        for i = 2, 60000, 2 do sum = sum + (all[i][1] == i and all[i][2] == tostring(i) and #all[i] or -1e9) end
        return sum
    """
    lua = LuaEngine()
    lua.cost_max *= 4
    assert run(lua, source) == b":%d\r\n" % (30000 * 2 + 300 * 38)


@pytest.mark.parametrize("reply", [b"+OK\r\n", None], ids=["dropped", "aborted"])
def test_an_interpreter_gives_its_region_back(reply: bytes | None) -> None:
    sizes = []
    for _ in range(20):
        lua = LuaEngine()
        run(lua, "return redis.call('PING')", View(reply))
        if reply:
            lua.restart()
        sizes.append(int(Path("/proc/self/statm").read_text().split()[0]) * getpagesize())
    assert sizes[-1] - sizes[0] < 32 << 20


def test_tonumber_reads_short_integers_as_lua_does() -> None:
    texts = "0", "007", "9" * 15, "9" * 16, "9" * 30, "-0", "+1", " 1", "1 ", "1e3", "0x10", "1.5", "", "1\\0", ":"
    lua = LuaEngine()
    for text in texts:
        assert run(lua, f"return tostring(tonumber('{text}')) == tostring(tonumber('{text}', 10))") == b":1\r\n", text
    assert run(lua, f"return tonumber('{'9' * 15}')") == b":%b\r\n" % (b"9" * 15)


def test_the_budget_of_the_view_and_the_clock_end_a_script() -> None:
    assert not LuaEngine().run([b"EVAL", b"pcall(redis.pcall, 'x') return 1", b"0"], View(None)).stands
    lua = LuaEngine(clock=count(step=0.01).__next__)
    assert b"budget of 200 ms" in run(lua, "while true do end")
    assert run(lua, "return 1") == b":1\r\n"


LIBRARY = b"#!lua name=a%d\nfor i = 1, 1e5 do end redis.register_function('f%d', function() end)"


@pytest.mark.parametrize("words", [[b"STATS"], [b"LIST"], [b"DELETE", b"a0"], [b"LOAD", LIBRARY % (99, 99)]])
def test_a_new_interpreter_has_time_for_each_stored_library(words):
    view = View()
    view.stored = {b"a%d" % number: LIBRARY % (number, number) for number in range(60)}
    outcome = LuaEngine(clock=count(1, step=0.001).__next__).run([b"FUNCTION", *words], view)
    assert outcome.stands and not outcome.reply.startswith(b"-")


@pytest.mark.long
@pytest.mark.parametrize("source", [
    "local a, b = ('x'):rep(2^23) .. 'a', ('x'):rep(2^23) .. 'b' while a < b do end",
    "loadstring('if a then ' .. ('elseif a then '):rep(4e5) .. 'end')",
    "local t = {} for i = 1, 3e5 do t[i] = 1 end for i = 1, 3e5 - 1 do t[i] = nil end while next(t) do end",
])  # fmt: skip
def test_the_clock_sees_what_steps_do_not(source: str) -> None:
    assert b"budget of 200 ms" in run(LuaEngine(clock=time.thread_time), source)


def test_the_clock_is_seen_after_each_comparison_of_long_strings():
    looks, lua = [], LuaEngine(clock=lambda: looks.append(1) or 1)
    strings = [bytes(4 << 20) + end for end in (b"a", b"b")]  # Lua compares zeros one by one, for more than a tick
    source = b"local a, b = ARGV[1], ARGV[2] return a < b and a < b and a < b and a < b and a < b and a < b and a < b"
    for _ in range(2):  # the second time, the strings are garbage of the first, and take no new memory
        looks.clear()
        assert lua.run([b"EVAL", source, b"0", *strings], View()).reply == b":1\r\n"
        assert len(looks) >= 6


@pytest.mark.long(but=4)
@pytest.mark.parametrize("size", [5 << 20, (8 << 20) - 25, (5 << 20) - 25], ids=["any", "as an array", "as a hash"])
@pytest.mark.parametrize("source", [
    "local s = {get} {compare}",
    "return coroutine.wrap(function() local s = {get} {compare} end)()",
    "local f = coroutine.wrap(function() local s = coroutine.yield() {compare} end) f() return f({get})",
    "local s = coroutine.wrap(function() return {get} end)() {compare}",
], ids=["main", "in a coroutine", "into a coroutine", "out of a coroutine"])  # fmt: skip
def test_no_long_string_is_compared_unseen(source, size):
    looks, view = [], View(b"$%d\r\n%b\r\n" % (size, bytes(size)))
    source = source.format(get="redis.call('get')", compare="return " + " and ".join(["s <= s"] * 9))
    assert run(LuaEngine(clock=lambda: looks.append(1) or 1), source, view) == b":1\r\n"
    assert len(looks) >= 8


def test_a_large_table_leaves_the_checks_rare():
    def steps(lua):
        return lua.run([b"EVAL", b"for i = 1, 100 do end", b"0"], View()).cost

    lua = LuaEngine()
    usual = [steps(lua) for _ in range(2)][1]
    run(lua, "local t = {} for i = 1, 1e5 do t[i], t[-i] = i, i end")
    assert steps(lua) <= usual


def test_the_checks_become_rare_again_when_a_long_string_is_freed():
    def steps(lua):  # they are counted at the checks, so a short script shows them only if those are frequent
        return lua.run([b"EVAL", b"for i = 1, 100 do end", b"0"], View()).cost

    lua = LuaEngine()
    usual = [steps(lua) for _ in range(2)][1]
    lua.run([b"EVAL", b"return 1", b"0", bytes(4 << 20)], View())
    assert steps(lua) > usual
    run(lua, "collectgarbage()")
    assert steps(lua) <= usual


def test_an_exception_of_the_view_is_not_the_scripts_to_catch() -> None:
    lua, view = LuaEngine(), View()
    view.call = lambda args, resp: b"%d" % (1 // 0)
    with pytest.raises(ZeroDivisionError):
        run(lua, "pcall(redis.call, 'x')", view)
    assert run(lua, "return 1") == b":1\r\n"


NAMES = ", ".join(f"a{i}" for i in range(190))


@pytest.mark.parametrize(("source", "expected"), [
    ("return ('a'):rep(3e5):find(('a?'):rep(3e5))", b"pattern too complex"),
    ("return unpack({}, -2^31, 2^31 - 1)", b"too many results to unpack"),
    ("return bit.tohex(65535, -2^31)", b"0000FFFF"),
    ("error({})", b"-ERR unknown error"),
    ("local t = {} t[1] = t return t", b"*1\r\n-ERR reached lua stack limit\r\n"),
    ("local t = {} t.map = t return t", b"-ERR reached lua stack limit\r\n"),
    ("cjson.decode_max_depth(2^31 - 1) cjson.decode(('['):rep(1e5))", b"too many nested"),
    ("local function f() return (('a'):gsub('a', f)) end f()", b"stack overflow"),
    ("local function f() coroutine.wrap(f)() end f()", b"stack overflow"),
    ("return select(2, loadstring(('('):rep(1e4)))", b"too many syntax levels"),
    ("return struct.unpack('b', 'a', -2^31)", b"data string too short"),
    (f"local function f({NAMES}, ...) return ... end for i = 1, 300 do "
     "local function g(n) if n == 0 then f() else g(n - 1) end end coroutine.wrap(g)(i) end return 1", b":1"),
])  # fmt: skip
def test_what_overflows_in_plain_lua(source: str, expected: bytes) -> None:
    assert expected in run(LuaEngine(), source)


@pytest.mark.parametrize("change", [
    "getmetatable('').__index = {}", "getmetatable('').__index.len = 1", "rawset(string, 'len', 1)",
    "select(2, pairs(string)).len = 1", "setmetatable(string, nil)", "rawset(getmetatable(_G), '__index', {})",
    "rawget(_G, 'string').len = 1", "table.foreach(_G, function(k, v) if k == 'string' then v.len = 1 end end)",
])  # fmt: skip
def test_shared_tables_are_read_only(change: str) -> None:
    assert b"Attempt to modify a readonly table" in run(LuaEngine(), change)


def test_settings_end_with_their_script() -> None:
    lua = LuaEngine()
    run(lua, "cjson.encode_number_precision(2) collectgarbage('setpause', 999) redis.setresp(3) KEYS[1] = 1")
    assert run(lua, "return {cjson.encode(1.125), collectgarbage('setpause', 200), false, #KEYS}") == (
        b"*4\r\n$5\r\n1.125\r\n:200\r\n$-1\r\n:0\r\n"
    )


def test_equal_requests_have_equal_outcomes() -> None:
    request = [b"EVAL", b"local t = {} for i = 1, 999 do t[i] = 'x' .. math.random(99) end return t", b"0"]
    engines = [LuaEngine() for _ in range(20)]  # at different addresses
    assert len({lua.run(request, View()) for lua in engines}) == 1


def test_old_scripts_are_released(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(compiled, "COMPILED_MAX", 10)
    lua, memory = LuaEngine(), "collectgarbage() return collectgarbage('count')"
    before = int(run(lua, memory)[1:])
    assert all(run(lua, f"return {i} + #'{i:01000}'") == b":%d\r\n" % (i + 1000) for i in range(500))
    assert int(run(lua, memory)[1:]) < before + 50


@pytest.mark.parametrize(("reply", "source"), [
    (b",1.5\r\n", "r.double == 1.5"), (b"(12\r\n", "r.big_number == '12'"), (b"#f\r\n", "r == false"),
    (b"=5\r\ntxt:a\r\n", "r.verbatim_string.format == 'txt' and r.verbatim_string.string == 'a'"),
    (b"%1\r\n:1\r\n~1\r\n$1\r\na\r\n", "r.map[1].set.a"), (b"|1\r\n+a\r\n+b\r\n:7\r\n", "r == 7"),
    (b"*2\r\n*-1\r\n-E x\r\n", "r[1] == false and r[2].err == 'E x'"),
])  # fmt: skip
def test_each_kind_of_reply(reply: bytes, source: str) -> None:
    assert run(LuaEngine(), f"local r = redis.call('x') return {source}", View(reply)) == b":1\r\n"


def test_log() -> None:
    lines: list[tuple[int, bytes]] = []
    run(LuaEngine(log=lambda *line: lines.append(line)), "redis.log(redis.LOG_WARNING, 'a', 0.1, {}, 'b')")
    assert lines == [(3, b"a 0.1 b")]


def library(name: str, body: str) -> bytes:
    return f"#!lua name={name}\nlocal n = 0 redis.register_function('{name}', function(k, a) {body} end)".encode()


def test_libraries_follow_the_view(lua: LuaEngine) -> None:
    """Also if the cell did not choose a change, and after a limit, which makes them start anew."""
    view, call = View(), [b"FCALL", b"a", b"0"]
    lua.run([b"FUNCTION", b"LOAD", library("a", "n = n + 1 while a[1] do end return n")], view)
    chosen = view.stored
    assert [lua.run(call, view).reply for _ in range(2)] == [b":1\r\n", b":2\r\n"]
    assert not lua.run([*call, b"spin"], view).stands
    assert lua.run(call, view).reply == b":1\r\n"
    lua.run([b"FUNCTION", b"LOAD", b"REPLACE", library("a", "return 9")], view)
    view.stored = chosen
    assert lua.run(call, view).reply == b":1\r\n"
    reply, stands, _ = lua.run([b"FUNCTION", b"LOAD", b"#!lua name=b\nwhile true do end"], view)
    assert b"FUNCTION LOAD timeout" in reply and not stands and view.stored is chosen


@pytest.mark.parametrize("body", [b"\xf5", b"\xf5\x09a", b"\xf5\xc3\1\x09\xff", b"\xf5\xc3\1\x80abcda", b"\0"])
def test_a_damaged_payload_restores_nothing(body: bytes) -> None:
    code, view = library("a", ""), View()
    payload = seal(b"\xf5\x40%c%b%b" % (len(code), code, body))
    assert LuaEngine().run([b"FUNCTION", b"RESTORE", payload], view).reply.startswith(b"-ERR") and not view.stored


def test_as_many_libraries_as_a_cell_keeps_are_dumped_and_restored() -> None:
    full, empty = View(), View()
    full.stored = {name.encode(): library(name, "").ljust((1 << 20) - 9) for name in "abcd"}
    dump = LuaEngine().run([b"FUNCTION", b"DUMP"], full).reply.partition(b"\r\n")[2][:-2]
    lua = LuaEngine()
    lua.is_long, lua.cost_max = True, 20 * lua.cost_max
    assert lua.run([b"FUNCTION", b"RESTORE", dump], empty).reply == b"+OK\r\n" and empty.stored == full.stored
