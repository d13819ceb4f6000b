"""What the importable version of the package offers to programs, as lines of text: a kind, then an item.

`manual.py` runs this with the last release, and `test_manual.py` with the checkout.
"""

import dis
import inspect
import io
import json
import re
import subprocess
import sys
import tomllib
from contextlib import closing, redirect_stdout
from enum import EnumType
from functools import cache, partial
from http.client import HTTPConnection
from importlib import import_module
from itertools import pairwise
from typing import get_args

import typer
import yaml

from fastpaxos_live.check.scopes import SCOPES
from fastpaxos_live.cli.application import application, run
from fastpaxos_live.config import cell as config
from fastpaxos_live.config.environment import KNOWN
from fastpaxos_live.ops.archive.service import COUNTERS, GAUGES
from fastpaxos_live.sim.runs.plans import FAULTS
from fastpaxos_live.testing import LONG_LEASE, Cell, wait_until

BY_DATA = {"databases", "excuses", "faults", "followers", "parts", "rows"}  # objects whose keys are data
# A profile has these keys only if a timed round has done such work.
SAMPLED = re.compile(r"\.(short|long)_ns\.(commands|opcodes|waiting|stages\.\w+)\.|\.requests\.|\.(parts|kinds)\[\]\.")
ROUTES = ("/", "/healthz", "/livez", "/metrics", "/page", "/page.json", "/profile", "/readyz", "/snapshot", "/status")


def all_of(module):
    """Return the names that `import *` gives."""
    found = import_module(module)
    return getattr(found, "__all__", None) or [name for name in vars(found) if name[0] != "_"]


def python(module, name):
    """Yield a line for a name, and one for each member of a class: `CONSTANT`, `function(a,b=)`, `Class.method(*a)`."""
    thing = getattr(import_module(module), name)
    yield f"python {module} {name}{_call(thing)}"
    for key in attributes(thing) if inspect.isclass(thing) else ():
        yield f"python {module} {name}.{key}{_call(member(thing, key))}"


@cache
def attributes(kind):
    """Return the public names that the project gives to a class and to its instances."""
    found = set()
    for base in kind.__mro__:
        if base.__module__.startswith("fastpaxos_live"):
            found.update(vars(base), inspect.get_annotations(base))
            for method in filter(inspect.isfunction, vars(base).values()):
                found.update(_stored(inspect.unwrap(method).__code__))
    return {name for name in found if name[0] != "_"}


def _stored(code):
    """Yield the attributes of `self` that a method sets."""
    if dis.opmap["STORE_ATTR"] in code.co_code[::2]:
        for first, second in pairwise(dis.get_instructions(code)):
            if second.opname == "STORE_ATTR" and first.argrepr.endswith("self"):  # 3.13 loads two variables at once
                yield second.argval


def member(kind, name):
    """Return a method as an instance has it, or None for any other attribute."""
    found = getattr(kind, name, None)
    if not callable(found) or not inspect.isroutine(found):
        return None
    is_bound = inspect.ismethod(found) or isinstance(inspect.getattr_static(kind, name), staticmethod)
    return found if is_bound else partial(found, None)


def _call(thing):
    """Return the parameters that a program may use: no private one, and those behind it only by their names."""
    if (words := parameters(thing)) is None:
        return ""
    public, star = [], ""
    for word in words:
        if not word.lstrip("*").startswith("_"):
            public.append(word if word[0] == "*" else star + word)
        elif word.endswith("="):
            star = "*"
        else:
            return ""  # it can't be called without the private one
    return f"({','.join(public)})"


def parameters(function):
    """Return the parameters as words, if they are known: `=` marks one with a default, `*` one that has no position."""
    if isinstance(function, EnumType) or getattr(function, "_is_protocol", False):
        return None
    if inspect.isclass(function) and getattr(function.__init__, "__module__", "").startswith("redis."):
        return None  # the arguments of an inherited constructor depend on the version of redis-py
    try:
        found = inspect.signature(function).parameters.values()
    except (TypeError, ValueError):
        return None
    named = (one for one in found if one.kind not in (one.VAR_POSITIONAL, one.VAR_KEYWORD))
    return ["*" * (one.kind == one.KEYWORD_ONLY) + one.name + "=" * (one.default is not one.empty) for one in named]


def flags():
    """Yield the commands of the program and of the benchmarks, with their options, and their defaults and choices."""
    for prefix, app in (("fastpaxos-live", application([])), ("bench", import_module("bench.__main__").app)):
        for name, command in typer.main.get_command(app).commands.items():
            yield f"flag {prefix} {name}"
            for parameter in command.params:
                if parameter.param_type_name == "argument":  # such as the `add` of `member add`
                    yield from (f"flag {prefix} {name} {one}" for one in _choices(parameter.type_descriptor.annotation))
                for option in (one for one in (*parameter.opts, *parameter.secondary_opts) if one.startswith("-")):
                    yield f"flag {prefix} {name} {option}"
                    yield from _default(f"{prefix} {name} {option}", parameter.default)
                    for choice in _choices(parameter.type_descriptor.annotation):
                        yield f"flag {prefix} {name} {option} {choice}"
    yield from (f"flag fastpaxos-live check --scope {scope.name}" for scope in SCOPES)
    yield from (f"flag fastpaxos-live sim --only {fault}" for fault in FAULTS)


def _default(name, value):
    if isinstance(value, int | float | str):
        yield f"default {name} {json.dumps(value)}"


def _choices(annotation):
    if isinstance(annotation, EnumType):
        return [one.value for one in annotation]
    return [choice for part in get_args(annotation) for choice in _choices(part)]


def settings():
    """Yield the keys of a cell's file with their defaults, and the variables."""
    for table, kind in (
        ("cell", config.CellTable), ("replica", config.ReplicaTable), ("limits", config.Limits),
        ("lease", config.Lease), ("redis", config.RedisTable),
    ):  # fmt: skip
        yield from (f"setting {table}.{key}" for key in kind.__struct_encode_fields__)
        for key, value in zip(kind.__struct_encode_fields__[::-1], kind.__struct_defaults__[::-1], strict=False):
            yield from _default(f"{table}.{key}", value)
    yield from (f"variable {name}" for name in KNOWN)


def deployment(root):
    """Yield the files of `deploy` in a checkout, and the values of its chart."""
    yield from (f"file {path.name}" for path in (root / "deploy").iterdir())
    yield from (f"value {key}" for key in keys(yaml.safe_load((root / "deploy/chart/values.yaml").read_text())))


def keys(value, path=""):
    """Yield the path of each key in a JSON value."""
    if isinstance(value, list):
        for one in value:
            yield from keys(one, f"{path}[]")
    elif isinstance(value, dict) and path.rpartition(".")[2] not in BY_DATA:
        for key, one in value.items():
            yield f"{path}.{key}"
            yield from keys(one, f"{path}.{key}")


def program(*words):
    done = subprocess.run([sys.executable, "-m", "fastpaxos_live", *map(str, words)], capture_output=True, text=True)
    assert done.returncode == 0, (words, done.stdout, done.stderr)
    return done.stdout


def called(*words, codes=(0,)):
    """Do as `program` does, in this process: most commands take less time than the start of Python."""
    with redirect_stdout(io.TextIOWrapper(io.BytesIO(), encoding="utf-8")) as out:
        code = run([*map(str, words)])
    out.seek(0)
    text = out.read()
    assert code in codes, (words, text)
    return text


def _printed(name, *words, **options):
    """Yield the keys of what a command prints with `--json`: one value, or one on each line."""
    text = (program if words[0] in ("sim", "check") else called)(*words, "--json", **options)
    try:
        values = [json.loads(text)]
    except ValueError:
        values = [json.loads(line) for line in text.splitlines()]
    for value in values:
        yield from (f"json {name} {key}" for key in keys(value))


def _info(cell, replica):
    with cell.client(replica) as client:
        return client.info("everything")


def _routes(admin):
    """Yield the paths that the admin port knows, the keys of their JSON, and the names of the metrics."""
    for route in ROUTES:
        with closing(HTTPConnection(admin, timeout=60)) as connection:
            connection.request("GET", route)
            reply = connection.getresponse()
            body = reply.read()
        if reply.status == 404:
            continue
        yield f"route {route}"
        if route in ("/status", "/profile"):
            yield from (f"json {route} {key}" for key in keys(json.loads(body)) if not SAMPLED.search(key))
        elif route == "/metrics":
            yield from (f"metric {name}" for name in re.findall(r"^# TYPE (\S+)", body.decode(), re.MULTILINE))


def answers(directory):
    """Yield the commands, INFO fields and JSON keys of a running cell and of the tools."""
    with Cell(directory / "cell", 3, limits={"segment_bytes": 1 << 16}, lease=LONG_LEASE) as cell:
        master = cell.master()
        address = f"127.0.0.1:{cell.ports[master]}"
        with cell.client(master, decode_responses=True) as client:
            client.execute_command("HELLO")  # INFO has its latency then, also with a redis-py that does not send it
            client.set("key", "value", ex=100_000)
            yield from (f"command {name}" for name in client.execute_command("COMMAND LIST"))
            yield from (f"config {name}" for name in client.config_get("*"))
        cell.wait_equal()
        # A master lists only the followers that it has heard lately.
        fields = wait_until(lambda: "slave1" in (found := _info(cell, master)) and found, "both followers in INFO")
        fields |= _info(cell, master % 3 + 1)
        yield from (f"info {name}" for name in fields if not name.startswith(("cmdstat_", "errorstat_")))
        admin = tomllib.loads(cell.config.read_text())["replica"][master - 1]["admin"]
        yield from _printed("status", "status", address)
        yield from _printed("doctor", "doctor", address, codes=(0, 1))  # it objects to the shared host
        yield from _printed("upgrade", "upgrade", "status", address)
        yield from _printed("member", "member", "list", address)
        yield from _printed("member-add", "member", "add", address, "r4=127.0.0.1:3101", "--learner", "--dry-run")
        profile = _printed("profile", "profile", address, "--seconds", "0.1")
        yield from (line for line in profile if not SAMPLED.search(line))
        yield from _printed("snapshot", "snapshot", address)
        yield from _printed("backup", "backup", address, directory / "backup")
        yield from _routes(admin)
        yield from _printed("export", "export", directory / "backup")
        (directory / "keys").write_text('{"key": "other", "value": "1"}\n')
        yield from _printed("import", "import", directory / "keys", address)
        yield from _printed("compare", "compare", directory / "backup", address, codes=(1,))
        yield from _printed("config", "config", "get", address)
        with cell.client(master) as client:
            client.flushall()
        (deletion,) = json.loads(called("deletions", address, "--json"))["deletions"]
        yield from _printed("deletions", "deletions", address)
        yield from _printed("undo", "undo", address, "--before", deletion["instance"])
        for i in cell.ids:
            cell.stop(i)
    yield from (f"metric fastpaxos_archive_{name}" for name in (*GAUGES, *(f"{name}_total" for name in COUNTERS)))
    data = cell.data(master)
    yield from _printed("restore", "restore", directory / "backup", "--data", directory / "restored")
    yield from _printed("init", "init", "--out", directory / "new", "a=127.0.0.1")
    yield from _printed("cert", "cert", directory / "tls", "--new-ca", "a=127.0.0.1")
    yield from _printed("secret", "secret", "begin", directory / "cell/secret")
    yield from _printed("verify", "verify", data)
    yield from _printed("replay", "replay", data)
    yield from _printed("recover", "recover", data)
    yield from _printed("inspect-meta", "inspect", "meta", data / "meta.json")
    yield from _printed("inspect-log", "inspect", "log", data / "log.00000000")
    yield from _printed("inspect-snapshot", "inspect", "snapshot", directory / "backup")
    yield from _printed("sim", "sim", "--seeds", "0:1", "--seconds", "1", "--coverage")
    yield from _printed("check", "check", "--scope", "held reads, wide", "--seconds", "0.1", "--jobs", "1")


def cluster_answers(directory):
    """Do the same for what a cluster adds; each line begins with `cluster`."""
    cells = [Cell(directory / f"c{n}", 1, settings={"name": f"c{n}", "id": 4710 + n}) for n in (1, 2)]
    with cells[0] as first, cells[1] as second:
        address = first.addresses()
        lines = [
            *_printed("add", "cluster", "add", address, second.addresses()),
            *_printed("move", "cluster", "move", address, "16383"),
            *_printed("call", "cluster", "call", address, "PING"),
            *_printed("repair", "cluster", "repair", address, second.addresses()),
            *_printed("status", "status", address),
            *_printed("backup", "backup", address, directory / "cells"),
            *(f"info {name}" for name in _info(first, 1) if name.startswith("cluster_")),
            *(line for line in _routes(f"127.0.0.1:{first.admin_ports[1]}") if "cluster" in line),
            *_printed("remove", "cluster", "remove", second.addresses()),
        ]
    return [f"cluster {line}" for line in lines]


def result(bench_result):
    """Yield the keys of a result of `python -m bench`."""
    for key in keys({**bench_result, "machine": {}}):  # these keys depend on the machine
        yield f"bench {bench_result['kind']} {key}"
