"""Collections in a cell: scripts see them through copies that share their trees, and WATCH notices their changes."""

from random import Random

import pytest
from tests.access.guarded import Guarded
from tests.core.replica.test_scripts import ANY, agree, say, sha, word
from tests.redis_server.witness import Reader

CORES = pytest.mark.parametrize("core", ["cython", pytest.param("python", marks=pytest.mark.long)])
MANY = " ".join(map(str, range(260)))
FORMS = (
    f"RPUSH K {MANY}", f"HSET K {MANY}", "RPUSH K 1 2", "HSET K 0 V", "LPOP K 2", "LSET K 0 V", "HDEL K 0", "HGET K 0",
    "LMOVE K K LEFT RIGHT", "LRANGE K 0 2", "SET K V", "GET K", "DEL K", "RENAME K K", "COPY K K REPLACE", "MOVE K 1",
    "SORT K BY k* LIMIT 0 3 GET k*->0 GET k* ALPHA", "SORT K LIMIT 0 3 GET k*->0 STORE K", "SCAN 0 COUNT 99",
    "SCAN 0 COUNT 99 TYPE list", "SCAN 0 COUNT 99 TYPE string", "OBJECT ENCODING K", "FPL.VERSION K", "SWAPDB 0 1",
)  # fmt: skip


@pytest.mark.long(but=1)
@CORES
@pytest.mark.parametrize("seed", range(10))
def test_a_command_on_collections_does_in_a_script_what_it_does_alone(core: str, seed: int) -> None:
    random, choices = Random(seed), {"K": ["k0", "k1", "k2", "k3"], "V": ["1", "2"]}
    forms = random.choices(FORMS, k=200)
    lines = [" ".join(random.choice(choices.get(each, [each])) for each in form.split()) for form in forms]
    replies = []
    for prefix in "", f"EVALSHA {sha(ANY)} 0 ":
        cell = Guarded(core, logs_futile=not prefix)  # so a futile write takes a version, as it does in a script
        client, found = cell.connect(cell.serving), []
        client.ask(f"SCRIPT LOAD {word(ANY)}")
        for at in range(0, len(lines), 10):
            client.send(*(prefix + line for line in lines[at : at + 10]))
            for line in lines[at : at + 10]:
                reply = Reader(client.reply()).next()
                found.append((line[:50], sorted(reply[1]) if line.startswith("SCAN") else reply))
        agree(cell)
        replies.append([*found, client.ask("DEBUG DIGEST-VALUE k0 k1 k2 k3")])
    assert replies[0] == replies[1]


@CORES
def test_watch_notices_each_change_of_a_collection_and_nothing_else(core: str) -> None:
    cell = Guarded(core)
    client, other = cell.connect(cell.serving), cell.connect(cell.serving)
    for lines, changes in (
        (["HDEL k f"], False), (["HSET k f v", "HDEL k f"], True), (["HSET k f v"], True), (["HSETNX k f w"], False),
        (["HSET k f v"], True), ([f"HSET k {MANY}"], True), (["HDEL k g", "LPUSH k v"], False), (["HDEL k f"], True),
    ):  # fmt: skip
        client.must("WATCH k")
        say(other, *lines)
        assert (say(client, "MULTI", "SET s v", "EXEC")[-1] != "[OK]") == changes, lines
