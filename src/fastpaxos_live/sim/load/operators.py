"""Clients of the commands that Python answers: WAIT, WAITAOF, SENTINEL, users, and the connections of other clients."""

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from ..cell.link import Error
from ..checks.invariants import Violation
from ..checks.messages import Messages
from .pushes import NO_KEY, Pushed

if TYPE_CHECKING:
    from ..cell.world import World

WAIT_LEASES = 0.02, 0.2, 3  # the timeouts of WAIT
STAY = 0.98  # how likely a client stays with its replica after a reply
SHARED_USER, PASSWORD = b"shared", b"future"


class _Operator(Pushed):
    """A client that sends one request at a time, and now and then goes to another replica."""

    def pause_us(self) -> int:
        return self.world.plan.operators_us

    def step(self) -> None:
        if self.random.random() < STAY:
            self.send()
        else:
            self.leave()

    def send(self) -> None:
        """Send the next request."""


class CopyWaiter(_Operator):
    """Waits for all replicas, and counts on their disks whether the reply is true.

    A WAIT covers every entry that any replica had applied before it, so this client needs no writes of its own.
    """

    def send(self) -> None:
        plan = self.world.plan
        timeout_ms = 1 + int(self.random.choice(WAIT_LEASES) * plan.lease_us / 1000)
        words = b"WAIT", b"%d" % (plan.replicas - 1), b"%d" % timeout_ms
        self.ask((words, partial(self._on_count, len(self.world.check.applied_at))))

    def _on_count(self, instance: int, reply: Any) -> None:
        if isinstance(reply, Error):
            return
        views = self.world.check.views[1:]
        copies = sum(max(view.accepted.values(), default=0) >= instance for view in views)
        if reply + 1 > copies:
            raise Violation(
                f"replica {self.link.node.id} tells client {self.id} that {reply + 1} replicas have instance "
                f"{instance}, and only {copies} disks have it"
            )
        self.world.count("waited_for_all" if reply + 1 == self.world.plan.replicas else "waited_in_vain")


class SyncWaiter(_Operator):
    """Sends WAITAOF, and counts the disks that have synced all that was applied before it.

    A master that does not know yet that it was replaced vouches only for what it has applied itself.
    """

    def send(self) -> None:
        plan, node, random = self.world.plan, self.link.node, self.random
        timeout_ms = 1 + int(random.choice(WAIT_LEASES) * plan.lease_us / 1000)
        words = b"WAITAOF", b"%d" % random.randrange(2), b"%d" % random.randrange(plan.replicas), b"%d" % timeout_ms
        if node.replica is not None:
            instance = node.replica.status()["instance_applied"] if node.serving else len(self.world.check.applied_at)
            self.ask((words, partial(self._on_counts, instance)))

    def _on_counts(self, instance: int, reply: Any) -> None:
        if isinstance(reply, Error):
            return
        synced = sum(node.writer.synced_instance >= instance for node in self.world.nodes[1:])
        if sum(reply) > synced:
            raise Violation(
                f"replica {self.link.node.id} tells client {self.id} that {sum(reply)} disks have synced instance "
                f"{instance}, and only {synced} have"
            )
        if sum(reply) and self.link.node.writer.fsync.startswith("interval"):
            self.world.count("waited_for_interval")


class SentinelClient(_Operator):
    """Asks for the master. No replica may name itself once it has been replaced for a lease."""

    def send(self) -> None:
        words = b"SENTINEL", b"GET-MASTER-ADDR-BY-NAME", b"mymaster"
        self.ask((words, partial(self._on_master, self.world.now)))

    def _on_master(self, asked: int, reply: Any) -> None:
        node = self.link.node
        self.world.count("master_named" if reply else "no_master_named")
        if isinstance(reply, Error) or not reply or b":".join(reply).decode() != node.machine.seat.client:
            return
        replaced_at = None
        for time, master in self.world.elected:
            replaced_at = None if master == node.id else replaced_at or time
        if replaced_at is not None and replaced_at + self.world.plan.lease_us < asked:
            raise Violation(f"replica {node.id} names itself as the master, which it was until {replaced_at / 1e6:.6f}")


class UserAdmin(_Operator):
    """Gives its own user one channel after the other. The user must keep each that was confirmed."""

    def __init__(self, world: World, id: int, messages: Messages) -> None:
        super().__init__(world, id, messages)
        self._user = b"user%d" % id
        self._number = 0
        self._confirmed: set[bytes] = set()

    def send(self) -> None:
        self._number += 1
        rule = b"&%d" % self._number
        self.ask(((b"ACL", b"SETUSER", self._user, rule), partial(self._on_set, rule)))

    def pause_us(self) -> int:
        return 8 * super().pause_us()

    def _on_set(self, rule: bytes, reply: object) -> None:
        if isinstance(reply, Error):
            return
        self._confirmed.add(rule)
        self.world.count("user_changed")
        # A replica that lags may give up on applying the change, so only a later table tells what the cell has.
        gates = (node.service.access.gate for node in self.world.nodes[1:] if node.replica is not None)
        newest = max(gates, key=lambda gate: gate.users().revision, default=None)
        user = newest and newest.user(self._user)
        if user and rule in (rules := set(user.selectors[0].channels_text().split())) and self._confirmed - rules:
            raise Violation(f"{self._user!r} has lost the confirmed rules {sorted(self._confirmed - rules)}")


class PasswordAdmin(_Operator):
    """Gives a user a password and `nopass` in turn."""

    _has_password = False

    def send(self) -> None:
        rule = b"nopass" if self._has_password else b">" + PASSWORD
        self._has_password = not self._has_password
        self.ask(((b"ACL", b"SETUSER", SHARED_USER, b"on", b"+get", b"~*", rule), self.must))

    def pause_us(self) -> int:
        return 8 * super().pause_us()


class PasswordUser(_Operator):
    """Logs in as that user. Its password fits each table, so no replica may take it for a stranger afterwards."""

    def begin(self) -> None:
        self.ask(((b"AUTH", SHARED_USER, PASSWORD), self.must))

    def send(self) -> None:
        self.ask(((b"GET", NO_KEY), self._on_value))

    def _on_value(self, reply: object) -> None:
        if isinstance(reply, Error) and reply.startswith(b"NOAUTH"):
            raise Violation(f"client {self.id} has given the right password, and gets {reply!r:.80}")
        self.world.count("served_by_password")


class Inspector(_Operator):
    """Looks at the replicas, also within transactions, and kills its own twin wherever that is connected."""

    def begin(self) -> None:
        self.ask(((b"CLIENT", b"SETNAME", b"inspector%d" % self.id), self.must))

    def send(self) -> None:
        requests: list[tuple[tuple[bytes, ...], Callable[[Any], None]]] = [
            ((b"CLIENT", b"LIST"), self._on_list),
            ((b"INFO", b"replica"), self._on_info),
            ((b"CONFIG", b"GET", b"timeout"), self._on_setting),
        ]
        words, reader = self.random.choice(requests)
        if self.random.random() < 0.3:
            queued = ((b"MULTI",), self.must), (words, self.must)
            self.ask(*queued, ((b"EXEC",), lambda reply: reader(reply if isinstance(reply, Error) else reply[0])))
        else:
            self.ask((words, reader))

    def must(self, reply: object) -> None:
        """Ignore the reply: the one to EXEC shows an error again."""

    def _text(self, reply: Any) -> str | None:
        if isinstance(reply, Error) and reply.startswith(b"ERR"):
            raise Violation(f"client {self.id} gets {reply!r:.80}")
        return None if isinstance(reply, Error) else bytes(reply).decode()

    def _on_list(self, reply: Any) -> None:
        if (text := self._text(reply)) is None:
            return
        if f" name=inspector{self.id} " not in text:
            raise Violation(f"CLIENT LIST does not show client {self.id} its own connection")
        twins = [line for line in text.splitlines() if " name=inspector" in line and f"inspector{self.id} " not in line]
        if twins and not self.readers and self.random.random() < 0.2:
            id = twins[0].split()[0].removeprefix("id=").encode()
            self.ask(((b"CLIENT", b"KILL", b"ID", id), self._on_killed))

    def _on_killed(self, reply: object) -> None:
        if reply == 1:
            self.world.count("client_killed")

    def _on_info(self, reply: Any) -> None:
        if (text := self._text(reply)) is not None and f"replica:{self.link.node.name}\r\n" not in text:
            raise Violation(f"client {self.id} gets the INFO of another replica")

    def _on_setting(self, reply: Any) -> None:
        if not isinstance(reply, Error) and reply != [b"timeout", b"0"]:
            raise Violation(f"client {self.id} gets {reply!r:.80} for a setting that nobody has changed")


def operator_clients(world: World, first_id: int, messages: Messages) -> list[Pushed]:
    """Return the clients of a plan that uses the commands of Python."""
    kinds = [*[CopyWaiter] * 8, *[SentinelClient] * 3, UserAdmin, UserAdmin, Inspector, Inspector]
    kinds += [PasswordAdmin, PasswordUser, PasswordUser]
    if "retune" in world.plan.faults:  # replicas rebuild then, and the others count on each disk
        kinds = [SyncWaiter] * 6
    clients: list[Pushed] = [kind(world, id, messages) for id, kind in enumerate(kinds, first_id)]
    for client in clients:
        client.resp = 2
    return clients
