"""A write that will do nothing needs no log entry.

If no write is under way, and the mere presence of its keys shows that a write will do nothing, its own function answers
it as a read. That holds only for pops from missing keys, and for SET NX of a key that exists; in a session only if the
request is sent once. The rule is narrow for these reasons:

* Behind a write in flight, the request could overtake that: a push times out, and a pop on a new connection finds
  nothing.
* Nobody reads the replies of DEL, SADD or SET XX, so a frozen clock could lose such a write if it relied on the lease.
* A forwarded request leaves no mark without an entry, so after a failover later writes of its stream would get errors.
  Only the try of a blocking command is surely alone on its stream.
"""

from ..commands.apply import is_futile, may_be_futile, reads_expired, run_futile
from ..commands.sessions import unrecorded
from . import connection as machine
from .admission import Admission
from .client import NEEDS_TRIES, Client
from .scripts import GATHERING, Scripts


class Futile:
    """Answers such writes at the master, as reads."""

    def __init__(self, admission: Admission, scripts: Scripts) -> None:
        self.admission, self.scripts = admission, scripts
        self.clock, self.log, self.dbs, self.replies = admission.clock, admission.log, admission.dbs, admission.replies
        self.answered = 0
        admission.answer_futile = self.answer

    def answer(self, client: Client) -> bool:
        """Answer an admitted write, if no write is under way and it has no effect. Return whether that is done."""
        operation = unrecorded(self.dbs, client.data)
        if self.admission.batches.open.count or not may_be_futile(operation):
            return False
        if not self._is_alone(client) or not self._is_quick(client):
            return False
        if self.dbs.shared.is_time_held or self.admission.clustering.refusal(operation):
            return False
        # By the log time alone, a lock that has expired would look taken for up to a heartbeat.
        if not is_futile(self.dbs, operation) or reads_expired(self.dbs, operation, 0, self.clock.master_ms()):
            return False
        before = len(client.output)
        client.writes += 1  # as for any write: a try that finds nothing takes that back
        reply = run_futile(self.dbs, operation, self.clock.time_ms, client.resp)
        client.counts.result(reply, client.command, b"", self.dbs.shared)
        if client.waiter is None or not self.replies.take_reply(client, reply, True, 0):
            client.replies += 1
            client.output += reply
        client.counts.reads += 1
        self.answered += 1
        self.replies.hold(client, before, b"")
        return True

    def _is_alone(self, client: Client) -> bool:
        # Whether the request overtakes no write, also none whose client has given up. Of the forwarded requests only a
        # try is surely alone on its stream: if its reply were lost, later writes of the stream would get errors.
        scripts = self.scripts
        if not scripts.is_drained() or scripts.waiting or scripts.phase != GATHERING:
            return False
        return machine.connection_quiet(client) and (not client.peer or client.needs & NEEDS_TRIES > 0)

    def _is_quick(self, client: Client) -> bool:
        # Whether the reply will wait for no lease. The check after the run is the one that counts.
        config = self.admission.config
        if client.marks or config.get("logs_futile", False):
            return False
        return config.get("quorum_reads", False) or self.log.may_read()
