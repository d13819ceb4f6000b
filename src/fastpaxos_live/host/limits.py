"""All times and sizes of a host, in one record: the simulator makes them small enough to be reached."""

from dataclasses import dataclass

from ..disk.compaction import NO_RETENTION, Retention
from ..disk.snapshots import KEPT, SYNC_BYTES
from ..spec.limits import FETCH_BYTES, SNAPSHOT_PART_BYTES


@dataclass(frozen=True, slots=True)
class HostLimits:
    """The defaults are those of production. The configuration sets the first three, and those of the undo files."""

    # --- when a snapshot is taken
    snapshot_log_bytes: int = 0  # after this much log, or as much work; 0: the size of the log does not count
    snapshot_period_s: float = 0  # after this time, if the data has changed; 0: time does not count
    retention: Retention = NO_RETENTION  # for point-in-time recovery
    snapshots_kept: int = KEPT  # fewer: compact as on a full disk
    snapshot_check_s: float = 1.0  # between two checks whether one is due
    retry_s: float = 300.0  # after a failure, until one is due for any reason but more log
    full_retry_s: float = 5.0  # in place of `retry_s` if the disk fills up, and the snapshot fits
    outdated_bytes: int = 32 << 20  # see `snapshot_files.is_outdated`
    turn_repeat_s: float = 1.0  # how often a replica announces that it is writing one

    # --- while it is written (throttle.py)
    snapshot_memory_percent: float = 100  # its budget for changed entries, as in `Status.snapshot_kept_percent`
    snapshot_growth_bytes: int = 2 << 30  # its budget for the growth of the log, besides a multiple of its own size
    sync_bytes: int = SYNC_BYTES  # written and synced in one step
    urgent_sync_bytes: int = 4 << 20  # of a step under pressure: the log may write as much with each of its syncs
    sleep_s_max: float = 0.08  # after a step: a slow disk or a busy processor delays the work enough
    block_s_max: float = 0.025  # for which it blocks the loop at a time
    poll_s: float = 0.05  # while it waits for the log or a peer, and between two checks of its budgets
    confirm_s: float = 10.0  # how long a peer may take to confirm its state
    log_wait_s: float = 5.0  # how long it waits for its last log entries while the disk is full
    slow_step_s: float = 10.0  # a step that takes this long is logged

    # --- free space
    space_check_s: float = 0.5  # between two measurements
    snapshot_state_bytes: int = 1 << 20  # of a snapshot besides its entries, at most
    free_step_bytes: int = 1 << 20  # an obsolete file shrinks by at least this much in a step
    free_at_once_bytes: int = 1 << 30  # an obsolete file goes at once if less than this is free
    freed_s: float = 1.5  # until the log has noticed that there is free space again

    # --- transfer of snapshots, and catch-up
    part_bytes: int = SNAPSHOT_PART_BYTES  # of a snapshot, in one frame
    transfer_check_s: float = 0.5  # between two checks whether the replica needs one
    answer_s: float = 2.0  # until a request for a part is repeated
    transfer_retry_s: float = 10.0  # after a disk error; on a full disk, parts that are not needed stay this long
    pin_s: float = 60.0  # a snapshot stays this long after each request for a part
    pin_growth_bytes: int = 4 << 30  # a pin ends when the log has grown by this, plus a multiple of the snapshot
    fetch_bytes: int = FETCH_BYTES  # a full read of the log for catch-up

    # --- facts about health (health.py)
    facts_check_s: float = 0.1  # between two checks whether they have changed
    facts_s: float = 0.95  # until they are sent again in any case, at the next check
    facts_age_s: float = 3.0  # for which they count: an echo may be two periods old before the next one arrives
    audience_wait_s: float = 0.25  # for the master to count a subscription (pushes/audience.py, which uses these, too)

    # --- changes of members (member_changes.py)
    fit_s: float = 2.0  # for the replicas to answer and catch up, unless the lease is longer
    fit_poll_s: float = 0.01
    change_s: float = 10.0  # for the outcome of an entry

    # --- life cycle
    founding_s: float = 3.0  # for calls, before a blank cell of one begins: peers inquire at most 2 s apart
    vote_check_s: float = 0.5  # between two checks whether a rebuild is complete, or a memory fault is explained
    progress_s: float = 10.0  # between two log lines about a rebuild or a transfer
    notes_s: float = 1.0  # between two writes of the notes about the peers' disks
    evidence_s: float = 1.0  # for writing down a memory fault: the disk may hang, and the peers need a new master
    hand_over_s: float = 2.0  # for a successor to get ready (handover.py), and again for its election
    hand_over_retry_s: float = 0.05
    hand_over_poll_s: float = 0.002
    drain_s: float = 5.0  # for the last replies at a stop (drain.py), in all
    drain_quiet_s: float = 0.05  # clients that have sent nothing for this long have paused
    drain_grace_s: float = 0.5  # clients that never pause are refused for this long
    drain_poll_s: float = 0.005
    stop_s: float = 10.0  # for each of the last writes at a stop
    abandon_s: float = 3.0  # for an operation on a snapshot at a stop; the next start can clean it up

    # --- steps of a snapshot on a slow disk (throttle.py)
    sync_s: float = 0.01  # if syncs take longer, steps grow in proportion, up to `urgent_sync_bytes`

    # --- in a cluster (_cluster/)
    cluster_poll_s: float = 1.0  # for which a poll waits for news
    cluster_call_s: float = 1.0  # for the answer of another cell, besides that
    cluster_retry_s: float = 0.05  # after none of its replicas has answered as master
    relayed_s: float = 3.0  # for which messages wait for the other cells
    relayed_bytes: int = 16 << 20  # of the messages that wait for the other cells
    move_bytes: int = 256 << 20  # the source's budget for changed keys and queued writes, or 1/8 of its memory limit
    move_part_bytes: int = 256 << 10  # after which a part ends: the target applies it in about a millisecond
    move_silence_s: float = 10.0  # after which either cell gives up a stream
    move_clocks_ms: int = 1000  # by which the clocks of the two masters may differ
    preferred_s: float = 30.0  # for which the preferred replica must have been well (preference.py)

    # --- a sick master (sickness.py)
    sick_s: float = 2.0  # until it hands over: a snapshot may free its disk sooner
    sick_s_max: float = 60.0  # up to which that time doubles with each attempt
    starved_s: float = 2.0  # over which its timers are judged (starvation.py)
    held_s: float = 10.0  # over which the delays by long entries are judged (link_speed.py)
    probe_s: float = 30.0  # between two measurements of the followers' links meanwhile

    clock_s: float = 1.5  # for which a majority's clocks must be off, longer than `facts_s` (timekeeper.py)
    boot_s: float = 60.0  # after the machine's boot, for which a replica waits for its clock to be synchronised

    # --- the scrubber of the disk (scrub.py)
    scrub_bytes_per_s: int = 1 << 20  # 0: there is none
    scrub_pause_s: float = 1.0  # between two passes; it doubles while nothing is written
    scrub_pause_s_max: float = 600.0

    # --- the undo files (undo.py)
    undo_s: float = 0  # how far back they lead; 0: there are none
    undo_bytes: int = 0  # their budget; 0: the default of `disk/undo.py`

    # --- the rest of the peers after a hand-over for losses or starvation (sickness.py)
    rest_s: float = 120.0  # it doubles while the successors get the same fault
    rest_s_max: float = 1800.0

    # --- letting clients go in an outage (dismissal.py). The first two come from the configuration
    wait_master_s: float = 5.0  # from the loss of the master until requests get errors
    step_down_s: float = 0.95  # the same at a master, from the loss of its majority
    dismissal_s: float = 30.0  # for which they get errors, if no client has used the cell as a Sentinel

    # --- the mark of the log (log_mark.py)
    mark_s: float = 1.0  # between two syncs of it

    # --- after a crash of the machine (crash.py)
    crash_wait_s: float = 120.0  # from the start, for which majorities wait for the replicas that were present
    absent_s: float = 10.0  # for which a master must have served without a peer, until nobody would wait for that

    # --- the watch over the files (healing.py)
    files_check_s: float = 1.0  # between two checks that they are still there; 0: there are none
    last_look_s: float = 1.0  # for which a stop waits for one more check
    last_cure_s: float = 15.0  # and then for a cure; supervisors kill after 30 s

    # --- large values. From the configuration
    move_value_bytes: int = 0  # that a move may keep besides `move_bytes`: one value, if their limit was raised
