"""Echoes: a follower's own replies keep their place among forwarded ones (docs/internals/protocol.md, "Replies").

If +OK, +QUEUED or +PONG waited for the master's replies, each of them would end the batch of a pipeline. So the reply
joins the stream as a request, and the master sends it back. It has the database of the next requests, too.

The stream thus orders all replies, and the follower need not find where one of the master's ends. An echo is kept like
any request. If the stream ends, the follower gives the reply itself, since the MULTI or SELECT has had its effect. TIME
is no echo: it waits for the replies before it.

Each frame names the database of its first request. The master takes that only if no earlier request is left, and a
follower sends requests again with the database of the first one.
"""

from ...codec.reply import array, bulk
from ...spec.limits import DATABASES_MAX, ECHO_BYTES_MAX, FORWARD_BYTES_MAX
from . import connection as machine
from .client import KEPT_ECHO, Client, Kept

ECHO_NAME = b"FPL.ECHO"  # only other replicas may send it


def send(client: Client, reply: bytes, database: int) -> bool:
    """Add a reply to the client's stream; return False if it has to wait for the earlier ones instead."""
    if not _may_join(client) or reply.startswith(b"-"):  # an error is counted where it is written
        return False
    if client.command == "time" and reply.startswith(b"*"):  # it would be earlier than the requests ahead of it
        return False
    if len(reply) >= min(ECHO_BYTES_MAX, client.parser.value_bytes_max) or not machine.connection_echo(client):
        return False
    word = bytes([client.queue.home if machine.transaction_queues(client) else database]) + reply
    request = array([bulk(ECHO_NAME), bulk(word)])
    client.stream.add(request, client.database)
    client.stream.keep(Kept(request, reply, KEPT_ECHO, client.database))
    client.followed += 1
    return True


def _may_join(client: Client) -> bool:
    # Only a marked stream keeps the reply, which is due even if the stream ends. As in follower_reads.py, echoes alone
    # don't keep a connection at the master.
    stream = client.stream
    if not stream.master or not stream.number or stream.unanswered + stream.unsent <= client.followed:
        return False
    return stream.request_bytes <= FORWARD_BYTES_MAX


def take(client: Client) -> bool:
    """At the master: make the reply of an echo. Return False for any other request."""
    args = client.parser.args
    if len(args) != 2 or args[0] != ECHO_NAME or len(args[1]) < 2 or args[1][0] >= DATABASES_MAX:
        return False
    if not client.peer:
        return False
    client.answer(args[1][1:])
    client.command, client.database = "", args[1][0]
    return True
