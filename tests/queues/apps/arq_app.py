import asyncio
import sys

import common
from arq import create_pool


async def job(context, number):
    return common.do(number)


class WorkerSettings:
    functions = (job,)
    redis_settings = common.documented("RedisSettings")["redis_settings"]
    job_timeout = 5


if __name__ == "__main__":
    run = asyncio.new_event_loop().run_until_complete
    pool = run(create_pool(WorkerSettings.redis_settings))
    if sys.argv[1] == "features":
        assert run(run(pool.enqueue_job("job", -1, _defer_by=0.2, _job_id="once")).result(30)) == -2
        assert run(pool.enqueue_job("job", -1, _job_id="once")) is None
    else:
        common.produce(lambda number: run(pool.enqueue_job("job", number)).job_id)  # None is no job: see the docs
