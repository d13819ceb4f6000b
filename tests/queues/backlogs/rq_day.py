import time

import day
from day import HELD, JOBS, LARGE, say
from redis import Redis
from rq import Queue, SimpleWorker

queue = Queue(connection=Redis.from_url(day.URL))
BULK = 10_000  # docs/develop/queues.md


def enqueue(count):
    for first in range(0, count, BULK):
        jobs = queue.enqueue_many([Queue.prepare_data(day.size, ("job",)) for _ in range(min(BULK, count - first))])
    return jobs[-1]


def take():
    worker = SimpleWorker([queue], connection=queue.connection)
    worker.register_birth()
    for _ in range(HELD):
        job, _ = Queue.dequeue_any([queue], None, connection=queue.connection)
        worker.prepare_execution(job)
        worker.prepare_job_execution(job, remove_from_intermediate_queue=True)


last = enqueue(JOBS)
large = queue.enqueue(day.size, LARGE)
say("queued", queue.count, len(queue.job_ids), len(queue.get_jobs(0, 1000)), last.get_position())
say("removed", queue.remove(last))
day.die_after(take)
started, failed = queue.started_job_registry, queue.failed_job_registry
say("held", started.count)
started.cleanup(time.time() + 3600)
say("abandoned", started.count, failed.count)
for id in failed.get_job_ids():
    failed.requeue(id, at_front=True)
say("requeued", failed.count, queue.count)
queue.remove(large)
queue.enqueue_job(large, at_front=True)
SimpleWorker([queue], connection=queue.connection).work(burst=True, max_jobs=200, logging_level="ERROR")
say("done", large.return_value(refresh=True), queue.finished_job_registry.count, queue.count)
for job in queue.get_jobs(0, 1000):  # the way around a backlog that is too large for `empty`: docs/develop/queues.md
    job.delete()
say("shortened", queue.count)
say("emptied", queue.empty(), queue.count)
queue.delete()
say("deleted", len(Queue.all(queue.connection)))
