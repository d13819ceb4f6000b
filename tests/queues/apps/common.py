"""What the applications share. Each runs with its own library, so none can import the project.

CELL is the port of a replica, and DONE the file to which a job appends its number. `python APP first end` enqueues the
jobs with these numbers, and prints each one that was acknowledged.
"""

import os
import re
import sys
import time
from pathlib import Path

PAGE = Path(__file__).parents[3] / "docs/develop/queues.md"


def documented(word):
    """Return the names that the settings in the docs define; `word` is in their text."""
    [text] = [text for text in re.findall(r"```python\n(.*?)```", PAGE.read_text(), re.S) if word in text]
    names = {}
    exec(text.replace("cell.example", "127.0.0.1").replace("7001", os.environ["CELL"]), names)
    return {name: value for name, value in names.items() if not name.startswith("_")}


def do(number):
    with open(os.environ["DONE"], "a") as done:
        done.write(f"{number}\n")
    return 2 * number


def produce(enqueue):
    for number in range(int(sys.argv[1]), int(sys.argv[2])):
        try:
            enqueue(number)
        except Exception as error:  # each library has its own
            print(number, repr(error), file=sys.stderr, flush=True)
        else:
            print(number, flush=True)
        time.sleep(0.01)  # so that a failover meets jobs in each stage
