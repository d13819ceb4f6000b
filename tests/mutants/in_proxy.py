"""Bugs in the proxy, and in the history from which its subscribers resume."""

from fastpaxos_live.mutants.core_mutant import Mutant

CONVERSATION, COMMANDS, HISTORY = "proxy/conversation", "service/commands/proxy", "host/pushes/history"
PROXIED = "reference/replica/proxied"


def _in(name: str, module: str, old: str, new: str) -> Mutant:
    return Mutant(name, module, old, new, "proxy")


MUTANTS = (
    _in("the proxy repeats a write without settling it", CONVERSATION, "link.step and link.done < end:", "False:"),
    _in("the proxy forgets the database", CONVERSATION, "for words in state.settings()]", "for words in []]"),
    _in("the proxy stays with a master that has a successor", "proxy/master", "            self._on_move()\n", ""),
    _in("a rider settles the step of its own connection", CONVERSATION, "link.rode_in or [", "["),
    _in("a shared connection has the first database", COMMANDS, "(client.conn, database)", "(client.conn, 0)"),
    _in(
        "the proxy executes a transaction whose watch is lost",
        CONVERSATION,
        "stages = self._binding(link.is_watching)",
        "stages = self._binding(False)",
    ),
    _in(
        "the proxy takes an instance for its step only when it settles",
        CONVERSATION,
        "self._send(settle)",
        'self._send([*settle[:-1], b"%d" % (1 << 60)])',
    ),
    _in("an outcome that is gone counts as not done", COMMANDS, "if since >= self._replica.settling().horizon", "if 1"),
    _in(
        "a step is settled before its entries are applied",
        COMMANDS,
        "        is_sealed = await",
        "        return\n        is_sealed = await",
    ),
    _in(
        "a write follows a request that has no mark",
        PROXIED,
        "    if step.covered + 1 == step.parsed <= step.count:\n",
        "    step.covered, step.known_count, step.known = step.parsed - 1, 0, bytearray()\n    if True:\n",
    ),
    _in(
        "a bound connection outlasts its mastership",
        PROXIED,
        "and machine.connection_hears(client):\n            replies.close(client, MASTER_CHANGED)",
        "and machine.connection_hears(client):\n            client.step = None",
    ),
    _in(
        "the proxy waits the whole time again after a move",
        CONVERSATION,
        "        if wait.seconds < inf:\n",
        "        if False:\n",
    ),
    _in("the proxy leaves a cache as it is after a move", CONVERSATION, "client.write(INVALIDATE_ALL)", "client"),
    _in("the proxy resumes no subscriber", CONVERSATION, "    if not link.position:\n", "    if True:\n"),
    _in(
        "a script that is sent once keeps no reply, although it has written",
        "scripts/runner",
        "workspace.may_skip_record and not workspace.has_written()",
        "workspace.may_skip_record",
    ),
    _in(
        "a session expires while its requests skip the log",
        "reference/commands/sessions",
        "inner if is_fresh else operation",
        "inner",
    ),
    _in(
        "a subscriber of the proxy goes on without what it has missed",
        HISTORY,
        'listener.resumes_at, listener.gathered[:] = b"", missed',
        'listener.resumes_at, listener.gathered[:] = b"", b""',
    ),
    _in(
        "a subscriber of the proxy resumes from a history that begins later",
        HISTORY,
        "return later[::-1] if is_found else None",
        "return later[::-1]",
    ),
)
