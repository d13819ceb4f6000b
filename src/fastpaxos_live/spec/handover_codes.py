"""How a hand-over goes on, or why it did not happen. host/handover.py has the texts for users."""

HAND_BEGUN = 0
"""the hand-over has begun"""
HAND_RELEASED = 1
"""the master has stepped down, but no successor has taken over yet"""

# --- it can't begin
HAND_NOT_MASTER = 2
"""this replica is not the master"""
HAND_UNDER_WAY = 4
"""another hand-over is under way"""

# --- what keeps a replica from succeeding; the higher, the closer it is
HAND_NO_VOTER = 5
"""it is no other voting member, or a witness"""
HAND_UNREACHABLE = 6
"""it is not connected, or does not answer"""
HAND_LAGS = 7
"""it lags"""
HAND_UNABLE = 8
"""it has answered that it can't be master now"""

# --- it was given up
HAND_NO_MAJORITY = 9
"""too few voters can take part in an election now"""
HAND_SLOW = 10
"""the successor did not answer, or did not store the last entries, in time"""
HAND_BUSY = 11
"""the requests under way did not end in time"""
HAND_ABORTED = 12
"""it was aborted"""
HAND_DEPOSED = 13
"""the mastership ended meanwhile"""
