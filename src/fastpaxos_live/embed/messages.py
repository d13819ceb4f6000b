"""What members send each other besides the log. Each message begins with HEAD."""

from struct import Struct

HEAD = Struct("<QQQ")  # before a submission: its epoch, session and ticket

# In place of the session:
ABOUT_MEMBERS = (1 << 64) - 1  # with the number of a request as the ticket (members.py)
QUESTION = (1 << 64) - 2  # with the session in place of the epoch, and its number as the ticket (barriers.py)
ANSWER = (1 << 64) - 3  # to that question; an instance follows
STANDING = (1 << 64) - 4  # between `keeps` and `head`; `applied` follows (standings.py)
