"""Which large requests the master takes, and which it refuses before the log. tests/cell/test_costs.py times them."""

from random import Random

import pytest
from tests.core.commands.test_multiop import ORDINARY
from tests.core.replica.test_transactions import FORWARD, agree, pipeline, talk
from tests.core.store.probes import pair
from tests.kit.costs import cases
from tests.kit.hand import Cell

from fastpaxos_live.spec.commands import COMMANDS
from fastpaxos_live.spec.errors import ERR_COST
from fastpaxos_live.testing import request

LONG = "1 SETRANGE k 8388607 x"
MIDDLE = "1 SETRANGE k 131071 x"
FAR = 64 * 2**20 - 1
BOTH_IN_THE_LONG_RUN = pytest.mark.parametrize("core", ["cython", pytest.param("python", marks=pytest.mark.long)])

# As in test_multiop: the requests before a transaction, and its commands, each with the number of its repetitions.
ACCEPTED = [
    *ORDINARY,
    f"{LONG} | 127 BITCOUNT k",
    f"{LONG} | 7 GET k",
    f"| 1 DEL k; 50 SETBIT k {FAR} 1",
    f"| 40 DEL k, SETBIT k {FAR} 1",
    "200 SETRANGE {n} 131071 x | 200 SETBIT {n} 5 1, APPEND {n} x",
    "| 65536 SET {n} value",
    "| 65536 INCRBYFLOAT f 1.5e-05",
    "| 4 KEYS *", "| 64 SCAN 0 MATCH user:*", "| 1024 RANDOMKEY",
]  # fmt: skip
NO_COPIES = "; 1 FPL.STOPCHANGES"  # with this command a transaction can't run on the copies, so its bound decides
REFUSED = [
    f"| 50 DEL k, SETBIT k {FAR} 1",
    f"| 50 FLUSHDB, SETRANGE k {FAR // 8} x",
    f"| 50 PEXPIRE k 0, SETBIT k {FAR} 1",
    "| 40000 INCRBYFLOAT f 1e-430",
    "1 SET f 1e308 | 50000 INCRBYFLOAT f 1",
    "1 SETRANGE k 4095 x | 4 EXISTS" + " k" * 100_000,
    "1 SET k v | 64 SCAN 0 MATCH " + "[!-~]" * 20_000,
]


def lines(text: str) -> list[bytes]:
    found = []
    for line in filter(None, map(str.strip, text.split(";"))):
        count, _, commands = line.partition(" ")
        for number in range(int(count)):
            found += [request(*one.split()) for one in commands.replace("{n}", str(number)).encode().split(b",")]
    return found


def executed(core: str, text: str, replicas: int = 1) -> tuple[bytes, int]:
    """Send all at once to the last replica. Return the reply to EXEC, and how many operations it has logged."""
    cell = Cell(core, replicas, redirect=FORWARD).start()
    master = cell.master()
    me = cell.others(master)[0] if replicas > 1 else master
    before, queued = map(lines, text.split("|"))
    sent = [*before, request(b"MULTI"), *queued, request(b"EXEC")]
    reply = pipeline(cell, me, *sent, replies=len(sent)).split(b"\r\n", len(sent) - 1)[-1]
    return reply[:200], cell.replicas[master].status()["operations"] - len(before)


def test_each_command_on_data_is_timed() -> None:
    timed = {command.split()[0].lower() for case in cases() for command in case.commands.split("; ")}
    on_data = {name for name, command in COMMANDS.items() if {"write", "readonly"} & set(command.flags.split())}
    wrappers = {"fpl.multiop", "fpl.session", "eval_ro", "evalsha_ro", "fcall_ro"}  # they only contain other commands
    stepwise = {"fpl.changes"}  # its search is spread over turns
    on_data.remove("fpl.follow")  # it moves a position, and touches no key
    on_data.remove("lolwut")  # Redis calls it a read
    assert on_data - timed <= wrappers | stepwise, "the row of a new command needs an example"


@BOTH_IN_THE_LONG_RUN
@pytest.mark.parametrize("text", ACCEPTED, ids=lambda text: text[:60])
def test_ordinary_transactions_are_executed(core: str, text: str) -> None:
    assert executed(core, text)[0].startswith(b"*")


@BOTH_IN_THE_LONG_RUN
@pytest.mark.parametrize("text", REFUSED, ids=lambda text: text[:60])
def test_a_transaction_that_would_take_too_long_stays_out_of_the_log(core: str, text: str) -> None:
    assert executed(core, text + NO_COPIES) == (ERR_COST, 0)


def test_the_refusal_comes_through_a_follower(core: str) -> None:
    assert executed(core, REFUSED[0] + NO_COPIES, 3) == (ERR_COST, 0)


def test_earlier_writes_of_the_client_count(core: str) -> None:
    assert executed(core, f"{LONG} | 1 SET x 1; 300 BITCOUNT k{NO_COPIES}") == (ERR_COST, 0)
    cell = Cell(core, 1).start()
    talk(cell, cell.master(), LONG[2:])
    assert b"*301\r\n" in pipeline(cell, 1, *lines("1 DEL k; 1 MULTI; 1 SET x 1; 300 BITCOUNT k; 1 EXEC"), replies=304)


def test_a_repetition_in_a_session_gets_its_first_reply(core: str) -> None:
    cell = Cell(core, 1).start()
    [session] = talk(cell, cell.master(), "FPL.SESSION OPEN")
    multiop = "FPL.MULTIOP THEN 2 INCR n" + " THEN 2 BITCOUNT k" * 300
    [first] = talk(cell, 1, f"FPL.SESSION {session} 1 {multiop}")
    talk(cell, 1, LONG[2:])
    assert talk(cell, 1, f"FPL.SESSION {session} 1 {multiop}") == [first]
    assert b"exceeded its budget" in cell.ask(1, f"FPL.SESSION {session} 2 {multiop}".encode())


def test_keys_count_that_are_no_arguments() -> None:
    cell = Cell("cython", 1).start()
    parts = "".join(f" THEN 4 DEBUG POPULATE 131072 {number}" for number in range(8))
    assert talk(cell, cell.master(), f"FPL.MULTIOP{parts}", "DBSIZE") == ["-ERR", "0"]


@pytest.mark.long
def test_hundreds_of_thousands_of_keys_in_one_command() -> None:
    cell = Cell("cython", redirect=FORWARD).start()
    me = cell.others(cell.master())[0]
    keys = [b"$10\r\nkey:%06d\r\n" % number for number in range(200_000)]
    alone, pairs = b"".join(keys), b"$1\r\nv\r\n".join([*keys, b""])
    for name, count, arguments, reply in (
        (b"MSETNX", 400_000, pairs, b":1\r\n"),
        (b"MSET", 400_000, pairs, b"+OK\r\n"),
        (b"EXISTS", 200_000, alone, b":200000\r\n"),
        (b"MGET", 200_000, alone, b"*200000\r\n"),
        (b"DEL", 150_000, b"".join(keys[:150_000]), b":150000\r\n"),
        (b"UNLINK", 200_000, alone, b":50000\r\n"),
    ):
        sent = b"*%d\r\n$%d\r\n%b\r\n%b" % (1 + count, len(name), name, arguments)
        assert pipeline(cell, me, sent, replies=400_001 if name == b"MGET" else 1).startswith(reply), name
        cell.settle()
    agree(cell)


def test_lcs_in_words_finds_what_the_table_of_the_reference_finds() -> None:
    random = Random(1)
    probes = pair(1, 1 << 20)
    for _ in range(60):
        letters = random.choice([b"a", b"ab", b"a" * 50 + b"b", bytes(range(256))])
        a, b = (bytes(random.choices(letters, k=random.choice([1, 7, 8, 63, 64, 65, 128, 200]))) for _ in range(2))
        sent = request(b"MSET", b"a", a, b"b", b) + request(b"LCS", b"a", b"b") + request(b"LCS", b"a", b"b", b"IDX")
        assert probes[0].feed(sent, 1) == probes[1].feed(sent, 1), (a, b)
