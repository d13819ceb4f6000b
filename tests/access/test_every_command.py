"""Every command of spec/commands.py, sent by connections that may not: none has an effect, or shows data."""

from collections.abc import Iterator
from itertools import islice

import pytest
from tests.access.guarded import OK, Connection, Guarded, words
from tests.kit.costs import ON_ALL, ON_KEYS, ON_MANY
from tests.kit.examples import for_core

from fastpaxos_live.spec.commands import COMMANDS, Command
from fastpaxos_live.spec.numbering import NUMBERS
from fastpaxos_live.spec.syntax import Argument, parse
from fastpaxos_live.spec.types import GROUPS

EVERY = [sub for command in COMMANDS.values() for sub in command.subcommands or [command]]
GUARDED = [command for command in EVERY if "no_auth" not in command.flags]
ON_CHANNELS = {command.name for command in EVERY if command.group == "pubsub"}
DATA = "SET k hidden"
SPECIAL = {
    "fpl.multiop": "FPL.MULTIOP IF VALUE k = x", "fpl.session": "FPL.SESSION OPEN", "debug": "DEBUG POPULATE 3",
    "bitop": "BITOP NOT k k", "acl|setuser": "ACL SETUSER u on >pw +@all ~*", "acl|deluser": "ACL DELUSER u",
}  # fmt: skip
OF_TYPES = [one for rows in GROUPS.values() for row in rows for one in EVERY if one.name.split("|")[0] == row.name]
# Keys that `sample` leaves out.
OPTIONAL_KEYS = [
    "PFMERGE own k", "SORT own STORE k", "SORT k STORE own", "SORT own STORE own STORE k",
    *(f"{search} {store} k" for search in ("GEORADIUS own 1 1 1 m", "GEORADIUSBYMEMBER own a 1 m")
      for store in ("STORE", "STOREDIST", "STORE own STOREDIST")),
    "XREAD STREAMS own k 0 0", "XREADGROUP GROUP STREAMS own STREAMS own k > >", "XPENDING k g - + 1",
    "BLPOP own k 1", "BRPOP own k 1", "BZPOPMIN own k 1", "BZPOPMAX own k 1", "BLMPOP 1 2 own k LEFT",
    "BZMPOP 1 2 own k MIN", "LMPOP 2 own k LEFT", "ZMPOP 2 own k MIN", "PFCOUNT own k", "SINTERCARD 2 own k",
    "ZINTERCARD 2 own k",
    *(line.format(way) for way in ("INTER", "UNION", "DIFF")
      for line in ("S{} own k", "S{}STORE own own k", "Z{} 2 own k", "Z{}STORE own 2 own k")),
]  # fmt: skip


def least(argument: Argument) -> Iterator[str]:
    if argument.token:
        yield argument.token
    if argument.parts:
        for part in islice(argument.parts, 1 if argument.type == "oneof" else None):
            yield from () if part.optional and argument.type != "oneof" else least(part)
    elif argument.type != "pure-token":
        yield "k" if argument.type == "key" else "1"


def sample(command: Command) -> str:
    """Return a request with the arguments that the command needs; its keys are all `k`."""
    needed = [word for argument in parse(command.syntax) if not argument.optional for word in least(argument)]
    line = SPECIAL.get(command.name, " ".join([*command.name.split("|"), *needed]))
    assert command.fits(len(words(line))), line
    return line


def state(cell: Guarded) -> object:
    cell.settle()
    return [(cell[id].glance().state_sum, cell[id].status()["operations"], cell[id].users()) for id in cell.ids]


def is_refusal(reply: bytes, code: bytes) -> bool:
    return reply.removeprefix(b"-EXECABORT Transaction discarded because of: ").lstrip(b"-").startswith(code)


def prepared(core: str, rules: str) -> tuple[Guarded, Connection]:
    cell = Guarded(core, b"top")
    admin = cell.connect(cell.serving, "AUTH top", DATA, f"ACL SETUSER u on >pw {rules}")
    cell.settle()
    return cell, admin


@pytest.mark.parametrize(("login", "code"), [("RESET", b"NOAUTH"), ("AUTH u pw", b"NOPERM")])
def test_without_a_user_or_without_rights(core: str, where: str, login: str, code: bytes) -> None:
    cell, _ = prepared(core, "~*")
    before, client = state(cell), cell.connect(cell.place(where))
    client.ask(login)
    assert [line for line in for_core(core, map(sample, GUARDED)) if not is_refusal(client.ask(line), code)] == []
    assert state(cell) == before


def test_each_right_allows_only_its_own_command(core: str) -> None:
    cell, admin = prepared(core, "~* &*")
    client = cell.connect(cell.serving, "AUTH u pw")
    for command in GUARDED:
        if COMMANDS[command.name.partition("|")[0]].core and for_core(core, [command.name]):
            admin.must(f"ACL SETUSER u +@all -{command.name}")
            assert is_refusal(client.ask(sample(command)), b"NOPERM"), command.name
            admin.must(f"ACL SETUSER u -@all +{command.name}")
            assert not is_refusal(client.ask(sample(command)), b"NOPERM"), command.name
            client.ask("RESET")
            client.must("AUTH u pw")


def on_keys() -> list[str]:
    """Return requests for all commands with keys, each with `k` in one of its places."""
    lines = []
    for pattern in (*ON_KEYS, *ON_MANY):
        if ";" not in pattern and "{k}" in pattern and not pattern.startswith(("DEBUG", "PUBLISH", "SPUBLISH")):
            line = pattern.format(k="k", n="own", far=1, dump="x").replace("one", "own")
            lines += [line, line.replace(" k", " own", 1)] if line.count(" k") > 1 else [line]
    named = {line.split()[0].lower() for line in lines}
    lines += [sample(command) for command in EVERY if command.keys[0] and command.name not in named | ON_CHANNELS]
    for line in (sample(command) for command in OF_TYPES if command.key_flags):
        first, _, rest = f"{line} ".partition(" k ")
        other = f" {rest}".replace(" k ", " own ")
        lines += [f"{first} own {rest}".strip(), f"{first} k{other}".strip()] if " k " in f" {rest}" else [line]
    return [*dict.fromkeys(lines), *OPTIONAL_KEYS, "COPY own k", "RENAME own k", "BITOP AND k own"]


def test_no_way_of_sending_a_command_reaches_a_foreign_key(core: str, where: str) -> None:
    cell, _ = prepared(core, "+@all ~own")
    client = cell.connect(cell.place(where), "AUTH u pw")
    session = client.ask("FPL.SESSION OPEN").split()[1].decode()
    before = state(cell)
    for line in for_core(core, on_keys()):
        assert is_refusal(client.ask(line), b"NOPERM"), line
        assert b"no permissions to access the 'k' key" in client.ask(f"ACL DRYRUN u {line}"), line
        if line.startswith("WATCH"):
            continue
        part = f"{len(line.split())} {line}"
        multiop = f"FPL.MULTIOP IF EPOCH > 0 IF ABSENT own IF VERSION own = 0 THEN 3 SET own 1 ELSE {part}"
        for wrapped in (multiop, f"FPL.SESSION {session} 1 {line}", f"FPL.SESSION {session} 1 {multiop}"):
            reply = client.ask(wrapped)
            assert is_refusal(reply, b"NOPERM") or reply.startswith((b"-ERR DUMP", b"-ERR TTL, PTTL")), wrapped
        client.send("MULTI", "SET own 1", line, "EXEC")
        assert [client.reply()[:7] for _ in range(4)] == [OK, b"+QUEUED", b"-NOPERM", b"-EXECAB"], line
    for test in ("ABSENT k", "PRESENT k", "VALUE k = hidden", "VERSION k > 0"):
        assert is_refusal(client.ask(f"FPL.MULTIOP IF VALUE own = k IF {test}"), b"NOPERM")
    assert state(cell) == before


def test_no_script_reaches_a_foreign_key(core: str) -> None:
    cell, _ = prepared(core, "+@all ~own")
    client = cell.connect(cell.place("follower"), "AUTH u pw")
    lines = [line for line in for_core(core, on_keys()) if not line.startswith("WATCH")]
    client.send(*(f"EVAL return␣redis.pcall(unpack(ARGV)) 0 {line}" for line in lines))
    assert [line for line in lines if b"No permissions to access a key" not in client.reply()] == []


def test_a_part_without_a_number_needs_all_rights_to_its_keys(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delitem(NUMBERS, "get")
    cell, _ = prepared("python", "+@all ~own %R~k")
    client = cell.connect(cell.place("follower"), "AUTH u pw")
    for key, is_refused in ("own", False), ("k", True):
        client.send("MULTI", f"GET {key}", "EXEC")
        assert is_refusal([client.reply() for _ in range(3)][2], b"NOPERM") == is_refused


@pytest.mark.parametrize(
    ("revocation", "code"),
    [("ACL DELUSER u", b"NOAUTH"), ("ACL SETUSER u resetpass >new", b"NOAUTH"), ("ACL SETUSER u off", b"NOAUTH"),
     ("ACL SETUSER u -@all +exec", b"NOPERM"), ("ACL SETUSER u resetkeys ~own", b"NOPERM")],
)  # fmt: skip
def test_a_follower_that_has_missed_a_revocation_admits_nothing(core: str, revocation: str, code: bytes) -> None:
    cell, admin = prepared(core, "+@all ~*")
    follower = cell.place("follower")
    cell.stuck.add((cell.serving, follower, 0))  # it hears of no entry, and still forwards
    admin.ask(revocation)
    summary = cell[cell.serving].glance().state_sum
    client = cell.connect(follower, "AUTH u pw")
    lines = on_keys() + ([] if "~own" in revocation else [*ON_ALL, "DEBUG POPULATE 3"])
    client.send(*lines)
    assert [line for line in lines if not is_refusal(client.reply(), code)] == []
    # Each has its own connection: one after the other, they would outlast the follower's trust in its master.
    parts = [(line, cell.connect(follower, "AUTH u pw")) for line in lines if not line.startswith("WATCH")]
    for line, own in parts:
        own.send("MULTI", line, "EXEC")
    for line, own in parts:
        replies = [own.reply() for _ in range(3)]
        assert replies[:2] == [OK, b"+QUEUED\r\n"] and is_refusal(replies[2], code), line
    if "~own" not in revocation:
        assert is_refusal(client.ask("ACL SETUSER other on nopass +@all"), code)
    assert cell[follower].users() != cell[cell.serving].users()  # so it was the master that refused
    assert cell[cell.serving].glance().state_sum == summary
