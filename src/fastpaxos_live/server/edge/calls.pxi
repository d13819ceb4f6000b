# The calls that applications make all the time, without Python's interpreter: a new connection's greeting, a
# subscriber's PING, and the master's subscriptions to one channel. This does what server/commands/ does for a
# connection with all rights that no tool watches, and leaves every other call and each error to that.

cimport cython

from ..commands.arguments import NAME_BYTES_MAX
from ..commands.connection import greeting
from ..commands.reply import encode
from ..tools.tools import EVERY_US

cdef enum:
    TIMED_EVERY = 64  # calls of a command, for INFO latencystats

cdef bytes OK = b"+OK\r\n", PONG = b"*2\r\n$4\r\npong\r\n$%d\r\n%b\r\n"


@cython.final
cdef class UsualCalls:
    cdef ReplicaState *state
    cdef object context, tools, change
    cdef dict clients, listeners, counted
    cdef dict greetings   # by what else they depend on: the bytes before the connection's id, and after it
    cdef bint must_report

    def __init__(self, context):
        self.context, self.state, self.tools, self.greetings = context, state_of(context.replica), context.tools, {}
        self.clients, self.listeners = context.clients, context.hub.outlets.listeners
        self.counted, self.change = <dict>context.counters.calls, context.hub.compiled.change

    cdef bytes answer(self, conn, list args):
        # Return the reply, or None if nothing was done.
        cdef str name = usual_name(args)
        cdef uint64_t calls, begun_ns
        if name is None or not replica_client_is_plain(self.state, conn):
            return None
        if self.tools.monitors.conns or self.tools._wanted_us <= EVERY_US:
            return None
        client, calls = self.clients[conn], self.counted.get(name, 0)
        begun_ns = 0 if calls % TIMED_EVERY else profile_ns()
        reply = self.execute(conn, client, name, args)
        if reply is not None:
            client.last, client.container, self.counted[name] = name, name if len(args) < 3 else "client", calls + 1
            if begun_ns:
                took_us = (profile_ns() - begun_ns) // 1000
                self.tools.timings[name].add(took_us, TIMED_EVERY if calls else 1, self.tools.is_tracking)
        return reply

    cdef bytes execute(self, conn, client, str name, list args):
        if name == "subscribe" or name == "unsubscribe":
            if not replica_counts_subscribers(self.state):
                return None
            self.must_report = True
            return self.change(conn, client.resp, args[1], name == "subscribe")
        if name == "ping":   # of a subscriber with RESP2
            return PONG % ((len(args[1]), args[1]) if len(args) > 1 else (0, b""))
        if conn in self.listeners:
            return None
        if name == "hello":
            return self.hello(client, args[1])
        if name == "client|setname":
            return set_name(client, "name", args[2])
        if is_word(args[2], b"lib-name"):
            return set_name(client, "lib_name", args[3])
        return set_name(client, "lib_version", args[3]) if is_word(args[2], b"lib-ver") else None

    cdef bytes hello(self, client, bytes version):
        cdef bint is_standalone = self.context.cell.is_standalone
        if version not in (b"2", b"3"):
            return None
        resp, is_master = int(version), is_standalone or replica_is_master(self.state)
        if (parts := self.greetings.get(key := (resp, is_standalone, is_master))) is None:
            parts = self.greetings[key] = encode(greeting(resp, -1, is_standalone, is_master), resp).split(b"-1")
        client.resp = resp
        self.context.replica.set_client(client.conn, resp, client.redirect, client.readonly)
        return (b"%d" % client.id).join(parts)

    cdef int finish(self) except -1:
        # Tell the peers of the subscriptions, before their confirmations leave.
        if self.must_report:
            self.must_report, audience = False, self.context.hub.audience
            if len(self.context.cell.replicas) > 1 or not audience._is_ticking:
                audience.report()
        return 0


cdef str usual_name(list args):
    if len(args) == 2 and is_word(args[0], b"subscribe"):
        return "subscribe"
    if len(args) == 2 and is_word(args[0], b"unsubscribe"):
        return "unsubscribe"
    if len(args) == 2 and is_word(args[0], b"hello"):
        return "hello"
    if 0 < len(args) <= 2 and is_word(args[0], b"ping"):
        return "ping"
    if len(args) == 3 and is_word(args[0], b"client") and is_word(args[1], b"setname"):
        return "client|setname"
    if len(args) == 4 and is_word(args[0], b"client") and is_word(args[1], b"setinfo"):
        return "client|setinfo"
    return None


cdef inline bint is_word(bytes word, const char *wanted) noexcept:
    return len(word) == strlen(wanted) and strcasecmp(word, wanted) == 0


cdef bytes set_name(client, str field, bytes name):
    cdef uint8_t byte
    if len(name) > NAME_BYTES_MAX:
        return None
    for byte in name:
        if not c' ' < byte <= c'~':
            return None
    setattr(client, field, name.decode("ascii"))
    return OK
