"""The sections of INFO about the process: Server, CPU and Modules."""

from .... import __version__
from ..fields import Field, Section, Series
from ..view import View
from .common import AS_IN_REDIS, constants


def _cpu(name: str, attribute: str) -> Field:
    metric = f"redis_{name.removeprefix('used_')}_seconds_total"
    return Field(name, lambda v: f"{getattr(v.usage, attribute):.6f}", AS_IN_REDIS, metric=metric)


def _mode(view: View) -> str:
    return "standalone" if view.is_standalone else "cluster"


def _instance(view: View) -> dict[tuple[str, ...], float]:
    role = "master" if view.is_master else "slave"
    return {
        (
            role,
            view.values["redis-version"],
            _mode(view),
            str(view.me.client.port),
            view.counters.run_id,
            view.values["maxmemory-policy"],
        ): 1
    }


server_section = Section(
    "Server",
    Field(
        "redis_version",
        lambda v: v.values["redis-version"],
        "The value of `[redis] version`.",
        series=(
            Series(
                "redis_instance_info",
                ("role", "redis_version", "redis_mode", "tcp_port", "run_id", "maxmemory_policy"),
                _instance,
            ),
        ),
    ),
    Field("redis_build_id", lambda _: __version__, "This program's version."),
    Field(
        "redis_mode",
        _mode,
        "`cluster`, even for a single cell, unless the cell is set to look "
        "[`standalone`](../develop/connect.md#looking-like-one-server).",
    ),
    Field("fastpaxos_version", lambda _: __version__, "This program's version."),
    Field(
        "level_supported",
        lambda v: v.levels.supported,
        "The highest level that this program supports.",
        metric="fastpaxos_level_supported",
    ),
    Field("os", lambda v: v.system.process.os, AS_IN_REDIS),
    Field("arch_bits", lambda v: v.system.process.address_bits, AS_IN_REDIS),
    Field("process_id", lambda v: v.system.process.id, AS_IN_REDIS),
    Field("run_id", lambda v: v.counters.run_id, AS_IN_REDIS),
    Field("tcp_port", lambda v: v.me.client.port, AS_IN_REDIS),
    Field(
        "tls",
        lambda v: "off" if v.cell.tls_dir is None else "optional" if v.cell.tls_optional else "required",
        "Whether connections use [TLS](../operate/tls.md): `off`, `optional` or `required`.",
    ),
    Field(
        "tls_certificate_days_left",
        lambda v: v.certificate_days,
        "Whole days until this replica's certificate or its CA expires; only with TLS.",
        metric="fastpaxos_tls_certificate_left_seconds",
    ),
    Field(
        "tls_certificate_due",
        lambda v: None if v.certificate_days is None else int(v.is_certificate_due),
        "1 if the certificate or its CA is in its last 30 days, or in the last quarter of its lifetime if that is "
        "shorter.",
        metric="fastpaxos_tls_certificate_due",
    ),
    Field(
        "secret_step",
        lambda v: v.secret_step,
        "The step of a [change of the secret](../operate/security.md#changing-the-secret): `begin` or `switch`. It "
        "is shown only while this replica accepts two secrets.",
        series=(
            Series("fastpaxos_secret_step", ("step",), lambda v: {(str(v.secret_step),): 1} if v.secret_step else {}),
        ),
    ),
    Field("server_time_usec", lambda v: v.system.wall_ns() // 1000, AS_IN_REDIS),
    Field("uptime_in_seconds", lambda v: v.uptime_s, AS_IN_REDIS, metric="redis_uptime_in_seconds"),
    Field("uptime_in_days", lambda v: v.uptime_s // 86400, AS_IN_REDIS),
    *constants(hz=10, configured_hz=10),
    Field("config_file", lambda v: v.cell.path, AS_IN_REDIS),
    Field(
        "log_lines_dropped",
        lambda v: v.system.lines_dropped(),
        "Log lines dropped because stderr was blocked.",
        metric="fastpaxos_log_lines_dropped_total",
    ),
)
cpu_section = Section(
    "CPU",
    _cpu("used_cpu_sys", "system_s"),
    _cpu("used_cpu_user", "user_s"),
    _cpu("used_cpu_sys_children", "children_system_s"),
    _cpu("used_cpu_user_children", "children_user_s"),
    Field(
        "io_threads",
        lambda v: v.io_threads.count_in_use,
        "How many [threads](../measure/tune.md#io-threads) serve clients' sockets, counting the loop's.",
        metric="fastpaxos_io_threads",
    ),
    Field(
        "io_threads_suggested",
        lambda v: v.io_threads.suggested,
        "A better value for `io-threads`, while the loop is saturated and cores are idle; otherwise 0.",
        metric="fastpaxos_io_threads_suggested",
    ),
    Field(
        "io_threaded_reads_processed",
        lambda v: v.io_threads.reads,
        "The I/O threads' reads from clients.",
        metric="redis_io_threaded_reads_processed_total",
    ),
    Field(
        "io_threaded_writes_processed",
        lambda v: v.io_threads.sends,
        "The I/O threads' sends to clients.",
        metric="redis_io_threaded_writes_processed_total",
    ),
    Field(
        "io_uring",
        lambda v: v.io_threads.ring,
        "`on` while the loop [serves many clients in one system call](../measure/tune.md#the-kernel), `refused` if the "
        "kernel does not allow that, and otherwise `off`.",
    ),
    Field(
        "event_loop",
        lambda v: v.system.process.event_loop or None,
        "`uvloop`, which has an io_uring of its own if the kernel allows that, or `asyncio` if the file forbids one.",
    ),
    Field(
        "huge_pages",
        lambda v: "on" if v.system.process.has_huge_pages else "off",
        "`off` if the kernel gives this process no [transparent huge pages](../measure/tune.md#the-kernel).",
    ),
    Field(
        "io_uring_operations",
        lambda v: v.io_threads.ring_jobs,
        "Reads and sends that were made through io_uring.",
        metric="fastpaxos_io_uring_operations_total",
    ),
)
modules_section = Section("Modules")
