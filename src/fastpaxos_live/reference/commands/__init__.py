"""Redis's commands: requests become operations, and operations run on the store."""
