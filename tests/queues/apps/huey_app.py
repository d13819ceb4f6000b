import sys

import common

huey = common.documented("RedisHuey")["huey"]
job = huey.task()(common.do)

if __name__ == "__main__":
    if sys.argv[1] == "features":
        assert job.schedule((-1,), delay=0.2).get(blocking=True, timeout=30) == -2
        with huey.lock_task("lock"):
            assert job(-2).get(blocking=True, timeout=30) == -4
    else:
        common.produce(job)
