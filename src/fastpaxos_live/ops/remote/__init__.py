"""The one way to a running cell: its identity, the search for its master, and retries."""
