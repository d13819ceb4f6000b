"""Requests with Lua: the cases of tests/data/scripts, and generated calls of the libraries that are our own code."""

from collections.abc import Callable, Iterator
from hashlib import sha1
from random import Random

from tests.kit import ROOT

Request = list[bytes]

# Returns all results of a call as text, or its error: replies alone would hide fractions, nils and keys.
SHOW = b"""
local function show(v)
    if type(v) == 'number' then return v ~= v and 'nan' or string.format('%.17g', v) end
    if type(v) ~= 'table' then return type(v) .. ' ' .. tostring(v) end
    local parts = {}
    for k, x in pairs(v) do parts[#parts + 1] = show(k) .. '=' .. show(x) end
    table.sort(parts)
    return '{' .. table.concat(parts, ',') .. '}'
end
local function all(...) return {n = select('#', ...), ...} end
return show(all(pcall(loadstring(ARGV[1]))))
"""
SHEBANGS = [
    "#!lua", "#!lua\nreturn 1", "#!x\n", "#!LUA\n", "#!lua a=b\n", "#!lua flags=a\n", "#!lua flags=\n", "#!lua 'a\n",
    "#!lua\nerror('x')", "#!lua flags=no-writes,\n", '#!lua  "flags=allow-oom" \r\nreturn 2', "#!\n", "#! lua\n",
    "#!lua flags=no-writes\nreturn redis.call('del', 'a')", "#!lua flags=no-cluster\nreturn redis.call('del', 'a')",
    "", "#!x name=a\n", "#!LUA NAME=a\n", "#!lua name=a name=b\n", "#!lua name=a b\n", "#!lua name=a-\n",
    "#!lua name=\n", "#!x name=-\n", "\x1bLua",
]  # fmt: skip
COMMANDS = """
    eval return␣1 x; eval return␣1 -1; eval return␣1 1; eval return␣1 01; evalsha a x; evalsha ONE x; evalsha ONE 0;
    script exists ONE a; script load return␣1; evalsha_ro ONE 0; script exists ONE; script flush x; script flush a b;
    script flush async; evalsha ONE 0; script load (; eval_ro return␣redis.call('del','a') 0; script kill;
    function kill; function flush x; function flush a b; function flush sync;
    function load LIB_A; function load LIB_A; function load x LIB_A; function load replace replace LIB_A;
    function load LIB_B; function list x; function list libraryname; function list libraryname A*;
    function list libraryname b withcode; function list withcode withcode; function stats; fcall g 0; fcall f x;
    fcall f -1; fcall f 1; fcall F 0; fcall_ro f 0; function delete A; function delete a; fcall f 0; function dump;
    function restore a; function restore a b; function restore a b c
"""
WORDS = {
    b"ONE": sha1(b"return 1").hexdigest().upper().encode(),
    b"LIB_A": b"#!lua name=a\nredis.register_function('f', function() return 1 end)",
    b"LIB_B": b"#!lua name=b\nredis.register_function('f', function() return 2 end)",
}
NUMBERS = [
    "0", "1", "-1", "2", "3", "7", "-32", "-33", "127", "128", "-128", "-129", "255", "256", "65535", "65536", "-32768",
    "-32769", "2^31", "-2^31", "-2^31-1", "2^32", "2^53", "-2^63", "2^63", "1e14", "1e15", "0.5", "-1.5", "2.5", "0.1",
    "1e300", "1/0", "-1/0",
]  # fmt: skip
PATTERN = [*"aab1 .^$*+-?()[]%", "%a", "%d", "%S", "%w", "%p", "%z", "%1", "%2", "%b()", "%f[%w]", "()", "(a*)", "(.-)"]
PATTERN += ["[a-c]", "[^%s]", "[]]", "[%]-]", "%.", "\0", "%U", "%x", "%c", "%l", "\xe9"]
JSON = [*'[]{}:,"\\ \n', '"a"', '"k":', "1", "-", "0", "1.5e3", "0x1", "+1", "01", "true", "false", "null"]
JSON += ["nul", "inf", "-Infinity", "NaN"]
JSON += ["\\n", "\\u20ac", "\\ud83d", "\\ude00", "\\u00", '"\\u0000\\/"', '"\\ud83d\\ude00"', "\0"]
FORMAT = [*"bBhHlLTiIfdxcs<> !", "i3", "I2", "i8", "I9", "c0", "c3", "!4", "!3", "y", "i0"]


def _lines(name: str) -> list[bytes]:
    return (ROOT / "tests/data/scripts" / name).read_bytes().splitlines()[1:]


def cases() -> Iterator[Request]:
    """Yield the written cases; later ones depend on earlier ones."""
    yield from ([b"FLUSHALL"], [b"SCRIPT", b"FLUSH"], [b"FUNCTION", b"FLUSH"])
    for command in COMMANDS.split(";"):
        yield [WORDS.get(word) or word.replace("␣".encode(), b" ") for word in command.encode().split()]
    for source in _lines("eval.txt"):
        yield [b"EVAL", source, b"1", b"k", b"a\0", b""]
    for text in SHEBANGS:
        yield from ([b"EVAL", text.encode(), b"0"], [b"EVAL_RO", text.encode(), b"0"])
        yield [b"FUNCTION", b"LOAD", text.encode()]
    for code in _lines("libraries.txt"):
        yield from ([b"FUNCTION", b"LOAD", b"#!lua name=a\n" + code], [b"FUNCTION", b"LIST", b"WITHCODE"])
        yield from ([b"FCALL", b"f", b"1", b"k", b"a"], [b"FCALL_RO", b"f", b"0"], [b"FCALL", b"f", b"0"])
        yield [b"FUNCTION", b"FLUSH"]


def _text(random: Random, pieces: list[str], most: int) -> str:
    text = "".join(random.choices(pieces, k=random.randint(0, most)))
    return '"' + "".join(f"\\{ord(letter):03}" for letter in text) + '"'


def _value(random: Random, depth: int = 0) -> str:
    kind = random.randrange(7 if depth < 3 else 4)
    if kind < 2:
        return random.choice(NUMBERS)
    if kind == 2:
        return _text(random, [*'ab"\\/\n\t\0\x1f\x7f\xff', "x" * 30], 4)
    if kind == 3:
        return random.choice(["true", "false", "nil", "cjson.null", "{}"])
    if kind == 4:  # one key: Redis hashes strings otherwise, so the order of several may differ
        key = random.choice(["'k'", "2", "11", "0", "1.5", "true", "-1"])
        return f"{{[{key}] = {_value(random, depth + 1)}}}"
    return "{" + ", ".join(_value(random, depth + 1) for _ in range(random.randrange(5))) + "}"


def _patterns(random: Random) -> str:
    subject, pattern = _text(random, [*"aaab1 ().-]Z\0\xe9"], 9), _text(random, PATTERN, 5)
    start = random.choice(["nil", "nil", "1", "2", "0", "-2", "-30", "30"])
    other = random.choice([_text(random, ["x", "%0", "%1", "%2", "%%", "%"], 3), "{a = 1, b = false}", "string.len"])
    return random.choice([
        f"return string.find({subject}, {pattern}, {start}, {random.choice(['nil', 'nil', 'true'])})",
        f"return string.match({subject}, {pattern}, {start})",
        f"return string.gsub({subject}, {pattern}, {other}, {start})",
        f"local t = {{}} for a, b in string.gmatch({subject}, {pattern}) do t[#t + 1] = {{a, b}} end return t",
    ])  # fmt: skip


def _json(random: Random) -> str:
    return random.choice([
        f"return cjson.decode({_text(random, JSON, 6)})",
        f"local j = cjson.new() j.decode_invalid_numbers(false) return j.decode({_text(random, JSON, 3)})",
        f"local text = cjson.encode({_value(random)}) return text, cjson.decode(text)",
    ])  # fmt: skip


def _msgpack(random: Random) -> str:
    data = _text(random, [*map(chr, range(0xC0, 0xE1)), *"\0\0\0\1\1\2\x81\x91\x92\xa1\xff" * 4], 10)
    return random.choice([
        f"local data = cmsgpack.pack({_value(random)}, {_value(random)}) return data, cmsgpack.unpack(data)",
        f"return cmsgpack.unpack({data})",
        f"return cmsgpack.unpack_one({data}, {random.randint(-1, 3)})",
        f"return cmsgpack.unpack_limit({data}, {random.randint(0, 3)}, {random.randint(0, 2)})",
    ])  # fmt: skip


def _struct(random: Random) -> str:
    layout = _text(random, FORMAT, 4)
    values = "".join(", " + random.choice([*NUMBERS, "'abcd'", "''"]) for _ in range(random.randint(2, 4)))
    data = _text(random, [*"\0\1\2a\x80\xff"], 24)
    return random.choice([
        f"return struct.pack({layout}{values})",
        f"return struct.unpack({layout}, {data}, {random.randint(1, 3)})",
        f"return struct.size({layout})",
    ])  # fmt: skip


def _bit(random: Random) -> str:
    name = random.choice("tobit bnot band bor bxor lshift rshift arshift rol ror bswap tohex".split())
    numbers = [number for number in NUMBERS if name != "tohex" or "2^31" not in number]  # it ends a redis-server
    return f"return bit.{name}({', '.join(random.choices([*numbers, 'nil'], k=random.randint(1, 3)))})"


LIBRARIES: dict[str, Callable[[Random], str]] = {
    "patterns": _patterns, "cjson": _json, "cmsgpack": _msgpack, "struct": _struct, "bit": _bit,
}  # fmt: skip


def generated(library: str, seed: int, count: int) -> list[Request]:
    """Return calls of a library, most with unusual arguments."""
    random = Random(seed)
    return [[b"EVAL", SHOW, b"0", LIBRARIES[library](random).encode()] for _ in range(count)]
