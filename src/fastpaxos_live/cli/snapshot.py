"""`fastpaxos-live snapshot`: has a running replica take a snapshot."""

import json
import time
from typing import Annotated, NamedTuple

import redis
import typer

from ..server.config import Address, parse_address
from .errors import CommandFailed
from .query import ADDRESS_HELP, Asker, Info, answering, members_of
from .terminal import progress

POLL_S = 0.1
ATTEMPTS = 4  # the cause of a failure may pass, and a busy replica of an earlier release gives snapshots up
AGAIN_S = 1.0  # between two attempts: there may be room by then, and the log says that `NotTaken.instance` is chosen
PATIENCE_S = 10.0  # for a replica that lags the master or is overloaded, and for an election


class Taken(NamedTuple):
    """A snapshot of a running replica."""

    replica: str
    admin: Address
    instance: int  # the last one in it
    seconds: int
    cell_id: int


class NotTaken(CommandFailed):
    """A replica that has all values up to `instance` could not write a snapshot."""

    def __init__(self, info: Info, instance: int) -> None:
        why = info.get("snapshot_error") or ("its disk is full" if info["disk_full"] else "its log says why")
        super().__init__(f"{info['replica']} could not take a snapshot: {why}")
        self.instance = instance


def snapshot(
    address: Annotated[str, typer.Argument(metavar="HOST:PORT", help=ADDRESS_HELP)],
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
) -> None:
    """Have a replica write all its keys to its disk now, and wait until it has."""
    taken = take(answering(address))
    if as_json:
        print(json.dumps({"replica": taken.replica, "instance": taken.instance, "seconds": taken.seconds}, indent=2))
    else:
        print(f"{taken.replica} has a snapshot with all up to instance {taken.instance}; it took {taken.seconds} s")


def take(address: Address) -> Taken:
    """Have the replica at that address take a snapshot, which has each write that was acknowledged before.

    Raises CommandFailed.
    """
    asker = Asker()
    try:
        info = _ask(asker, address)
        master = _master(asker, info)
        wanted, patient_until = master["instance_committed"], time.monotonic() + PATIENCE_S
        while info["instance_applied"] < wanted:
            if time.monotonic() > patient_until:
                raise CommandFailed(f"{info['replica']} lags {master['replica']}: take the snapshot there")
            time.sleep(POLL_S)
            info = _ask(asker, address)
        for attempt in range(ATTEMPTS):
            time.sleep(AGAIN_S if attempt else 0)
            asker.connection(address).execute_command("BGSAVE", "SCHEDULE")
            with progress() as bar:
                bar.add_task(f"{info['replica']} writes a snapshot", total=None)
                while (info := _ask(asker, address, PATIENCE_S))["rdb_bgsave_in_progress"]:
                    time.sleep(POLL_S)
            if info["rdb_last_bgsave_status"] == "ok" and info["snapshot_instance"] >= wanted:
                break  # otherwise it may have been started again meanwhile
        else:
            raise NotTaken(info, wanted)
        admin = next(member.admin for member in members_of(info) if member.name == info["replica"])
        return Taken(
            str(info["replica"]), parse_address(admin), info["snapshot_instance"], info["rdb_last_bgsave_time_sec"],
            int(info["cell_id"], 16))
    except redis.RedisError as error:
        raise CommandFailed(f"{address}: {error}") from None
    finally:
        asker.close()


def _master(asker: Asker, info: Info) -> Info:
    # Returns INFO of the master. While it holds its lease, no other one has acknowledged later writes.
    patient_until = time.monotonic() + PATIENCE_S
    while True:
        master = asker.ask_master(info)
        if master is not None and master["lease_held"]:
            return master
        if time.monotonic() > patient_until:
            raise CommandFailed(
                "no replica serves as master at the cell's addresses, so the snapshot might lack acknowledged writes")
        time.sleep(POLL_S)


def _ask(asker: Asker, address: Address, patience_s: float = 0.0) -> Info:
    patient_until = time.monotonic() + patience_s
    while (info := asker.ask(address)) is None:
        if time.monotonic() >= patient_until:
            raise CommandFailed(asker.no_answer(address))
        time.sleep(POLL_S)
    return info
