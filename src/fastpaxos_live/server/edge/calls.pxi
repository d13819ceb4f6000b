# The calls that applications make all the time, without Python's interpreter: a new connection's greeting and login, a
# subscriber's PING, ROLE, CONFIG GET of one setting, and the master's subscriptions to one channel. This does what
# service/ does for a connection that no tool watches, and leaves every other call and each error to that.
#
# The service decides on passwords and rights. Its answers are kept until the replica has another table of users.

from hashlib import sha256

cimport cython

from ...service.arguments import NAME_BYTES_MAX
from ...service.commands.connection import greeting
from ...service.reply import Verbatim, encode
from ...service.tools.tools import EVERY_US

cdef enum:
    TIMED_EVERY = 64  # calls of a command, for INFO latencystats
    LOGINS_MAX = 1024  # that are kept: any password fits a user with `nopass`

cdef dict CONTAINERS = {name: name.partition("|")[0] for name in (   # by usual call
    "acl|whoami auth client|getname client|id client|info client|setinfo client|setname config|get hello ping "
    "quit readonly role subscribe unsubscribe").split()}

cdef bytes OK = b"+OK\r\n", PONG = b"*2\r\n$4\r\npong\r\n$%d\r\n%b\r\n"

cdef bytes CONNECTED = b"$9\r\nconnected\r\n", CONNECT = b"$7\r\nconnect\r\n"


@cython.final
cdef class UsualCalls:
    cdef ReplicaState *state
    cdef object replica, cell, hub, tools, change, access, lines, setting
    cdef dict clients, listeners, counted, settings
    cdef set monitors
    cdef object config    # of the cell, when the next two were made
    cdef dict places      # by id: a member's part of a master's ROLE, and the beginning of its followers' ROLE
    cdef bint is_standalone
    cdef dict greetings   # by what else they depend on: the bytes before the connection's id, and after it
    cdef bint must_report
    cdef bint is_last     # the connection ends after the reply that `answer` has returned
    cdef object revision  # of the table of users, when the next two were made
    cdef dict rights      # by login: as `Access.allowed`
    cdef dict logins      # by a user's name and the hash of a right password: as `Access.logins_for`

    def __init__(self, parts):
        self.replica = parts.replica
        self.state = state_of(parts.replica)
        self.cell = parts.cell
        self.hub = parts.hub
        self.tools = parts.tools
        self.access = parts.access
        self.lines = parts.lines
        self.setting = parts.setting
        self.change = parts.hub.compiled.change
        self.clients = parts.clients.by_conn
        self.listeners = parts.hub.outlets.listeners
        self.counted = <dict>parts.counters.calls
        self.settings = parts.settings.values
        self.monitors = parts.tools.monitors.conns
        self.greetings = {}

    cdef bytes answer(self, conn, list args):
        # Return the reply, or None if nothing was done.
        cdef str name = usual_name(args)
        cdef uint64_t calls, begun_ns
        if name is None or not replica_client_is_plain(self.state, conn):
            return None
        if self.monitors or self.tools.wanted_us <= EVERY_US:
            return None
        client, calls = self.clients[conn], self.counted.get(name, 0)
        if (revision := self.replica.users_revision()) != self.revision:
            self.revision, self.rights, self.logins = revision, {}, {}
        begun_ns = 0 if calls % TIMED_EVERY else profile_ns()
        reply = self.execute(conn, client, name, args)
        if reply is not None:
            self.is_last = name == "quit"
            client.last, client.container, self.counted[name] = name, CONTAINERS[name], calls + 1
            if begun_ns:
                took_us = (profile_ns() - begun_ns) // 1000
                self.tools.timings[name].add(took_us, TIMED_EVERY if calls else 1, self.tools.is_tracking)
        return reply

    cdef bint allows(self, client, str name) except -1:
        login = client.login
        if (names := self.rights.get(login)) is None:
            names = self.rights[login] = self.access.allowed(login, CONTAINERS)
        return name in <frozenset>names

    cdef bytes execute(self, conn, client, str name, list args):
        if name == "hello":
            return None if conn in self.listeners else self.hello(client, args)
        if name == "auth":
            return None if conn in self.listeners else self.auth(client, args)
        if name == "quit":
            return None if conn in self.listeners else OK
        if not self.allows(client, name):
            return None
        if name == "subscribe" or name == "unsubscribe":
            if not replica_counts_subscribers(self.state):
                return None
            self.must_report = True
            return self.change(conn, client.resp, args[1], name == "subscribe")
        if name == "ping":   # of a subscriber with RESP2
            return PONG % ((len(args[1]), args[1]) if len(args) > 1 else (0, b""))
        if conn in self.listeners:
            return None
        if client.is_proxied and name in ("role", "readonly", "config|get"):
            return None
        if name == "role":
            return self.role()
        if name == "readonly":
            return self.readonly(client)
        if name == "acl|whoami":
            return bulk_of(client.user)
        if name == "config|get":
            return self.config_get(client, args[2])
        if name == "client|id":
            return b":%d\r\n" % client.id
        if name == "client|getname":
            return bulk_of(client.name) if client.name else b"_\r\n" if client.resp == 3 else b"$-1\r\n"
        if name == "client|info":   # the line is the service's, and shows this call
            client.last, client.container = name, "client"
            return encode(Verbatim("".join(self.lines.of([client]))), client.resp)
        if name == "client|setname":
            return set_name(client, "name", args[2])
        if is_word(args[2], b"lib-name"):
            return set_name(client, "lib_name", args[3])
        return set_name(client, "lib_version", args[3]) if is_word(args[2], b"lib-ver") else None

    cdef bytes auth(self, client, list args):
        cdef tuple logins = self.logins_for(args[1] if len(args) == 3 else None, args[len(args) - 1])
        if logins is None:
            return None
        self.log_in(client, logins)
        return OK

    cdef tuple logins_for(self, bytes user, bytes password):
        if len(password) > NAME_BYTES_MAX or (user is not None and len(user) > NAME_BYTES_MAX):
            return None
        key = user, sha256(password).digest()
        if (logins := self.logins.get(key)) is None and (logins := self.access.logins_for(user, password)) is not None:
            if len(self.logins) == LOGINS_MAX:
                self.logins.clear()
            self.logins[key] = logins
        return logins

    cdef int log_in(self, client, tuple logins) except -1:
        client.login, client.other_login, client.user = logins
        self.replica.set_login(client.conn, logins[0], False, logins[1])
        return 0

    cdef bytes hello(self, client, list args):
        cdef bint is_standalone = client.is_proxied or self.cell.config.is_standalone
        cdef Py_ssize_t at = 2
        cdef tuple logins = None
        if len(args) > 1 and args[1] not in (b"2", b"3"):
            return None
        name = client.name
        while at < len(args):
            if at + 2 < len(args) and is_word(args[at], b"auth"):
                if (logins := self.logins_for(args[at + 1], args[at + 2])) is None:
                    return None
                at += 3
            elif at + 1 < len(args) and is_word(args[at], b"setname") and (name := name_of(args[at + 1])) is not None:
                at += 2
            else:
                return None
        if logins is not None:
            self.log_in(client, logins)
        elif not self.allows(client, "hello"):
            return None
        resp = client.resp if len(args) == 1 else 2 if args[1] == b"2" else 3
        is_master = is_standalone or replica_is_master(self.state)
        key = resp, is_standalone, is_master, self.settings["redis-version"]
        if (parts := self.greetings.get(key)) is None:
            parts = self.greetings[key] = encode(greeting(resp, -1, *key[1:]), resp).split(b"-1")
        client.resp, client.name = resp, name
        self.replica.set_client(client.conn, resp, client.redirect, client.readonly)
        return (b"%d" % client.id).join(parts)

    cdef bytes config_get(self, client, bytes word):
        if (value := self.setting(word)) is None:
            return None
        return b"%b\r\n$%d\r\n%b\r\n%b" % (b"%1" if client.resp == 3 else b"*2", len(word), word, bulk_of(value))

    cdef bytes readonly(self, client):
        if self.cell.config.is_standalone:
            return None
        client.readonly = client.redirect = True
        self.replica.set_client(client.conn, client.resp, True, True)
        return OK

    cdef bytes role(self):
        cdef Role role
        cdef uint64_t durable[REPLICAS_MAX + 1]
        cdef uint32_t id
        cdef list followers = []
        if self.cell.config is not self.config:
            self.follow_members()
        replica_role(self.state, &role, durable)
        if not self.is_standalone and not replica_is_master(self.state):
            if (place := self.places.get(role.master or role.last_master)) is None:
                return None
            return b"%b%b:%d\r\n" % (place[1], CONNECTED if role.master else CONNECT, role.applied)
        for id in range(1, REPLICAS_MAX + 1):
            if role.heard >> id & 1 and not self.is_standalone and id in self.places:
                offset = b"%d" % durable[id]
                followers.append(b"%b$%d\r\n%b\r\n" % (self.places[id][0], len(offset), offset))
        return b"*3\r\n$6\r\nmaster\r\n:%d\r\n*%d\r\n%b" % (role.applied, len(followers), b"".join(followers))

    cdef int follow_members(self) except -1:
        self.config = self.cell.config
        self.is_standalone = self.config.is_standalone and not self.cell.me.witness
        self.places = {}
        for member in self.config.full_replicas:
            host, port = member.client
            self.places[member.id] = (
                b"*3\r\n" + encode(host, 2) + encode(str(port), 2),
                b"*5\r\n" + encode("slave", 2) + encode(host, 2) + encode(port, 2))
        return 0

    cdef int finish(self) except -1:
        # Tell the peers of the subscriptions, before their confirmations leave.
        if self.must_report:
            self.must_report, audience = False, self.hub.audience
            if len(self.cell.config.replicas) > 1 or not audience.is_ticking:
                audience.report()
        return 0


cdef str usual_name(list args):
    if len(args) == 1 and is_word(args[0], b"role"):
        return "role"
    if len(args) == 2 and is_word(args[0], b"subscribe"):
        return "subscribe"
    if len(args) == 2 and is_word(args[0], b"unsubscribe"):
        return "unsubscribe"
    if 0 < len(args) <= 7 and is_word(args[0], b"hello"):
        return "hello"
    if 1 < len(args) <= 3 and is_word(args[0], b"auth"):
        return "auth"
    if len(args) == 1 and is_word(args[0], b"quit"):
        return "quit"
    if len(args) == 1 and is_word(args[0], b"readonly"):
        return "readonly"
    if len(args) == 2 and is_word(args[0], b"acl") and is_word(args[1], b"whoami"):
        return "acl|whoami"
    if len(args) == 3 and is_word(args[0], b"config") and is_word(args[1], b"get"):
        return "config|get"
    if 0 < len(args) <= 2 and is_word(args[0], b"ping"):
        return "ping"
    return client_name(args[1], len(args)) if len(args) > 1 and is_word(args[0], b"client") else None


cdef str client_name(bytes sub, Py_ssize_t count):
    if count == 2 and is_word(sub, b"id"):
        return "client|id"
    if count == 2 and is_word(sub, b"info"):
        return "client|info"
    if count == 2 and is_word(sub, b"getname"):
        return "client|getname"
    if count == 3 and is_word(sub, b"setname"):
        return "client|setname"
    return "client|setinfo" if count == 4 and is_word(sub, b"setinfo") else None


cdef inline bint is_word(bytes word, const char *wanted) noexcept:
    return len(word) == strlen(wanted) and strcasecmp(word, wanted) == 0


cdef bytes bulk_of(str text):
    cdef bytes data = text.encode("utf-8", "surrogateescape")
    return b"$%d\r\n%b\r\n" % (len(data), data)


cdef str name_of(bytes word):
    # As `arguments.parse_name`, with None in place of an error.
    cdef uint8_t byte
    if len(word) > NAME_BYTES_MAX:
        return None
    for byte in word:
        if not c' ' < byte <= c'~':
            return None
    return word.decode("ascii")


cdef bytes set_name(client, str field, bytes word):
    if (name := name_of(word)) is None:
        return None
    setattr(client, field, name)
    return OK
