"""Each command says why no replica answers."""

import pytest

from fastpaxos_live.cli.application import run
from fastpaxos_live.testing import HOST, free_ports


@pytest.mark.parametrize("count", [1, 2])
@pytest.mark.parametrize("command", ["status", "profile", "snapshot", "backup", "export", "import"])
def test_the_cause_is_named(tmp_path, capsys, command, count):
    addresses = ",".join(f"{HOST}:{port}" for port in free_ports(count))
    keys = tmp_path / "keys.jsonl"
    keys.write_text('{"key": "a", "value": "1"}\n')
    words = {"backup": [addresses, str(tmp_path / "backup")], "import": [str(keys), addresses]}
    assert run([command, *words.get(command, [addresses])]) == 1
    assert f"no replica answers at {addresses}: Connection refused" in capsys.readouterr().err
