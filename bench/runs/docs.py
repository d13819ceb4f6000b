"""`python -m bench docs`: the commands whose results the documentation shows, with their options."""

from collections.abc import Callable, Sequence

from rich.console import Console

from ..report.printed import Show
from ..report.tables import Printer, parts_of

COMMANDS = (
    "peers --alone --beside valkey --beside etcd --seconds 0.7 --load "
    "SET:1x1:5,SET:50x1,SET:50x16,GET:50x1,GET:50x16,SET:16x1:64K,HSET:50x1,ZADD:50x16,scripts,bullmq",
    "sweep --quick", "failover --times 10 --beside valkey", "outage",
    *(f"failover --times 3 --fault {fault}" for fault in ("stop", "cut", "hang", "transfer")),
    "latency --commits", "commands --saturated", "recovery", "table1 --quick", "hotpath --seconds 0.05", "stages",
    "cost --seconds 3 --loads SET:50x1,SET:50x64,GET:50x16,HSET:50x16",
    # The manual has the methods of these, and the report their tables.
    *(f"latency --rounds 3 --seconds 1{more}" for more in ("", " --delay 1", " --delay 10", " --sync 1")),
    "commands", "collections", "tls", "reads", "recovery --past", "large", "scale --cells 1,2,8,32",
    "move --times 7 --mib 32",
)  # fmt: skip
# A small machine gives these no figures worth printing, so they run only by name.
ON_REQUEST = ("snapshot --pairs 5 --seconds 4", "catchup --seconds 5", "scale --rounds 1 --seconds 1")
_KINDS = {"--cells": "cells", "--commits": "commits", "--saturated": "saturation", "--past": "past"}


def kind_of(line: Sequence[str]) -> str:
    """Return the kind of the result that a command saves, which names its file."""
    return next((_KINDS[word] for word in line if word in _KINDS), line[0])


# `tables` and `report` find the tables of each kind by themselves. Programs may import these.
SHOWS: dict[str, Show] = dict.fromkeys(
    "catchup cells collections commits hotpath large move past reads recovery saturation scale snapshot stages table1 "
    "tls".split(), Printer(parts_of),
)  # fmt: skip
REPORTED = SHOWS | {"commands": Printer(parts_of)}


def chosen(only: Sequence[str]) -> list[list[str]]:
    """Return the arguments of the commands with these names, or of all; commas separate names. Raises ValueError."""
    only = [name.strip() for text in only for name in text.split(",")]
    lines = [line.split() for line in ((*COMMANDS, *ON_REQUEST) if only else COMMANDS)]
    names = dict.fromkeys(line[0] for line in lines)
    if unknown := [name for name in only if name not in names]:
        raise ValueError(f"{unknown[0]!r}: expected one of {', '.join(names)}")
    return [line for line in lines if not only or line[0] in only]


def run(lines: Sequence[list[str]], execute: Callable[[list[str]], bool], console: Console) -> list[str]:
    """Execute each command, also after one has failed, and return those that have."""
    failed = []
    for number, line in enumerate(lines, 1):
        console.rule(f"{number} of {len(lines)}: {' '.join(line)}", align="left")
        if not execute(line):
            failed.append(" ".join(line))
    return failed
