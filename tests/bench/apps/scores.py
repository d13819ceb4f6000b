"""python scores.py PORT RATE [SECONDS]: six workers that each send pipelines of 50 writes, and wait for the replies.

The pipelines are due on a schedule. With SECONDS the program ends, and prints the writes a second and their p99,
counted from when each was due.
"""

import json
import math
import queue
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import redis

WORKERS, DEPTH = 6, 50
port, rate, seconds = int(sys.argv[1]), float(sys.argv[2]), float([*sys.argv, math.inf][3])
clients = queue.Queue()  # so that each connection has its turn
for _ in range(WORKERS):
    clients.put(redis.Redis("127.0.0.1", port, protocol=2))


def write(due):
    client = clients.get()
    with client.pipeline(transaction=False) as batch:
        for _ in range(DEPTH):
            batch.hset(f"user:zqsecret{random.randrange(500)}", "score", random.random())
        batch.execute()
    clients.put(client)
    return time.monotonic() - due


with ThreadPoolExecutor(WORKERS) as pool:
    list(pool.map(write, [0] * 100))
    print("ready", flush=True)
    began, sent = time.monotonic(), []
    while (after := len(sent) * DEPTH / rate) < seconds:
        time.sleep(max(0, began + after - time.monotonic()))
        sent.append(pool.submit(write, began + after))
times = sorted(one.result() for one in sent)
p99_ms = 1000 * times[len(times) * 99 // 100]
print(json.dumps({"rps": DEPTH * len(times) / (time.monotonic() - began), "p99_ms": p99_ms}))
