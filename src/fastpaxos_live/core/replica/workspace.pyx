# The workspace of scripts: it runs their commands on scratch databases, and adds the writes to the open batch.
# `scripts/interface.py` documents the methods that the runner uses. The runner is imported with the first script.

cdef enum Excess:  # as in scripts/interface.py
    NO_EXCESS
    EXCESS_OF_TIME
    EXCESS_OF_WRITES
    EXCESS_OF_MEMORY
    EXCESS_OF_ROOM

cdef extern from *:
    void Py_INCREF(object)
    void Py_DECREF(object)
    void *PyCapsule_GetPointer(object, const char *) except NULL
    object PyCapsule_New(void *, const char *, void *)


cdef void workspace_init(ReplicaState *replica, object options) noexcept:
    # `options` are those of the interpreter.
    cdef Workspace workspace = Workspace()
    workspace.replica, workspace.options = replica, options
    workspace.clock, workspace.wall = options.get("clock"), options.get("wall", options.get("clock"))
    workspace.long_times = COST_CLOCKED_TIMES if workspace.clock else COST_LONG_TIMES
    Py_INCREF(workspace)
    replica.scripts.workspace = <void *>workspace


cdef Workspace workspace_open(ReplicaState *replica, size_t base):
    cdef Workspace workspace = <Workspace>replica.scripts.workspace
    if workspace.scratch is None:
        workspace.scratch = Scratch()
        workspace.scratch.attach(&replica.dbs)
    if not replica.scripts.is_open:
        if replica.scripts.epoch != replica.dbs.shared.epoch:
            scripts_begin_epoch(replica)
            workspace.restart()
        scripts_leave_spent_ms(replica)
        workspace.open(replica_master_ms(replica), base)
    return workspace


cdef bint workspace_is_spent(ReplicaState *replica) noexcept with gil:
    # Whether the batch's millisecond has no microsecond left for TIME.
    return scripts_is_spent(replica, workspace_open(replica, VALUE_BYTES).time_ms)


cdef void workspace_close(void *workspace) noexcept with gil:
    (<Workspace>workspace).close()


cdef bint workspace_run(ReplicaState *replica, Client *c) noexcept with gil:
    # Run the client's request. Return False if it has done nothing, and must run again.
    return workspace_run_timed(workspace_open(replica, VALUE_BYTES), c)


cdef bint workspace_run_timed(Workspace workspace, Client *c) noexcept:
    # Any script may take long, so profiles time each one.
    cdef ReplicaState *replica = workspace.replica
    cdef uint64_t cost = workspace.cost
    cdef bint is_done
    log_begin_lap(&replica.log)
    is_done = workspace.run(c)
    log_lap(&replica.log, DOING_SCRIPT, c.request.command, STOPWATCH_LONG)
    if is_done and workspace.cost >= cost + COST_TIMED:
        c.request.takes_long = not c.peer
    if is_done and client_is_exec(c) and workspace.answer.startswith(b"-ERR"):
        if refusal_limit_of(workspace.answer, len(workspace.answer)):
            workspace.answer = workspace.answer.removesuffix(b"\r\n") + <bytes>REPLY_ADVICE_PIPELINE
    return is_done


cdef bint workspace_read_early(ReplicaState *replica, Client *c) noexcept with gil:
    # Run the client's script on the applied store. Answer it if it has only read, and else drop the run.
    cdef Workspace workspace = workspace_open(replica, buf_size(&replica.open.body))
    cdef bint is_read = workspace_run_timed(workspace, c) and workspace.has_run_reader()
    is_read = is_read and not (workspace.has_written() or workspace.needs_entry())
    replica.scripts.early_cost += workspace.cost
    workspace.drop_writes()
    workspace.close()
    if is_read:
        scripts_answer_read(replica, c)
    elif workspace.unload_called():   # so a library loses its variables only once in this way
        readers_note(&replica.scripts.readers, request_op(c), False, False)
    workspace.answer = None
    return is_read


cdef void workspace_move_reply(ReplicaState *replica, Buf *out) noexcept with gil:
    # Add the reply to that request to `out`.
    cdef Workspace workspace = <Workspace>replica.scripts.workspace
    buf_add(out, <const char *>workspace.answer, len(workspace.answer))
    workspace.answer = None


cdef inline bint workspace_needs_entry(void *workspace) noexcept with gil:
    return (<Workspace>workspace).needs_entry()


cdef bint workspace_catch_up(ReplicaState *replica) noexcept with gil:
    # Show the copies all writes of the batch. Return False if the batch takes no more scripts.
    cdef Workspace workspace = workspace_open(replica, VALUE_BYTES)
    if workspace.is_long or workspace.cost > workspace.budget() or scripts_leave_no_room(replica):
        return False
    return scripts_can_show_from(replica, workspace.shown) and workspace.catch_up()   # slots may have moved meanwhile


cdef bint workspace_charge(void *workspace, uint64_t cost) noexcept:
    return (<Workspace>workspace).charge(cost)


cdef void workspace_free(void *workspace) noexcept with gil:
    cdef Workspace freed = <Workspace>workspace
    freed.runner = freed.interpreter = freed.is_overdue = None   # these refer back
    Py_DECREF(<object>workspace)


@cython.final
cdef class Workspace:
    """Runs the scripts of one replica. From `open` to `close` it serves one batch, and in `run` one request."""
    cdef ReplicaState *replica
    cdef Scratch scratch
    cdef object options, runner, clock, wall
    # For runner.pyx; see `Prepared` in scripts/interface.py.
    cdef object interpreter, is_overdue     # the runner's, or None
    cdef DirectRunner direct                # of the interpreter
    cdef dict by_name, by_source, functions
    cdef tuple last_routine                 # the last one found in `by_name`, or None
    cdef dict uses                          # `Catalog.uses`
    cdef set called                         # `Runner.called`
    cdef bytes digest                       # of the libraries with these functions
    cdef uint64_t run_ns, step_ns           # the cost of a script's run, and of each step
    cdef tuple refusals, no_memory          # REFUSALS_BY_LIMITS, NO_MEMORY
    cdef uint64_t long_times                # a long step may count this many times its time
    cdef uint8_t is_barred[RESP_ROWS + 1]   # by command: its flags have "noscript"
    cdef readonly uint64_t time_ms          # of the batch
    cdef uint64_t cost                      # of the batch's requests that have ended
    cdef size_t shown                       # bytes of the batch whose effect the copies have
    cdef size_t base                        # bytes of the batch that the copies ignore
    cdef uint64_t writes_cost               # of the writes on the copies
    # The request.
    cdef uint64_t earlier_cost              # of the writes before it
    cdef uint64_t log_ms                    # the log time
    cdef bint has_met_due, has_tried_write
    cdef Client *client
    cdef readonly int resp
    cdef public uint32_t database
    cdef readonly bint is_memory_full, is_exceeded, is_long, may_be_long
    cdef readonly int excess                # a value of Excess
    cdef readonly uint64_t cost_max, time_us_max
    cdef uint64_t memory_max                # of the store after it
    cdef uint64_t look_at                   # the cost at which the clock and the memory are checked next
    cdef double deadline                    # by the clock; 0 until it has looked at that
    cdef bint has_seen_time                 # it has run TIME, or asked how much is left to a key, or for an idle time
    cdef uint64_t reader_ms                 # the time that it sees while it may only read (commands/follow.pyx), or 0
    cdef int us                             # the microseconds of its TIME; -1 until it has asked
    cdef set known                          # if its connection is tracked: the keys that it has declared or read
    cdef Buf undeclared                     # the others among them, as in undeclared.pyx
    cdef uint32_t undeclared_count
    cdef bytes answer                       # its reply
    cdef uint64_t spent                     # its cost
    cdef size_t first                       # where its writes begin in the batch
    cdef uint32_t count                     # the batch's operations before them
    # The script, and its present command.
    cdef uint32_t selected
    cdef bint is_read_only, may_grow
    cdef readonly bint may_undo, may_skip_record
    cdef uint32_t caught                    # as bits, the limits that have refused commands of the request
    cdef Buf words, places, op, reply       # `places`: a RespArg for each word
    cdef Buf request                        # room for a Text for each word of the script's own request
    cdef RespParser parser
    cdef uint16_t command

    def __dealloc__(self):
        self.rest(0)

    cdef void rest(self, size_t keep) noexcept:
        buf_trim(&self.request, keep)
        buf_trim(&self.undeclared, keep)
        buf_trim(&self.words, keep)
        buf_trim(&self.places, keep)
        buf_trim(&self.op, keep)
        buf_trim(&self.reply, keep)

    cdef int load(self) except -1:
        from .codec.refusals import NO_MEMORY, REFUSALS_BY_LIMITS
        from .scripts.lua.limits import RUN_NS, STEP_NS
        from .scripts.runner import Runner
        from .spec.commands import COMMANDS
        self.refusals, self.no_memory = REFUSALS_BY_LIMITS, NO_MEMORY
        for name, command in COMMANDS.items():
            word = name.encode()
            self.is_barred[1 + (resp_named(word) - resp_commands)] = "noscript" in command.flags.split()
        self.run_ns, self.step_ns, self.is_overdue = RUN_NS, STEP_NS, (<object>self).is_late if self.clock else None
        self.runner = Runner(self, self.options)
        self.uses, self.called = self.runner.uses, self.runner.called
        return 0

    cdef void restart(self) noexcept:
        # Begin a mastership; see `Runner.restart`.
        if self.runner is not None:
            self.interpreter = None
            self.runner.restart()

    cdef bint unload_called(self) noexcept:
        # See `Runner.unload_called`.
        if not self.called:
            return False
        self.interpreter = None   # `functions` is outdated until the next `delegate`
        return self.runner.unload_called()

    cdef void open(self, uint64_t time_ms, size_t base) noexcept:
        # Begin at the applied state. The copies ignore the first `base` bytes of the batch.
        self.time_ms = time_ms
        self.cost = self.writes_cost = 0
        self.shown = self.base = base
        self.replica.scripts.is_open = True
        self.is_long = False
        self.scratch.counts_keys = self.replica.eviction.policy != POLICY_NONE
        self.scratch.begin(time_ms)

    cdef void close(self) noexcept:
        # Free the copies.
        cdef Shared *copied = &self.scratch.copies.shared
        self.replica.dbs.shared.hits += copied.hits
        self.replica.dbs.shared.misses += copied.misses
        copied.hits = copied.misses = 0
        self.scratch.begin(0)
        self.rest(IDLE_BYTES)
        self.replica.scripts.is_open = False

    cdef void allow(self, const Client *c, uint64_t memory) noexcept:
        # Give the request its budget. Without long steps, one that has no script may cost as much as a logged one.
        cdef const Settings *s = &self.replica.settings
        cdef bint has_script = c.request.needs & NEEDS_SCRIPT != 0
        self.is_long, self.may_be_long = c.request.needs & NEEDS_LONG_STEP != 0, long_steps_are_possible(self.replica)
        if self.is_long:
            self.cost_max, self.time_us_max = self.long_times * 1000 * s.busy_us_max, s.busy_us_max
        else:
            self.cost_max = u64_max(s.step_cost_max, 0 if self.may_be_long or has_script else COST_MAX)
            self.time_us_max = (self.cost_max + s.step_cost_max) // 1000
        self.memory_max, self.look_at = replica_memory_allowed(self.replica, memory), COST_LOOK
        self.deadline, self.has_seen_time, self.us = 0, False, -1

    cdef bint run(self, Client *c) except -1:
        # Leave the reply in `answer`. Return False if the request has done nothing: it needs a long step, or room.
        cdef Shared *shared = &self.replica.dbs.shared
        cdef uint64_t log_time = shared.time_ms, before = self.scratch.memory()
        cdef const char *op = request_op(c)
        cdef bint has_ceilings = self.scratch.counts_keys and self.replica.scripts.phase == RUNNING
        cdef int64_t gained[DATABASES_MAX]
        cdef bytes reply
        if has_ceilings:
            memcpy(gained, self.scratch.gained, sizeof(gained))
            memcpy(self.scratch.peaks, gained, sizeof(gained))
        self.client, self.resp, self.is_memory_full = c, c.resp, replica_is_over_memory(self.replica)
        self.first, self.count = buf_size(&self.replica.open.body), self.replica.open.count
        self.database, c.request.has_read = db_op_database(op), db_op_code(op) != OP_SCRIPT
        self.may_skip_record = db_unrecorded(&self.replica.dbs, op) != op
        self.allow(c, before)
        self.reader_ms = replica_stamp_ms(self.replica) if db_is_replica(&self.replica.dbs) else 0
        self.log_ms = log_time
        self.earlier_cost = self.writes_cost
        self.has_tried_write = False
        self.has_met_due = self.reader_ms > 0 and 0 < db_next_deadline(&self.replica.dbs) <= self.time_ms
        shared.time_ms = self.time_ms   # hides what will have expired
        try:
            if self.runner is None:
                self.load()
            self.called.clear()
            self.caught = 0
            if db_unlikely(client_is_tracked(c)):
                self.begin_reading(op)
            if self.is_long:   # a short request rarely needs the clock
                self.is_late()
            reply = runner_run(self, op)
            if self.caught and reply:
                count_caught(&self.replica.counts, self.caught, reply, len(reply))
        except BaseException:   # such as a failed import, while no file can be opened
            self.rewind()
            reply = <bytes>REPLY_ERR_NO_INTERPRETER
        if not reply:
            c.request.needs |= NEEDS_LONG_STEP
        if replica_overshoots(self.replica, before, self.scratch.memory()):
            self.rewind()
            reply = <bytes>REPLY_ERR_OVERSHOOT
        elif replica_lacks_disk_from(self.replica, self.first):
            self.rewind()
            reply = <bytes>replica_disk_error(self.replica)
        elif has_ceilings and reply and eviction_passes(self.replica, c, gained, self.scratch.peaks):
            self.rewind()
            reply = b""
        if (<const char *>reply)[0] == c'-':
            self.replica.refused_memory += reply == <bytes>REPLY_ERR_OVERSHOOT or reply == <bytes>REPLY_ERR_HUGE
        if self.scratch.copies.shared.fault != NULL:
            db_blame(shared, FAULT_SUM, NULL, NULL, -1)
        if shared.fault != NULL:   # the writes may stem from corrupt memory. The reply never leaves
            self.drop_writes()
        shared.time_ms, self.reader_ms = log_time, 0
        self.settle()
        if (<const char *>reply)[0] != c'-' or not self.has_run_reader():   # after -NOSCRIPT, nothing is known
            readers_note(&self.replica.scripts.readers, op, self.has_run_reader(), self.has_written())
        if db_unlikely(self.known is not None):
            self.end_reading(len(reply) > 0)
        self.answer = reply
        return len(reply) > 0

    cdef int begin_reading(self, const char *op) except -1:
        from .codec.ops import declared_keys
        self.known, self.undeclared_count = set(declared_keys(op[:db_op_size(op)])), 0
        buf_clear(&self.undeclared)
        buf_reserve(&self.undeclared, OP_BYTES)
        self.undeclared.end = OP_BYTES
        return 0

    cdef int note_keys(self, const char *read) except -1:
        cdef const char *at = read + OP_BYTES
        cdef Item item
        cdef uint32_t _
        for _ in range(db_part_keys(read)):
            if self.undeclared.end > OP_BYTES + UNDECLARED_BYTES_MAX:
                break
            at = db_item(at, &item)
            key = item.key[:item.key_size]
            if key not in self.known:
                self.known.add(key)
                buf_reserve(&self.undeclared, ITEM_BYTES + item.key_size)
                db_op_item(self.undeclared.data + self.undeclared.end, item.key, item.key_size, b"", 0)
                self.undeclared.end += ITEM_BYTES + item.key_size
                self.undeclared_count += 1
        return 0

    cdef void end_reading(self, bint has_reply) noexcept:
        cdef Buf *keys = &self.undeclared
        self.known = None
        if keys.end > OP_BYTES + UNDECLARED_BYTES_MAX:
            db_op_header(keys.data, OP_BYTES, 0, 0, OP_EXISTS, 0)
        else:
            db_op_header(keys.data, <uint32_t>keys.end, self.undeclared_count, 0, OP_EXISTS, 0)
        if has_reply and self.undeclared_count:
            undeclared_tell(self.replica, self.client, keys.data)

    cdef inline bint needs_entry(self) noexcept:
        # Whether the last request has seen a time that only a log entry makes known to the next master.
        return self.has_seen_time or self.has_met_due

    cdef inline bint has_run_reader(self) noexcept:
        # Whether the last request has neither tried to write or publish, nor asked for a time.
        return not self.has_seen_time and not self.has_tried_write

    cdef bytes delegate(self, method, argument):
        # Call the runner, which may replace its interpreter.
        self.interpreter = self.last_routine = None
        reply = method(argument)
        prepared, self.digest = self.runner.prepared()
        if prepared is not None:
            self.direct = <DirectRunner>PyCapsule_GetPointer(prepared.interpreter.direct, NULL)
            self.interpreter, self.by_name, self.by_source, self.functions = prepared
        return reply

    # The other writes of the batch.
    cdef uint64_t budget(self) noexcept:
        # Return the cost above which the batch takes no more scripts. Like any batch, it may begin to change some long
        # values in place.
        cdef uint64_t most = u64_max(BATCH_REPLIES_MAX, self.replica.settings.value_bytes_max)
        cdef uint64_t changed = u64_min(self.scratch.changes.total, most)
        return SCRIPTS_COST_MAX + ((COST_FREED_KIB + COST_READ_KIB + COST_KEPT_KIB) * changed >> 10)

    cdef bint catch_up(self) noexcept:
        cdef Shared *shared = &self.replica.dbs.shared
        cdef Shared *copied = &self.scratch.copies.shared
        cdef uint64_t log_time = shared.time_ms, hits = copied.hits, misses = copied.misses
        cdef bint is_done
        debug_expect(self.cost <= self.budget(), b"a batch without a budget must not catch up")
        shared.time_ms, self.cost_max, self.look_at = self.time_ms, self.budget() - self.cost, <uint64_t>INSTANCE_MAX
        is_done = self.run_writes(self.shown, True)
        shared.time_ms, copied.hits, copied.misses = log_time, hits, misses
        self.settle()
        return is_done

    cdef bint run_writes(self, size_t at, bint is_metered) noexcept:
        # Run the batch from there on. A transaction in it has no tests, and takes a version itself.
        cdef const Buf *body = &self.replica.open.body
        cdef const char *op
        while at < buf_size(body):
            op = body.data + at
            at += OP_BYTES + ITEM_BYTES if db_op_code(op) == OP_MULTIOP else db_op_size(op)
            if db_op_code(op) == OP_MULTIOP:
                self.scratch.copies.shared.stamp += 1
            elif READS[db_op_code(op)]:
                continue
            elif not is_metered:
                self.replay(op)
            elif not self.run_on_copies(op, 2):
                return False
        return True

    # For the runner.
    cpdef bint is_late(self) except -1:
        clock = self.wall if self.is_long or self.may_be_long else self.clock
        if clock is None:
            return False
        cdef double now = clock()
        self.deadline = self.deadline or now + self.time_us_max / 1e6
        return now > self.deadline

    cpdef void note_error(self, bytes reply) noexcept:
        if (<const char *>reply)[0] == c'-':
            self.caught |= <uint32_t>1 << refusal_limit_of(reply, len(reply))

    def count_failure(self, size_t place, bytes error not None):
        cdef const char *op = request_op(self.client)
        cdef size_t size = db_op_size(op)
        count_failure(&self.replica.counts, place, error, op + size, request_size(self.client) - size)

    def restart_clock(self):
        self.deadline = 0

    def renew_time(self):
        if self.us == 999:
            return False
        self.us = -1
        return True

    cpdef bint charge(self, uint64_t cost) noexcept:
        self.spent += cost
        if self.spent > self.cost_max:
            self.exceed(EXCESS_OF_TIME)
        elif self.spent >= self.look_at:
            self.look_at = self.spent + COST_LOOK
            if self.scratch.memory() + self.scratch.copied > self.memory_max + self.replica.settings.meanwhile_bytes:
                self.exceed(EXCESS_OF_MEMORY)
            elif self.is_late():
                self.exceed(EXCESS_OF_TIME)
        return not self.is_exceeded

    cdef void exceed(self, int excess) noexcept:
        self.is_exceeded, self.excess = True, self.excess or excess

    def rewind(self):
        self.unload_called()
        self.drop_writes()
        self.settle()
        self.scratch.begin(self.time_ms)
        self.run_writes(self.base, False)
        self.writes_cost = self.earlier_cost
        self.cost += self.earlier_cost   # or many requests that fail would make one turn long

    cdef void drop_writes(self) noexcept:
        cdef Batch *b = self.replica.open
        expect(b.body.start == 0 and self.first <= b.body.end, b"a request's writes must be the last of the batch")
        b.body.end, b.count = self.first, self.count

    cdef void settle(self) noexcept:
        if buf_size(&self.replica.open.body) > self.shown:
            self.writes_cost += self.spent
        self.cost, self.shown = self.cost + self.spent, buf_size(&self.replica.open.body)
        self.spent, self.is_exceeded, self.excess, self.look_at = 0, False, NO_EXCESS, COST_LOOK

    def execute(self, bytes operation, int resp):
        return self.take_reply() if self.execute_at(operation, resp) else None

    def record(self, bytes write):
        self.add(write)
        self.replay(write)
        return self.take_reply()

    def on_copies(self, bytes operation, int resp):
        return self.take_reply() if self.metered(self.scratch.copies, operation, resp) else None

    def on_store(self, bytes read, int resp):
        return self.take_reply() if self.read_store(read, resp) else None

    cpdef bint has_written(self):
        return self.replica.open.count > self.count

    cdef bytes take_reply(self):
        return self.reply.data[:buf_size(&self.reply)] if buf_size(&self.reply) else b""

    # These leave their reply in `reply`, and return whether the request is within its budget.
    cdef bint say(self, bytes reply) noexcept:
        buf_clear(&self.reply)
        if reply is not None:
            buf_add(&self.reply, <const char *>reply, len(reply))
        return reply is not None

    cdef bint execute_at(self, const char *op, int resp) except -1:
        cdef Databases *all = &self.replica.dbs
        if db_op_code(op) != OP_CATALOG:   # that EVAL stores its source says nothing about the script
            self.has_tried_write |= not READS[db_op_code(op)] or PUBLISHES[db_op_code(op)] != 0
        if not self.run_command(op, resp):
            return False
        if buf_size(&self.replica.open.body) == self.base and READS[db_op_code(op)] and not self.needs_entry():
            all.shared.time_ms = self.log_ms   # the batch's time would hide the keys that are due
            self.has_met_due = db_reads_expired(all, op, self.time_ms)
            all.shared.time_ms = self.time_ms
        return True

    cdef bint run_command(self, const char *op, int resp) except -1:
        self.has_seen_time |= db_part_asks_time(op)
        if db_op_code(op) == OP_FOLLOW:
            self.reader_ms, self.may_undo = 0, True
        elif self.reader_ms and CHANGES_KEYS[db_op_code(op)]:
            return self.say(<bytes>REPLY_ERR_REPLICA)
        if db_op_code(op) == OP_SCAN and self.is_later_page(op):
            return self.scan_on(op)
        if ON_ALL_KEYS[db_op_code(op)]:
            return self.say(self.runner.list_keys(op[:db_op_size(op)], resp))
        if not self.is_exceeded and READS[db_op_code(op)] and self.scratch.is_untouched(op):
            return self.metered(&self.replica.dbs, op, resp)
        if not READS[db_op_code(op)] or PUBLISHES[db_op_code(op)]:
            self.check_written(op)
        if self.is_exceeded or not self.run_on_copies(op, resp):
            return False
        if PUBLISHES[db_op_code(op)]:
            self.publish(op)
        elif not READS[db_op_code(op)]:
            self.add(op)
        return True

    cdef bint is_later_page(self, const char *scan) noexcept:
        # Whether a SCAN goes on from a cursor, in a database that was neither flushed nor swapped.
        cdef uint32_t database = db_op_database(scan)
        return <uint64_t>db_op_arg(scan) >> SCAN_COUNT_BITS != 0 and self.scratch.origins[database] == <int>database

    cdef bint scan_on(self, const char *scan) except -1:
        # As `list_keys`. A script that scans and writes seldom meets a key again, so most pages need no merge.
        if not self.read_store(scan, 2):
            return False
        if self.reply.data[0] == c'-' or not self.lists_named_key(db_op_database(scan)):
            return True
        return self.say(self.runner.merge_page(scan[:db_op_size(scan)], self.take_reply()))

    cdef bint lists_named_key(self, uint32_t database) noexcept:
        # Whether the page of a SCAN in `reply` has a key that the batch has named.
        cdef const char *at = self.reply.data
        cdef const char *end = at + buf_size(&self.reply)
        cdef size_t size
        cdef int _
        for _ in range(4):   # the heads of both arrays, and the cursor
            at = <const char *>memchr(at, c'\n', <size_t>(end - at)) + 1
        while at < end and self.scratch.named.count:
            size, at = 0, at + 1
            while at[0] != c'\r':
                size, at = 10 * size + <size_t>(at[0] - c'0'), at + 1
            if named_find(&self.scratch.named, self.scratch.spaces[database], text_of(at + 2, size)) != NULL:
                return True
            at += size + 4
        return False

    cdef bint run_on_copies(self, const char *op, int resp) noexcept:
        return self.scratch.prepare(op, workspace_charge, <void *>self) and self.metered(self.scratch.copies, op, resp)

    cdef void publish(self, const char *op) noexcept:
        # As a part of a write, the message is sent when that is applied.
        cdef Buf *body = &self.replica.open.body
        cdef size_t at = buf_size(body)
        db_op_add(body, OP_MULTIOP, 0, 1 << PARTS_COUNT_BITS, b"", 0, op, db_op_size(op))
        self.replica.open.count += 1
        self.run_writes(at, False)
        self.charge(COST_PUBLISH)
        buf_clear(&self.reply)
        reply_integer(&self.reply, pushes_count(self.replica, op))

    cdef void add(self, const char *write) noexcept:
        buf_add(&self.replica.open.body, write, db_op_size(write))
        self.replica.open.count += 1

    cdef void replay(self, const char *write) noexcept:
        buf_clear(&self.reply)
        self.scratch.prepare(write, NULL, NULL)
        self.scratch.run(write, self.resp, &self.reply)

    cdef bint read_store(self, const char *read, int resp) noexcept:
        cdef Databases *all = &self.replica.dbs
        cdef uint64_t hits = all.shared.hits, misses = all.shared.misses
        cdef bint is_within = self.metered(all, read, resp)
        all.shared.hits, all.shared.misses = hits, misses
        return is_within

    cdef bint metered(self, Databases *all, const char *op, int resp) noexcept:
        if not self.charge(db_cost_ahead(all, op, &self.scratch.changes)):
            return False
        # A command on many members says so before it begins. If the budget is too small for them, it is exceeded now.
        all.afforded[0] = all.afforded[1] = 0
        all.cost, all.cost_max = 0, self.cost_max - self.spent + 1
        buf_clear(&self.reply)
        if self.reader_ms and READS[db_op_code(op)]:
            all.shared.time_ms = self.replica.dbs.shared.time_ms = self.reader_ms
            db_run(all, op, self.reader_ms, resp, &self.reply)
            all.shared.time_ms = self.replica.dbs.shared.time_ms = self.time_ms
        elif all == self.scratch.copies:
            self.scratch.run(op, resp, &self.reply)
        else:
            db_run(all, op, self.time_ms, resp, &self.reply)
        all.cost_max = 0
        return self.charge(db_cost_behind(db_op_code(op), all.cost, buf_size(&self.reply)))

    def origin(self, uint32_t database):
        return self.scratch.origins[database % STORES_MAX]

    def seen(self, uint32_t database):
        return self.scratch.seen(database % STORES_MAX)

    cpdef bytes stored(self, uint32_t database, bytes key):
        cdef bytes value = None if self.is_exceeded else self.scratch.value(database % STORES_MAX, key)
        self.charge_stored(0 if value is None else len(value))
        return value

    cdef void charge_stored(self, uint64_t size) noexcept:
        self.charge(COST_READ_KEY + (COST_KEPT_KIB * size >> 10))

    # For the interpreter.
    cpdef begin(self, bint read_only, bint may_exceed_memory):
        self.selected, self.is_read_only, self.may_undo = self.database, read_only, False
        self.may_grow = may_exceed_memory or not self.is_memory_full

    def denial(self, list args not None):
        cdef const char *error
        cdef bytes words = workspace_texts(args)
        self.encode(<const Text *><const char *>words, len(args), 2)
        error = self.refusal(False)
        return b"" if error == NULL else <bytes>error

    @property
    def direct_call(self):
        cdef DirectCall call = runner_call
        return PyCapsule_New(<void *>call, NULL, NULL)

    def call(self, list args not None, int resp):
        cdef bytes words = workspace_texts(args)
        return self.take_reply() if self.call_words(<const Text *><const char *>words, len(args), resp) else None

    cdef bint call_words(self, const Text *words, size_t count, int resp) except -1:
        cdef int kind = self.encode(words, count, resp)
        cdef bint is_within = True
        cdef const char *error
        cdef size_t i
        if not self.charge(COST_CALL + COST_BYTE * buf_size(&self.words)):
            return False
        if kind == RESP_CALL and self.is_for_driver():
            return self.say(self.ask_driver([words[i].at[:words[i].size] for i in range(count)], resp))
        error = self.refusal(True)
        if error == NULL:
            error = self.bar(kind)
        if error != NULL:
            count_request(&self.replica.counts, self.command, True, True)
            self.may_undo |= (<bytes>error).startswith(self.refusals)
            self.note_error(<bytes>error)
            return self.say(<bytes>error)
        if self.replica.tap.shows_all:
            self.show()
        if kind == RESP_WRITE and EMPTIES[db_op_code(self.op.data)]:
            tap_audit_parts(&self.replica.tap, self.client, self.op.data)
        if kind == RESP_CALL:
            self.say_time()
        elif kind == RESP_SELECT:
            self.selected = <uint8_t>self.op.data[0]
            reply_text(&self.reply, REPLY_OK)
        elif kind != RESP_REPLY:
            if kind == RESP_READ and not PUBLISHES[db_op_code(self.op.data)]:
                self.client.request.has_read = True
                if db_unlikely(self.known is not None):
                    self.note_keys(self.op.data)
            self.may_grow |= kind == RESP_WRITE   # as in Redis, a script that has written is not stopped half-way
            is_within = self.execute_at(self.op.data, resp)
        if is_within and self.reply.data[0] == c'-':
            self.may_undo |= self.take_reply().startswith(self.refusals)
            self.note_error(self.take_reply())
        count_request(&self.replica.counts, self.command, is_within and self.reply.data[0] == c'-', False)
        return is_within

    cdef void say_time(self) noexcept:
        cdef uint64_t wall_ms = time_shifted(self.reader_ms or self.time_ms, self.replica.dbs.shared.offset_ms)
        self.has_seen_time = True
        if self.us < 0:   # as in Redis, all scripts of a transaction see the same
            self.us = scripts_next_us(self.replica, self.time_ms)
        reply_time(&self.reply, 1000 * wall_ms + <uint64_t>self.us)

    cdef void check_written(self, const char *op) noexcept:
        # Note an excess if the writes of the request may not grow by this one.
        cdef uint64_t written = buf_size(&self.replica.open.body) - self.first + db_op_size(op)
        if db_unlikely(written > PARTS_BYTES_MAX) and (
            written > resp_parts_bytes_max(self.replica.settings.value_bytes_max) or db_is_oversized(op)
        ):
            self.exceed(EXCESS_OF_WRITES)
        elif NEEDS_MEMORY[db_op_code(op)] and replica_lacks_room(self.replica, written, HUGE_SCRIPTED_COPIES):
            self.exceed(EXCESS_OF_ROOM)

    cdef bint is_for_driver(self) noexcept:
        if self.replica.scripts.driver == NULL or not self.command:
            return False
        return not self.is_time() and not self.is_barred[self.command]

    cdef bytes ask_driver(self, list args, int resp):
        # The meter knows little of the time that this takes, so the clock is asked each time.
        cdef bytes reply
        if self.replica.tap.shows_all:
            self.show()
        reply = (<object>self.replica.scripts.driver)(args, resp, self.client.login)
        count_request(&self.replica.counts, self.command, reply.startswith(b"-"), False)
        self.note_error(reply)
        if self.is_late():
            self.exceed(EXCESS_OF_TIME)
        return reply if self.charge(COST_ANSWER + COST_ANSWER_BYTE * len(reply)) else None

    cdef void show(self) noexcept:
        # Give the present command to the tap, as if it were the request of a connection.
        cdef uint64_t size = 0
        cdef Client c
        memset(&c, 0, sizeof(Client))
        c.id, c.database, c.request.command = <uint32_t>SCRIPTED, self.selected, self.command
        c.parser, c.input = self.parser, self.words
        tap_record(&self.replica.tap.shown, &c, 0, 0xFFFFFFFFU, 0xFFFFFFFFU, &size)

    cdef int encode(self, const Text *words, size_t count, int resp) noexcept:
        # Return the kind of the command. Its operation is in `op`, or its reply in `reply`.
        cdef RespArg place
        cdef size_t i
        cdef bint fits = True
        cdef int kind
        buf_clear(&self.reply)
        buf_clear(&self.words)
        buf_clear(&self.places)
        buf_clear(&self.op)
        buf_reserve(&self.words, 1)
        for i in range(count):
            place.offset, place.size = buf_size(&self.words), words[i].size
            fits &= place.size <= self.client.parser.value_bytes_max
            buf_add(&self.words, words[i].at, place.size)
            buf_add(&self.places, &place, sizeof(place))
        self.parser.args, self.parser.argc = <RespArg *>self.places.data, <uint32_t>count
        self.parser.value_bytes_max = self.client.parser.value_bytes_max
        kind = resp_encode(&self.parser, self.words.data, resp, self.selected, &self.op, &self.reply, &self.command)
        if fits:
            return kind
        buf_clear(&self.reply)
        reply_text(&self.reply, REPLY_ERR_SCRIPT_ARGUMENT)
        return RESP_REPLY

    cdef const char *refusal(self, bint notes) noexcept:
        cdef RespRequest q
        if not self.command:
            return REPLY_ERR_SCRIPT_UNKNOWN
        if not resp_arity_fits(resp_commands[self.command - 1].arity, self.parser.argc):
            return REPLY_ERR_SCRIPT_ARITY
        if self.parser.argc > 1 and self.is_time():
            return REPLY_ERR_SCRIPT_ARITY
        q.parser, q.data, q.argc = &self.parser, self.words.data, self.parser.argc
        return access_check_call(self.replica, self.client, &q, notes) if self.client.is_guarded else NULL

    cdef bint is_time(self) noexcept:
        return resp_is(&resp_commands[self.command - 1].name, b"TIME")

    cdef const char *bar(self, int kind) noexcept:
        # Return the error if this script may not do that, whoever its user is; else NULL.
        cdef const char *error
        if self.is_barred[self.command] or (kind > RESP_SELECT and not self.is_time()):
            return REPLY_ERR_SCRIPT_BARRED
        if kind < RESP_REPLY and (not PARTS[db_op_code(self.op.data)] or SCRIPTS[db_op_code(self.op.data)]):
            return REPLY_ERR_SCRIPT_BARRED
        if kind < RESP_REPLY and db_op_level(self.op.data) > self.replica.dbs.level:
            return REPLY_ERR_LEVEL
        error = clustering_bar(self.replica, self.op.data) if kind < RESP_REPLY else NULL
        if error != NULL:
            return error
        if self.is_read_only and (kind == RESP_WRITE or (kind == RESP_READ and PUBLISHES[db_op_code(self.op.data)])):
            return REPLY_ERR_SCRIPT_WRITE
        if kind != RESP_WRITE or self.may_grow:
            return NULL
        return REPLY_ERR_MEMORY if NEEDS_MEMORY[db_op_code(self.op.data)] else NULL


cdef bytes workspace_texts(list args):
    # Return an array with a Text for each word of a command.
    cdef bytes texts = bytes(len(args) * sizeof(Text)), word
    cdef size_t i
    if not args:
        raise ValueError("a command needs a name")
    for i, word in enumerate(args):
        (<Text *><char *>texts)[i] = text_of(word, len(word))
    return texts


cdef list workspace_words(const char *op):
    # Return the words of the request in OP_SCRIPT.
    cdef const char *at = op + OP_BYTES
    cdef list words = []
    cdef Item item
    cdef uint32_t _
    for _ in range(db_op_count(op)):
        at = db_item(at, &item)
        words.append(item.key[:item.key_size])
    return words
