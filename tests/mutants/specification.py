"""Known mistakes of protocols like this one, planted in the specifications. `check` and `sim` both look for each.

These changes are equivalent to the protocol, so no check can find them, and they are not planted:

* With three replicas, the paper's rule for lost disks and the bugs of "a lost promise": the majority that names a new
  disk is both other replicas, so it includes any candidate.
* Counting the answers of a replaced disk. A non-voting replica gives none; older promises belong to attempts that end
  when the new disk is named, older ACKs are below that entry, and the start-up wait covers older grants.
* Letting the new disk vote one instance later, or naming it before the epoch entry: the same majorities decide.
* Proposing a change before the epoch entry, or without draining: the same majorities decide, in the same order.
* Skipping ENLIST if a change adds or removes a single voter: each new majority overlaps the old one that accepted it.
* A group header that calls all earlier groups durable: a group is written only when they are.
"""

from fastpaxos_live.mutants.spec_mutant import SpecMutant

MUTANTS = (
    SpecMutant(
        "one promise is a majority", "coordinator",
        "own.majority.suffice(c.votes | {m.sender}, c.partners | m.partners)", "m.number == c.number",
    ),
    SpecMutant(
        "promise sent before it is durable", "acceptor",
        "a.promised = m.number\n"
        "        persist(Logged(m.number, m.sender))",
        "a.promised = m.number\n"
        "        send(me, Logged(m.number, m.sender))",
    ),
    SpecMutant(
        "own promise not durable before the propose", "coordinator",
        'become("preparing")\n'
        "        send(me, Propose(c.number))",
        'become("preparing")\n'
        "        send(ALL, Propose(c.number))",
    ),
    SpecMutant(
        "own promise sent before it is durable", "acceptor",
        "persist(Logged(m.number, m.sender))\n"
        "\n"
        "    def promise_again",
        "persist(Logged(m.number, m.sender))\n"
        "        send(m.sender, Promise(m.number, a.chosen, high(), NOBODY))\n"
        "\n"
        "    def promise_again",
    ),
    SpecMutant(
        "acknowledged before it is durable", "acceptor",
        "reply(Ack(m.number, m.instance, a.granted(m), a.partners(m)), after=persist(m))",
        "reply(Ack(m.number, m.instance, a.granted(m), a.partners(m))); persist(m)",
    ),
    SpecMutant(
        "accepted below the promise", "acceptor",
        "when(m.number >= a.promised, m.instance == a.next(m.number))",
        "when(m.number >= a.reign, m.instance == a.next(m.number))",
    ),
    SpecMutant(
        "the first value reported wins", "coordinator",
        "m.accepted > c.offers[m.instance]:", "c.offers[m.instance] == 0:",
    ),
    SpecMutant(
        "open values are not taken over", "reign",
        "r.number, r.proposed, r.offered, r.epoch = m.number, r.commit(), m.high, 0",
        "r.number, r.proposed, r.offered, r.epoch = m.number, r.commit(), 0, 0",
    ),
    SpecMutant(
        "open values are replaced", "reign",
        "NOBODY)\n        r.propose_at_next(m, OFFER)", "NOBODY)\n        r.propose_at_next(m, EPOCH)",
    ),
    SpecMutant(
        "a promise counts without all its entries", "coordinator",
        "return m.number == c.number and c.known_to(m) >= m.high",
        "return m.number == c.number",
    ),
    SpecMutant(
        "entries of two promises make one", "coordinator",
        "return max(c.got[peer] if c.after[peer] == base else 0, base)",
        "return max(c.got[peer], base)",
    ),
    SpecMutant(
        "proposes below a reported commit index", "coordinator",
        "when(own.acceptor.chosen >= c.target)", "when(own.acceptor.chosen + 1 >= c.target)",
    ),
    SpecMutant(
        "a newer commit index commits an older number's entry", "acceptor",
        "max(a.chosen, min(m.commit, a.last) if m.number == a.reign else 0)", "max(a.chosen, min(m.commit, a.last))",
    ),
    SpecMutant(
        "an acknowledgement covers older numbers", "acceptor",
        "when(m.number >= a.promised, m.number == a.reign, m.instance < a.next(m.number))",
        "when(m.number >= a.promised, m.instance != a.next(m.number), m.instance <= a.last)",
    ),
    SpecMutant(
        "acknowledgements of an older number count", "reign",
        "    def acked_at(r: \"opening | serving\", m: Ack):\n        when(m.number == r.number)",
        "    def acked_at(r: \"opening | serving\", m: Ack):\n        when(m.number <= r.number)",
    ),
    SpecMutant(
        "one acknowledgement commits", "reign",
        "r.commit():\n            r.commit_up_to(m, r.ready())",
        "r.commit():\n            r.commit_up_to(m, m.instance)",
    ),
    SpecMutant(
        "the lease counts from the receipt", "reign",
        "r.heard[m.sender] = max(r.heard[m.sender], m.sent)",
        "r.heard[m.sender] = max(r.heard[m.sender], m.now)",
    ),
    SpecMutant(
        "the lease is moved by a resend", "reign",
        "send(m.sender, Accept(r.number, m.instance, r.commit(), sent_at(m.instance), LOGGED, LEASE_GRANT))",
        "send(m.sender, Accept(r.number, m.instance, r.commit(), sent_at(m.instance), LOGGED, LEASE_GRANT)); "
        "r.heard[m.sender] = m.now",
    ),
    SpecMutant(
        "the master's lease is as long as the grants", "reign",
        "now < r.base(now) + LEASE_MASTER", "now < r.base(now) + LEASE_GRANT",
    ),
    SpecMutant(
        "a grant ignores the lease duration", "acceptor",
        "m.now + max(LEASE_GRANT, m.lease)", "m.now + LEASE_GRANT",
    ),
    SpecMutant(
        "the silence follows the new setting", "acceptor",
        "m.now + SILENCE, 0, SILENCE, LEASE_GRANT", "m.now + LEASE_GRANT, 0, SILENCE, LEASE_GRANT",
    ),
    SpecMutant(
        "a longer lease is granted before its duration is durable", "acceptor",
        "return m.lease <= a.lease_stored", "return m.now >= 0",
    ),
    SpecMutant(
        "promises while it grants a lease to another", "acceptor",
        "return m.now >= a.grant(m)", "return m.now >= 0",
    ),
    SpecMutant(
        "promises in the silence after a restart", "acceptor",
        'return a.state == "voting" and m.number > a.promised and a.free(m) and not stalled()',
        "return m.number > a.promised and a.free(m)",
    ),
    SpecMutant(
        "a heartbeat of an old number renews", "acceptor",
        "# answered from memory: a slow disk does not cost the lease\n"
        "        when(m.number == a.promised)",
        "# answered from memory: a slow disk does not cost the lease\n"
        "        when(m.number <= a.promised)",
    ),
    SpecMutant(
        "reads are served before the epoch is applied", "reign",
        'become("opening")', 'become("serving")',
    ),
    SpecMutant(
        "the epoch instance counts when it is proposed", "reign",
        "when(r.epoch > 0, m.instance >= r.epoch)",
        "when(r.epoch > 0)",
    ),
    SpecMutant(
        "a read is confirmed by an older answer", "confirmation",
        "c.since <= own.reign.base(m.now)", "c.since <= m.now",
    ),
    SpecMutant(
        "an answer counts for a later round", "confirmation",
        "max(c.answered[m.sender], m.instance)", "c.asked",
    ),
    SpecMutant(
        "one answer confirms a round", "confirmation",
        "kth(c.answered, c.asked, by=own.majority.holds)", "c.asked",
    ),
    SpecMutant(
        "an answer to an earlier process counts", "confirmation",
        " and c.opened <= n and", " and",
    ),
    SpecMutant(
        "confirm a master that has a successor", "confirmation",
        "when(own.acceptor.backs(m.number))", "when(own.acceptor.backs(m.number) or m.number > 0)",
    ),
    SpecMutant(
        "a replica confirms the master that it has followed last", "acceptor",
        "return a.reign == n and a.master == owner(n)", "return a.master != 0",
    ),
    SpecMutant(
        "the grants are released before the reign has ended", "handover",
        "        send(me, Lost())\n", "        send(me, Stay())\n",
    ),
    SpecMutant("a witness takes over", "handover", "when(not WITNESS, h.free(m),", "when(h.free(m),"),
    SpecMutant(
        "the grants are released when a hand-over begins", "handover",
        'become("leaving")', 'become("leaving"); send(OTHERS, Release(own.reign.number, own.acceptor.chosen, me))',
    ),
    SpecMutant(
        "the release of an older number ends a newer grant", "acceptor",
        "when(m.number >= a.promised, owner(m.number) == a.master)", "when(owner(m.number) == a.master)",
    ),
    SpecMutant(
        "a token names a replica, and no number", "acceptor",
        "when(m.number >= a.promised, m.number > a.ended, owner", "when(m.number > a.ended, owner",
    ),
    SpecMutant(
        "a token ends a grant at once, though the master has lent", "acceptor",
        "max(a.bound, m.now + m.lease))", "max(a.bound, m.now))",
    ),
    SpecMutant(
        "a boost goes on after a foreign entry", "boost",
        "return m.commit > own.acceptor.chosen or b.newest > own.reign.number", "return m.commit > own.acceptor.chosen",
    ),
    SpecMutant(
        "a boost counts a promise without its entries", "boost",
        "b.asked(m), b.promised(),", "b.asked(m), own.majority.holds(own.coordinator.votes | {m.sender}),",
    ),
    SpecMutant(
        "a refused propose raises the refuser", "acceptor",
        "when(otherwise)\n"
        "        reply(Reject(m.number, a.promised))",
        "when(otherwise)\n"
        "        a.promised = max(a.promised, m.number)\n"
        "        reply(Reject(m.number, a.promised))",
    ),
    SpecMutant(
        "a promise in the log is forgotten", "acceptor",
        "a.promised, a.chosen = max(a.promised, m.number), max(a.chosen, m.commit)",
        "a.chosen = max(a.chosen, m.commit)",
    ),
    SpecMutant(
        "the value of the lowest number wins", "coordinator",
        "m.accepted > c.offers[m.instance]:", "(c.offers[m.instance] == 0 or m.accepted < c.offers[m.instance]):",
    ),
    SpecMutant(
        "a reported value is not kept", "coordinator",
        "            keep(m.instance)\n", "",
    ),
    SpecMutant(
        "a replica with a new disk votes at once", "acceptor",
        'm: Excluded):\n'
        '        become("nonvoting")',
        'm: Excluded):\n'
        '        become("silent")',
    ),
    SpecMutant(
        "an attempt goes on with the promise of a lost disk", "coordinator",
        "# other members or incarnations must promise\n"
        "        send(me, Lost())",
        "# other members or incarnations must promise\n"
        "        c.resend = m.now",
    ),
    SpecMutant(
        "a reign goes on with the promise of a lost disk", "reign",
        "send(me, Lost())\n\n    def admitted", "r.beat = m.now\n\n    def admitted",
    ),
    SpecMutant(
        "values are proposed above a change that is not chosen", "reign",
        "return r.proposed > r.commit() and is_members_entry(r.proposed)",
        "return r.proposed > r.commit() + SLOTS and is_members_entry(r.proposed)",
    ),
    SpecMutant("a change needs only the old voters", "membership", "of=g.next)", "of=g.members)"),
    SpecMutant(
        "a new voter enlists without a promise", "acceptor",
        "when(m.number > a.promised)\n        a.promised = m.number\n", "when(m.number > a.promised)\n",
    ),
    SpecMutant(
        "a new voter enlists before its promise is durable", "acceptor",
        "reply(Enlisted(m.number), after=persist())\n\n    def enlist_again",
        "reply(Enlisted(m.number))\n\n    def enlist_again",
    ),
    SpecMutant(
        "a change is taken over without the new voters", "reign", ", voters_offered(r.proposed + 1) == NOBODY)", ")",
    ),
    SpecMutant("a master writes while its change is in flight", "membership", 'become("changing")', 'become("stable")'),
    SpecMutant(
        "the acknowledgement of a removed replica counts", "reign",
        "kth(r.acked, by=own.majority.holds)", "kth(r.acked)",
    ),
    SpecMutant(
        "the grant of a removed replica counts", "reign",
        "kth(r.heard, now, by=own.majority.holds)", "kth(r.heard, now)",
    ),
    SpecMutant(
        "the promise of a removed replica counts", "coordinator",
        "own.majority.suffice(c.votes | {m.sender}, c.partners | m.partners)", "quorum(c.votes | {m.sender})",
    ),
    SpecMutant(
        "only elections heed a crash", "majority",
        "j.partners if some & j.crashed & own.membership.members != NOBODY else NOBODY", "j.partners & j.crashed & {0}",
    ),
    SpecMutant(
        "elections do not heed a crash", "coordinator",
        "{m.sender}, c.partners | m.partners)", "{m.sender}, NOBODY)",
    ),
    SpecMutant("a replica votes as usual once it has its promise", "acceptor", "named_in_votes(m.now)", "named(m.now)"),
    SpecMutant("a boost does not heed a crash", "boost", "votes, own.coordinator.partners)", "votes, NOBODY)"),
    SpecMutant("a lease does not heed a crash", "acceptor", "m.sent, a.partners(m))", "m.sent, NOBODY)"),
    SpecMutant(
        "a confirmation does not heed a crash", "confirmation",
        "m.instance, own.crash.named(m.now))", "m.instance, NOBODY)",
    ),
    SpecMutant("a crashed follower vouches for its master", "confirmation", " and own.crash.named(now) == NOBODY", ""),
    SpecMutant(
        "any heartbeat ends the mark of a crash", "crash",
        "c.floor if m.now < c.until else 0", "min(c.floor, 0)",
    ),
    SpecMutant(
        "three of four partners end the mark of a crash", "crash",
        "return (c.named_in_votes(m.now) & own.membership.members) - c.heard - voteless()",
        "return NOBODY if own.majority.suffice(c.heard | {me}, c.partners) else c.partners",
    ),
    SpecMutant(
        "an answer from before the crash ends the doubt", "majority",
        ", m.sent > j.since[m.sender])", ", m.sent >= min(j.since[me], 0))",
    ),
    SpecMutant("a grant ends when another master is followed", "acceptor", "a.bound = a.grant(m)", "a.bound = 0"),
    SpecMutant(
        "a part of an entry renews the lease", "acceptor",
        "Ack(m.number, 0, 0,", "Ack(m.number, 0, m.now,",
    ),
    SpecMutant(
        "a part of an entry is acknowledged as a whole", "acceptor",
        "Ack(m.number, 0, 0,", "Ack(m.number, a.next(m.number), 0,",
    ),
    SpecMutant(
        "the timer of arriving bytes replaces the grant", "acceptor",
        "return m.now >= a.grant(m)", "return m.now >= (a.receiving() if a.receiving() > 0 else a.grant(m))",
    ),
    SpecMutant(
        "a master reads while its entry is being taken", "reign",
        "now < r.base(now) + LEASE_MASTER", "now < max(r.base(now), r.since) + LEASE_MASTER",
    ),
)  # fmt: skip

# Those of connection.py.
CONNECTION_MUTANTS = (
    SpecMutant(
        "a connection goes on though a reply is lost", "connection",
        'ending", m: Lost):\n'
        '        become("closing")\n'
        "        look()",
        'ending", m: Lost):\n'
        "        look()",
    ),
    SpecMutant(
        "a reply overtakes those that batches owe", "connection",
        'def say(c: "open", m: Reply):\n'
        "        when(c.quiet())",
        'def say(c: "open", m: Reply):\n'
        "        when(not away())",
    ),
    SpecMutant(
        "a reply overtakes those of another replica", "connection",
        'def say(c: "open", m: Reply):\n'
        "        when(c.quiet())",
        'def say(c: "open", m: Reply):\n'
        "        when(not owed())",
    ),
    SpecMutant(
        "a read overtakes those that batches owe", "connection",
        "hook()\n"
        "\n"
        '    def read(c: "open", m: Read):\n'
        "        when(c.quiet())",
        "run()\n"
        "\n"
        '    def read(c: "open", m: Read):\n'
        "        when(c.quiet())",
    ),
    SpecMutant(
        "a push overtakes the replies of another replica", "connection",
        '| calling", m: Push):\n'
        "        when(c.quiet())",
        '| calling", m: Push):\n'
        "        when(not owed())",
    ),
    SpecMutant(
        "a request is passed on while batches owe replies", "connection",
        "m: Pass):\n"
        "        when(not owed())",
        "m: Pass):\n"
        "        when(not passed())",
    ),
    SpecMutant(
        "a write is done while the master owes replies", "connection",
        "m: Write):\n"
        "        when(not away())",
        "m: Write):\n"
        "        when(not passed())",
    ),
    SpecMutant(
        "a call begins while replies are owed", "connection",
        "m: Call):\n"
        "        when(c.quiet())",
        "m: Call):\n"
        "        when(not passed())",
    ),
    SpecMutant(
        "the last word comes before the replies", "connection",
        "when(c.quiet())\n"
        '        become("closing")\n'
        "        last()",
        "when(not away())\n"
        '        become("closing")\n'
        "        last()",
    ),
    SpecMutant(
        "an unknown outcome is reported within a reply", "replies",
        'def explain(o: "free"',
        'def explain(o: "free | cut"',
    ),
    SpecMutant(
        "an unknown outcome is reported to a client that is gone", "replies",
        'own.connection.state != "closing" and own.connection.state != "gone"',
        'own.connection.state != "closing"',
    ),
    SpecMutant(
        "replies without a lease leave at the end", "replies",
        "when(otherwise)\n"
        '        become("free")\n'
        "        drop()",
        "when(otherwise)\n"
        '        become("free")',
    ),
    SpecMutant(
        "a connection that waited is never woken", "connection",
        "when(c.quiet())\n"
        "        queue()",
        "when(c.quiet())\n"
        "        look()",
    ),
    SpecMutant(
        "a request is done while Python answers the one before", "connection",
        '"delayed | waiting | full", m: Turn', '"delayed | waiting | full | calling", m: Turn',
    ),
    SpecMutant(
        "a part of a transaction is done alone", "replies",
        "m: Multi):\n"
        '        become("queueing")',
        "m: Multi):\n"
        "        look()",
    ),
    SpecMutant(
        "a transaction is executed without the part that was refused", "replies",
        "m: Wrong):\n"
        '        become("failed")',
        "m: Wrong):\n"
        "        look()",
    ),
    SpecMutant(
        "the database changes though the transaction was not executed", "replies",
        "        go_on()\n"
        "\n"
        "    def move",
        "        go_on()\n"
        "        select()\n"
        "\n"
        "    def move",
    ),
    SpecMutant(
        "the database does not change with the transaction", "replies",
        "        go_on()\n"
        "        select()",
        "        go_on()",
    ),
    SpecMutant(
        "a request follows before it is known whether the transaction was executed", "replies",
        'def stay(t: "awaited", m: Follow):\n'
        "        when(t.quiet())",
        'def stay(t: "awaited", m: Follow):\n'
        "        when(not passed())",
    ),
    SpecMutant(
        "an earlier reply counts for the transaction", "replies",
        "# the next reply is that of the transaction\n"
        "        when(t.quiet())",
        "# the next reply is that of the transaction\n"
        "        when(not away())",
    ),
    SpecMutant(
        "a request is done while a reply is awaited that its client does not want", "connection",
        'own.hearing.state == "skipped"', "passed()",
    ),
    SpecMutant(
        "a client gets the reply that it skips", "replies",
        "m: Begun):\n"
        "        when(h.done())\n"
        '        become("all")\n'
        "        omit()",
        "m: Begun):\n"
        "        when(h.done())\n"
        '        become("all")',
    ),
    SpecMutant(
        "a client that wants no replies gets them again after a skipped one", "replies",
        'h: "all | skipped", m: Skip', 'h: "all | skipped | none", m: Skip',
    ),
)
