"""The same requests to a cell and to a redis-server. Replies are equal, unless differences.md says otherwise."""

import re
from collections.abc import Iterator
from contextlib import closing
from hashlib import sha256
from pathlib import Path

import pytest
from tests.access.guarded import Guarded, words
from tests.kit import ROOT
from tests.redis_server.witness import MODEL, Reader, Redis, Version, installed, redis_server, shown

from fastpaxos_live.spec.commands import COMMANDS
from fastpaxos_live.spec.rights import CATEGORIES

HASH = sha256(b"pw").hexdigest()
LOGIN = "a: AUTH u pw"

DOCUMENTED = (ROOT / "docs/reference/differences.md").read_text().partition("\n## ACL\n")[2].partition("\n## ")[0]
# Requests are separated by semicolons. "a:" sends one on another connection, which begins without a user. The others
# are the default user's. "!topic" marks a reply that differs, as that item about ACL in differences.md says.
# "!in 7.0" marks one that Redis itself has changed since.
CASES = {
    "strangers": "a: GET k; a: PING; a: GET; a: NOSUCH x; a: MULTI; a: EXEC; a: INFO; a: CONFIG GET dir; a: CONFIG NO; "
    "a: ACL WHOAMI; a: HELLO; a: HELLO 3; a: HELLO 4; a: HELLO 3 AUTH default no; a: HELLO 3 AUTH default; "
    "a: AUTH no; a: AUTH nobody top; a: AUTH a b c; a: AUTH; a: RESET; a: AUTH top; a: AUTH no; a: ACL WHOAMI; "
    "a: SET k v; a: RESET; a: GET k; a: AUTH default top; a: GET k; b: QUIT",
    "too many arguments": "a: MSET 1 2 3 4 5 6 7 8 9 10",
    "too long an argument": f"a: AUTH {'x' * 16384}; a: AUTH {'x' * 16385}",
    "hello": "ACL SETUSER u on >pw; a: HELLO 3 AUTH u pw SETNAME n; a: GET k; a: HELLO 2; a: CLIENT GETNAME; "
    "a: ACL WHOAMI; HELLO 3; ACL GETUSER u; ACL GETUSER nobody; HELLO 2",
    "passwords": f"ACL SETUSER u; ACL GETUSER u; {LOGIN}; ACL SETUSER u on; {LOGIN}; ACL SETUSER u >pw >two >pw; "
    f"ACL GETUSER u; {LOGIN}; b: AUTH u two; ACL SETUSER u <none; ACL SETUSER u #abc; ACL SETUSER u #{HASH.upper()}; "
    f"ACL SETUSER v on #{HASH}; c: AUTH v pw; ACL SETUSER w on >pw >x !{HASH}; d: AUTH w pw; ACL SETUSER w nopass; "
    'd: AUTH w any; ACL LIST; ACL SETUSER x on > ""; e: AUTH x ""; ACL SETUSER y on >pw resetpass; f: AUTH y pw; '
    "ACL SETUSER y on >pw off; f: AUTH y pw; ACL SETUSER y skip-sanitize-payload; ACL GETUSER y; ACL SETUSER y reset; "
    "ACL GETUSER y; ACL USERS",
    "mistakes": "ACL SETUSER u on bogus; ACL USERS; ACL SETUSER a␣b; ACL SETUSER u +nosuch; ACL SETUSER u +@nosuch; "
    "ACL SETUSER u -@; ACL SETUSER u +; ACL SETUSER u +config|nosuch; ACL SETUSER u +config|get|x; "
    "ACL SETUSER u +select|; ACL SETUSER u -select|0; ACL SETUSER u +get|a|b; ACL SETUSER u ~* ~a; "
    "ACL SETUSER u allchannels &a; ACL SETUSER u ~a␣b; ACL SETUSER u &a␣b; ACL SETUSER u %X~a; "
    "ACL SETUSER v %R !rules; "
    "ACL SETUSER u (+get; ACL SETUSER u (on); ACL SETUSER u (>pw); ACL SETUSER u ((+get)); ACL SETUSER u +get); "
    "ACL SETUSER; ACL; ACL NOSUCH; ACL GETUSER; ACL DELUSER; ACL DELUSER default; ACL DELUSER nobody; ACL LIST x; "
    "ACL CAT nosuch; ACL CAT a b; ACL GENPASS 0; ACL GENPASS 4097; ACL GENPASS x; ACL GENPASS 1 2; ACL LOG x; "
    "ACL LOG 1 2; ACL CAT; ACL LOAD !ACL files; ACL SAVE !ACL files",
    "descriptions": "ACL SETUSER u ~a* %R~b %W~c %RW~d %w~b &x &y &x +get; ACL GETUSER u; ACL LIST; "
    "ACL SETUSER u resetkeys resetchannels -get +@all; ACL LIST; ACL SETUSER u allkeys allchannels -set; ACL LIST; "
    "ACL SETUSER u nocommands (+get ~k) (␣+set␣%W~w␣&c␣) (); ACL GETUSER u; ACL LIST; ACL SETUSER u clearselectors; "
    "ACL LIST; ACL SETUSER u +@read -@read; ACL GETUSER u !in 7.0",
    "commands": f"ACL SETUSER u on >pw ~* +@read -strlen +set +config|get +select|1 +object -object|freq; {LOGIN}; "
    "a: SET k v; a: GET k; a: STRLEN k; a: DEL k; a: PING; a: CONFIG GET hz; a: CONFIG SET hz 10; a: SELECT 2; "
    "a: SELECT 1; a: SELECT 0; a: OBJECT ENCODING k; a: OBJECT FREQ k; a: MEMORY USAGE none; a: STRLEN; "
    "a: DEL k x; a: INCRBY k x; a: ACL WHOAMI; a: ACL SETUSER u +@all; ACL SETUSER u +@all -@dangerous; a: KEYS *; "
    "a: INFO; a: FLUSHALL; a: ACL WHOAMI; a: ACL LIST; a: CLIENT LIST; a: CLIENT GETNAME; a: DEBUG SLEEP 0; "
    "ACL SETUSER u -@slow +client|list -client; a: CLIENT LIST; a: SET k v; a: GET k; a: COMMAND COUNT",
    "keys": f"MSET r:1 a w:1 b rw:1 c other d; ACL SETUSER u on >pw +@all %R~r:* %W~w:* ~rw:[0-9]; {LOGIN}; "
    "a: GET r:1; a: GET w:1; a: GET other; a: GET rw:x; a: SET r:1 x; a: SET w:1 x; a: SET w:1 x GET; "
    "a: SET rw:1 x get; a: SET other x BAD; a: STRLEN w:1; a: EXISTS r:1 w:1; a: EXISTS r:1 other; a: TTL w:1; "
    "a: MGET r:1 rw:1; a: MSET w:2 other r:1 x; a: MSET w:2 other; a: COPY r:1 w:3; a: COPY w:1 w:4; "
    "a: RENAME w:1 w:5; a: RENAME rw:1 w:5; a: BITOP OR w:6 r:1; a: BITOP OR w:6 w:1; a: APPEND w:1 y; a: INCR w:7; "
    "a: BITFIELD r:1 GET u8 0; a: BITFIELD r:1 SET u8 0 1; a: BITFIELD w:1 SET u8 0 1; a: GETDEL w:1; a: DEL w:1; "
    'a: WATCH other; a: WATCH w:1; a: OBJECT ENCODING other; a: MEMORY USAGE other; a: DBSIZE; a: GET ""',
    "selectors": f"ACL SETUSER u on >pw +get ~a (+set +mget ~b) (+mget ~c); {LOGIN}; a: GET a; a: GET b; a: SET b 1; "
    "a: SET a 1; a: MGET b; a: MGET c; a: MGET b c; a: DEL a; ACL DRYRUN u MGET b b c; ACL DRYRUN u MGET c b",
    "transactions": f"ACL SETUSER u on >pw +@all -del ~k; {LOGIN}; a: MULTI; a: SET k 1; a: GET other; a: EXEC; "
    "a: MULTI; a: DEL k; a: GET k; a: EXEC; a: MULTI; a: FLUSHDB x y z; a: DISCARD; a: MULTI; a: SET k 2; "
    "a: ACL WHOAMI; a: PING; ACL SETUSER u ~more; a: EXEC; ACL SETUSER u -config; a: MULTI; a: CONFIG GET hz; a: EXEC; "
    "a: MULTI; a: GET k; ACL SETUSER u -exec; a: EXEC; a: GET k; ACL SETUSER u +exec; a: MULTI; a: GET k; "
    "ACL SETUSER u -get; a: EXEC !EXEC; MULTI; ACL SETUSER v !MULTI; DISCARD; MULTI; AUTH u pw !MULTI; DISCARD",
    "deleting": f"ACL SETUSER u on >pw +@all ~*; ACL SETUSER v; {LOGIN}; b: AUTH u pw; CLIENT KILL USER v; "
    "CLIENT KILL USER w; CLIENT KILL USER u; c: AUTH u pw; d: AUTH u pw; c: ACL DELUSER u v w u; c: PING; d: PING; "
    "ACL USERS",
    "revoking": f"ACL SETUSER u on >pw >two +@all; {LOGIN}; b: AUTH u two; ACL SETUSER u <pw; b: PING; "
    "a: PING !revocation; ACL SETUSER u off; b: PING !revocation",
    "the default user": "ACL GETUSER default; ACL SETUSER default >two; a: AUTH top; b: AUTH two; "
    "ACL SETUSER default resetpass >three; PING; c: AUTH top; c: AUTH three; ACL SETUSER default nopass; "
    "d: PING !`nopass`",
    "dryrun": "ACL SETUSER u +get +config|get ~k; ACL DRYRUN u GET k; ACL DRYRUN u GET x; ACL DRYRUN u SET k v; "
    "ACL DRYRUN u CONFIG GET x; ACL DRYRUN u CONFIG SET x y; ACL DRYRUN u GET; ACL DRYRUN u NOSUCH; "
    "ACL DRYRUN u CONFIG NOSUCH; ACL DRYRUN v GET k; ACL DRYRUN u AUTH x; ACL DRYRUN u",
    "log": f"ACL SETUSER u on >pw +get +multi +discard ~k; a: AUTH u no; {LOGIN}; a: GET x; a: SET k v; a: GET x; "
    "a: TIME; a: MULTI; a: GET y; a: CLIENT ID; a: DISCARD; b: HELLO 2 AUTH w no; ACL LOG; ACL LOG 1; ACL LOG -1; "
    "ACL LOG RESET; ACL LOG",
}  # fmt: skip


BEFORE_THE_MODEL = [  # what Redis 7.0 words in another way, or lacks
    (r"(this user|This user|User \w+) has no", "no"),
    (r"[Nn]o permissions to access (?:a|one of the) (key|channel)(s used as arguments)?", r"no \1"),
    ("HELLO <proto> AUTH", "HELLO AUTH"),
    (r'(, "| )sanitize-payload"?', ""),
    (r', "entry-id", :\d+, "timestamp-created", , "timestamp-last-updated", ', ""),
]


def asked(redis: Redis, line: str) -> bytes:
    try:
        return redis.ask(*words(line))
    except ConnectionError:
        return b""


def comparable(line: str, reply: bytes, version: Version) -> str:
    """Return a reply without what depends on the server: times, addresses, its description, and the words of 7.0."""
    text = shown(Reader(reply).next()) if reply else "closed"
    if line.startswith("HELLO") and not reply.startswith(b"-"):
        return reply[:1].decode()
    text = re.sub(r'("timestamp-[a-z-]+", ):\d+', r"\1", text)
    for pattern, common in BEFORE_THE_MODEL if version < MODEL else ():
        text = re.sub(pattern, common, text)
    return re.sub(r'("age-seconds", )"[^"]*"(, "client-info", )"[^"]*"', r"\1\2", text)


def differences(cell: Guarded, at: int, port: int, case: str, version: Version) -> Iterator[str]:
    pairs = {"": (cell.connect(at), Redis(port))}
    for step in ["AUTH top", *case.split("; ")]:
        name, line, topic = re.fullmatch(r"(?:(\w): )?(.*?)(?: !(\D.{2,12}))?", step).groups("")
        if name not in pairs:
            pairs[name] = cell.connect(at), Redis(port)
        ours, theirs = pairs[name]
        cell.step()
        here, there = (comparable(line, reply, version) for reply in (ours.ask(line), asked(theirs, line)))
        if topic == "in 7.0":
            topic = "rules" * (version < MODEL)
        if (here != there) != bool(topic) or topic and f"**{topic.lower()}.**" not in DOCUMENTED.lower():
            yield f"{step[:80]}: {here}, and Redis: {there}"
    for _, theirs in pairs.values():
        theirs.close()


@pytest.mark.parametrize("case", CASES)
@pytest.mark.parametrize(
    "where", ["follower", *(pytest.param(each, marks=pytest.mark.long) for each in ("master", "after a fail-over"))])
def test_replies_are_those_of_redis(core: str, where: str, case: str, tmp_path: Path) -> None:
    cell = Guarded(core, b"top")
    if where == "after a fail-over":
        cell.connect(cell.serving, "AUTH top", "ACL SETUSER gone").ask("ACL DELUSER gone")
        cell.fail_over()
    with redis_server(tmp_path, "--requirepass", "top", program=installed().get(MODEL)) as port:
        version = MODEL if MODEL in installed() else min(installed())
        assert list(differences(cell, cell.place(where), port, CASES[case], version)) == []


def test_categories_have_the_commands_that_they_have_in_redis(tmp_path: Path) -> None:
    cell = Guarded("cython")
    ours = cell.connect(cell.serving)
    names = {one.name.encode() for command in COMMANDS.values() for one in (command, *command.subcommands)}
    with redis_server(tmp_path, program=installed().get(MODEL)) as port, closing(Redis(port)) as theirs:
        common = names & set(Reader(theirs.ask(b"COMMAND", b"LIST")).next()) - {b"wait"}  # @blocking since 7.2
        for category in CATEGORIES:
            here, there = (Reader(reply).next() for reply in (
                ours.ask(f"ACL CAT {category}"), asked(theirs, f"ACL CAT {category}")))
            assert set(here) & common == set(there) & common, category
