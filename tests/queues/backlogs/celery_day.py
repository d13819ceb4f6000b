import day
from celery import Celery
from celery.contrib.testing.worker import start_worker
from day import HELD, JOBS, LARGE, say

app = Celery(broker=day.URL, backend=day.URL, broker_transport_options={"visibility_timeout": 1})
job = app.task(name="job", ignore_result=True)(day.size)
asked = app.task(name="asked")(day.size)


def waiting():
    with app.connection() as connection:
        return connection.default_channel.queue_declare("celery").message_count


def take():
    channel = app.connection().channel()
    for _ in range(HELD):
        assert channel.basic_get("celery")
    take.channel = channel  # its end would put the jobs back


with app.producer_or_acquire() as producer:
    for _ in range(JOBS):
        job.apply_async(("job",), producer=producer)
say("queued", waiting())
day.die_after(take)
say("held", waiting())
with app.connection() as connection:
    qos = connection.default_channel.qos
    day.wait_until(lambda: qos.restore_visible(num=HELD, interval=1) or waiting() == JOBS)
say("restored", waiting())
large = asked.apply_async((LARGE,), queue="first")
with start_worker(app, queues=["first", "celery"], perform_ping_check=False, loglevel="ERROR"):
    say("done", large.get(60))
    day.wait_until(lambda: waiting() < JOBS - 500)
say("purged", app.control.purge() > JOBS // 2, waiting())
