"""Mistakes about sub-leases, planted in the specifications. The model check finds them."""

from fastpaxos_live.mutants.spec_mutant import SpecMutant

WRITES, RESTART, ELECTION, BOOST = (f"sub-lease and {what}" for what in ("writes", "restart", "election", "boost"))

# Each with the scope that must find it.
OF_SPECIFICATION = {
    SpecMutant(
        "a sub-lease counts from the receipt", "holder", "max(h.until, m.sent + m.lease)",
        "max(h.until, m.now + m.lease)",
    ): "sub-lease and clocks",
    SpecMutant(
        "a commit does not wait for holders", "reign",
        "return least(own.lessor.seen, r.durable(), of=own.lessor.holders)", "return r.durable()",
    ): WRITES,
    SpecMutant(
        "the commit index is told before holders have seen it", "reign",
        "ALL, Heartbeat(r.number, r.proposed, r.commit(),", "ALL, Heartbeat(r.number, r.proposed, r.durable(),",
    ): WRITES,
    SpecMutant(
        "a holder ignores what was proposed before its sub-lease", "holder",
        "h.seen, h.until = max(h.seen, m.instance), max", "h.seen, h.until = h.seen, max",
    ): WRITES,
    SpecMutant(
        "a read does not wait for entries in flight", "holder",
        "def read_index(h): return h.seen", "def read_index(h): return min(h.seen, own.acceptor.chosen)",
    ): WRITES,
    SpecMutant(
        "a sub-lease outlasts the master's lease", "lessor",
        "min(k.base(m) + LEASE_MASTER, own.acceptor.until)", "own.acceptor.until",
    ): "sub-lease of five",
    SpecMutant(
        "a sub-lease outlasts the master's own grant", "lessor",
        "min(k.base(m) + LEASE_MASTER, own.acceptor.until)", "k.base(m) + LEASE_MASTER",
    ): "sub-lease and a late boost",
    SpecMutant(
        "a boost forgets the holders", "lessor", "        k.seen = {}\n",
        "        k.seen, k.held, k.holders = {}, {}, NOBODY\n",
    ): BOOST,
    SpecMutant(
        "a master that is elected again forgets the holders", "lessor", "        k.seen = {}\n",
        "        k.seen = {}\n"
        '        if own.reign.state == "opening":\n'
        "            k.held, k.holders = {}, NOBODY\n",
    ): ELECTION,
    SpecMutant(
        "the master waits no longer than a sub-lease lasts", "lessor",
        "k.held[m.sender] = m.now + SUB_LEASE_WAIT", "k.held[m.sender] = m.now + SUB_LEASE",
    ): WRITES,
    SpecMutant(
        "a sub-lease starts at the commit index", "lessor",
        "Lend(m.number, own.reign.proposed,", "Lend(m.number, own.acceptor.chosen,",
    ): RESTART,
    SpecMutant(
        "a process takes the sub-lease of the one before", "holder",
        '        h.drop(m)\n        become("on")', '        become("on")',
    ): RESTART,
    SpecMutant(
        "a late return ends a newer sub-lease", "lessor",
        "if not m.yes and m.sent > k.asked[m.sender]:", "if not m.yes and m.sent > 0:",
    ): "sub-lease and restart, wide",
    SpecMutant(
        "grants are released while a sub-lease lasts", "handover",
        " and own.lessor.holders == NOBODY", "",
    ): "sub-lease and hand-over",
}  # fmt: skip
