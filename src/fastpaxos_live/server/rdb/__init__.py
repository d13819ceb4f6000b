"""The conversion of a snapshot to a dump.rdb."""
