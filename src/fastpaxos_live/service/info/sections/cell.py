"""The section of INFO about the whole cell."""

from collections import Counter
from urllib.parse import quote, quote_from_bytes

from ....spec.formats import LEARNER, RETURNING, VOTER
from ..fields import Field, Fields, Section, Series
from ..view import View, follower_lag
from .common import UNKNOWN, by, names

STANDINGS = {VOTER: "voter", RETURNING: "returning", LEARNER: "learner"}

MAY_LOSE = {
    "always": "nothing",
    "interval": "what a majority of machines acknowledged within the interval before they crash",
    "never": "what a majority of machines has not written back when they crash",
}


def _file_settings(view: View) -> dict[tuple[str, ...], int]:
    logged = {row.name for row in view.settings}
    return {(row.name, row.value): 1 for row in view.file_settings if row.name not in logged}


def _large_settings(view: View) -> str | None:
    limits = view.cell.limits
    sizes = f"value_bytes_max={limits.value_bytes_max},request_bytes_max={limits.request_bytes_max}"
    return f"{sizes},election_timeout_ms={view.cell.lease.election_timeout_ms}" if limits.takes_large else None


def _members(view: View) -> Fields:
    return {
        f"member{number}": (
            f"name={member.name},client={member.client},peer={member.peer},admin={member.admin},"
            f"standing={STANDINGS[member.standing]}{',witness=1' * member.witness}"
        )
        for number, member in enumerate(view.cell.replicas, 1)
    }


def _active_replicas(view: View) -> Fields:
    # `status` and the archiver of 0.8.0 read the second name, also during an upgrade.
    return dict.fromkeys(("active_replicas", "heard"), names(view, view.status["heard"]) if view.is_master else UNKNOWN)


def _readers(view: View) -> Fields:
    return {
        f"reader{number}": (
            f"host={who.host},user={quote(who.user[:64])},path={who.path},version={who.version},level={reader.level},"
            f"idle={age_s}"
        )
        for number, (who, reader, age_s) in enumerate(view.readers.recent() if view.readers else (), 1)
    }


def _preferred(view: View) -> str | None:
    standing = next((STANDINGS[each.standing] for each in view.cell.replicas if each.name == view.cell.prefer), "none")
    return view.cell.prefer and f"name={view.cell.prefer},standing={standing}"


def _causes(view: View) -> Fields:
    return {
        f"cause{number}": (
            f"kind={cause.kind},severity={cause.severity},replicas={' '.join(cause.replicas)},text={cause.text},"
            f"remedy={cause.remedy}"
        )
        for number, cause in enumerate(view.assessment.causes, 1)
    }


def _count_causes(view: View) -> Counter[tuple[str, ...]]:
    return Counter((cause.kind, cause.severity, " ".join(cause.replicas)) for cause in view.assessment.causes)


def _known(number: int | None) -> object:
    return UNKNOWN if number is None else number


cell_section = Section(
    "Cell",
    Field("cell", lambda v: v.cell.name, "The cell's name."),
    Field("cell_id", lambda v: f"{v.cell.id:#018x}", "The cell's id."),
    Field(
        "generation", lambda v: v.generation, "A number that starts at 0, and rises with each `recover` and `restore`."
    ),
    Field("master", lambda v: v.master.name if v.master else "", "The master's name; empty while none is known."),
    Field(
        "preferred_master",
        _preferred,
        "The `name` and `standing` of the replica in `[cell] prefer`, if that is set. The standing is `none` if no "
        "member has that name.",
    ),
    Field(
        "level",
        lambda v: v.levels.current,
        "The cell's level, at the last entry that this replica has applied.",
        metric="fastpaxos_level",
    ),
    Field(
        "level_needed",
        lambda v: v.levels.needed,
        "The level that a release must support to open this replica's data. It is above `level` while an upgrade is "
        "being finished.",
    ),
    Field(
        "readers",
        lambda v: len(v.readers.recent()) if v.readers else 0,
        "How many programs have read this replica's files in the last 25 hours, such as the archiver and `backup`.",
    ),
    Field(
        "readerN",
        _readers,
        "The `host`, `user`, `path`, `version` and `level` of each, and the seconds since its last request (`idle`). "
        "One that states no version has the cell's level.",
    ),
    Field(
        "members",
        lambda v: len(v.cell.replicas),
        "The number of replicas, learners included.",
        metric="fastpaxos_members",
    ),
    Field(
        "witness",
        lambda v: 1 if v.me.witness else None,
        "1 at a [witness](../operate/members.md#witnesses), and absent at a full replica.",
        metric="fastpaxos_witness",
    ),
    Field("quorum", lambda v: v.status["quorum"], "The number of replicas in a majority.", metric="fastpaxos_quorum"),
    Field("reads", lambda v: v.cell.reads, "How [reads stay current](../develop/connect.md#faster-reads)."),
    Field(
        "fsync",
        lambda v: v.fsync,
        "The fsync policy in force at this replica.",
        series=(Series("fastpaxos_fsync_policy", ("policy",), lambda v: {(v.fsync,): 1}),),
    ),
    Field(
        "fsync_may_lose",
        lambda v: MAY_LOSE[v.fsync.partition(":")[0]],
        "The acknowledged writes that may be lost under this policy.",
    ),
    Field(
        "settings_of_cell",
        lambda v: ",".join(f"{row.name}={row.value}" for row in v.settings),
        "The settings that were [changed at run time](../operate/configure.md#settings-of-the-cell), as `name=value`.",
    ),
    Field(
        "settings_replaced",
        lambda v: ",".join(f"{row.name}={row.own}" for row in v.settings),
        "The values that this replica's file, or the defaults, give the settings in `settings_of_cell`.",
    ),
    Field(
        "settings_of_file",
        lambda v: ",".join(f"{row.name}={row.value}" for row in v.file_settings),
        "The settings of the cell that this replica takes from its table `[redis]`, and with a policy that evicts also "
        "`maxmemory`. All replicas should show the same.",
        series=(Series("fastpaxos_file_setting", ("name", "value"), _file_settings),),
    ),
    Field(
        "settings_of_trial",
        lambda v: ",".join(f"{row.name}={row.value}" for row in v.trial_settings),
        "The settings that hold for the time of a [trial](../operate/configure.md#trials).",
    ),
    Field(
        "settings_of_large_values",
        _large_settings,
        "The settings that must suit [large values](limits.md#large-values). Without those, the field is absent.",
    ),
    Field(
        "founds_second_cell",
        lambda v: 1 if v.founds_second_cell else None,
        "1 if the replica runs with `--new`, and its file lists a minority of "
        "[the voters](../operate/members.md#replicas-that-run-with---new). Otherwise the field is absent.",
    ),
    Field(
        "users_without_backup",
        lambda v: ",".join(f"{quote_from_bytes(name)}=sync" for name in v.without_backup()) or None,
        "Up to eight users that may read all data, but lack [a right for a "
        "backup](../operate/security.md#own-commands), "
        "as `name=right`. Names are encoded as in a URL. Without such a user, the field is absent.",
    ),
    Field(
        "failures_configured",
        lambda v: v.assessment.configured,
        "How many replicas may fail if all are healthy.",
        metric="fastpaxos_failures_configured",
    ),
    Field(
        "failures_tolerated",
        lambda v: _known(v.assessment.tolerated),
        "How many more replicas [may fail right now](../operate/health.md#failures-tolerated). It is `unknown` at a "
        "follower that has no report from its master.",
        metric="fastpaxos_failures_tolerated",
    ),
    Field(
        "host_failures_tolerated",
        lambda v: _known(v.assessment.hosts_tolerated),
        "How many more whole machines may fail right now. It is `unknown` unless the machine of each voter is known.",
        metric="fastpaxos_host_failures_tolerated",
    ),
    Field("causes", lambda v: len(v.assessment.causes), "How many `causeN` fields follow."),
    Field(
        "causeN",
        _causes,
        "One field for each [finding](../operate/health.md#findings), with its `kind`, `severity`, `replicas` "
        "(separated by spaces), `text` and `remedy`.",
        series=(Series("fastpaxos_causes", ("kind", "severity", "replicas"), _count_causes),),
    ),
    Field(
        "active_replicas",
        _active_replicas,
        "The master, and the followers that answered it within one lease. `unknown` except at the master.",
    ),
    Field(
        "lagging",
        lambda v: names(v, v.status["lagging"]) if v.is_master else UNKNOWN,
        "Active followers that lack entries committed more than two seconds or eight leases ago, whichever is "
        "longer; they do not count in `failures_tolerated`. `unknown` except at the master.",
    ),
    Field(
        "follower_lag",
        lambda v: ",".join(f"{name}={lag}" for name, lag in follower_lag(v).items()) or None,
        "At the master, how many committed entries each follower has not yet reported as durable. A follower that this "
        "master has never heard is left out.",
        series=(by("follower", "fastpaxos_follower_lag_instances", follower_lag),),
    ),
    Field(
        "memberN",
        _members,
        "The name and addresses of each replica, and its `standing`: `voter`, `learner`, or `returning` after a "
        "recovery. N counts from 1, and is not the id.",
    ),
)
