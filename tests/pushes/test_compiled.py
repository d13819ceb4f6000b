"""The compiled ways through a hub give the same pushes, state and work as its methods in Python."""

from random import Random

import pytest
from tests.pushes.talking import Talking

from fastpaxos_live.host.pushes import hub

NAMES = ("a", "ab", "room:1", "room:12:x", "__keyspace@0__:a", "__keyevent@0__:set")
PATTERNS = ("*", "a*", "*b", "room:*:x", "r?om:*", "[ar]*1*", "ab*ab", "__key*__:*")
PATTERNS += ("*:1* *:12* *m:* *2:x* *__*", "r*o*:*x r*:1*x r*om*x")  # with middles
MODES = ("", "NOLOOP", "OPTIN", "OPTOUT", "BCAST", "BCAST PREFIX a NOLOOP", "REDIRECT {id}")
REQUESTS = (
    "SUBSCRIBE {name}", "UNSUBSCRIBE {name}", "SSUBSCRIBE {name}", "PSUBSCRIBE {pattern}", "PUNSUBSCRIBE",
    *["PUBLISH {name} {text}; PUBLISH {name} b", "SET {name} 1", "GET {name}; MGET a ab"] * 3, "SPUBLISH {name} s",
    "CLIENT TRACKING OFF; CLIENT TRACKING ON {mode}", "CLIENT CACHING YES; GET {name}", "CLIENT CACHING NO; GET {name}",
    "MULTI; GET {name}; DEL {name}; EXEC", "SWAPDB 0 1", "SUNSUBSCRIBE",
)  # fmt: skip


def state(one):
    tracking, audience = one.tracking, one.audience
    return (
        one.counts(), one.outlets.work, audience.patterns.work, audience.matched, audience.totals, audience.own,
        audience.changes, one.channels.bytes, [*tracking.table], tracking.key_bytes, tracking.own, tracking.untold,
        [(each.marks, each.names) for each in one.outlets.listeners.values()])


def change_compiled(cell):
    """Do what the compiled edge does with a subscription."""
    commands, one = cell.services[cell.serving], cell.hub(cell.serving)
    usual = commands.handle

    def handle(conn, args):
        if len(args) == 2 and args[0] in (b"SUBSCRIBE", b"UNSUBSCRIBE"):
            resp = commands.clients.by_conn[conn].resp
            if reply := one.compiled.change(conn, resp, args[1], args[0] == b"SUBSCRIBE"):
                one.audience.report()
                return reply, False, False
        return usual(conn, args)

    commands.handle = handle


@pytest.mark.parametrize(("step_work", "events"), [
    (hub.STEP_WORK, "KEA"), (hub.STEP_WORK, ""), (4000, "E$"), (40_000, "KE$")])
def test_generated_requests(monkeypatch, fresh_seed, step_work, events):
    monkeypatch.setattr(hub, "STEP_WORK", step_work)
    random, cells = Random(f"{fresh_seed} {events}"), (Talking("cython"), Talking("cython"))
    change_compiled(cells[0])
    cells[1].hub(cells[1].serving).compiled = None
    for cell in cells:
        cell.hub(cell.serving).choose_events(events)
        cell.hub(cell.serving).tracking.keys_max = 4
        cell.hub(cell.serving).poll()
        for name in "wxyz":
            cell.open(name, cell.serving)
            cell.ask(name, "HELLO 2" if name == "w" else "HELLO 3")
    heard = b""
    for _ in range(400):
        name, text = random.choice("wxyz"), random.choice(REQUESTS).format(
            name=random.choice(NAMES), pattern=random.choice(PATTERNS), mode=random.choice(MODES),
            text="x" * random.choices((1, 40_000), (20, 1))[0])
        seen = []
        for cell in cells:
            cell.send(name, text.format(id=cell.client_id("w")))
            cell.idle(4)
            seen.append(([*map(cell.heard, "wxyz")], state(cell.hub(cell.serving))))
        assert seen[0] == seen[1], text[:80]
        heard += b"".join(seen[0][0])
    assert all(word in heard for word in (b"\nmessage", b"pmessage", b"invalidate", b"\nunsubscribe"))
