"""Clients that go on writing while their connections end, and the count of what became of their writes.

A case is a way in which a client behaves, and a cause of the end. It runs in the same way against a cell and a Redis.
Each write pushes its number on the client's own list. Between two writes a client waits for one on another connection,
so that a busy machine slows the client as much as the server, and changes no count.
"""

import socket
import ssl
import struct
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext, suppress
from threading import Event
from typing import NamedTuple

import redis

from fastpaxos_live.testing import WAIT_S, request, wait_until

BEFORE = 3  # writes that have run when the end begins
AFTER = 30  # writes that a client tries after the end
PACE_S = 0.005
PASSWORD = b"only-for-this-test"
RESET = struct.pack("ii", 1, 0)  # SO_LINGER of a socket whose close sends RST
TOO_LONG = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$99999999999999999999\r\n"  # both servers end the connection for it

READERS = ("reads", "waits", "half-closes")
WITHOUT_REPLIES = ("has replies off", "skips replies")
CLOSERS = ("half-closes", "resets")  # after their next write
BEHAVIOURS = (*READERS, *WITHOUT_REPLIES, "never reads", "resets", "blocks")


class Outcome(NamedTuple):
    """What became of a client's writes."""

    lost: int  # sent without an error, not refused by a reply, and not run
    unanswered: int  # run, but without a reply
    is_noticed: bool  # the client has met the end or an error, or has caused the end


class Writer:
    """A client with one of BEHAVIOURS. It has a user of its own, and its name is that of its list."""

    def __init__(self, server, behaviour):
        self.server, self.behaviour = server, behaviour
        self.name = behaviour.replace(" ", "-").encode()
        self.sent, self.replies = 0, bytearray()
        self.has_ended = False
        self.sock = None
        self.pacer = server.client(client_name="observer")
        self.pacer.execute_command("ACL", "SETUSER", self.name, "reset", "on", b">" + PASSWORD, "~*", "+@all")

    def connect(self, awaits_login=True):
        self.sock = self.server.connect()
        self._send(request(b"AUTH", self.name, PASSWORD) + request(b"CLIENT", b"SETNAME", self.name))
        if awaits_login:
            self._read(lambda: self.replies.count(b"\n") == 2)
            assert self.replies == b"+OK\r\n+OK\r\n"
            self.replies.clear()
        if self.behaviour == "has replies off":
            self._send(request(b"CLIENT", b"REPLY", b"OFF"))

    def write(self, count=1):
        """Send that many writes at once, and take the replies as the client's behaviour has it."""
        skip = request(b"CLIENT", b"REPLY", b"SKIP") if self.behaviour == "skips replies" else b""
        if self._send(b"".join(skip + request(b"RPUSH", self.name, b"%d" % (self.sent + n)) for n in range(count))):
            self.sent += count

    def go_on(self, count):
        """Write one by one until the connection has ended, but no more than that many times."""
        for _ in range(count):
            if self.has_ended:
                return
            self.write()
            with suppress(redis.RedisError):  # the server stops
                self.pacer.incr("pace")
            time.sleep(PACE_S)
            if self.behaviour == "waits":
                self._read(lambda: self.replies.count(b"\n") >= self.sent)
            elif self.behaviour in ("reads", "blocks"):
                self._read(None)

    def block(self):
        self._send(request(b"BLPOP", b"jobs", b"0"))

    def say(self, data):
        self._send(data)

    def close(self):
        """End the connection from this side. With unread replies, the kernel makes that a reset."""
        if self.behaviour == "half-closes":
            with suppress(OSError):
                socket.socket.shutdown(self.sock, socket.SHUT_WR)  # a TLS socket's own method would forget its session
            return
        if self.behaviour == "resets":
            self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET)
        self.sock.close()

    def finish(self):
        """Close the socket. A client that reads replies first takes the last ones."""
        if self.behaviour in READERS and self.sock.fileno() >= 0:
            self._read(lambda: False)
        self.sock.close()
        self.pacer.close()

    def outcome(self, admin):
        ran = [int(number) for number in admin.lrange(self.name, 0, -1)]
        assert ran == sorted(set(ran)), "no write runs twice, or overtakes another"
        replies = [line for line in bytes(self.replies).splitlines() if line != b"+OK"][: self.sent]
        for number, reply in enumerate(replies if self.behaviour in READERS else ()):
            assert reply.startswith(b"-UNKNOWN") or reply.startswith(b":") == (number in ran), (number, reply)
        lost = len(set(range(len(replies), self.sent)) - set(ran))
        is_refused = any(reply.startswith(b"-") for reply in replies)
        return Outcome(lost, sum(number >= len(replies) for number in ran), self.has_ended or is_refused)

    def _send(self, data):
        try:
            self.sock.settimeout(WAIT_S)
            self.sock.sendall(data)
        except ConnectionError, ssl.SSLError:
            self.has_ended = True
            return False
        return True

    def _read(self, is_enough):
        # Without a condition, only what has arrived is read.
        self.sock.settimeout(WAIT_S if is_enough else 0)
        try:
            while not (is_enough and is_enough()):
                if not (data := self.sock.recv(65536)):
                    raise ConnectionResetError
                self.replies += data
        except BlockingIOError, ssl.SSLWantReadError:
            pass
        except ConnectionError, ssl.SSLError:
            self.has_ended = True


class Case:
    """The clients of all behaviours at one server. The methods that ENDS names end their connections."""

    def __init__(self, server, behaviours):
        self.server, self.admin = server, server.client(client_name="observer")
        self.admin.flushall()
        self.writers = [Writer(server, behaviour) for behaviour in behaviours]

    def run(self, end):
        """Return the outcome for each behaviour."""
        ENDS[end](self)
        self._each(Writer.finish)
        self._wait_until_gone()
        assert self.admin.rpush("jobs", "one") == self.admin.llen("jobs") == 1, "a client that is gone takes nothing"
        outcomes = {writer.behaviour: writer.outcome(self.admin) for writer in self.writers}
        self.admin.close()
        return outcomes

    def own_close(self):
        """Close so that the server finds the last writes and the end together, as a busy one does."""
        self._begin()
        with self.server.paused():
            for writer in self.writers:
                writer.write(AFTER)
                writer.close()
                writer.has_ended = True

    def own_close_at_once(self):
        """Close before the server has accepted the connection, or has ended its TLS handshake."""
        accepted = self.admin.info("stats")["total_connections_received"] + len(self.writers)
        with nullcontext() if self.server.has_tls else self.server.paused():
            for writer in self.writers:
                writer.connect(awaits_login=False)
                writer.write(AFTER)
                writer.close()
                writer.has_ended = True
        if self.server.has_tls:
            wait_until(lambda: self.admin.info("stats")["total_connections_received"] >= accepted, "the handshakes")
        with self.server.client(client_name="observer") as last:  # connections are accepted in order
            assert last.ping()

    def quit(self):
        self._end_by_request(request(b"QUIT"))

    def size_limit(self):
        self._end_by_request(TOO_LONG)

    def client_kill(self):
        self._end_while_they_write(lambda: [self.admin.client_kill_filter(user=one.name) for one in self.writers])

    def revoked_password(self):
        self._end_while_they_write(lambda: self.admin.acl_deluser(*(writer.name for writer in self.writers)))

    def stop(self):
        self._end_while_they_write(self.server.stop)
        self.server.start()

    def timeout(self):
        self.writers = [writer for writer in self.writers if writer.behaviour != "blocks"]  # such a client is not idle
        self._begin()
        self.admin.config_set("timeout", 1)
        self._wait_until_gone()
        self.admin.config_set("timeout", 0)
        self._each(self._go_on)

    def client_limit(self):
        refused = self.admin.info("stats")["rejected_connections"] + len(self.writers)
        self.admin.config_set("maxclients", 1)
        for writer in self.writers:
            writer.connect(awaits_login=False)
        wait_until(lambda: self.admin.info("stats")["rejected_connections"] >= refused, "the refusals")
        self.admin.config_set("maxclients", 1000)
        self._each(self._go_on)

    def _begin(self):
        for writer in self.writers:
            writer.connect()
            writer.write(BEFORE)
        wait_until(lambda: all(self.admin.llen(writer.name) == BEFORE for writer in self.writers), "the first writes")
        for writer in self.writers:
            if writer.behaviour == "blocks":
                writer.block()
                wait_until(lambda: self.admin.info("clients")["blocked_clients"], "the waiter")

    def _end_by_request(self, last):
        self.writers = [writer for writer in self.writers if writer.behaviour != "blocks"]  # it would never get there
        self._begin()
        for writer in self.writers:
            writer.say(last)
        self._each(self._go_on)

    def _end_while_they_write(self, end):
        self._begin()
        is_over = Event()

        def write(writer):
            while not (is_over.is_set() or writer.has_ended or writer.behaviour in (*CLOSERS, "blocks")):
                writer.go_on(1)
            is_over.wait()
            self._go_on(writer)

        with ThreadPoolExecutor(len(self.writers)) as threads:
            writing = threads.map(write, self.writers)
            try:
                end()
            finally:
                is_over.set()
            list(writing)

    def _go_on(self, writer):
        if writer.behaviour in CLOSERS:
            writer.go_on(1)
            writer.close()
            writer.has_ended = True
        writer.go_on(AFTER)

    def _each(self, work):
        with ThreadPoolExecutor(len(self.writers)) as threads:
            list(threads.map(work, self.writers))

    def _wait_until_gone(self):
        wait_until(lambda: {client["name"] for client in self.admin.client_list()} == {"observer"}, "the ends")


ENDS = {
    end.__name__: end
    for end in (
        *(Case.own_close, Case.own_close_at_once, Case.quit, Case.client_kill, Case.timeout),
        *(Case.revoked_password, Case.size_limit, Case.client_limit, Case.stop),
    )
}
