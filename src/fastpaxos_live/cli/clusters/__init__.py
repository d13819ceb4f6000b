"""The parts of `fastpaxos-live cluster`."""
