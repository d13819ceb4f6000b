import sys

import common
from celery import Celery, chord

app = Celery("celery_app")
app.conf.update(common.documented("task_acks_late"))
job = app.task(name="job")(common.do)


@app.task(name="total")
def total(numbers):
    return sum(numbers)


if __name__ == "__main__":
    if sys.argv[1] == "features":
        assert job.apply_async((-1,), countdown=0.2, priority=5).get(30) == -2
        assert chord([job.s(-2), job.s(-3)])(total.s()).get(30) == -10
        assert app.control.ping(timeout=30, limit=1)
    else:
        common.produce(job.delay)
