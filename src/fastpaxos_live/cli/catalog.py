"""The commands as the help lists them. Each is a module of this package, with a function of the same name."""

GROUPS = {
    "Run a cell": {
        "up": "Run a local cell.",
        "down": "Stop a local cell.",
        "init": "Write the files of a cell for several machines.",
        "serve": "Run one replica.",
        "proxy": "Hide failovers from an application.",
    },
    "Look at a cell": {
        "status": "Show the replicas, and how many may fail.",
        "doctor": "Check what the fault tolerance rests on.",
        "profile": "Show where the replicas spend their time.",
    },
    "Change a cell": {
        "config": "Show or change settings, such as the fsync policy.",
        "member": "List or change the members, or choose the master.",
        "cluster": "Join cells to a cluster, and move slots.",
        "upgrade": "Show or finish a rolling upgrade.",
        "cert": "Issue or renew TLS certificates.",
        "secret": "Change the secret of the replicas.",
    },
    "Copy data": {
        "import": "Write the keys of a Redis or a file to a cell.",
        "export": "Print all keys as JSON, RESP or a dump.rdb.",
        "compare": "Name the keys that differ between servers or files.",
        "backup": "Copy a running cell to a file.",
        "archive": "Copy each write to a directory or a bucket.",
        "restore": "Make a cell from a backup or an archive.",
        "snapshot": "Have a replica write a snapshot now.",
    },
    "Repair": {
        "deletions": "Show the recent large deletions.",
        "undo": "Bring back deleted keys.",
        "replay": "Show what a stopped replica had at an earlier time.",
        "inspect": "Show what a file of a replica contains.",
        "verify": "Check a stopped replica, a backup or an archive.",
        "recover": "Restart a cell whose majority has lost its data.",
    },
    "This program": {
        "bench": "Run a benchmark.",
        "sim": "Simulate cells with faults.",
        "check": "Check a model of the protocol.",
        "version": "Print the version and its level.",
        "help": "Show the options of a command, with examples.",
    },
}

COMMANDS = tuple(name for commands in GROUPS.values() for name in commands)

FIRST_STEPS = ("up --detach --standalone", "import redis://127.0.0.1:6379", "status", "down", "help backup")

EXAMPLES = {
    "up": ("--proxy", "--detach --standalone", "--cells 3 --port 7101 --data cluster"),
    "down": ("", "--data cluster"),
    "init": (
        "--out cell a=db1 b=db2 c=db3", "--out cell --standalone --tls a=db1 b=db2 c=db3", "--out cell --deploy"),
    "serve": ("--config cell --name a --new",),
    "status": ("", "db1:7001 --wait 1m", "--config cell --json"),
    "doctor": ("--config cell", "--strict db1:7001"),
    "profile": ("db1:7001",),
    "config": ("get", "set db1:7001 fsync=interval:100 batch_bytes=64KiB", "reset db1:7001 fsync"),
    "member": ("list", "replace db1:7001 c d=db4", "transfer db1:7001 b"),
    "cluster": ("add db1:7001 db4:7001", "move db4:7001 0-99", "call db1:7001 DBSIZE"),
    "upgrade": ("status", "finish db1:7001"),
    "cert": ("cell/tls d=db4,10.0.0.4", "cell/tls --renew a b c", "cell/tls --client shop"),
    "secret": ("begin cell/secret",),
    "import": ("dump.rdb --dry-run", "redis://old:6379 db1:7001", "redis://old:6379 db1:7001 --follow"),
    "export": ("> keys.json", "nightly.fpl --format rdb > dump.rdb"),
    "compare": ("redis://old:6379 db1:7001", "nightly.fpl"),
    "backup": ("nightly.fpl", "db1:7001 nightly.fpl --limit 20MB"),
    "proxy": ("db1:7001,db2:7001,db3:7001", "--config cell --port 6380 --metrics :9702"),
    "archive": ("db1:7001 /mnt/archive", "db1:7001 s3://backups/shop --keep 14d --metrics :9701"),
    "restore": (
        "nightly.fpl --data restored", "nightly.fpl --config cell --name a",
        "s3://backups/shop --until 14:05 --data restored"),
    "snapshot": ("db1:7001",),
    "deletions": ("db1:7001", "s3://backups/shop --since 2d"),
    "undo": (
        "--deleted 10m.. --dry-run", "db1:7001 --deleted 1209..1228 --match 'user:*'",
        "db1:7001 --before 10m --match visits --replace"),
    "replay": ("fastpaxos-data/r1 --save r1.fpl",),
    "inspect": ("snapshot nightly.fpl", "meta fastpaxos-data/r1/meta.json"),
    "verify": ("nightly.fpl", "fastpaxos-data/r1", "s3://backups/shop"),
    "recover": ("fastpaxos-data/r1",),
    "sim": ("--seeds 0:20",),
    "check": ("", "--mutants"),
    "help": ("import", "bench sweep"),
}
"""The arguments of each command's examples."""
