import sys
from datetime import timedelta

import common
from rq import Worker

queue = common.documented("Redis.from_url")["queue"]

if __name__ == "__main__":
    if sys.argv[1] == "features":
        first = queue.enqueue_in(timedelta(seconds=1), common.do, -1)
        second = queue.enqueue(common.do, -2, depends_on=first)
        assert second.latest_result(timeout=30).return_value == -4
        assert "TypeError" in queue.enqueue(common.do, None).latest_result(timeout=30).exc_string
        assert Worker.count(queue=queue) >= 1
    else:
        common.produce(lambda number: queue.enqueue(common.do, number))
