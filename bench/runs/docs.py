"""`python -m bench docs`: the commands whose results the documentation shows, with their options."""

import shlex
from collections.abc import Callable, Sequence

from rich.console import Console

from ..report.headlines import CLOUD_DELAY_MS, CLOUD_SYNC_MS

_PEERS = "peers --alone --beside valkey --beside etcd --seconds 1.5"
_SETS = "SET:1x1:5,SET:50x1,SET:50x16"
OF_MANUAL = (
    f'{_PEERS} --beside "compiled with leases" '
    f"--load {_SETS},GET:50x1,GET:50x16,SET:16x1:64K,HSET:50x1,ZADD:50x16,scripts,bullmq",
    f"{_PEERS} --sync {CLOUD_SYNC_MS}ms --delay {CLOUD_DELAY_MS}ms --load {_SETS},cloud",
    'peers --beside "embedded log" --beside pysyncobj --beside sqlite --load log', "beside clients", "beside proxy",
    "sweep --quick", "failover --times 10 --beside valkey", "outage",
    *(f"failover --times 3 --fault {fault}" for fault in ("stop", "cut", "hang", "transfer")),
    "latency --commits", "commands --saturated --cores 16", "recovery", "table1 --no-snapshots --seconds 3",
    "hotpath --seconds 0.1", "cost --seconds 3 --loads SET:50x1,SET:50x64,GET:50x16,HSET:50x16",
)  # fmt: skip
# The manual has no tables of the further ones. The report has their tables and their methods.
COMMANDS = (
    *OF_MANUAL,
    "stages", *(f"latency --rounds 3 --seconds 1{more}" for more in ("", " --delay 1", " --delay 10", " --sync 1")),
    "commands", "collections", "tls", "reads", "recovery --past", "large", "scale --cells 1,2,8,32",
    "move --times 7 --mib 32",
)  # fmt: skip
# A small machine gives these no figures worth printing, so they run only by name.
ON_REQUEST = ("snapshot --pairs 5 --seconds 4", "catchup --seconds 5", "scale --rounds 1 --seconds 1")
ALL, MANUAL = "all", "manual"
_KINDS = {"--cells": "cells", "--commits": "commits", "--saturated": "saturation", "--past": "past"}


def kind_of(line: Sequence[str]) -> str:
    """Return the kind of the result that a command saves, which names its file."""
    return next((_KINDS[word] for word in line if word in _KINDS), line[line[0] == "beside"])


def chosen(only: Sequence[str]) -> list[list[str]]:
    """Return the arguments of the commands with these names, or without names, of COMMANDS. Raises ValueError.

    A name is that of a command, the kind of a result, MANUAL or ALL. Commas separate names.
    """
    only = [name.strip() for text in only for name in text.split(",")]
    lines = [shlex.split(line) for line in ((*COMMANDS, *ON_REQUEST) if only else COMMANDS)]
    names = dict.fromkeys([*(line[0] for line in lines), *_KINDS.values(), MANUAL, ALL])
    if unknown := [name for name in only if name not in names]:
        raise ValueError(f"{unknown[0]!r}: expected one of {', '.join(names)}")
    shown = [shlex.split(line) for line in OF_MANUAL if MANUAL in only]
    return [line for line in lines if not only or line in shown or {line[0], kind_of(line), ALL} & {*only}]


def run(lines: Sequence[list[str]], execute: Callable[[list[str]], bool], console: Console) -> list[str]:
    """Execute each command, also after one has failed, and return those that have."""
    failed = []
    for number, line in enumerate(lines, 1):
        console.rule(f"{number} of {len(lines)}: {' '.join(line)}", align="left")
        if not execute(line):
            failed.append(" ".join(line))
    return failed
