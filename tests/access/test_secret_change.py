"""A running cell changes its secret: the file, the handshake, and real replicas under load."""

import json
import stat
from itertools import product
from pathlib import Path

import pytest
from tests.cell.test_tools import Capture, asked
from tests.kit.counting import counting
from tests.server.test_handshake import NONCES, talk

from fastpaxos_live.client import Client
from fastpaxos_live.config.cell import ConfigError, cell_terms, parse_config, replica_config
from fastpaxos_live.config.environment import load_settings
from fastpaxos_live.config.fsync import FsyncPolicy
from fastpaxos_live.config.secret import cell_secret, read_secret
from fastpaxos_live.ops.local.cell import config_text
from fastpaxos_live.ops.setup.secret import Step, after_step
from fastpaxos_live.peers.handshake import Greeter, Refused, handshake_key
from fastpaxos_live.peers.secret import Secret
from fastpaxos_live.server.peers.joining import hello_of
from fastpaxos_live.testing import HOST, LONG_LEASE, Cell, wait_until
from fastpaxos_live.text import Address

TEXT = config_text(3, 7001, FsyncPolicy("always"))
CELL = parse_config(TEXT, Path("/cell.toml"))
FIRST = Secret(bytes(range(32)))


def two_changes() -> list[Secret]:
    """Return the files as replicas read them, from the first one on."""
    files = [FIRST]
    for step in (*Step, *Step):
        assert (read := Secret.parse(after_step(files[-1], step).text().strip())) is not None
        files.append(read)
    return files


def connects(caller: bytes, called: bytes) -> bool:
    ends = [Greeter(cell_terms(CELL, secret), id, 1) for id, secret in enumerate((caller, called), 1)]
    call, answer = ends[0].call(2, 0, 1, NONCES[0]), ends[1].answer(NONCES[1])
    try:
        talk(call, answer)
    except Refused:
        return False
    return call.peer is not None and answer.peer is not None


def test_neighbouring_steps_connect_with_one_seed_and_the_end_shuts_out_the_old_secret() -> None:
    files = two_changes()
    for (i, caller), (j, called) in product(enumerate(files), repeat=2):
        assert connects(caller, called) or abs(i - j) > 1
    assert not any(connects(FIRST, later) or connects(later, FIRST) for later in files[3:])
    assert len({replica_config(CELL, "r1", 1, secret=each)["hash_seed"] for each in (bytes(FIRST), *files)}) == 1
    assert FIRST.hex() not in files[3].text()


def test_a_replica_that_would_have_another_seed_is_refused() -> None:
    changed = two_changes()[3]
    for other in (bytes(changed), Secret(changed, changed.seed ^ 1)):  # only the first line was copied; a typo
        assert not connects(changed, other) and not connects(other, changed)


def test_the_steps_keep_their_order_and_may_be_repeated(tmp_path: Path, capsys: Capture) -> None:
    (file := tmp_path / "secret").write_text(FIRST.text())
    file.chmod(0o640)
    for step, wrong in (("begin", "finish"), ("switch", "finish"), ("finish", "begin")):
        assert f"is `{step}`" in asked(capsys, "secret", wrong, file, code=1)
        said, text = asked(capsys, "secret", step, file), file.read_text()
        assert "Rewrote" in said and read_secret(file).hex() not in said
        assert not json.loads(asked(capsys, "secret", step, file, "--json"))["changed"] and file.read_text() == text
    assert stat.S_IMODE(file.stat().st_mode) == 0o640 and list(tmp_path.iterdir()) == [file]
    assert FIRST.hex() not in asked(capsys, "secret", "begin", FIRST.hex(), code=2)


def test_the_password_beside_it_is_left_alone(tmp_path: Path, capsys: Capture) -> None:
    (file := tmp_path / "password").write_text(FIRST.text())  # `init` draws both alike
    file.chmod(0o600)
    assert "not its secret" in asked(capsys, "secret", "begin", file, code=2)
    assert file.read_text() == FIRST.text()


def test_a_variable_or_a_file_of_windows_has_the_same_lines(tmp_path: Path) -> None:
    (config := tmp_path / "cell.toml").write_text(TEXT)
    text = two_changes()[2].text()
    (file := tmp_path / "secret").write_bytes(text.upper().replace("\n", " \r\n").encode("utf-16"))
    file.chmod(0o600)
    for variables in ({}, {"FASTPAXOS_SECRET": text}, {"FASTPAXOS_SECRET": text.replace("\n", " ")}):
        found = cell_secret(load_settings(config, "r1", variables), new=False)
        assert found is not None and found.text() == text
    with pytest.raises(ConfigError) as caught:
        cell_secret(load_settings(config, "r1", {"FASTPAXOS_SECRET_FILE": text.replace("\n", " ")}), new=False)
    assert not any(line[-16:] in str(caught.value) for line in text.split())


@pytest.mark.long
def test_a_cell_changes_it_under_load(tmp_path: Path, capsys: Capture) -> None:
    keys = {b"key %d" % number for number in range(300)}
    with Cell(tmp_path, lease=LONG_LEASE, restarts=True) as cell, Client(cell.addresses()) as client:
        old = read_secret(file := tmp_path / "secret")
        client.mset(dict.fromkeys(keys, "v"))
        cursor, seen = client.scan(0, match="key *", count=10)
        with counting(cell.addresses()) as go_on:
            for step in Step:  # as docs/operate/security.md says
                asked(capsys, "secret", step, file)
                for i in cell.ids:
                    cell.client(i).save()
                    assert cell.stop(i) == 0
                    cell.start(i)
                    asked(capsys, "status", "--check", "--wait", "1m", cell.addresses())
                    assert cell.client(i).info().get("secret_step") == (None if step is Step.FINISH else step)
                    go_on()
                    cursor, found = client.scan(cursor, match="key *", count=10)
                    seen += found
        while cursor:
            cursor, found = client.scan(cursor, match="key *")
            seen += found
        assert sorted(seen) == sorted(keys)  # one SCAN across the whole change
        (new,) = cell.join()
        cell.wait_equal()
        for i in cell.ids:
            with pytest.raises(Refused, match="another secret"):
                hello_of(Address(HOST, cell.peer_ports[i]), handshake_key(4711, old))
        logs = "".join(cell.log(i).read_text() for i in cell.ids)
        assert logs.count("the secret is being changed") == 6
        assert not any(word in logs for word in ("FATAL", "diverge", old.hex(), read_secret(file).hex()))
        assert cell.stop(new) == 0
        file.write_text(read_secret(file).hex())  # without the seed
        cell.start(new)
        wait_until(lambda: "another secret file" in cell.log(new).read_text(), "a refusal")
