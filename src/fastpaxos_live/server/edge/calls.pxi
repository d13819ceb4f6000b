# The calls that applications make all the time, without Python's interpreter: a new connection's greeting, and the
# master's subscriptions to one channel. This does what server/commands/ does for a connection with all rights that no
# tool watches, and leaves every other call and each error to that. The plain edge always takes that way.

from ..commands.arguments import NAME_BYTES_MAX
from ..commands.connection import greeting
from ..commands.reply import encode
from ..tools.tools import EVERY_US

cdef enum:
    TIMED_EVERY = 64  # calls of a command, for INFO latencystats

cdef bytes OK = b"+OK\r\n"


cdef class UsualCalls:
    cdef ReplicaState *state
    cdef object context, compiled
    cdef dict greetings   # by version of RESP: what comes before the connection's id, and after it
    cdef bint must_report

    def __init__(self, context):
        self.context, self.state, self.compiled = context, state_of(context.replica), context.hub.compiled
        self.greetings = {resp: encode(greeting(resp, -1, True, True), resp).split(b"-1") for resp in (2, 3)}

    cdef bytes answer(self, conn, list args):
        # Return the reply, or None if nothing was done.
        cdef uint64_t begun_ns = profile_ns(), calls
        cdef bytes reply = None
        tools = self.context.tools
        if not replica_client_is_plain(self.state, conn) or tools.monitors.conns or tools._wanted_us <= EVERY_US:
            return None
        client = (<dict>self.context.clients)[conn]
        if len(args) == 2 and (is_word(args[0], b"subscribe") or is_word(args[0], b"unsubscribe")):
            container = name = "subscribe" if is_word(args[0], b"subscribe") else "unsubscribe"
            if replica_counts_subscribers(self.state):
                reply = self.compiled.change(conn, client.resp, args[1], name == "subscribe")
                self.must_report = True
        elif conn in <dict>self.context.hub.outlets.listeners:
            return None
        elif len(args) == 2 and is_word(args[0], b"hello"):
            container, name, reply = "hello", "hello", self.hello(client, args[1])
        elif len(args) == 3 and is_word(args[0], b"client") and is_word(args[1], b"setname"):
            container, name, reply = "client", "client|setname", set_name(client, "name", args[2])
        elif len(args) == 4 and is_word(args[0], b"client") and is_word(args[1], b"setinfo"):
            field = "lib_name" if is_word(args[2], b"lib-name") else "lib_version" if is_word(args[2], b"lib-ver") else ""
            container, name, reply = "client", "client|setinfo", set_name(client, field, args[3])
        if reply is None:
            return None
        client.last, client.container, counted = name, container, self.context.counters.calls
        calls = (<dict>counted).get(name, 0)
        (<dict>counted)[name] = calls + 1
        if calls % TIMED_EVERY == 0:
            tools.timings[name].add((profile_ns() - begun_ns) // 1000, TIMED_EVERY if calls else 1, tools.is_tracking)
        return reply

    cdef bytes hello(self, client, bytes version):
        if version not in (b"2", b"3") or not self.context.cell.is_standalone:
            return None
        client.resp, client.head = int(version), ""
        self.context.replica.set_client(client.conn, client.resp, client.redirect, client.readonly)
        return (b"%d" % client.id).join(self.greetings[client.resp])

    cdef int finish(self) except -1:
        # Tell the peers of the subscriptions, before their confirmations leave.
        if self.must_report:
            self.must_report, audience = False, self.context.hub.audience
            if len(self.context.cell.replicas) > 1 or not audience._is_ticking:
                audience.report()
        return 0


cdef inline bint is_word(bytes word, const char *wanted) noexcept:
    return len(word) == strlen(wanted) and strcasecmp(word, wanted) == 0


cdef bytes set_name(client, str field, bytes name):
    cdef uint8_t byte
    if not field or len(name) > NAME_BYTES_MAX:
        return None
    for byte in name:
        if not c' ' < byte <= c'~':
            return None
    setattr(client, field, name.decode("ascii"))
    client.head = ""
    return OK
