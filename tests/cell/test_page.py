"""The page of the admin port in headless Chromium, on cells of processes. Screenshots stay in each test's directory."""

import os
import re
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from bench.systems.disks import FOREVER_MS, LOGS, Call, Disks, Fault
from tests.kit import clusters
from tests.kit.browser import Browser, chromium
from tests.kit.clusters import waiting_cells

from fastpaxos_live.testing import HOST, LONG_LEASE, Cell, wait_until

pytestmark = pytest.mark.long

PASSWORD = "page-Passw0rd"
MARKUP = "<b id=markup>bold & <i>italic"


@pytest.fixture(scope="module")
def browser(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    with chromium(tmp_path_factory.mktemp("profile")) as browser:
        yield browser


def wait_for(browser: Browser, selector: str, pattern: str) -> None:
    try:
        wait_until(lambda: any(re.search(pattern, text) for text in browser.texts(selector)), f"{selector}: {pattern}")
    except BaseException:
        print(browser.texts("body"), browser.errors())
        raise


def check_layouts(browser: Browser, directory: Path, name: str) -> None:
    backgrounds = set()
    for width, scheme in ((380, "light"), (390, "dark"), (1200, "dark"), (1200, "light")):
        browser.emulate(width, scheme)
        browser.screenshot(directory / f"{name}-{width}-{scheme}.png")
        assert browser.run("return document.documentElement.scrollWidth") <= width
        backgrounds.add(browser.run("return getComputedStyle(document.body).backgroundColor"))
    assert len(backgrounds) == 2


def test_the_page_follows_a_cell_through_its_failures(browser: Browser, tmp_path: Path) -> None:
    with Cell(tmp_path, lease=LONG_LEASE, password="top-Passw0rd") as cell:
        master = cell.master()
        first, second = (i for i in cell.ids if i != master)
        client = cell.client(master)
        client.execute_command("ACL", "SETUSER", "viewer", "on", f">{PASSWORD}", "+info")
        browser.open(f"http://viewer:{PASSWORD}@{HOST}:{cell.admin_ports[master]}/")
        wait_for(browser, "#detail", f"r{master} is the master, and 1 replica may fail")
        wait_for(browser, "#replicas li", f"r{master} here master up")
        wait_for(browser, "#replicas li", f"r{first} follower up · no lag")
        wait_for(browser, "#events li", f"master elected master=r{master}")
        assert "viewer" not in browser.texts("body")[0]

        def shows_load() -> bool:
            client.pipeline(transaction=False).set("k", "v").get("k").execute()
            return all(re.search(r" [\d.]*[1-9][\d.]*K?( .?s)?$", text) for text in browser.texts(".legend li"))

        wait_until(shows_load, "throughput and latency")
        assert browser.run("return document.querySelectorAll('.curve').length") >= 5
        wait_for(browser, "#stages li", r"^clients \d+\.\d% reads and parses")
        wait_for(browser, "#stages li", r"^propose \d")

        cell.kill(first)
        client.set("k", "w")
        wait_for(browser, "#headline", "Degraded")
        wait_for(browser, "#causes li", f"problem r{first} has been missing since .* start r{first}")
        wait_for(browser, "#replicas li", rf"r{first} down missing · \d+ entr(y|ies) behind")
        check_layouts(browser, tmp_path, "degraded")

        cell.kill(second)
        wait_for(browser, "#headline", "No majority")
        browser.screenshot(tmp_path / "no-majority.png")

        cell.pause(master)
        wait_for(browser, "#verdict", f"r{master} does not answer .* Other replicas: ?r{first} ?r{second}")
        browser.screenshot(tmp_path / "gone.png")
        cell.kill(master)
        cell.start()
        wait_for(browser, "#detail", "1 replica may fail")
        assert not browser.run("return document.body.classList.contains('stale')")

        cell.client(cell.master()).execute_command("ACL", "SETUSER", "viewer", "-info")
        wait_for(browser, "#verdict", r"refuses this user It says: this needs the right \+info")
        loaded = browser.run("return performance.getEntriesByType('resource').map((each) => each.name)")
        assert set(loaded) == {f"http://{HOST}:{cell.admin_ports[master]}/page.json"}
        assert browser.errors() == []


def test_the_page_of_a_witness(browser: Browser, tmp_path: Path) -> None:
    with Cell(tmp_path, witnesses=[3]) as cell:
        master = cell.master()
        cell.client(master).set("k", "v")
        browser.open(f"http://{HOST}:{cell.admin_ports[3]}/")
        wait_for(browser, "#detail", f"r{master} is the master, and 1 replica may fail")
        wait_for(browser, "#replicas li", "r3 here witness up")
        assert cell.client(3).save()
        wait_for(browser, "body", r"Snapshot copied \d")
        assert "Keys" not in browser.texts("body")[0]
        check_layouts(browser, tmp_path, "witness")
        cell.kill(3)
        for file in cell.data(3).glob("*snap*"):
            os.utime(file, (time.time() - 7200,) * 2)
        cell.start(3)
        wait_for(browser, "body", "Snapshot copied 2 h ago")
        assert browser.errors() == []


def test_all_three_pages_show_a_follower_that_is_up_but_lags(browser: Browser, tmp_path: Path) -> None:
    disks = Disks(tmp_path, 3)
    with Cell(tmp_path / "cell", witnesses=[3], lease=LONG_LEASE, env=disks.env) as cell:
        cell.wait_counting()
        follower = 3 - (master := cell.master())
        disks.strike(Fault(LOGS, Call.SYNC, delay_ms=FOREVER_MS), follower)
        client = cell.client(master)
        for _ in range(600):
            client.incr("n")
        for i, name in (master, "master"), (follower, "follower"), (3, "witness"):
            browser.open(f"http://{HOST}:{cell.admin_ports[i]}/")
            wait_for(browser, "#replicas li", rf"^r{follower} (here )?follower .* · [56]\d\d entries behind")
            wait_for(browser, "#figures", r"Follower's lag [56]\d\d ")
            check_layouts(browser, tmp_path, f"lag-{name}")
        disks.release()
        wait_for(browser, "#replicas li", f"r{follower} follower up · no lag")
        cell.pause(master)
        cell.pause(follower)
        wait_for(browser, "#figures", "Follower's lag unknown")
        wait_for(browser, "#replicas li", "^r3 here witness .* lag unknown")
        assert browser.errors() == []


def test_the_page_through_a_failover_and_a_changed_password(browser: Browser, tmp_path: Path) -> None:
    with Cell(tmp_path, password="top-Passw0rd", fsync="never") as cell:
        former = cell.master()
        client = cell.client(former)
        client.execute_command("ACL", "SETUSER", "viewer", "on", f">{PASSWORD}", "+info")
        for _ in range(600):
            client.incr("n")
        cell.kill(former)
        master = cell.master()
        browser.open(f"http://viewer:{PASSWORD}@{HOST}:{cell.admin_ports[master]}/")
        wait_for(browser, "#replicas li", rf"^r{former} down (missing|not connected) · lag unknown {HOST}")
        wait_for(browser, "#causes li", r"since \d\d:\d\d:\d\d UTC")
        wait_for(browser, "#events li", r"^\d\d:\d\d:\d\d UTC master elected")
        browser.screenshot(tmp_path / "failover.png")
        drawn = browser.run(
            """const [before, now] = [structuredClone(last), structuredClone(last)];
            now.profile.time_ns += 1e9, now.status.operations += 500, now.status.instance_applied += 500;
            const steady = pointBetween(before, now).writes;
            before.status.instances_behind = 500;
            return [steady, pointBetween(before, now).writes];""")
        assert drawn == [500, None], "a replica that catches up applies no writes of that second"
        cell.client(cell.master()).execute_command("ACL", "SETUSER", "viewer", "resetpass", ">another-Passw0rd")
        wait_for(browser, "#verdict", f"r{master} needs you to sign in Reload")
        browser.screenshot(tmp_path / "sign-in.png")
        assert browser.errors() == []


def test_the_page_over_tls_with_a_user(browser: Browser, tmp_path: Path) -> None:
    with Cell(tmp_path, lease=LONG_LEASE, password="top-Passw0rd", tls=True) as cell:
        client = cell.client(master := cell.master())
        client.execute_command("ACL", "SETUSER", "viewer", "on", f">{PASSWORD}", "+info")
        browser.open(f"https://viewer:{PASSWORD}@{HOST}:{cell.admin_ports[master]}/")
        wait_for(browser, "#detail", f"r{master} is the master, and 1 replica may fail")
        wait_for(browser, "#stages li", r"^clients \d+\.\d%")
        check_layouts(browser, tmp_path, "tls")
        assert browser.errors() == []


def test_a_follower_with_the_python_core_and_texts_that_look_like_markup(browser: Browser, tmp_path: Path) -> None:
    with Cell(tmp_path, core="python", lease=LONG_LEASE) as cell:
        follower = next(i for i in cell.ids if i != cell.master())
        browser.open(f"http://{HOST}:{cell.admin_ports[follower]}/")
        wait_for(browser, "#replicas li", f"r{follower} here follower up · no lag")
        wait_for(browser, "#stages-note", "only the compiled core")
        wait_for(browser, "#throughput li", "reads without the master 0")
        browser.screenshot(tmp_path / "follower.png")
        # The configuration refuses such names, but reasons and causes may quote anything.
        shown = browser.run(
            """const [reading, text] = [structuredClone(last), arguments[0]];
            reading.status.cell = reading.status.members[0].name = text;
            reading.status.causes = [{kind: text, severity: "problem", replicas: [text], text, remedy: `\\`${text}`}];
            reading.events = [{time_ms: 0, level: "info", event: text, fields: {reason: text}}];
            reading.profile.time_ns += 1e9;
            show(reading);
            return [document.body.innerText.split(text).length - 1, document.querySelector("#markup")];""", MARKUP)
        assert shown == [7, None]
        assert browser.errors() == []


def test_the_page_of_a_cell_in_a_cluster(browser: Browser, tmp_path: Path) -> None:
    with waiting_cells(tmp_path, 3) as made:
        browser.open(f"http://{HOST}:{made[0].admin_ports[1]}/")
        wait_for(browser, "#verdict", "Waiting for its cluster .* cluster add")
        clusters.tool("add", *made)
        wait_for(browser, "#cells li", "c3 5,461 slots 10923–16383 master ?r1")
        links = browser.run("return [...document.querySelectorAll('#cells b a')].map((each) => each.href)")
        assert links == [f"http://{HOST}:{cell.admin_ports[1]}/" for cell in made[1:]]
        made[1].kill(1)
        wait_for(browser, "#cells li", "c2 .* does not answer")
        wait_for(browser, "#headline", "Healthy, with . warning")
        check_layouts(browser, tmp_path, "cluster")
        shown = browser.run(
            """const [reading, text] = [structuredClone(last), arguments[0]];
            const cell = reading.status.cluster.cells[1];
            cell.name = cell.silent = cell.master = cell.members[0].name = text;
            drawCluster(reading);
            return [document.body.innerText.split(text).length - 1, document.querySelector("#markup")];""", MARKUP)
        assert shown == [4, None]
        assert browser.errors() == []
