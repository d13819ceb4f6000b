"""A server of Redis's protocol whose behaviour is scripted, and which records what it did. It calibrates the load.

It runs in a thread. Its record has the times at which it got and answered each request, so a test can judge a
measurement however late a busy machine has run either side.
"""

import asyncio
import math
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field

import numpy as np

from fastpaxos_live.testing import HOST, free_ports
from fastpaxos_live.text import Address

OK = b"+OK\r\n"
_GREETINGS = {  # what the tools ask before a load; it is not recorded
    b"HELLO": b"%1\r\n+proto\r\n:3\r\n",
    b"CLIENT": OK,
    b"CLUSTER": b"-ERR This instance has cluster support disabled\r\n",
    b"SCRIPT": b"$1\r\n0\r\n",
}


@dataclass(frozen=True)
class Script:
    """What the server does. Requests are numbered from 0, over all connections."""

    delay_s: float = 0.0  # of each reply
    rate: float = math.inf  # the most replies in a second
    stall_at: int = -1  # at this request, all replies pause ...
    stall_s: float = 0.0  # ... for so long
    death_at: int = -1  # at this request, it closes all connections and its port ...
    dead_s: float = math.inf  # ... for so long
    reply: Callable[[int, list[bytes]], bytes] = lambda number, words: OK  # b"": none, ever


@dataclass
class Event:
    """A request."""

    words: list[bytes]
    got_s: float
    reply: bytes = b""  # once it is sent
    answered_s: float = math.inf

    @property
    def is_good(self) -> bool:
        return self.reply[:1] not in (b"", b"-")


@dataclass
class Scripted:
    """The server, as a context."""

    script: Script = field(default_factory=Script)
    record: list[Event] = field(default_factory=list)
    scripts_loaded: int = 0

    def __enter__(self):
        (self.port,) = free_ports(1)
        self.address = Address(HOST, self.port)
        self._free_s = 0.0  # no reply leaves before that
        self._clients = set()
        self._loop = asyncio.new_event_loop()
        self._loop.run_until_complete(self._listen())
        self._thread = threading.Thread(target=self._loop.run_forever)
        self._thread.start()
        return self

    def __exit__(self, *_):
        asyncio.run_coroutine_threadsafe(self._end(), self._loop).result()
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    async def _end(self):
        self._die()
        tasks = asyncio.all_tasks() - {asyncio.current_task()}
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    async def _listen(self, after_s=0.0):
        await asyncio.sleep(after_s)
        self._listener = await asyncio.start_server(self._serve, HOST, self.port)

    def _die(self):
        self._listener.close()
        for writer in self._clients:
            writer.transport.abort()

    async def _serve(self, reader, writer):
        self._clients.add(writer)
        replies = asyncio.Queue()
        answering = asyncio.create_task(self._answer(replies, writer))
        try:
            while (line := await reader.readline()) and not writer.is_closing():
                words = []
                for _ in range(int(line[1:])):
                    size = int((await reader.readline())[1:])
                    words.append((await reader.readexactly(size + 2))[:-2])
                self._take(words, writer, replies)
        except ConnectionError, asyncio.CancelledError:
            pass
        finally:
            answering.cancel()
            self._clients.discard(writer)
            writer.close()

    def _take(self, words, writer, replies):
        if words[0] in _GREETINGS:
            self.scripts_loaded += words[0] == b"SCRIPT"
            writer.write(_GREETINGS[words[0]])
            return
        script, number, event = self.script, len(self.record), Event(words, time.monotonic())
        self.record.append(event)
        if number == script.death_at:
            self._die()
            self._returning = asyncio.create_task(self._listen(min(script.dead_s, 1e6)))
            return
        self._free_s = max(self._free_s + 1 / script.rate, event.got_s + script.stall_s * (number == script.stall_at))
        if reply := script.reply(number, words):
            replies.put_nowait((event, reply, self._free_s + script.delay_s))

    async def _answer(self, replies, writer):
        while True:
            event, reply, at_s = await replies.get()
            await asyncio.sleep(at_s - time.monotonic())
            if not writer.is_closing():
                event.reply, event.answered_s = reply, time.monotonic()
                writer.write(reply)

    # --- the truth
    def rps(self, first=0):
        """Return the rate of good replies, for the requests from that number on."""
        good = [event for event in self.record[first:] if event.is_good]
        return len(good) / (max(event.answered_s for event in good) - good[0].got_s)

    def latencies_ms(self, rate=0.0, first=0, end=None):
        """Return the latencies of these requests. At a rate, they count from when the requests were due."""
        events = self.record[first:end]
        since = np.array([event.got_s for event in events])
        if rate:
            schedule = np.arange(len(events)) / rate
            since = schedule + min(since - schedule)
        return 1000 * (np.array([event.answered_s if event.is_good else math.inf for event in events]) - since)
