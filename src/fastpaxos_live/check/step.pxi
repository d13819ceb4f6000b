# One replica's machines, stepped by hand: the differential tests compare them with the generated Python.

cdef class Stepper:
    """The machines of one replica of three; `log` has (number, sent) of instances 1, 2, ..., for host answers."""

    cdef Node node
    cdef public uint8_t hangs    # 1: this replica's disk hangs; 2: the disks are untried; 3: they are sluggish

    def __init__(self, dict settings, list log):
        cdef Machines *s = &self.node.machines
        if len(log) >= INSTANCES_MAX:
            raise ValueError(f"the log has {len(log)} entries; the limit is {INSTANCES_MAX - 1}")
        memset(&self.node, 0, sizeof(Node))
        for i, (number, sent) in enumerate(log, 1):
            self.node.log[<int>i].number = number
            self.node.log[<int>i].sent = sent
        s.host = &self.node
        s.replicas = 3
        s.membership.members = machines_all(s)
        s.me = settings["me"]
        s.witness = settings["witness"]
        s.lease_grant = settings["lease_grant"]
        s.silence = settings["silence"]
        s.lease_master = settings["lease_master"]
        s.sub_lease = settings["sub_lease"]
        s.sub_lease_wait = settings["sub_lease_wait"]
        s.heartbeat_period = settings["heartbeat_period"]
        s.boost_period = settings["boost_period"]
        s.resend = settings["resend"]
        s.patience = settings["patience"]
        s.give_up = settings["give_up"]
        s.slots = settings["slots"]
        s.slots_for_epoch = settings["slots_for_epoch"]

    def step(self, uint32_t machine, dict message):
        """Take a message; return the row or None, the number of rows that fit, and the actions.

        An action is (kind, to, after, message).
        """
        cdef Message m = message
        cdef Out out
        cdef int candidates, row
        cdef uint32_t i
        if machine >= MACHINES:
            raise IndexError("no such machine")
        self.node.hangs = self.hangs
        out.count = 0
        candidates = machines_candidates(machine, &self.node.machines, &m)
        row = machines_step(machine, &self.node.machines, &m, &out)
        actions = []
        for i in range(out.count):
            action = &out.actions[i]
            actions.append((action.kind, action.to, action.after, action.message))
        return ROW_NAMES[row - 1] if row else None, candidates, actions

    def questions(self, uint64_t number, uint64_t now):
        """Return answers to the host: may it read, does it vouch for that number, when does its grant end?"""
        cdef Machines *s = &self.node.machines
        return bool(reign_may_read(s, now)), bool(confirmation_vouches(s, number, now)), election_granted(s)

    def values(self):
        """Return all variables by name; a map of replicas is a list, one of instances a dict without zeros."""
        cdef uint64_t flat[VALUE_COUNT]
        cdef size_t n = 0
        cdef int i
        machines_values(&self.node.machines, flat)
        found = {}
        for name, key in VALUE_NAMES:
            if key == "Instance":
                found[name] = {flat[n + 2 * i]: flat[n + 2 * i + 1] for i in range(SLOTS) if flat[n + 2 * i + 1]}
                n += 2 * SLOTS
            elif key == "Replica":
                found[name] = [0, *(flat[n + i] for i in range(3))]
                n += 3
            else:
                found[name] = flat[n]
                n += 1
        return found

    def load(self, dict values):
        """Restore the state that `values` returned."""
        cdef uint64_t flat[VALUE_COUNT]
        cdef size_t n = 0
        cdef int i
        memset(flat, 0, sizeof(flat))
        for name, key in VALUE_NAMES:
            value = values[name]
            if key == "Instance":
                for instance, one in value.items():
                    i = instance % SLOTS
                    flat[n + 2 * i] = instance
                    flat[n + 2 * i + 1] = one
                n += 2 * SLOTS
            elif key == "Replica":
                for i in range(3):
                    flat[n + i] = value[i + 1]
                n += 3
            else:
                flat[n] = value
                n += 1
        machines_load(&self.node.machines, flat)
