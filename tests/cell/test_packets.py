"""The compiled edge answers a pipeline of reads and writes in one packet, and holds no reply for good."""

import socket
import struct

import pytest

from fastpaxos_live.testing import LONG_LEASE, Cell, Connection, request

compiled = pytest.mark.parametrize("shared_cell", ["cython"], indirect=True)

PIPELINE = request(b"GET", b"missing") + request(b"SET", b"k", b"v")
DATA_SEGMENTS_IN_AT = 152  # in struct tcp_info


@pytest.mark.long
@compiled
def test_reads_before_a_write_share_its_packet(cell):
    with Connection(cell.ports[cell.wait_ready()]) as connection:
        for _ in range(50):
            connection.send(PIPELINE)
            assert (connection.reply(), connection.reply()) == (b"$-1", b"+OK")
        info = connection.socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 256)
    assert 50 <= struct.unpack_from("I", info, DATA_SEGMENTS_IN_AT)[0] < 75


@pytest.mark.long
@compiled
def test_a_read_does_not_wait_for_the_packet_of_a_blocking_command(cell):
    with Connection(cell.ports[cell.wait_ready()]) as connection:
        for _ in range(20):  # the kernel sends what it has held back after 200 ms, which is later than this time-out
            connection.send(request(b"GET", b"missing") + request(b"BLPOP", b"missing", b"0.05"))
            assert (connection.reply(), connection.reply()) == (b"$-1", b"*-1")
        info = connection.socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 256)
    assert struct.unpack_from("I", info, DATA_SEGMENTS_IN_AT)[0] > 30


@pytest.mark.long
def test_a_read_is_answered_while_the_write_behind_it_waits(tmp_path):
    with Cell(tmp_path, reads="lease", lease=LONG_LEASE) as cell:  # so the read needs no follower
        master = cell.wait_ready()
        followers = [i for i in cell.ids if i != master]
        with Connection(cell.ports[master]) as connection:
            for i in followers:
                cell.pause(i)
            try:
                connection.send(PIPELINE)
                assert connection.reply() == b"$-1"
            finally:
                for i in followers:
                    cell.resume(i)
            assert connection.reply() == b"+OK"
