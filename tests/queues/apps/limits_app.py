import sys

import common
from limits import parse
from limits.strategies import STRATEGIES

storage = common.documented("storage_from_string")["storage"]
limit = parse("5/day")

# Print the hits that each strategy grants of that many.
for name, strategy in STRATEGIES.items():
    print(name, sum(strategy(storage).hit(limit, name) for _ in range(int(sys.argv[1]))))
