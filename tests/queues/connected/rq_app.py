import sys

import common

if sys.argv[1:] == ["work"]:
    common.documented("worker_ttl", cell=common.connection())["worker"].work()
else:
    queue = common.documented("worker_ttl", cell=common.connection())["queue"]
    common.produce(lambda number: queue.enqueue(common.do, number))
