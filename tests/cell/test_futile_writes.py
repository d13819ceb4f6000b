"""A write that is answered as a read is still a write for rights, MONITOR, WAIT and tracking."""

from contextlib import ExitStack

import pytest

from fastpaxos_live.testing import LONG_LEASE, Cell, Connection, wait_until

POLLS = (b"LPOP", b"q"), (b"SET", b"lock", b"b", b"NX"), (b"BLPOP", b"q", b"0.001")


@pytest.mark.long
def test_futile_writes_look_like_logged_ones(tmp_path):
    with Cell(tmp_path, 3, lease=LONG_LEASE) as cell, ExitStack() as stack:
        master = cell.master()
        client, watching = cell.client(master, single_connection_client=True), cell.client(master)
        reader = stack.enter_context(Connection(cell.ports[master]))
        client.set("lock", "a")
        client.execute_command("ACL SETUSER reader on >secret +@all %R~*")
        assert reader.ask(b"AUTH", b"reader", b"secret") == b"+OK"
        assert all(reader.ask(*poll).startswith(b"-NOPERM") for poll in POLLS)

        def poll_without_entries():
            before = client.info()["futile_writes"]
            with watching.monitor() as monitor:
                assert not any(client.execute_command(*poll) for poll in POLLS)
                assert [monitor.next_command()["command"].encode() for _ in POLLS] == [*map(b" ".join, POLLS)]
            return client.info()["futile_writes"] - before == len(POLLS)

        wait_until(poll_without_entries, "polls without entries")
        assert client.wait(2, 0) == 2 and client.waitaof(1, 2, 0) == [1, 2]

        told = stack.enter_context(Connection(cell.ports[master]))
        assert client.client_tracking_on(clientid=int(told.ask(b"CLIENT", b"ID")[1:]))
        assert client.get("lock") and not client.set("lock", "b", nx=True) and not client.lpop("q")
        assert client.info()["tracking_total_keys"] == 1
