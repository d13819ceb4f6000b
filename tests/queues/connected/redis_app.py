import sys

import common

cell = common.connection()
if sys.argv[1:] != ["work"]:
    common.produce(lambda number: cell.rpush("jobs", number))
    sys.exit()
while True:
    if job := cell.blpop(["jobs"], 2):
        common.do(int(job[1]))
