"""Bugs in the reads of a follower that holds a sub-lease."""

from fastpaxos_live.mutants.core_mutant import Mutant


def _in_reads(name: str, old: str, new: str) -> Mutant:
    return Mutant(name, "reference/replica/follower_reads", old, new, "sub_leases")


MUTANTS = (
    Mutant(
        "take a read index with the clock from before the request", "reference/api/replica",
        "if self.log.holds_sub_lease():", "if False:", "sub_leases"),
    _in_reads(
        "use a read index for requests that came later", " or len(client.input) < client.unindexed:", ":"),
    _in_reads("answer before the read index is applied", "if client.read_index > log.applied():", "if False:"),
    _in_reads("answer a read before the forwarded requests of its connection", "if client.away():", "if False:"),
    _in_reads("show a TTL at a follower", "or shows_time_left(self.dbs, read, 0)", ""),
    Mutant(
        "answer reads at a follower without a sub-lease", "reference/log/paxos",
        "return M.holder_may_read(self.machines, self.time.now)", "return self.machines.holder.until > 0",
        "sub_leases"),
)
