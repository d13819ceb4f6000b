"""Scripts, which only the master runs: what both cores share for that. docs/internals/scripts.md has the argument."""
