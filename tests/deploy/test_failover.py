"""Failovers between machines: under the unit, and when a cable is pulled."""

import signal
import subprocess

import pytest
from tests.deploy.files import steps
from tests.deploy.machines import innermost
from tests.deploy.site import HOME, USER, Site
from tests.kit.programs import waiting_watcher

from fastpaxos_live.testing import wait_until

pytestmark = pytest.mark.long

SILENT = "the master's machine acknowledges nothing"


def master_of(site, among):
    return wait_until(lambda: next((name for name in among if site.ask(name, "INFO")["serving"]), None), "a master")


def has_logged(site, text):
    return any(text in machine.log.read_text() for machine in site.machines.values())


def test_the_watcher_works_under_the_unit(network):
    site = Site(network)
    site.follow(steps("operate/deploy.md", "With systemd")[0])
    site.write("first")
    master = master_of(site, site.machines)
    wait_until(lambda: waiting_watcher(innermost(site.services[master]._process)), "a watcher")
    site.services[master].stop(signal.SIGKILL)
    wait_until(lambda: has_logged(site, "peer has died"), "the token")


def test_a_probe_tells_a_cut_from_a_pause(network):
    site = Site(network)
    _, start, use = steps("operate/deploy.md", "On several machines")
    site.follow(start[:-1])
    for machine in site.machines.values():
        lease = r"\n[lease]\nprobe = true\nelection_timeout_ms = 60000\n"
        machine.run(f"printf '{lease}' >> cell/cell.toml", user=USER, cwd=HOME)
    site.follow(start[-1:])
    site.follow(use[:1])
    master = master_of(site, site.machines)
    others = [name for name in site.machines if name != master]
    epoch, pid = site.ask(master, "INFO")["epoch"], innermost(site.foreground[master])
    outer = site.foreground[master].pid  # nsenter stops with its child
    subprocess.run(f"kill -STOP {pid}; sleep 1; kill -CONT {pid} {outer}", shell=True, check=True)
    site.write("after the pause")
    assert not has_logged(site, SILENT) and site.ask(master, "INFO")["epoch"] == epoch
    site.machines[master].run("ip link set eth0 down")
    master_of(site, others)
    assert has_logged(site, SILENT)
