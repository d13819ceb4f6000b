"""Bugs in how the store keeps collections, and in how clients wait for their members."""

from fastpaxos_live.mutants.core_mutant import Mutant


def _in(file: str, plan: str, name: str, old: str, new: str) -> Mutant:
    return Mutant(name, f"reference/{file}", old, new, plan)


MUTANTS = (
    _in(
        "store/store", "collections", "a copy of a collection changes with its original",
        "entry.trees.is_shared = True\n        self._put(", "pass\n        self._put("),
    _in(
        "store/store", "collections", "a snapshot sees later changes of a collection",
        "entry.trees.is_shared = True\n            yield", "pass\n            yield"),
    _in(
        "commands/collections", "collections", "a change of a collection drops its deadline",
        "put_collection(key, c, call.store.deadline(key), event)", "put_collection(key, c, 0, event)"),
    _in(
        "commands/call", "collections", "a write draws its random members by the replica's own count",
        "if self.opcode in READS:\n            shared.choices", "if True:\n            shared.choices"),
    _in(
        "replica/batch", "collections", "expired fields are removed before the operations of their log entry",
        "        batch = self.in_flight.pop(instance, None)\n",
        "        dbs.expire_fields()\n        batch = self.in_flight.pop(instance, None)\n"),
    _in(
        "store/store", "collections", "a hash outlives its last field",
        "deadline = timed_fields.settle(c, of_key)", "deadline = timed_fields.settle(c, of_key) and of_key"),
    _in(
        "store/store", "collections", "the removal of expired fields takes no version",
        "shared.stamp += shared.stamp > 0  # this is a write", "pass  # this is a write"),
    _in(
        "commands/lists", "queues", "a move that has waited only copies its element",
        "    source.remove(rank, rank + 1)\n", "    source.remove(rank, rank + (not is_woken(call)))\n"),
    _in(
        "replica/blocking", "queues", "a waiter times out while its try is under way",
        "        if not machine.connection_quiet(client):\n            return False  # its replies give it a turn\n",
        "        if client.waiter and client.waiter.ending:\n"
        "            self.drop(client)\n"
        "            return self.admission.refuse(client, null_array(client.resp))\n"
        "        if not machine.connection_quiet(client):\n            return False\n"),
    _in(
        "replica/waiters", "queues", "only the master wakes its waiters",
        "        if self.log.applied() < self.behind:\n            return False\n",
        "        if not self.log.serving():\n            self.due.clear()\n            self.due_databases = 0\n"),
    _in(
        "replica/waiters", "queues", "a waiter times out a tenth too early",
        "self.clock.now + 1000 * waiter.timeout_ms", "self.clock.now + 900 * waiter.timeout_ms"),
)
