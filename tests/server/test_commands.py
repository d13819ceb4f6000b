"""The commands that Python answers, sent through a real replica: a cell of one, on both cores."""

import os
import resource
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from structlog.testing import capture_logs
from tests.kit.solo import WALL_MS, Solo, cell_of
from tests.kit.steps import Steps

from fastpaxos_live.codec.slots import key_slot
from fastpaxos_live.host.saving import Saving
from fastpaxos_live.interfaces import Checks, Counts, Memory, Status
from fastpaxos_live.service.arguments import parse_integer
from fastpaxos_live.service.commands.client import CLIENTS_LISTED_MAX
from fastpaxos_live.service.commands.config import PATTERNS_MAX
from fastpaxos_live.service.info.sections import info_text
from fastpaxos_live.service.info.view import failures_tolerated
from fastpaxos_live.service.reply import Simple, Verbatim, encode, encode_error
from fastpaxos_live.service.topology import Cluster
from fastpaxos_live.spec.commands import COMMANDS
from fastpaxos_live.spec.limits import CALL_ARGUMENTS_MAX, CALL_BYTES_MAX
from fastpaxos_live.testing import request

STEPS_MAX = 300_000  # of Python's machine: some milliseconds


@pytest.fixture(params=["cython", "python"])
def solo(request: pytest.FixtureRequest) -> Solo:
    return Solo(request.param)


def test_a_client_that_is_gone_is_not_called_later(solo: Solo) -> None:
    assert solo.service.handle(1, [b"DEBUG", b"SLEEP", b"5"]) is None
    [timer] = solo.clock.timers
    solo.service.on_close(1)
    assert timer.call is None


def test_changes_since_the_last_snapshot() -> None:
    saving, seen = Saving(), []
    for step, number in ((saving.begin, 5), (saving.end, 0), (saving.begin, 6), (saving.end, 9)):
        step(number)
        seen.append(info_fields(STATUS, 1, "persistence", saving=saving)["rdb_changes_since_last_save"])
    assert seen == ["8", "8", "8", "2"], "a snapshot that fails covers nothing"


@pytest.mark.parametrize("command", ["BGSAVE", "BGREWRITEAOF"])
def test_a_snapshot_of_a_transaction_is_scheduled(solo: Solo, command: str) -> None:
    assert (solo.ask("MULTI"), solo.ask(command)) == (b"+OK\r\n", b"+QUEUED\r\n")
    assert solo.ask("EXEC").endswith(b" scheduled\r\n") and solo.service.saving.asked


def test_bgsave_cancel(solo: Solo) -> None:
    saving, failed = solo.service.saving, list[bool]()
    assert solo.ask("BGSAVE CANCEL") == b"-ERR Background saving is currently not in progress or scheduled\r\n"
    assert solo.ask("BGSAVE") == b"+Background saving started\r\n"
    saving.waiting.append(failed.append)
    assert solo.ask("BGSAVE CANCEL SCHEDULE") == b"-ERR syntax error\r\n"
    assert solo.ask("BGSAVE cancel") == b"+Scheduled background saving cancelled\r\n"
    assert not saving.busy and failed == [True]
    saving.begin(0)
    saving.waiting.append(failed.append)
    assert solo.ask("BGSAVE SCHEDULE") == b"+Background saving scheduled\r\n"
    assert solo.ask("BGSAVE CANCEL") == b"+Background saving cancelled\r\n"
    saving.end(0)
    assert not (saving.busy or saving.failed or saving.cancelled) and failed == [True, True]


def test_a_refused_bgsave_has_no_effect(solo: Solo) -> None:
    saving = solo.service.saving
    saving.begin(0)
    assert solo.ask("BGSAVE") == b"-ERR Background save already in progress\r\n"
    assert not saving.asked
    assert solo.ask("BGSAVE SCHEDULE") == b"+Background saving scheduled\r\n"
    assert saving.asked


@pytest.mark.parametrize(
    ("line", "reply"),
    [
        ("PING", "+PONG"),
        ("CLIENT GETNAME", "$-1"),
        ("CLIENT SETNAME me", "+OK"),
        ("CLIENT SETINFO lib-name redis-py", "+OK"),
        ("CLIENT SETINFO lib-foo x", "-ERR Unrecognized option 'lib-foo'"),
        ("CLIENT NO-EVICT on", "+OK"),
        ("CLIENT NO-TOUCH maybe", "-ERR syntax error"),
        ("CLIENT", "-ERR wrong number of arguments for 'client' command"),
        ("CLIENT ID x", "-ERR wrong number of arguments for 'client|id' command"),
        (
            "CLIENT MAINT_NOTIFICATIONS ON moving-endpoint-type internal-ip",
            "-ERR unknown subcommand 'MAINT_NOTIFICATIONS'. Try CLIENT HELP.",
        ),
        ("CLIENT LIST TYPE pubsub", "$0\r\n"),
        ("CLIENT LIST TYPE x", "-ERR Unknown client type 'x'"),
        ("CLIENT LIST ID x", "-ERR Invalid client ID"),
        ("SELECT 0", "+OK"),
        ("SELECT 15", "+OK"),
        ("SELECT 16", "-ERR DB index is out of range"),
        ("SELECT x", "-ERR value is not an integer or out of range"),
        ("HELLO 4", "-NOPROTO unsupported protocol version"),
        ("HELLO x", "-ERR Protocol version is not an integer or out of range"),
        ("HELLO 3 SETNAME", "-ERR Syntax error in HELLO option 'SETNAME'"),
        (
            "HELLO 3 AUTH joe secret",
            "-WRONGPASS invalid username-password pair or user is disabled.",
        ),
        (
            "AUTH secret",
            "-ERR AUTH <password> called without any password configured for the default user. "
            "Are you sure your configuration is correct?",
        ),
        ("AUTH default secret", "+OK"),
        ("AUTH a b c", "-ERR syntax error"),
        ("COMMAND COUNT", f":{len(COMMANDS)}"),
        ("COMMAND GETKEYS MSET a 1 b 2", "*2\r\n$1\r\na\r\n$1\r\nb"),
        ("COMMAND GETKEYS PING", "-ERR The command has no key arguments"),
        ("COMMAND GETKEYS GET", "-ERR Invalid number of arguments specified for command"),
        ("COMMAND GETKEYS DANCE", "-ERR Invalid command specified"),
        ("COMMAND LIST FILTERBY PATTERN app?nd", "*1\r\n$6\r\nappend"),
        ("COMMAND LIST FILTERBY MODULE x", "*0"),
        ("COMMAND INFO dance", "*1\r\n$-1"),
        ("CONFIG GET maxmem*-p*y", "*2\r\n$16\r\nmaxmemory-policy\r\n$10\r\nnoeviction"),
        ("CONFIG GET nothing", "*0"),
        ("CONFIG SET appendonly no", "+OK"),
        ("CONFIG SET appendfsync always", "+OK"),
        ("CONFIG SET maxmemory-policy noeviction", "+OK"),
        (
            "CONFIG SET databases 3",
            "-ERR CONFIG SET failed (possibly related to argument 'databases') - can't set immutable config",
        ),
        (
            "CONFIG SET dance on",
            "-ERR Unknown option or number of arguments for CONFIG SET - 'dance'",
        ),
        ("CONFIG SET save a b", "-ERR syntax error"),
        ("CONFIG RESETSTAT", "+OK"),
        ("CONFIG REWRITE", "-ERR The server is running without a config file"),
        ("DEBUG DIGEST", "+" + "0" * 40),
        ("DEBUG RELOAD NOSAVE merge", "+OK"),
        ("READONLY", "+OK"),
        ("READWRITE", "+OK"),
        ("WAIT 0 0", ":0"),
        ("WAIT 0 -1", "-ERR timeout is negative"),
        ("WAIT x 0", "-ERR value is not an integer or out of range"),
        ("CLUSTER KEYSLOT foo", ":12182"),
        ("CLUSTER DANCE", "-ERR unknown subcommand 'DANCE'. Try CLUSTER HELP."),
        ("FPL.DANCE a b", "-ERR unknown command 'FPL.DANCE', with args beginning with: 'a' 'b' "),
        ("MEMORY DANCE", "-ERR unknown subcommand 'DANCE'. Try MEMORY HELP."),
        ("MEMORY USAGE", "-ERR wrong number of arguments for 'memory|usage' command"),
        ("MEMORY USAGE nothing SAMPLES 0", "$-1"),
        ("OBJECT ENCODING nothing", "$-1"),
        ("OBJECT DANCE a", "-ERR unknown subcommand 'DANCE'. Try OBJECT HELP."),
        ("OBJECT ENCODING", "-ERR wrong number of arguments for 'object|encoding' command"),
        ("FUNCTION FLUSH", "+OK"),
        ("FUNCTION FLUSH soon", "-ERR FUNCTION FLUSH only supports SYNC|ASYNC option"),
        ("FUNCTION LIST", "*0"),
        ("FUNCTION LIST LIBRARYNAME", "-ERR library name argument was not given"),
        ("FUNCTION RUN x", "-ERR unknown subcommand 'RUN'. Try FUNCTION HELP."),
        ("RESET", "+RESET"),
        ("QUIT", "+OK"),
    ],
)
def test_replies(solo: Solo, line: str, reply: str) -> None:
    assert solo.ask(line) == reply.encode() + b"\r\n"


def test_an_error_stays_one_line(solo: Solo) -> None:
    reply = solo.send(request(b"CLIENT", b"a\r\n+OK"))
    assert reply == b"-ERR unknown subcommand 'a  +OK'. Try CLIENT HELP.\r\n"
    assert solo.send(request(b"CLIENT", b"\xff")).startswith(b"-ERR unknown subcommand '\xff'")
    assert b"spaces" in solo.send(request(b"CLIENT", b"SETNAME", b"a b"))


def test_hello_changes_the_protocol(solo: Solo) -> None:
    reply = solo.ask("HELLO 3 AUTH default x SETNAME me")
    assert reply.startswith(b"%7\r\n$6\r\nserver\r\n$5\r\nredis\r\n")
    assert b"$4\r\nrole\r\n$6\r\nmaster\r\n" in reply
    assert solo.ask("CLIENT GETNAME") == b"$2\r\nme\r\n"
    assert solo.ask("GET nothing") == b"_\r\n", "the core knows too"
    assert solo.ask("CONFIG GET save") == b"%1\r\n$4\r\nsave\r\n$0\r\n\r\n"
    assert solo.ask("HELLO").startswith(b"%7\r\n"), "without a version nothing changes"
    assert solo.ask("RESET") == b"+RESET\r\n"
    assert solo.ask("GET nothing") == b"$-1\r\n"
    assert solo.ask("CLIENT GETNAME") == b"$-1\r\n"


def test_a_refused_hello_changes_not_even_the_name(solo: Solo) -> None:
    assert solo.ask("HELLO 3 SETNAME me DANCE").startswith(b"-ERR Syntax error")
    assert solo.ask("GET nothing") == b"$-1\r\n"
    assert solo.ask("CLIENT GETNAME") == b"$-1\r\n"


def id_of(solo: Solo, conn: int) -> int:
    return solo.service.clients.by_conn[conn].id


def test_calls_keep_their_order(solo: Solo) -> None:
    lines = (b"SET a 1", b"CLIENT ID", b"GET a", b"WAIT 0 0")
    replies = solo.send(b"".join(request(*line.split()) for line in lines))
    assert replies == b"+OK\r\n:%d\r\n$1\r\n1\r\n:0\r\n" % id_of(solo, 1)


def test_quit_closes_after_its_reply(solo: Solo) -> None:
    assert solo.send(request(b"QUIT") + request(b"SET", b"a", b"1")) == b"+OK\r\n"
    assert solo.replica.is_closing(1)
    assert solo.replica.get(b"a") is None


def test_clients_are_listed(solo: Solo) -> None:
    solo.open(2)
    solo.ask("CLIENT SETNAME second", conn=2)
    lines = solo.ask("CLIENT LIST").decode().splitlines()[1:]
    fields = [dict(pair.split("=", 1) for pair in line.split()) for line in lines if line]
    first, second = id_of(solo, 1), id_of(solo, 2)
    assert [(int(row["id"]), row["name"]) for row in fields] == [(first, ""), (second, "second")]
    assert fields[1]["addr"] == "127.0.0.1:50002"
    assert fields[1]["cmd"] == "client|setname"
    assert b"id=%d " % second in solo.ask(f"CLIENT LIST ID {second} 7")
    assert b"id=%d " % first not in solo.ask(f"CLIENT LIST ID {second} 7")
    solo.replica.close_client(2)
    solo.service.on_close(2)
    solo.open(2)
    assert int(solo.ask("CLIENT ID", conn=2)[1:]) > second, "numbers are not reused, connections are"


def test_a_client_that_is_gone_is_not_listed(solo: Solo) -> None:
    """The edge reports the client a moment after the replica forgot it."""
    before = solo.ask("CLIENT LIST")
    solo.service.on_open(17, "127.0.0.1:9")
    assert solo.ask("CLIENT LIST").count(b" addr=") == before.count(b" addr=") == 1


def has_handler(solo: Solo, command: Any) -> bool:
    try:
        return callable(solo.service.dispatcher.handler(command))
    except LookupError:
        return False


def test_every_command_has_a_handler_or_is_the_cores(solo: Solo) -> None:
    for command in COMMANDS.values():
        for sub in command.subcommands or (command,):
            in_core = not solo.ask(command.name).startswith(b"-ERR unknown command")
            handled = has_handler(solo, sub)
            assert handled or (in_core and command.name not in ("client", "config")), sub.name
            if command.name in ("quit", "reset"):
                solo.replica.close_client(1)
                solo.open(1)


def test_help_lists_the_subcommands(solo: Solo) -> None:
    for command in COMMANDS.values():
        if command.subcommands:
            reply = solo.ask(f"{command.name} HELP").decode()
            for sub in command.subcommands:
                assert f"+{sub.name.partition('|')[2].upper()}\r\n" in reply


def test_counters(solo: Solo) -> None:
    solo.ask("CONFIG RESETSTAT")
    solo.ask("SET a 1")
    solo.ask("CLIENT DANCE")
    text = solo.ask("INFO stats").decode()
    assert "total_error_replies:1\r\n" in text
    assert "total_connections_received:0\r\n" in text
    assert int(text.partition("total_commands_processed:")[2].split()[0]) >= 3


STATUS: Status = {
    "role": "replica",
    "serving": False,
    "master": 0,
    "last_master": 0,
    "sequence_number": 7,
    "epoch": 2,
    "instance_committed": 5,
    "instance_applied": 4,
    "lease_us_left": 0,
    "granted_us": 0,
    "voting": True,
    "caught_up": False,
    "instances_behind": 0,
    "incarnation": 1,
    "quorum": 2,
    "heard": [],
    "lagging": [],
    "followers": {},
    "linked": [1, 2, 3],
    "databases": {0: (3, 1)},
    "keys": 3,
    "keys_expiring": 1,
    "sessions": 2,
    "state_sum": 99,
    "operations": 5,
    "reads": 6,
    "follower_reads": 0,
    "futile_writes": 0,
    "sub_lease_us_left": 0,
    "holders": [],
    "clients": 1,
    "log_position": 4096,
    "log_begins": 12,
    "snapshot_kept_percent": 0,
    "disk_full": False,
    "time_ms": WALL_MS,
    "promised": 7,
    "elections": 1,
    "long_steps": 0,
    "clock_refused_ms": 0,
    "disk_stalled_ms": 0,
    "disk_sync_us": 900,
}


COUNTS: Counts = {
    "requests": 9,
    "requests_per_s": 4,
    "calls": {"get": 5, "": 1, "client": 3},
    "rejected": {"get": 2, "": 1},
    "failed": {"get": 1, "incr": 4},
    "errors": {"ERR": 2},
    "hits": 3,
    "misses": 2,
    "changes": 8,
    "expired": 1,
    "bytes_in": 100,
    "bytes_out": 200,
}


DROPS = {"closed": 3, "full": 0}
CHECKS = Checks(sweeps=2, entries=9, compared=5, doubted=0, right=True)
MEMORY = Memory(used=2000, peak=4000, store=1500, entries=500, log=400, clients=100, limit=3 << 20, refused=7)


def status_of(**changes: Any) -> Status:
    return {**STATUS, **changes}  # type: ignore[typeddict-item]


def info_fields(status: Status, replicas: int, *sections: str, saving: Saving | None = None) -> dict[str, str]:
    cell = cell_of(replicas)
    readings = {"status": status, "counts": COUNTS, "drops": DROPS, "checks": CHECKS, "memory": MEMORY}
    view = replace(Solo("cython").service.viewer.view(), cell=cell, saving=saving or Saving(), **readings)
    text = info_text(view, list(sections))
    lines = [line for line in text.split("\r\n") if line and not line.startswith("#")]
    fields = dict(line.split(":", 1) for line in lines)
    assert len(fields) == len(lines), "each field once: clients put all sections into one mapping"
    return fields


def test_info_does_not_show_the_sum_of_the_state() -> None:
    """A client could compare it before and after a write, and compute the seed of all hashes."""
    shown = {total: info_fields({**STATUS, "state_sum": total}, 3, "replica") for total in (0, 99, 100)}
    shown = {total: fields["state_checksum"] for total, fields in shown.items()}
    assert shown[0] == "0" and len({*shown.values(), "99", "100"}) == 5


def test_info_of_the_master() -> None:
    followers = {2: (3, 9_900_000), 3: (5, 1_400_000)}
    status = status_of(
        role="master", serving=True, master=1, heard=[1, 3], lease_us_left=400_900, followers=followers,
    )  # fmt: skip
    fields = info_fields(status, 3)
    assert fields["role"] == "master"
    assert fields["master"] == "r1"
    assert fields["active_replicas"] == fields["heard"] == "r1,r3"
    assert (fields["failures_tolerated"], fields["failures_configured"]) == ("0", "1")
    assert (fields["lease_held"], fields["lease_ms_left"]) == ("1", "400")
    assert fields["slave0"] == "ip=127.0.0.1,port=7003,state=online,offset=4,lag=1"
    assert fields["connected_slaves"] == "1" and "slave1" not in fields, "a silent follower is omitted"
    assert fields["follower_lag"] == "r2=2,r3=0"
    assert fields["db0"] == "keys=3,expires=1,avg_ttl=0,subexpiry=0"
    assert (fields["keyspace_hits"], fields["instantaneous_ops_per_sec"]) == ("3", "4")
    assert fields["errorstat_ERR"] == "count=2"
    assert info_fields(status, 3, "commandstats") == {
        f"cmdstat_{name}": f"calls={calls},usec=0,usec_per_call=0.00,rejected_calls={rejected},failed_calls={failed}"
        for name, calls, rejected, failed in (("get", 5, 2, 1), ("incr", 0, 0, 4))
    }


def test_info_of_another_replica() -> None:
    fields = info_fields(status_of(master=3), 3)
    assert fields["role"] == "slave"
    assert (fields["master"], fields["master_port"], fields["master_link_status"]) == (
        "r3", "7003", "up",
    )  # fmt: skip
    assert fields["failures_tolerated"] == fields["heard"] == "unknown"
    assert info_fields(STATUS, 3)["master_link_status"] == "down"


def test_info_sections() -> None:
    assert info_fields(STATUS, 1, "cluster") == {"cluster_enabled": "1"}
    assert info_fields(STATUS, 1, "nonsense") == {}
    everything = {name for name in info_fields(STATUS, 1, "cluster", "everything") if not name.startswith("cmdstat_")}
    assert everything == info_fields(STATUS, 1).keys()
    assert info_fields(status_of(databases={}), 1, "keyspace") == {}


@pytest.mark.parametrize(
    ("replicas", "heard", "tolerated"), [(1, 1, 0), (3, 3, 1), (3, 2, 0), (5, 5, 2), (5, 3, 0)]
)
def test_failures_tolerated(replicas: int, heard: int, tolerated: int) -> None:
    status = status_of(role="master", serving=True, quorum=replicas // 2 + 1, heard=list(range(1, heard + 1)))
    assert failures_tolerated(status) == tolerated
    assert failures_tolerated(STATUS) is None


def test_the_cluster_of_one_shard() -> None:
    cell = cell_of(3)
    cluster = Cluster(cell, cell.replicas[0])
    ids = [cluster.node_id(replica) for replica in cell.replicas]
    assert len(set(ids)) == 3
    (slots,) = cluster.slots(status_of(master=2))
    assert slots[:2] == [0, 16383]
    assert [node[:3] for node in slots[2:]] == [
        ["127.0.0.1", 7002, ids[1]],
        ["127.0.0.1", 7001, ids[0]],
        ["127.0.0.1", 7003, ids[2]],
    ]
    assert cluster.slots(status_of(last_master=2))[0][2][1] == 7002, "the last known master, while there is none"
    lines = cluster.nodes(status_of(master=2)).splitlines()
    assert lines[0] == f"{ids[0]} 127.0.0.1:7001@8001 myself,slave {ids[1]} 0 0 2 connected"
    assert lines[1] == f"{ids[1]} 127.0.0.1:7002@8002 master - 0 0 2 connected 0-16383"
    (shard,) = cluster.shards(status_of(master=3))
    assert [node["role"] for node in shard["nodes"]] == ["master", "replica", "replica"]
    assert "cluster_state:ok\r\n" in cluster.info(status_of(master=3))
    assert "cluster_state:fail\r\n" in cluster.info(STATUS)
    for status, ok, failed in (status_of(master=3), 16384, 0), (STATUS, 0, 16384):
        assert {f"cluster_slots_ok:{ok}", f"cluster_slots_fail:{failed}"} <= {*cluster.info(status).split()}


@pytest.mark.parametrize(
    ("key", "same"),
    [
        (b"{user}.name", b"user"),
        (b"a{user}b{c}", b"user"),
        (b"{}user", b"{}user"),
        (b"{user", b"{user"),
        (b"}{user}", b"user"),
    ],
)
def test_hash_tags(key: bytes, same: bytes) -> None:
    plain = {b"user": 5474, b"{}user": 12192, b"{user": 9243}
    assert key_slot(key) == plain[same]


def test_replies_in_both_protocols() -> None:
    value = {"a": None, "b": [1, True, b"x", Simple("y")], "c": frozenset({"z"})}
    assert encode(value, 3) == (
        b"%3\r\n$1\r\na\r\n_\r\n$1\r\nb\r\n*4\r\n:1\r\n#t\r\n$1\r\nx\r\n+y\r\n"
        b"$1\r\nc\r\n~1\r\n$1\r\nz\r\n"
    )
    assert encode(value, 2) == (
        b"*6\r\n$1\r\na\r\n$-1\r\n$1\r\nb\r\n*4\r\n:1\r\n:1\r\n$1\r\nx\r\n+y\r\n"
        b"$1\r\nc\r\n*1\r\n$1\r\nz\r\n"
    )
    assert encode(Verbatim("tü"), 3) == b"=7\r\ntxt:t\xc3\xbc\r\n"
    assert encode(Verbatim("tü"), 2) == b"$3\r\nt\xc3\xbc\r\n"
    assert encode_error("ERR a\nb") == b"-ERR a b\r\n"
    with pytest.raises(TypeError):
        encode(1.5, 3)


@pytest.mark.parametrize(
    ("text", "number"),
    [
        (b"0", 0),
        (b"-1", -1),
        (b"9223372036854775807", (1 << 63) - 1),
        (b"9223372036854775808", None),
        (b"-9223372036854775808", -(1 << 63)),
        (b"+1", None),
        (b"01", None),
        (b"-0", None),
        (b" 1", None),
        (b"", None),
        (b"1\n", None),
    ],
)
def test_integers_as_redis_reads_them(text: bytes, number: int | None) -> None:
    assert parse_integer(text) == number


NAMES = [b"client|list"] * (CALL_ARGUMENTS_MAX - 2)
HOSTILE = {
    "stars": [b"CONFIG", b"GET", b"*" * 30 + b"x"],
    "stars between": [b"CONFIG", b"GET", b"*a" * 30 + b"x"],
    "almost a name": [b"CONFIG", b"GET", *[b"*e*e*e*o*y*x"] * (CALL_ARGUMENTS_MAX - 2)],
    "as many as may be": [b"CONFIG", b"GET", *[b"*y*y*y*y"] * PATTERNS_MAX],
    "a long pattern": [b"COMMAND", b"LIST", b"FILTERBY", b"PATTERN", b"*?" * 50_000],
    "a long class": [b"COMMAND", b"LIST", b"FILTERBY", b"PATTERN", b"[" + b"a-z" * 80 + b"]*"],
    "halves": [b"COMMAND", b"LIST", b"FILTERBY", b"PATTERN", b"*" + b"[a-z]" * 5 + b"*" + b"[a-z]" * 5 + b"9"],
    "many names": [b"COMMAND", b"INFO", *NAMES],
    "too many names": [b"COMMAND", b"INFO", *[b"get"] * 20_000],
    "all names": [b"COMMAND"],
    "docs": [b"COMMAND", b"DOCS"],
    "docs of many": [b"COMMAND", b"DOCS", *NAMES],
    "keys of many": [b"COMMAND", b"GETKEYS", b"MGET", *NAMES[1:]],
    "a long name": [b"CLIENT", b"SETNAME", b"x" * (8 << 20)],
    "a name as long as may be": [b"CLIENT", b"SETNAME", b"x" * CALL_BYTES_MAX],
    "a long library": [b"CLIENT", b"SETINFO", b"lib-name", b"x" * 60_000],
    "a long number": [b"SELECT", b"9" * 60_000],
    "clients": [b"CLIENT", b"LIST"],
    "clients by number": [b"CLIENT", b"LIST", b"ID", *[b"%d" % i for i in range(1, CALL_ARGUMENTS_MAX - 2)]],
    "the end of all clients": [b"CLIENT", b"KILL", b"TYPE", b"normal", b"ADDR", b"x"],
    "options": [b"HELLO", b"3", *[b"SETNAME", b"x"] * 120],
    "sections": [b"INFO", *[b"nothing"] * (CALL_ARGUMENTS_MAX - 1)],
    "settings": [b"CONFIG", b"SET", *[b"appendonly", b"yes"] * 120],
    "a long key": [b"CLUSTER", b"KEYSLOT", b"x" * 60_000],
    "a long subcommand": [b"CLIENT", b"x" * 60_000],
}


@pytest.mark.parametrize("name", HOSTILE)
def test_no_request_holds_the_loop(solo: Solo, name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    for conn in range(2, CLIENTS_LISTED_MAX + 1):
        solo.open(conn)
    steps, handle = Steps(), solo.service.handle

    def counted(conn: int, args: list[bytes]) -> tuple[bytes, bool]:
        with steps:
            return handle(conn, args)

    monkeypatch.setattr(solo.service, "handle", counted)
    reply = solo.send(request(*HOSTILE[name]))
    assert reply
    is_core_counted = name == "clients" and "reference" in type(solo.replica).__module__  # it adds up the buffers
    assert steps.count < STEPS_MAX * (3 if is_core_counted else 1), reply[:100]


TOO_MUCH = b"-ERR this command takes at most %d arguments of %d bytes in all" % (CALL_ARGUMENTS_MAX, CALL_BYTES_MAX)


@pytest.mark.parametrize(
    ("args", "reply"),
    [
        ([b"COMMAND", b"INFO", *[b"get"] * 255], TOO_MUCH),
        ([b"FPL.X", b"x" * 65536], TOO_MUCH),
        ([b"CONFIG", b"GET", *[b"*"] * 17], b"-ERR at most 16 patterns in a request"),
        ([b"CONFIG", b"GET", b"*" * 256], b"-ERR a pattern has at most 255 bytes"),
        ([b"CLIENT", b"SETNAME", b"x" * 1025], b"-ERR Client names have at most 1024 bytes"),
        ([b"CLIENT", b"SETINFO", b"lib-ver", b"x" * 1025], b"-ERR lib-ver has at most 1024 bytes"),
    ],
)
def test_a_refusal_names_its_limit(solo: Solo, args: list[bytes], reply: bytes) -> None:
    assert solo.send(request(*args)) == reply + b"\r\n"


def test_more_clients_than_one_step_lists(solo: Solo) -> None:
    for conn in range(2, 2101):
        solo.open(conn)
    assert solo.ask("CLIENT LIST").count(b"\nid=") == 2100
    assert solo.ask(f"CLIENT LIST ID {id_of(solo, 5)} {id_of(solo, 5)} {id_of(solo, 4)}").count(b"\nid=") == 3
    solo.service.on_close(2)
    assert solo.ask("CLIENT LIST").startswith(b"$")


def test_an_exception_in_a_handler_fails_only_its_request(solo: Solo, monkeypatch: pytest.MonkeyPatch) -> None:
    def full(*_: object) -> str:
        raise OSError(24, "Too many open files")

    monkeypatch.setattr(Cluster, "nodes", full)
    with capture_logs() as logs:
        assert solo.ask("CLUSTER NODES") == b"-ERR internal error\r\n"
    assert [(line["event"], line["command"], line["exc_info"]) for line in logs] == [
        ("a request failed", "cluster|nodes", True)
    ]
    assert solo.ask("CLUSTER MYID").startswith(b"$40\r\n")


def test_a_path_that_is_not_unicode(solo: Solo) -> None:
    path = Path(os.fsdecode(b"/cells/\xff/cell.toml"))
    solo.service.cell.config = replace(solo.cell, path=path)
    for hello in ("HELLO 2", "HELLO 3"):
        solo.ask(hello)
        assert b"config_file:/cells/\xff/cell.toml\r\n" in solo.ask("INFO server")


def test_info_memory_works_without_a_free_descriptor(solo: Solo) -> None:
    used = [os.dup(0)]
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (used[0] + 1, limits[1]))
    try:
        while True:
            try:
                used.append(os.dup(0))
            except OSError:
                break
        assert b"used_memory_rss:" in solo.ask("INFO memory")
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
        for file in used:
            os.close(file)
