import day
import dramatiq
from day import HELD, JOBS, LARGE, say
from dramatiq.brokers.redis import RedisBroker

broker = RedisBroker(url=day.URL, maintenance_chance=0, heartbeat_timeout=500, dead_message_ttl=0)
dramatiq.set_broker(broker)
done = []
job = dramatiq.actor(lambda data: done.append(len(data)), actor_name="job")


def take(count, then=None):
    consumer = RedisBroker(url=day.URL, maintenance_chance=0).consume("default", prefetch=HELD)
    for _ in range(count):
        message = next(filter(None, consumer))
        if then:
            getattr(consumer, then)(message)


def counts():
    client = broker.client
    return client.llen("dramatiq:default"), client.zcard("dramatiq:default.XQ"), client.zcard("dramatiq:__heartbeats__")


for _ in range(JOBS):
    job.send("job")
say("queued", broker.do_qsize("default"))
broker.client.mset({f"result:{number}": 1 for number in range(2 * JOBS)})  # its maintenance lists the keys
day.die_after(lambda: take(HELD, "nack"))
day.die_after(lambda: take(HELD))
say("held", counts())
broker.maintenance_chance = 1_000_000
day.wait_until(lambda: broker.do_qsize("default") and counts() == (JOBS - HELD, 0, 1))
broker.maintenance_chance = 0
say("maintained", counts())
worker = dramatiq.Worker(broker, worker_threads=2)
worker.start()
day.wait_until(lambda: len(done) > 500)
worker.stop()
broker.flush("default")
say("flushed", broker.do_qsize("default"))
job.send(LARGE)
worker = dramatiq.Worker(broker, worker_threads=1)
worker.start()
broker.join("default")
worker.stop()
say("done", max(done))
