# HyperLogLog.
