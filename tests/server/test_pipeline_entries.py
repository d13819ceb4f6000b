"""Each command of the table shares the log entry of the writes around it, or the manual says why it does not."""

import re
from shlex import quote

import pytest
from tests.access.test_every_command import EVERY, sample
from tests.kit import ROOT, costs
from tests.kit.pipelines import encoded
from tests.proxy.simulated import Cell, _Direct, _Proxied

from fastpaxos_live.codec.users import command_of
from fastpaxos_live.spec.commands import COMMANDS

PLACES = ("master", "follower", "proxy")
TIMES = 8  # that a pipeline has its command
SHARED_MAX = 4  # entries of a pipeline that arrives in pieces
END = b"$3\r\nend\r\n"
STRING = "SET {k} 1"
QUICK = "set get lrem xreadgroup eval exec publish select wait time memory|usage blpop".split()
LAST = {"quit", "monitor", "sync"}  # no write can follow
LIBRARY = (
    "#!lua name={0}\nredis.register_function{{function_name='{0}', callback=function() end, flags={{'no-writes'}}}}"
)
SCRIPT, SHA = "return 1", "e0e1f9fabfc9d4800c877a703b823ac0578ff8db"

# Where `costs` and `sample` have no usual request that succeeds. By what makes the key; a case tests its first command.
OWN = {
    STRING: "SELECT 1; SELECT 0 | WAIT 1 0 | WAITAOF 1 1 0 | MULTI; GET {k}; EXEC | HELLO 3 | CLIENT REPLY ON | "
    "SHUTDOWN ABORT | FAILOVER ABORT | CLIENT KILL ID 999999 | ACL SETUSER u | ACL DELUSER u | OBJECT REFCOUNT {k} | "
    f"OBJECT IDLETIME {{k}} | EVAL '{SCRIPT}' 0 | EVAL_RO '{SCRIPT}' 0 | EVALSHA {SHA} 0 | EVALSHA_RO {SHA} 0 | "
    f"SCRIPT LOAD '{SCRIPT}' | FCALL f 0 | FCALL_RO f 0 | FUNCTION LOAD {{library}} | FLUSHDB | FPL.SESSION OPEN | "
    "FPL.MULTIOP IF PRESENT {k} THEN 2 INCR {k} | SCRIPT DEBUG NO | RESET; HELLO 3 | WATCH {k} | SCAN 0 | "
    "FUNCTION RESTORE {functions} REPLACE",
    costs.HASH: "HPERSIST {k} FIELDS 1 {m}",
    costs.LIST: "LSET {k} 0 x",
    costs.STREAM: "XGROUP CREATECONSUMER {k} g d | XGROUP DELCONSUMER {k} g c | XGROUP DESTROY {k} g | "
    "XINFO CONSUMERS {k} g | XINFO GROUPS {k}",
}
BY_NAME = {
    "exec": (STRING, "MULTI; INCR {k}; EXEC"),
    "discard": (STRING, "MULTI; INCR {k}; DISCARD"),
    "function|delete": ("FUNCTION LOAD {library}", "FUNCTION DELETE {n}"),
}


def cases() -> dict[str, tuple[str, str]]:
    """Return for each command the request that makes its key, and the requests with which it is tested."""
    tables = [*OWN.items(), (STRING, " | ".join([*costs.ON_KEYS, *costs.ON_ALL])), *costs.ON_MEMBERS.items()]
    found = dict(BY_NAME)
    for adding, table in tables:
        for lines in table.split(" | "):
            found.setdefault(command_of(lines.split(";")[0].encode().split()).name, (adding, lines))
    return {one.name: found.get(one.name) or (STRING, sample(one)) for one in EVERY}


CASES = cases()


class Counted(Cell):
    """A simulated cell with its proxy, in which a pipeline has the log to itself."""

    def send(self, place: str, data: bytes) -> tuple[bytes, int]:
        """Return the replies to a pipeline on a new connection, and the number of its log entries."""
        master = self.master()
        follower = next(node for node in self.nodes[1:] if node is not master)
        if place == "proxy":
            client = _Proxied(self.proxy.accept())
        else:
            client = _Direct(self, master if place == "master" else follower)
        for part in encoded(["HELLO 3", "SET w 0"]), data:  # with RESP3 a subscriber may write
            before = master.replica.status()["instance_applied"]
            client.received.clear()
            client.send(part + encoded(["ECHO end"]))
            self.until(lambda: client.received.endswith(END))
        client.close()
        return bytes(client.received), master.replica.status()["instance_applied"] - before

    def entries(self, place: str, adding: str, lines: str) -> tuple[bytes, int]:
        """Send these requests TIMES times between writes, each time with a key of their own."""
        fields = [
            {"k": f"k{at}", "n": f"n{at}", "m": "member:0", "i": 1, "far": 9, "at": "1 1", "dump": "DUMPED",
             "functions": "DUMPED", "library": quote(LIBRARY.format(f"n{at}"))} for at in range(TIMES)
        ]  # fmt: skip
        adding += "; XGROUP CREATE {k} g 0; XREADGROUP GROUP g c STREAMS {k} >" * (adding == costs.STREAM)
        first = ["FLUSHALL", "FUNCTION FLUSH", f"FUNCTION LOAD {quote(LIBRARY.format('f'))}", f"SCRIPT LOAD '{SCRIPT}'"]
        self.send("master", encoded([*first, *(line.format(**one) for one in fields for line in adding.split("; "))]))
        data = encoded([*(line.format(**one) for one in fields for line in ["INCR w", *lines.split("; ")]), "INCR w"])
        if "DUMPED" in lines.format(**fields[0]):
            [dumped] = self.ask([encoded(["FUNCTION DUMP" if "{functions}" in lines else "DUMP k0"])])
            data = data.replace(b"$6\r\nDUMPED\r\n", dumped)
        return self.send(place, data)


def listed() -> dict[str, str]:
    """Return the commands that the manual lists with an entry of their own, each with its place."""
    section = (ROOT / "docs/measure/tune.md").read_text().partition("## Pipelines")[2].partition("\n## ")[0]
    rows = re.findall(r"^\| ([A-Z].*) \| (.+) \| .+ \|$", section, re.MULTILINE)
    found = [(name.lower().replace(" ", "|"), place) for names, place in rows for name in names.split(", ")]
    assert len(found) == len(dict(found)), "a command is listed twice"
    return dict(found)


LISTED = listed()


def places_of(name: str) -> set[str]:
    """Return where the manual says that a command needs an entry. A container stands for all its subcommands."""
    place = LISTED.get(name) or LISTED.get(name.partition("|")[0])
    if place is None and name.endswith("|help"):
        place = LISTED["help"]
    return {*PLACES} if place == "everywhere" else {place} - {None}


@pytest.fixture(scope="module")
def cell() -> Counted:
    return Counted(1, is_locked=False)


@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=[pytest.mark.long] * (name not in QUICK)) for name in CASES if name not in LAST]
)
def test_a_command_shares_its_entry_unless_it_is_listed(cell: Counted, name: str) -> None:
    found = {place: cell.entries(place, *CASES[name]) for place in PLACES}
    counts = {place: entries for place, (_, entries) in found.items()}
    assert {place for place in PLACES if counts[place] > SHARED_MAX} == places_of(name), counts
    for place in {*PLACES} - places_of(name):  # a refusal would prove nothing
        assert not re.search(rb"^-[A-Z].*", found[place][0], re.MULTILINE)


def test_the_list_has_only_commands_and_all_that_the_core_leaves_to_python() -> None:
    assert LISTED.keys() - {"help"} <= CASES.keys() | COMMANDS.keys()
    unlisted = {one.name for one in EVERY if not places_of(one.name) and not COMMANDS[one.name.split("|")[0]].core}
    assert unlisted == {"wait"}
