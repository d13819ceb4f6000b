"""Each refusal by a limit is counted once, is logged at a bounded rate, and gets a note that names the setting."""

import ast
import re
from collections import Counter

import pytest
from structlog.testing import capture_logs
from tests.access.guarded import Guarded
from tests.kit import ROOT

from fastpaxos_live.codec.refusals import limit_of
from fastpaxos_live.config.settings import SETTINGS
from fastpaxos_live.ops.health.notes import RECENT_S, notes
from fastpaxos_live.service.refusals import LINE_S
from fastpaxos_live.spec.refusals import LIMITS, NUMBERS, TEMPLATES
from fastpaxos_live.testing import request

VALUE_MAX = 1 << 16
LONG = "x" * (VALUE_MAX + 1)
GROW = f"redis.%s('SETRANGE','k',{VALUE_MAX},'x')"
CASES = {
    "an argument": ([f"HSET h f {LONG}"], "request_size"),
    "a value that grows, before the log": ([f"SETRANGE k {VALUE_MAX} x"], "value_size"),
    "a value that grows, in the log": ([f"SET k {LONG[1:]}", "APPEND k x"], "value_size"),
    "behind a write": ([f"SET a 1|SETRANGE k {VALUE_MAX} x|GET a"], "value_size"),
    "a read": (["SADD s a", "SRANDMEMBER s -99999999"], "work"),
    "in a transaction": ([f"SET k {LONG[1:]}", "MULTI", "APPEND k x", "INCR n", "EXEC"], "value_size"),
    "while it is queued": (["MULTI", f"SET k {LONG}", "EXEC"], "request_size"),
    "beside a script": ([f"SET k {LONG[1:]}", "MULTI", "APPEND k x", "EVAL return␣1 0", "EXEC"], "value_size"),
    "in a MultiOp": ([f"SET k {LONG[1:]}", "FPL.MULTIOP THEN 3 APPEND k x"], "value_size"),
    "a script ends with it": ([f"EVAL {GROW % 'call'} 0"], "value_size"),
    "a script returns it": ([f"EVAL return␣{GROW % 'pcall'} 0"], "value_size"),
    "a script hides it": ([f"EVAL {GROW % 'pcall'} 0"], "value_size"),
    "the argument of a script's command": ([f"EVAL redis.pcall('SET','k',('x'):rep({len(LONG)})) 0"], "value_size"),
    "the memory of a script": (["EVAL return␣#('x'):rep(2^29) 0"], "interpreter"),
    "with replies off": ([f"CLIENT REPLY OFF|SETRANGE k {VALUE_MAX} x|CLIENT REPLY ON"], "value_size"),
    "too long for Python": (["INFO " + "x " * 300], "arguments"),
    "refused by Python": (["CLIENT SETNAME " + "x" * 2000], "arguments"),
    "refused by Python in a transaction": (["MULTI", "CLIENT SETNAME " + "x" * 2000, "EXEC"], "arguments"),
    "a channel": (["PSUBSCRIBE " + "x" * 60_000], "subscriptions"),
    "no limit": (["GET", "INCRBY k x", "NO-SUCH request␣too␣large", "EVAL error('ERR␣x') 0"], None),
}  # fmt: skip


def refusals_in(cell):
    """Return the counts of all replicas together, as INFO has them."""
    found = Counter()
    for id in cell.ids:
        text = cell.connect(id).ask("INFO stats").decode()
        found.update({limit: int(count) for limit, count in re.findall(r"refusals_(\w+):count=(\d+)", text)})
    return found


def test_a_refusal_counts_once_wherever_it_is_made(core, where):
    cell = Guarded(core, value_bytes_max=VALUE_MAX)
    counted = {}
    for case, (pipelines, _) in CASES.items():
        for id in cell.ids:
            cell.connect(id, "CONFIG RESETSTAT")
        client = cell.connect(cell.place(where), "FLUSHALL")
        for lines in (pipeline.split("|") for pipeline in pipelines):
            client.send(*lines)
            for _ in lines[-1:] if "OFF" in lines[0] else lines:
                assert client.reply()
        counted[case] = refusals_in(cell)
    assert counted == {case: {limit: 1} if limit else {} for case, (_, limit) in CASES.items()}


@pytest.mark.parametrize(
    ("settings", "limit"),
    [({"client_bytes_max": 1 << 20}, "client_memory"), ({"clients_bytes_max": 1 << 20}, "clients_memory")],
)
def test_a_connection_that_is_ended_for_its_memory_counts(core, settings, limit):
    cell = Guarded(core, **settings)
    client = cell.connect(cell.serving)
    for _ in range(100):
        if not client.is_closed():
            cell[cell.serving].feed_client(client.conn, request(b"ECHO", b"y" * 1000) * 100)
            cell.step()
    assert cell[cell.serving].counts()["refusals"] == {limit: 1}


def test_a_subscriber_that_is_ended_for_its_unread_messages_counts(core):
    cell = Guarded(core)
    admin, subscriber = cell.connect(cell.serving), cell.connect(cell.serving)
    admin.must("CONFIG SET client-output-buffer-limit pubsub␣1000␣0␣0")
    subscriber.ask("SUBSCRIBE news")
    admin.ask(f"PUBLISH news {LONG}")
    cell.services[cell.serving].hub.poll()
    assert refusals_in(cell) == {"pushes": 1}


def test_the_log_has_each_limit_at_once_and_then_seldom(core):
    cell = Guarded(core, value_bytes_max=VALUE_MAX)
    client, service = cell.connect(cell.serving), cell.services[cell.serving]
    with capture_logs() as lines:
        for line in [f"SET k {LONG}"] * 5 + [f"SETRANGE k {VALUE_MAX} x"]:
            client.ask(line)
            service.tell_refusals()
        for minutes in 1, 2:
            service.counters.refusals.tell(cell.services.clock.log, cell.services.clock.now() + minutes * LINE_S)
    told = [(line["limit"], line["count"]) for line in lines]
    assert told == [("request_size", 1), ("value_size", 1), ("request_size", 4)]
    assert all("value_bytes_max" in line["hint"] for line in lines)


def test_a_note_sums_the_replicas_and_ends_after_a_day():
    def noted(*ages):
        infos = [{"replica": f"r{age}", "refusals_time": f"count=2,seconds_ago={age}"} for age in ages]
        return [note["text"] for note in notes([*infos, {"replica": "old"}], None)]

    (said,) = noted(70, 5)
    assert said.startswith("the limit time has refused a script") and said.endswith(": 4 times, last 5 s ago")
    assert noted(RECENT_S) == []


# --- the table
SPEAKS_OF_A_LIMIT = re.compile(
    r"-?(ERR|OOM|TRYAGAIN) .*(at most|too (many|large|long|few|little)|more than|exceed|budget|may (take|have)"
    r"|longer than|maxmemory'|within write_timeout_ms)"
)
COUNTED_ELSEWHERE = (
    "ERR max number", "ERR a cell has at most",  # by `Refusals.add`; an operator's own mistake
    "TRYAGAIN the last writes", "TRYAGAIN the source was flushed",  # between cells, which try again
)  # fmt: skip


def texts_in_source():
    """Yield the strings of the code that makes replies, without their placeholders."""
    for package in "spec", "reference", "scripts", "service", "host", "server":
        for path in (ROOT / "src/fastpaxos_live" / package).rglob("*.py"):
            if re.search(r"(ERR|OOM|TRYAGAIN) ", source := path.read_text()) and path.name != "refusals.py":
                for node in ast.walk(ast.parse(source)):
                    if isinstance(node, ast.JoinedStr):
                        yield "".join(part.value for part in node.values if isinstance(part, ast.Constant))
                    elif isinstance(node, ast.Constant) and isinstance(node.value, str | bytes):
                        text = node.value if isinstance(node.value, str) else node.value.decode("latin-1")
                        yield re.sub("%[db]", "", text)


def test_each_error_that_speaks_of_a_limit_names_it():
    texts = {text.removeprefix("-") for text in texts_in_source() if SPEAKS_OF_A_LIMIT.match(text)}
    unknown = {text for text in texts if not limit_of(f"-{text}".encode()) and not text.startswith(COUNTED_ELSEWHERE)}
    # The first piece of an f-string is also a string of its own.
    assert {text for text in unknown if not any(other.startswith(text) for other in texts - {text})} == set()
    assert len(texts) > 50


def test_each_declared_error_counts_for_its_limit_in_both_cores(core):
    cell = Guarded(core)
    client, expected = cell.connect(cell.serving), Counter()
    for template, number in TEMPLATES.items():
        error = template[1:].replace(b"%d", b"12").replace(b"%b", b"word")
        for text in error, b"EXECABORT Transaction discarded because of: " + error:
            cell[cell.serving].feed_client(client.conn, request(b"EVAL", b"return {err=ARGV[1]}", b"0", text))
            assert client.reply().startswith(b"-" + text)
            expected[LIMITS[number - 1].name] += 1
    assert cell[cell.serving].counts()["refusals"] == expected


def test_the_remedies_name_settings_that_exist():
    named = {name for limit in LIMITS for name in re.findall(r"\b\w+_(?:max|ms)\b", limit.remedy)}
    assert len(named) > 5 and named <= {setting.key for setting in SETTINGS}
    assert len(NUMBERS) == len(LIMITS)
