"""The commands of Redis 8.8 and Valkey 9.1 that a cell does not have. A rule of ACL SETUSER may name them."""

REFUSED = {
    "arrays": "ARCOUNT ARDEL ARDELRANGE ARGET ARGETRANGE ARGREP ARINFO ARINSERT ARLASTITEMS ARLEN ARMGET ARMSET ARNEXT "
    "AROP ARRING ARSCAN ARSEEK ARSET",
    "vector sets": "VADD VCARD VDIM VEMB VGETATTR VINFO VISMEMBER VLINKS VRANDMEMBER VRANGE VREM VSETATTR VSIM",
    "modules": "BF. CF. CMS. FT. JSON. TDIGEST. TOPK. TS.",
    "idempotent producers": "XCFGSET XIDMPRECORD",
}
"""By what a cell lacks: the commands whose error says so. A name that ends with a point is the beginning of several."""

_OTHERS = {
    "": "clusterscan commandlog hotkeys migrate pfselftest psync replicaof restore-asking slaveof trimslots",
    "client|": "capa import-source",
    "cluster|": "addslots addslotsrange bumpepoch cancelslotmigrations count-failure-reports countkeysinslot delslots "
    "delslotsrange failover flushslot flushslots forget getkeysinslot getslotmigrations links meet migrateslots "
    "migration replicas replicate reset saveconfig set-config-epoch setslot slaves slot-stats syncslots",
    "commandlog|": "get help len reset",
    "hotkeys|": "get help reset start stop",
    "script|": "show",
}

CATEGORIES_ABSENT = ("array", "bloom", "cms", "cuckoo", "json", "search", "tdigest", "timeseries", "topk")

_LACKED = {name: what for what, names in REFUSED.items() for name in names.split()}
_NAMES = {container + name for container, names in _OTHERS.items() for name in names.split()}


def lacked_by(name: str) -> str | None:
    """Return the key of REFUSED for a command, or None."""
    module, point, _ = name.upper().partition(".")
    return _LACKED.get(module + point)


def is_absent(name: str) -> bool:
    """Return whether this is one of these commands, or a "container|subcommand", in lower case."""
    return name in _NAMES or lacked_by(name) is not None
