"""Bugs in the proxy, and in the history from which its subscribers resume."""

from fastpaxos_live.mutants.core_mutant import Mutant

MOVING, CONVERSATION, HISTORY = "proxy/moving", "proxy/conversation", "host/pushes/history"


def _in(name: str, module: str, old: str, new: str) -> Mutant:
    return Mutant(name, module, old, new, "proxy")


MUTANTS = (
    _in(
        "the proxy repeats a write without settling it",
        MOVING,
        "return settled if is_done else None",
        "return None",
    ),
    _in(
        "the proxy's pops are outside of sessions",
        CONVERSATION,
        "            if kind_of(words) == kinds.WRITE:\n",
        "            if False:\n",
    ),
    _in("the proxy forgets the database", MOVING, "requests, reply = self.state.greeting(),", "requests, reply = [],"),
    _in("the proxy stays with a master that has a successor", "proxy/master", "            self._on_move()\n", ""),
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
