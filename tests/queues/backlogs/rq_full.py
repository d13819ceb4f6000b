"""RQ at the memory limit: prints what queues.md says of it."""

import os

import redis
from rq import Queue, SimpleWorker

client = redis.Redis("127.0.0.1", int(os.environ["CELL"]))
queue = Queue(connection=client)
queue.enqueue(len, "job")
client.set("ballast", bytes(4 << 20))
for limit in "2mb", "1gb":
    client.config_set("maxmemory", limit)
    try:
        SimpleWorker([queue], connection=client).work(burst=True, logging_level="CRITICAL")
    except redis.ResponseError as error:
        print("refused" if "maxmemory" in str(error) or "OOM" in str(error) else error)
    print(len(queue))
