import asyncio

import day
from arq import Worker, create_pool, func
from arq.connections import RedisSettings
from day import HELD, JOBS, LARGE, say

SETTINGS = RedisSettings.from_dsn(day.URL)


async def size(context, data):
    return len(data)


def worker(function, **options):
    return Worker([func(function, name="size")], redis_settings=SETTINGS, handle_signals=False, **options)


async def enqueue():
    pool = await create_pool(SETTINGS)
    await pool.enqueue_job("size", LARGE, _job_id="large")
    for first in range(0, JOBS, 50):
        await asyncio.gather(*(pool.enqueue_job("size", "job", _job_id=str(first + one)) for one in range(50)))
    say("queued", await pool.zcard("arq:queue"))


async def take():
    held = []

    async def hang(context, data):
        held.append(data)
        await asyncio.Event().wait()

    # It takes jobs one at a time, and the first must not time out meanwhile. Its locks last for 10 s more.
    taking = worker(hang, max_jobs=HELD, queue_read_limit=HELD, job_timeout=HELD // 50)
    take.running = asyncio.create_task(taking.main())
    while len(held) < HELD:
        await asyncio.sleep(0.05)


async def recover():
    pool = await create_pool(SETTINGS)
    say("held", await pool.zcard("arq:queue"))
    while await pool.keys("arq:in-progress:*"):
        await asyncio.sleep(0.5)
    await worker(size, burst=True, max_burst_jobs=HELD, max_jobs=50, poll_delay=0.01).main()
    results = await pool.all_job_results()
    assert len(results) > HELD - 50  # arq counts a job twice while it ends, so a burst may stop early
    say("done", max(result.result for result in results), len(results) + await pool.zcard("arq:queue"))


asyncio.run(enqueue())
day.die_after(lambda: asyncio.new_event_loop().run_until_complete(take()))
asyncio.run(recover())
