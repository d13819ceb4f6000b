"""The replicas' errors have the phrases by which clients decide."""

from fastpaxos_live.codec.reply import unknown
from fastpaxos_live.reference.replica import replies
from fastpaxos_live.scripts import runner
from fastpaxos_live.server import main
from fastpaxos_live.server.tls.clients import NEEDS_TLS
from fastpaxos_live.service.commands import proxy, tunnel
from fastpaxos_live.service.users.access import WRONG_PASSWORD
from fastpaxos_live.spec import errors, phrases

TOO_MUCH = [
    errors.ERR_CROSSSLOT, errors.ERR_OVERSHOOT, errors.ERR_HANDLED, errors.ERR_SCRIPT_BUDGET, errors.ERR_SCRIPT_WRITES,
    errors.ERR_SCRIPT_REPLY, errors.ERR_COST, runner.ERR_BESIDE, errors.ERR_BUSY_MS, errors.ERR_SHORT_STEP,
    errors.ERR_RELOADING]
# The compiled core gives the same replies. tests/cell/test_like_redis_py.py has the errors that no constant names.
ERRORS = {
    "NOTHING_DONE": [*replies.ERR_NOT_DONE, replies.ERR_DISK_FULL, replies.ERR_DISK_LOST, *TOO_MUCH[1:]],
    "IN_DOUBT": replies.ERR_UNKNOWN,
    "DONE": [errors.ERR_OTHER_RESP, errors.ERR_NOT_KEPT, errors.ERR_NOT_SHORT],
    "SESSION_ENDED": [errors.ERR_NO_SESSION],
    "CLIENTS_FULL": [main.CLIENTS_FULL],
    "NEEDS_TLS": [NEEDS_TLS],
    "WRONG_PASSWORD": [WRONG_PASSWORD.encode()],
    "UNKNOWN_COMMAND": [unknown([b"NOTHING"])],
    "WITNESS": [errors.ERR_WITNESS],
    "NO_MEMBER": [tunnel.NO_MEMBER.encode()],
    "NO_ROUTE": [tunnel.NO_ROUTE.encode()],
    "BEHIND": [proxy._BEHIND.encode()],
    "WITHOUT_SESSION": [errors.ERR_SESSIONS, errors.ERR_COMMAND_DENIED % (b"User a", b"fpl.session")],
    "NOT_INSIDE": [errors.ERR_INSIDE],
    "WITHOUT_MULTIOP": [
        errors.ERR_INSIDE, errors.ERR_COMMAND_DENIED % (b"User a", b"fpl.multiop"), unknown([b"FPL.MULTIOP"])],
    "WITHOUT_PIPELINED": [errors.ERR_SYNTAX, errors.ERR_LEVEL],
    "TOO_LARGE": [errors.ERR_TOO_LARGE],
    "TOO_LONG": [errors.ERR_TOO_LARGE, errors.ERR_PARTS, errors.ERR_MANY_KEYS],
    "CROSS_SLOT": [errors.ERR_CROSSSLOT],
    "OUT_OF_TIME": [errors.ERR_BUSY_MS, errors.ERR_SHORT_STEP],
    "OVERSHOOT": [errors.ERR_OVERSHOOT],
    "TOO_MUCH": TOO_MUCH,
}


def test_each_error_has_its_phrase() -> None:
    assert {name for name in vars(phrases) if name.isupper()} == set(ERRORS)
    for name, texts in ERRORS.items():
        any_of = (one,) if isinstance(one := getattr(phrases, name), str) else one
        assert [text for text in texts if not any(phrase.encode() in text for phrase in any_of)] == [], name
