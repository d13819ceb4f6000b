"""What the applications share. None can import the project.

`APP work` takes jobs, and appends their numbers to the file DONE. `APP` enqueues one for each line of its input, and
prints `ok` or the error. REPLICAS has the addresses for Sentinel mode; without it, PROXY is the port of HAProxy.
"""

import os
import re
import sys
from pathlib import Path

from redis import Redis

PAGES = "".join((Path(__file__).parents[3] / f"docs/develop/{name}.md").read_text() for name in ("recipes", "queues"))
URL = f"redis://127.0.0.1:{os.environ['PROXY']}/0" if "PROXY" in os.environ else ""


def documented(word, **names):
    """Return the names that the settings in the docs define; `word` is in their text."""
    [text] = [text for text in re.findall(r"```python\n(.*?)```", PAGES, re.S) if word in text]
    for number, port in enumerate(os.environ.get("REPLICAS", "").split(), 1):
        text = re.sub(rf'r{number}\.example(:|", )7001', rf"127.0.0.1\g<1>{port}", text)
    exec(text, names)
    return {name: value for name, value in names.items() if not name.startswith("_")}


def connection():
    options = documented("RETRYING =")["RETRYING"]
    return Redis.from_url(URL, **options) if URL else documented("class Asking", RETRYING=options)["cell"]


def do(number):
    with open(os.environ["DONE"], "a") as done:
        done.write(f"{number}\n")


def produce(enqueue):
    for line in sys.stdin:
        try:
            enqueue(int(line))
        except Exception as error:  # each library has its own
            print(repr(error), flush=True)
        else:
            print("ok", flush=True)
