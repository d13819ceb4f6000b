import asyncio
import time

import day
from day import HELD, JOBS, LARGE, say
from saq import Queue, Status, Worker

LARGE_KEY = f"{HELD + 100:06} large"  # jobs that are due at once queue by their keys: it is soon after the held ones


async def size(context, data):
    return len(data)


async def counts(queue):
    return [await queue.count(kind) for kind in ("queued", "active", "incomplete")]


async def enqueue():
    queue, later = Queue.from_url(day.URL), int(time.time())
    for first in range(0, JOBS, 50):
        options = {"data": "job", "scheduled": later, "retries": 3, "timeout": 1}
        await asyncio.gather(*(queue.enqueue("size", key=f"{first + one:06}", **options) for one in range(50)))
    await queue.enqueue("size", key=LARGE_KEY, data=LARGE, scheduled=later)
    say("scheduled", await counts(queue), len(await queue.schedule()), await counts(queue))


async def take():
    queue = Queue.from_url(day.URL)
    for _ in range(HELD):
        await (await queue.dequeue(5)).update(status=Status.ACTIVE, started=1)


async def recover():
    queue = Queue.from_url(day.URL)
    say("held", await counts(queue), len((await queue.info(jobs=True))["jobs"]))
    say("swept", len(await queue.sweep(abort=0.001)), await counts(queue))
    await queue.abort(await queue.job(f"{JOBS - 1:06}"), "no longer needed")
    say("aborted", await counts(queue), len([job async for job in queue.iter_jobs(batch_size=1000)]))
    worker = Worker(queue, [size])
    for _ in range(200):
        await worker.process()
    assert (await queue.job(LARGE_KEY)).result == len(LARGE)
    say("done", await counts(queue))


asyncio.run(enqueue())
day.die_after(lambda: asyncio.new_event_loop().run_until_complete(take()))
asyncio.run(recover())
