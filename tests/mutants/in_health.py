"""Planted bugs in the number of failures tolerated."""

from fastpaxos_live.mutants.core_mutant import Mutant

MUTANTS = (
    Mutant(
        "count on followers that can't elect without the master", "host/tolerance",
        "if len(left) < quorum or not cut:", "if True:",
        "masked",
    ),
    Mutant(
        "take a link for sound while it is open", "host/health",
        "return now < contact.made_after + self._age_us", "return contact.made_after != LONG_AGO",
        "masked",
    ),
    Mutant(
        "count the configured voters", "host/tolerance",
        "return survived([[id] for id in sound], cut, quorum, witnesses), of_hosts",
        "return survived([[id] for id in reign.voters], cut, quorum), of_hosts",
        "masked",
    ),
    Mutant(
        "count on a voter whose disk is full", "host/health",
        'is_disk_full=status["disk_full"]', "is_disk_full=False",
        "disk_full",
    ),
    Mutant(
        "go on with a wall clock that has stepped", "reference/replica/clock",
        "self.steady_ms() if has_stepped else wall_ms", "wall_ms", "stepping",
    ),
    Mutant(
        "set the log time back with the clocks", "reference/commands/clock",
        "        shared.offset_ms = call.arg\n", "        shared.time_ms += call.arg\n", "stepping",
    ),
    Mutant(
        "keep the latest time that each peer has shown", "host/timekeeper",
        "_Wall(facts.process, first, reading)",
        "_Wall(facts.process, first, max(reading, known.last if known else reading, key=lambda one: one.wall_ms))",
        "stepping",
    ),
    Mutant(
        "take the lag after a start for a step", "host/timekeeper",
        "if offset_ms is not None and self._is_lag(walls, offset_ms, present):", "if False:", "blackout",
    ),
    Mutant(
        "make up the lag in spite of a time to live", "host/timekeeper",
        ' or status["clock_relied_on"]', "", "blackout",
    ),
    Mutant(
        "count the lag of the last master as downtime", "reference/replica/clock",
        "else self.wall - lag_ms", "else self.wall", "blackout",
    ),
    Mutant(
        "boost although no write is synced", "reference/log/questions",
        "self.disk.is_relaxed or ", "", "remedies",
    ),
    Mutant(
        "close a connection with open writes in silence", "reference/replica/replies",
        "has_writes = client.writes > 0 and machine.connection_hears(client)", "has_writes = False", "remedies",
    ),
    Mutant(
        "call only the first open request unknown", "reference/replica/replies",
        "for _ in range(count):", "for _ in range(min(count, 1)):", "remedies",
    ),
    Mutant(
        "give slow disks no more time for an election", "spec/machines/coordinator",
        "max(PATIENCE + c.backoff, sync_time())", "PATIENCE", "stepping",
    ),
    Mutant(
        "start timers when a write began", "reference/log/events",
        "held.message.now = self.clock.now", "pass", "stepping",
    ),
)
