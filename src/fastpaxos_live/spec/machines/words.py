"""The messages, effects, questions and settings that the protocol's machines share.

Each message carries `sender` and `now`, the receiver's clock when it arrived. An event comes from the host of the
machines, or from another machine of the same replica. docs/internals/specification.md explains the language.
"""

from ...smc.language import *

# Between replicas. commit: the sender's commit index; lease: its LEASE_GRANT.
# partners: after a crash of the sender's machine, the replicas that may know what it has forgotten (crash.py).
Prevote = message(number=Number)  # would you promise this number?
# wait: after a no, how long this replica will not promise such a number; 0: unknown.
PrevoteReply = message(number=Number, yes=Bool, partners=Replicas, commit=Instance, promised=Number, wait=Time)
Propose = message(number=Number)
# A promise is one Entry for each instance above the replica's commit index, then a Promise with the highest instance.
Entry = message(number=Number, commit=Instance, instance=Instance, accepted=Number, value=Span)
Promise = message(number=Number, commit=Instance, high=Instance, partners=Replicas)
Reject = message(number=Number, promised=Number)
Accept = message(number=Number, instance=Instance, commit=Instance, sent=Time, value=Span, lease=Time)
# The sender has everything up to the instance; 0: an Accept is arriving.
Ack = message(number=Number, instance=Instance, sent=Time, partners=Replicas)
Heartbeat = message(number=Number, instance=Instance, commit=Instance, sent=Time, lease=Time)
HeartbeatAck = message(number=Number, sent=Time, partners=Replicas)
Confirm = message(number=Number, instance=Instance)  # have you accepted nothing at a higher number? instance: a round
Confirmed = message(number=Number, instance=Instance, partners=Replicas)
Nack = message(number=Number, instance=Instance)  # the next instance that the sender can accept
Learn = message(number=Number, instance=Instance, value=Span)  # a chosen entry from a peer's log
# The reign of this number is over, so nobody relies on the grants for it. to: the replica that is to succeed.
Release = message(number=Number, commit=Instance, to=Replica)
Busy = message(number=Number, wait=Time)  # from the master: the cell may fall silent for that long; 0: no longer
# The process that reigned at this number will never run again. lease: how long a sub-lease of it may still last.
Gone = message(number=Number, lease=Time)
Enlist = message(number=Number)  # before a change of the voters: take part in no lower number, whether you vote or not
Enlisted = message(number=Number)
# From a follower. instance: the last one that it has seen. yes: it asks for a sub-lease, and `sent` is its clock;
# no: it uses none that it asked for before `sent`.
Borrow = message(number=Number, instance=Instance, sent=Time, yes=Bool)
# From the master. lease: a sub-lease for the request `sent`, from this instance on; 0: only the commit index.
# no: it asks for all sub-leases back.
Lend = message(number=Number, instance=Instance, commit=Instance, sent=Time, lease=Time, yes=Bool)
# From a non-voting replica to the master that it hears. instance: the commit index of the master's heartbeat.
Rejoin = message(number=Number, commit=Instance, instance=Instance)

# Within a replica.
Record = record(number=Number, instance=Instance, commit=Instance)  # found in the log at a start
Start = event()  # the log has been replayed
Crashed = event(partners=Replicas, wait=Time)  # the machine has crashed: answers name these replicas for that long
Tick = event(nudge=Bool)  # repeated until no machine takes it; nudge: send a heartbeat now
Logged = event(number=Number, to=Replica)  # the promise of this number is durable
Commit = event(commit=Instance)  # everything up to here is chosen
Applied = event(instance=Instance)
LeaseStored = event(lease=Time)  # this lease duration is durable
Submit = event(value=Span)  # a batch of clients' operations, when the window has room
Stalled = event()  # this replica's disk is stalled while the disks of a majority work
Disconnected = event(source=Replica)  # the connection to this replica broke: a hint that it is dead, never a proof
Freed = event()  # the acceptor has cut its grant short, since the master has died
Followed = event()  # this replica's acceptor promised or followed another replica
Stand = event(number=Number)  # propose this number
# More bytes of an Entry for the current attempt arrived. yes: the entry was here before, and extends the deadline once.
Progress = event(source=Replica, commit=Instance, instance=Instance, yes=Bool)
Arriving = event(number=Number, wait=Time)  # its owner sends a long Accept, or gets a long Entry: wait that long
Go = event()  # the commit index has grown
Elected = event(number=Number, high=Instance)
Boosted = event(number=Number)
Lost = event()  # the attempt or the mastership is over
Announce = event(wait=Time)  # a long step begins, goes on, or has ended
Leave = event()  # prepare to hand the mastership over
Resign = event(source=Replica)  # hand it over: no request is under way, and this replica is ready to succeed
Stay = event()  # give up the hand-over
Request = event(members=Replicas)  # an operator wants a members entry with these voters
Change = event()  # propose a members entry
Admitted = event(source=Replica)  # a chosen members entry makes this replica a voter; Reconfigured follows
Reconfigured = event(members=Replicas)  # a chosen members entry names these voters
Included = event()  # that entry includes this replica with its current disk
Excluded = event()  # that entry does not: it names another disk, or this one before it lost data
Enable = event()  # the setting allows sub-leases, and the cell has a level that serves
Retire = event()  # this process stops serving clients
Unblocked = event()  # what a commit or a round waits for may have changed: answers, sub-leases, or who has crashed
Ask = event()  # a read waits: begin the next round of confirmation
Overdue = event()  # the answers for the last round are late
Receipt = event(source=Replica, partners=Replicas)  # that replica has crashed, and answers this master's messages
Quiet = event()  # nothing more is proposed in this turn

# Effects: what the host does.
fetch = effect(source=Replica)  # catch up from this replica
keep = effect(instance=Instance)  # keep the value of the current Entry as the offer for its instance
want = effect()  # propose something soon, if only a value without operations
store_lease = effect(lease=Time)  # make this lease duration durable
note_quickest = effect()  # a majority has just answered a round; these replicas may be asked first next time
# Questions to the host.
high = pure(result=Instance)  # highest instance in the log, at any number
accepted_at = pure(instance=Instance, result=Number)  # number at which the log has it, or 0
sent_at = pure(instance=Instance, result=Time)  # time at which it was first sent
above = pure(number=Number, result=Number)  # lowest number of this replica above that number
stalled = pure(result=Bool)  # is this replica's disk stalled?
needs_members = pure(result=Bool)  # would a members entry name new disks or addresses?
is_members_entry = pure(instance=Instance, result=Bool)  # is the entry accepted there a members entry?
# If the offer for this instance is a requested members entry with other voters than now: these. Else nobody.
voters_offered = pure(instance=Instance, result=Replicas)
may_join = pure(source=Replica, result=Bool)  # is the voting incarnation of that replica gone?
voteless = pure(result=Replicas)  # replicas that are connected, but not with a disk that votes
low_on_space = pure(result=Bool)  # is a log so full that its free space is reserved for elections?
owner = pure(number=Number, result=Replica)  # replica that uses this number
left = pure(end=Time, result=Time)  # time from now until then; 0 if it has passed
jitter = pure(result=Time)  # a random wait, drawn anew for each attempt
stagger = pure(source=Replica, result=Time)  # wait before it runs to succeed that master, so that ties are rare
grace_period = pure(result=Time)  # time that a candidate needs to win after a promise
sync_time = pure(result=Time)  # that the syncs of an election take, if all disks are as slow as this one was lately
sluggish = pure(result=Bool)  # may the syncs of a boost outlast the lease?
untried = pure(result=Bool)  # has no entry shown just now that the disks of a majority work?
# The value of an Accept: the offer kept, a new epoch, the submitted batch, the value in the log, or the members.
OFFER, EPOCH, VALUE, LOGGED, MEMBERS = spans(5)

# Settings.
me: setting[Replica]
WITNESS: setting[Bool]  # this replica has no store, so it never becomes master
LEASE_GRANT: setting[Time]  # least duration of a lease that this replica grants
SILENCE: setting[Time]  # longest lease that it may have granted before this start, at least LEASE_GRANT
LEASE_MASTER: setting[Time]  # duration that the master relies on; shorter than a grant
SUB_LEASE: setting[Time]  # duration that a holder relies on
SUB_LEASE_WAIT: setting[Time]  # duration for which the master waits for it; longer than that
HEARTBEAT_PERIOD: setting[Time]
BOOST_PERIOD: setting[Time]  # time between two boosts of a master's number
RESEND: setting[Time]  # time between two PROPOSEs of one attempt
PATIENCE: setting[Time]  # an election starts this long after the lease has expired, unless the master is known gone
GIVE_UP: setting[Time]  # a master steps down after this long without a majority
SLOTS: setting[Instance]  # instances above the commit index that a replica holds
SLOTS_FOR_EPOCH: setting[Instance]  # open instances up to which an epoch value still fits
