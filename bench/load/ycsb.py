"""The files of YCSB's core workload, which are Java's properties, as workloads.

A record is a hash. As in YCSB's binding for Redis, a scan finds its records in a sorted set.
"""

import json
import math
import re
from collections.abc import Callable, Iterator, Mapping
from functools import lru_cache

import numpy as np

from fastpaxos_live.text import InputError, quoted

from .generator import SKEWED_SAMPLES, SKEWED_TIMES_MAX

ZIPF = 0.99  # YCSB's constant
ITEMS, ZETA = 10**10, 26.46902820178302  # its `zipfian` draws from so many ranks, whose weights have this sum
FNV_BASIS, FNV_PRIME = np.uint64(0xCBF29CE484222325), np.uint64(1099511628211)
# The options of the command line, and the properties that they replace.
OPTIONS = {"keys": "recordcount", "rate": "target", "clients": "threadcount"}
FIELDS_MAX = 1000
RECORD, INDEX = "bench:user:", "bench:index"
DEFAULTS = {
    "workload": "CoreWorkload",
    "recordcount": "",
    "threadcount": "1",
    "target": "0",
    "fieldcount": "10",
    "fieldnameprefix": "field",
    "fieldlength": "100",
    "minfieldlength": "1",
    "fieldlengthdistribution": "constant",
    "readallfields": "true",
    "writeallfields": "false",
    "readproportion": "0.95",
    "updateproportion": "0.05",
    "insertproportion": "0",
    "scanproportion": "0",
    "readmodifywriteproportion": "0",
    "requestdistribution": "uniform",
    "minscanlength": "1",
    "maxscanlength": "1000",
    "scanlengthdistribution": "uniform",
}
KEYS = {"uniform": "__key__", "zipfian": "__key__", "latest": "__latest_key__", "sequential": "__next_key__"}
SCAN = """\
local prefix, records = string.sub(KEYS[2], 1, -13), {{}}
for at, number in ipairs(redis.call('ZRANGEBYSCORE', KEYS[1], ARGV[1], '+inf', 'LIMIT', 0, ARGV[2])) do
  records[at] = redis.call({read})
end
return records
"""
_OWN_PROPERTY = re.compile(r"^[ \t\f]*(?:recordcount|operationcount|[a-z]+proportion|workload)[ \t\f]*[=: \t]", re.M)
_REMARK = re.compile(r"(?:^|\s)(?:#|//)")
_PROPERTY = re.compile(r"((?:[^=:\s\\]|\\.)*)\s*[=:]?\s*(.*)", re.S)


def is_ycsb(text: str) -> bool:
    """Return whether a file is one of YCSB's, and none in TOML."""
    has_requests = re.search(r"^[^\w\n#!]*+request\b|^[^\S\n]*+[#!]request\b", text, re.M)
    return bool(_OWN_PROPERTY.search(text.replace("\r", "\n"))) and not has_requests


@lru_cache(maxsize=4)
def scrambled(keys: int) -> bytes:
    """Return an array of 32-bit keys, in which each occurs as often as YCSB's ScrambledZipfianGenerator draws it.

    That hashes ranks of Zipf's law over ten billion items, so its hottest key has about 4 % whatever the keys.
    """
    samples, parts = SKEWED_SAMPLES * min(SKEWED_TIMES_MAX, -(-8 * keys // SKEWED_SAMPLES)), []
    two = 1 + 0.5**ZIPF
    eta = (1 - (2 / ITEMS) ** (1 - ZIPF)) / (1 - two / ZETA)
    for at in range(0, samples, SKEWED_SAMPLES):
        shares = (np.arange(at, at + SKEWED_SAMPLES) + 0.5) / samples
        others = ITEMS * (eta * shares - eta + 1) ** (1 / (1 - ZIPF))
        ranks = np.where(shares * ZETA < two, shares * ZETA >= 1, others).astype(np.uint64)
        hashes = np.full(len(ranks), FNV_BASIS)
        for shift in range(0, 64, 8):
            hashes = (hashes ^ ranks >> np.uint64(shift) & np.uint64(255)) * FNV_PRIME
        drawn = np.abs(hashes.view(np.int64)) % (keys + 1)
        parts.append(drawn[drawn < keys].astype(np.uint32).tobytes())
    return b"".join(parts)


def translated(text: str, label: str, say: Callable[[str], None], options: Mapping[str, float] | None = None) -> str:
    """Return such a file as the text of a workload. `say` gets what has no effect. Raises InputError.

    The properties that `options` of the command line replace are not checked, and get any valid value.
    """
    found, lines = {}, {}
    for number, line in _logical_lines(text):
        parts = _PROPERTY.fullmatch(line)
        assert parts is not None
        found[parts[1]], lines[parts[1]] = _value(parts[2]), number
    if ignored := [name for name in found if name not in DEFAULTS]:
        say(f"{label}: without effect here: {', '.join(map(quoted, ignored))}")
    found |= {OPTIONS[name]: "1" for name in options or () if name in OPTIONS}
    if "zipf" in (options or {}) and found.get("requestdistribution", "").lower() not in KEYS:
        found["requestdistribution"] = "uniform"
    try:
        return workload_text(f"From {label}.", found, scrambles=True)
    except _Unfit as error:
        name, why = error.args
        raise InputError(f"{label}{f', line {lines[name]}' if name in lines else ''}: {name} {why}") from None


def _value(text: str) -> str:
    # YCSB's ports allow a remark after a value, quotes around it, and marks between its thousands.
    text = _REMARK.split(text, maxsplit=1)[0].strip().rstrip(";").strip("\"'")
    return re.sub("[_,]", "", text) if re.fullmatch(r"[1-9]\d{0,2}(?:_\d{3})+|[1-9]\d{0,2}(?:,\d{3})+", text) else text


def _logical_lines(text: str) -> Iterator[tuple[int, str]]:
    # Yields the lines that are no comments, each with its number. After an odd backslash, a line goes on.
    begun, first = "", 0
    for number, line in enumerate(re.split(r"\r\n?|\n", text + "\n"), 1):
        line, first = line.lstrip(), first if begun else number
        if not begun and line[:1] in ("", "#", "!"):
            continue
        if (len(line) - len(line.rstrip("\\"))) % 2:
            begun += line[:-1]
        else:
            yield first, begun + line
            begun = ""


class _Unfit(Exception):
    """A property can't be used. The arguments are its name, and why."""


class _Properties:
    def __init__(self, given: Mapping[str, str]) -> None:
        self._values = DEFAULTS | dict(given)

    def number(self, name: str, least: float = 0, most: float = 1e9) -> float:
        text = self._values[name]
        value = float(text) if re.fullmatch(r"\+?(\d++\.?\d*|\.\d+)([eE][-+]?\d+)?", text, re.ASCII) else math.nan
        if not least <= value <= most:
            raise _Unfit(name, f"{f'is {quoted(text)}' if text else 'is missing'}: expected {least:,} to {most:,.0f}")
        return value

    def count(self, name: str, least: int, most: int) -> int:
        if (value := self.number(name, least, most)) % 1:
            raise _Unfit(name, f"is {value}: expected a whole number")
        return int(value)

    def choice(self, name: str, *known: str) -> str:
        if (value := self._values[name].lower().rpartition(".")[2]) not in known:
            raise _Unfit(name, f"is {quoted(self._values[name])}, and only these can be modelled: {', '.join(known)}")
        return value

    def word(self, name: str) -> str:
        if not re.fullmatch(r"(?!.*__)[\w.:-]*", text := self._values[name], re.ASCII):
            raise _Unfit(name, f"is {quoted(text)}: expected letters and digits")
        return text


def workload_text(about: str, given: Mapping[str, str], scrambles: bool = False) -> str:
    """Return the file of the workload with these properties. Only if it `scrambles` is `zipfian` that of YCSB."""
    of = _Properties(given)
    of.choice("workload", "coreworkload", "core")
    distribution, size = of.choice("requestdistribution", *KEYS), of.count("fieldlength", 0, 32 << 20)
    key, count, name = KEYS[distribution], of.count("fieldcount", 1, FIELDS_MAX), of.word("fieldnameprefix")
    is_constant = of.choice("fieldlengthdistribution", "constant", "uniform") == "constant"
    data = "__data__" if is_constant else f"__data:{of.count('minfieldlength', 0, size)}-{size}__"
    every, one = " ".join(f"{name}{at} {data}" for at in range(count)), f"{name}__int:0-{count - 1}__"
    reads_all, writes_all = (of.choice(f"{what}allfields", "true", "false") == "true" for what in ("read", "write"))
    read = f"HGETALL {RECORD}{key}" if reads_all else f"HGET {RECORD}{key} {one}"
    update = f"HSET {RECORD}{key} {every if writes_all else f'{one} {data}'}"
    weights = {what: of.number(f"{what}proportion") for what in ("read", "update", "insert", "scan", "readmodifywrite")}
    if not any(weights.values()):
        raise _Unfit("readproportion", "is 0, and so are all others")

    def insert(key: str) -> list[str]:
        return [f"HSET {RECORD}{key} {every}", *[f"ZADD {INDEX} {key} {key}"] * bool(weights["scan"])]

    commands = {"read": [read], "update": [update], "insert": insert("__new_key__"), "readmodifywrite": [read, update]}
    bodies = {what: f"command = {_listed(lines)}" for what, lines in commands.items()}
    bodies["scan"] = _scan(of, key, "" if reads_all else one) if weights["scan"] else ""
    top = {
        "clients": of.count("threadcount", 1, 10_000),
        "rate": of.count("target", 0, 10**9),
        "keys": of.count("recordcount", 1, 10**8),
        "zipf": ZIPF if distribution in ("zipfian", "latest") else 0,
        "value_bytes": size,
    }
    lines = [f"# {about}", *(f"{name} = {value}" for name, value in top.items())]
    lines += ["scrambled = true"] * (scrambles and distribution == "zipfian")
    lines.append(f"fill = {_listed(insert('__key__'))}")
    for what, weight in weights.items():
        lines += ["", "[[request]]", f'name = "{what}"', bodies[what], f"weight = {weight!r}"] * bool(weight)
    return "\n".join([*lines, ""])


def _scan(of: _Properties, key: str, field: str) -> str:
    of.choice("scanlengthdistribution", "uniform")
    most = of.count("maxscanlength", 1, 10**6)
    arguments = [key, f"__int:{of.count('minscanlength', 1, most)}-{most}__", *[field] * bool(field)]
    script = SCAN.format(read="'HGET', prefix .. number, ARGV[3]" if field else "'HGETALL', prefix .. number")
    keys = json.dumps([INDEX, RECORD + key])
    return f"script = '''\n{script}'''\nscript_keys = {keys}\nscript_args = {json.dumps(arguments)}"


def _listed(lines: list[str]) -> str:
    return json.dumps(lines[0] if len(lines) == 1 else lines)
