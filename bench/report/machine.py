"""The conditions that figures depend on: the machine, its disk, the versions."""

import os
import platform
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from importlib.metadata import PackageNotFoundError, version
from itertools import islice
from pathlib import Path
from typing import Any

import fastpaxos_live
from fastpaxos_live import busy_machine
from fastpaxos_live.text import escape

from ..places import CHECKOUT
from ..systems import builds, hardware

SYNC_SAMPLES = 200
SYNC_BYTES = 512  # a small append, as from a write of one client
SYNC_FILE_BYTES = 4 << 20
_SETTLE_S = 1.0  # for the kernel to clean up after an earlier benchmark
_BESIDE_REDIS = ("quick", "scripts", "tls", "recovery", "latency", "load-compare")  # they run the redis-server of PATH


def describe(directory: Path) -> dict[str, Any]:
    """Describe the machine, and the disk that holds `directory`."""
    busy_share = lasting_busy_share()
    p50, p99 = hardware.sync_latency_us() if hardware.sync_ms() else sync_latency_us(directory)
    return {
        "system": f"{platform.system()} {platform.release()} {platform.machine()}",
        "processor": processor(),
        "processors": os.cpu_count(),
        "memory_bytes": os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES"),
        "busy_share": busy_share,
        "file_system": file_system(directory),
        "directory": str(directory.resolve()),
        "device": _mount_of(directory)[0],
        "fdatasync_us_p50": p50,
        "fdatasync_us_p99": p99,
        "python": platform.python_version(),
        "fastpaxos_live": fastpaxos_live.__version__,
        "build": builds.kind(),
        "cython": _cython(),
        "uvloop": version("uvloop"),
        "redis_server": first_line("redis-server", "--version"),
        "redis_benchmark": first_line("redis-benchmark", "--version"),
    } | ({"emulated_sync_ms": hardware.sync_ms()} if hardware.sync_ms() else {})


def emulation(result: dict[str, Any]) -> str:
    """Return what was emulated in a run, as a remark; "" if nothing was."""
    settings = result["settings"] if isinstance(result["settings"], dict) else {}
    parts = {
        "a disk for each process with syncs of {:g} ms": result["machine"].get("emulated_sync_ms"),
        "a round trip of {:g} ms between replicas": settings.get("delay_ms"),
    }
    said = [text.format(ms) for text, ms in parts.items() if isinstance(ms, int | float) and ms]
    return f"emulated: {', and '.join(said)}" if said else ""


def build(result: dict[str, Any]) -> str:
    """Return how the core was compiled, as the end of a line; "" if the result does not know, or names its builds."""
    kind, settings = result["machine"].get("build"), result["settings"]
    return f", compiled {kind}" if kind and not (isinstance(settings, dict) and settings.get("builds")) else ""


def lasting_busy_share() -> float:
    # Call it while no process of the benchmark runs. What an earlier one left to the kernel passes: so look twice.
    if not busy_machine.remark(share := busy_machine.share()):
        return share
    time.sleep(_SETTLE_S)
    return busy_machine.share()


def busy_remark(result: dict[str, Any]) -> str:
    # Returns "" for a quiet machine, and for a result of a release that did not look.
    share = result["machine"].get("busy_share")
    return busy_machine.remark(share) if isinstance(share, int | float) else ""


def rival_versions(result: dict[str, Any]) -> dict[str, str]:
    """Return the versions of the other products that a run measured, by product; not those merely installed."""
    kind, settings = result["kind"], result["settings"] if isinstance(result["settings"], dict) else {}
    if kind == "peers" and isinstance(versions := settings.get("versions"), dict):
        named = {name.removesuffix(" alone"): str(text) for name, text in versions.items() if text and name != "h2load"}
        return {name: text if name in text.lower() else f"{name} {text}" for name, text in named.items()}
    if kind in ("collections", "beside"):
        redis = settings.get("redis")
    else:
        ran = "distance" not in result or any(str(row.get("name")).startswith("redis") for row in result["rows"])
        redis = result["machine"].get("redis_server") if kind in _BESIDE_REDIS and ran else ""
    return {"redis": str(redis).partition(" sha=")[0]} if redis else {}


def beside(result: dict[str, Any]) -> str:
    # Returns the end of a line about the run.
    return f"; beside {', '.join(rivals.values())}" if (rivals := rival_versions(result)) else ""


def _cython() -> str:
    try:
        return version("cython")
    except PackageNotFoundError:  # pip builds a wheel in an environment of its own
        return "unknown"


def processor() -> str:
    """Return the model of the first processor."""
    for line in Path("/proc/cpuinfo").read_text().splitlines():
        if line.startswith("model name"):
            return line.split(":", 1)[1].strip()
    return platform.processor()


def file_system(directory: Path) -> str:
    """Return the type of the file system that holds `directory`."""
    return _mount_of(directory)[2]


def _mount_of(directory: Path) -> list[str]:
    # Returns the device, the mount point and the type. Of two mounts in one place, the later one counts.
    lines = os.fsdecode(Path("/proc/mounts").read_bytes()).splitlines()
    mounts = [[word.replace("\\040", " ") for word in line.split(" ")[:3]] for line in reversed(lines)]
    return max((one for one in mounts if directory.resolve().is_relative_to(one[1])), key=lambda one: len(one[1]))


def place(result: dict[str, Any]) -> str:
    """Return the directory and the device that a run measured, as the end of a line; "" for a result of a release."""
    directory, device = (result["machine"].get(key) for key in ("directory", "device"))
    return escape(f", in {directory} on {device}") if directory else ""


def sync_latency_us(directory: Path) -> tuple[int, int]:
    """Return the median and 99th percentile of a small append with fdatasync to a preallocated file."""
    with tempfile.TemporaryDirectory(prefix="sync-", dir=directory) as own:
        samples = [taken // 1000 for taken in islice(syncs_ns(Path(own, "sync"), SYNC_BYTES), SYNC_SAMPLES)]
    return int(statistics.median(samples)), sorted(samples)[SYNC_SAMPLES * 99 // 100]


def syncs_ns(path: Path, size: int) -> Iterator[int]:
    """Yield the nanoseconds of each append with fdatasync, forever; a full file starts from the beginning."""
    data, place = b"x" * size, 0
    with path.open("wb", buffering=0) as file:
        file.write(bytes(SYNC_FILE_BYTES))
        os.fsync(file)
        while True:
            since = time.perf_counter_ns()
            os.pwrite(file.fileno(), data, place)
            os.fdatasync(file)
            yield time.perf_counter_ns() - since
            place = place + size if place + 2 * size <= SYNC_FILE_BYTES else 0


def commit() -> str:
    """Return the commit of the checkout, marked if files differ from it; "" outside a checkout."""
    if CHECKOUT is None:
        return ""
    commit = first_line("git", "-C", str(CHECKOUT), "rev-parse", "HEAD")
    changed = first_line("git", "-C", str(CHECKOUT), "status", "--porcelain")
    return f"{commit}-changed" if commit and changed else commit


def first_line(*command: str) -> str:
    """Return the first line that a command prints; "" if it fails or does not exist."""
    try:
        done = subprocess.run(command, capture_output=True, text=True)
    except OSError:
        return ""
    return done.stdout.partition("\n")[0] if done.returncode == 0 else ""


def lines(result: dict[str, Any]) -> list[str]:
    """Return the lines to print below the table of any result."""
    facts = result["machine"]
    disk = "emulated disk" if "emulated_sync_ms" in facts else facts["file_system"]
    cython = f", Cython {facts['cython']}" * (facts["cython"] != "unknown")
    commit = f", commit {result['commit']}" * bool(result["commit"])
    return [
        *filter(None, [emulation(result)]),
        f"{facts['processors']} x {facts['processor']}, {facts['memory_bytes'] / 2**30:.0f} GiB, {facts['system']}",
        f"{disk}, fdatasync of a small append: {facts['fdatasync_us_p50']} us (p99 {facts['fdatasync_us_p99']} us)"
        + place(result),
        f"Python {facts['python']}{cython}, uvloop {facts['uvloop']}{beside(result)}",
        f"fastpaxos_live {facts['fastpaxos_live']}{build(result)}{commit}",
    ]


def processor_seconds(pid: int) -> float:
    """Return the user and system time of a process so far, with its threads and the children that have ended."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    # The clock of clock_getcpuclockid(3): the ticks of /proc are longer than the work in a short window.
    return time.clock_gettime(~pid << 3 | 2) + sum(map(int, fields[13:15])) / os.sysconf("SC_CLK_TCK")


def resident_bytes(pid: int) -> int:
    """Return the resident memory of a process."""
    status = Path(f"/proc/{pid}/status").read_text()
    return next(int(line.split()[1]) << 10 for line in status.splitlines() if line.startswith("VmRSS"))
