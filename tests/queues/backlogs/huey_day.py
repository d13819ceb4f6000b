import datetime

import day
from day import HELD, JOBS, LARGE, say
from huey import RedisHuey

huey = RedisHuey("jobs", url=day.URL)
job = huey.task()(day.size)

large = job(LARGE)
results = [job("job") for _ in range(JOBS)]
say("queued", huey.pending_count(), len(huey.pending()))
for result in results[1:100]:
    result.revoke()
for _ in range(500):
    huey.execute(huey.dequeue())
say("done", large(), huey.result_count(), len(huey.all_results()))
day.die_after(lambda: [huey.dequeue() for _ in range(HELD)])
say("lost", huey.pending_count())
for _ in range(JOBS):
    huey.add_schedule(job.s("job", delay=3600))
say("scheduled", huey.scheduled_count(), len(huey.scheduled()))
say("due", len(huey.read_schedule(datetime.datetime.now() + datetime.timedelta(days=2))), huey.scheduled_count())
huey.flush()
say("flushed", huey.pending_count(), huey.result_count())
