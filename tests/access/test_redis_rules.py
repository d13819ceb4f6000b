"""Users as people write them for Redis: no own command gives them a power that a redis-server denies them."""

from base64 import b64encode
from collections.abc import Iterator
from contextlib import closing

import pytest
from tests.access.guarded import OK, Connection, Guarded, words
from tests.access.test_every_command import EVERY, is_refusal, sample
from tests.redis_server.witness import Redis, newest, redis_server

from fastpaxos_live.codec.users import request_of
from fastpaxos_live.server.admin.rights import refusal
from fastpaxos_live.spec.rights import TWINS

OWN = [command for command in EVERY if command.name.startswith("fpl.") and not command.name.endswith("|help")]
REPLICAOF, SETTING = "REPLICAOF host 1", "CONFIG SET a b"
# For each own command, what a user must be allowed in Redis to have its power: all requests of one of the lists.
POWERS = {
    "fpl.changes": [["SCAN 0"]],  # it shows the names of keys
    "fpl.cursor": [["SCAN 0"]],
    "fpl.cluster|call": [[REPLICAOF, "SYNC", "CLUSTER MEET host 1", "CLUSTER SETSLOT 1 STABLE"]],
    "fpl.config|get": [["CONFIG GET a"]],
    "fpl.config|reset": [[SETTING]],
    "fpl.config|set": [[SETTING]],
    "fpl.config|try": [[SETTING]],
    "fpl.follow": [[REPLICAOF]],
    "fpl.member|cell": [["CONFIG GET a"]],
    "fpl.member|change": [[REPLICAOF, "SYNC", "FAILOVER", "CLUSTER MEET host 1", "CLUSTER FORGET id"]],
    "fpl.member|list": [["CLUSTER NODES"], ["ROLE"]],
    "fpl.proxy|bind": [[]],  # it changes only its own connection
    "fpl.proxy|settle": [[]],  # the secret id of a connection is the right to its replies
    "fpl.proxy|share": [[]],  # it changes only its own connection, and checks the right to SELECT
    "fpl.proxy|master": [["CLUSTER NODES"], ["ROLE"]],
    "fpl.proxy|resume": [["SUBSCRIBE c"], ["PSUBSCRIBE c"], ["SSUBSCRIBE c"]],
    "fpl.stopchanges": [[SETTING]],
    "fpl.tunnel|open": [[REPLICAOF, "SYNC"]],  # the server dials out, and the admin port has all data
    "fpl.tunnel|send": [[REPLICAOF, "SYNC"]],
    "fpl.upgrade": [[SETTING]],
    "fpl.multiop": [["GET k"], ["SET k v GET"]],  # its sample tests a value; each command in it needs its own right
    "fpl.session": [[]],  # likewise
    "fpl.epoch": [[]],  # a counter
    "fpl.version": [[]],  # likewise, for a key that the user may use
}
COPY = [["SYNC", "DUMP k", "ACL LIST"]]  # the power of the admin port's downloads
DENY_LIST = "-replicaof -slaveof -config -debug -shutdown -failover -cluster -sync -psync -acl -module"
USERS = [
    "+@read +@write", "+@read +@write -flushall -flushdb -swapdb", "+@write", "+@read", "+@read -keys -scan", "+@fast",
    "+@slow -replicaof", "+@keyspace", "+@list +@blocking", "+lpush +@transaction +@connection", "+@admin",
    "+@all -@admin", "+@all -@dangerous", "+@all -@dangerous +@write", "+@all -@admin +@write +config|get",
    f"+@all {DENY_LIST}", "+@all -replicaof -slaveof", "+@all -config", "+@all -config|set", "+@all -cluster -role",
    "+@all -cluster|meet", "+@all -cluster|forget", "+@all -cluster|setslot", "+@all -sync -psync", "+@all -failover",
    "+@all -@string", "+@all -@read", "+@dangerous -config -replicaof", "+@all -flushall -flushdb -keys -debug",
]  # fmt: skip
FOLLOW = 'FPL.FOLLOW "" ""'
STORED_BY_0_4_0 = (  # the table after ACL SETUSER u on >pw ~app:* +@read +@write
    "01000000000000000200000005000000010000000000000001000000010000000000000000000000dace1e343e5112030200000000000000"
    "00000000050000000400000000000000010000000000000075030000000300000005000000000000006170703a2a02000000ffffffff0000"
    "00000000000001000000020000000000000000000000010000000400000000000000000000009282c40764656661756c749601c3c390a091"
    "9391c4052b40616c6cc0c0c401759602c3c291c4403330633935326661623132326333663937353966303261366439356333373538623234"
    "3662346665653233393935376232643466656534366532363137306334a0919393c4052d40616c6cc4062b4072656164c4072b4077726974"
    "6581c4056170703a2a039002"
)


@pytest.fixture(scope="module")
def redis(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Redis]:
    with redis_server(tmp_path_factory.mktemp("redis"), program=newest()) as port, closing(Redis(port)) as client:
        yield client


def has_power(redis: Redis, alternatives: list[list[str]]) -> bool:
    return any(all(redis.ask(b"ACL", b"DRYRUN", b"u", *words(line)) == OK for line in each) for each in alternatives)


def user_of(cell: Guarded, rules: str, where: str = "follower") -> Connection:
    cell.connect(cell.serving, f"ACL SETUSER u reset on >pw ~* &* {rules}").close()
    cell.settle()
    return cell.connect(cell.place(where), "AUTH u pw")


def may_download(cell: Guarded) -> set[bool]:
    gate, header = cell.services[cell.serving].access.gate, b"Basic " + b64encode(b"u:pw")
    return {refusal(gate, path, header) is None for path in ("/snapshot", "/undo")}


def test_each_own_command_has_been_judged() -> None:
    assert {command.name for command in OWN} == set(POWERS) > set(TWINS)


def test_no_user_gains_a_power(core: str, redis: Redis) -> None:
    cell, gained = Guarded(core), []
    for rules in USERS:
        assert redis.ask(*words(f"ACL SETUSER u reset on ~* &* {rules}")) == OK
        client, admin = user_of(cell, rules), cell.connect(cell.serving)
        for command in (command for command in OWN if not has_power(redis, POWERS[command.name])):
            line = sample(command)
            if admin.ask(f"ACL DRYRUN u {line}") == OK or not is_refusal(client.ask(line), b"NOPERM"):
                gained.append((rules, command.name))
        if not has_power(redis, COPY) and may_download(cell) != {False}:
            gained.append((rules, "downloads"))
    assert gained == []


@pytest.mark.parametrize("rules", ["+@all -flushall -flushdb -keys -debug", "+@admin +@read +@write +@pubsub"])
def test_a_category_grants_an_own_command_with_its_twins(rules: str) -> None:
    cell = Guarded("python")
    user_of(cell, f"{rules} +fpl.member|list +fpl.proxy|master")
    admin = cell.connect(cell.serving)
    assert [command.name for command in OWN if admin.ask(f"ACL DRYRUN u {sample(command)}") != OK] == []
    assert may_download(cell) == {True}


def test_a_rule_that_names_an_own_command_needs_no_twin() -> None:
    cell = Guarded("python")
    admin = cell.connect(cell.serving)
    for command in OWN:
        user_of(cell, f"+@all {DENY_LIST} -scan -role -get -set +{command.name}")
        assert admin.ask(f"ACL DRYRUN u {sample(command)}") == OK, command.name
    user_of(cell, f"+@all {DENY_LIST} +acl|list")
    assert may_download(cell) == {True}


def test_the_order_of_rules_and_selectors(core: str) -> None:
    cell = Guarded(core)
    for rules, line, is_allowed in [
        ("+fpl.follow +@write", FOLLOW, True), ("+@write +replicaof", FOLLOW, True), ("+replicaof", FOLLOW, False),
        ("+fpl.follow -@admin +@write", FOLLOW, False), ("+@all -replicaof +@admin", FOLLOW, True),
        ("+@write (+replicaof)", FOLLOW, False), ("+@write (+@admin)", FOLLOW, True),
        ("+@all -config|get", "FPL.STOPCHANGES", True), ("+@all -config +config|set", "FPL.STOPCHANGES", True),
        ("+@transaction", "FPL.MULTIOP IF ABSENT k", True), ("+@transaction +get", "FPL.MULTIOP IF VALUE k = v", True),
        ("+@write", "FPL.MULTIOP IF VALUE k = v", True), ("+fpl.multiop", "FPL.MULTIOP IF VALUE k = v", True),
    ]:  # fmt: skip
        assert is_refusal(user_of(cell, rules).ask(line), b"NOPERM") != is_allowed, rules


def test_no_way_of_sending_it_lets_a_writer_freeze_the_cell(core: str, where: str) -> None:
    cell, freeze = Guarded(core), 'FPL.FOLLOW "" replica:x'
    client = user_of(cell, "+@read +@write +@transaction +@scripting", where)
    session = client.ask("FPL.SESSION OPEN").split()[1].decode()
    for line in freeze, f"FPL.MULTIOP THEN 3 {freeze}", f"FPL.SESSION {session} 1 {freeze}":
        assert is_refusal(client.ask(line), b"NOPERM"), line
    assert b"no permissions" in client.ask(f"EVAL return␣redis.call(unpack(ARGV)) 0 {freeze}")
    assert [client.ask(line)[:7] for line in ("MULTI", freeze, "EXEC")] == [OK, b"-NOPERM", b"-EXECAB"]
    assert cell.connect(cell.serving).ask(FOLLOW) == b"$0\r\n\r\n"


def test_the_master_checks_the_twin_of_what_a_follower_forwards(core: str) -> None:
    cell = Guarded(core)
    client = user_of(cell, "+@all -keys")
    cell.stuck.add((cell.serving, client.id, 0))  # the follower hears of no entry, and still forwards
    cell.connect(cell.serving, "ACL SETUSER u -replicaof")
    assert is_refusal(client.ask(FOLLOW), b"NOPERM")
    assert [client.ask(line)[:7] for line in ("MULTI", FOLLOW)] == [OK, b"+QUEUED"]
    assert is_refusal(client.ask("EXEC"), b"NOPERM")


def test_a_user_that_an_earlier_release_has_stored(core: str) -> None:
    cell = Guarded(core)
    own = cell.connect(cell.serving)
    cell.services[cell.serving].own_newest(1)
    cell[cell.serving].feed_client(own.conn, request_of(bytes.fromhex(STORED_BY_0_4_0), 0, 0))
    assert own.reply() == b"*1\r\n:1\r\n"
    client = cell.connect(cell.serving, "AUTH u pw", "SET app:1 v")
    assert is_refusal(client.ask(FOLLOW), b"NOPERM")
