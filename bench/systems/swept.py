"""A cell whose settings a sweep changes from one measurement to the next, by trials that end by themselves."""

import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack, suppress
from typing import Any, TypeVar

import redis

from fastpaxos_live.client.login import Login
from fastpaxos_live.client.requests import means
from fastpaxos_live.ops.errors import CommandFailed
from fastpaxos_live.ops.health.settings import record_in
from fastpaxos_live.ops.remote.query import Asker, Info, members_of
from fastpaxos_live.spec.outcomes import Outcome
from fastpaxos_live.text import Address, escape

from ..load import generator
from ..load.driver import Driver, Server
from ..load.errors import LoadError, is_of_failover
from ..load.generator import Measured
from ..load.redis_benchmark import SetupError
from ..load.workload import Workload
from . import patient

TIMEOUT_S = 60.0  # of a request, and for a master to appear
TRIAL_S = 40  # so a sweep that is killed leaves its settings for less than a minute
RENEW_S = 15.0
PART_S = 10.0  # of a measurement; between two parts the trial is renewed, and the memory is checked
POLL_S = 0.01
MEMORY_SHARE = 0.9  # of the limit, beyond which nothing more is written
GROWTH = 4  # the store needs at most about so many times the bytes of the requests, as for short keys that expire

T = TypeVar("T")


class _Moved(LoadError):
    """The master has changed, or its trial has ended early. The work can be repeated."""


class SweptCell:
    """The connections to a cell's master. All methods raise LoadError. The trial ends with the stack."""

    def __init__(self, stack: ExitStack, addresses: str, login: Login, proxy: Address | None = None) -> None:
        """Find the master. The load goes to the `proxy`, if there is one."""
        self.login, self.proxy = login, proxy
        self._addresses = addresses
        self._asker = Asker(TIMEOUT_S, login)
        stack.callback(self._asker.close)
        self._driver = Driver([], login)
        stack.callback(self._driver.close)
        self._tried: dict[str, str] = {}
        self._tried_at = 0.0
        self.address = Address("", 0)  # of the master's client port
        self.admin = ""
        self.repeats = 0  # of any work, since the master had changed
        self.first_info = self.find_master()
        stack.callback(self.end_trial)

    @property
    def master(self) -> redis.Redis:
        """The client of the master."""
        return self._asker.connection(self.address)

    def find_master(self) -> Info:
        """Connect to the master, and return its INFO. An address that was given wins over the one that it lists."""
        deadline = time.monotonic() + TIMEOUT_S
        while True:
            try:
                first = self._asker.ask_any(self._addresses)
            except CommandFailed as error:
                raise SetupError(str(error)) from None
            listed = [member.client for member in members_of(first)]
            for address in dict.fromkeys([*self.login.addresses(self._addresses), *listed]):
                info = self._asker.ask(address)
                if info and info["serving"] and info["cell_id"] == first["cell_id"]:
                    self.address = address
                    self._driver.move_to([Server(self.proxy or address)])
                    self.admin = next(one.admin for one in members_of(info) if one.name == str(info["replica"]))
                    return info
            master = next((one for one in members_of(first) if one.name == first["master"]), None)
            if master and not any(map(self._asker.ask, listed)):
                raise SetupError(f"no member answers at its own address: forward that of the master, {master.client}")
            if time.monotonic() > deadline:
                raise LoadError(f"no master answers at {', '.join(map(str, listed))}")
            time.sleep(10 * POLL_S)

    def at_master(self, name: str, work: Callable[[], T]) -> T:
        """Return the result of `work`, which is repeated if the master changes."""
        trouble = ""
        for _ in range(patient.ATTEMPTS):
            try:
                return work()
            except redis.ResponseError as error:
                if not means(error, Outcome.TRANSIENT):
                    raise SetupError(f"{name}: {escape(str(error))}") from None
                trouble = str(error)
            except (redis.ConnectionError, redis.TimeoutError, _Moved) as error:
                trouble = str(error)
            except LoadError as error:
                if isinstance(error, SetupError) or not (is_of_failover(error) or self._has_left()):
                    raise
                trouble = str(error)
            self.repeats += 1
            self.find_master()
        raise LoadError(f"{name}: the master changed in each of {patient.ATTEMPTS} measurements (last: {trouble})")

    def _has_left(self) -> bool:
        return not (self._asker.ask(self.address) or {}).get("serving")

    # --- settings
    def try_settings(self, values: Mapping[str, str]) -> None:
        """Put these settings into force in place of the cell's own, or extend their trial."""
        if values == self._tried and not (values and time.monotonic() > self._tried_at + RENEW_S):
            return
        # If the reply gets lost, the trial may have begun: it then counts as an old one, which is replaced or ended.
        self._tried, self._tried_at, began = self._tried | {"": ""}, 0.0, time.monotonic()
        words = [word for pair in values.items() for word in pair]
        self.master.execute_command("FPL.CONFIG", "TRY", TRIAL_S, *words)  # type: ignore[no-untyped-call]
        self._tried, self._tried_at = dict(values), began

    def end_trial(self) -> None:
        """Go back to the cell's own settings. If that fails, the master does so by itself."""
        with suppress(LoadError):
            self.at_master("ending the trial", lambda: self.try_settings({}))

    def info(self) -> Info:
        """Return the master's INFO, after checking that it still is the master, and has the settings of the trial."""
        info: Info = self.master.info()  # type: ignore[assignment]
        if not info["serving"]:
            raise _Moved("the master has changed")
        own, first = (record_in(each, "settings_of_cell") for each in (info, self.first_info))
        is_changed = any(own.get(name) != first.get(name) for name in ("fsync", "batch_bytes", "batch_requests"))
        tried = record_in(info, "settings_of_trial")
        if not is_changed and tried != self._tried and not tried and time.monotonic() > self._tried_at + TRIAL_S - 1:
            raise _Moved("the trial has ended")
        if is_changed or own.get("window") != first.get("window") or tried != self._tried:
            self._tried = {} if tried and tried.items() - self._tried.items() else self._tried  # another one's trial
            raise SetupError("somebody else has changed the cell's settings, which holds: the sweep stops")
        return info

    # --- loads
    def prepare(self, workload: Workload, say: Callable[[str], None]) -> None:
        """Write the data of a workload, as far as there is memory."""
        allowed = 0

        def before(keys: int, size: int) -> None:
            nonlocal allowed
            say(f"writing the data: {keys:,} keys")
            if allowed < size:
                memory: Any = self.master.info("memory")
                allowed = self.allowed_bytes(memory, size)
            allowed -= size

        self.at_master("writing the data", lambda: self._driver.prepare(workload, before))

    def allowed_bytes(self, info: Info, least: int) -> int:
        """Return how many bytes of requests surely fit into the memory. Raises LoadError if that is below `least`."""
        limit, used = info["maxmemory"], info["used_memory"] - info["mem_not_counted_for_evict"]
        allowed = int(MEMORY_SHARE * limit - used) // GROWTH if limit else 1 << 60
        if allowed < max(least, 1):
            risk = "be refused" if info["maxmemory_policy"] == "noeviction" else "evict keys"
            raise SetupError(
                f"the cell has {used / 2**20:,.1f} of its {limit / 2**20:,.1f} MiB of memory in use, so more writes "
                f"might {risk}: use fewer keys, smaller values or fewer requests under way"
            )
        return allowed

    def load(self, workload: Workload, seconds: float, name: str, slow_ms: float = 0.0) -> Measured:
        """Run a workload for that long, or longer if nothing is answered in that time. `slow_ms` is the driver's."""
        under_way = workload.shape.clients * workload.pipeline_bytes()
        parts: list[Measured] = []
        part_s = min(seconds, PART_S)
        deadline = time.monotonic() + seconds
        least_s, is_answered = part_s / 4, False
        while not is_answered or (part_s := min(deadline - time.monotonic(), PART_S)) > least_s:
            if parts and self._tried:
                self.info()  # a renewal must not undo what an operator has set meanwhile
            self.try_settings(self._tried)
            memory: Any = self.master.info("memory")
            allowed = self.allowed_bytes(memory, under_way) if workload.may_write else 0
            try:
                parts.append(self._driver.measure(workload, part_s, bytes_max=allowed, slow_ms=slow_ms).flawless(name))
                is_answered = True
            except generator.Unanswered as error:  # a busy machine may not even run the generator in so short a time
                if part_s > PART_S:
                    raise
                parts += [error.measured] if error.measured and error.measured.late else []  # or a stall would vanish
                part_s *= 4
                deadline = time.monotonic() + part_s
        return generator.joined(parts)

    def close_load(self) -> None:
        """Close the connections of the load."""
        self._driver.close()
