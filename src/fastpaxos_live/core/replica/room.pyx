# The queue of clients whose write waits for room: in the open batch, in memory, or behind scripts.
#
# The first one takes as much of a batch as it can fill. It joins the queue again only when that batch is proposed, so
# it comes behind the clients for which it left no room. A write thus waits for one batch of each client before it, and
# for the entries that evict keys for them.
#
# The queue only decides the order. Its clients are parked like others, and so notice a timeout or another master. One
# whose request has ended meanwhile leaves when it is the first.

cdef struct RoomQueue:
    Buf clients         # of Client *
    bint is_served      # the running client is the first one
    bint stays          # it still finds no room
    bint awaits_memory  # a write has had to wait for eviction or expiry since the first one last began


cdef inline bint room_is_awaited(const ReplicaState *replica) noexcept nogil:
    return db_unlikely(replica.room.clients.end != 0)


cdef inline Client *room_client(const RoomQueue *room, size_t at) noexcept nogil:
    debug_expect(at < buf_size(&room.clients) // sizeof(Client *), b"a place must be within the queue")
    return (<Client **>(room.clients.data + room.clients.start))[at]


cdef bint room_is_ahead(ReplicaState *replica) noexcept nogil:
    # Whether the running client must let the queue go first. It need not if the queue waits for memory, of which this
    # write needs none, or for space for a reply.
    cdef const Client *first = room_client(&replica.room, 0)
    if replica.room.is_served or replica.scripts.phase == RUNNING:   # the queue comes after the scripts
        return False
    if replica.room.awaits_memory and replica_is_over_memory(replica):
        return False
    return not batch_lacks_space(replica.open, first.request.reply_bound, first.request.waiting_since)


cdef void room_join(ReplicaState *replica, Client *c) noexcept nogil:
    # Add the running client, or let it keep its place.
    replica.room.stays = True
    if not c.is_held_back:
        c.is_held_back = True
        client_push(&replica.room.clients, c)


cdef void room_serve(ReplicaState *replica) noexcept nogil:
    # Run the clients in order, until one finds no room, or the turn has done enough.
    cdef RoomQueue *room = &replica.room
    cdef Client *c
    debug_expect(not room.is_served, b"a request must not serve the queue")
    room.is_served = True
    while buf_size(&room.clients) and not replica_is_busy(replica):
        c, room.stays, room.awaits_memory = room_client(room, 0), False, False
        expect(c.is_held_back, b"a client that waits for room must be marked")
        replica_run(replica, c)
        if room.stays or (c.connection == CONNECTION_DELAYED and c.request.waiting_since):
            break
        c.is_held_back = False
        client_unref(client_pop(&room.clients))
    room.is_served = False
