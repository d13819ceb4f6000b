import os
import sys

import common
import dramatiq
from dramatiq.results import Results
from dramatiq.results.backends import RedisBackend

common.documented("RedisBroker")
dramatiq.get_broker().add_middleware(Results(backend=RedisBackend(host="127.0.0.1", port=int(os.environ["CELL"]))))
job = dramatiq.actor(common.do, store_results=True)

if __name__ == "__main__":
    if sys.argv[1] == "features":
        assert job.send_with_options(args=(-1,), delay=200).get_result(block=True, timeout=30_000) == -2
        assert (job.message(-2) | job.message()).run().get_result(block=True, timeout=30_000) == -8
    else:
        common.produce(job.send)
