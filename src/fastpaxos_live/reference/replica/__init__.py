"""The replica: clients above, the log below."""
