import sys

import common
from celery import Celery

app = Celery("celery_app", broker_channel_error_retry=True, broker_connection_max_retries=None, task_acks_late=True)
app.conf.update({"broker_url": common.URL} if common.URL else common.documented("sentinel://"))
job = app.task(name="job")(common.do)

if __name__ == "__main__":
    if sys.argv[1:] == ["work"]:
        app.worker_main(["worker", "--concurrency", "1"])
    else:
        common.produce(job.delay)
