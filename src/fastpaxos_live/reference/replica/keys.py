"""Execute KEYS in steps.

KEYS walks the table in the order of SCAN, and other clients have their turns between its steps. So it has SCAN's
guarantee: each key that exists from its beginning to its end is listed, and none twice. All steps belong to one
mastership, so the lease check after the last one covers them all.
"""

from typing import TYPE_CHECKING

from ...codec.ops import op_database, op_decode
from ...spec.formats import STREAM_REPLIES
from ..commands.apply import is_due
from ..commands.scan import list_step
from .client import Client, Listing
from .replies import ERR_DISK_FULL

if TYPE_CHECKING:
    from .state import ReplicaState


def list_keys(replica: "ReplicaState", client: Client) -> bool:
    """Take the next step of the client's KEYS; return whether it has its reply."""
    listing = client.listing
    if listing is None or listing.epoch != replica.dbs.shared.epoch:  # steps of another mastership may have been stale
        listing = client.listing = Listing(replica.dbs.shared.epoch, replica.clock_ms(), replica.now)
    if is_due(replica.dbs, client.data, 0, listing.clock_ms):
        if replica.log.full(len(replica.open.body)):
            return replica.requests.refuse(client, ERR_DISK_FULL)
        replica.open.force = True  # a value that carries the time hides these keys
        return replica.requests.wait_for_room(client)
    [(pattern, _)] = op_decode(client.data, 0)[3]
    step = list_step(replica.dbs.of(op_database(client.data, 0)), pattern, listing.next)
    replica.turns.work(step.work)
    listing.next = step.next
    listing.count += len(step.keys)
    listing.keys += b"".join(step.keys)
    if not step.error and step.next:
        late = client.peer and replica.now - listing.said_us > replica.config["write_timeout_us"] // 4
        if late and _announce(replica, client):
            listing.said_us = replica.now
        replica.turns.queue(client)
        return False
    output, reply = client.say(), step.error or b"*%d\r\n" % listing.count + listing.keys
    assert output is not None
    output += reply
    replica.counted.result(reply, client.command, b"", replica.dbs.shared)
    client.listing = None
    replica.reads += 1
    replica.reading.hold(client)
    return True


def _announce(replica: "ReplicaState", client: Client) -> bool:
    """Send a frame without replies, or the replica that forwards the request would give up after write_timeout."""
    frame = replica.log.frame(STREAM_REPLIES, number=client.answered, sent=client.shipped, extra=client.stream)
    return replica.log.offer(client.peer, 1, frame)
