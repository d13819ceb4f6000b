"""A replica is stranded when it has not kept up with a master for `wait_master_us`.

Requests then still get an answer, from the master or as an error. But clients that wait for a change would wait in
silence, while the other replicas go on. So they are sent away, and those that come later in the same interval.

The interval keeps a client that comes back from spinning. The replica closes such connections, since an error reply
would end the workers of some libraries, whereas all of them reconnect.
"""

from ...spec.pushes import LOST_BEHIND
from .admission import Admission
from .blocking import Blocking
from .pushes import Pushes


class Stranding:
    """Finds out whether one replica is stranded."""

    def __init__(self, admission: Admission, blocking: Blocking, pushes: Pushes) -> None:
        self.admission, self.blocking, self.pushes = admission, blocking, pushes
        self.close_at = 0  # when to send the clients away, unless the replica catches up before; 0: it has

    def turn(self) -> None:
        admission = self.admission
        now, wait_us = admission.clock.now, admission.config["wait_master_us"]
        if admission.log.is_caught_up():
            admission.is_stranded, self.close_at = False, 0
        elif not self.close_at:
            self.close_at = now + wait_us
        elif now > self.close_at:
            admission.is_stranded, self.close_at = True, now + wait_us
            self.blocking.close_all()
            self.pushes.lose(LOST_BEHIND)
