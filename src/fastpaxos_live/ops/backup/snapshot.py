"""Has a running replica take a snapshot."""

import time
from contextlib import closing
from typing import NamedTuple

import redis
from redis.exceptions import TryAgainError

from ...config.cell import Address, parse_address
from ...disk.tools.backup import Master, Saving, SnapshotFailed, Unavailable, take_snapshot
from .. import feedback
from ..errors import CommandFailed
from ..remote.query import Asker, Info, members_of


class Taken(NamedTuple):
    """A snapshot of a running replica."""

    replica: str
    admin: Address
    instance: int  # the last one in it
    seconds: int
    cell_id: int
    failure: str = ""  # why it is not on the disk; then the replica must send one from its memory


class NotTaken(CommandFailed):
    """A replica that has applied the log up to `instance` could not write a snapshot."""

    def __init__(self, info: Info, instance: int) -> None:
        why = info.get("snapshot_error") or ("its disk is full" if info["disk_full"] else "its log says why")
        super().__init__(f"{info['replica']} could not take a snapshot: {why}")
        self.instance = instance


class _Replica:
    """A `disk.tools.backup.Source` that asks for INFO."""

    def __init__(self, asker: Asker, address: Address) -> None:
        self._asker = asker
        self._address = address
        if (info := asker.ask(address)) is None:
            raise CommandFailed(asker.no_answer(address))
        self.info = info  # the last answer
        self.name = str(info["replica"])
        self.answers = True

    def master(self) -> Master | None:
        info = self._asker.ask_master(self.info)
        return None if info is None else Master(info["replica"], info["instance_committed"], self._is_current(info))

    def _is_current(self, master: Info) -> bool:
        # A frozen master trusts its lease. But if a later read shows its epoch, it had no successor.
        try:
            return bool(master["lease_held"]) and self._epoch() == master["epoch"]
        except redis.ResponseError as error:  # if the read is not allowed or not served, the lease has to do
            return not isinstance(error, TryAgainError) and not str(error).startswith(("TRYAGAIN", "UNKNOWN"))
        except redis.RedisError:
            return False

    def _epoch(self) -> object:
        return self._asker.connection(self._address).execute_command("FPL.EPOCH")

    def status(self) -> Saving | None:
        info = self._asker.ask(self._address)
        self.answers = info is not None
        if info is None:
            return None
        self.info = info
        return Saving(
            info["instance_applied"], info["rdb_bgsave_in_progress"], info["rdb_last_bgsave_status"] == "ok",
            info["snapshot_instance"])

    def schedule_snapshot(self) -> None:
        self._asker.connection(self._address).execute_command("BGSAVE", "SCHEDULE")


def take(address: Address, *, may_fail: bool = False) -> Taken:
    """Have the replica at that address take a snapshot with every write acknowledged so far. Raises CommandFailed."""
    failure = None
    with closing(Asker()) as asker, feedback.progress() as bar:
        replica = _Replica(asker, address)
        bar.add_task(f"{replica.name} writes a snapshot", total=None)
        try:
            for seconds in take_snapshot(replica, time.monotonic):
                time.sleep(seconds)
        except Unavailable as error:
            raise CommandFailed(str(error) if replica.answers else asker.no_answer(address)) from None
        except SnapshotFailed as error:
            failure = NotTaken(replica.info, error.instance)
            if not may_fail:
                raise failure from None
        except redis.RedisError as error:
            raise CommandFailed(f"{address}: {error}") from None
    info = replica.info
    admin = next(member.admin for member in members_of(info) if member.name == replica.name)
    return Taken(
        replica.name, parse_address(admin), failure.instance if failure else info["snapshot_instance"],
        info["rdb_last_bgsave_time_sec"], int(info["cell_id"], 16), str(failure or ""))
