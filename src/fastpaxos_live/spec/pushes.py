"""Pushes: what a connection gets without a request for it. docs/internals/pushes.md has the design.

A core orders pushes behind replies, and spreads messages over the cell. `host/pushes/` decides who gets what.
"""

# The marks that a driver gives to a connection, as bits.
MARK_LISTENS = 1  # it waits for pushes, so it is never idle
MARK_SUBSCRIBED = 2  # it has subscriptions and speaks RESP2: the driver answers all its requests
MARK_TRACKED = 4  # the driver gets a notice of each of its operations
MARK_CACHING = 8  # its next request comes after CLIENT CACHING; the core takes this mark away
MARK_REDIRECTED = 16  # it has been named in a REDIRECT of CLIENT TRACKING, so the order of its pushes matters
MARK_WELCOME = 32  # it can hear nothing but the replica's announcements, so it may stay without a user

# How a request is related to CLIENT CACHING.
CACHING_NONE = 0
CACHING_NEXT = 1  # the next one follows it
CACHING_THIS = 2  # this one follows it
CACHING_PERHAPS = 3  # the oldest outstanding one follows it; that is this one, unless it has failed
CACHING_OUTDATED = 4  # only in a notice: its keys may have changed since they were read. Without keys: any may have

# Kinds of notices.
NOTICE_MESSAGE = 0  # was published anywhere in the cell
NOTICE_CHANGE = 1  # of the data at this replica
NOTICE_OPERATION = 2  # of a tracked connection: forwarded, or executed here after its changes. Empty for a script
NOTICE_USERS = 3  # their table has changed; `data` is the new one
NOTICE_CLUSTER = 5  # a step was applied, the export has broken, or the role of a replica with a map has changed
NOTICE_RELAY = 6  # a message was published at this master, and the other cells want it
NOTICE_POSITION = 7  # all messages up to the PositionRecord in `data` have come. Its detail is 0, or POSITION_TAIL
POSITION_TAIL = 1  # the epoch has had its last frame here, and its further messages come from the log
NOTICE_LOST = 4  # stands for notices that the driver does not get. Its detail is one of these:
LOST_IN_QUEUE = 0  # the driver took them too late
LOST_ON_THE_WAY = 1  # messages did not get here from the master, or not in time
LOST_BEHIND = 2  # this replica is stranded
LOST_BETWEEN_CELLS = 3  # messages did not get here from another cell of the cluster
LOST_WITH_MASTER = 4  # the last master may have confirmed messages that did not get here

NOBODY_ID = 0x7FFFFFFF  # in place of a connection
NOTICES_MAX = 2048  # in one drain: a few milliseconds of Python
NOTICES_BYTES_MAX = 64 << 20  # that wait for the driver; with more, all are lost
NOTICE_BYTES = 24  # counted for each, besides its key and data
# While all clients exceed their limit, a push ends a connection that would then hold more. Evictions would come too
# late, since one message may go to thousands. One that has kept up is spared until they exceed it by a quarter.
PUSH_BYTES_LONG = 128 << 10
MESSAGES_BYTES = 256 << 10  # after which a frame of messages ends
HELD_BYTES_MAX = 32 << 20  # of messages that wait for a table of users, for their epoch, or for its end: of each kind
RELAY_US = 50_000  # for which a hand-over lets the other cells fetch the last message
HISTORY_BYTES_MAX = 32 << 20  # of the last messages, from which the subscribers of a proxy resume
REMIND_US = 250_000  # between two frames that repeat the last count of messages
SUBSCRIPTIONS_MAX = 64 << 10  # of one connection
SUBSCRIBE_ARGUMENTS_MAX = SUBSCRIPTIONS_MAX + 2  # of one request: libraries renew all at once, or ask PUBSUB NUMSUB
SUBSCRIBE_BYTES_MAX = 32 << 20  # of these
UNDECLARED_BYTES_MAX = 64 << 10  # of the keys that a request's scripts read but don't declare; more invalidate all
TRACKED_KEYS_MAX = 1_000_000  # the default of `tracking-table-max-keys`
# The default `client-output-buffer-limit` of subscribers, as in Redis.
SUBSCRIBER_HARD_BYTES = 32 << 20
SUBSCRIBER_SOFT_BYTES = 8 << 20
SUBSCRIBER_SOFT_S = 60
