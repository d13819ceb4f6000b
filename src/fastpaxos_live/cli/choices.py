"""Options with a few fixed values."""

from enum import StrEnum


class Core(StrEnum):
    """The implementation of the hot path that runs."""

    CYTHON = "cython"
    PYTHON = "python"


class LogLevel(StrEnum):
    """The lowest level of events that are logged."""

    DEBUG = "debug"
    INFO = "info"
    WARNING = "warning"


class Plan(StrEnum):
    """The simulated mix of load and faults: a different one for each seed, or one kind of trouble."""

    SWARM = "swarm"
    POLITE = "polite"
    RELAY = "relay"
    LOSSY = "lossy"
    RESTART = "restart"
    BOOST = "boost"
    DRIFT = "drift"
    AIMED = "aimed"
    DISK = "disk"
    DOOMED = "doomed"
    PIECES = "pieces"
    USURP = "usurp"
    HANG = "hang"
    LARGE = "large"
    MIXED = "mixed"
    CLOCKS = "clocks"
    CROWD = "crowd"
    EAGER = "eager"
    BULK = "bulk"
    CHOKE = "choke"
    MALFORMED = "malformed"
    BUSY = "busy"
    ROTTEN = "rotten"
    FULL = "full"
    DUEL = "duel"
    SEVER = "sever"
    IMAGES = "images"
    BACKUPS = "backups"
    BLOCKS = "blocks"
    ENDS = "ends"
    SNAPSHOTS = "snapshots"
    CUTS = "cuts"
    MEMORY = "memory"
    CRAMMED = "crammed"
    SESSIONS = "sessions"
    WATCHES = "watches"
