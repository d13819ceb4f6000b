"""A new operator follows docs/operate/deploy.md and docs/operate/upgrade.md, command by command."""

import json
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest
import redis
from tests.deploy.files import DEPLOY, Unit, blocks, steps
from tests.deploy.machines import Network, innermost, stop
from tests.deploy.site import HOME, USER, Site, type_line
from tests.deploy.systemd import UNIT
from tests.kit.programs import require_tool
from tests.kit.releases import release_env
from tests.releases.recorded import RELEASED_LEVELS

from fastpaxos_live import __version__
from fastpaxos_live.spec.levels import LEVEL_MAX, LEVEL_MIN, RELEASES
from fastpaxos_live.testing import wait_until

pytestmark = pytest.mark.long

DATA = "/var/lib/fastpaxos"
PASSWORD = "/etc/fastpaxos/password"
BACKUPS = "/var/backups/fastpaxos"


def follow(site: Site, page: str, heading: str) -> str:
    (block,) = steps(page, heading)
    return site.follow(block)


@pytest.fixture
def site(network: Network) -> Site:
    """Return a cell under the unit, with a key."""
    made = Site(network)
    follow(made, "operate/deploy.md", "With systemd")
    made.write("first")
    return made


def lose_disk(site: Site, name: str) -> None:
    """Cut the power, and put in a new file system."""
    site.services[name].stop(signal.SIGKILL)
    site.machines[name].run(f"rm -r {DATA}; mkdir {DATA}; mkdir -m 700 {DATA}/lost+found")


def check_no_exits(site: Site) -> None:
    assert [code for service in site.services.values() for code in service.exits] == []


def test_two_commands_make_a_cell_and_the_same_line_replaces_a_disk(network: Network) -> None:
    require_tool("redis-cli")
    site = Site(network)
    _, start, use = steps("operate/deploy.md", "On several machines")
    site.follow(start)
    site.follow(use)
    for process in site.foreground.values():
        with open(f"/proc/{innermost(process)}/status") as status:
            assert not re.search(r"^Uid:.*\b0\b", status.read(), re.M)
    site.write("first")
    assert site.ask("db2", "SAVE") and site.ask("db3", "SAVE") and site.ask("db1", "SAVE")
    for name, machine in site.machines.items():  # in the end, no disk of the first start is left
        stop(site.foreground[name], signal.SIGKILL)
        machine.run(f"rm -r cell/data-{name}", user=USER, cwd=HOME)
        site.type(name, start[-1])
        site.follow(use[:1])
        site.write(f"after {name}")
    site.check_written()
    assert [stop(process) for process in site.foreground.values()] == [0, 0, 0]


def test_a_cluster_under_the_template_unit(network: Network) -> None:
    site = Site(network)
    follow(site, "operate/deploy.md", "A cluster with systemd")
    cluster = json.loads(type_line(site.machines["db1"], "fastpaxos-live status --json db2:7002"))["cluster"]
    assert [(cell["slot_count"], cell["failures_tolerated"]) for cell in cluster["cells"]] == [(8192, 1)] * 2
    assert cluster["problems"] == []
    check_no_exits(site)


def test_a_lost_disk(site: Site) -> None:
    with site.load():
        lose_disk(site, "db2")
        follow(site, "operate/recover.md", "A lost disk")
    site.services["db1"].stop(signal.SIGKILL)  # so the new disk must vote
    assert wait_until(lambda: site.ask("db2", "GET", "first"), "a read without db1") == b"first"
    check_no_exits(site)


def test_two_lost_disks_do_not_make_an_empty_store(site: Site) -> None:
    def check_refusals(*names: str) -> None:
        for name in names:
            with pytest.raises(redis.exceptions.ClusterDownError):  # after seconds of waiting for a master
                site.ask(name, "GET", "first")
            assert site.outsider.get(site.machines[name], "/readyz") == 503
            assert site.outsider.get(site.machines[name], "/livez") == 200
        assert site.machines["db1"].attempt(
            "fastpaxos-live status --check db1:7001".split(), env={"FASTPAXOS_PASSWORD_FILE": PASSWORD},
        ).returncode == 1

    site.services["db3"].stop()
    for name in ("db1", "db2"):
        lose_disk(site, name)
    for name in ("db1", "db2"):
        site.services[name].start()
    check_refusals("db1", "db2")
    site.services["db3"].start()  # it can't know whether it has all writes
    check_refusals("db1", "db3")

    for service in site.services.values():
        service.stop()
    type_line(site.machines["db3"], f"sudo -u fastpaxos fastpaxos-live recover {DATA} --yes")
    for name in ("db3", "db1", "db2"):
        site.services[name].start()
    type_line(site.machines["db1"], "fastpaxos-live status --wait 60 db1:7001")
    site.check_written()


def run_cron(site: Site) -> list[str]:
    """Have cron run the job of the page once, and return the backups that are there afterwards."""
    db1 = site.machines["db1"]
    (table,) = blocks("operate/backup.md", "Backup by cron", "crontab")
    table, count = re.subn(r"^\d+ \d+ \* \* \* (.*)", r"@reboot \1; touch $DIR/done", table, flags=re.M)
    assert count == 1
    db1.path("/etc/cron.d/fastpaxos").write_text(table)
    db1.run(f"""
        chmod 644 /etc/cron.d/fastpaxos; : > /etc/crontab
        mkdir -p /var/spool/cron/crontabs; rm -f /run/crond.reboot {BACKUPS}/done""")
    cron = db1.start([require_tool("cron"), "-f"])
    wait_until(db1.path(f"{BACKUPS}/done").exists, "the end of cron's job")
    stop(cron)
    return sorted(path.name for path in db1.path(BACKUPS).iterdir() if path.name != "done")


def test_a_backup_by_cron_and_its_restore_on_all_three(site: Site) -> None:
    db1 = site.machines["db1"]
    follow(site, "operate/backup.md", "Backup by cron")
    db1.run(f"touch -d '15 days ago' {BACKUPS}/old.fpl; touch -d '13 days ago' {BACKUPS}/recent.fpl", user="fastpaxos")
    for service in site.services.values():
        service.stop()
    assert run_cron(site) == ["old.fpl", "recent.fpl"]  # without a new backup, none is deleted
    for name in ("db2", "db3"):  # the job needs no replica on its own machine
        site.services[name].start()
    wait_until(lambda: site.ask("db2", "GET", "first"), "a master")
    new, kept = run_cron(site)
    assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d{4}\.fpl", new) and kept == "recent.fpl"

    site.services["db1"].start()
    wait_until(lambda: site.ask("db1", "MSET", "first", "wrong", "later", "wrong"), "a write")
    lose_disk(site, "db3")
    site.services["db3"].start()
    db1.run(f"install -m 600 -o {USER} {BACKUPS}/{new} {HOME}/backup.fpl")
    generations = re.findall(r"is generation (\d+)", follow(site, "operate/restore.md", "On several machines"))
    assert len(generations) == 3 and len(set(generations)) == 1
    site.check_written()
    assert site.ask("db3", "DBSIZE") == 1
    check_no_exits(site)


def test_a_restore_on_new_machines(site: Site) -> None:
    db1 = site.machines["db1"]
    type_line(db1, "fastpaxos-live backup db1:7001 backup.fpl")
    for name in site.machines:
        lose_disk(site, name)
    for service in site.services.values():
        service.start()
    type_line(db1, "fastpaxos-live status --wait 60 db1:7001")
    assert site.ask("db1", "DBSIZE") == 0
    follow(site, "operate/restore.md", "On several machines")
    site.check_written()


def test_a_rolling_restart(site: Site) -> None:
    with site.load():
        follow(site, "operate/deploy.md", "Rolling restart")
    check_no_exits(site)


def allowed_calls(group: str) -> set[str]:
    listed = subprocess.run(
        [require_tool("systemd-analyze"), "syscall-filter", group], capture_output=True, text=True, check=True)
    names = re.findall(r"^ +([@\w-]+)$", listed.stdout, re.M)
    return {call for name in names for call in (allowed_calls(name) if name.startswith("@") else [name])}


# What systemd does for MemoryDenyWriteExecute, from Linux 6.3 on.
DENY_WRITE_EXECUTE = """
import ctypes, os, sys
PR_SET_MDWE, PR_MDWE_REFUSE_EXEC_GAIN = 65, 1
ctypes.CDLL(None).prctl(PR_SET_MDWE, *map(ctypes.c_ulong, (PR_MDWE_REFUSE_EXEC_GAIN, 0, 0, 0)))
os.execv(sys.argv[1], sys.argv[1:])
"""


def test_a_replica_does_nothing_that_the_unit_forbids(site: Site) -> None:
    """It rebuilds from a snapshot, serves, sends a backup and stops, under a trace."""
    unit, db2, service = Unit((DEPLOY / "fastpaxos.service").read_text()), site.machines["db2"], site.services["db2"]
    group, *calls = unit.get("SystemCallFilter").split()
    allowed = allowed_calls(group) | {*calls}
    db2.run("install -o fastpaxos /dev/null /run/trace")
    service.wrapper = [sys.executable, "-c", DENY_WRITE_EXECUTE]
    service.wrapper += [require_tool("strace"), "--daemonize", "--follow-forks", "--output=/run/trace"]
    for key in ("second", "third"):  # after two snapshots, the log's beginning is gone
        site.write(key)
        assert site.ask("db1", "SAVE") and site.ask("db3", "SAVE")
    lose_disk(site, "db2")
    follow(site, "operate/recover.md", "A lost disk")
    site.check_written()
    type_line(db2, "fastpaxos-live backup db2:7001 backup.fpl")
    wait_until(lambda: "WATCHDOG=1" in service.notes, "a sign of life")
    service.stop()
    assert "STOPPING=1" in service.notes
    trace = db2.path("/run/trace").read_text()
    calls = set(re.findall(r"^\d+ +(\w+)\(", trace, re.M))
    assert "fdatasync" in calls and calls <= allowed
    assert set(re.findall(r" socket\((\w+)", trace)) <= set(unit.all("RestrictAddressFamilies"))
    # Some builds of libffi try such a mapping when ctypes is imported, and do without it.
    assert re.findall(r".*(?:mmap\(.*PROT_WRITE\|PROT_EXEC|mprotect\(.*PROT_EXEC).* = 0.*", trace) == []
    assert re.findall(r".*EROFS.*", re.sub(r".*__pycache__.*", "", trace)) == []


# A stored configuration with the keys of the first release.
OLD_CELL = """
[cell]
name = "example"
id = "0x1f2e3d4c5b6a7988"
secret = "secret"
insecure = true
bootstrap = "all"
"""
OLD_REPLICA = """
[[replica]]
name = "{0}"
client = "{1}:7001"
peer = "{1}:8001"
admin = "{1}:9001"
data = "/var/lib/fastpaxos/{0}"
"""
OLD = RELEASES[LEVEL_MIN]


@pytest.fixture
def old_site(network: Network) -> Site:
    """Return a cell of the last release, with this version installed beside it."""
    source = Path(release_env(RELEASED_LEVELS[LEVEL_MIN])["PYTHONPATH"])
    site = Site(network, [source])
    site.install(OLD, source)
    text = OLD_CELL + "".join(OLD_REPLICA.format(name, one.address) for name, one in site.machines.items())
    for machine in site.machines.values():
        machine.know({name: one.address for name, one in site.machines.items()})
        machine.run(f"""
            ln -sf /opt/fastpaxos-{OLD}/bin/fastpaxos-live /usr/local/bin/
            useradd --system --user-group fastpaxos; mkdir /etc/fastpaxos; cd /etc/fastpaxos
            echo '{text}' > cell.toml; echo {"5a" * 32} > secret; chmod 600 secret; chown fastpaxos secret
            touch {UNIT}""")
        site.services[machine.name].reload((DEPLOY / "fastpaxos.service").read_text())
        site.services[machine.name].start()
    for name, machine in site.machines.items():
        wait_until(lambda machine=machine: site.outsider.get(machine, "/readyz") == 200, f"a master at {name}")
    site.write("first")
    return site


def versions(site: Site) -> tuple[int, list[str]]:
    """Return the cell's level, and the versions of its replicas."""
    program = f"/opt/fastpaxos-{__version__}/bin/fastpaxos-live"
    said = json.loads(type_line(site.machines["db1"], f"{program} upgrade status db1:7001 --json"))
    return said["level"], [replica["version"] for replica in said["replicas"]]


def test_an_upgrade_a_rollback_and_an_upgrade_to_its_end(old_site: Site) -> None:
    site, db1 = old_site, old_site.machines["db1"]
    switch, _, finish = steps("operate/upgrade.md", "Upgrade")  # this cell has no archiver
    (rollback,) = steps("operate/upgrade.md", "Rollback")
    with site.load():
        assert "upgrade finish" in site.follow(switch)
        assert versions(site) == (LEVEL_MIN, [__version__] * 3)
        site.follow(rollback)
        assert versions(site) == (LEVEL_MIN, [OLD] * 3)
        type_line(db1, "rm before-upgrade.fpl")
        saved = list(site.written)
        site.follow(switch)
        site.follow(finish)
        assert versions(site) == (LEVEL_MAX, [__version__] * 3)
    site.write("too late")

    link, _, wait = rollback
    old_serve = f"/opt/fastpaxos-{OLD}/bin/fastpaxos-live serve --config /etc/fastpaxos/cell.toml --name".split()
    for name, machine in site.machines.items():  # now only the backup leads back
        site.services[name].stop()
        checksums = f"find {DATA} -type f ! -name '*.new' | sort | xargs cksum"  # but for an unused log file
        before = machine.run(checksums)
        refused = machine.attempt([*old_serve, name], user="fastpaxos")
        assert refused.returncode == 65 and "format" in refused.stderr
        assert machine.run(checksums) == before
        machine.run(f"mv {DATA}/{name} {DATA}/away")
    type_line(db1, "mv before-upgrade.fpl backup.fpl")
    *restore, start, _ = steps("operate/restore.md", "On several machines")[0]
    site.follow([*restore, link, start, wait])
    assert versions(site) == (LEVEL_MIN, [OLD] * 3)
    site.written = saved
    site.check_written()
    assert site.ask("db1", "GET", "too late") is None
