"""Libraries with their default settings: `python plain_app.py LIBRARY work`, or `... LIBRARY produce` until stdin ends.

The producer prints the number of its jobs. Any error ends either program.
"""

import asyncio
import logging
import os
import select
import sys
import warnings
from itertools import count, takewhile
from urllib.request import Request, urlopen

import common

URL = os.environ["URL"]


def numbers():
    total = 0
    for number in takewhile(lambda _: not select.select([sys.stdin], [], [], 0.02)[0], count()):
        yield number
        total = number + 1
    print(total, flush=True)


def run_rq(is_worker):
    from redis import Redis
    from rq import Queue, SimpleWorker

    queue = Queue(connection=Redis.from_url(URL))
    if is_worker:
        SimpleWorker([queue]).work(logging_level="WARNING")
    for number in numbers():
        queue.enqueue(common.do, number)


def run_celery(is_worker):
    from celery import Celery

    app = Celery(broker=URL, backend=URL)
    task = app.task(name="job")(common.do)
    if is_worker:
        warnings.filterwarnings("ignore", "You're running the worker with superuser privileges")
        app.worker_main(["worker", "--concurrency", "2"])
    for number in numbers():
        assert task.delay(number).get() == 2 * number


def run_nchan(is_worker):
    if is_worker:
        for line in urlopen(Request(URL, headers={"Accept": "text/event-stream"})):
            if line.startswith(b"data:"):
                common.do(int(line.removeprefix(b"data:")))
        sys.exit("the stream has ended")
    for number in numbers():
        urlopen(URL, b"%d" % number).close()


async def job(number):
    common.do(number)


async def docket_main(is_worker):
    from docket import Docket, Worker

    async with Docket(url=URL) as docket:
        docket.register(job)
        if is_worker:
            async with Worker(docket) as worker:
                await worker.run_forever()
        for number in numbers():
            await docket.add(job)(number)


def run_docket(is_worker):
    asyncio.run(docket_main(is_worker))


def run_socketio(is_worker):
    import socketio

    class Manager(socketio.RedisManager):
        def _handle_emit(self, message):  # where a server would pass it on to its browsers
            if is_worker:
                common.do(message["data"][0])

    manager = Manager(URL, write_only=not is_worker)
    socketio.Server(client_manager=manager, async_mode="threading")
    if is_worker:
        manager._thread()
    for number in numbers():
        manager.emit("job", number, namespace="/")


if __name__ == "__main__":
    logging.basicConfig(level=logging.WARNING)
    globals()[f"run_{sys.argv[1]}"](sys.argv[2] == "work")
