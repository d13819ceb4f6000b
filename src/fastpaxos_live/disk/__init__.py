"""A replica's directory on any file system: identity, log segments, snapshots, recovery."""
