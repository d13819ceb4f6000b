"""`bench capture`: from the lines of MONITOR to a workload, which has none of their values and ids."""
