"""Tempting mistakes about requests that outlive their master, and about the proof of its death."""

from fastpaxos_live.mutants.core_mutant import Mutant

MUTANTS = (
    Mutant(
        "the epoch that a stream was sent to decides it", "reference/replica/resuming",
        "self.batches.opened > stream.number or", "self.batches.opened >= stream.number or", "failover"),
    Mutant(
        "a read runs after the write that followed it", "reference/replica/marks",
        "at = self._run_until(value, at, mark.at, time_ms)",
        "late = range(client.stream.answered + len(client.stream.replies), mark.request)\n"
        "                    at = self._run_until(value, at, len(value) if late else mark.at, time_ms)\n"
        "                    for _ in late:\n"
        "                        client.stream.settle(self._unmarked_reply(client, time_ms))", "failover"),
    Mutant(
        "a script's writes have no mark", "reference/replica/scripts",
        "if client.peer and client.stream.number:", "if False:", "scripts"),
    Mutant(
        "a transaction is sent again without its tests", "reference/replica/resuming",
        "            kind = KEPT_TESTED\n", "            pass\n", "watches"),
    Mutant(
        "requests are sent again in the database of the last one", "reference/replica/resuming",
        "rest[0].database if rest else 0", "client.database", "failover"),
    Mutant(
        "a script does not see the write before it", "reference/replica/scripts",
        " and workspace.catch_up()", "", "scripts"),
    Mutant(
        "a broken connection proves a death", "reference/log/paxos",
        "            self.events.raise_event(M.M_DISCONNECTED, source=id)\n",
        "            self.note_death(id, 0)\n", "failover"),
    Mutant(
        "a write that was given up is begun", "reference/replica/deadlines",
        "return client.doubted_in > 0 and not", "return False and not", "open_loop"),
)
