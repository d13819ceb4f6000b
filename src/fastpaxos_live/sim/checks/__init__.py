"""The judges of a run: invariants, models, the history check and the trace."""
