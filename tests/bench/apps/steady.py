"""python steady.py PROGRAM PORT [Client]: a small application, which runs until it is killed.

Its functions describe them. With `Client`, it uses that of this package in place of redis-py's.
"""

import random
import secrets
import sys
import threading
import time

import redis

MARK = "zqsecret"
if sys.argv[3:]:
    from fastpaxos_live.client import Client

    client = Client(f"127.0.0.1:{sys.argv[2]}", protocol=2)
else:
    client = redis.Redis(port=int(sys.argv[2]), protocol=2)


def repeat(step, rate, threads):
    def run():
        while True:
            step()
            time.sleep(random.expovariate(rate / threads))

    for _ in range(threads):
        threading.Thread(target=run, daemon=True).start()


def pages():
    """Pages of 20 KB that live for a few seconds, and sets of 300 friends that are only read."""
    for number in range(50):
        client.sadd(f"friends:{MARK}{number}", *(f"{MARK}{friend}" for friend in range(300)))

    def view():
        key = f"page:/{MARK}/article/{int(300 ** random.random())}"
        if client.get(key) is None:
            client.set(key, MARK * 2500, ex=random.randint(2, 4))
        if random.random() < 0.2:
            client.smembers(f"friends:{MARK}{random.randrange(50)}")

    repeat(view, 200, 10)


def sessions():
    """Visitors return to their sessions, and one in ten is new."""
    known = []

    def begin():
        client.set(key := f"session:{MARK}{secrets.token_hex(16)}", MARK * 250, ex=1800)
        known.append(key)

    def visit():
        if random.random() < 0.1:
            return begin()
        value = client.get(key := random.choice(known))
        return client.set(key, value, ex=1800) if random.random() < 0.2 else client.expire(key, 1800)

    for _ in range(1000):
        begin()
    repeat(visit, 250, 10)


def stream():
    """Each entry is read by one of a group, confirmed and deleted."""
    client.xgroup_create("orders", MARK, mkstream=True)

    def consume():
        for _, entries in client.xreadgroup(MARK, f"{MARK}{threading.get_ident()}", {"orders": ">"}, 10, 1000):
            for entry, _ in entries:
                client.xack("orders", MARK, entry)
                client.xdel("orders", entry)

    repeat(lambda: client.xadd("orders", {"customer": MARK, "items": MARK * 60}), 100, 4)
    repeat(consume, 1e6, 3)


def rq():
    """Jobs whose results are kept, and a worker that does not fork."""
    from rq import Queue, SimpleWorker

    queue = Queue(MARK, connection=client)
    repeat(lambda: queue.enqueue("builtins.len", secrets.token_hex(500) + MARK), 15, 1)
    print("ready", flush=True)
    SimpleWorker([queue], connection=client).work(logging_level="ERROR")


def counters():
    """Read a key for each request, while a background job writes their counts in pipelines of 20."""
    client.mset({f"price:{MARK}{number}": MARK for number in range(200)})

    def flush():
        with client.pipeline(transaction=False) as batch:
            for _ in range(20):
                batch.hincrby(f"views:{MARK}{random.randrange(200)}", "count")
            batch.execute()

    repeat(lambda: client.get(f"price:{MARK}{random.randrange(200)}"), 200, 8)
    repeat(flush, 30, 2)


def window():
    """Limit rates by a script that asks for TIME, and refuses most callers without a write."""
    check = client.register_script(
        """local now = tonumber(redis.call('TIME')[1])
        if tonumber(redis.call('GET', KEYS[1]) or 0) > now then return 0 end
        redis.call('SET', KEYS[1], now + 2)
        return 1"""
    )
    repeat(lambda: check([f"limit:{MARK}{random.randrange(20)}"]), 100, 8)


def chat():
    """Each message is stored in a transaction, and published to the two subscribers of all rooms."""

    def listen():
        subscriber = client.pubsub()
        subscriber.subscribe(*rooms)
        for _ in subscriber.listen():
            pass

    def say():
        room = random.choice(rooms)
        client.pipeline().lpush(room, MARK * 20).ltrim(room, 0, 49).execute()
        client.publish(room, MARK * 20)

    rooms = [f"room:{MARK}{number}" for number in range(20)]
    repeat(listen, 1, 2)
    repeat(say, 100, 4)


{one.__name__: one for one in (pages, sessions, stream, rq, counters, window, chat)}[sys.argv[1]]()
print("ready", flush=True)
threading.Event().wait()
