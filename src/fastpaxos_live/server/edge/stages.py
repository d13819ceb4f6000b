"""The stages of the compiled edge's loop (profile.pxi), in words for people."""

DOES = {  # what the loop does in each stage of a round, and in the parts of stages
    "idle": "waits for events",
    "sort": "takes events; applies what the disk has just made durable",
    "peers": "reads from replicas, applies chosen writes",
    "clients": "reads and parses requests, executes reads",
    "calls": "answers commands in Python, such as INFO",
    "turn": "runs timers and waiting writes, proposes a batch",
    "disk": "hands log records to the writer thread",
    "send_peers": "sends to replicas",
    "send_clients": "sends replies",
    "outside": "runs Python: new connections, snapshots, admin port",
    "recv": "of that: receiving from sockets",
    "apply": "of that: changing the store",
    "scripts": "of that: running Lua",
}
LABELS = {"sort": "events", "turn": "propose"}  # what people read; JSON and metrics keep the names


def stage_label(stage: str) -> str:
    """Return what people read for a stage."""
    return LABELS.get(stage, stage)
