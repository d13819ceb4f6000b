"""`member` as a user without the rights."""

from contextlib import closing
from pathlib import Path

import pytest

from fastpaxos_live.client.login import Login
from fastpaxos_live.ops.errors import CommandFailed
from fastpaxos_live.ops.members.changes import transfer
from fastpaxos_live.ops.members.requests import Remote
from fastpaxos_live.testing import HOST, Cell, free_ports


@pytest.mark.long
def test_the_message_is_only_the_cause(tmp_path: Path) -> None:
    with Cell(tmp_path, replicas=1) as cell:
        cell.client(cell.wait_ready()).execute_command("ACL", "SETUSER", "app", "on", ">pw", "+info")
        addresses = f"{HOST}:{free_ports(1)[0]},{HOST}:{cell.ports[1]}"
        with closing(Remote(addresses, Login("app", b"pw"))) as remote:
            with pytest.raises(CommandFailed, match=r"^User \w+ has no permissions to run the 'fpl\.member"):
                transfer(remote, None, dry_run=False)
