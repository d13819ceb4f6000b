import sys
from contextlib import suppress

import common
from redis import ConnectionError

cell = common.connection()
if sys.argv[1:] != ["work"]:
    common.produce(lambda number: cell.rpush("jobs", number))
    sys.exit()
while True:
    with suppress(ConnectionError):
        if job := cell.blpop(["jobs"], 2):
            common.do(int(job[1]))
