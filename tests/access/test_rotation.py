"""The file with the password changes, as when a Secret is rotated."""

import pytest
from tests.access.guarded import Guarded

from fastpaxos_live.config.logins import configured_login
from fastpaxos_live.host.facts import Facts
from fastpaxos_live.service.readiness import OTHER_PASSWORD
from fastpaxos_live.testing import Cell, wait_until


@pytest.mark.parametrize(("of_master", "reason"), [(b"pw", ""), (b"other", OTHER_PASSWORD), (None, "")])
def test_a_follower_is_ready_only_once_it_has_compared_its_password(of_master, reason):
    cell = Guarded("python", b"pw")
    follower, facts = cell.place("follower"), {}
    readiness = cell.services[follower].cell.readiness
    readiness.peer_facts = lambda: facts
    cell.until(lambda: all(cell[follower].status()[name] for name in ("caught_up", "voting")))
    assert "has not compared its password" in readiness.why_not(cell[follower].status())
    facts[cell.serving] = Facts(cell.serving, login=configured_login(of_master) if of_master else 0)  # 0: too old
    assert readiness.why_not(cell[follower].status()) == reason
    facts.clear()  # as while the master stalls
    readiness.note_master_login(0)
    assert readiness.why_not(cell[follower].status()) == reason


@pytest.mark.long
def test_a_replica_with_another_password_is_not_ready_until_the_master_knows_it(tmp_path):
    variables = {i: {} for i in (1, 2, 3)}
    with Cell(tmp_path, password="old", env=variables) as cell:
        master = cell.wait_ready()
        first, second = {*cell.ids} - {master}

        def restart(i):
            variables[i]["FASTPAXOS_REQUIREPASS"] = "new"
            assert cell.stop(i) == 0
            cell.start(i)
            return cell.client(i, password="new")

        client = restart(first)
        wait_until(lambda: "ACL SETUSER" in str(client.info().get("not_ready_reason")), "the reason")
        cell.client(master).execute_command("ACL", "SETUSER", "default", ">new")
        for i in None, second, master:
            client = restart(i) if i else client
            wait_until(lambda client=client: client.info()["ready"] and client.incr("n"), "a replica that serves")
            assert cell.client(i or first).incr("n")
        client.execute_command("ACL", "SETUSER", "default", "<old")
        assert all(cell.client(i, password="new").incr("n") for i in cell.ids)
