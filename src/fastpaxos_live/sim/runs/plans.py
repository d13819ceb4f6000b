"""The plans of runs: each seed draws a cell, its network and disks, the load, and the rate of each fault.

This is swarm testing: each run draws its own mix, so that some runs are nearly calm, some have only one kind of fault,
and some have all of them. Each draw has a name (`draws.py`); draws of one name are not independent of each other.
"""

from collections.abc import Callable
from dataclasses import replace
from random import Random

from ...spec.eviction import POLICIES
from ...spec.levels import LEVEL_MAX, LEVEL_MIN
from ...spec.limits import SNAPSHOT_CHUNK_BYTES
from ..cell.plan import (
    BATCHES,
    WINDOWS,
    Plan,
    draw_settings,
    drift_bound_ppm,
)
from ..checks.queues import QUEUES
from ..faults import DAMAGE, KINDS
from ..faults.process import WRONG_MS
from .draws import Draws, by_name

# Times that belong together (us): a replica's lease, the master's lease, heartbeat, random part of an election.
LEASES = ((120_000, 100_000, 15_000, 50_000), (240_000, 200_000, 30_000, 80_000), (600_000, 500_000, 50_000, 200_000))


FAULTS = tuple(KINDS)
NOT_IN_SWARM = frozenset((
    "failover", "transfer", "restart_master",
    "malformed", "all_full", "isolate_master", "vm_pause", "disk_rollback", "rollback_election", "rot_end",
    "rot_snapshot", "power_in_takeover", "flip", "flip_sum", "outage", "sigterm", "recover", "backup",
    "zero_end", "upgrade", "downgrade", "finish", "first_start", "wipe_majority", "change_members", "disturb_change",
    "oversleep", "removed_returns", "cut_followers", "hang_follower", "stall_holder", "hidden_rollback", "late_nack",
    "walls_set", "throttle", "retune", "power_retuned", "blackout", "kill_client", "trial", "zero_tail",
    "zero_after_power", "stale_value", "fall_behind", "lose_cache", "forget_successor", "crash_publishing", "hang",
))  # fmt: skip
NOT_IN_BASIC = frozenset(("disk_hang", "wall_wrong"))
DRAWN = tuple(kind for kind in FAULTS if kind not in NOT_IN_SWARM)

# Shares of the default plans.
RUNBOOK_SHARE = 0.1  # in which an operator runs `recover`, or `backup` and `restore`
UPGRADE_SHARE = 0.3  # in which the cell begins with older programs
HAND_OVER_SHARE = 0.3  # in which an operator asks for hand-overs
MEMBERS_SHARE = 0.25  # in which the members change
SCRIPTS_SHARE = 0.25  # in which clients send scripts
WATCHERS_SHARE = 0.4  # in which clients follow the changes
PUSHES_SHARE = 0.25  # in which clients publish, subscribe and cache
COLLECTIONS_SHARE = 0.5  # in which clients use collections
QUEUES_SHARE = 0.5  # in which consumers wait for jobs
ALWAYS_NEW_SHARE = 0.25  # in which each start has --new
SICK_SHARE = 0.12  # in which all clocks are corrected; as many with starved replicas, and with slow syncs
_HANGS_SHARE = 0.25  # in which replicas hang, and their clients give up
_FROZEN_SHARE = 0.3  # in which reads are confirmed, and machines are frozen with their clocks
_LYING_SHARE = 0.4  # of those, in which a disk forgets the successor of a frozen master
_LONG_FRAMES_SHARE = 0.25  # in which frames of a few KiB count as long
_SLIPS_SHARE = 0.1  # after which a clumsy operator gets a cell

_LONG_FRAME_BYTES = 2048  # in place of a MiB
DRIFT_SMALL_PPM = 200  # the drift of quartz clocks

BASIC_CELLS = {1: 12, 3: 70, 5: 16, 7: 2}  # size -> how often it is drawn
CELLS = {1: 11, 2: 5, 3: 66, 5: 14, 7: 3, 9: 1}
SLOW = 10  # factor by which a slow replica is slower


@by_name
def draw_plan(random: Draws) -> Plan:
    """Draw the default: any cell, network, disks and clients, and any mix of faults."""
    plan = _draw_clients(random, _harden(random, _draw_mix(random, CELLS, DRAWN)))
    plan = replace(plan, snapshot_us=random["snapshot_us"].choice((0, 0, 0, 200_000)))
    if random.happens("hand-overs", HAND_OVER_SHARE):
        plan.faults["failover"] = random["failover"].choice((2, 6)) * plan.lease_us
    if random.happens("hangs", _HANGS_SHARE):
        plan.faults["hang"] = random["hang"].choice((5, 12)) * max(plan.lease_us, plan.patience_us)
    if random.happens("scripts", SCRIPTS_SHARE):
        plan = replace(plan, scripts=0.5)
    if random.happens("feed", WATCHERS_SHARE):
        plan = _with_watchers(random, plan)
    if random.happens("runbook", RUNBOOK_SHARE):
        plan.faults[random["tool"].choice(("recover", "backup"))] = 2_000_000
    if random.happens("older programs", UPGRADE_SHARE):
        plan = _with_upgrade(random, plan, 500_000)
    if random.happens("always_new", ALWAYS_NEW_SHARE):
        plan = _with_new(plan)
    if random.happens("pushes", PUSHES_SHARE):
        plan = replace(plan, pushes_us=40_000)
        if "crash" in plan.faults:
            plan.faults["crash_publishing"] = plan.faults["crash"]
    if random.happens("slips", _SLIPS_SHARE):
        plan = replace(plan, slips=6)
    if random.happens("collections", COLLECTIONS_SHARE):
        plan = _with_collections(random, plan, 150_000)
    if random.happens("jobs", QUEUES_SHARE):
        plan = _with_queues(random, plan, 2 * plan.lease_us)
    if random.happens("long frames", _LONG_FRAMES_SHARE):
        plan = replace(plan, long_frame_bytes=_LONG_FRAME_BYTES, long_entry=True)
    if random.happens("frozen", _FROZEN_SHARE):
        frozen = {"vm_pause": random["vm_pause"].choice((3, 10)) * plan.lease_us}
        plan = replace(plan, quorum_reads=True, faults=plan.faults | frozen)
        if random.happens("lying disk", _LYING_SHARE):
            plan = _with_lying_disk(plan, plan.lease_us)
    plan = _with_sickness(random, plan)
    return _with_changes(random, plan) if random.happens("members", MEMBERS_SHARE) else plan


def _with_sickness(random: Draws, plan: Plan) -> Plan:
    if random.happens("walls_set", SICK_SHARE):
        wrong = (random["all wrong"].choice((-3_600_000, 7_200_000)),) * plan.replicas
        plan = replace(plan, wall_offset_ms=wrong, faults=plan.faults | {"walls_set": 2_000_000})
    if random.happens("throttle", SICK_SHARE):
        plan = replace(plan, faults=plan.faults | {"throttle": 3_000_000}, limits={"sick_s": 0.2, **plan.limits})
    if random.happens("slow syncs", SICK_SHARE):
        plan = replace(plan, slow_sync_us=random["slow_sync_us"].choice((400_000, 1_000_000, 2_000_000)))
    if random.happens("scrubber", 2 * SICK_SHARE):
        plan = replace(plan, scrub_bytes_per_s=8 << 20, relief_bytes=plan.segment_bytes // 8)
    if random.happens("kill_client", 2 * SICK_SHARE):
        plan = replace(plan, faults=plan.faults | {"kill_client": 200_000})
    return plan


@by_name
def stepping_plan(random: Draws) -> Plan:
    """Draw a plan in which all wall clocks step, and the master changes. It ends with slow syncs."""
    plan = replace(basic_plan(random), replicas=3, drift_ppm=(0,) * 3, wall_offset_ms=(-3_600_000,) * 3)
    return replace(
        _with_collections(random, plan, 150_000), faults={"walls_set": 1_000_000, "failover": 5 * plan.lease_us},
        slow_sync_us=random["slow_sync_us"].choice((400_000, 1_000_000, 2_000_000)))


@by_name
def blackout_plan(random: Draws) -> Plan:
    """Draw a plan in which the whole cell is down for seconds, and begins again with one slow clock."""
    plan = replace(basic_plan(random), replicas=3, drift_ppm=(0,) * 3, wall_offset_ms=(0,) * 3)
    readers = random["readers"].choice((0, 0, 2))  # a write keeps the lag
    return replace(plan, faults={"blackout": 150_000}, clients=2, readers=readers, think_us=20_000)


@by_name
def remedies_plan(random: Draws) -> Plan:
    """Draw a plan in which replicas end the connections of writers: when cut off, starved, or told to."""
    plan = replace(open_loop_plan(random), fsync=random["fsync"].choice(("always", "never")), slow_sync_us=1_000_000)
    faults = {"isolate_master": 1_500_000, "partition": 1_500_000, "throttle": 3_000_000, "kill_client": 300_000}
    return replace(plan, faults=faults, boost_us=5 * plan.lease_us, limits={"sick_s": 0.2, **plan.limits})


def _with_changes(random: Draws, plan: Plan) -> Plan:
    leases = {
        "change_members": (0.5, 2, 4), "disturb_change": (0, 4, 12), "oversleep": (0, 0, 6), "removed_returns": (0, 6)}
    faults = {kind: int(plan.lease_us * random[kind].choice(some)) for kind, some in leases.items()}
    return replace(plan, faults=plan.faults | {kind: mean for kind, mean in faults.items() if mean})


def _with_collections(random: Draws, plan: Plan, think_us: int) -> Plan:
    is_narrow = plan.bandwidth or plan.send_bytes < SNAPSHOT_CHUNK_BYTES or plan.memory_bytes_max
    fill_bytes = 0 if is_narrow else random["fill_bytes"].choice((0, 0, 20_000, 5 * SNAPSHOT_CHUNK_BYTES // 4))
    return replace(
        plan, collections_us=think_us, fill_bytes=fill_bytes, typed_resp=random["typed_resp"].choice((2, 3)),
        segment_bytes=max(plan.segment_bytes, SNAPSHOT_CHUNK_BYTES * (fill_bytes > SNAPSHOT_CHUNK_BYTES)),
        snapshot_step_us=max(plan.snapshot_step_us, 2000))  # so that collections change while a snapshot has them


def _with_queues(random: Draws, plan: Plan, think_us: int) -> Plan:
    queues = random["queues"].sample([*QUEUES], random["how many queues"].randint(1, len(QUEUES)))
    return replace(
        plan, jobs_us=think_us * random["jobs_us"].choice((1, 4)) // 2, queues=tuple(queues),
        typed_resp=random["typed_resp"].choice((2, 3)))


def _with_watchers(random: Draws, plan: Plan) -> Plan:
    return replace(
        plan, watchers=random["watchers"].randint(1, 3),
        feed_bytes=random["feed_bytes"].choice((2048, 16 << 10, 16 << 20)))


def _with_upgrade(random: Draws, plan: Plan, unit_us: int) -> Plan:
    units = {"upgrade": (1, 3), "downgrade": (3, 8), "finish": (1, 1, 4)}
    faults = {kind: unit_us * random[kind].choice(some) for kind, some in units.items()}
    return replace(plan, program_level=LEVEL_MIN, faults=plan.faults | faults)


def _with_new(plan: Plan) -> Plan:
    return replace(plan, always_new=True, faults=plan.faults | {"first_start": 2 * plan.lease_us})


@by_name
def basic_plan(random: Draws) -> Plan:
    """Draw a plan like `swarm`, without the conditions that handicap a replica for a whole run.

    All replicas are alike, clocks are wrong by hours at most, and clients wait for their replies.
    """
    return _draw_mix(random, BASIC_CELLS, tuple(kind for kind in DRAWN if kind not in NOT_IN_BASIC))


def _draw_mix(random: Draws, cells: dict[int, int], kinds: tuple[str, ...]) -> Plan:
    lease, lease_master, beat, election = random["leases"].choice(LEASES)
    replicas = random["replicas"].choices(tuple(cells), tuple(cells.values()))[0]
    lossy = random.happens("lossy", 0.4)
    offset = random["offset"].choice((0, 20, 1000, 3_600_000))
    pipeline = random["pipeline"].choice((1, 3, 6, 16))
    return Plan(
        replicas=replicas,
        lease_us=lease,
        lease_master_us=lease_master,
        beat_us=beat,
        boost_us=random["boost_us"].choice((3 * beat, 5 * lease, 600_000_000)),
        election_us=election,
        window=random["window"].choice(WINDOWS),
        batch_bytes=random["batch_bytes"].choice(BATCHES),
        redirect=random["redirect"].choice((0, 0, 1, 2)),
        wait_master_us=random["wait_master_us"].choice((lease, 4 * lease, 2_000_000)),
        write_timeout_us=random["write_timeout_us"].choice((2 * lease, 1_000_000, 2_000_000)),
        clients=random["clients"].randint(2, 5),
        readers=0,
        pipeline=pipeline,
        think_us=random["think_us"].choice((10_000, 20_000, 30_000)) * (1 + pipeline // 4),
        keys=random["keys"].choice((2, 5, 12)) + pipeline // 4,
        value_bytes=random["value_bytes"].choice((0, 0, 40, 3000)),
        delay_us=random["delay_us"].choice(((30, 200), (100, 1500), (500, 6000))),
        delay_tail=random["delay_tail"].choice((0.0, 0.0, 0.002, 0.02)),
        lossy=lossy,
        loss=random["loss"].choice((0.0, 0.01, 0.05, 0.2)) if lossy else 0.0,
        repeat=random["repeat"].choice((0.0, 0.02, 0.2)) if lossy else 0.0,
        split=random["split"].choice((0.0, 0.02, 0.3)),
        corrupt=random["corrupt"].choice((0.0, 0.0, 0.002)),
        turn_us=random["turn_us"].choice(((0, 20), (10, 300), (100, 1000))),
        disk_us=random["disk_us"].choice(((80, 300), (200, 4000), (2000, 20_000))),
        read_fails=random["read_fails"].choice((0.0, 0.2)),
        segment_bytes=random["segment_bytes"].choice((16 << 10, 64 << 10, 1 << 20)),
        fsync=random["fsync"].choices(("always", "interval:50", "never"), (8, 1, 1))[0],
        doomed=False,
        faults=_draw_faults(random, lease, kinds),
        drift_ppm=_draw_drift(random["drift_ppm"], replicas, drift_bound_ppm(lease, lease_master)),
        wall_offset_ms=tuple(random[f"wall {at}"].randint(-offset, offset) for at in range(replicas)),
    )


def _harden(random: Draws, plan: Plan) -> Plan:
    # Each of these is rare, so that most runs are cheap and show everything else.
    lease = plan.lease_us
    plan = replace(plan, patience_us=random["patience_us"].choice((0, 5 * lease // 2)))
    if random.happens("wrong walls", 0.1):
        plan = replace(plan, wall_offset_ms=_draw_wrong(random["wrong"], plan.wall_offset_ms))
    if random.happens("slow replicas", 0.1):
        plan = replace(plan, slow=_draw_slow(random["slow"], plan.replicas))
    if random.happens("settings differ", 0.15):
        plan = _differ(random, plan)
    if random.happens("long round trips", 0.05):
        # A round trip takes longer than a heartbeat's period, and fits into every lease of the cell.
        plan = replace(plan, delay_us=(plan.lease_us_min // 16, plan.lease_us_min // 6))
    if random.happens("bandwidth", 0.1) and not plan.lossy:
        plan = replace(plan, bandwidth=100_000 if plan.value_bytes < 100 else 2_000_000)
    return plan


def _draw_clients(random: Draws, plan: Plan) -> Plan:
    # Draws how the clients behave.
    return replace(
        plan,
        eager=random["eager"].choice((0.0, 0.3, 0.7)),
        arrival_us=random["arrival_us"].choice((5_000, 15_000, 40_000)) * (1 + plan.pipeline // 4),
        unanswered=random["unanswered"].choice((8, 24, 64)),
        stays_us=random["stays_us"].choice((8 * plan.lease_us, 3_000_000, 60_000_000)),
        seated=random["seated"].choice((0.0, 0.7, 1.0)),
        resp3=random["resp3"].choice((0.0, 0.3)),
        slow_readers=random["slow_readers"].choice((0.0, 0.0, 0.3)),
        window_bytes=random["window_bytes"].choice((100, 4000, 100_000)),
        nap_us=random["nap_us"].choice((5000, 50_000, 300_000)),
        work_max=random["work_max"].choice((1 << 20, 1 << 20, 6000)),
        send_bytes=random["send_bytes"].choices((4 << 20, 64 << 10, 2000), (6, 1, 1))[0],
    )


def _minority(random: Random, replicas: int) -> list[int]:
    # Returns indices of some replicas, at most as many as may fail.
    most = (replicas - 1) // 2
    return random.sample(range(replicas), random.randint(1, most)) if most else []


def _draw_wrong(random: Random, offsets: tuple[int, ...]) -> tuple[int, ...]:
    # Wall clocks are wrong by days and years: those of a minority, rarely those of any replicas.
    some = range(len(offsets)) if random.random() < 0.1 else _minority(random, len(offsets))
    wrong = {at: random.choice((-1, 1)) * random.choice(WRONG_MS) for at in some}
    return tuple(offset + wrong.get(at, 0) for at, offset in enumerate(offsets))


def _draw_slow(random: Random, replicas: int) -> tuple[int, ...]:
    some = _minority(random, replicas)
    return tuple(SLOW if at in some else 1 for at in range(replicas))


def _differ(random: Draws, plan: Plan) -> Plan:
    # Each replica has different settings, and half of the time they change at restarts.
    drawn = [draw_settings(random[f"settings {at}"], plan.lease_us) for at in range(plan.replicas)]
    percents, windows, batches, redirects, timeouts = map(tuple, zip(*drawn, strict=True))
    return replace(
        plan, lease_percent=percents, windows=windows, batches=batches, redirects=redirects, timeouts_us=timeouts,
        changes=random["changes"].choice((0.0, 0.5)),
    )  # fmt: skip


def _draw_faults(random: Draws, lease_us: int, known: tuple[str, ...]) -> dict[str, int]:
    style = random["mix of faults"].random()
    if style < 0.05:
        kinds: tuple[str, ...] = ()
    elif style < 0.25:
        kinds = (random.one_of("only", known),)
    else:
        kinds = tuple(kind for kind in known if kind not in DAMAGE and random.happens(f"with {kind}", 0.35))
    unit = lease_us * max(4, 2 * len(kinds)) // 2
    faults = {kind: random[kind].choice((unit, 2 * unit, 4 * unit)) for kind in kinds}
    if random.happens("damage", 0.25):  # rare: a replica that stays down leaves fewer targets for other faults
        faults[random.one_of("damage", DAMAGE)] = 3_000_000
    return faults


def _draw_drift(random: Random, replicas: int, bound: int) -> tuple[int, ...]:
    # No drift, a little, anything that the leases allow, or exactly as much as they allow.
    style = random.choice(("none", "little", "any", "bound"))
    if style == "bound":
        return tuple(random.choice((-bound, bound)) for _ in range(replicas))
    drift = {"none": 0, "little": DRIFT_SMALL_PPM, "any": bound}[style]
    return tuple(random.randint(-drift, drift) for _ in range(replicas))


@by_name
def failover_plan(random: Draws) -> Plan:
    """Draw a plan that cuts off one master after the other, each as soon as the next one serves.

    Readers stay with these masters. This finds stale reads, and values of several masters at one instance.
    """
    window, pipeline = random["window and pipeline"].choice(((16, 2), (1, 8)))
    return replace(
        basic_plan(random), replicas=3, lease_us=120_000, lease_master_us=100_000, beat_us=15_000, election_us=50_000,
        window=window, batch_bytes=80, redirect=0, wait_master_us=240_000, write_timeout_us=480_000, clients=7,
        readers=3, pipeline=pipeline, think_us=4000, keys=2, value_bytes=0,
        delay_us=random["delay_us"].choice(((30, 200), (500, 6000))), delay_tail=0.0, lossy=False, loss=0.0, repeat=0.0,
        split=0.0, corrupt=0.0, disk_us=(200, 4000), faults={"double_failover": 100_000, "stall": 200_000},
        drift_ppm=(0, 0, 0), wall_offset_ms=(0, 0, 0),
    )  # fmt: skip


@by_name
def duel_plan(random: Draws) -> Plan:
    """Draw a plan in which masters fall silent, and all others notice it at the same time, on slow disks."""
    return replace(
        basic_plan(random), replicas=random["replicas"].choice((3, 5)), lease_us=120_000, lease_master_us=100_000,
        beat_us=15_000, election_us=2000, boost_us=600_000_000, window=4, redirect=0, wait_master_us=2_000_000,
        clients=2, write_timeout_us=2_000_000, delay_us=(30, 200), delay_tail=0.0, lossy=False, loss=0.0, repeat=0.0,
        split=0.0, corrupt=0.0, turn_us=(0, 20), disk_us=(2000, 20_000), fsync="always",
        faults={"isolate_master": 200_000}, drift_ppm=(0,) * 5, wall_offset_ms=(0,) * 5,
        read_fails=0.0,  # each would cost an election one more round, which the bound on its time does not allow for
    )  # fmt: skip


@by_name
def disconnect_plan(random: Draws) -> Plan:
    """Draw a plan like `failover`, in which masters lose their connections and go on for a while."""
    return replace(failover_plan(random), faults={"disconnect_master": 200_000, "stall": 400_000})


@by_name
def vm_pause_plan(random: Draws) -> Plan:
    """Draw a plan like `failover`, in which masters are paused with their clocks, and reads ask a majority."""
    return replace(failover_plan(random), quorum_reads=True, faults={"vm_pause": 100_000, "double_failover": 300_000})


@by_name
def sub_leases_plan(random: Draws) -> Plan:
    """Draw a plan in which followers answer reads, while they are paused or cut off, and clocks drift."""
    plan = failover_plan(random)
    bound = plan.drift_bound_ppm
    faults, clients, think_us = random["stalls"].choice((
        # Without elections clients stay with the followers, and with long pauses some ask late in a stall.
        ({"stall_holder": 250_000}, 30, 120_000),
        ({"stall": 300_000, "pause": 3_000_000, "cut_link": 1_000_000, "isolate_master": 3_000_000}, 12, 20_000),
    ))
    return replace(
        plan, sub_leases=True, clients=clients, readers=clients // 2, think_us=think_us, boost_us=700_000,
        faults=faults, counters=0.8, pipeline=2,
        drift_ppm=tuple(random[f"drift {at}"].choice((-bound, bound)) for at in range(3)))


@by_name
def rollback_plan(random: Draws) -> Plan:
    """Draw a plan in which disks are rolled back to earlier states, as from backups, while the others run."""
    return replace(
        basic_plan(random), replicas=random["replicas"].choice((3, 5)), drift_ppm=(0,) * 5, wall_offset_ms=(0,) * 5,
        lossy=False, loss=0.0, repeat=0.0, corrupt=0.0, delay_tail=0.0, disk_us=(200, 4000), segment_bytes=16 << 10,
        fsync="always", faults=random["faults"].choice(({"disk_rollback": 1_000_000}, {"rollback_election": 500_000})),
    )  # fmt: skip


@by_name
def torn_tail_plan(random: Draws) -> Plan:
    """Draw a plan in which the last group of logs is damaged, or cut short by a crash; many of its sectors are zero."""
    return replace(
        basic_plan(random), replicas=random["replicas"].choice((3, 5)), drift_ppm=(0,) * 5, wall_offset_ms=(0,) * 5,
        value_bytes=3000, zeros=True, disk_us=(200, 4000), fsync="always",
        faults={"rot_end": 600_000, "zero_end": 1_500_000, "power": 600_000, "sync_error": 300_000},
    )  # fmt: skip


@by_name
def zeroes_plan(random: Draws) -> Plan:
    """Draw a plan in which the ends of logs are zeroed, among losses of power of one replica and of all."""
    block = random["block"].choice((512, 4096))
    other = random["other"].choice(("sync_error", "write_error", "crash_writing", "crash_starting", "failover"))
    return replace(
        torn_tail_plan(random), sync_mark=random.happens("sync_mark", 0.5), limits={"mark_s": 0.05}, zeros=False,
        clients=3, readers=0, think_us=random["think_us"].choice((30_000, 30_000, 2_000_000)), block_bytes=block,
        align=4096 if block == 4096 else 64,
        faults={"zero_tail": 1_000_000, "zero_after_power": 500_000, "power": 800_000, other: 1_000_000},
    )  # fmt: skip


@by_name
def lying_disk_plan(random: Draws) -> Plan:
    """Draw a plan in which machines lose power, and one disk its last writes. Elections wait for as long as needed."""
    faults = {"lose_cache": 200_000, "outage": 1_500_000, random["other"].choice(("crash", "power")): 3_000_000}
    return replace(
        torn_tail_plan(random), replicas=random["replicas"].choice((3, 3, 4, 5)), zeros=False, value_bytes=300,
        clients=3, readers=1, think_us=10_000, limits={"crash_wait_s": 120.0}, faults=faults,
    )  # fmt: skip


@by_name
def forgotten_master_plan(random: Draws) -> Plan:
    """Draw a plan in which a master is frozen, and a disk forgets its successor."""
    plan = replace(lying_disk_plan(random), faults={}, pushes_us=random["pushes_us"].choice((0, 40_000)))
    return _with_lying_disk(plan, 200_000)


def _with_lying_disk(plan: Plan, every_us: int) -> Plan:
    # The others may be away for longer than a simulated wait after a crash, but not for two minutes.
    faults, limits = plan.faults | {"forget_successor": every_us}, plan.limits | {"crash_wait_s": 120.0}
    return replace(plan, quorum_reads=True, faults=faults, limits=limits)


@by_name
def lossy_plan(random: Draws) -> Plan:
    """Draw a plan like `failover`, with frames lost and repeated one by one."""
    return replace(failover_plan(random), lossy=True, loss=0.1, repeat=0.1)


@by_name
def restart_plan(random: Draws) -> Plan:
    """Draw a plan in which replicas die, alone and together, and restart at once, with many writes to slow disks."""
    return replace(
        failover_plan(random), redirect=1, pipeline=2, readers=0, disk_us=(2000, 20_000), fsync="always",
        faults={"crash_all": 300_000, "quick_restart": 200_000, "crash_sending": 200_000, "power": 400_000},
    )  # fmt: skip


@by_name
def boost_plan(random: Draws) -> Plan:
    """Draw a plan in which masters take a higher number all the time.

    They also do so while the replica that is to promise it has many entries of another master.
    """
    return replace(
        failover_plan(random), boost_us=15_000, window=16, pipeline=16, batch_bytes=40, think_us=20_000, keys=24,
        faults={"isolate_voter": 200_000, "stall": 500_000},
    )  # fmt: skip


@by_name
def drift_plan(random: Draws) -> Plan:
    """Draw a plan like `failover`, with clocks as wrong as the leases allow.

    One clock is that slow and the others are that fast. Elections hardly wait, so nothing but the bound keeps two
    masters apart.
    """
    plan = replace(
        failover_plan(random), election_us=2000, delay_us=(30, 200), disk_us=(80, 300), clients=5, think_us=20_000,
        faults={"double_failover": 100_000, "stall": 400_000},
    )  # fmt: skip
    slow, bound = random["slow clock"].randrange(plan.replicas), plan.drift_bound_ppm
    return replace(plan, drift_ppm=tuple(-bound if at == slow else bound for at in range(plan.replicas)))


@by_name
def fragments_plan(random: Draws) -> Plan:
    """Draw a plan like `failover` that tests the order of replies.

    Requests arrive in two pieces, the second perhaps late, and each write has a separate batch. There are no boosts: a
    master whose links flap until the end can lose its mastership in a boost that fails.
    """
    return replace(
        failover_plan(random), lossy=True, split=0.7, delay_tail=0.1, window=2, batch_bytes=40, pipeline=16,
        think_us=10_000, readers=0, redirect=2, write_timeout_us=1_000_000, boost_us=600_000_000,
    )  # fmt: skip


@by_name
def targeted_plan(random: Draws) -> Plan:
    """Draw a plan with few random faults, and others aimed at single frames."""
    return replace(
        failover_plan(random), lossy=True, window=16, disk_us=(200, 2000), delay_us=(500, 3000),
        faults={"withhold_entry": 300_000, "late_ack": 300_000, "master_returns": 300_000, "learn_late": 150_000},
    )  # fmt: skip


@by_name
def late_nack_plan(random: Draws) -> Plan:
    """Draw a plan like `targeted`, in which old requests for an entry are all that a master hears."""
    return replace(targeted_plan(random), faults={"late_nack": 600_000})


@by_name
def stale_value_plan(random: Draws) -> Plan:
    """Draw a plan like `targeted`, in which a candidate's own open entries are outdated."""
    return replace(targeted_plan(random), faults={"stale_value": 600_000})


@by_name
def disk_plan(random: Draws) -> Plan:
    """Draw a plan with every kind of disk fault, small log files, and few other faults."""
    return replace(
        basic_plan(random), segment_bytes=16 << 10, value_bytes=random["value_bytes"].choice((0, 3000)),
        disk_us=(200, 4000),
        faults={
            "power": 600_000, "sync_error": 800_000, "write_error": 1_500_000, "disk_full": 2_000_000,
            "crash_writing": 800_000, "crash_starting": 800_000, "pause": 1_000_000,
            random.one_of("damage", DAMAGE): 2_000_000,
        },
    )  # fmt: skip


@by_name
def torn_blocks_plan(random: Draws) -> Plan:
    """Draw a plan like `disk`, on disks where an interrupted write destroys the sectors next to it."""
    plan = disk_plan(random)
    faults = {"power": 300_000, "crash_all": 900_000, "crash_writing": 800_000, "crash_starting": 800_000}
    return replace(plan, align=4096, block_bytes=4096, faults=faults)


@by_name
def snapshots_plan(random: Draws) -> Plan:
    """Draw a plan in which replicas take snapshots all the time, and often start from one.

    Some snapshots are damaged, and some are cut short.
    """
    plan = replace(
        disk_plan(random), snapshot_us=random["snapshot_us"].choice((50_000, 300_000)),
        keys=random["keys"].choice((5, 300)))
    return replace(plan, faults={
        "crash": 300_000, "crash_all": 900_000, "power": 500_000, "crash_writing": 800_000, "disk_full": 2_000_000,
        "rot_snapshot": 200_000,
    })  # fmt: skip


@by_name
def compaction_plan(random: Draws) -> Plan:
    """Draw a plan in which logs are compacted while a new master proposes again what the last one left unfinished.

    Log files are so short that the two records of an entry often lie in different ones. Each log is compacted up to
    the newest snapshot.
    """
    return replace(
        failover_plan(random), lossy=True, clients=3, readers=0, pipeline=2, think_us=10_000, fsync="always",
        segment_bytes=512, snapshot_us=200_000, snapshots_kept=1, faults={"power_in_takeover": 100_000},
    )  # fmt: skip


@by_name
def lost_snapshot_plan(random: Draws) -> Plan:
    """Draw a plan in which replicas start with a compacted log, and their only snapshot is damaged."""
    return replace(
        runbook_plan(random), replicas=3, segment_bytes=2048, snapshot_us=300_000, snapshots_kept=1,
        faults={"crash": 300_000, "rot_snapshot": 200_000},
    )  # fmt: skip


@by_name
def sessions_plan(random: Draws) -> Plan:
    """Draw a plan in which most writes belong to sessions, while masters, snapshots or clocks change."""
    draw = random["under sessions"].choice((failover_plan, restart_plan, snapshots_plan, clocks_plan))
    return replace(
        draw(random), readers=1, sessions=random["sessions"].choice((0.5, 1.0)),
        value_bytes=random["value_bytes"].choice((0, 40)))


@by_name
def scripts_plan(random: Draws) -> Plan:
    """Draw a plan in which many requests are scripts, also in sessions and transactions, among any faults."""
    draw = random["under scripts"].choices(
        (failover_plan, watches_plan, restart_plan, snapshots_plan, clocks_plan, lossy_plan, open_loop_plan,
         hand_over_plan, runbook_plan, upgrade_plan, disk_full_plan, memory_plan), (5, 3, *[1] * 10))[0]
    plan = draw(random)
    return replace(
        plan, readers=min(plan.readers, 1), scripts=0.7, sessions=random["sessions"].choice((0.0, 0.7)),
        think_us=max(plan.think_us, 20_000))


@by_name
def script_reads_plan(random: Draws) -> Plan:
    """Draw a plan in which readers send only scripts, also to masters that were cut off with no entry in flight."""
    return replace(failover_plan(random), clients=5, pipeline=1, think_us=15_000, scripts=1.0, sessions=0.0)


@by_name
def long_steps_plan(random: Draws) -> Plan:
    """Draw a plan in which some scripts hold up the cell for several leases, and nothing fails: the master stays."""
    return _with_long_steps(random, replace(hand_over_plan(random), faults={}, watches=False))


@by_name
def troubled_long_steps_plan(random: Draws) -> Plan:
    """Draw a plan with such scripts among any faults."""
    draw = random["under troubled_long_steps"].choice((
        failover_plan, failover_plan, restart_plan, snapshots_plan, clocks_plan, lossy_plan, drift_plan, boost_plan,
        troubled_hand_over_plan, runbook_plan, disk_full_plan, changes_plan, hang_plan, stale_master_plan))
    return _with_long_steps(random, draw(random))


def _with_long_steps(random: Draws, plan: Plan) -> Plan:
    return replace(
        plan, readers=min(plan.readers, 1), scripts=0.7, sessions=random["sessions"].choice((0.0, 0.7)), eager=0.0,
        think_us=max(plan.think_us, 20_000), busy_us=3 * plan.silence_us_max,
        step_cost_max=random["step_cost_max"].choice((15_000, 25_000)))


@by_name
def collections_plan(random: Draws) -> Plan:
    """Draw a plan in which most requests are about collections, among any faults."""
    draw = random["under collections"].choice((
        snapshots_plan, snapshots_plan, failover_plan, restart_plan, compaction_plan, memory_plan, memory_full_plan,
        clocks_plan, feed_plan, upgrade_plan, sessions_plan))
    return _with_collections(random, _quiet(draw(random)), 20_000)


@by_name
def queues_plan(random: Draws) -> Plan:
    """Draw a plan in which producers and blocking consumers work at all replicas, among any faults."""
    draw = random["under queues"].choice((
        failover_plan, failover_plan, lossy_plan, restart_plan, disconnect_plan, hand_over_plan, hand_over_plan,
        troubled_hand_over_plan, masked_plan, changes_plan, snapshots_plan, disk_full_plan, upgrade_plan))
    plan = _quiet(draw(random))
    plan = _with_queues(random, plan, plan.lease_us * random["pause of producers"].choice((1, 3)))
    return replace(plan, races=random.happens("races", 0.4))


def _quiet(plan: Plan) -> Plan:
    return replace(plan, clients=2, readers=0, think_us=200_000, arrival_us=200_000, scripts=0.5)


def _reset_plan(random: Draws) -> Plan:
    return replace(_draw_mix(random, {3: 1}, DRAWN), faults={"reset": 200_000})


def _unheard_plan(random: Draws) -> Plan:
    faults = {"crash_publishing": 700_000} | random["more faults"].choice(({}, {"quick_restart": 700_000}))
    return replace(failover_plan(random), replicas=random["replicas"].choice((3, 3, 5)), faults=faults,
                   drift_ppm=(0,) * 5, wall_offset_ms=(0,) * 5)  # fmt: skip


@by_name
def pushes_plan(random: Draws) -> Plan:
    """Draw a plan with publishers, subscribers and caching clients, among changes of master and late frames."""
    plans = failover_plan, failover_plan, lossy_plan, hand_over_plan, restart_plan, _reset_plan, *[_unheard_plan] * 3
    plan = random["under pushes"].choice(plans)(random)
    return replace(plan, clients=min(plan.clients, 3), readers=0, pushes_us=random["pushes_us"].choice((8000, 20_000)))


@by_name
def proxy_plan(random: Draws) -> Plan:
    """Draw a plan with pushes in which further clients use a proxy, and so must notice no fault."""
    plan = pushes_plan(random)
    return replace(
        plan, proxy=True, sessions=0.0,  # the clients of sessions would flush the keys of the others
        clients=max(plan.clients, 1), proxy_is_hasty=random["proxy_is_hasty"].random() < 0.2,
        proxy_breaks_us=random["proxy_breaks_us"].choice((0, 30_000, 200_000)),
        proxy_far_us=random["proxy_far_us"].choice((0, 2000, 8000)),
        proxy_turn_us=random["proxy_turn_us"].choice((0, 2000)),
        outcomes_max=random["outcomes_max"].choice((1, 2, *[plan.outcomes_max] * 3)),
        outcomes_bytes_max=random["outcomes_bytes_max"].choice((20, *[plan.outcomes_bytes_max] * 4)),
        snapshot_us=random["snapshot_us"].choice((0, 0, 300_000)))


@by_name
def memory_plan(random: Draws) -> Plan:
    """Draw a plan in which bits change in the memory of replicas, while some take snapshots."""
    return replace(
        basic_plan(random), replicas=random["replicas"].choice((1, 3, 3, 5)), drift_ppm=(0,) * 5,
        wall_offset_ms=(0,) * 5, value_bytes=random["value_bytes"].choice((0, 40, 3000)),
        keys=random["keys"].choice((5, 100)), disk_us=(200, 4000),
        snapshot_us=random["snapshot_us"].choice((0, 200_000)), fsync="always",
        faults={"flip": 700_000, "flip_deadline": 700_000, "flip_sum": 700_000, "crash": 3_000_000},
    )  # fmt: skip


@by_name
def divergence_plan(random: Draws) -> Plan:
    """Draw a plan like `memory`, in which only the comparison with its peers shows that a replica's state is wrong."""
    return replace(
        memory_plan(random), replicas=random["replicas"].choice((3, 5)), snapshot_us=0, faults={"flip_sum": 700_000})


@by_name
def memory_full_plan(random: Draws) -> Plan:
    """Draw a plan in which the memory of the store is full most of the time."""
    return replace(
        basic_plan(random), value_bytes=3000, keys=40,
        memory_bytes_max=random["memory_bytes_max"].choice((30_000, 60_000)),
        snapshot_us=random["snapshot_us"].choice((0, 200_000)), sessions=random["sessions"].choice((0.0, 0.5)),
    )  # fmt: skip


@by_name
def eviction_plan(random: Draws) -> Plan:
    """Draw a plan in which the master evicts keys all the time, among any faults."""
    plan = random["under eviction"].choice(
        (basic_plan, failover_plan, restart_plan, scripts_plan, feed_plan, watches_plan))(random)
    return replace(
        plan, value_bytes=3000, keys=60, memory_bytes_max=random["memory_bytes_max"].choice((60_000, 90_000)),
        snapshot_us=random["snapshot_us"].choice((0, 200_000)),
        eviction=random["eviction"].choice([*filter(None, POLICIES.values())]),
    )  # fmt: skip


@by_name
def watches_plan(random: Draws) -> Plan:
    """Draw a plan in which masters change between WATCH and EXEC, while clients stay with other replicas."""
    return replace(duel_plan(random), clients=8, readers=0, pipeline=1, think_us=50_000, watches=True)


@by_name
def hand_over_plan(random: Draws) -> Plan:
    """Draw a plan in which masters hand over, or stop cleanly, and nothing fails: no client may notice."""
    replicas, (lease, lease_master, beat, election) = random["replicas"].choice((2, 3, 3, 5)), LEASES[1]
    return replace(
        open_loop_plan(random), replicas=replicas, drift_ppm=(0,) * replicas, wall_offset_ms=(0,) * replicas,
        lease_us=lease, lease_master_us=lease_master, beat_us=beat, election_us=election, lossy=False,
        delay_us=random["delay_us"].choice(((30, 200), (100, 1500))), wait_master_us=2_000_000,
        write_timeout_us=4_000_000, boost_us=random["boost_us"].choice((3 * beat, 600_000_000)),
        redirect=random["redirect"].choice((0, 2)), eager=0.5, sessions=random["sessions"].choice((0.0, 0.5)),
        watches=random.happens("watches", 0.2), send_bytes=4 << 20, quorum_reads=random.happens("quorum_reads", 0.25),
        faults={"transfer": 100_000} | ({"restart_master": 500_000} if replicas > 2 else {}),
    )  # fmt: skip


@by_name
def troubled_hand_over_plan(random: Draws) -> Plan:
    """Draw a plan like `failover` or `open_loop`, in which masters also hand over all the time, or try to."""
    plan = random["under troubled_hand_over"].choice(
        (failover_plan, lossy_plan, drift_plan, boost_plan, open_loop_plan))(random)
    faults = {kind: 4 * mean for kind, mean in plan.faults.items()}
    return replace(plan, faults=faults | {"failover": 80_000, "sigterm": 1_000_000})


@by_name
def bit_rot_plan(random: Draws) -> Plan:
    """Draw a plan like `restart`, in which log entries that peers ask for are missing or damaged."""
    return replace(
        restart_plan(random), replicas=random["replicas"].choice((3, 5)), drift_ppm=(0,) * 5, wall_offset_ms=(0,) * 5,
        segment_bytes=1 << 20, faults={"crash": 200_000, "crash_sending": 400_000, "pause": 500_000, "rot": 300_000},
    )  # fmt: skip


@by_name
def disk_full_plan(random: Draws) -> Plan:
    """Draw a plan in which no disk has space for another log file, and the whole cell restarts."""
    return replace(
        failover_plan(random), segment_bytes=256 << 10, value_bytes=3000, pipeline=8, think_us=20_000,
        disk_us=(200, 4000), boost_us=600_000_000, faults={"all_full": 300_000},
    )  # fmt: skip


@by_name
def majority_loss_plan(random: Draws) -> Plan:
    """Draw a plan in which any number of disks is damaged: the cell may stop, but must give no wrong answer."""
    return replace(
        disk_plan(random), doomed=True, replicas=3, drift_ppm=(0, 0, 0), wall_offset_ms=(0, 0, 0),
        faults={"power": 2_000_000, "crash": 300_000} | dict.fromkeys(DAMAGE, 4_000_000),
    )  # fmt: skip


@by_name
def stale_master_plan(random: Draws) -> Plan:
    """Draw a plan like `drift`, with so little load that a master that is cut off has nothing in flight."""
    return replace(
        drift_plan(random), lossy=True, clients=3, readers=0, pipeline=2, think_us=300_000, boost_us=600_000_000,
        faults={"stale_master": 300_000},
    )  # fmt: skip


@by_name
def hang_plan(random: Draws) -> Plan:
    """Draw a plan in which disks hang one after the other, mostly the master's, and little else fails.

    Some disks hang for longer than any request may wait, while clients stay connected.
    """
    plan = basic_plan(random)
    bound, (lease, lease_master, beat, election) = drift_bound_ppm(*LEASES[0][:2]), LEASES[0]
    return replace(
        plan, lease_us=lease, lease_master_us=lease_master, beat_us=beat, election_us=election, wait_master_us=lease,
        write_timeout_us=random["write_timeout_us"].choice((2 * lease, 4 * lease)),
        drift_ppm=_draw_drift(random["drift_ppm"], plan.replicas, bound), disk_us=(200, 2000), delay_us=(30, 200),
        delay_tail=0.0, lossy=False, loss=0.0, repeat=0.0, corrupt=0.0, turn_us=(0, 20), boost_us=600_000_000,
        eager=0.5, seated=0.7, unanswered=24, faults={"disk_hang": 1_000_000},
    )  # fmt: skip


@by_name
def masked_plan(random: Draws) -> Plan:
    """Draw a plan in which followers hang or lose their links for long, while the cell goes on."""
    plan, replicas = hang_plan(random), random["replicas"].choice((3, 3, 5))
    return replace(
        plan, replicas=replicas, drift_ppm=(0,) * replicas, wall_offset_ms=(0,) * replicas, clients=2,
        faults={"cut_followers": 2_000_000, "hang_follower": 2_000_000},
    )  # fmt: skip


@by_name
def large_plan(random: Draws) -> Plan:
    """Draw a plan with few and large values on slow links: what a candidate takes over needs several leases."""
    lease, lease_master, beat, election = LEASES[0]
    size = random["size"].choice((64 << 10, 64 << 10, 64 << 10, 256 << 10))
    return replace(
        failover_plan(random), lease_us=lease, lease_master_us=lease_master, beat_us=beat, election_us=election,
        window=16, batch_bytes=size // 2, value_bytes=size, clients=6, readers=0, pipeline=3, think_us=50_000, keys=4,
        write_timeout_us=2_000_000, wait_master_us=2_000_000, segment_bytes=4 << 20,
        bandwidth=size * 1_000_000 // (lease // random["values in a lease"].choice((10, 16))), boost_us=600_000_000,
        faults={"double_failover": 1_000_000},
    )  # fmt: skip


@by_name
def long_entries_plan(random: Draws) -> Plan:
    """Draw a plan like `failover`, whose entries are long and arrive in pieces. It ends with a very long one."""
    replicas = random["replicas"].choice((3, 5))
    return replace(
        failover_plan(random), replicas=replicas, drift_ppm=(0,) * replicas, wall_offset_ms=(0,) * replicas,
        value_bytes=20_000, think_us=20_000, bandwidth=2_000_000, split=0.3, segment_bytes=1 << 20, fsync="always",
        long_frame_bytes=_LONG_FRAME_BYTES, long_entry=True, patience_us=random["patience_us"].choice((0, 300_000)),
        faults={"double_failover": 800_000, "slow_link": 300_000, "crash": 1_000_000, "reset": 500_000},
    )  # fmt: skip


@by_name
def mixed_plan(random: Draws) -> Plan:
    """Draw a plan like `failover`, with settings that differ and change at restarts."""
    plan = replace(_differ(random, failover_plan(random)), changes=0.5)
    return replace(
        plan, faults={"double_failover": 100_000, "crash": 300_000, "quick_restart": 300_000, "slow_disk": 500_000},
    )  # fmt: skip


@by_name
def clocks_plan(random: Draws) -> Plan:
    """Draw a plan like `failover`, with wall clocks that are wrong by days and years."""
    plan = replace(failover_plan(random), replicas=random["replicas"].choice((2, 3, 3, 5)), ttl_echoes=0.15)
    right = (0,) * plan.replicas
    faults = {"double_failover": 200_000, "crash": 500_000}
    if random.happens("wall_wrong", 0.5):
        return replace(plan, drift_ppm=right, wall_offset_ms=right, faults=faults | {"wall_wrong": 300_000})
    return replace(plan, drift_ppm=right, wall_offset_ms=_draw_wrong(random["wrong"], right), faults=faults)


@by_name
def uncopied_clocks_plan(random: Draws) -> Plan:
    """Draw a plan in which a minority of the clocks is far ahead, and no replica has a copy of the master's."""
    plan, wrong = failover_plan(random), random["wrong clocks"].choice((1, 2))
    replicas = 2 * wrong + 1
    return replace(
        plan, replicas=replicas, clients=2, readers=0, think_us=50_000, lossy=True, repeat=0.5,
        drift_ppm=(0,) * replicas, wall_offset_ms=(0,) * (wrong + 1) + (WRONG_MS[0],) * wrong,
        faults={"double_failover": 400_000, "crash_all": 400_000})


@by_name
def large_cell_plan(random: Draws) -> Plan:
    """Draw a plan for cells of seven and nine, with a slow minority and frames that arrive twice."""
    replicas = random["replicas"].choice((7, 9))
    return replace(
        failover_plan(random), replicas=replicas, clients=3, readers=1, think_us=20_000, lossy=True, repeat=0.5,
        loss=0.02, slow=_draw_slow(random["slow"], replicas), drift_ppm=(0,) * replicas,
        wall_offset_ms=_draw_wrong(random["wrong"], (0,) * replicas),
        faults={"double_failover": 200_000, "crash": 500_000, "disk_hang": 1_000_000},
    )  # fmt: skip


@by_name
def open_loop_plan(random: Draws) -> Plan:
    """Draw a plan like `failover`, with clients that never wait for replies.

    They stay with the replica that owes them a reply; most of them are at a replica that forwards. Masters also pause.
    """
    plan = failover_plan(random)
    return replace(
        plan, lossy=random.happens("lossy", 0.3), redirect=0, eager=0.9, arrival_us=20_000, unanswered=64,
        stays_us=60_000_000, seated=0.9, resp3=0.2, slow_readers=0.2,
        window_bytes=random["window_bytes"].choice((100, 4000)), nap_us=30_000, readers=1, clients=5, pipeline=8,
        keys=6, think_us=20_000, value_bytes=random["value_bytes"].choice((0, 40)),
        window=random["window"].choice((2, 16)),
        write_timeout_us=random["write_timeout_us"].choice((480_000, 4_000_000)),
        faults={"double_failover": 200_000, "pause": 150_000, "stall": 300_000, "reset": 500_000},
        send_bytes=random["send_bytes"].choice((4 << 20, 4 << 20, 2000)),
    )  # fmt: skip


@by_name
def partitions_plan(random: Draws) -> Plan:
    """Draw a plan like `open_loop` in a cell of five, where a master may lose its majority and keep a follower.

    It then has to end the requests which that follower still forwards.
    """
    return replace(
        open_loop_plan(random), replicas=5, drift_ppm=(0,) * 5, wall_offset_ms=(0,) * 5, clients=8, readers=4,
        pipeline=2, arrival_us=40_000, faults={"partition": 300_000},
    )  # fmt: skip


@by_name
def bulk_plan(random: Draws) -> Plan:
    """Draw a plan like `open_loop`, in which clients read many large values: the replies exceed one frame."""
    return replace(
        open_loop_plan(random), lossy=False, redirect=2, eager=1.0, seated=1.0, slow_readers=0.0, readers=2, clients=5,
        keys=8, arrival_us=400_000, value_bytes=200_000, batch_bytes=1 << 20, segment_bytes=1 << 20,
        write_timeout_us=4_000_000, faults={"pause": 300_000, "stall": 300_000},
    )  # fmt: skip


@by_name
def backpressure_plan(random: Draws) -> Plan:
    """Draw a plan like `open_loop`, with requests so long that three of them fill the channel to the master.

    The requests ask for keys that do not exist, so that none of this is written.
    """
    return replace(
        open_loop_plan(random), lossy=False, redirect=2, eager=1.0, seated=1.0, slow_readers=0.0, readers=0, clients=10,
        pipeline=2, arrival_us=150_000, long_keys=0.4, value_bytes=0, value_bytes_max=16 << 20,
        write_timeout_us=4_000_000, bandwidth=200_000_000, send_bytes=4 << 20,
        faults={"pause": 1_000_000, "double_failover": 1_000_000},
    )  # fmt: skip


@by_name
def malformed_plan(random: Draws) -> Plan:
    """Draw a plan like `swarm`, in which replicas also send each other values that no replica sends."""
    plan = draw_plan(random)
    if plan.replicas == 1:
        plan = failover_plan(random)
    return replace(plan, faults={**plan.faults, "malformed": 50_000})


@by_name
def busy_plan(random: Draws) -> Plan:
    """Draw a plan like `open_loop`, with more requests at once than one turn handles.

    There are many clients, with long pipelines.
    """
    return replace(
        open_loop_plan(random), work_max=random["work_max"].choice((1000, 4000)), clients=6, pipeline=32,
        arrival_us=100_000, value_bytes=random["value_bytes"].choice((40, 6000)), segment_bytes=1 << 20, keys=4,
        think_us=60_000, window=2, faults={"pause": 200_000, "stall": 200_000, "double_failover": 500_000},
    )  # fmt: skip


def _under_load(random: Draws) -> Plan:
    # A cell of three on a good network, for the steady client and two others.
    lease, lease_master, beat, election = LEASES[-1]
    return replace(
        failover_plan(random), lease_us=lease, lease_master_us=lease_master, beat_us=beat, election_us=election,
        boost_us=600_000_000, window=16, batch_bytes=1 << 20, wait_master_us=2_000_000, write_timeout_us=2_000_000,
        clients=2, readers=0, pipeline=2, think_us=30_000, unanswered=128, delay_us=(30, 200), turn_us=(10, 300),
        segment_bytes=64 << 10, fsync="always",
    )  # fmt: skip


@by_name
def steady_plan(random: Draws) -> Plan:
    """Draw a plan in which all keys of a large store change faster than a throttled snapshot writes them.

    They exceed its budget for memory, so it has to slow down the clients to succeed.
    """
    return replace(
        _under_load(random), steady_us=random["steady_us"].choice((50_000, 100_000)), steady_burst=48, steady_keys=48,
        steady_value_bytes=100_000, disk_us=(2000, 6000), snapshot_us=1_000_000,
        limits={"snapshot_memory_percent": 0.5, "part_bytes": 256 << 10},
        faults={"crash": 4_000_000, "sigterm": 4_000_000, "pause": 2_000_000},
    )  # fmt: skip


@by_name
def tight_cache_plan(random: Draws) -> Plan:
    """Draw a plan in which tiny keys fill a cache whose limit has no room for the next larger table."""
    policies = [policy for name, policy in POLICIES.items() if name.startswith("allkeys")]
    return replace(
        _under_load(random), steady_us=random["steady_us"].choice((20_000, 50_000)),
        steady_burst=random["steady_burst"].choice((24, 48)), steady_keys=2000, steady_value_bytes=8, value_bytes=50,
        memory_bytes_max=random["memory_bytes_max"].choice((42_000, 46_000)),
        eviction=random["eviction"].choice(policies), snapshot_us=1_000_000,
        faults={"crash": 3_000_000, "sigterm": 3_000_000},
    )  # fmt: skip


@by_name
def small_disk_plan(random: Draws) -> Plan:
    """Draw a plan in which a steady load fills each disk in a few seconds: only the lack of space causes snapshots."""
    return replace(
        _under_load(random), steady_us=20_000, steady_keys=20, steady_value_bytes=4000, steady_write_bytes=4000,
        disk_bytes=random["disk_bytes"].choice((1 << 20, 2 << 20)), faults={"crash": 3_000_000, "sigterm": 1_500_000},
    )  # fmt: skip


@by_name
def distant_plan(random: Draws) -> Plan:
    """Draw a plan in which a replica that is 50 ms away catches up, from the log or from a snapshot.

    Its link carries five times the load, and its sockets buffer two round trips. One read of the log in each round trip
    is less than half of the load.
    """
    return replace(
        _under_load(random), steady_us=20_000, steady_keys=100, steady_value_bytes=4000, steady_write_bytes=2000,
        distance_us=50_000, bandwidth=600_000, send_bytes=128 << 10, fetch_bytes=4096,
        snapshot_us=random["snapshot_us"].choice((0, 500_000)), limits={"pin_s": 2.5}, faults={"outage": 1_000_000},
    )  # fmt: skip


@by_name
def runbook_plan(random: Draws) -> Plan:
    """Draw a plan in which an operator takes backups and recovers damaged disks, while masters change."""
    return replace(
        failover_plan(random), replicas=random["replicas"].choice((1, 1, 2, 3, 3, 5)), drift_ppm=(0,) * 5,
        wall_offset_ms=(0,) * 5, clients=3, readers=0, think_us=40_000, keys=20,
        value_bytes=random["value_bytes"].choice((0, 300)), segment_bytes=16 << 10,
        snapshot_us=random["snapshot_us"].choice((0, 300_000, 300_000)),
        faults={"recover": 600_000, "backup": 600_000, "double_failover": 600_000, "crash": 800_000},
    )  # fmt: skip


@by_name
def feed_plan(random: Draws) -> Plan:
    """Draw a plan in which clients follow the changes, while replicas start from snapshots and cells are restored."""
    plan = _with_watchers(random, runbook_plan(random))
    return replace(plan, watchers=4, snapshot_us=100_000, faults=plan.faults | {"crash": 300_000})


@by_name
def upgrade_plan(random: Draws) -> Plan:
    """Draw a plan in which an operator upgrades, rolls back and finishes, among faults of disks and restores."""
    plan = replace(
        runbook_plan(random), replicas=random["replicas"].choice((1, 2, 3, 3, 3, 5)),
        always_new=random.happens("always_new", 0.3))
    kinds = (
        "recover", "backup", "double_failover", "crash", "outage", "sigterm", "power", "crash_writing",
        "crash_starting", "disk_full", "disk_hang", "zero_end", "emptied_dir", random.one_of("damage", DAMAGE))
    faults = {kind: 1_500_000 for kind in kinds if random.happens(f"also {kind}", 0.4)}
    return _with_upgrade(
        random, replace(plan, faults=faults, snapshots_kept=random["snapshots_kept"].choice((1, 2))), 200_000)


@by_name
def outdated_plan(random: Draws) -> Plan:
    """Draw a plan in which an older program is connected to followers when they learn of a higher level."""
    return replace(
        runbook_plan(random), replicas=random["replicas"].choice((3, 3, 5)),
        program_level=LEVEL_MIN,
        faults={"hidden_rollback": 200_000, "crash": 1_500_000, "reset": 800_000},
    )  # fmt: skip


@by_name
def bootstrap_plan(random: Draws) -> Plan:
    """Draw a plan in which each start has --new: the first one, and those on wiped disks, also of a majority."""
    plan = replace(
        runbook_plan(random), replicas=random["replicas"].choice((2, 3, 3, 3, 5)), doomed=random.happens("doomed", 0.5))
    faults = {"backup": 400_000, "crash": 800_000}
    if plan.doomed:
        faults["wipe_majority"] = 1_000_000
    else:
        faults |= {"emptied_dir": 600_000, "power": 1_000_000, "double_failover": 1_000_000, "recover": 1_500_000}
    return _with_new(replace(plan, faults=faults))


@by_name
def slips_plan(random: Draws) -> Plan:
    """Draw a plan in which a clumsy operator restores, recovers, wipes and moves replicas, with old files."""
    return replace(runbook_plan(random), replicas=1, clients=1, faults={}, slips=10)


@by_name
def repairs_plan(random: Draws) -> Plan:
    """Draw a plan in which a clumsy operator grows, restores, copies and repairs a cluster."""
    return replace(slips_plan(random), slips=0, repairs=8)


@by_name
def members_plan(random: Draws) -> Plan:
    """Draw a plan in which the members change all the time, among any other faults, and under a light load."""
    draw = random["under members"].choices(
        (draw_plan, disk_plan, snapshots_plan, runbook_plan, upgrade_plan, rollback_plan, clocks_plan, restart_plan,
         mixed_plan, bootstrap_plan, memory_plan, torn_tail_plan), (12, 2, 2, 2, 1, 1, 1, 1, 1, 1, 1, 1))[0]
    plan = draw(random)
    plan = replace(
        plan, clients=3, readers=min(plan.readers, 1), pipeline=min(plan.pipeline, 3), think_us=plan.lease_us // 3,
        arrival_us=plan.lease_us // 3, value_bytes=min(plan.value_bytes, 3000 if plan.zeros else 300), doomed=False)
    return _with_changes(random, plan)


@by_name
def changes_plan(random: Draws) -> Plan:
    """Draw a plan like `failover` in which one change of members follows the other, with faults aimed at them."""
    replicas = random["replicas"].choice((1, 3, 3, 5))
    others = ("emptied_dir", "rot", "disk_rollback", "power", "sigterm", "double_failover", "failover", "recover")
    return replace(
        failover_plan(random), replicas=replicas, drift_ppm=(0,) * replicas, wall_offset_ms=(0,) * replicas, clients=3,
        readers=1, pipeline=2, think_us=40_000, fsync="always",
        snapshot_us=random["snapshot_us"].choice((0, 0, 300_000)), segment_bytes=16 << 10,
        faults={
            "change_members": 30_000, "disturb_change": random["disturb_change"].choice((100_000, 500_000)),
            "oversleep": 1_000_000, "removed_returns": 500_000, random.one_of("other", others): 600_000},
    )  # fmt: skip


@by_name
def settings_plan(random: Draws) -> Plan:
    """Draw a plan in which the fsync policy and the batch limits change among power losses, and followers lag."""
    replicas = random["replicas"].choice((3, 3, 5))
    others = ("crash", "sigterm", "double_failover", "cut_link", "outage", "disk_hang", "change_members", "backup")
    two = random["others"].sample(others, 2)
    return replace(
        failover_plan(random), replicas=replicas, drift_ppm=(0,) * replicas, wall_offset_ms=(0,) * replicas, clients=3,
        readers=1, pipeline=2, think_us=10_000, fsync=random["fsync"].choice(("always", "never")),
        segment_bytes=16 << 10, snapshot_us=random["snapshot_us"].choice((0, 300_000)),
        disk_us=random["disk_us"].choice(((200, 4000), (200, 20_000))),
        faults={"retune": 100_000, "power_retuned": 1_000_000, **dict.fromkeys(two, 1_000_000)},
    )  # fmt: skip


@by_name
def trials_plan(random: Draws) -> Plan:
    """Draw a plan like `settings_plan` in which most changes are trials, and also limit the requests of a batch."""
    plan = settings_plan(random)
    return replace(plan, pipeline=4, faults=plan.faults | {"retune": 1_500_000, "trial": 700_000})


@by_name
def syncs_plan(random: Draws) -> Plan:
    """Draw a plan in which clients ask which disks have synced, while the fsync policy changes and followers lag."""
    plan = settings_plan(random)
    others = random["others beside syncs"].sample(
        ("crash", "double_failover", "cut_link", "disk_hang", "isolate_master"), 2)
    return replace(
        plan, fsync=random["fsync"].choice(("always", "never", "interval:200")), snapshot_us=0, segment_bytes=1 << 20,
        operators_us=10_000, faults={"retune": 400_000, "trial": 1_500_000, **dict.fromkeys(others, 1_000_000)})


@by_name
def service_plan(random: Draws) -> Plan:
    """Draw a plan whose clients use the commands that Python answers, beside slow disks and isolated masters."""
    replicas = random["replicas"].choice((3, 3, 5))
    slow = [1] * replicas
    slow[random["slow"].randrange(replicas)] = random["how slow"].choice((4, 12))
    others = random["others"].sample(("crash", "sigterm", "cut_link", "partition", "failover", "reset"), 2)
    return replace(
        failover_plan(random), replicas=replicas, drift_ppm=(0,) * replicas, wall_offset_ms=(0,) * replicas, clients=3,
        readers=0, pipeline=2, think_us=10_000, fsync="always", patience_us=random["patience_us"].choice((0, 360_000)),
        slow=tuple(slow), operators_us=10_000,
        faults={"isolate_master": 700_000, "disk_hang": 500_000, **dict.fromkeys(others, 1_500_000)},
    )  # fmt: skip


@by_name
def late_wait_plan(random: Draws) -> Plan:
    """Draw a plan like `service`, in which clients wait for copies at a master that has been replaced."""
    same = (0,) * 5
    return replace(
        service_plan(random), replicas=5, drift_ppm=same, wall_offset_ms=same, slow=(), patience_us=0,
        faults={"fall_behind": 300_000})


def _as_cluster(random: Draws, plan: Plan) -> Plan:
    lease_s = plan.lease_us / 1e6
    return replace(
        plan, cells=random["cells"].choice((2, 3, 3)), redirect=0, fsync="always", segment_bytes=1 << 20,
        think_us=plan.lease_us // 2, scripts=random["scripts"].choice((0.0, 0.5)),
        snapshot_us=random["snapshot_us"].choice((0, 0, 1_000_000)),
        fill_bytes=random["fill_bytes"].choice((0, 0, 0, 20_000, 5 * SNAPSHOT_CHUNK_BYTES // 4)),
        loss=min(plan.loss, 0.05), snapshot_step_us=random["snapshot_step_us"].choice((100, 2000, 20_000)),
        wall_offset_ms=tuple(max(-100, min(ms, 100)) for ms in plan.wall_offset_ms),
        limits={
            "cluster_poll_s": 2 * lease_s, "cluster_call_s": 2 * lease_s, "cluster_retry_s": lease_s / 4,
            "move_silence_s": random["move_silence_s"].choice((1, 4)) * lease_s,
            "move_part_bytes": random["move_part_bytes"].choice((100, 1000, 256 << 10)),
            "move_bytes": random["move_bytes"].choice((20_000, 256 << 20, 256 << 20)), "part_bytes": 16 << 10},
    )  # fmt: skip


@by_name
def cluster_plan(random: Draws) -> Plan:
    """Draw a plan in which slots move between cells, each of which has any mix of faults."""
    plan = _as_cluster(random, _draw_mix(random, {1: 3, 3: 6, 5: 1}, DRAWN))
    plan = replace(plan, faults={kind: 2 * mean for kind, mean in plan.faults.items()})
    if random.happens("hand-overs", HAND_OVER_SHARE):
        plan.faults["failover"] = 8 * plan.lease_us
    return _with_changes(random, plan) if random.happens("members", MEMBERS_SHARE / 2) else plan


@by_name
def troubled_moves_plan(random: Draws) -> Plan:
    """Draw a plan like `moves` in which the replicas crash, and their clocks step."""
    return replace(moves_plan(random), faults={"crash": 500_000, "walls_set": 1_000_000})


@by_name
def moves_plan(random: Draws) -> Plan:
    """Draw a plan like `cluster` with many moves: cells have one replica, and only the calls between them fail."""
    plan = replace(failover_plan(random), replicas=1, faults={}, drift_ppm=(0,), wall_offset_ms=(0,))
    return replace(_as_cluster(random, plan), think_us=30_000, fill_bytes=0)


@by_name
def copies_plan(random: Draws) -> Plan:
    """Draw a plan in which a witness copies snapshots all the time: disks fill up, or settings and clocks change."""
    witnesses = (random["witness"].randint(1, 3),)
    if random.happens("small disks", 0.3):
        return replace(small_disk_plan(random), witnesses=witnesses)
    faults = {"retune": 300_000, "walls_set": 1_500_000, "power_retuned": 800_000, "crash": 500_000}
    return replace(
        compaction_plan(random), replicas=3, drift_ppm=(0,) * 3, wall_offset_ms=(-3_600_000,) * 3, lossy=False,
        witnesses=witnesses, segment_bytes=4096, snapshots_kept=random["kept"].choice((1, 2)),
        faults=faults | {"disk_hang": 800_000, "disk_full": 1_500_000})


@by_name
def witness_plan(random: Draws) -> Plan:
    """Draw another plan, and make witnesses of some of its founders."""
    plans = (
        *[draw_plan] * 6, *[copies_plan] * 2, snapshots_plan,
        compaction_plan, small_disk_plan, disk_plan, disk_full_plan, lossy_plan,
        bit_rot_plan, lost_snapshot_plan, hand_over_plan, pushes_plan, settings_plan, stepping_plan, blackout_plan,
        members_plan, runbook_plan, divergence_plan, partitions_plan, proxy_plan, service_plan, sub_leases_plan,
    )  # fmt: skip
    plan = random["under a witness"].choice(plans)(random)
    if plan.replicas < 3:
        plan = failover_plan(random)
    count = random["witnesses"].randint(1, (plan.replicas - 1) // 2)
    faults = {kind: mean for kind, mean in plan.faults.items() if kind not in ("upgrade", "downgrade", "finish")}
    return replace(
        plan, witnesses=tuple(sorted(random["which"].sample(range(1, plan.replicas + 1), count))), faults=faults,
        program_level=LEVEL_MAX, places_max=random["places_max"].choice((2, 8, 64)), slips=0,
        turns=random["turns"].choice((0.0, 0.0, 0.3)) * (not plan.pushes_us and not plan.watchers),
        snapshot_us=plan.snapshot_us or random["witness snapshots"].choice((0, 300_000, 1_000_000)))


PLANS: dict[str, Callable[[Random], Plan]] = {"swarm": draw_plan}
PLANS.update((draw.__name__.removesuffix("_plan"), draw) for draw in (
    hand_over_plan, troubled_hand_over_plan,
    basic_plan, failover_plan, lossy_plan, restart_plan, boost_plan, drift_plan, targeted_plan, disk_plan,
    majority_loss_plan, fragments_plan, stale_master_plan, hang_plan, large_plan, mixed_plan, clocks_plan,
    large_cell_plan, open_loop_plan, partitions_plan, bulk_plan, backpressure_plan, malformed_plan, busy_plan,
    bit_rot_plan, disk_full_plan, duel_plan, disconnect_plan, vm_pause_plan, rollback_plan, torn_blocks_plan,
    torn_tail_plan, snapshots_plan, compaction_plan, memory_plan, divergence_plan, memory_full_plan, sessions_plan,
    watches_plan, steady_plan, small_disk_plan, distant_plan, runbook_plan, upgrade_plan, bootstrap_plan,
    members_plan, changes_plan, sub_leases_plan, masked_plan, lost_snapshot_plan, outdated_plan, scripts_plan,
    pushes_plan,
    proxy_plan, feed_plan, collections_plan, queues_plan, slips_plan, late_nack_plan, stale_value_plan,
    long_steps_plan, troubled_long_steps_plan, script_reads_plan, eviction_plan, cluster_plan, moves_plan,
    stepping_plan, troubled_moves_plan, uncopied_clocks_plan, repairs_plan, settings_plan, blackout_plan,
    remedies_plan, service_plan, trials_plan, syncs_plan, tight_cache_plan, zeroes_plan, late_wait_plan,
    long_entries_plan, lying_disk_plan, forgotten_master_plan, witness_plan, copies_plan,
))  # fmt: skip
