"""The decisions of the operator's commands. They do no I/O of their own, so the simulator runs them, too."""
